//! TLS for clients, with a certificate and a key that are reloaded when their files change.

use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

use anyhow::Context;
use futures::future::BoxFuture;
use quorun_client::tls::certificates;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tracing::{error, info};

use super::reload;

/// Certificate of the HTTP API. Cheap to clone.
#[derive(Clone)]
pub struct Certificate {
    certificate: Arc<PathBuf>,
    key: Arc<PathBuf>,
    loaded: Arc<RwLock<Loaded>>,
}

struct Loaded {
    config: Arc<ServerConfig>,
    chain: Vec<CertificateDer<'static>>,
}

impl std::fmt::Debug for Certificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Certificate({})", self.certificate.display())
    }
}

impl Certificate {
    /// Reads the files.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read, or if the key does not belong to the certificate.
    pub fn open(certificate: &Path, key: &Path) -> anyhow::Result<Self> {
        let loaded = read(certificate, key)?;
        Ok(Self {
            certificate: Arc::new(certificate.to_owned()),
            key: Arc::new(key.to_owned()),
            loaded: Arc::new(RwLock::new(loaded)),
        })
    }

    /// Returns the configuration for new connections.
    #[must_use]
    pub fn now(&self) -> Arc<ServerConfig> {
        let loaded = self.loaded.read().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(&loaded.config)
    }

    /// Returns the certificate in use, followed by any intermediate certificates.
    #[must_use]
    pub fn chain(&self) -> Vec<CertificateDer<'static>> {
        let loaded = self.loaded.read().unwrap_or_else(PoisonError::into_inner);
        loaded.chain.clone()
    }

    fn reread(&self) {
        match read(&self.certificate, &self.key) {
            Ok(loaded) => {
                info!("the certificate for clients was read anew");
                *self.loaded.write().unwrap_or_else(PoisonError::into_inner) = loaded;
            }
            Err(error) => error!("{error:#}; the certificate for clients stays as it was"),
        }
    }

    /// Reloads the files whenever they change, and on SIGHUP.
    pub fn follow(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let files = vec![self.certificate.to_path_buf(), self.key.to_path_buf()];
            reload::whenever_changed(files, || self.reread()).await;
        })
    }
}

fn read(certificate: &Path, key: &Path) -> anyhow::Result<Loaded> {
    let chain = certificates("--tls-cert", certificate)?;
    let secret = PrivateKeyDer::from_pem_file(key)
        .with_context(|| format!("--tls-key: read a key in PEM from {}", key.display()))?;
    #[expect(
        deprecated,
        reason = "the other provider, AWS-LC, is a long build of C"
    )]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .context("--tls-cert: choose the versions of TLS")?
        .with_no_client_auth()
        .with_single_cert(chain.clone(), secret)
        .context("--tls-cert and --tls-key do not belong together")?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Loaded {
        config: Arc::new(config),
        chain,
    })
}
