//! TLS from the proxy to hosts whose requests programs send unencrypted.

use std::io;
use std::path::Path;
use std::sync::Arc;

use quorun_client::tls::{self, CaFile, Servers};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::transfers::Counted;

/// Default port of HTTPS.
pub(super) const PORT: u16 = 443;

/// Returns the port at which a request for `http://host:port` continues over TLS.
pub(super) const fn port_for(port: u16) -> u16 {
    if port == 80 { PORT } else { port }
}

/// CAs by which hosts are verified. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Tls(Arc<ClientConfig>);

impl Tls {
    /// Trusts the CAs of browsers, those of this host, and those in a file.
    pub(super) fn new(ca_file: Option<&Path>) -> anyhow::Result<Self> {
        let option = "ca_file";
        let file = ca_file.map(|path| CaFile { option, path });
        let roots = tls::roots(Servers::Public, file)?;
        let config = tls::trusting(roots)?;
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
