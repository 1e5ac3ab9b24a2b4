//! Errors of requests about jobs.

use quorun_consensus::ProposeError;
use quorun_ledger::Rejection;
use quorun_model::{JobId, Owner};

use super::DEADLINE;
use crate::admission::disk_space::Low;
use crate::ledger::{ReadFailed, Unavailable};
use crate::metrics::Failure;

/// Name of the limit that an end user meets when it holds more of the queue than is free.
const QUEUE_SHARE: &str = "end_user.share";

/// Reasons why a request about jobs fails.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The idempotency key belongs to another request.
    #[error("the Idempotency-Key was used for job {job} with a different request")]
    KeyConflict {
        /// The job that has the key.
        job: JobId,
    },
    /// The queue has reached its maximum number of jobs.
    #[error("the queue is full with {jobs} jobs; retry later")]
    QueueFull {
        /// Number of waiting jobs.
        jobs: u64,
        /// Maximum number of waiting jobs.
        limit: u64,
        /// Time after which the client should retry, in seconds.
        retry_s: u64,
    },
    /// The waiting jobs would exceed their maximum total size.
    #[error(
        "the queue holds {bytes} bytes, and this job would exceed its limit of {limit}; retry later"
    )]
    QueueHeavy {
        /// Size of the waiting jobs, in bytes.
        bytes: u64,
        /// Maximum size of the waiting jobs, in bytes.
        limit: u64,
        /// Time after which the client should retry, in seconds.
        retry_s: u64,
    },
    /// The waiting jobs have the maximum number of different requirements.
    #[error(
        "the queue has reached its limit of {limit} different combinations of language and requirements; retry later"
    )]
    QueueVaried {
        /// Maximum number of different combinations.
        limit: u64,
        /// Time after which the client should retry, in seconds.
        retry_s: u64,
    },
    /// The owner has reached a limit of its token.
    #[error(transparent)]
    OwnerBusy(#[from] OwnerBusy),
    /// The owner has the maximum number of sessions.
    #[error(
        "this owner has reached the limit of {limit} sessions (--sessions-per-owner); remove unused ones"
    )]
    TooManySessions {
        /// Maximum number of sessions.
        limit: u64,
    },
    /// The owner's files and sessions exceed their quota, so no run can begin.
    #[error(
        "storage quota exceeded: this owner's files and sessions use {bytes} bytes, and the limit is {limit} (--files-per-owner-mb); remove some of them"
    )]
    SessionQuota {
        /// Their size, in bytes.
        bytes: u64,
        /// Maximum size, in bytes.
        limit: u64,
    },
    /// The disk of this node's data directory has too little free space.
    #[error(transparent)]
    DiskFull(#[from] Low),
    /// An admin has disabled the language.
    #[error("the language {0} is disabled")]
    LanguageDisabled(String),
    /// No live node can run the current definition of the language.
    #[error("no live node can run the current definition of the language {0}")]
    LanguageNotReady(String),
    /// The job does not exist.
    #[error("there is no job {0}; it may have expired")]
    NotFound(JobId),
    /// The job has already finished.
    #[error("job {0} has already finished")]
    AlreadyFinished(JobId),
    /// The job has not finished yet.
    #[error("job {0} has not finished")]
    Unfinished(JobId),
    /// The job's callback is still to be delivered.
    #[error("the callback of job {0} is still to be delivered")]
    Undelivered(JobId),
    /// The cluster has not yet switched to the rules that the request needs. It does so once all
    /// nodes know them.
    #[error("some nodes run an older version that does not support this request")]
    OlderNodes,
    /// The job's callback cannot be sent again: the job has none, has not finished, or has reached
    /// the maximum number of attempts.
    #[error("job {0} has nothing that could be sent again")]
    NotDeliverable(JobId),
    /// No leader was reached. Nothing was changed.
    #[error("no leader was reached within {DEADLINE:?}; nothing was changed")]
    NoLeader,
    /// The outcome is unknown: the proposal may or may not be committed.
    #[error(
        "the cluster did not confirm within {DEADLINE:?}; the request may or may not have been applied"
    )]
    Unknown {
        /// The job that the request was about, so that the client can look it up later.
        job: JobId,
    },
    /// This node is shutting down.
    #[error("this node is shutting down")]
    Stopped,
    /// The ledger could not be read.
    #[error("the ledger could not be read: {0}")]
    Ledger(#[from] ReadFailed),
}

