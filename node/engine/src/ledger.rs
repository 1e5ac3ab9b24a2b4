//! Reads of this node's copy of the ledger that do not block the async threads.

use std::time::Duration;

use futures::future::BoxFuture;
use quorun_consensus::{Handle, Records};
use quorun_ledger::{StoreError, View};

/// Reasons why a read of the ledger fails.
#[derive(Debug, thiserror::Error)]
pub enum ReadFailed {
    /// The store has failed, or an executor node reaches no member.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The reading task was cancelled because the node is shutting down.
    #[error("the node is shutting down")]
    Stopped,
}

/// Reads a few records of the local ledger. Runs on the current thread, because records in memory
/// are available faster than another thread. If the read would have to wait for entries that are
/// being applied, or for another node, it runs on a thread that may block.
///
/// # Errors
/// Returns an error if the store fails, or the node shuts down.
pub async fn look<T, F>(consensus: &Handle, question: F) -> Result<T, ReadFailed>
where
    F: FnOnce(&View<Records>) -> Result<T, StoreError> + Send + 'static,
    T: Send + 'static,
{
    if consensus.may_block() {
        return read(consensus, question).await;
    }
    Ok(question(&consensus.view())?)
}

/// Reads the local ledger on a thread that may block.
///
/// # Errors
/// Returns an error if the store fails, or the node shuts down.
pub async fn read<T, F>(consensus: &Handle, question: F) -> Result<T, ReadFailed>
where
    F: FnOnce(&View<Records>) -> Result<T, StoreError> + Send + 'static,
    T: Send + 'static,
{
    let view = consensus.view();
    #[cfg(test)]
    if turmoil::in_simulation() {
        // The simulation has no other threads.
        return Ok(question(&view)?);
    }
    match tokio::task::spawn_blocking(move || question(&view)).await {
        Ok(answer) => Ok(answer?),
        Err(_) => Err(ReadFailed::Stopped),
    }
}

/// Returns whether these rules apply. Waits a moment if they do not: a new cluster answers requests
/// before all of its nodes have reported which rules they know.
///
/// # Errors
/// Returns an error if the store fails, or the node shuts down.
pub fn has_rules(consensus: &Handle, rules: u32) -> BoxFuture<'_, Result<bool, ReadFailed>> {
    const PATIENCE: Duration = Duration::from_secs(3);
    Box::pin(async move {
        let deadline = tokio::time::Instant::now() + PATIENCE;
        let mut applied = consensus.applied();
        while look(consensus, View::counters).await?.rules < rules {
            let changed = tokio::time::timeout_at(deadline, applied.changed()).await;
            if !matches!(changed, Ok(Ok(()))) || tokio::time::Instant::now() >= deadline {
                return Ok(false);
            }
        }
        Ok(true)
    })
}
