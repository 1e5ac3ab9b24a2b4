//! The ledger in a backup, which can be read without a cluster. The stored files follow it there.
//!
//! | part | content |
//! | --- | --- |
//! | magic, version | |
//! | frame | [`Origin`] |
//! | snapshot | the same bytes as for a follower |
//! | checksum | BLAKE3 of everything before it, 32 bytes |
//!
//! The checksum is at the end. So a backup can be written while it is being produced, and a
//! truncated file has no valid checksum.

use std::fs::File;
use std::io::{self, Cursor, Read};
use std::path::Path;

use quorun_ledger::{StateHash, StoreError, Transaction};
use quorun_model::codec;
use serde::{Deserialize, Serialize};

use super::super::flush::flush_bytes;
use super::super::{ChunkCounts, LedgerMeta, LedgerStore, Urgency, manifest};
use super::frames::{FrameReader, FrameWriter, cut_short, invalid};
use super::manifest::Manifest;
use super::{Header, SnapshotReader, check};
use crate::entry::{Entry, LogId, Membership, next_index};
use crate::error::NewerFormat;
use crate::files;

const MAGIC: &[u8; 8] = b"QUORUNBK";
const VERSION: u8 = 1;
const CHECKSUM: usize = 32;
/// Maximum term and index of the last entry. The new cluster counts on from them.
const MAX_POSITION: u64 = 1 << 62;
/// Maximum number of jobs that one transaction changes.
const AT_ONCE: usize = 4096;

/// Origin of a backup: its cluster, and its position in time and in the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// Id of the cluster.
    pub cluster: String,
    /// Cluster time of the backup, in Unix milliseconds.
    pub time_ms: u64,
    /// Number of log entries that the backup covers.
    pub entries: u64,
    /// State hash after these entries.
    pub state_hash: StateHash,
    /// Version of the program that made the backup.
    pub program: String,
}

/// Reader that produces a backup. It keeps the files that it needs, even if the ledger changes or
/// is closed.
#[derive(Debug)]
pub struct Backup {
    body: io::Chain<Cursor<Vec<u8>>, SnapshotReader>,
    /// Number of bytes before the checksum that are still to be read.
    left: u64,
    length: u64,
    hasher: blake3::Hasher,
    checksum: Cursor<Vec<u8>>,
}

impl Backup {
    fn new(origin: &Origin, snapshot: SnapshotReader) -> io::Result<Self> {
        let mut head = MAGIC.to_vec();
        head.push(VERSION);
        FrameWriter(&mut head).write(&codec::encode(origin))?;
        let left = head.len() as u64 + snapshot.length();
        Ok(Self {
            body: Cursor::new(head).chain(snapshot),
            left,
            length: left + CHECKSUM as u64,
            hasher: blake3::Hasher::new(),
            checksum: Cursor::default(),
        })
    }

    /// Returns the total length in bytes.
    #[must_use]
    pub const fn length(&self) -> u64 {
        self.length
    }
}

impl Read for Backup {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.left == 0 || buffer.is_empty() {
            return self.checksum.read(buffer);
        }
        let read = self.body.read(buffer)?;
        if read == 0 {
            return Err(invalid("a run of the ledger is cut short"));
        }
        self.hasher.update(&buffer[..read]);
        self.left = self.left.saturating_sub(read as u64);
        if self.left == 0 {
            self.checksum = Cursor::new(self.hasher.finalize().as_bytes().to_vec());
        }
        Ok(read)
    }
}

/// Reader that hashes everything that is read through it.
struct Hashing<R> {
    from: R,
    hasher: blake3::Hasher,
}

impl<R: Read> Read for Hashing<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.from.read(buffer)?;
        self.hasher.update(&buffer[..read]);
        Ok(read)
    }
}

