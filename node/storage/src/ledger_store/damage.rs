//! Damage of the ledger's files: its record, and the scrub that looks for it.
//!
//! A damaged ledger has the following invariants, until a snapshot replaces it:
//!
//! - Its files stay as they are, and so the log keeps all entries after them.
//! - It yields no snapshot and no backup.
//! - A read returns what was written, or an error.
//!
//! The record is only in memory. The next start finds lasting damage again.

use std::io;
use std::sync::Arc;

use tokio::sync::watch;

use super::frames::{invalid, is_damage, unreadable};
use super::manifest::Manifest;
use super::sstable::SsTable;
use super::{LedgerStore, SnapshotReader};
use crate::failure;

impl LedgerStore {
    /// Returns a description of the first damage that was found, until a snapshot has replaced the
    /// ledger. Never waits for the disk.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        self.inner.damage.borrow().clone()
    }

    /// Returns a receiver of the [`damage`](Self::damage).
    pub fn watch_damage(&self) -> watch::Receiver<Option<String>> {
        self.inner.damage.subscribe()
    }

    /// Returns an error if the ledger is damaged.
    pub(super) fn ensure_intact(&self) -> io::Result<()> {
        match self.damage() {
            Some(damage) => Err(invalid(&damage)),
            None => Ok(()),
        }
    }

    /// Records an error if it means damage. The caller must hold a lock that keeps a snapshot from
    /// replacing the ledger, so that the new one does not get the blame.
    pub(super) fn note_damage(&self, error: &io::Error) {
        if is_damage(error) {
            let folder = self.inner.data_dir.display();
            failure::report(&self.inner.damage, || {
                format!("the ledger in {folder} is damaged: {error}")
            });
        }
    }

    /// Records an error of reading these SSTables if it means damage, and if one of them is still
    /// in use.
    pub(super) fn note_damage_in(&self, tables: &[Arc<SsTable>], error: &io::Error) {
        self.layers_of(|layers| {
            let mut used = layers.tables.list().iter();
            if used.any(|used| tables.iter().any(|table| table.number == used.number)) {
                self.note_damage(error);
            }
        });
    }

    /// Begins a scrub. Reading the result to its end verifies all SSTables as the next start would
    /// find them on the disk, and records any damage.
    pub fn scrub(&self) -> io::Result<SnapshotReader> {
        let manifest = self.inner.manifest.lock();
        self.ensure_intact()?;

        let mut readers = Vec::new();
        for table in self.tables()?.list() {
            let reader = table.reader_from_disk();
            readers.push(reader.inspect_err(|error| self.note_damage(error))?);
        }

        match Manifest::read(&self.inner.data_dir).map_err(unreadable) {
            Ok(Some(found)) if found == *manifest => {}
            Err(error) if error.raw_os_error().is_some() => return Err(error),
            _ => {
                tracing::warn!("the ledger's manifest is damaged; writing it again from memory");
                manifest.write(&self.inner.data_dir)?;
            }
        }
        Ok(SnapshotReader::new(self.clone(), Vec::new(), readers))
    }
}
