//! Compaction: merges SSTables, so that they are few and hold little data that newer ones hide.
//!
//! Each written memtable adds an SSTable. An SSTable that is less than twice as large as all newer
//! ones together is merged with them (the binary transform of Bentley and Saxe, 1980). This has
//! three effects:
//!
//! - The number of SSTables is about the binary logarithm of the size of the ledger, measured in
//!   memtables.
//! - Each pair is rewritten once whenever the ledger doubles.
//! - Removed records take at most about half as much space as live ones. For this, the size of an
//!   SSTable includes the older values that its tombstones hide. The tombstones themselves are
//!   dropped when the oldest SSTable is merged.
//!
//! Compaction runs on a thread of the lowest priority.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::layers::SsTables;
use super::manifest;
use super::sstable::{SsTable, SsTableWriter};
use super::{LedgerStore, is_damage, value_chunks};

/// Returns the position of the first SSTable to merge; all newer ones are merged with it. Returns
/// `None` if there are few enough.
///
/// `tables` has the size of each SSTable and the size of what its tombstones hide, from the oldest
/// to the newest.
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
    /// Compaction is postponed: the node shuts down, a snapshot waits to be installed, the ledger
    /// is damaged, or the disk has no space for both the old and the new SSTables. The next SSTable
    /// triggers another attempt.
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

    /// Returns whether compaction must give way to a shutdown or to a snapshot.
    fn compaction_must_yield(&self) -> bool {
        self.is_closed() || self.inner.installing.load(Ordering::Acquire)
    }

    /// Merges SSTables once, if there are too many.
    pub(super) fn compact(&self) -> io::Result<CompactionResult> {
        let _only_one = self.inner.compactions.lock();
        if self.damage().is_some() {
            return Ok(CompactionResult::Postponed);
        }
        let Ok(tables) = self.tables() else {
            return Ok(CompactionResult::Postponed);
        };
        let sizes = tables.list().iter();
        let sizes: Vec<_> = sizes.map(|table| (table.size(), table.hidden())).collect();
        let Some(first) = first_to_compact(&sizes) else {
            return Ok(CompactionResult::NotNeeded);
        };
        let old = &tables.list()[first..];
        let needed: u64 = old.iter().map(|table| table.bytes).sum();
        if !has_room(&self.inner.data_dir, needed)? {
            tracing::warn!(
                needed,
                "too little room on the disk to merge the runs of the ledger; they are merged when there is more"
            );
            return Ok(CompactionResult::Postponed);
        }
        let number = self.next_number();
        let merged = match self.write_at_low_priority(old, first == 0, number) {
            Ok(Some(merged)) => merged,
            Ok(None) => return Ok(CompactionResult::Postponed),
            // No data is lost: the old SSTables are still there.
            Err(error) if is_full(&error) => {
                tracing::warn!(%error, "the runs of the ledger are merged when there is more room");
                return Ok(CompactionResult::Postponed);
            }
            Err(error) if is_damage(&error) => {
                self.note_damage(&error);
                return Ok(CompactionResult::Postponed);
            }
            Err(error) => return Err(error),
        };
        let left = {
            let mut manifest = self.inner.manifest.lock();
            // A new SSTable may have been added meanwhile. None was removed, because that takes the
            // lock `compactions`.
            let Ok(tables) = self.tables() else {
                return Ok(CompactionResult::Postponed);
            };
            let mut list = tables.list().to_vec();
            list.splice(first..first + old.len(), merged.map(Arc::new));
            let mut changed = manifest.clone();
            changed.tables = list.iter().map(|table| table.number).collect();
            changed.write(&self.inner.data_dir)?;
            *manifest = changed;
            let mut current = self.inner.current.write();
            let Some(layers) = current.layers.as_mut() else {
                return Ok(CompactionResult::Postponed);
            };
            layers.tables = layers.tables.with(list);
            layers.tables.list().len()
        };
        for table in old {
            super::remove(table.path());
        }
        tracing::debug!(merged = old.len(), runs = left, "runs merged");
        Ok(CompactionResult::Merged)
    }

    /// Calls [`Self::write_compacted`] on a thread of the lowest priority. The calling thread keeps
    /// its priority, because it takes locks afterwards.
    fn write_at_low_priority(
        &self,
        old: &[Arc<SsTable>],
        oldest: bool,
        number: u64,
    ) -> io::Result<Option<Option<SsTable>>> {
        #[cfg(feature = "simulation")]
        if crate::simulation::active() {
            return self.write_compacted(old, oldest, number);
        }
        std::thread::scope(|scope| {
            let writing = std::thread::Builder::new()
                .name("ledger-merging".to_owned())
                .spawn_scoped(scope, || {
                    super::lower_priority();
                    self.write_compacted(old, oldest, number)
                })?;
            writing
                .join()
                .unwrap_or_else(|_| Err(io::Error::other("a panic")))
        })
    }

    /// Writes the SSTable that replaces `old`. `oldest` tells whether `old` includes the oldest
    /// one.
    ///
    /// Returns `None` if compaction must give way, and `Some(None)` if no pair is left.
    fn write_compacted(
        &self,
        old: &[Arc<SsTable>],
        oldest: bool,
        number: u64,
    ) -> io::Result<Option<Option<SsTable>>> {
        let path = manifest::table_path(&self.inner.data_dir, number);
        let expected = old.iter().map(|table| table.pairs()).sum();
        let mut writer = SsTableWriter::create(&path, expected)?;
        let mut merged = SsTables::merged(old)?;
        let mut visited = 0_u64;
        while let Some((key, value)) = merged.next()? {
            visited += 1;
            if visited.is_multiple_of(1024) && self.compaction_must_yield() {
                return Ok(None);
            }
            if !(oldest && value_chunks::is_tombstone(&value)) {
                writer.add(&key, &value)?;
            }
        }
        let before: u64 = old.iter().map(|table| table.size()).sum();
        let hidden: u64 = old.iter().map(|table| table.hidden()).sum();
        // The size by which the pairs have shrunk was hidden by tombstones of the same SSTables.
        let hidden = hidden.saturating_sub(before.saturating_sub(writer.size()));
        writer
            .finish(number, if oldest { 0 } else { hidden })
            .map(Some)
    }
}

/// Disk space that compaction leaves free for everything else, in bytes.
const RESERVE: u64 = 512 << 20;

/// Returns whether the disk has space for `needed` more bytes.
fn has_room(data_dir: &Path, needed: u64) -> io::Result<bool> {
    let disk = rustix::fs::statvfs(data_dir)?;
    let left = disk.f_bavail.saturating_mul(disk.f_frsize);
    // Small SSTables are merged in any case: this frees more space than it takes.
    Ok(needed < RESERVE / 8 || left > needed.saturating_add(RESERVE))
}

fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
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
