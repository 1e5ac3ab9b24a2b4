//! TLS between the nodes, with certificates that can be replaced while the node runs.
//!
//! tonic fixes its certificates when a server or a channel is made, so the handshakes are done here.
//! Each one uses the current certificates. Open connections stay.

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use parking_lot::RwLock;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};
use tower::BoxError;

use crate::error::Error;

/// Domain name in the certificate of every node, whatever its address. The CA decides which nodes
/// belong to the cluster, not the name.
pub const NAME: &str = "quorun-node";
/// Time limit for a TLS handshake.
const HANDSHAKE: Duration = Duration::from_secs(5);
/// Time by which the validity of a renewed certificate may begin in the future, in seconds.
const CLOCK_SKEW_S: u64 = 300;

/// Certificates for the peer port.
#[derive(Debug)]
pub struct PeerCertificates {
    /// Certificate of this node, followed by any intermediate certificates.
    pub chain: Vec<CertificateDer<'static>>,
    /// Private key of the certificate.
    pub key: PrivateKeyDer<'static>,
    /// CAs of the cluster. Every host with a certificate from one of them counts as a node.
    pub authorities: Vec<CertificateDer<'static>>,
}

/// Certificates with the configurations that are made from them.
struct Loaded {
    certificates: PeerCertificates,
    verifier: Arc<WebPkiServerVerifier>,
    callers: Arc<dyn ClientCertVerifier>,
    acceptor: TlsAcceptor,
    connector: TlsConnector,
}

impl Loaded {
    fn new(certificates: PeerCertificates) -> Result<Self, BoxError> {
        let PeerCertificates {
            chain,
            key,
            authorities,
        } = &certificates;
        #[expect(
            deprecated,
            reason = "the other provider, AWS-LC, is a long build of C"
        )]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mut roots = RootCertStore::empty();
        for authority in authorities {
            roots.add(authority.clone())?;
        }
        let roots = Arc::new(roots);

        let callers =
            WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build()?;
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(callers.clone())
            .with_single_cert(chain.clone(), key.clone_key())?;
        server.alpn_protocols = vec![b"h2".to_vec()];

        let verifier =
            WebPkiServerVerifier::builder_with_provider(roots, provider.clone()).build()?;
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_webpki_verifier(verifier.clone())
            .with_client_auth_cert(chain.clone(), key.clone_key())?;
        client.alpn_protocols = vec![b"h2".to_vec()];
        // A resumed session would not check the certificates again.
        client.resumption = Resumption::disabled();

        Ok(Self {
            certificates,
            verifier,
            callers,
            acceptor: Arc::new(server).into(),
            connector: Arc::new(client).into(),
        })
    }

    /// Returns an error if a peer with the same CAs would refuse this node.
    fn check_trusted(&self) -> Result<(), BoxError> {
        let chain = self.certificates.chain.split_first();
        let (leaf, intermediates) = chain.ok_or("there is no certificate")?;
        let name = ServerName::try_from(NAME)?;
        let verify = |time| {
            self.callers.verify_client_cert(leaf, intermediates, time)?;
            self.verifier
                .verify_server_cert(leaf, intermediates, &name, &[], time)
        };

        match verify(UnixTime::now()) {
            // The issuer's clock may be ahead, and the files will not change again.
            Err(rustls::Error::InvalidCertificate(CertificateError::NotValidYetContext {
                not_before,
                time,
            })) if not_before.as_secs() <= time.as_secs() + CLOCK_SKEW_S => verify(not_before)?,
            verified => verified?,
        };
        Ok(())
    }
}

fn unusable(error: &BoxError) -> Error {
    Error::Options(format!(
        "the certificates for the peer port cannot be used: {error}"
    ))
}

/// TLS of the peer port, for both ends of a connection. Clones share their certificates.
#[derive(Clone)]
pub struct PeerTls(Arc<RwLock<Loaded>>);

impl fmt::Debug for PeerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PeerTls")
    }
}

impl PeerTls {
    /// Begins with these certificates.
    ///
    /// # Errors
    /// Returns an error if one is malformed, or the key belongs to another certificate.
    pub fn new(certificates: PeerCertificates) -> Result<Self, Error> {
        let loaded = Loaded::new(certificates).map_err(|error| unusable(&error))?;
        Ok(Self(Arc::new(RwLock::new(loaded))))
    }

    /// Uses these certificates for new connections.
    ///
    /// # Errors
    /// Returns an error in the cases of [`new`](Self::new), and if the CAs do not accept the node's
    /// own certificate, as when only some files were renewed yet. The old certificates then stay.
    pub fn replace(&self, certificates: PeerCertificates) -> Result<(), Error> {
        let loaded = Loaded::new(certificates).map_err(|error| unusable(&error))?;
        loaded.check_trusted().map_err(|error| unusable(&error))?;
        *self.0.write() = loaded;
        Ok(())
    }

    /// Returns the certificate in use, followed by any intermediate certificates.
    #[must_use]
    pub fn chain(&self) -> Vec<CertificateDer<'static>> {
        self.0.read().certificates.chain.clone()
    }

    /// Returns the CAs in use.
    #[must_use]
    pub fn authorities(&self) -> Vec<CertificateDer<'static>> {
        self.0.read().certificates.authorities.clone()
    }

    /// Makes the handshake of an incoming connection. The caller needs a certificate.
    pub(crate) async fn accept<IO: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: IO,
    ) -> io::Result<server::TlsStream<IO>> {
        let acceptor = self.0.read().acceptor.clone();
        timeout(HANDSHAKE, acceptor.accept(stream)).await?
    }

    /// Makes the handshake of an outgoing connection.
    pub(crate) async fn connect<IO: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: IO,
    ) -> io::Result<client::TlsStream<IO>> {
        let connector = self.0.read().connector.clone();
        let name = ServerName::try_from(NAME).map_err(io::Error::other)?;
        timeout(HANDSHAKE, connector.connect(name, stream)).await?
    }
}
