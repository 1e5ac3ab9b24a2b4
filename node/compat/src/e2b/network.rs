//! Hosts that a sandbox reaches. What E2B calls the internet is the operator's `--session-network`.

use quorun_http::error::{ApiError, quoted};
use serde::Deserialize;
use serde_json::Value;

use super::ignored::{Ignored, is_empty};
use super::state::Ingress;

const EVERYTHING: [&str; 2] = ["0.0.0.0/0", "::/0"];

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Network {
    #[serde(rename = "allow_internet_access")]
    pub has_internet: Option<bool>,
    allow_out: Option<Vec<String>>,
    deny_out: Option<Vec<String>>,
    rules: Value,
    egress_proxy: Value,
    dns_servers: Value,
    https_ports: Value,
    #[serde(flatten)]
    pub ingress: Ingress,
    #[serde(flatten)]
    unknown: Ignored,
}

impl Network {
    /// Returns the hosts of the session. The engine rejects those that the operator does not allow.
    pub fn hosts(self, internet: &[String]) -> Result<Vec<String>, ApiError> {
        for (field, value) in [
            ("rules", &self.rules),
            ("egressProxy", &self.egress_proxy),
            ("dnsServers", &self.dns_servers),
            ("httpsPorts", &self.https_ports),
        ] {
            if !is_empty(value) {
                let text = format!(
                    "{field} is not supported: all traffic passes the node's proxy, which the operator configures"
                );
                return Err(ApiError::invalid(field, text));
            }
        }
        // Any of them can be meant to keep somebody in or out.
        if let Some(name) = self.unknown.names().next() {
            let text = format!(
                "the network setting {} is not supported; leave it out, and restrict the sandbox with allowOut, denyOut and allowPublicTraffic",
                quoted(name)
            );
            return Err(ApiError::invalid("network", text));
        }

        let is_everything = |host: &String| EVERYTHING.contains(&host.as_str());
        let (mut hosts, denied) = (
            self.allow_out.unwrap_or_default(),
            self.deny_out.unwrap_or_default(),
        );
        let is_open = self.has_internet != Some(false) && !denied.iter().any(is_everything);
        if is_open && !denied.is_empty() && !internet.is_empty() {
            let text = "denyOut: single addresses cannot be denied; deny 0.0.0.0/0, and name hosts in allowOut";
            return Err(ApiError::invalid("denyOut", text));
        }
        if is_open || hosts.iter().any(is_everything) {
            hosts.retain(|host| !is_everything(host));
            hosts.extend_from_slice(internet);
        }
        Ok(hosts)
    }
}
