//! Certificates of a running node: their expiry, and the reload of those for the peer port.

use quorun_engine::monitoring::Certificates;
use quorun_http::access::reload;
use tracing::{error, info};

use super::Tasks;
use crate::config::{Config, access};

/// Returns the certificates that the node uses.
pub fn in_use(config: &Config) -> Certificates {
    let mut certificates = Certificates::default();
    if let Some(certificate) = config.access.certificate.clone() {
        certificates.add("http", move || certificate.chain());
    }
    if let Some(tls) = config.peer_access.tls.clone() {
        let of_chain = tls.clone();
        certificates.add("peer", move || of_chain.chain());
        certificates.add("peer_ca", move || tls.authorities());
    }
    certificates
}

/// Logs expiries, and reloads the peer certificates whenever their files change, and on SIGHUP.
pub fn follow(config: &Config, tasks: &mut Tasks) {
    tasks.spawn(in_use(config).log_expiries());

    let settings = &config.settings;
    let (Some(tls), Some(cert), Some(key), Some(ca)) = (
        config.peer_access.tls.clone(),
        settings.peer_tls_cert.clone(),
        settings.peer_tls_key.clone(),
        settings.peer_tls_ca.clone(),
    ) else {
        return;
    };

    let files = vec![cert.clone(), key.clone(), ca.clone()];
    tasks.spawn(reload::whenever_changed(files, move || {
        let read = access::peer_certificates(&cert, &key, &ca);
        match read.and_then(|certificates| Ok(tls.replace(certificates)?)) {
            Ok(()) => info!("the certificates for peers were reloaded"),
            Err(error) => error!("{error:#}; the certificates for peers stay as they were"),
        }
    }));
}
