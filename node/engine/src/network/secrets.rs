//! Headers that the proxy adds to requests, so that programs can use a service without its credentials.
//!
//! A program sends `http://api.example.com/…`. The proxy adds the headers for this host and continues
//! over TLS.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, anyhow, bail, ensure};
use http::{HeaderName, HeaderValue};
use serde::Deserialize;

use super::tls::Tls;
use crate::hosts::HostPattern;

/// Name of the option, for errors.
const OPTION: &str = "--network-secrets";

/// Secrets by host. Cheap to clone.
#[derive(Clone, Default)]
pub struct Secrets(Arc<[HostSecrets]>);

/// Headers for the requests to a host.
pub(super) struct HostSecrets {
    host: HostPattern,
    pub(super) headers: Vec<(HeaderName, HeaderValue)>,
    pub(super) tls: Tls,
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secrets").finish_non_exhaustive()
    }
}

/// The file of the option.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SecretsFile {
    /// Additional CAs for the certificates of the hosts, PEM.
    ca_file: Option<PathBuf>,
    #[serde(default)]
    host: Vec<HostEntry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct HostEntry {
    name: String,
    headers: BTreeMap<String, String>,
}

impl Secrets {
    /// Reads a file with secrets.
    ///
    /// # Errors
    /// Returns an error without any secret if the file cannot be read or is not valid.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let text = quorun_text::document::text_of(path).context(OPTION)?;
        // The parser's error would quote the line.
        let file = toml::from_str(&text).map_err(|error| {
            let line = error
                .span()
                .map_or(1, |span| text[..span.start].lines().count().max(1));
            anyhow!("line {line}: {}", error.message())
        });
        let read = file.and_then(Self::of_file);
        read.with_context(|| format!("{OPTION}: {}", path.display()))
    }

    fn of_file(file: SecretsFile) -> anyhow::Result<Self> {
        let tls = Tls::new(file.ca_file.as_deref())?;
        let hosts = file.host.into_iter().map(|entry| {
            let name = entry.name;
            let host = name.parse::<HostPattern>();
            let host = host.with_context(|| format!("the name \"{name}\" of a host"))?;
            let headers = entry.headers.into_iter().map(|(header, value)| {
                let Ok(key) = header.parse::<HeaderName>() else {
                    bail!("{name}: \"{header}\" is not the name of a header");
                };
                let Ok(mut value) = HeaderValue::from_str(&value) else {
                    bail!("{name}: the value of {header} has characters that no header can have");
                };
                value.set_sensitive(true);
                Ok((key, value))
            });
            let headers = headers.collect::<Result<Vec<_>, _>>()?;
            ensure!(!headers.is_empty(), "{name}: there are no headers");
            Ok(HostSecrets {
                host,
                headers,
                tls: tls.clone(),
            })
        });
        Ok(Self(hosts.collect::<Result<_, _>>()?))
    }

    /// Returns the secrets for a port of a host, if there are any.
    pub(super) fn of(&self, host: &str, port: u16) -> Option<&HostSecrets> {
        self.0.iter().find(|own| own.host.matches(host, port))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Secrets, String> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("secrets.toml");
        std::fs::write(&path, text).unwrap();
        Secrets::read(&path).map_err(|error| format!("{error:#}"))
    }

    #[test]
    fn headers_belong_to_their_host() {
        let text = "[[host]]\nname = \"API.example.com\"\nheaders = { Authorization = \"Bearer x\" }\n\
                    [[host]]\nname = \"*.example.org:8443\"\nheaders = { a = \"1\", b = \"2\" }\n";
        let secrets = read(text).unwrap();
        let count = |host, port| secrets.of(host, port).map(|of| of.headers.len());
        assert_eq!(count("api.example.com", 80), Some(1));
        assert_eq!(count("api.example.com", 8080), None);
        assert_eq!(count("a.example.org", 8443), Some(2));
        assert_eq!(count("example.com", 80), None);
        assert!(!format!("{secrets:?}").contains("Bearer"));
    }

    #[test]
    fn errors_name_the_mistake_but_no_secret() {
        for (text, words) in [
            (
                "[[host]]\nname = \"a\"\nheaders = { x = hunter2 }",
                "line 3",
            ),
            (
                "[[host]]\nname = \"a\"\nheader = { x = \"hunter2\" }",
                "header",
            ),
            (
                "[[host]]\nname = \"http://a\"\nheaders = { x = \"hunter2\" }",
                "http://a",
            ),
            (
                "[[host]]\nname = \"a\"\nheaders = { \"x y\" = \"hunter2\" }",
                "x y",
            ),
            (
                "[[host]]\nname = \"a\"\nheaders = { x = \"hunter2\\n\" }",
                "value of x",
            ),
            ("[[host]]\nname = \"a\"\nheaders = {}", "no headers"),
            ("ca_file = \"/no/such/file\"", "ca_file"),
        ] {
            let error = read(text).unwrap_err();
            assert!(
                error.contains(words) && error.contains("secrets.toml"),
                "{error}"
            );
            assert!(!error.contains("hunter2"), "{error}");
        }
    }
}