impl Error {
    /// Returns the error for a proposal about a job that has no reply.
    pub(super) const fn of_proposal(error: ProposeError, job: JobId) -> Self {
        match error {
            ProposeError::OlderNodes => Self::OlderNodes,
            ProposeError::Unavailable => Self::NoLeader,
            ProposeError::Unknown => Self::Unknown { job },
            ProposeError::Stopped => Self::Stopped,
        }
    }

    /// Converts a rejection by a limit of the queue or of the owner. Returns `None` for other
    /// rejections.
    pub(crate) fn of_queue(
        rejection: &Rejection,
        owner: Option<&Owner>,
        retry_s: u64,
    ) -> Option<Self> {
        let busy = |field, value, limit| {
            let owner = owner.map_or_else(String::new, |owner| owner.name.clone());
            Self::OwnerBusy(OwnerBusy {
                owner,
                field,
                value,
                limit,
                retry_s,
            })
        };
        Some(match *rejection {
            Rejection::QueueFull { jobs, limit } => Self::QueueFull {
                jobs,
                limit,
                retry_s,
            },
            Rejection::QueueHeavy { bytes, limit } => Self::QueueHeavy {
                bytes,
                limit,
                retry_s,
            },
            Rejection::TooManyRequirements { limit } => Self::QueueVaried { limit, retry_s },
            Rejection::OwnerBusy { jobs, limit } => busy("jobs", jobs, limit),
            Rejection::EndUserBusy {
                ref name,
                jobs,
                limit,
            } => Self::OwnerBusy(OwnerBusy {
                owner: format!("the end user {name:?}"),
                field: "end_user.jobs",
                value: jobs,
                limit,
                retry_s,
            }),
            Rejection::QueueShare { ref name, jobs } => Self::OwnerBusy(OwnerBusy {
                owner: format!("the end user {name:?}"),
                field: QUEUE_SHARE,
                value: jobs,
                limit: jobs,
                retry_s,
            }),
            Rejection::OwnerQueueFull { jobs, limit } => busy("queue.jobs", jobs, limit),
            Rejection::OwnerQueueHeavy { bytes, limit } => busy("queue.bytes", bytes, limit),
            Rejection::TooManySessions { limit } => Self::TooManySessions { limit },
            Rejection::FileQuota { bytes, limit } => Self::SessionQuota { bytes, limit },
            _ => return None,
        })
    }

    /// Returns the reason under which the metrics count a submission that failed with this error.
    /// Returns `None` if they do not count it.
    pub(super) const fn counted_as(&self) -> Option<Failure> {
        match self {
            Self::QueueFull { .. } => Some(Failure::QueueJobs),
            Self::QueueHeavy { .. } => Some(Failure::QueueBytes),
            Self::DiskFull(_) => Some(Failure::Disk),
            Self::NoLeader => Some(Failure::NoLeader),
            Self::Unknown { .. } => Some(Failure::Unconfirmed),
            _ => None,
        }
    }
}

impl From<Unavailable> for Error {
    fn from(error: Unavailable) -> Self {
        match error {
            Unavailable::NoLeader => Self::NoLeader,
            Unavailable::Stopped => Self::Stopped,
            Unavailable::Read(error) => Self::Ledger(error),
        }
    }
}

/// Error for an owner that has reached a limit of its token.
#[derive(Debug, thiserror::Error)]
#[error("{owner} has {value} {} of the {limit} that {} allows in the whole cluster", self.what(), self.limited_by())]
pub struct OwnerBusy {
    /// Name of the owner, or the words for one of its end users.
    pub owner: String,
    /// The exceeded limit: `jobs`, `end_user.jobs` or `end_user.share` (unfinished jobs), `queue.jobs`
    /// (waiting jobs) or `queue.bytes` (size of the waiting jobs).
    pub field: &'static str,
    /// Current value.
    pub value: u64,
    /// Maximum value.
    pub limit: u64,
    /// Time after which the client should retry, in seconds.
    pub retry_s: u64,
}

impl OwnerBusy {
    fn limited_by(&self) -> &'static str {
        match self.field {
            QUEUE_SHARE => "its share of the queue",
            _ => "its token",
        }
    }

    fn what(&self) -> &'static str {
        match self.field {
            "jobs" | "end_user.jobs" | QUEUE_SHARE => "unfinished jobs",
            "queue.jobs" => "waiting jobs",
            _ => "bytes of waiting jobs, and with this job would have more",
        }
    }
}
