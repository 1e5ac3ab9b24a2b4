//! Support for the deliberate proposer bugs of the feature `bugs`: delays that make them harmful,
//! and a check that detects the damage.

use std::collections::HashMap;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorun_model::bugs::Bug;

/// Maximum delay between a slow leader's decision and its write to the log, in milliseconds.
const SLOWEST_MS: u32 = 1500;

/// Batches that this process stamped as the leader, with the term of each.
static STAMPED: LazyLock<Mutex<HashMap<Vec<u8>, u64>>> = LazyLock::new(Mutex::default);

/// Records that this node stamped a batch as the leader of `term`. Pauses after one batch in eight,
/// to simulate a slow leader.
pub(crate) async fn stamped(term: u64, batch: &[u8]) {
    if !Bug::AssignWithoutFence.is_on() && !Bug::SlowAssign.is_on() {
        return;
    }
    // The simulation delays leaders itself, and all its nodes share one process.
    #[cfg(feature = "simulation")]
    if crate::simulation::active() {
        return;
    }
    STAMPED
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .insert(batch.to_vec(), term);
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let chance = now
        .map_or(0, |now| now.subsec_nanos())
        .wrapping_mul(0x9e37_79b1)
        >> 8;
    if chance.is_multiple_of(8) {
        let pause = Duration::from_millis(u64::from(chance / 8 % SLOWEST_MS));
        tokio::time::sleep(pause).await;
    }
}

/// Checks that a committed batch was committed in the term in which it was stamped.
pub(crate) fn applied(index: u64, committed: u64, batch: Option<&[u8]>) {
    let Some(batch) = batch else {
        return;
    };
    let mut stamped = STAMPED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(term) = stamped.remove(batch)
        && committed != term
    {
        tracing::error!(
            index,
            "the fence is broken: what was decided in term {term} was committed in term {committed}"
        );
    }
}
