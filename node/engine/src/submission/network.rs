//! Validation of the hosts that a job wants to reach.

use std::collections::BTreeSet;

use quorun_model::Language;

use super::capabilities::Need;
use super::error::Invalid;
use super::rules::Rules;
use crate::hosts::{HostPattern, NotAHost};
use crate::wording::quoted;

impl Rules<'_> {
    /// Returns the hosts that a job can reach: its own, and those of its language.
    pub(super) fn network(
        &self,
        own: &[String],
        language: &Language,
        has_problem: bool,
    ) -> Result<Vec<String>, Invalid> {
        if has_problem && !own.is_empty() {
            let detail = "network cannot be combined with problem; submissions can access only the hosts of their language";
            return Err(Invalid::new("network", detail));
        }
        let mut hosts = BTreeSet::new();
        for (n, text) in own.iter().enumerate() {
            let field = format!("network[{n}]");
            let host: HostPattern = text.parse().map_err(|error: NotAHost| {
                let detail = format!("{field} is {}; it {error}", quoted(text));
                Invalid::new(&field, detail).with_value(text.as_str())
            })?;
            if !self.hosts.allows(&host) {
                // The operator's permission would not help.
                self.check_cluster_gives(Need::NETWORK)?;
                let detail = format!(
                    "{field}: {host} is not allowed; the operator of the cluster can allow it with --network-allow"
                );
                return Err(Invalid::new(&field, detail).with_value(text.as_str()));
            }
            hosts.insert(host.to_string());
        }
        for host in &language.network {
            if !host.parse().is_ok_and(|host| self.hosts.allows(&host)) {
                let detail = format!(
                    "language: programs in {} need {host}, which is not allowed; the operator of the cluster can allow it with --network-allow",
                    language.name
                );
                let error = Invalid::new("language", detail);
                return Err(error.with_value(language.name.as_str()));
            }
            hosts.insert(host.clone());
        }
        Ok(hosts.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use crate::submission::sample;

    #[test]
    fn hosts_of_language_need_permission() {
        let rules = sample::rules();
        let mut language = rules.language("bash").unwrap().clone();
        language.network = vec!["a.host.example".to_owned()];
        assert_eq!(
            rules.network(&[], &language, true).unwrap(),
            language.network
        );
        language.network = vec!["other.example".to_owned()];
        let error = rules.network(&[], &language, false).unwrap_err();
        assert_eq!(error.field, "language");
    }
}
