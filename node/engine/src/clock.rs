//! The wall clock, and IDs that sort by the cluster's date.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use quorun_consensus::Handle;
use quorun_model::JobId;
use uuid::{ContextV7, NoContext, Timestamp, Uuid};

/// Difference between two times above which one of them is wrong, in milliseconds.
const TOLERATED_MS: u64 = 5_000;

/// Returns the wall clock time in Unix milliseconds.
#[must_use]
pub fn now_ms() -> u64 {
    SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0, |d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX))
}

/// Returns the ID for a new record. Lists are in the order of IDs, so a wrong clock must not set them.
pub fn new_id(consensus: &Handle) -> Uuid {
    /// The time of the last ID, and the counter that orders the IDs of a millisecond.
    static LAST: Mutex<(u64, ContextV7)> = Mutex::new((0, ContextV7::new()));

    // A right clock is more exact than the date, which reaches a follower with a delay.
    let date_ms = consensus.time_ms();
    let mut time_ms = now_ms();
    if time_ms.abs_diff(date_ms) > TOLERATED_MS {
        time_ms = date_ms;
    }

    let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
    let (last_ms, context) = &mut *last;
    // A context never goes back, so it would keep a wrong time after its correction.
    if last_ms.saturating_sub(time_ms) > TOLERATED_MS {
        *context = ContextV7::new();
    }
    *last_ms = time_ms;

    let time = Duration::from_millis(time_ms);
    Uuid::new_v7(Timestamp::from_unix(
        &*context,
        time.as_secs(),
        time.subsec_nanos(),
    ))
}

/// Returns a new ID that sorts after `earlier`, even if that is from a date that was ahead.
pub fn id_after(consensus: &Handle, earlier: Option<Uuid>) -> Uuid {
    let id = new_id(consensus);
    let Some(earlier) = earlier.filter(|earlier| id < *earlier) else {
        return id;
    };
    let later = Duration::from_millis(JobId::new(earlier).time_ms() + 1);
    Uuid::new_v7(Timestamp::from_unix(
        NoContext,
        later.as_secs(),
        later.subsec_nanos(),
    ))
}
