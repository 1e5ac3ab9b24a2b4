//! The ledger's two times.
//!
//! The *date* is what the voters' clocks say. Clients see it and filter by it, and it jumps when the
//! clocks do. The *steady time* decides when something expires or is due. It has the following
//! invariants:
//!
//! - It never goes back.
//! - It stays within [`TOLERANCE_MS`] of the time that the leaders have measured with their
//!   [stopwatches](Stopwatch). That is never more than has elapsed, and less if the cluster was off.
//! - It differs from the date by an offset, which changes only to keep the other two invariants.
//!   So the date of an expiry is the same from one request to the next.
//!
//! Before [`RULES_HEALTH`](crate::RULES_HEALTH) both are one time, which never goes back.

use serde::{Deserialize, Serialize};

/// Difference between two times that counts as jitter and not as a jump, in milliseconds.
pub const TOLERANCE_MS: u64 = 1_000;

/// An hour in milliseconds.
pub const HOUR_MS: u64 = 3_600_000;

/// Reading of a leader's monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stopwatch {
    /// Term of the leader.
    pub term: u64,
    /// The last [measured time](Timeline::measured_ms) that the leader had applied when it wrote its
    /// first batch.
    pub from_ms: u64,
    /// Milliseconds since it applied that time.
    pub elapsed_ms: u64,
}

/// State from which the steady time follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    /// The date at which the steady time began, plus all that was measured since, in milliseconds.
    pub measured_ms: u64,
    /// Milliseconds by which the date is ahead of the steady time.
    pub offset_ms: i64,
    /// Highest date that the ledger has had, in Unix milliseconds.
    pub latest_date_ms: u64,
    /// Highest reading of the last leader.
    pub stopwatch: Stopwatch,
}

impl Timeline {
    /// Adds the time that has certainly passed since the last batch.
    pub fn measure(&mut self, mut now: Stopwatch) {
        let last = self.stopwatch;
        let passed_ms = if (now.term, now.from_ms) == (last.term, last.from_ms) {
            // Batches can overtake each other on their way to the log.
            now.elapsed_ms = now.elapsed_ms.max(last.elapsed_ms);
            now.elapsed_ms - last.elapsed_ms
        } else if now.from_ms == self.measured_ms {
            // Each leader adds something, so that no other one counts the same period.
            now.elapsed_ms.max(1)
        } else {
            // The new leader had not applied the last batch, and does not know its age.
            1
        };

        self.measured_ms = self.measured_ms.saturating_add(passed_ms);
        self.stopwatch = now;
    }
}
