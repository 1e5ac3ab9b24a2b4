//! Snapshots: the whole ledger at one position of the log.
//!
//! A snapshot consists of the ledger's SSTables. So building one writes only the changes since the
//! snapshot before it.
//!
//! # Building
//!
//! Building does not stop the ledger. The memtable is frozen, and an empty one takes the writes
//! from then on. The frozen one is written as an SSTable: synced, renamed, the directory synced. The
//! manifest then adds the SSTable. A crash before that leaves the old manifest, and the log still
//! has all entries that the SSTables of that manifest do not cover.
//!
//! The same happens whenever the memtable has become large. openraft does not get a snapshot in
//! that case, because it would purge the log.
//!
//! # Sending
//!
//! The files of the SSTables are sent unchanged, after a header with their lengths. Each block is
//! verified as it is read.
//!
//! # Installing
//!
//! Each SSTable is [received](Received) into a file of its own, so a snapshot needs room for one copy.
//! The files are moved into the ledger's directory, all pairs are verified, and a manifest that
//! lists the new SSTables is written. A crash before that leaves files that the next start removes.
//! A crash after it leaves a ledger that is newer than openraft's state, and openraft learns of it
//! at the next start.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use quorun_ledger::StateHash;
use quorun_model::codec;
use serde::{Deserialize, Serialize};

pub use self::received::Received;
use super::flush::FlushReason;
use super::frames::{self, FrameReader, FrameWriter, invalid};
use super::layers::{Layers, SsTables};
use super::manifest::{self, Manifest};
use super::memtable::Memtable;
use super::sstable::{SsTable, SsTableReader, block_cache};
use super::verify::check;
use super::{LedgerMeta, LedgerStore, closed};
use crate::blocking::blocking;
use crate::entry::next_index;
use crate::files;

pub(crate) mod backup;
mod received;

const MAGIC: &[u8; 8] = b"QUORUNSN";
const VERSION: u8 = 3;
/// Maximum number of SSTables in a snapshot. Compaction keeps a ledger far below it.
const MAX_TABLES: usize = 10_000;
/// Size of a chunk in bytes.
const CHUNK: usize = 256 << 10;

/// Header of a snapshot. Stored in the first frame, after the magic and the version.
#[derive(Debug, Serialize, Deserialize)]
struct Header {
    /// Applied position in the log and the membership there, as encoded by [`LedgerMeta`].
    meta: Bytes,
    /// Lengths of the SSTables that follow, in bytes, from the oldest to the newest.
    runs: Vec<u64>,
    /// State hash of the ledger.
    hash: StateHash,
}

impl Header {
    fn write(meta: &LedgerMeta, hash: StateHash, tables: &[Arc<SsTable>]) -> io::Result<Vec<u8>> {
        let mut body = MAGIC.to_vec();
        body.push(VERSION);
        body.extend_from_slice(&codec::encode(&Self {
            meta: meta.encode().into(),
            runs: tables.iter().map(|table| table.bytes).collect(),
            hash,
        }));
        let mut framed = FrameWriter(Vec::new());
        framed.write(&body)?;
        Ok(framed.0)
    }

    /// Reads a header. Returns it with its length in bytes.
    fn read<R: io::Read>(reader: R) -> io::Result<(Self, u64)> {
        let body = FrameReader(reader).read()?;
        let rest = body
            .strip_prefix(MAGIC)
            .ok_or_else(|| invalid("it is not one"))?;
        match rest.split_first() {
            Some((&VERSION, rest)) => {
                let header: Self =
                    codec::decode(rest).map_err(|error| invalid(&error.to_string()))?;
                if header.runs.len() > MAX_TABLES {
                    return Err(invalid(&format!("it has more than {MAX_TABLES} runs")));
                }
                Ok((header, frames::length(&body)))
            }
            Some((other, _)) => Err(invalid(&format!(
                "version {other}, but this program reads only {VERSION}"
            ))),
            None => Err(invalid("no version")),
        }
    }
}

