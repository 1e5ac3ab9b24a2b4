//! Verification of the records by the ledger's state hash.
//!
//! A checksum detects a damaged value, but not a missing or an outdated one. The hash over all
//! records detects these as well. The ledger's counters store it, and each change updates it.
//!
//! The hash is computed again from the records in two ways:
//!
//! - [`MemtableVerifier`] computes it for the changes in a memtable before that becomes an SSTable.
//! - [`LedgerVerifier`] computes it for the whole ledger: when a snapshot is installed, when a
//!   cluster is restored, and once after each start.

use std::io;
use std::sync::Arc;

use quorun_ledger::{Counters, StateHash, keys};
use quorun_model::{RULES, codec};
use tokio::sync::oneshot;

use super::layers::SsTables;
use super::memtable::Memtable;
use super::sstable::SsTable;
use super::value_chunks::{self, StoredValue};
use super::{LedgerStore, lower_priority};
use crate::error::NewerFormat;

fn mismatch(found: StateHash, kept: StateHash) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!(
            "the records are not those that were written: their hash is {found}, but it should be {kept}"
        ),
    )
}

/// Computes the state hash of a whole ledger from its pairs, in ascending order of their keys.
#[derive(Debug, Default)]
pub(super) struct LedgerVerifier {
    hash: StateHash,
    /// State hash that the ledger's counters have.
    kept: StateHash,
    /// Number of chunks that are still expected.
    chunks: u64,
    /// Record whose chunks are being read: its key, the number of chunks read so far, and their
    /// content.
    split: Option<(Vec<u8>, u32, Vec<u8>)>,
}

impl LedgerVerifier {
    /// Adds the next pair.
    pub(super) fn take(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        let Some((record, chunk)) = value_chunks::split_chunk_key(key) else {
            return match value_chunks::decode(key, value)? {
                StoredValue::Tombstone => Ok(()),
                StoredValue::Whole(body) if key == keys::COUNTERS => {
                    self.kept = decode_hash(body)?;
                    Ok(())
                }
                StoredValue::Whole(body) => {
                    self.hash.add(key, body);
                    Ok(())
                }
                StoredValue::Split(count) => {
                    self.chunks += u64::from(count);
                    Ok(())
                }
            };
        };
        if matches!(value_chunks::decode(key, value)?, StoredValue::Tombstone) {
            return Ok(());
        }
        let piece = value_chunks::body(key, value)?;
        if self.split.as_ref().is_none_or(|split| split.0 != record) {
            self.end_split();
        }
        let (_, next, joined) = self
            .split
            .get_or_insert_with(|| (record.to_vec(), 0, Vec::new()));
        if *next != chunk || self.chunks == 0 {
            return Err(value_chunks::invalid(key, "a chunk out of its place"));
        }
        *next += 1;
        self.chunks -= 1;
        joined.extend_from_slice(piece);
        Ok(())
    }

    fn end_split(&mut self) {
        if let Some((key, _, joined)) = self.split.take() {
            self.hash.add(&key, &joined);
        }
    }

    /// Returns the state hash. Returns an error if it differs from the one in the counters, or if
    /// chunks are missing.
    pub(super) fn finish(mut self) -> io::Result<StateHash> {
        self.end_split();
        if self.chunks == 0 && self.hash == self.kept {
            return Ok(self.hash);
        }
        Err(mismatch(self.hash, self.kept))
    }
}

/// Computes the state hash that results from the changes in a memtable, starting with the hash of
/// the SSTables below it.
pub(super) struct MemtableVerifier<'a> {
    memtable: &'a Memtable,
    tables: &'a SsTables,
    hash: StateHash,
    kept: StateHash,
    /// Number of chunks that should exist, minus those that do.
    chunks: i64,
}

impl<'a> MemtableVerifier<'a> {
    /// Begins with `hash`, the state hash of the SSTables.
    pub(super) const fn new(memtable: &'a Memtable, tables: &'a SsTables, hash: StateHash) -> Self {
        Self {
            memtable,
            tables,
            hash,
            kept: hash,
            chunks: 0,
        }
    }

    /// Returns the state hash after all changes in a memtable. Returns an error if it differs from
    /// the one in the counters, or if chunks are missing.
    pub(super) fn of(
        memtable: &'a Memtable,
        tables: &'a SsTables,
        hash: StateHash,
    ) -> io::Result<StateHash> {
        let mut changes = Self::new(memtable, tables, hash);
        for (key, value) in memtable.iter() {
            changes.take(key, value)?;
        }
        changes.finish()
    }

