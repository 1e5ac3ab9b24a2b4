//! The ledger's counts for the [owners](quorun_model::Owner) of jobs.
//!
//! The node that accepts a submission determines the owner from the request's token. It writes the
//! owner's name and limits into the [`JobSpec`](quorun_model::job::JobSpec). The ledger counts the jobs of
//! each owner, so that the limits apply to the whole cluster, regardless of how many nodes accept
//! jobs at the same time.

use serde::{Deserialize, Serialize};

use crate::fair_queue::OwnerQueue;

/// Unfinished jobs of an owner. Owners without unfinished jobs have no record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerLoad {
    /// Number of queued and running jobs.
    pub unfinished: u64,
    /// Number of queued jobs.
    pub queued: u64,
    /// Stored size of the queued jobs, in bytes.
    pub queued_bytes: u64,
    /// Fair queueing state of the owner in each level, in the order of the levels.
    #[serde(default, skip_serializing_if = "OwnerQueue::are_unused")]
    pub turns: [OwnerQueue; 3],
}

/// Unfinished jobs of an end user. End users without any have no record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndUserLoad {
    /// Number of queued and running jobs.
    pub unfinished: u64,
    /// Stored size of these jobs, in bytes.
    #[serde(default, skip_serializing_if = "quorun_model::codec::is_default")]
    pub bytes: u64,
    /// Its state in the rounds between its owner's end users, in the order of the levels.
    #[serde(default, skip_serializing_if = "OwnerQueue::are_unused")]
    pub turns: [OwnerQueue; 3],
}

/// The end user towards whose share a stored file counts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileCharge {
    /// Name of the end user that has stored it first.
    pub end_user: String,
    /// True if somebody else may have stored the same content. The file then outlives the end user.
    pub is_common: bool,
}

/// What a [`RemoveEndUser`](crate::Command::RemoveEndUser) has removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removed {
    /// Number of jobs.
    pub jobs: u64,
    /// Number of sessions.
    pub sessions: u64,
    /// Number of grades.
    pub grades: u64,
    /// True if the command has reached its limit, and should be repeated.
    pub more: bool,
}