/// Adds to an error about invalid data that it concerns a snapshot.
fn of_snapshot(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::InvalidData => invalid(&format!("snapshot: {error}")),
        _ => error,
    }
}

/// A snapshot of this node's ledger, or one that was received.
#[derive(Debug)]
pub struct LedgerSnapshot {
    pub(super) meta: LedgerMeta,
    pub(super) contents: Contents,
}

#[derive(Debug)]
pub(super) enum Contents {
    Own {
        store: LedgerStore,
        hash: StateHash,
        /// The SSTables of this node, from the oldest to the newest.
        tables: Vec<Arc<SsTable>>,
    },
    /// The files into which the snapshot was received.
    Received(Received),
    /// The ledger is damaged as described, and only its position is known.
    Damaged(String),
}

impl LedgerSnapshot {
    /// Opens a received snapshot. Reads all of it to verify that it is intact and the announced
    /// one: once openraft has accepted a snapshot, it can no longer be rejected.
    pub fn open_received(received: Received, announced: LedgerMeta) -> io::Result<Self> {
        for (path, length) in received.parts(&announced).map_err(of_snapshot)?.tables {
            SsTable::verify_file(BufReader::new(File::open(path)?), length).map_err(of_snapshot)?;
        }
        Ok(Self {
            meta: announced,
            contents: Contents::Received(received),
        })
    }

    fn own(store: LedgerStore, meta: LedgerMeta, hash: StateHash, tables: &SsTables) -> Self {
        let tables = tables.list().to_vec();
        let contents = Contents::Own {
            store,
            hash,
            tables,
        };
        Self { meta, contents }
    }

    /// Returns the position of the snapshot in the log, and the membership there.
    #[must_use]
    pub const fn meta(&self) -> &LedgerMeta {
        &self.meta
    }

    /// Returns a reader of the snapshot in the format in which it is sent.
    pub fn reader(self) -> io::Result<SnapshotReader> {
        match self.contents {
            Contents::Own {
                store,
                hash,
                tables,
            } => {
                let header = Header::write(&self.meta, hash, &tables)?;
                let readers: io::Result<_> = tables.iter().map(SsTable::reader).collect();
                Ok(SnapshotReader::new(store, header, readers?))
            }
            Contents::Damaged(damage) => Err(invalid(&damage)),
            Contents::Received(_) => Err(io::Error::other("a received snapshot is not sent on")),
        }
    }
}

/// Reads a snapshot from start to end. It fails at a damaged block, and tells the ledger.
#[derive(Debug)]
pub struct SnapshotReader {
    store: LedgerStore,
    length: u64,
    header: io::Cursor<Vec<u8>>,
    tables: VecDeque<SsTableReader>,
}

impl SnapshotReader {
    pub(super) fn new(store: LedgerStore, header: Vec<u8>, tables: Vec<SsTableReader>) -> Self {
        let bytes: u64 = tables.iter().map(|reader| reader.table.bytes).sum();
        Self {
            store,
            length: header.len() as u64 + bytes,
            header: io::Cursor::new(header),
            tables: tables.into(),
        }
    }

    /// Reads the next 256 KiB on a thread that may block. Returns them with the reader for the rest,
    /// or `None` at the end.
    pub async fn next_chunk(mut self) -> io::Result<Option<(Vec<u8>, Self)>> {
        let read = blocking(move || {
            let mut chunk = Vec::with_capacity(CHUNK);
            if (&mut self).take(CHUNK as u64).read_to_end(&mut chunk)? == 0 {
                return Ok(None);
            }
            Ok(Some((chunk, self)))
        });
        read.await?
    }

    /// Returns the total length in bytes.
    #[must_use]
    pub const fn length(&self) -> u64 {
        self.length
    }
}

