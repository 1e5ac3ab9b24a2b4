//! Replies to commands.

use quorun_model::NodeId;
use quorun_model::file::StoredFile;
use quorun_model::job::JobId;
use serde::{Deserialize, Serialize};

use crate::owner::Removed;

/// Result of a command. It is the same on every node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The ledger holds the job.
    Submitted {
        /// ID of the submitted job, or of the existing job that the submission joined.
        job: JobId,
        /// True if the submission joined an existing job with the same key or ID.
        joined: bool,
    },
    /// The ledger holds all the jobs.
    SubmittedAll {
        /// One result for each submission, in order.
        jobs: Vec<SubmissionResult>,
    },
    /// The job was assigned.
    Assigned {
        /// Number of the attempt.
        attempt: u32,
    },
    /// Result of a report by a worker, or by the sender of a callback.
    Completed(Completion),
    /// Deferred jobs can be assigned again.
    Resumed {
        /// Number of these jobs.
        jobs: u32,
    },
    /// The job was cancelled.
    Cancelled,
    /// The callback is scheduled for immediate delivery.
    CallbackDue,
    /// The change to the node was applied.
    Node {
        /// Number of running jobs that the node lost. They returned to the queue, or ended if they
        /// had no attempts left.
        requeued: u32,
    },
    /// The node was admitted.
    Admitted {
        /// ID of the node.
        node: NodeId,
    },
    /// The settings were replaced.
    Configured,
    /// The language's entry is as requested.
    LanguageSet {
        /// Version of the entry; 0 if there is none.
        version: u64,
    },
    /// The ledger has no entry for the language any more.
    LanguageRemoved,
    /// Finished jobs or files were removed.
    Expired {
        /// Number of removed jobs or files. Includes expired markers of purged jobs.
        jobs: u32,
    },
    /// Jobs were examined for the index by age.
    Ordered {
        /// Number of examined jobs. If it is below the command's limit, the index is complete.
        jobs: u32,
    },
    /// Jobs were converted to the stored size by records.
    Reweighed {
        /// Number of examined jobs; 0 if all are converted, or if the command had no effect.
        jobs: u32,
    },
    /// The rules that are now active. They are older than the requested ones if those cannot begin
    /// yet.
    Begun {
        /// Number of the rules.
        rules: u32,
    },
    /// The job does not exist any more.
    Purged,
    /// Records of the end user were removed.
    EndUserRemoved(Removed),
    /// The owner has the file.
    FileStored {
        /// The record.
        file: StoredFile,
        /// True if the owner did not have the file before.
        created: bool,
    },
    /// The file was removed.
    FileRemoved,
    /// The owner has the problem.
    ProblemStored {
        /// Number of the problem's changes.
        version: u64,
        /// True if the owner had no problem with this name.
        created: bool,
    },
    /// The problem was removed.
    ProblemRemoved,
    /// The rejudging is as the command wants it, or has moved on.
    RejudgingChanged,
    /// The command was rejected and changed nothing.
    Rejected(Rejection),
    /// The session was changed, removed or adopted. [`session_saved`](Self::session_saved) has the same
    /// encoding.
    Session {
        /// True if the command has not dealt with all runs yet, and should be repeated.
        more: bool,
    },
    /// The tokens are as the command wants them.
    TokensChanged,
    /// The environment is as the command wants it.
    EnvironmentSet,
}

impl Reply {
    /// Returns the reply to [`SaveSession`](crate::Command::SaveSession). It has no variant of its own,
    /// because nodes of all versions must read it.
    #[must_use]
    pub const fn session_saved(keeps_container: bool) -> Self {
        Self::Session {
            more: keeps_container,
        }
    }

    /// Returns whether a session still has the container whose checkpoint got this reply.
    #[must_use]
    pub fn keeps_container(&self) -> bool {
        *self == Self::session_saved(true)
    }
}

