//! Access rules from the settings. Rejects contradictions, and settings that would admit more
//! clients than intended.

use std::io::{ErrorKind, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use http::{HeaderValue, Uri};
use quorun_client::tls::certificates;
use quorun_consensus::{PeerAccess, PeerCertificates, PeerTls, Secrets};
use quorun_http::access::config::{Access, Origins, is_loopback};
use quorun_http::access::file::TokenFile;
use quorun_http::access::hosts::HostNames;
use quorun_http::access::secret::{self, Source};
use quorun_http::access::tls::Certificate;
use quorun_text::document::text_of;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;

use crate::settings::Settings;

/// Checks the settings of the HTTP port and reads the files that they name.
///
/// # Errors
/// Returns an error of one line about the first mistake. It never contains a secret.
pub fn clients(settings: &Settings) -> anyhow::Result<Access> {
    let http = settings.http;
    let hosts = if published_here_only(settings)? && !settings.open {
        HostNames::Container
    } else if is_loopback(http.ip()) {
        HostNames::Loopback
    } else {
        HostNames::Any
    };
    let tokens = settings
        .tokens
        .as_deref()
        .map(TokenFile::open)
        .transpose()?;
    ensure!(
        tokens.is_some() || settings.open || hosts != HostNames::Any,
        "--http {http} can be reached from other hosts, and there are no --tokens: anybody there could run programs and change the cluster; enable authentication with --tokens FILE, or pass --open to accept the risk"
    );
    let origins = origins(settings.cors_origin.as_deref().unwrap_or_default())?;
    ensure!(
        origins != Origins::Any || tokens.is_some(),
        "--cors-origin \"*\" needs --tokens: without them any web page that somebody opens could use the cluster; list the allowed origins, such as https://judge.example"
    );
    let certificate = pair(&settings.tls_cert, &settings.tls_key, "tls")?
        .map(|(cert, key)| Certificate::open(&cert, &key))
        .transpose()?;
    Ok(Access {
        tokens,
        hosts,
        open_metrics: settings.open_metrics,
        origins,
        certificate,
        idle: Duration::from_secs(settings.idle_s),
    })
}

/// Returns `true` if a container engine publishes the HTTP port only to this host.
fn published_here_only(settings: &Settings) -> anyhow::Result<bool> {
    let Some(address) = settings.publish.as_deref().filter(|a| !a.is_empty()) else {
        return Ok(false);
    };
    let ip: IpAddr = address
        .trim_matches(['[', ']'])
        .parse()
        .with_context(|| format!("--publish \"{address}\" should be an IP address: 0.0.0.0 for all networks of this host, 127.0.0.1 for none"))?;
    ensure!(
        is_loopback(ip) || settings.open || settings.tokens.is_some(),
        "--publish {address} lets other hosts use this node, and there are no --tokens: anybody there could run programs and change the cluster; enable authentication with --tokens FILE"
    );
    Ok(is_loopback(ip))
}

/// Checks the settings by which nodes authenticate each other, and reads the files that they name.
///
/// # Errors
/// Returns an error of one line about the first mistake. It never contains a secret.
pub fn peers(settings: &Settings) -> anyhow::Result<PeerAccess> {
    let own = pair(&settings.peer_tls_cert, &settings.peer_tls_key, "peer-tls")?;
    let tls = match (own, &settings.peer_tls_ca) {
        (None, None) => None,
        (Some((cert, key)), Some(ca)) => Some(PeerTls::new(peer_certificates(&cert, &key, ca)?)?),
        _ => bail!("--peer-tls-cert, --peer-tls-key and --peer-tls-ca must be used together"),
    };
    Ok(PeerAccess {
        secrets: secrets(settings)?,
        tls,
    })
}

/// Returns the paths of a certificate and its key. Both or neither must be set.
fn pair(
    cert: &Option<PathBuf>,
    key: &Option<PathBuf>,
    what: &str,
) -> anyhow::Result<Option<(PathBuf, PathBuf)>> {
    match (cert, key) {
        (Some(cert), Some(key)) => Ok(Some((cert.clone(), key.clone()))),
        (None, None) => Ok(None),
        _ => bail!("--{what}-cert and --{what}-key must be used together"),
    }
}

/// Reads the files of the peer port's certificates.
///
/// # Errors
/// Returns an error if a file cannot be read, or is not complete PEM.
pub fn peer_certificates(cert: &Path, key: &Path, ca: &Path) -> anyhow::Result<PeerCertificates> {
    Ok(PeerCertificates {
        chain: certificates("--peer-tls-cert", cert)?,
        key: PrivateKeyDer::from_pem_file(key)
            .with_context(|| format!("--peer-tls-key: read a key in PEM from {}", key.display()))?,
        authorities: certificates("--peer-tls-ca", ca)?,
    })
}

fn origins(list: &str) -> anyhow::Result<Origins> {
    let mut origins = Vec::new();
    let mut any = false;
    for origin in list.split(',').map(str::trim).filter(|o| !o.is_empty()) {
        if origin == "*" {
            any = true;
            continue;
        }
        let wrong = || {
            format!(
                "--cors-origin: \"{origin}\" should be an origin as browsers send it: scheme, host and port without a path, such as https://judge.example"
            )
        };
        let uri: Uri = origin.parse().with_context(wrong)?;
        let (scheme, authority) = (uri.scheme_str(), uri.authority());
        let whole = scheme
            .zip(authority)
            .map(|(scheme, authority)| format!("{scheme}://{authority}"));
        // An origin in any other form would never match a browser's header.
        ensure!(
            whole.as_deref() == Some(origin)
                && origin == origin.to_ascii_lowercase()
                && !origin.contains('@')
                && matches!(scheme, Some("http" | "https")),
            wrong()
        );
        origins.push(HeaderValue::from_str(origin).with_context(wrong)?);
    }
    match (any, origins.is_empty()) {
        (true, true) => Ok(Origins::Any),
        (true, false) => bail!("--cors-origin: \"*\" stands for all origins; name no others"),
        (false, true) => Ok(Origins::None),
        (false, false) => Ok(Origins::Listed(origins)),
    }
}

fn secrets(settings: &Settings) -> anyhow::Result<Secrets> {
    let optional = settings.cluster_secret_optional;
    let create = settings.cluster_secret_create;
    let Some(path) = &settings.cluster_secret_file else {
        ensure!(
            !optional && !create,
            "--cluster-secret-optional and --cluster-secret-create need --cluster-secret-file"
        );
        return Ok(Secrets::default());
    };
    // Only a node that starts creates the file. A check goes on with a secret that nobody knows.
    let text = match secret_to_create(settings) {
        Some(_) => secret::generate(Source::File)?,
        None => text_of(path).context("--cluster-secret-file")?,
    };
    let secrets = Secrets::parse(&text)
        .with_context(|| format!("--cluster-secret-file: {}", path.display()))?;
    Ok(if optional {
        secrets.optional()
    } else {
        secrets
    })
}

/// Returns the file that `--cluster-secret-create` has yet to create.
pub fn secret_to_create(settings: &Settings) -> Option<&Path> {
    let path = settings.cluster_secret_file.as_deref();
    path.filter(|path| settings.cluster_secret_create && path.symlink_metadata().is_err())
}

/// Creates a file with a random cluster secret. Nodes that share a directory may do this at the same
/// time: the first one creates the file, and all use its secret.
///
/// # Errors
/// Returns an error if the file or its directory cannot be written.
pub fn create_secret(path: &Path) -> anyhow::Result<()> {
    let directory = match path.parent() {
        Some(directory) if !directory.as_os_str().is_empty() => directory,
        _ => Path::new("."),
    };
    std::fs::create_dir_all(directory)?;
    let draft = directory.join(format!(".secret-{}", uuid::Uuid::now_v7()));
    let write = || -> anyhow::Result<()> {
        let mut file = std::fs::OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&draft)?;
        writeln!(file, "{}", secret::generate(Source::File)?)?;
        file.sync_all()?;
        match std::fs::hard_link(&draft, path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
            linked => Ok(linked?),
        }
    };
    let written = write();
    // The draft has its final name now, or is useless.
    let _ = std::fs::remove_file(&draft);
    written
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(change: impl FnOnce(&mut Settings)) -> anyhow::Result<(Access, PeerAccess)> {
        let mut settings = Settings::default();
        change(&mut settings);
        Ok((clients(&settings)?, peers(&settings)?))
    }

    fn error(change: impl FnOnce(&mut Settings)) -> String {
        format!("{:#}", check(change).unwrap_err())
    }

    #[test]
    fn public_address_requires_tokens() {
        for address in [
            "127.0.0.1:80",
            "127.9.9.9:80",
            "[::1]:80",
            "[::ffff:127.0.0.1]:80",
        ] {
            check(|s| s.http = address.parse().unwrap()).unwrap();
        }
        for address in [
            "0.0.0.0:80",
            "[::]:80",
            "10.0.0.1:80",
            "[::ffff:10.0.0.1]:80",
        ] {
            let address = address.parse().unwrap();
            assert!(error(|s| s.http = address).contains("--open"));
            check(|s| (s.http, s.open) = (address, true)).unwrap();
        }
    }

    #[test]
    fn hosts_are_checked_unless_other_hosts_are_meant() {
        for (http, publish, open, hosts) in [
            ("127.0.0.1:80", None, false, HostNames::Loopback),
            ("0.0.0.0:80", Some("127.0.0.1"), false, HostNames::Container),
            ("0.0.0.0:80", Some("0.0.0.0"), true, HostNames::Any),
            ("0.0.0.0:80", None, true, HostNames::Any),
        ] {
            let set = |s: &mut Settings| {
                (s.http, s.open) = (http.parse().unwrap(), open);
                s.publish = publish.map(ToOwned::to_owned);
            };
            assert_eq!(check(set).unwrap().0.hosts, hosts, "{http} {publish:?}");
        }
    }

    #[test]
    fn origins_are_validated() {
        let list = |text: &str| check(|s| s.cors_origin = Some(text.to_owned()));
        let (listed, _) = list("https://a.example, http://b.example:8000").unwrap();
        let admits = |origin| listed.origins.admits(&HeaderValue::from_static(origin));
        assert!(admits("https://a.example") && admits("http://b.example:8000"));
        for other in [
            "null",
            "http://a.example",
            "https://a.example:444",
            "https://a.example.org",
        ] {
            assert!(!admits(other), "{other}");
        }
        assert_eq!(list(" ,").unwrap().0.origins, Origins::None);
        for wrong in [
            "a.example",
            "https://a.example/",
            "https://a.example/x",
            "https://A.example",
            "https://u@a.example",
            "ftp://a.example",
            "null",
            "https://a.example,*",
        ] {
            let error = format!("{:#}", list(wrong).unwrap_err());
            assert!(error.contains("--cors-origin"), "{wrong}: {error}");
        }
        assert!(error(|s| s.cors_origin = Some("*".to_owned())).contains("needs --tokens"));
    }

    #[test]
    fn paired_options_are_required() {
        let some = || Some(PathBuf::from("/nowhere/x"));
        assert!(error(|s| s.tls_cert = some()).contains("--tls-cert and --tls-key"));
        assert!(error(|s| s.peer_tls_ca = some()).contains("--peer-tls-ca must be used together"));
        assert!(error(|s| s.tokens = some()).contains("--tokens: /nowhere/x"));
        assert!(error(|s| s.cluster_secret_optional = true).contains("--cluster-secret-file"));
        assert!(
            error(|s| s.cluster_secret_file = some()).contains("--cluster-secret-file: /nowhere/x")
        );
        let both = |s: &mut Settings| (s.tls_cert, s.tls_key) = (some(), some());
        assert!(error(both).contains("--tls-cert: read"));
    }

    #[test]
    fn concurrent_nodes_share_generated_secret() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("shared/secret");
        let drawing: Vec<_> = (0..8)
            .map(|_| {
                let path = path.clone();
                std::thread::spawn(move || {
                    create_secret(&path).unwrap();
                    std::fs::read_to_string(&path).unwrap()
                })
            })
            .collect();
        let drawn: std::collections::BTreeSet<_> =
            drawing.into_iter().map(|d| d.join().unwrap()).collect();
        assert_eq!(drawn.len(), 1);
        let entries = std::fs::read_dir(dir.path().join("shared")).unwrap();
        assert_eq!(entries.count(), 1, "no draft is left");
        let set = |s: &mut Settings| s.cluster_secret_file = Some(path.clone());
        assert!(!check(set).unwrap().1.secrets.is_empty());
    }
}
