//! TLS for clients: certificates in PEM files, and the configuration that trusts them.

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
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    Ok(ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .context("set up TLS")?
        .with_root_certificates(roots)
        .with_no_client_auth())
}

/// Returns the usable CAs of the system, or the CAs of browsers if it has none, as in the image of a
/// node. CAs that cannot be read are an error: their replacement might trust more than was meant.
///
/// # Errors
/// Returns an error if the system has CAs, and none of them can be read.
pub fn system_roots() -> anyhow::Result<RootCertStore> {
    or_public(rustls_native_certs::load_native_certs())
}

fn or_public(system: CertificateResult) -> anyhow::Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(system.certs);
    if roots.is_empty() {
        if let Some(error) = system.errors.first() {
            bail!("the CAs of the system cannot be read: {error}");
        }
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
    use super::*;

    #[test]
    fn system_without_cas_trusts_those_of_browsers() {
        let roots = or_public(CertificateResult::default()).unwrap().roots;
        assert_eq!(roots, webpki_roots::TLS_SERVER_ROOTS);
    }

    #[test]
    fn unreadable_cas_are_not_replaced() {
        let file = Path::new("/no/such/ca.pem");
        let system = rustls_native_certs::load_certs_from_paths(Some(file), None);
        let error = or_public(system).unwrap_err().to_string();
        assert!(error.contains("/no/such/ca.pem"), "{error}");
    }
}
