//! Errors of requests about sessions.

use quorun_engine::admission::LimitExceeded;
use quorun_engine::ledger::ReadFailed;
use quorun_engine::submission::{self, Invalid};
use quorun_engine::{files, jobs};
use quorun_model::JobId;

/// Reasons why a request about a session fails.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The caller reaches no session with this id.
    #[error("there is no such session; it may have expired")]
    Unknown(String),
    /// The caller reaches no such environment, or no such version of it.
    #[error("the environment {name:?} does not exist{why}")]
    UnknownEnvironment {
        /// The name, perhaps with a tag.
        name: String,
        /// End of the message.
        why: String,
    },
    /// The owner has the maximum number of environments.
    #[error("this owner has {0} environments, which is the most (--sessions-per-owner)")]
    TooManyEnvironments(u64),
    /// The request should create this environment, which exists.
    #[error(
        "the environment {0:?} exists already; choose another name, or leave out If-None-Match to replace it"
    )]
    EnvironmentExists(String),
    /// The idempotency key belongs to another request for this build.
    #[error(
        "the Idempotency-Key was used for build {0} with a different request; use a new key for a new request"
    )]
    BuildKeyConflict(uuid::Uuid),
    /// Only a container can answer, and the request must not restore the session.
    #[error(
        "the session is parked, and its checkpoint cannot answer this; leave out wake=false to restore it"
    )]
    Parked,
    /// A run has not ended in time.
    #[error("the session is busy with job {0}; wait for it, or cancel it")]
    Busy(JobId),
    /// A run has not begun in time, because it waits for the image or the room that the text describes.
    #[error("the session's job {0} waits for {1}; wait for it, or cancel it")]
    AwaitsImage(JobId, String),
    /// The session has no file with this path.
    #[error("the session has no such file")]
    UnknownFile(String),
    /// The file system of the session has refused a call about a path.
    #[error("{reason}")]
    Path {
        /// The path, if it is known.
        path: String,
        /// Kind of the refusal.
        kind: std::io::ErrorKind,
        /// The path and the reason, for people.
        reason: String,
    },
    /// Nothing listens on a port of the session.
    #[error("{0}")]
    PortClosed(String),
    /// The container of the session cannot be reached, or has ended during a call.
    #[error("the session's container has failed: {0}")]
    Container(String),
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

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Self::Container(error.to_string())
    }
}

impl Error {
    pub(crate) fn damaged_request() -> Self {
        Self::Damaged("the request of a run is damaged".to_owned())
    }

    pub(crate) fn of_path(path: &str, errno: i32, reason: String) -> Self {
        Self::Path {
            path: path.to_owned(),
            kind: std::io::Error::from_raw_os_error(errno).kind(),
            reason,
        }
    }
}
