//! Replacement of SSTables by others with the same visible content: the part that
//! [`compaction`](super::compaction) and [`cleaning`](super::cleaning) share.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::flush::flush_bytes;
use super::sstable::{RawPair, SsTable, SsTableWriter};
use super::{LedgerStore, closed, is_damage, manifest};
use crate::files::{is_unavailable, lacks_room};
use crate::room::is_full;

/// Space that a rewrite leaves to the log, in bytes.
const LEFT_FREE: u64 = 8 << 20;
/// Number of pairs between two checks whether a rewrite must give up. They take at most 2 MiB.
const CHECK_EVERY: u64 = 256;
/// Number of SSTables into which a rewrite splits its output at most, however large that is.
const MAX_PARTS: u64 = 1_000;
/// Number of SSTables into which a ledger is split, while they are neither tiny nor too large.
const USUAL_PARTS: u64 = 128;

/// Returns the size at which an SSTable of a large ledger ends, in bytes. It is the free space that
/// cleaning needs.
pub(super) fn table_bytes() -> u64 {
    4 * flush_bytes()
}

/// Writer of a tier. Dropping it removes the files that it has not handed over.
pub(super) struct TierWriter<'a> {
    store: &'a LedgerStore,
    table_bytes: u64,
    finished: Vec<Arc<SsTable>>,
    /// The SSTable that is being written, and its number.
    current: Option<(SsTableWriter, u64)>,
    visited: u64,
}

impl<'a> TierWriter<'a> {
    /// Begins the tier that replaces `inputs`.
    pub(super) fn new(store: &'a LedgerStore, inputs: &[Arc<SsTable>]) -> Self {
        let bytes: u64 = inputs.iter().map(|table| table.bytes).sum();
        // Cleaning rewrites a whole SSTable for one removed record, so each is a small part of the ledger.
        let whole = store.tables().map_or(bytes, |all| {
            all.list().iter().map(|table| table.bytes).sum()
        });
        let largest = store.inner.table_bytes.load(Ordering::Relaxed);
        let usual = (whole / USUAL_PARTS).max(flush_bytes() / 16).min(largest);
        Self {
            store,
            table_bytes: usual.max(bytes / MAX_PARTS),
            finished: Vec::new(),
            current: None,
            visited: 0,
        }
    }

    /// Takes the next pair of the inputs, and writes it if it `is_needed`. Returns an error for
    /// which [`is_temporary`] holds if the rewrite must give way, or the disk is nearly full.
    pub(super) fn visit(&mut self, (key, value): &RawPair, is_needed: bool) -> io::Result<()> {
        if self.visited.is_multiple_of(CHECK_EVERY) {
            self.store.check_may_rewrite()?;
            if lacks_room(&self.store.inner.data_dir, LEFT_FREE) {
                return Err(io::ErrorKind::StorageFull.into());
            }
        }
        self.visited += 1;
        if !is_needed {
            return Ok(());
        }

        let limit = self.table_bytes;
        if let Some((full, number)) = self.current.take_if(|(writer, _)| writer.bytes() >= limit) {
            self.finished.extend(full.finish(number, 0)?.map(Arc::new));
        }
        let (writer, _) = match &mut self.current {
            Some(current) => current,
            None => {
                let number = self.store.next_number();
                let path = manifest::table_path(&self.store.inner.data_dir, number);
                self.current.insert((SsTableWriter::create(&path)?, number))
            }
        };
        writer.add(key, value)
    }

    /// Returns the uncompressed size of the pairs written so far, in bytes.
    pub(super) fn size(&self) -> u64 {
        let finished: u64 = self.finished.iter().map(|table| table.size()).sum();
        finished + self.current.as_ref().map_or(0, |(writer, _)| writer.size())
    }

    /// Completes the tier, and returns when it is on disk. It is empty if no pair was needed.
    /// `hidden` is the approximate size of what its tombstones hide, in bytes.
    pub(super) fn finish(mut self, hidden: u64) -> io::Result<Vec<Arc<SsTable>>> {
        if let Some((writer, number)) = self.current.take() {
            self.finished
                .extend(writer.finish(number, hidden)?.map(Arc::new));
        }
        // The manifest comes next, and a failure to write it ends the node.
        manifest::check_directory(&self.store.inner.data_dir)?;
        Ok(std::mem::take(&mut self.finished))
    }
}

impl Drop for TierWriter<'_> {
    fn drop(&mut self) {
        for table in &self.finished {
            super::remove(table.path());
        }
    }
}

/// Returns whether a rewrite has ended for a reason that passes. No data is lost then, because the
/// old SSTables are still there.
pub(super) fn is_temporary(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::Interrupted
        || is_full(error)
        || is_unavailable(error)
        || is_damage(error)
}

/// Calls `work` on a thread of the lowest priority. The calling thread keeps its priority, because
/// it takes locks afterwards.
pub(super) fn at_low_priority<T: Send>(
    work: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    #[cfg(feature = "simulation")]
    if crate::simulation::active() {
        return work();
    }
    std::thread::scope(|scope| {
        let writing = std::thread::Builder::new()
            .name("ledger-merging".to_owned())
            .spawn_scoped(scope, || {
                super::lower_priority();
                work()
            })?;
        writing
            .join()
            .unwrap_or_else(|_| Err(io::Error::other("a panic")))
    })
}

impl LedgerStore {
    /// Takes the lock `compactions`, and makes its holder give way.
    pub(super) fn interrupt_rewrites(&self) -> parking_lot::MutexGuard<'_, ()> {
        self.inner.urgent.fetch_add(1, Ordering::AcqRel);
        let only_one = self.inner.compactions.lock();
        self.inner.urgent.fetch_sub(1, Ordering::AcqRel);
        only_one
    }

    /// Returns an error if a rewrite must give way to a shutdown or to more urgent work.
    pub(super) fn check_may_rewrite(&self) -> io::Result<()> {
        if self.is_closed() || self.inner.urgent.load(Ordering::Acquire) > 0 {
            return Err(io::ErrorKind::Interrupted.into());
        }
        Ok(())
    }

    /// Replaces the SSTables at these positions, and removes their files. The caller must have held
    /// the lock `compactions` since it read the list, which can then only have grown at its end.
    pub(super) fn replace_tables(
        &self,
        positions: Range<usize>,
        new: Vec<Arc<SsTable>>,
    ) -> io::Result<()> {
        let interrupted = || io::Error::new(io::ErrorKind::Interrupted, closed());
        let mut manifest = self.inner.manifest.lock();
        let mut list = self.tables().map_err(|_| interrupted())?.list().to_vec();
        let old: Vec<_> = list.splice(positions, new).collect();

        let mut changed = manifest.clone();
        changed.tables = list.iter().map(|table| table.number).collect();
        let written = self.retry_if_unavailable(|| changed.write(&self.inner.data_dir));
        written.inspect_err(|error| {
            // It is unknown which manifest the disk has.
            self.failed(format!("the ledger cannot be written: {error}"));
        })?;
        *manifest = changed;
        {
            let mut current = self.inner.current.write();
            let layers = current.layers.as_mut().ok_or_else(interrupted)?;
            layers.tables = layers.tables.with(list);
        }
        drop(manifest);

        for table in old {
            super::remove(table.path());
        }
        Ok(())
    }
}
