//! TLS for clients. Every outgoing HTTPS connection of Quorun takes its CAs from [`roots`].
//!
//! The policy depends on who chooses the server:
//!
//! - The operator chooses [`Servers::Own`], and may narrow the trust to a private CA. The most
//!   specific source applies alone: the CA file, else the host's CAs, else those of browsers.
//! - Clients choose [`Servers::Public`], which can be any host. A private CA must not make the
//!   others unreachable, so all three sources apply together.
//!
//! The CAs of browsers are built in, because the image of a node has none. `SSL_CERT_FILE` and
//! `SSL_CERT_DIR` replace the host's CAs. Nodes verify each other by the cluster's CA alone.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use rustls_native_certs::CertificateResult;

/// Returns the configuration of a client that trusts these CAs and has no certificate of its own.
///
/// # Errors
/// Returns an error if the cryptography supports no safe version of TLS.
pub fn trusting(roots: impl Into<Arc<RootCertStore>>) -> anyhow::Result<ClientConfig> {
    #[expect(
        deprecated,
        reason = "the other provider, AWS-LC, is a long build of C"
    )]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    Ok(ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .context("set up TLS")?
        .with_root_certificates(roots)
        .with_no_client_auth())
}

/// Kind of the servers that a client connects to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Servers {
    /// Nodes, other clusters, the object storage and the collector of traces.
    Own,
    /// Receivers of callbacks, and hosts that jobs reach through the proxy.
    Public,
}

/// A PEM file with CAs.
#[derive(Clone, Copy, Debug)]
pub struct CaFile<'a> {
    /// Setting that names the file, for errors.
    pub option: &'a str,
    /// Path of the file.
    pub path: &'a Path,
}

/// Returns the CAs by which these servers are verified.
///
/// # Errors
/// Returns an error if the file is unreadable or invalid. For [`Servers::Own`], unreadable CAs of
/// the host are an error too: their replacement might trust more than was meant.
pub fn roots(servers: Servers, file: Option<CaFile<'_>>) -> anyhow::Result<RootCertStore> {
    combine(servers, file, rustls_native_certs::load_native_certs)
}

fn combine(
    servers: Servers,
    file: Option<CaFile<'_>>,
    host: impl FnOnce() -> CertificateResult,
) -> anyhow::Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    if let Some(CaFile { option, path }) = file {
        for certificate in certificates(option, path)? {
            roots
                .add(certificate)
                .with_context(|| format!("{option}: a certificate of {}", path.display()))?;
        }
    }
    let is_public = servers == Servers::Public;
    if is_public || roots.is_empty() {
        let host = host();
        roots.add_parsable_certificates(host.certs);
        if !is_public
            && roots.is_empty()
            && let Some(error) = host.errors.first()
        {
            bail!("the CAs of the system cannot be read: {error}");
        }
    }
    if is_public || roots.is_empty() {
        roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
    }
    Ok(roots)
}

/// Reads all certificates of a PEM file. `option` is the command line option to name in errors.
///
/// # Errors
/// Returns an error if the file cannot be read or contains no certificate.
pub fn certificates(option: &str, path: &Path) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    let place = || format!("{option}: read certificates in PEM from {}", path.display());
    let found: Result<Vec<_>, _> = CertificateDer::pem_file_iter(path)
        .with_context(place)?
        .collect();
    let found = found.with_context(place)?;
    ensure!(
        !found.is_empty(),
        "{option}: there is no certificate in {}",
        path.display()
    );
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::Servers::{Own, Public};
    use super::*;

    /// Any certificate. The tests only count it.
    const CA: &str = "\
-----BEGIN CERTIFICATE-----
MIIBdDCCARmgAwIBAgIUMwlArjE+nFbW4wkLRXIXdr2w2pgwCgYIKoZIzj0EAwIw
DzENMAsGA1UEAwwEdGVzdDAeFw0yNjEyMjYxOTExMjBaFw0zNjEyMjMxOTExMjBa
MA8xDTALBgNVBAMMBHRlc3QwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAASCumjl
gVVqHoQjRQt8lr9C7MP0KYg4BSKDjEHKDg4KjmIi/Xhozbt1JPjmQoctin9al+hK
r0a4odrUCRpwrNDSo1MwUTAdBgNVHQ4EFgQUx9Z2OwayBRvPIxdh/giMswNpxRYw
HwYDVR0jBBgwFoAUx9Z2OwayBRvPIxdh/giMswNpxRYwDwYDVR0TAQH/BAUwAwEB
/zAKBggqhkjOPQQDAgNJADBGAiEAlgWGduqa4tAudo3pSC7yzcscwURBIhEHRra5
X4I5q3kCIQDkAoa6SvOc7zsVH/0Ug3FYXfm80PW6XIx4TmTotuO+Dg==
-----END CERTIFICATE-----
";

    fn load(path: &Path) -> CertificateResult {
        rustls_native_certs::load_certs_from_paths(Some(path), None)
    }

    #[test]
    fn system_without_cas_trusts_those_of_browsers() {
        let roots = combine(Own, None, CertificateResult::default).unwrap();
        assert_eq!(roots.roots, webpki_roots::TLS_SERVER_ROOTS);
    }

    #[test]
    fn unreadable_cas_are_not_replaced() {
        let host = || load(Path::new("/no/such/ca.pem"));
        let error = combine(Own, None, host).unwrap_err().to_string();
        assert!(error.contains("/no/such/ca.pem"), "{error}");
        let public = combine(Public, None, host).unwrap();
        assert_eq!(public.roots, webpki_roots::TLS_SERVER_ROOTS);
    }

    #[test]
    fn only_public_servers_combine_the_sources() {
        let directory = tempfile::tempdir().unwrap();
        let (of_host, path) = (
            directory.path().join("machine"),
            directory.path().join("file"),
        );
        std::fs::write(&of_host, CA).unwrap();
        std::fs::write(&path, CA.repeat(2)).unwrap();
        let (option, path) = ("--ca-file", path.as_path());
        let file = Some(CaFile { option, path });
        let count = |servers, file| combine(servers, file, || load(&of_host)).unwrap().len();
        let browsers = webpki_roots::TLS_SERVER_ROOTS.len();
        assert_eq!(count(Own, None), 1);
        assert_eq!(count(Own, file), 2);
        assert_eq!(count(Public, None), browsers + 1);
        assert_eq!(count(Public, file), browsers + 3);
    }
}