/// Result of a report about an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Completion {
    /// The report was accepted: it came from the current attempt, or repeats the accepted result.
    Committed,
    /// The report was dropped: the attempt is not the current one, or the job has ended without it.
    Fenced,
}

/// Reason why a command was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// The job does not exist.
    #[error("no such job")]
    UnknownJob,
    /// The node does not exist.
    #[error("no such node")]
    UnknownNode,
    /// The job has already finished.
    #[error("the job has already finished")]
    AlreadyFinished,
    /// The job has not finished.
    #[error("the job has not finished")]
    NotFinished,
    /// The job's callback is still pending.
    #[error("the job's callback is still to be delivered")]
    Undelivered,
    /// The idempotency key belongs to a job with a different request.
    /// [`no_place_in_session`](Self::no_place_in_session) has the same encoding.
    #[error("the idempotency key was used for job {job} with a different request")]
    KeyConflict {
        /// The job that has the key.
        job: JobId,
    },
    /// The queue holds the maximum number of jobs.
    #[error("{jobs} jobs are waiting, and {limit} may")]
    QueueFull {
        /// Number of queued jobs.
        jobs: u64,
        /// Maximum number of queued jobs.
        limit: u64,
    },
    /// The queued jobs would exceed the maximum stored size.
    #[error("the waiting jobs hold {bytes} bytes, and may hold {limit} together with this one")]
    QueueHeavy {
        /// Stored size of the queued jobs, in bytes.
        bytes: u64,
        /// Maximum stored size, in bytes.
        limit: u64,
    },
    /// The queued jobs have the maximum number of different needs.
    #[error("the waiting jobs differ in their requirements in {limit} ways, which is the most")]
    TooManyRequirements {
        /// Maximum number of different needs with requirements.
        limit: u64,
    },
    /// The owner has the maximum number of unfinished jobs.
    #[error("the owner has {jobs} jobs that are not finished, and may have {limit}")]
    OwnerBusy {
        /// Number of the owner's unfinished jobs.
        jobs: u64,
        /// Maximum number of unfinished jobs.
        limit: u64,
    },
    /// The end user has the maximum number of unfinished jobs.
    #[error("the end user has {jobs} jobs that are not finished, and may have {limit}")]
    EndUserBusy {
        /// Name of the end user.
        name: String,
        /// Number of its unfinished jobs.
        jobs: u64,
        /// Maximum number of unfinished jobs.
        limit: u64,
    },
    /// The end user holds more of the queue than its new jobs would leave free.
    #[error("the end user has used up its share of the queue with {jobs} jobs")]
    QueueShare {
        /// Name of the end user.
        name: String,
        /// Number of its unfinished jobs.
        jobs: u64,
    },
    /// The end user would hold more of its owner's quota of files than it leaves free.
    #[error("the end user has {bytes} bytes of files, and may have {limit}")]
    FileShare {
        /// Size of its files, in bytes.
        bytes: u64,
        /// Its present share, in bytes.
        limit: u64,
    },
    /// The owner's queued jobs fill the owner's share of the queue.
    #[error("the owner has {jobs} jobs that wait, and may have {limit}")]
    OwnerQueueFull {
        /// Number of the owner's queued jobs.
        jobs: u64,
        /// Maximum number of queued jobs.
        limit: u64,
    },
    /// The owner's queued jobs would exceed the owner's share of the queue's size.
    #[error(
        "the owner's waiting jobs hold {bytes} bytes, and may hold {limit} together with this one"
    )]
    OwnerQueueHeavy {
        /// Stored size of the owner's queued jobs, in bytes.
        bytes: u64,
        /// Maximum stored size, in bytes.
        limit: u64,
    },
    /// The node was removed from the cluster. Its ID is never reused.
    #[error("the node was removed from the cluster")]
    NodeRemoved,
    /// The job is not queued.
    #[error("the job is not queued")]
    NotQueued,
    /// The node has no free slot, is draining or lost, or cannot run the job's language.
    #[error("the node cannot take the job")]
    NoRoom,
    /// The owner has no such file.
    #[error("no such file")]
    UnknownFile,
    /// The owner's files would exceed their maximum total size.
    #[error("the owner's files hold {bytes} bytes, and may hold {limit} together with this one")]
    FileQuota {
        /// Total size of the owner's files, in bytes.
        bytes: u64,
        /// Maximum total size, in bytes.
        limit: u64,
    },
    /// The owner has no such problem.
    #[error("no such problem")]
    UnknownProblem,
    /// The owner has the maximum number of problems.
    #[error("the owner has {limit} problems, which is the most")]
    TooManyProblems {
        /// Maximum number of problems.
        limit: u64,
    },
    /// The problem does not have the expected stamp.
    #[error("the problem has version {version}")]
    ProblemChanged {
        /// Its current version; 0 if there is no such problem.
        version: u64,
    },
    /// The rejudging does not exist.
    #[error("no such rejudging")]
    UnknownRejudging,
    /// The cluster has the maximum number of rejudgings.
    #[error("there are {limit} rejudgings, which is the most")]
    TooManyRejudgings {
        /// Maximum number of rejudgings.
        limit: u64,
    },
    /// The ledger has no entry for the language.
    #[error("no such language")]
    UnknownLanguage,
    /// The language's entry does not have the expected version.
    #[error("the language has version {version}")]
    LanguageChanged {
        /// Current version of the entry; 0 if there is none.
        version: u64,
    },
    /// A name or alias already belongs to another language.
    #[error("\"{word}\" is a name of the language {language}")]
    NameTaken {
        /// The name or alias.
        word: String,
        /// The language that it belongs to.
        language: String,
    },
    /// The maximum number of languages have an entry.
    #[error("{limit} languages are set, which is the most")]
    TooManyLanguages {
        /// Maximum number of entries.
        limit: u64,
    },
    /// The callback cannot be sent: the job has none, has not finished, or the maximum number of
    /// attempts on demand is reached.
    #[error("there is nothing to be sent")]
    NotDeliverable,
    /// A newer incarnation of the node has announced itself.
    #[error("incarnation {current} of the node has announced itself since")]
    StaleIncarnation {
        /// The newest incarnation.
        current: u64,
    },
    /// A job, a session, a problem or a rejudging needs the file.
    #[error("the file is needed")]
    FileNeeded,
    /// The session does not exist.
    #[error("no such session")]
    UnknownSession,
    /// The owner has the maximum number of sessions.
    #[error("the owner has {limit} sessions, which is the most")]
    TooManySessions {
        /// Maximum number of sessions.
        limit: u64,
    },
    /// The session's settings do not have the expected version.
    #[error("the session has been changed meanwhile")]
    SessionChanged,
    /// A token was revoked or rotated since the command was made.
    #[error("the tokens have been changed meanwhile")]
    TokensOutdated,
    /// The cluster has the maximum number of tokens.
    #[error("the cluster has too many tokens")]
    TooManyTokens,
    /// The environment does not have the expected revision.
    #[error("the environment has been changed meanwhile")]
    EnvironmentChanged,
    /// The owner has the maximum number of environments.
    #[error("the owner has {limit} environments, which is the most")]
    TooManyEnvironments {
        /// Maximum number of environments.
        limit: u64,
    },
}

impl Rejection {
    /// Returns the rejection of a run whose session is full, or is no longer as its node has read it. That
    /// node reads the session again. `job` is the run, or the one that is in its way.
    ///
    /// It has no variant of its own, because nodes of all versions must read it.
    #[must_use]
    pub const fn no_place_in_session(job: JobId) -> Self {
        Self::KeyConflict { job }
    }
}

/// Result of one of several submissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubmissionResult {
    /// ID of the submitted job, or of the existing job that the submission joined.
    pub job: JobId,
    /// True if the submission joined an existing job with the same key or ID.
    pub joined: bool,
}
