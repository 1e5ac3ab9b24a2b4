//! Errors, grouped by who has to act on them.

/// Reason why consensus could not start or has ended.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The options are invalid or contradict each other.
    #[error("consensus options: {0}")]
    Options(String),
    /// This node has applied different entries than the rest of the cluster.
    #[error("{0}")]
    Diverged(String),
    /// The data directory cannot be used, or the disk failed. The process must exit.
    #[error(transparent)]
    Storage(#[from] quorun_storage::Error),
    /// The peer port cannot be served.
    #[error("peer port: {0}")]
    Listen(std::io::Error),
    /// The operation requires the leader, and this node does not lead.
    #[error("this node does not lead the cluster")]
    NotLeader,
    /// The operation failed or did not complete in time.
    #[error("{0}")]
    Failed(String),
    /// Consensus has been shut down.
    #[error("consensus has been shut down")]
    Stopped,
}

impl Error {
    pub(crate) fn storage(what: &impl ToString) -> Self {
        Self::Storage(quorun_storage::Error::Failed(what.to_string()))
    }
}

/// Reason why a command has no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// No reply arrived in time. The command may still be applied. Proposing it again is harmless.
    #[error("no answer in time; the command may still be applied")]
    Unknown,
    /// The command never reached a leader and will not be applied.
    #[error("no leader was reached in time; the command was not proposed")]
    Unavailable,
    /// The rules that the command needs have not begun in time. It will not be applied.
    #[error("a node is older, or has not started yet; the command was not proposed")]
    OlderNodes,
    /// Consensus has ended on this node.
    #[error("consensus has been shut down")]
    Stopped,
}

/// Reason why a read cannot be guaranteed to be up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No leader confirmed a read index in time, or this node has not applied the log up to it yet.
    #[error("not known to be up to date in time")]
    Unavailable,
    /// Consensus has ended on this node.
    #[error("consensus has been shut down")]
    Stopped,
}