    /// Adds a pair of the memtable. The order does not matter.
    pub(super) fn take(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        if value_chunks::split_chunk_key(key).is_some() {
            if !matches!(value_chunks::decode(key, value)?, StoredValue::Tombstone) {
                value_chunks::body(key, value)?;
                self.chunks -= 1;
            }
            return Ok(());
        }
        let joined;
        let now = match value_chunks::decode(key, value)? {
            StoredValue::Whole(body) => Some(body),
            StoredValue::Tombstone => None,
            StoredValue::Split(count) => {
                self.chunks += i64::from(count);
                joined = value_chunks::join(|key| Ok(self.memtable.get(key).cloned()), key, value)?;
                joined.as_deref()
            }
        };
        if key == keys::COUNTERS {
            self.kept = match now {
                Some(counters) => decode_hash(counters)?,
                None => StateHash::default(),
            };
            return Ok(());
        }
        if let Some(below) = self.tables.get(key)?
            && let Some(before) = value_chunks::join(|key| self.tables.get(key), key, &below)?
        {
            self.hash.remove(key, &before);
        }
        if let Some(now) = now {
            self.hash.add(key, now);
        }
        Ok(())
    }

    /// Returns the resulting state hash. Returns an error if it differs from the one in the
    /// counters, or if chunks are missing.
    pub(super) fn finish(self) -> io::Result<StateHash> {
        if self.chunks == 0 && self.hash == self.kept {
            return Ok(self.hash);
        }
        Err(mismatch(self.hash, self.kept))
    }
}

impl LedgerStore {
    /// Reads all SSTables and compares them with the state hash. Other work continues meanwhile.
    /// Returns `false` if the ledger was closed before the check was complete. Records any damage.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn check(&self) -> io::Result<bool> {
        let (tables, expected) = self.to_check()?;
        self.check_tables(&tables, expected)
            .inspect_err(|error| self.note_damage_in(tables.list(), error))
    }

    /// Returns the SSTables and the state hash that their records must have.
    pub(super) fn to_check(&self) -> io::Result<(SsTables, StateHash)> {
        let manifest = self.inner.manifest.lock();
        self.ensure_intact()?;
        Ok((self.tables()?, manifest.hash))
    }

    pub(super) fn check_tables(&self, tables: &SsTables, expected: StateHash) -> io::Result<bool> {
        if tables.list().is_empty() {
            return Ok(true);
        }
        let Some(found) = check(tables.list(), || self.is_closed())? else {
            return Ok(false);
        };
        if found == expected {
            return Ok(true);
        }
        Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("the runs have the hash {found}, but the manifest says {expected}"),
        ))
    }

    /// Does the same as `check` on a thread of the lowest priority.
    pub async fn check_in_background(&self) -> io::Result<bool> {
        #[cfg(feature = "simulation")]
        if crate::simulation::active() {
            return self.check();
        }
        let (sender, result) = oneshot::channel();
        let store = self.clone();
        // Locks are taken only here: a thread of low priority must not hold one that others wait
        // for.
        let (tables, expected) = self.to_check()?;
        let checked = tables.clone();
        std::thread::Builder::new()
            .name("ledger-check".to_owned())
            .spawn(move || {
                lower_priority();
                // The caller may have stopped waiting.
                let _ = sender.send(store.check_tables(&tables, expected));
            })?;
        let result = result.await.map_err(io::Error::other)?;
        result.inspect_err(|error| self.note_damage_in(checked.list(), error))
    }
}

/// Verifies all pairs of the SSTables. Returns their state hash, or `None` if `stop` returned
/// `true`.
pub(super) fn check(
    tables: &[Arc<SsTable>],
    stop: impl Fn() -> bool,
) -> io::Result<Option<StateHash>> {
    let mut check = LedgerVerifier::default();
    let mut merged = SsTables::merged(tables)?;
    let mut since = 0;
    while let Some((key, value)) = merged.next()? {
        check.take(&key, &value)?;
        since += 1;
        if since == 1024 {
            since = 0;
            if stop() {
                return Ok(None);
            }
        }
    }
    check.finish().map(Some)
}

/// Reads the state hash from the ledger's counters.
///
/// Returns an error if they are malformed, or if the ledger follows rules that only a newer program
/// knows.
pub(super) fn decode_hash(counters: &[u8]) -> io::Result<StateHash> {
    let counters = Counters::decode(counters).map_err(|error| match error {
        codec::DecodeError::Version(newer) => NewerFormat::error(newer, codec::RULED),
        other => io::Error::new(io::ErrorKind::InvalidData, other.to_string()),
    })?;
    if counters.rules > RULES {
        let number = |rules: u32| u8::try_from(rules).unwrap_or(u8::MAX);
        return Err(NewerFormat::error(number(counters.rules), number(RULES)));
    }
    Ok(counters.hash)
}
