//! Access to the ledger: reads of this node's copy that do not block the async threads, and
//! proposals.

use std::time::Duration;

use futures::future::BoxFuture;
use quorun_consensus::{Handle, ProposeError, Records};
use quorun_ledger::{Command, NodeId, Reply, StoreError, View};
use tokio::time::{Instant, timeout_at};

/// Maximum time for which a request waits for the leader.
pub const DEADLINE: Duration = Duration::from_secs(10);

/// Reasons why a request cannot use the ledger now.
#[derive(Debug, thiserror::Error)]
pub enum Unavailable {
    /// No leader was reached.
    #[error("no leader was reached")]
    NoLeader,
    /// This node is shutting down.
    #[error("this node is shutting down")]
    Stopped,
    /// This node's copy could not be read.
    #[error(transparent)]
    Read(#[from] ReadFailed),
}

/// Reasons why a read of the ledger fails.
#[derive(Debug, thiserror::Error)]
pub enum ReadFailed {
    /// The store has failed, or an executor node reaches no member.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The reading task was cancelled because the node is shutting down.
    #[error("the node is shutting down")]
    Stopped,
    /// It is not known yet whether all nodes know the rules that a request needs.
    #[error("the cluster is still forming: not all of its nodes have started yet")]
    Forming,
}

/// Reads a few records of the local ledger. Runs on the current thread, because records in memory
/// are available faster than another thread. If the read would have to wait for entries that are
/// being applied, or for another node, it runs on a thread that may block.
///
/// # Errors
/// Returns an error if the store fails, or the node shuts down.
pub async fn read_few<T, F>(consensus: &Handle, question: F) -> Result<T, ReadFailed>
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

/// Returns whether these rules apply, or `false` if an older node holds them back.
///
/// A new cluster begins its newest rules as soon as all voters have announced themselves, and it
/// answers requests before that. So this waits for the announcements, and then for the rules.
///
/// # Errors
/// Returns an error if a voter has not announced itself in time, so that its version is unknown.
/// Also if the store fails, or the node shuts down.
pub fn has_rules(consensus: &Handle, rules: u32) -> BoxFuture<'_, Result<bool, ReadFailed>> {
    /// Time limit of each of the two waits.
    const TIMEOUT: Duration = Duration::from_secs(5);
    Box::pin(async move {
        let began = Instant::now();
        let mut all_announced = None;
        let mut applied = consensus.applied();
        while read_few(consensus, View::counters).await?.rules < rules {
            let nodes = read(consensus, View::nodes).await?;
            let voters = consensus.status().borrow().voters.clone();
            let is_announced = |id: &NodeId| nodes.iter().any(|node| node.id == *id);
            let is_forming = nodes.is_empty() || !voters.iter().all(is_announced);
            let (since, late) = if is_forming {
                (began, Err(ReadFailed::Forming))
            } else {
                (*all_announced.get_or_insert_with(Instant::now), Ok(false))
            };
            // A busy ledger changes all the time, so that no wait would time out.
            if since.elapsed() >= TIMEOUT {
                return late;
            }
            if let Ok(Err(_)) = timeout_at(since + TIMEOUT, applied.changed()).await {
                return Err(ReadFailed::Stopped);
            }
        }
        Ok(true)
    })
}

/// Proposes a command of an operator.
pub(crate) async fn propose(consensus: &Handle, command: Command) -> Result<Reply, ProposeError> {
    let deadline = Instant::now() + DEADLINE;
    consensus.propose(command, deadline).await
}

/// Waits until this node's ledger includes all changes that any node has confirmed before now.
pub(crate) async fn catch_up(consensus: &Handle) -> Result<(), Unavailable> {
    let deadline = Instant::now() + DEADLINE;
    let caught_up = consensus.linearize(deadline).await;
    caught_up.map_err(|_| Unavailable::NoLeader)
}
