//! Salvage: a consistent ledger from the readable records of a damaged one, and the log after them.
//!
//! 1. The entries of the log are applied as usual, for as long as they read nothing that is lost.
//!    So their effect is exactly the one that they had in the cluster.
//! 2. `rebuild` copies each job, session and so on whose records are complete into an empty ledger.
//!    It derives all indexes and counters anew, and so they agree, whatever was lost.
//! 3. `replay` applies the rest of the log. The new ledger differs from the one for which these
//!    entries were made, so it looks at what each command was meant to do.
//!
//! An entry that the rules cannot apply at all ends the first step too.
//!
//! A salvage has the following invariants:
//!
//! - Nothing returns that was revoked, purged or erased. In doubt, a record is left out.
//! - All that is left out is named. If no record has its name, its kind is.
//! - The result depends only on the input, so all nodes of the new cluster get the same ledger.

mod losses;
mod rebuild;
mod rebuild_grades;
mod rebuild_jobs;
mod remains;
mod replay;

use std::panic::{AssertUnwindSafe, catch_unwind};

use self::losses::Losses;
pub use self::remains::{Gap, Remains};
use crate::command::Batch;
use crate::store::{MemoryStore, Store, StoreError, Writes};
use crate::transaction::Transaction;

/// Result of a salvage.
#[derive(Debug)]
pub struct Salvaged {
    /// The new ledger. It has yet to be [restored](Transaction::restore).
    pub records: MemoryStore,
    /// Descriptions of all that it lacks, sorted.
    pub losses: Vec<String>,
}

/// Salvages a ledger. `log` has the batches that follow its records, with their indexes.
///
/// # Errors
/// Returns an error if a readable record is malformed, or if a removal in the log cannot be applied.
pub fn salvage(mut remains: Remains, mut log: &[(u64, Batch)]) -> Result<Salvaged, StoreError> {
    while let [(_, batch), rest @ ..] = log
        && let Ok(writes) = transact(&remains, |tx| tx.apply(batch.clone()).map(drop))
    {
        remains.records.commit(writes);
        log = rest;
    }
    if remains.gaps.is_empty() && log.is_empty() {
        return Ok(Salvaged {
            records: remains.records,
            losses: Vec::new(),
        });
    }

    let mut losses = Losses::default();
    let mut records = rebuild::rebuild(&remains, &mut losses)?;
    losses.compare(&remains, &records)?;
    replay::replay(&mut records, &remains, log, &mut losses)?;
    Ok(Salvaged {
        records,
        losses: losses.into_list(),
    })
}

/// Returns the writes of a change. A panic becomes an error, because it may be what has stopped the
/// cluster.
fn transact<S: Store>(
    store: S,
    change: impl FnOnce(&mut Transaction<S>) -> Result<(), StoreError>,
) -> Result<Writes, StoreError> {
    let mut tx = Transaction::begin(store)?;
    catch_unwind(AssertUnwindSafe(|| change(&mut tx)))
        .map_err(|_| StoreError::Inconsistent("a rule has panicked".to_owned()))??;
    tx.finish()
}
