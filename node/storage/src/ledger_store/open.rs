//! Opening of the ledger, and the checks against the log.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use parking_lot::{Mutex, RwLock};
use quorun_ledger::keys;
use tokio::sync::{Notify, watch};

use super::layers::{Layers, SsTables};
use super::manifest::{self, Manifest};
use super::memtable::Memtable;
use super::sstable::{SsTable, block_cache};
use super::state_hashes::StateHashes;
use super::verify::decode_hash;
use super::{Current, Inner, LedgerMeta, LedgerStore, Written, frames, snapshot, value_chunks};
use crate::entry::next_index;
use crate::error::{Error, NewerFormat};
use crate::log_store::LogRange;
use crate::room::Room;

impl LedgerStore {
    /// Opens or creates the ledger, and removes the leftovers of a crash.
    ///
    /// Returns an error if the ledger is damaged, or ends before the range of `log` begins. Without
    /// `log` the range is not checked.
    pub fn open(data_dir: &Path, log: Option<LogRange>) -> Result<Self, Error> {
        let root = data_dir.join("ledger");
        let failed = |error: io::Error| match NewerFormat::of(&error) {
            Some(newer) => Error::Newer {
                path: root.clone(),
                newer,
            },
            None if frames::is_damage(&error) => Error::Damaged {
                path: root.clone(),
                what: error.to_string(),
            },
            None => Error::of_io(&format!("open the ledger in {}", root.display()), &error),
        };
        let purged = log.unwrap_or_default().purged;
        // Half-written files were never part of the ledger, and a full disk may need their space.
        manifest::remove_unfinished(data_dir).map_err(failed)?;
        let found = Manifest::read(data_dir)
            .map_err(frames::unreadable)
            .map_err(failed)?;
        let manifest = found.clone().unwrap_or_default();
        let tables = open_tables(data_dir, &manifest).map_err(failed)?;
        let (applied, begins) = (
            next_index(manifest.meta.applied.as_ref()),
            next_index(purged.as_ref()),
        );
        if applied < begins {
            return Err(Error::Damaged {
                path: root,
                what: format!(
                    "it has {applied} entries, but the log begins behind {begins}, and there is no snapshot to make it from"
                ),
            });
        }
        // Everything was read successfully. Only now are the ledger's files changed.
        manifest::create(data_dir).map_err(failed)?;
        manifest.settle(data_dir, found.as_ref()).map_err(failed)?;
        snapshot::clean(data_dir).map_err(failed)?;
        manifest.remove_others(data_dir).map_err(failed)?;
        let next_number = manifest::next_number(data_dir).map_err(failed)?;
        tracing::info!(applied, hash = %manifest.hash, runs = tables.list().len(), "ledger opened");
        let store = Self::new(data_dir, manifest, tables, next_number);
        store.compact_in_background();
        Ok(store)
    }

    /// Returns the position at which the SSTables end, unless the manifest is lost or does not reach
    /// the log.
    pub(crate) fn stored_meta(data_dir: &Path, log: LogRange) -> Option<LedgerMeta> {
        let meta = Manifest::read(data_dir).ok()??.meta;
        if next_index(meta.applied.as_ref()) < next_index(log.purged.as_ref()) {
            return None;
        }
        Some(meta)
    }

    /// Returns a damaged ledger at this position, in place of one that cannot be opened because of
    /// `cause`. All its reads fail.
    pub(crate) fn stand_in(data_dir: &Path, meta: LedgerMeta, cause: &str) -> io::Result<Self> {
        manifest::create(data_dir)?;
        snapshot::clean(data_dir)?;

        let mut manifest = Manifest::read(data_dir).ok().flatten().unwrap_or_default();
        if manifest.meta == meta && meta.applied.is_some() {
            // A repair that was interrupted has left a part of its copy.
            manifest.remove_others(data_dir)?;
        }
        manifest.meta = meta;
        // A new SSTable must not take the name of a missing one that the manifest lists.
        let unlisted = manifest.tables.iter().max().map_or(0, |number| number + 1);
        let next_number = manifest::next_number(data_dir)?.max(unlisted);

        let tables = SsTables::new(Vec::new(), block_cache());
        let store = Self::new(data_dir, manifest, tables, next_number);
        {
            let mut current = store.inner.current.write();
            current.is_stand_in = true;
            current.states = StateHashes::default();
        }
        store.note_damage(&frames::invalid(cause));
        Ok(store)
    }

    fn new(data_dir: &Path, manifest: Manifest, tables: SsTables, next_number: u64) -> Self {
        let applied = next_index(manifest.meta.applied.as_ref());
        let (meta, hash) = (manifest.meta.clone(), manifest.hash);
        let mut states = StateHashes::default();
        if let Some(last) = applied.checked_sub(1) {
            states.push(last, hash);
        }

        Self {
            inner: Arc::new(Inner {
                data_dir: data_dir.to_owned(),
                room: Room::of(data_dir),
                current: RwLock::new(Current {
                    layers: Some(Layers {
                        memtable: Memtable::default(),
                        frozen: None,
                        tables,
                    }),
                    is_stand_in: false,
                    meta,
                    hash,
                    states,
                    written: Written::default(),
                }),
                manifest: Mutex::new(manifest),
                flushing: Mutex::new(()),
                compactions: Mutex::new(()),
                urgent_cleaning: Mutex::new(()),
                compacting: AtomicBool::new(false),
                compact_again: AtomicBool::new(false),
                covered: watch::Sender::new(applied),
                urgent: AtomicU64::new(0),
                table_bytes: AtomicU64::new(super::rewrite::table_bytes()),
                next_number: AtomicU64::new(next_number),
                emptied: Mutex::default(),
                heads: Mutex::default(),
                applied: watch::Sender::new(applied),
                snapshot_due: Notify::new(),
                full: Notify::new(),
                failure: watch::Sender::new(None),
                damage: watch::Sender::new(None),
            }),
        }
    }

    /// Checks that the log has all entries that were applied to the ledger. A log that ends earlier
    /// was restored from an old copy.
    ///
    /// Right after a snapshot was installed, the ledger may be ahead of the log.
    pub(crate) fn check_not_ahead(&self, log: LogRange) -> Result<(), Error> {
        let applied = self.meta().applied;
        if next_index(applied.as_ref()) <= next_index(log.last.as_ref()) {
            return Ok(());
        }
        if log.voted && self.inner.manifest.lock().received {
            return Ok(());
        }
        Err(Error::Damaged {
            path: self.inner.data_dir.join("log"),
            what: format!(
                "it has {} entries, but {} were applied to the ledger",
                next_index(log.last.as_ref()),
                next_index(applied.as_ref())
            ),
        })
    }
}

/// Opens the SSTables that the manifest lists. Checks that this program knows the rules of their
/// ledger.
pub(super) fn open_tables(data_dir: &Path, manifest: &Manifest) -> io::Result<SsTables> {
    let mut tables = Vec::new();
    for number in &manifest.tables {
        let path = manifest::table_path(data_dir, *number);
        let table = SsTable::open(&path, *number).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => io::Error::new(
                io::ErrorKind::InvalidData,
                format!("the sorted run {} is missing", path.display()),
            ),
            _ => frames::unreadable(error),
        })?;
        tables.push(Arc::new(table));
    }
    let tables = SsTables::new(tables, block_cache());
    if let Some(counters) = tables.get(keys::COUNTERS)? {
        decode_hash(value_chunks::body(keys::COUNTERS, &counters)?)?;
    }
    Ok(tables)
}
