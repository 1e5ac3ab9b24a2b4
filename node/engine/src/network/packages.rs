//! Sources of packages whose files the cluster caches.
//!
//! The proxy cannot cache what it cannot read. So package managers are told to send `http://…`, the proxy
//! continues over TLS, and it rewrites the links in the answers in the same way.

use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use url::Url;

use super::tls::Tls;
use crate::hosts::HostPattern;

/// Endings of the files of packages. Registries never change such a file.
const FILES: [&str; 7] = [
    ".crate",
    ".deb",
    ".whl",
    ".whl.metadata",
    ".tar.gz",
    ".tgz",
    ".zip",
];

/// The sources that the operator has named. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Sources(Arc<[Source]>);

/// A host with packages.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) host: String,
    pub(super) port: u16,
    /// Host and port as links have them.
    pub(super) authority: String,
    /// `None` if the host speaks plain HTTP.
    pub(super) tls: Option<Tls>,
    /// Environment variables that lead a package manager to it.
    pub(super) variables: Vec<(String, String)>,
}

impl Sources {
    /// Parses the value of `--package-cache`.
    ///
    /// # Errors
    /// Returns an error if a source is malformed, or not among the allowed hosts.
    pub fn parse(text: &str, allow: &[HostPattern]) -> anyhow::Result<Self> {
        let words = text
            .split(',')
            .map(str::trim)
            .filter(|word| !word.is_empty());
        // The error does not quote a source, which may contain a password.
        let sources = words.zip(1..).map(|(word, n)| {
            Source::parse(word, allow).with_context(|| format!("--package-cache: source {n}"))
        });
        Ok(Self(sources.collect::<Result<_, _>>()?))
    }

    pub(super) fn all(&self) -> &[Source] {
        &self.0
    }

    /// Returns the source that a program means by `http://host:port`.
    pub(super) fn of(&self, host: &str, port: u16) -> Option<&Source> {
        self.0.iter().find(|source| {
            source.host == host && (source.port == port || (source.port, port) == (443, 80))
        })
    }

    /// Makes the links to the sources lead through the cache. Takes the text from `pending`, except for
    /// an end that may be the beginning of a link.
    pub(super) fn rewrite(&self, pending: &mut Vec<u8>) -> Vec<u8> {
        let secure = self.0.iter().filter(|source| source.tls.is_some());
        let links: Vec<_> = secure
            .map(|source| format!("https://{}/", source.authority).into_bytes())
            .collect();
        let mut done = Vec::with_capacity(pending.len());
        let mut rest = &pending[..];
        while let [first, others @ ..] = rest {
            if *first == b'h' && links.iter().any(|link| rest.starts_with(link)) {
                done.extend(b"http");
                rest = &rest["https".len()..];
            } else if *first == b'h' && links.iter().any(|link| link.starts_with(rest)) {
                break;
            } else {
                done.push(*first);
                rest = others;
            }
        }
        *pending = rest.to_vec();
        done
    }
}

impl Source {
    fn parse(word: &str, allow: &[HostPattern]) -> anyhow::Result<Self> {
        let (manager, url) = word.split_once('=').unwrap_or(("", word));
        let url = Url::parse(url)
            .ok()
            .filter(|url| matches!(url.scheme(), "http" | "https"));
        let url = url
            .context("it should be pip=URL, npm=URL, cargo=URL or URL, with http:// or https://")?;
        ensure!(
            url.username().is_empty() && url.password().is_none(),
            "credentials belong into --network-secrets"
        );
        let (host, port) = url
            .host_str()
            .zip(url.port_or_known_default())
            .context("it has no host")?;
        ensure!(
            allow.iter().any(|allowed| allowed.matches(host, port)),
            "{host}:{port} is missing in --network-allow"
        );
        let authority = url.authority();
        let plain = format!("http://{authority}{}", url.path());
        let variables = match manager.to_ascii_lowercase().as_str() {
            "pip" => vec![
                ("UV_INDEX_URL", plain.clone()),
                ("PIP_INDEX_URL", plain),
                ("PIP_TRUSTED_HOST", authority.to_owned()),
            ],
            "npm" => vec![("npm_config_registry", plain)],
            // The `cargo` of the standard image takes this registry for its default one.
            "cargo" => vec![(
                "CARGO_REGISTRIES_CACHE_INDEX",
                format!("sparse+{}/", plain.trim_end_matches('/')),
            )],
            "" => Vec::new(),
            _ => bail!("the name before = should be cargo, pip or npm"),
        };
        Ok(Self {
            host: host.to_owned(),
            port,
            authority: authority.to_owned(),
            tls: (url.scheme() == "https")
                .then(|| Tls::new(None))
                .transpose()?,
            variables: variables
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value))
                .collect(),
        })
    }
}

/// Returns whether a path is that of a package's file.
pub(super) fn is_file(path: &str) -> bool {
    FILES.iter().any(|ending| path.ends_with(ending))
        || matches!(
            path.rsplit('/').collect::<Vec<_>>()[..],
            ["download", _, _, "crates", ..]
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Sources, String> {
        Sources::parse(text, &["*.example".parse().unwrap()]).map_err(|error| format!("{error:#}"))
    }

    #[test]
    fn links_are_rewritten_across_pieces() {
        let sources = parse("pip=https://index.example/simple, https://files.example").unwrap();
        let text = b"hhttps://files.example/a https://files.example.org/ https://index.example/ https://fi";
        for size in 1..text.len() {
            let (mut pending, mut done) = (Vec::new(), Vec::new());
            for piece in text.chunks(size) {
                pending.extend(piece);
                done.extend(sources.rewrite(&mut pending));
            }
            assert_eq!(
                done,
                b"hhttp://files.example/a https://files.example.org/ http://index.example/ "
            );
            assert_eq!(pending, b"https://fi");
        }
    }

    #[test]
    fn wrong_sources_are_explained() {
        for (text, expected) in [
            ("index.example", "with http:// or https://"),
            ("gem=https://index.example", "pip or npm"),
            (
                "pip=https://other.test",
                "other.test:443 is missing in --network-allow",
            ),
            ("pip=https://me:hidden@index.example", "--network-secrets"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(
                error.contains(expected) && !error.contains("hidden"),
                "{error}"
            );
        }
    }
}
