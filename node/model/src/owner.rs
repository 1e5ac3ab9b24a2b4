//! Owners of jobs.

use serde::{Deserialize, Serialize};

/// Owner of a job, with the limits that apply to it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// Name of the owner. It is not empty and does not contain the byte 0, which terminates it in
    /// keys.
    pub name: String,
    /// Maximum number of unfinished jobs. `None` means no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_jobs: Option<u64>,
    /// Share of the queue that the owner's jobs can occupy, in percent of the queue's limits.
    /// `None` means the whole queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue_percent: Option<u8>,
}
