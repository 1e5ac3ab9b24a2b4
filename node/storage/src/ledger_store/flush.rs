//! Writing of the memtable as an SSTable.
//!
//! The memtable is frozen, and an empty one takes the writes from then on. The frozen one is
//! written as an SSTable, which the manifest then adds.

use std::io;
use std::sync::Arc;

use quorun_ledger::StateHash;

use super::layers::SsTables;
use super::manifest::{self, Manifest};
use super::memtable::Memtable;
use super::sstable::{SsTable, SsTableWriter};
use super::verify::MemtableVerifier;
use super::{LedgerMeta, LedgerStore, closed, is_damage, value_chunks};
use crate::blocking::blocking;
use crate::entry::next_index;
use crate::files;
use crate::room::{Need, is_full};

/// Memtable size at which it is written as an SSTable, in bytes. It bounds the memory that the
/// memtable takes and the changes that are applied again after a crash.
pub(super) const FLUSH_BYTES: u64 = 16 << 20;
/// Limit of the memtable while the one before it is still being written, as a multiple of
/// [`FLUSH_BYTES`]. Beyond it no more entries are applied.
pub(super) const MAX_UNFLUSHED: u64 = 3;
/// Maximum number of repetitions of a write that has lacked its directory or a descriptor.
const MAX_RETRIES: usize = 25;

/// Reason for writing the memtable as an SSTable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FlushReason {
    /// A snapshot is built.
    Snapshot,
    /// The memtable is large, or its content is needed on disk, for example for a backup.
    Memtable,
    /// The node shuts down. It does so even if writing fails.
    End,
}

/// A memtable that takes no more writes, with the position and the state hash at which it ends.
#[derive(Debug)]
pub(super) struct FrozenMemtable {
    pub(super) memtable: Arc<Memtable>,
    meta: LedgerMeta,
    hash: StateHash,
    reason: FlushReason,
}

impl LedgerStore {
    /// Writes the memtable as an SSTable if it takes at least `least` bytes.
    pub(super) fn flush(&self, least: u64) -> io::Result<()> {
        let _only_one = self.inner.flushing.lock();
        if self.layers_of(|layers| layers.memtable.bytes() < least) == Some(true) {
            return Ok(());
        }
        self.flush_locked(FlushReason::Memtable)?;
        self.compact_in_background();
        Ok(())
    }

    /// Writes the memtable as an SSTable. Returns the position and the state hash at which the
    /// SSTables now end, and the SSTables. The caller must hold the lock `flushing`.
    pub(super) fn flush_locked(
        &self,
        reason: FlushReason,
    ) -> io::Result<(LedgerMeta, StateHash, SsTables)> {
        self.ensure_intact()?;
        let frozen = self.freeze(reason)?;
        let (meta, hash) = (frozen.meta.clone(), frozen.hash);
        let tables = self.write_sstable(frozen).inspect_err(|error| {
            // Reported here, where the reason is known. Later errors say only that writing has
            // failed.
            if is_damage(error) {
                self.note_damage(error);
            } else if reason != FlushReason::End && !self.is_closed() {
                self.failed(format!("the ledger cannot be written: {error}"));
            }
        })?;
        Ok((meta, hash, tables))
    }

    /// Freezes the memtable and replaces it with an empty one.
    pub(super) fn freeze(&self, reason: FlushReason) -> io::Result<FrozenMemtable> {
        let mut current = self.inner.current.write();
        let current = &mut *current;
        let layers = current.layers.as_mut().ok_or_else(closed)?;
        if layers.frozen.is_some() {
            return Err(io::Error::other("a run was begun and has failed"));
        }
        let memtable = Arc::new(std::mem::take(&mut layers.memtable));
        layers.frozen = Some(memtable.clone());
        if reason == FlushReason::Snapshot {
            current.written = super::Written::default();
        }
        Ok(FrozenMemtable {
            memtable,
            meta: current.meta.clone(),
            hash: current.hash,
            reason,
        })
    }

    /// Writes a frozen memtable as an SSTable. Returns the list of all SSTables.
    pub(super) fn write_sstable(&self, frozen: FrozenMemtable) -> io::Result<SsTables> {
        let number = self.next_number();
        let write_table = || self.write_table(&frozen, number);
        let table = match frozen.reason {
            FlushReason::End => write_table()?,
            _ => self.retry_if_unavailable(write_table)?,
        };

        let mut manifest = self.inner.manifest.lock();
        let mut list = self.tables()?.list().to_vec();
        list.extend(table.map(Arc::new));
        let changed = Manifest {
            received: manifest.received && frozen.meta == manifest.meta,
            tables: list.iter().map(|table| table.number).collect(),
            meta: frozen.meta,
            hash: frozen.hash,
        };
        let write_manifest = || changed.write(&self.inner.data_dir);
        match frozen.reason {
            FlushReason::End => write_manifest()?,
            _ => self.retry_if_unavailable(write_manifest)?,
        }
        self.covers(&changed);
        *manifest = changed;
        let mut current = self.inner.current.write();
        let layers = current.layers.as_mut().ok_or_else(closed)?;
        layers.tables = layers.tables.with(list);
        layers.frozen = None;
        Ok(layers.tables.clone())
    }

