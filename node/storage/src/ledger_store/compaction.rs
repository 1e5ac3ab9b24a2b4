//! Compaction: merges SSTables, so that they are few and hold little data that newer ones hide.
//!
//! Each written memtable adds a [tier](super::tier). A tier that is less than twice as large as all
//! newer ones together is merged with them (the binary transform of Bentley and Saxe, 1980). This
//! has three effects:
//!
//! - The number of tiers is about the binary logarithm of the size of the ledger, measured in
//!   memtables.
//! - Each pair is rewritten once whenever the ledger doubles.
//! - Removed records take at most about half as much space as live ones. For this, the size of a
//!   tier includes the older values that its tombstones hide. The tombstones themselves are dropped
//!   when the oldest tier is merged.
//!
//! Compaction runs on a thread of the lowest priority. It leaves out the old tiers for which the
//! disk has no room; [`cleaning`](super::cleaning) still frees their space.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::layers::SsTables;
use super::rewrite::{TierWriter, at_low_priority, is_temporary};
use super::sstable::SsTable;
use super::{LedgerStore, value_chunks};
use crate::files::free_bytes;
use crate::room::is_full;

/// Disk space that compaction leaves free for everything else, in bytes.
const RESERVE: u64 = 512 << 20;
/// Size of tiers up to which they are merged even within the reserve, in bytes.
const SMALL: u64 = 64 << 20;

/// Returns the position of the first tier to merge; all newer ones are merged with it. Returns
/// `None` if there are few enough.
///
/// `tables` has the size of each tier and the size of what its tombstones hide, from the oldest to
/// the newest.
fn first_to_compact(tables: &[(u64, u64)]) -> Option<usize> {
    let mut newer = 0;
    let mut first = None;
    for (number, (size, hidden)) in tables.iter().enumerate().rev() {
        if number + 1 < tables.len() && *size < 2 * newer {
            first = Some(number);
        }
        newer += size + hidden;
    }
    first
}

/// Result of one compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CompactionResult {
    /// SSTables were merged. Others may have to be.
    Merged,
    /// There are few enough SSTables.
    NotNeeded,
    /// Compaction is postponed: the node shuts down, more urgent work waits, the ledger is damaged,
    /// or the disk is full. The next SSTable triggers another attempt.
    Postponed,
}

impl LedgerStore {
    /// Merges SSTables on a thread of its own until there are few enough. In a simulation, the
    /// calling thread does it.
    pub(super) fn compact_in_background(&self) {
        #[cfg(feature = "simulation")]
        if crate::simulation::active() {
            self.compact_all();
            return;
        }
        if self.inner.compacting.swap(true, Ordering::AcqRel) {
            // The running thread checks again before it ends.
            self.inner.compact_again.store(true, Ordering::Release);
            return;
        }
        let store = self.clone();
        let started = std::thread::Builder::new()
            .name("ledger-merge".to_owned())
            .spawn(move || {
                loop {
                    store.inner.compact_again.store(false, Ordering::Release);
                    let compacted = catch_unwind(AssertUnwindSafe(|| store.compact_all()));
                    if compacted.is_err() {
                        store.failed("the merging of the ledger's runs has panicked".to_owned());
                    }
                    store.inner.compacting.store(false, Ordering::Release);
                    let again = store.inner.compact_again.load(Ordering::Acquire)
                        && !store.inner.compacting.swap(true, Ordering::AcqRel);
                    if !again {
                        return;
                    }
                }
            });
        if let Err(error) = started {
            tracing::warn!(%error, "no thread to merge the runs of the ledger; they are merged behind the next snapshot");
            self.inner.compacting.store(false, Ordering::Release);
        }
    }

    fn compact_all(&self) {
        loop {
            match self.compact() {
                Ok(CompactionResult::Merged) => {}
                Ok(CompactionResult::NotNeeded | CompactionResult::Postponed) => return,
                Err(error) => {
                    self.failed(format!("the ledger's runs cannot be merged: {error}"));
                    return;
                }
            }
        }
    }

