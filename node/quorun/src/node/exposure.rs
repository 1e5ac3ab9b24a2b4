//! Refusals of a start that would open the cluster by accident.
//!
//! The ledger tells whether a cluster has had tokens, but only a running node can read it. So the data
//! directory has a note of that too, by which a check finds the mistake before a node is stopped.

use std::path::Path;

use anyhow::{Context, ensure};
use quorun_client::error::UsageError;
use quorun_engine::tokens::OpeningGuard;
use quorun_http::access::config::is_loopback;

use crate::config::Config;

/// Name of the note in the data directory.
const NOTE: &str = "had-tokens";
const LACKS_TOKENS: &str = "this cluster has had tokens, and without them every client of this node could read and change the data of all owners; start it with --tokens FILE (QUORUN_TOKENS), or pass --open (QUORUN_OPEN=true) to accept that";

/// Returns whether a node has no tokens, and was not told to be open.
pub fn needs_guard(config: &Config) -> bool {
    config.access.tokens.is_none() && !config.settings.open
}

/// Returns an error if the settings leave a port unprotected, as far as that shows without the ledger.
pub fn check(config: &Config) -> anyhow::Result<()> {
    let peers = &config.peer_access;
    ensure!(
        is_loopback(config.peer.ip()) || !peers.secrets.is_empty() || peers.tls.is_some(),
        "the peer port {} can be reached from other hosts, and anybody there could read and change the cluster; give all nodes the same --cluster-secret-file FILE (openssl rand -hex 32), and add --cluster-secret-optional while other nodes still run without it",
        config.peer
    );
    if needs_guard(config) && config.settings.data.join(NOTE).exists() {
        return Err(UsageError(LACKS_TOKENS.to_owned()).into());
    }
    Ok(())
}

/// Notes in a data directory that its cluster has had tokens.
pub fn note_tokens(data: &Path) -> anyhow::Result<()> {
    let path = data.join(NOTE);
    if path.exists() {
        return Ok(());
    }
    std::fs::write(&path, "").with_context(|| format!("write {}", path.display()))
}

/// Returns the error with which a node ends, if the ledger shows that it needs tokens.
pub async fn refusal(guard: Option<&OpeningGuard>) -> anyhow::Error {
    match guard {
        Some(guard) => guard.refusal().await,
        None => std::future::pending().await,
    }
    UsageError(LACKS_TOKENS.to_owned()).into()
}
