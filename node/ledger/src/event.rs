//! Events that every member observes as it applies the log, in addition to the replies.

use quorun_model::NodeId;
use quorun_model::file::FileHash;
use quorun_model::job::JobId;
use serde::{Deserialize, Serialize};

/// A change in the ledger. Events are emitted in the order in which the changes happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// A job entered the queue: it was submitted, or returned to the queue.
    Queued {
        /// The job.
        job: JobId,
    },
    /// A job was assigned to a node.
    Assigned {
        /// The job.
        job: JobId,
        /// Number of the attempt.
        attempt: u32,
        /// The node that is to run it.
        node: NodeId,
        /// The node's incarnation.
        incarnation: u64,
    },
    /// An attempt is void: its job was cancelled, or its node was lost, restarted or removed.
    Revoked {
        /// The job.
        job: JobId,
        /// Number of the void attempt.
        attempt: u32,
        /// The node that was running it.
        node: NodeId,
    },
    /// A job has finished.
    Finished {
        /// The job.
        job: JobId,
    },
    /// A job's callback is due.
    CallbackDue {
        /// The job.
        job: JobId,
    },
    /// A node announced itself, was declared lost, started or stopped draining, was admitted, or
    /// was removed.
    NodeChanged {
        /// The node.
        node: NodeId,
    },
    /// The ledger's language entries have changed.
    LanguagesChanged,
    /// The cluster's settings have changed.
    SettingsChanged,
    /// A rejudging was created, has moved on, or was removed.
    RejudgingChanged,
    /// An owner has stored a file, or has it no more.
    FileChanged {
        /// Hash of the content.
        hash: FileHash,
    },
}
