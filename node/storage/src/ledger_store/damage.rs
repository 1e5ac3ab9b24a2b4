//! Damage of the ledger's files: its record, the scrub that looks for it, and the check whether it
//! has passed.
//!
//! A damaged ledger has the following invariants, until a snapshot replaces it or its files prove
//! to be intact:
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
use super::layers::SsTables;
use super::manifest::Manifest;
use super::open::open_tables;
use super::sstable::SsTable;
use super::verify::MemtableVerifier;
use super::{LedgerStore, SnapshotReader, closed};
use crate::failure;

/// SSTables of a damaged ledger that were read again and found intact.
#[derive(Debug)]
pub struct VerifiedFiles {
    manifest: Manifest,
    tables: SsTables,
}

impl LedgerStore {
    /// Returns a description of the first damage that was found, until the ledger is intact again.
    /// Never waits for the disk.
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
            let directory = self.inner.data_dir.display();
            failure::report(&self.inner.damage, || {
                format!("the ledger in {directory} is damaged: {error}")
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

    /// Opens the SSTables of a damaged ledger anew, and verifies all their checksums and their state
    /// hash. It succeeds if the damage was a read error that has passed. Changes nothing.
    pub fn verify_again(&self) -> io::Result<VerifiedFiles> {
        let data_dir = &self.inner.data_dir;
        let manifest = self.inner.manifest.lock().clone();
        let is_stand_in = self.inner.current.read().is_stand_in;
        if is_stand_in && Manifest::read(data_dir)?.as_ref() != Some(&manifest) {
            return Err(invalid("its manifest was lost at the start"));
        }

        let tables = open_tables(data_dir, &manifest)?;
        for table in tables.list() {
            io::copy(&mut table.reader_from_disk()?, &mut io::sink())?;
        }
        if !self.check_tables(&tables, manifest.hash)? {
            return Err(closed());
        }
        Ok(VerifiedFiles { manifest, tables })
    }

    /// Ends the damage if the changes in memory fit the verified files. The ledger keeps its
    /// position.
    pub fn resume(&self, files: VerifiedFiles) -> io::Result<()> {
        let _no_flush = self.inner.flushing.lock();
        let manifest = self.inner.manifest.lock();
        if *manifest != files.manifest {
            return Err(io::Error::other("its files have changed meanwhile"));
        }

        if let Some(layers) = &mut self.inner.current.write().layers {
            layers.thaw();
        }
        let hash = self.layers_of(|layers| {
            MemtableVerifier::of(&layers.memtable, &files.tables, manifest.hash)
        });
        let hash = hash.ok_or_else(closed)??;

        let mut current = self.inner.current.write();
        if hash != current.hash {
            return Err(invalid("the ledger is not what was applied"));
        }
        current.layers.as_mut().ok_or_else(closed)?.tables = files.tables;
        if std::mem::take(&mut current.is_stand_in)
            && let Some(last) = current.meta.applied
        {
            current.states.push(last.index, hash);
        }
        self.inner.damage.send_replace(None);
        Ok(())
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
