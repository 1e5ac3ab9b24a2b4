//! Usage: jobs, CPU time and session time by day, owner and end user.
//!
//! The sums change in the same transaction as the job or the session that they count. So the fencing
//! that gives a job one result also counts it once, whichever nodes fail.

use quorun_model::codec::is_default;
use serde::{Deserialize, Serialize};

/// Number of days since 1970-01-01, in UTC.
pub type Day = u64;

/// Length of a day, in milliseconds.
pub const DAY_MS: u64 = 86_400_000;
/// Number of days for which usage is kept.
pub const KEPT_DAYS: u64 = 400;
/// Maximum number of an owner's end users who have sums of their own on one day.
pub const MAX_END_USERS: u32 = 200_000;
/// Interval at which the time of live sessions is added, in milliseconds.
pub const SETTLE_EVERY_MS: u64 = 10_000;

/// Sums of usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    /// Number of finished jobs.
    pub jobs: u64,
    /// Their CPU time, in microseconds.
    pub cpu_us: u64,
    /// Time for which sessions were live, in milliseconds.
    #[serde(skip_serializing_if = "is_default")]
    pub session_ms: u64,
}

impl std::ops::AddAssign for Usage {
    fn add_assign(&mut self, more: Self) {
        self.jobs = self.jobs.saturating_add(more.jobs);
        self.cpu_us = self.cpu_us.saturating_add(more.cpu_us);
        self.session_ms = self.session_ms.saturating_add(more.session_ms);
    }
}

/// Usage of an owner on one day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OwnerUsage {
    /// Sum of the records of its end users.
    #[serde(skip_serializing_if = "is_default")]
    pub named: Usage,
    /// Number of these records.
    #[serde(skip_serializing_if = "is_default")]
    pub end_users: u32,
    /// Usage without an end user, and that of end users beyond [`MAX_END_USERS`].
    #[serde(skip_serializing_if = "is_default")]
    pub rest: Usage,
    /// End of its retention, in [steady time](quorun_model::time), so that a wrong date removes nothing.
    pub expires_ms: u64,
}

/// Meter of a live session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meter {
    /// Owner of the session; empty if it has none.
    pub owner: String,
    /// Its end user.
    pub end_user: Option<String>,
    /// [Steady time](quorun_model::time) up to which it is counted.
    pub counted_ms: u64,
}