impl Read for SnapshotReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.header.read(buffer)?;
        if read > 0 || buffer.is_empty() {
            return Ok(read);
        }
        while let Some(reader) = self.tables.front_mut() {
            let read = reader.read(buffer).inspect_err(|error| {
                self.store
                    .note_damage_in(std::slice::from_ref(&reader.table), error);
            })?;
            if read > 0 {
                return Ok(read);
            }
            self.tables.pop_front();
        }
        Ok(0)
    }
}

/// Writes a copy of an SSTable, and returns when its content is on disk.
fn copy_table(from: impl Read, to: &Path) -> io::Result<()> {
    let mut file = File::create(to)?;
    io::copy(&mut BufReader::with_capacity(CHUNK, from), &mut file)?;
    file.sync_all()
}

/// Gives an SSTable whose content is on disk another name.
fn move_table(from: &Path, to: &Path) -> io::Result<()> {
    match fs::rename(from, to) {
        // The ledger's directory is a mount point.
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
            // A part of a copy would only take room from the log.
            copy_table(File::open(from)?, to).inspect_err(|_| drop(fs::remove_file(to)))
        }
        moved => moved,
    }
}

/// Returns the directory into which snapshots are received.
#[must_use]
pub fn directory(data_dir: &Path) -> PathBuf {
    data_dir.join("snapshots")
}

/// Creates the directory for received snapshots, and removes all files in it. They are leftovers of a
/// crash.
pub(super) fn clean(data_dir: &Path) -> io::Result<()> {
    fs::create_dir_all(directory(data_dir))?;
    files::sync_dir(data_dir)?;
    for entry in fs::read_dir(directory(data_dir))? {
        match fs::remove_file(entry?.path()) {
            // A `Received` of the ledger that was open before may just have removed it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            removed => removed?,
        }
    }
    Ok(())
}

impl LedgerStore {
    /// Builds a snapshot of the current ledger.
    pub fn build(&self) -> io::Result<LedgerSnapshot> {
        self.wait_for_disk();
        let _only_one = self.inner.flushing.lock();
        tracing::debug!("snapshot begun");
        let (meta, hash, tables) = self.flush_locked(FlushReason::Snapshot)?;
        tracing::info!(
            applied = next_index(meta.applied.as_ref()),
            runs = tables.list().len(),
            bytes = tables.list().iter().map(|table| table.bytes).sum::<u64>(),
            "snapshot built"
        );
        self.compact_in_background();
        Ok(LedgerSnapshot::own(self.clone(), meta, hash, &tables))
    }

    /// Returns a snapshot of the current ledger that Raft does not learn of, and its state hash.
    pub fn copy(&self) -> io::Result<(LedgerSnapshot, StateHash)> {
        self.check_disk()?;
        let _only_one = self.inner.flushing.lock();
        let (meta, hash, tables) = self.flush_locked(FlushReason::Memtable)?;
        self.compact_in_background();
        Ok((LedgerSnapshot::own(self.clone(), meta, hash, &tables), hash))
    }

    /// Returns the newest snapshot, or `None` if there is none yet.
    pub fn current_snapshot(&self) -> io::Result<Option<LedgerSnapshot>> {
        let manifest = self.inner.manifest.lock();
        if manifest.meta.applied.is_none() {
            return Ok(None);
        }
        let (meta, hash) = (manifest.meta.clone(), manifest.hash);
        if let Some(damage) = self.damage() {
            let contents = Contents::Damaged(damage);
            return Ok(Some(LedgerSnapshot { meta, contents }));
        }
        Ok(Some(LedgerSnapshot::own(
            self.clone(),
            meta,
            hash,
            &self.tables()?,
        )))
    }

    /// Replaces the ledger with a snapshot of the leader, which may be ahead of the log.
    pub fn install(&self, snapshot: &LedgerSnapshot) -> io::Result<()> {
        self.replace(snapshot, true)
    }