/// Unpacks the ledger of a backup into an empty data directory. If this fails, the directory is unusable.
pub(crate) fn unpack(backup: impl Read, data_dir: &Path) -> io::Result<Origin> {
    let mut reader = Hashing {
        from: backup,
        hasher: blake3::Hasher::new(),
    };
    let origin = unpack_unverified(&mut reader, data_dir)?;
    let mut checksum = [0; CHECKSUM];
    reader.from.read_exact(&mut checksum).map_err(cut_short)?;
    if reader.hasher.finalize() != checksum {
        return Err(invalid("it is damaged: its checksum is wrong"));
    }
    if reader.from.read(&mut [0])? > 0 {
        return Err(invalid("something follows its end"));
    }
    Ok(origin)
}

/// Does the same as [`unpack`], but stops before the checksum. The SSTables may be damaged.
pub(crate) fn unpack_unverified(mut reader: impl Read, data_dir: &Path) -> io::Result<Origin> {
    let mut head = [0; MAGIC.len() + 1];
    reader.read_exact(&mut head).map_err(cut_short)?;
    match head.strip_prefix(MAGIC) {
        Some([VERSION]) => {}
        Some([newer]) => return Err(NewerFormat::error(*newer, VERSION)),
        _ => return Err(invalid("it is no backup of Quorun")),
    }
    let origin = FrameReader(&mut reader).read()?;
    let (header, _) = Header::read(&mut reader)?;
    manifest::create(data_dir)?;
    let mut tables = Vec::new();
    for (length, number) in header.runs.into_iter().zip(1..) {
        let path = manifest::table_path(data_dir, number);
        let mut file = File::create(&path)?;
        if io::copy(&mut (&mut reader).take(length), &mut file)? < length {
            return Err(invalid("it is cut short"));
        }
        file.sync_all()?;
        tables.push(number);
    }
    let origin = codec::decode(&origin).map_err(|error| invalid(&error.to_string()))?;
    let meta = LedgerMeta::decode(&header.meta)?;
    if meta
        .applied
        .is_some_and(|id| id.term.max(id.index) > MAX_POSITION)
    {
        return Err(invalid(
            "it is damaged: its position in the log is too high",
        ));
    }
    let manifest = Manifest {
        received: true,
        tables,
        meta,
        hash: header.hash,
    };
    manifest.write(data_dir)?;
    files::sync_dir(data_dir)?;
    Ok(origin)
}

impl LedgerStore {
    /// Makes a backup of the current ledger. Sets the position and the state hash in `origin`.
    /// The backup has no record that was removed before this call.
    pub fn back_up(&self, origin: Origin) -> io::Result<Backup> {
        self.check_disk()?;
        self.flush(0)?;
        self.clean(Urgency::Urgent).map_err(|error| {
            let what = format!("removed records cannot be left out of the backup: {error}");
            io::Error::new(error.kind(), what)
        })?;

        let (snapshot, state_hash) = self.copy()?;
        let origin = Origin {
            entries: next_index(snapshot.meta.applied.as_ref()),
            state_hash,
            ..origin
        };
        Backup::new(&origin, snapshot.reader()?)
    }

    /// Applies log entries that the ledger does not have yet.
    pub(crate) fn replay(&self, entries: Vec<Entry>) -> io::Result<()> {
        self.apply(entries)?;
        self.flush(flush_bytes())
    }

    /// Verifies the whole ledger and turns it into that of a new cluster with these members.
    /// Returns the id of the entry after which the new cluster's log begins.
    ///
    /// Finished jobs and files are kept at least until `keep_until_ms`, in Unix milliseconds.
    /// Everything is on disk when this returns.
    pub(crate) fn begin_anew(&self, members: Membership, keep_until_ms: u64) -> io::Result<LogId> {
        self.flush(0)?;
        let (tables, hash) = self.to_check()?;
        if check(tables.list(), || false)? != Some(hash) {
            return Err(invalid(
                "its records do not have the state hash that it names",
            ));
        }
        while self.transact(self.meta(), |transaction| {
            transaction.keep_until(keep_until_ms, AT_ONCE)
        })? {
            self.flush(flush_bytes())?;
        }
        let applied = self.meta().applied;
        let begin = LogId {
            term: applied.map_or(0, |id| id.term) + 1,
            index: next_index(applied.as_ref()),
        };
        let meta = LedgerMeta {
            applied: Some(begin),
            membership_id: Some(begin),
            membership: members,
        };
        self.transact(meta, |transaction| transaction.restore())?;
        self.flush(0)?;
        Ok(begin)
    }