    /// Writes the file of an SSTable, unless the memtable changes nothing.
    fn write_table(&self, frozen: &FrozenMemtable, number: u64) -> io::Result<Option<SsTable>> {
        let path = manifest::table_path(&self.inner.data_dir, number);
        // Compaction may replace these SSTables meanwhile, but it does not change their content.
        let below = self.tables()?;
        let hash_below = self.inner.manifest.lock().hash;
        let mut changes = MemtableVerifier::new(&frozen.memtable, &below, hash_below);
        let mut writer = SsTableWriter::create(&path)?;
        let mut hidden = 0;
        for (key, value) in frozen.memtable.iter() {
            changes.take(key, value)?;
            let needed = if value_chunks::is_tombstone(value) {
                // A tombstone is needed only if an older SSTable has the key.
                let below = below.get(key)?;
                hidden += below.as_ref().map_or(0, |below| below.len() as u64);
                below.is_some()
            } else {
                true
            };
            if needed {
                writer.add(key, value)?;
            }
            if self.is_closed() {
                return Err(closed());
            }
        }
        if changes.finish()? != frozen.hash {
            return Err(io::Error::other("the ledger is not what was applied"));
        }
        writer.finish(number, hidden)
    }

    /// Calls `write` again if the room, the directory or the descriptors have gone while it ran. No
    /// check before a write can rule that out.
    pub(super) fn retry_if_unavailable<T>(
        &self,
        mut write: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        let need = self.need();
        let mut write = || self.inner.room.retry(need, &mut write);
        for _ in 0..MAX_RETRIES {
            match write() {
                Err(error) if files::is_unavailable(&error) => {
                    std::thread::sleep(files::ROOM_PAUSE);
                    self.wait_for_disk();
                    if self.is_closed() {
                        return Err(error);
                    }
                }
                written => return written,
            }
        }
        write()
    }

    /// Allows the log to purge the entries that the SSTables of `manifest` cover.
    pub(super) fn covers(&self, manifest: &Manifest) {
        let next = next_index(manifest.meta.applied.as_ref());
        self.inner.covered.send_replace(next);
    }

    /// Returns when the memtable has room for further changes. If it is too large, this waits for
    /// the SSTable that is being written, and writes the next one if no one else has.
    pub(super) fn wait_for_room(&self) -> io::Result<()> {
        if !self.has_room() {
            self.wait_for_disk();
            self.flush(MAX_UNFLUSHED * flush_bytes())?;
        }
        Ok(())
    }

    /// Returns an error if the memtable cannot be written now: the disk has no room, the directory is
    /// gone, or the process may open no more files. A flush would wait then.
    pub fn check_disk(&self) -> io::Result<()> {
        match manifest::check_directory(&self.inner.data_dir) {
            Err(error) if files::is_unavailable(&error) => return Err(error),
            // The flush reports any other error.
            _ => {}
        }
        if self.is_closed() {
            return Err(closed());
        }
        self.inner.room.check(self.need())
    }

    /// Returns the room for the next SSTable: that of the frozen memtable, or else of the current one.
    fn need(&self) -> Need {
        let bytes = self.layers_of(|layers| match &layers.frozen {
            Some(frozen) => frozen.bytes(),
            None => layers.memtable.bytes(),
        });
        Need {
            part: "the ledger",
            bytes: bytes.unwrap_or(0),
        }
    }

    /// Returns when the memtable can be written, or the ledger is closed.
    pub(super) fn wait_for_disk(&self) {
        let mut is_logged = false;
        while let Err(error) = self.check_disk()
            && !self.is_closed()
        {
            // The check logs a lack of room.
            if !is_full(&error) && !std::mem::replace(&mut is_logged, true) {
                tracing::warn!(%error, "the ledger waits until it can be written");
            }
            std::thread::sleep(files::ROOM_PAUSE);
        }
    }

    /// Returns whether the memtable can take more without a flush.
    pub(super) fn has_room(&self) -> bool {
        let limit = MAX_UNFLUSHED * flush_bytes();
        self.layers_of(|layers| layers.memtable.bytes() >= limit) != Some(true)
    }

    /// Writes the memtable as an SSTable whenever it has become large, until the ledger is closed.
    pub async fn flush_when_full(self) {
        while !self.is_closed() {
            self.inner.full.notified().await;
            let store = self.clone();
            let flushed = blocking(move || {
                store.wait_for_disk();
                store.flush(flush_bytes())
            });
            match flushed.await {
                Ok(Ok(())) => {}
                // The ledger will be repaired.
                Ok(Err(error)) if is_damage(&error) => {}
                Ok(Err(error)) => {
                    tracing::debug!(%error, "no run of the overlay; the ledger has said why");
                    return;
                }
                Err(panic) => return self.failed(format!("the ledger cannot be written: {panic}")),
            }
        }
    }
}

/// Returns [`FLUSH_BYTES`], or 32 KiB in a simulation, so that simulated nodes reach the limit.
pub(super) fn flush_bytes() -> u64 {
    #[cfg(feature = "simulation")]
    if crate::simulation::active() {
        return 32 << 10;
    }
    FLUSH_BYTES
}
