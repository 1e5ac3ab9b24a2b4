//! Errors of requests about sessions.

use quorun_ledger::JobId;

use crate::admission::LimitExceeded;
use crate::ledger::ReadFailed;
use crate::submission::{self, Invalid};
use crate::{files, jobs};

/// Reasons why a request about a session fails.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The caller reaches no session with this id.
    #[error("there is no such session; it may have expired")]
    Unknown(String),
    /// A run has not ended in time.
    #[error("the session is busy with job {0}; wait for it, or cancel it")]
    Busy(JobId),
    /// The session has no file with this path.
    #[error("the session has no such file")]
    UnknownFile(String),
    /// The cluster has lost a run without code. The request was not the reason.
    #[error("{0}; try again, a rewind with a new Idempotency-Key")]
    AttemptsLost(String),
    /// The request or the checkpoint of a run cannot be read.
    #[error("{0}")]
    Damaged(String),
    /// The client or this node has too many requests under way.
    #[error("too many requests are under way")]
    Overloaded(LimitExceeded),
    /// The request is invalid.
    #[error(transparent)]
    Invalid(#[from] Invalid),
    /// The job of a run cannot be made, or was rejected.
    #[error(transparent)]
    Submission(#[from] submission::Error),
    /// A call about the job of a run has failed.
    #[error(transparent)]
    Jobs(#[from] jobs::Error),
    /// A stored file cannot be read or written.
    #[error(transparent)]
    Files(#[from] files::Error),
}

impl From<ReadFailed> for Error {
    fn from(error: ReadFailed) -> Self {
        Self::Jobs(error.into())
    }
}