    /// Changes the ledger without an entry in the log.
    fn transact<T>(
        &self,
        meta: LedgerMeta,
        change: impl FnOnce(&mut Transaction<&Self>) -> Result<T, StoreError>,
    ) -> io::Result<T> {
        let mut transaction = Transaction::begin(self).map_err(io::Error::other)?;
        let changed = change(&mut transaction).map_err(io::Error::other)?;
        let writes = transaction.finish().map_err(io::Error::other)?;
        let mut replaced = ChunkCounts::new();
        for key in writes.keys() {
            if let Some((_, chunks @ 1..)) = self.record(key).map_err(io::Error::other)? {
                replaced.insert(key.clone(), chunks);
            }
        }
        self.commit(writes, &replaced, meta, 0)?;
        Ok(changed)
    }
}

#[cfg(test)]
mod properties;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use quorun_ledger::{Batch, Command, Record as _};

    use super::*;
    use crate::entry::Payload;

    fn admit(index: u64) -> Entry {
        let command = Command::Admit {
            worker_node: false,
            peer: format!("host{index}:7000"),
            http: String::new(),
            floor: 3,
        };
        let batch = Batch {
            time_ms: 1_000 + index,
            stopwatch: None,
            eligible: BTreeSet::new(),
            queue: None,
            commands: vec![command],
        };
        Entry {
            id: LogId { term: 2, index },
            payload: Payload::Batch(batch.to_record().into()),
        }
    }

    pub(super) fn backed_up(data_dir: &Path) -> (Vec<u8>, Origin) {
        let store = LedgerStore::open(data_dir, None).unwrap();
        store.apply((0..3).map(admit).collect::<Vec<_>>()).unwrap();
        let origin = Origin {
            cluster: "c1".to_owned(),
            time_ms: 7,
            entries: 3,
            state_hash: store.state().1,
            program: "0".to_owned(),
        };
        let mut backup = store.back_up(origin.clone()).unwrap();
        // A backup does not include changes that are made after it has begun.
        store.apply(vec![admit(3)]).unwrap();
        let (length, mut bytes) = (backup.length(), Vec::new());
        backup.read_to_end(&mut bytes).unwrap();
        assert_eq!(bytes.len() as u64, length);
        store.close();
        (bytes, origin)
    }

    #[test]
    fn backup_round_trips() {
        let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (bytes, origin) = backed_up(from.path());
        assert_eq!(unpack(&bytes[..], to.path()).unwrap(), origin);
        let store = LedgerStore::open(to.path(), None).unwrap();
        let applied = LogId { term: 2, index: 2 };
        assert_eq!(store.state(), (Some(applied), origin.state_hash));
        assert_eq!(store.view().admissions().unwrap().len(), 3);

        let begin = store.begin_anew(Membership::default(), 0).unwrap();
        assert_eq!(begin, LogId { term: 3, index: 3 });
        store.close();
        let store = LedgerStore::open(to.path(), None).unwrap();
        assert_eq!(store.state().0, Some(begin));
        assert!(store.view().admissions().unwrap().is_empty());
        assert!(store.check().unwrap());
        store.close();
    }

    #[test]
    fn damaged_or_truncated_backup_is_rejected() {
        let from = tempfile::tempdir().unwrap();
        let (bytes, _) = backed_up(from.path());
        let refused = |bytes: &[u8]| {
            let to = tempfile::tempdir().unwrap();
            unpack(bytes, to.path()).unwrap_err()
        };
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x10;
            refused(&damaged);
            let error = refused(&bytes[..at]);
            assert_eq!(error.to_string(), "it is cut short", "after {at}");
        }
        let longer = [&bytes[..], &[0]].concat();
        refused(&longer);
    }
}