    /// Replaces a damaged ledger with a snapshot whose entries the log has on disk. If the snapshot
    /// cannot be unpacked, the ledger stays as it was.
    pub fn repair(&self, snapshot: &LedgerSnapshot) -> io::Result<()> {
        manifest::create(&self.inner.data_dir)?;
        let manifest = self.inner.manifest.lock().clone();
        self.replace(
            snapshot,
            manifest.received && manifest.meta == snapshot.meta,
        )
    }

    fn replace(&self, snapshot: &LedgerSnapshot, received: bool) -> io::Result<()> {
        let _only_one = self.inner.flushing.lock();
        let no_merge = self.interrupt_rewrites();
        let data_dir = &self.inner.data_dir;
        let meta = snapshot.meta.clone();

        let first_number = self.inner.next_number.load(Ordering::Acquire);
        let (tables, hash) = self.unpack(snapshot).inspect_err(|_| {
            for number in first_number..self.inner.next_number.load(Ordering::Acquire) {
                super::remove(&manifest::table_path(data_dir, number));
            }
        })?;

        let changed = Manifest {
            received,
            tables: tables.iter().map(|table| table.number).collect(),
            meta: meta.clone(),
            hash,
        };
        let next = next_index(meta.applied.as_ref());
        let old = {
            let mut manifest = self.inner.manifest.lock();
            let written = self.retry_if_unavailable(|| changed.write(data_dir));
            written.inspect_err(|error| {
                self.failed(format!("the ledger cannot be written: {error}"));
            })?;
            self.covers(&changed);
            *manifest = changed.clone();
            let mut current = self.inner.current.write();
            if current.layers.is_none() {
                return Err(closed());
            }
            current.is_stand_in = false;
            self.inner.damage.send_replace(None);
            current.meta = meta;
            current.hash = hash;
            current.states = super::StateHashes::default();
            if let Some(last) = next.checked_sub(1) {
                current.states.push(last, hash);
            }
            current.written = super::Written::default();
            // Key ranges that were empty may have records now.
            *self.inner.emptied.lock() = quorun_ledger::TombstoneCache::default();
            *self.inner.heads.lock() = None;
            current.layers.replace(Layers {
                memtable: Memtable::default(),
                frozen: None,
                tables: SsTables::new(tables, block_cache()),
            })
        };
        self.inner.applied.send_replace(next);
        drop(old);
        self.retry_if_unavailable(|| changed.remove_others(data_dir))?;
        tracing::info!(applied = next, %hash, "snapshot installed");
        drop(no_merge);
        self.compact_in_background();
        Ok(())
    }

    /// Brings the SSTables of a snapshot into the ledger's directory, and verifies all pairs. Returns
    /// the SSTables with their state hash.
    fn unpack(&self, snapshot: &LedgerSnapshot) -> io::Result<(Vec<Arc<SsTable>>, StateHash)> {
        let mut tables = Vec::new();
        let mut add = |place: &dyn Fn(&Path) -> io::Result<()>| {
            let number = self.next_number();
            let path = manifest::table_path(&self.inner.data_dir, number);
            self.retry_if_unavailable(|| place(&path))?;
            let table = self.retry_if_unavailable(|| {
                files::sync_parent(&path)?;
                SsTable::open(&path, number)
            })?;
            tables.push(Arc::new(table));
            io::Result::Ok(())
        };
        let announced = match &snapshot.contents {
            Contents::Damaged(damage) => return Err(invalid(damage)),
            Contents::Own { hash, tables, .. } => {
                for table in tables {
                    add(&|path| copy_table(table.reader()?, path))?;
                }
                *hash
            }
            Contents::Received(received) => {
                let parts = received.parts(&snapshot.meta).map_err(of_snapshot)?;
                for (from, _) in parts.tables {
                    add(&|path| move_table(from, path)).map_err(of_snapshot)?;
                }
                parts.hash
            }
        };

        let hash = check(&tables, || self.is_closed()).map_err(of_snapshot)?;
        if hash.ok_or_else(closed)? != announced {
            return Err(of_snapshot(invalid(
                "its state hash is not the one that was announced",
            )));
        }
        Ok((tables, announced))
    }
}