    /// Merges tiers once, if there are too many.
    pub(super) fn compact(&self) -> io::Result<CompactionResult> {
        let _only_one = self.inner.compactions.lock();
        if self.damage().is_some() {
            return Ok(CompactionResult::Postponed);
        }
        let Ok(tables) = self.tables() else {
            return Ok(CompactionResult::Postponed);
        };
        let free = free_bytes(&self.inner.data_dir).unwrap_or(0);
        let Some(first) = first_table_to_compact(&tables, free) else {
            return Ok(CompactionResult::NotNeeded);
        };

        let old = &tables.list()[first..];
        match at_low_priority(|| self.write_merged(old, first == 0)) {
            Ok(merged) => match self.replace_tables(first..first + old.len(), merged) {
                Err(_) if self.is_closed() => return Ok(CompactionResult::Postponed),
                replaced => replaced?,
            },
            Err(error) if is_temporary(&error) => {
                self.note_damage(&error);
                if is_full(&error) {
                    tracing::warn!(%error, "the runs of the ledger are merged when there is more room");
                }
                return Ok(CompactionResult::Postponed);
            }
            Err(error) => return Err(error),
        }
        tracing::debug!(merged = old.len(), "runs merged");
        Ok(CompactionResult::Merged)
    }

    /// Writes the tier that replaces `old`. `is_oldest` tells whether no SSTable is older.
    fn write_merged(&self, old: &[Arc<SsTable>], is_oldest: bool) -> io::Result<Vec<Arc<SsTable>>> {
        let mut writer = TierWriter::new(self, old);
        let mut merged = SsTables::merged(old)?;
        while let Some(pair) = merged.next()? {
            let hides_nothing = is_oldest && value_chunks::is_tombstone(&pair.1);
            writer.visit(&pair, !hides_nothing)?;
        }
        if is_oldest {
            return writer.finish(0);
        }

        let before: u64 = old.iter().map(|table| table.size()).sum();
        let hidden: u64 = old.iter().map(|table| table.hidden()).sum();
        // The size by which the pairs have shrunk was hidden by tombstones of the same SSTables.
        let shrunk = before.saturating_sub(writer.size());
        writer.finish(hidden.saturating_sub(shrunk))
    }
}

/// Returns the position of the first SSTable to merge on a disk with `free` bytes.
fn first_table_to_compact(tables: &SsTables, free: u64) -> Option<usize> {
    let room = free.saturating_sub(RESERVE).max(SMALL);
    let mut needed = 0;
    let mut fitting = Vec::new();
    for tier in tables.tiers().rev() {
        needed += tier.total(|table| table.bytes);
        if needed > room {
            break;
        }
        fitting.insert(0, tier);
    }

    let sizes: Vec<_> = fitting
        .iter()
        .map(|tier| (tier.total(SsTable::size), tier.total(SsTable::hidden)))
        .collect();
    let merged = &fitting[first_to_compact(&sizes)?..];
    let count: usize = merged.iter().map(|tier| tier.0.len()).sum();
    Some(tables.list().len() - count)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first(sizes: &[u64]) -> Option<usize> {
        let tables: Vec<_> = sizes.iter().map(|size| (*size, 0)).collect();
        first_to_compact(&tables)
    }

    #[test]
    fn sstable_is_merged_if_newer_ones_are_half_as_large() {
        assert_eq!(first(&[]), None);
        assert_eq!(first(&[5]), None);
        assert_eq!(first(&[5, 5]), Some(0));
        assert_eq!(first(&[10, 5]), None);
        assert_eq!(first(&[100, 10, 5]), None);
        assert_eq!(first(&[100, 9, 5]), Some(1));
        // An SSTable that is small enough takes all newer ones with it.
        assert_eq!(first(&[29, 10, 5]), Some(0));
        assert_eq!(first(&[1, 10, 5]), Some(0));
    }

    #[test]
    fn tombstones_count_what_they_hide() {
        assert_eq!(first_to_compact(&[(100, 0), (1, 49)]), None);
        assert_eq!(first_to_compact(&[(100, 0), (1, 50)]), Some(0));
        // The tombstones of the oldest SSTable hide nothing.
        assert_eq!(first_to_compact(&[(100, 1_000), (1, 0)]), None);
    }

    #[test]
    fn growing_ledger_has_few_sstables_and_rewrites() {
        let (mut sizes, mut written) = (Vec::new(), 0);
        for _ in 0..1_000 {
            sizes.push(1);
            written += 1;
            while let Some(first) = first(&sizes) {
                let merged = sizes.split_off(first).iter().sum();
                written += merged;
                sizes.push(merged);
            }
            assert!(sizes.len() <= 10, "{sizes:?}");
        }
        assert_eq!(sizes.iter().sum::<u64>(), 1_000);
        assert!(written <= 12 * 1_000, "{written}");
    }
}
