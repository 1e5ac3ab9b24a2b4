//! TLS from the proxy to hosts whose requests programs send unencrypted.

use std::io;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::transfers::Counted;

/// CAs by which hosts are verified. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Tls(Arc<ClientConfig>);

impl Tls {
    /// Trusts the CAs of browsers, those of this machine, and those in a file.
    pub(super) fn new(ca_file: Option<&Path>) -> anyhow::Result<Self> {
        let mut roots: RootCertStore = webpki_roots::TLS_SERVER_ROOTS.iter().cloned().collect();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if let Some(path) = ca_file {
            for certificate in quorun_client::tls::certificates("ca_file", path)? {
                roots.add(certificate).context("ca_file")?;
            }
        }
        let config = quorun_client::tls::trusting(roots)?;
        Ok(Self(Arc::new(config)))
    }

    /// Continues a connection over TLS, and checks that it leads to the host.
    pub(super) async fn encrypt(
        &self,
        host: &str,
        stream: Counted<TcpStream>,
    ) -> io::Result<TlsStream<Counted<TcpStream>>> {
        let name = host.trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(name).map_err(io::Error::other)?;
        TlsConnector::from(Arc::clone(&self.0))
            .connect(name, stream)
            .await
    }
}
