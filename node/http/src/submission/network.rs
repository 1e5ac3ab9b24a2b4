//! Validation of the hosts that a job wants to reach.

use std::collections::BTreeSet;

use quorun_api::submission::HostsRequest;
use quorun_engine::hosts::{HostPattern, NotAHost};
use quorun_ledger::Language;

use super::rules::Rules;
use crate::error::{ApiError, quoted};

impl Rules<'_> {
    /// Returns the hosts that a job can reach: its own, and those of its language.
    pub fn network(
        &self,
        own: &HostsRequest,
        language: &Language,
        has_problem: bool,
    ) -> Result<Vec<String>, ApiError> {
        if has_problem && !own.0.is_empty() {
            let detail = "network: programs for a problem have the network of their language alone";
            return Err(ApiError::invalid("network", detail));
        }
        let mut hosts = BTreeSet::new();
        for (n, text) in own.0.iter().enumerate() {
            let field = format!("network[{n}]");
            let host: HostPattern = text.parse().map_err(|error: NotAHost| {
                let detail = format!("{field} is {}; it {error}", quoted(text));
                ApiError::invalid(&field, detail).with("value", text.as_str())
            })?;
            if !self.hosts.allows(&host) {
                let detail = format!(
                    "{field}: {host} is not allowed; the operator of the cluster can allow it with --network-allow"
                );
                return Err(ApiError::invalid(&field, detail).with("value", text.as_str()));
            }
            hosts.insert(host.to_string());
        }
        for host in &language.network {
            if !host.parse().is_ok_and(|host| self.hosts.allows(&host)) {
                let detail = format!(
                    "language: programs in {} need {host}, which is not allowed; the operator of the cluster can allow it with --network-allow",
                    language.name
                );
                let problem = ApiError::invalid("language", detail);
                return Err(problem.with("value", language.name.as_str()));
            }
            hosts.insert(host.clone());
        }
        Ok(hosts.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fuzz;
    use crate::request::body;

    fn check(network: &[&str]) -> Result<Vec<String>, ApiError> {
        let job = json!({ "language": "bash", "source": "1", "network": network });
        let rules = fuzz::rules();
        rules
            .check(body::json(job.to_string().as_bytes())?)
            .map(|spec| spec.network)
    }

    #[test]
    fn hosts_need_permission() {
        assert_eq!(check(&[]).unwrap(), [""; 0]);
        let hosts = ["b.host.example", "A.host.example:443", "b.host.example"];
        let kept = ["a.host.example:443", "b.host.example"];
        assert_eq!(check(&hosts).unwrap(), kept);
        for host in ["other.example", "host.example", "*", "a.host.example:8080"] {
            let problem = check(&["a.host.example", host]).unwrap_err();
            fuzz::assert_actionable(&problem);
            let body = problem.to_json();
            assert_eq!(body["field"], "network[1]");
            let detail = body["detail"].as_str().unwrap();
            assert!(
                detail.contains("--network-allow") && detail.contains(host),
                "{detail}"
            );
        }
        let problem = check(&["https://a.host.example/"]).unwrap_err();
        fuzz::assert_actionable(&problem);
        assert!(
            problem.to_json()["detail"]
                .as_str()
                .unwrap()
                .contains("without a scheme")
        );
    }

    #[test]
    fn hosts_of_language_need_permission() {
        let rules = fuzz::rules();
        let mut language = rules.language("bash").unwrap().clone();
        let own = HostsRequest::default();
        language.network = vec!["a.host.example".to_owned()];
        assert_eq!(
            rules.network(&own, &language, true).unwrap(),
            language.network
        );
        language.network = vec!["other.example".to_owned()];
        let problem = rules.network(&own, &language, false).unwrap_err();
        assert_eq!(problem.to_json()["field"], "language");
    }
}
