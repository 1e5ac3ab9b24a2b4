//! Access to the ledger: reads of this node's copy that do not block the async threads, and
//! proposals.

use std::any::Any;
use std::time::Duration;

use quorun_consensus::{Handle, ProposeError, Records};
use quorun_ledger::{Command, Reply, StoreError, View};
use tokio::time::Instant;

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
    /// The store has failed, or a worker node reaches no member.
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
    let answer = read_any(consensus, Box::new(|view| Ok(Box::new(question(view)?)))).await?;
    Ok(*answer.downcast().expect("the type that was boxed above"))
}

type AnyAnswer = Box<dyn Any + Send>;
type AnyQuestion = Box<dyn FnOnce(&View<Records>) -> Result<AnyAnswer, StoreError> + Send>;

/// Has no type parameter, because tokio's code for a task is compiled anew for each type of closure
/// and of result.
async fn read_any(consensus: &Handle, question: AnyQuestion) -> Result<AnyAnswer, ReadFailed> {
    let view = consensus.view();
    #[cfg(feature = "simulation")]
    if turmoil::in_simulation() {
        // The simulation has no other threads.
        return Ok(question(&view)?);
    }
    match tokio::task::spawn_blocking(move || question(&view)).await {
        Ok(answer) => Ok(answer?),
        Err(_) => Err(ReadFailed::Stopped),
    }
}

/// Proposes a command of an operator.
pub(crate) async fn propose(consensus: &Handle, command: Command) -> Result<Reply, ProposeError> {
    let deadline = Instant::now() + DEADLINE;
    consensus.propose(command, deadline).await
}

/// Waits until this node's ledger includes all changes that any node has confirmed before now.
pub async fn catch_up(consensus: &Handle) -> Result<(), Unavailable> {
    let deadline = Instant::now() + DEADLINE;
    let caught_up = consensus.linearize(deadline).await;
    caught_up.map_err(|_| Unavailable::NoLeader)
}
