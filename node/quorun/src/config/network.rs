//! Network that jobs may have.

use anyhow::anyhow;
use quorun_engine::hosts;
use quorun_engine::network::Rules;
use quorun_engine::network::addresses::AddressRange;
use quorun_engine::network::packages::Sources;
use quorun_engine::network::secrets::Secrets;

use crate::settings::Settings;

/// Returns the rules for the network of jobs.
pub fn rules(settings: &Settings) -> anyhow::Result<Rules> {
    let allow = hosts::parse_list(settings.network_allow.as_deref().unwrap_or_default());
    let allow = allow.map_err(|(word, error)| anyhow!("--network-allow: \"{word}\" {error}"))?;
    for word in &settings.session_network {
        let host: hosts::HostPattern = word
            .parse()
            .map_err(|error| anyhow!("--session-network: \"{word}\" {error}"))?;
        anyhow::ensure!(
            allow.iter().any(|allowed| allowed.covers(&host)),
            "--session-network: {host} is missing in --network-allow"
        );
    }
    let private = settings
        .network_allow_private
        .as_deref()
        .unwrap_or_default();
    let private = private.split(',').map(str::trim).filter(|w| !w.is_empty());
    let private = private.map(|word| {
        let range = word.parse::<AddressRange>();
        range.map_err(|error| anyhow!("--network-allow-private: \"{word}\" {error}"))
    });
    let secrets = settings.network_secrets.as_deref().map(Secrets::read);
    let secrets: Secrets = secrets.transpose()?.unwrap_or_default();
    let packages = Sources::parse(
        settings.package_cache.as_deref().unwrap_or_default(),
        &allow,
    )?;
    Ok(Rules {
        packages,
        allow,
        private: private.collect::<Result<_, _>>()?,
        max_bytes: settings.max_network_mb << 20,
        secrets,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(allow: &str, private: &str) -> Result<Rules, String> {
        let settings = Settings {
            network_allow: Some(allow.to_owned()),
            network_allow_private: Some(private.to_owned()),
            ..Settings::default()
        };
        rules(&settings).map_err(|error| format!("{error:#}"))
    }

    #[test]
    fn nothing_is_allowed_by_default() {
        let rules = rules(&Settings::default()).unwrap();
        assert!(rules.allow.is_empty() && rules.private.is_empty());
    }

    #[test]
    fn lists_are_checked() {
        let rules = parsed("pypi.org, *.example.com:8080,", "10.0.0.0/8,::1").unwrap();
        assert_eq!((rules.allow.len(), rules.private.len()), (2, 2));
        let error = parsed("https://pypi.org", "").unwrap_err();
        assert!(
            error.contains("--network-allow: \"https://pypi.org\" should be"),
            "{error}"
        );
        let error = parsed("", "10.0.0.1/8").unwrap_err();
        assert!(
            error.contains("--network-allow-private: \"10.0.0.1/8\" should"),
            "{error}"
        );
    }
}
