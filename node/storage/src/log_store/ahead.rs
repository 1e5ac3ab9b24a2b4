//! The write-ahead files, which make changes of the log durable with one write and one sync.
//!
//! Each batch of changes is a record. The records go into one of two files until it is full, and
//! then into the other one, whose old records are overwritten. The caller must have synced the
//! database with everything that these have. Both files are allocated in advance, so that a sync
//! has only the record itself to write.
//!
//! | bytes of a record | content |
//! | --- | --- |
//! | 4 | length of the body |
//! | 4 | chain value of the log after the changes |
//! | 8 | number of the record, one more than that of the record before it |
//! | 8 | XXH3 of the body |
//! | 8 | XXH3 of the bytes before |
//! | length | body: the [`Changes`](super::change::Changes) |
//!
//! Numbers are big-endian. Records begin at multiples of 64 bytes. A reader finds them by their
//! checksums, wherever they are. The checksums depend on a secret key of the directory, so that what
//! users submit cannot look like a record.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::storage::Storage;

/// Size of each file, in bytes. Only a larger record makes a file larger.
const SIZE: usize = 4 << 20;
const HEAD: usize = 32;
const ALIGNMENT: usize = 64;

/// The two write-ahead files.
#[derive(Debug)]
pub(super) struct WriteAhead {
    files: [Storage; 2],
    size: usize,
    key: u64,
    /// File that is being written.
    active: usize,
    /// Position behind its last record.
    end: usize,
    /// Number of the last record of each file that the database may lack; 0 if there is none.
    last: [u64; 2],
    /// The last record and its position, until it is on disk.
    unsynced: (usize, Vec<u8>),
    has_failed_sync: bool,
}

/// A record that was read.
#[derive(Debug)]
pub(super) struct Record {
    pub(super) number: u64,
    pub(super) chain: u32,
    pub(super) body: Bytes,
}

fn names(dir: &Path) -> [PathBuf; 2] {
    ["write-ahead.0", "write-ahead.1"].map(|name| dir.join(name))
}

fn size() -> usize {
    #[cfg(feature = "simulation")]
    if crate::simulation::active() {
        return SIZE / 128;
    }
    SIZE
}

impl WriteAhead {
    fn new(files: [Storage; 2], key: u64) -> Self {
        Self {
            files,
            size: size(),
            key,
            active: 0,
            end: 0,
            last: [0; 2],
            unsynced: (0, Vec::new()),
            has_failed_sync: false,
        }
    }

    /// Creates the files, and returns when they are on disk.
    pub(super) fn create(dir: &Path, key: u64) -> io::Result<Self> {
        let [a, b] = names(dir);
        let files = [Storage::create(&a, size())?, Storage::create(&b, size())?];
        crate::files::sync_dir(dir)?;
        Ok(Self::new(files, key))
    }

    /// Opens the files. Returns an error of kind [`InvalidData`](io::ErrorKind::InvalidData) if one
    /// is missing or too short.
    pub(super) fn open(dir: &Path, key: u64) -> io::Result<Self> {
        let [a, b] = names(dir);
        let files = [Storage::open(&a, size())?, Storage::open(&b, size())?];
        Ok(Self::new(files, key))
    }

    /// Returns all records with larger numbers than `after`, in their order.
    pub(super) fn records(&self, after: u64) -> io::Result<Vec<Record>> {
        let mut records = Vec::new();
        for file in &self.files {
            let content = Bytes::from(file.read()?);
            let mut at = 0;
            while at + HEAD <= content.len() {
                let found = read(&content, at, after, self.key);
                at += found.as_ref().map_or(ALIGNMENT, |record| {
                    (HEAD + record.body.len()).next_multiple_of(ALIGNMENT)
                });
                records.extend(found);
            }
        }
        records.sort_by_key(|record| record.number);
        Ok(records)
    }

    /// Begins anew. The database must have everything on disk.
    pub(super) fn restart(&mut self) -> io::Result<()> {
        for file in &self.files {
            file.shrink(self.size)?;
        }
        (self.active, self.end, self.last) = (0, 0, [0; 2]);
        Ok(())
    }

    /// Overwrites all records with zeros, and begins anew. The database must have everything on
    /// disk.
    pub(super) fn erase(&mut self) -> io::Result<()> {
        self.restart()?;
        self.files.iter().try_for_each(|file| file.zero(self.size))
    }

    /// Returns the size up to which changes are best kept out of the database, in bytes. Larger
    /// ones wait for the database when the files are full.
    pub(super) const fn slack(&self) -> usize {
        self.size / 64
    }

    /// Returns the size of both files, in bytes. The database lacks about that much at most.
    pub(super) const fn capacity(&self) -> usize {
        2 * self.size
    }

    const fn is_full(&self, length: usize) -> bool {
        self.end > 0 && self.end + length > self.size
    }

    /// Returns the number of the record up to which the database must have everything on disk
    /// before a record with a body of this length can be written.
    pub(super) const fn overwritten_by(&self, length: usize) -> u64 {
        if self.is_full(HEAD + length) {
            self.last[1 - self.active]
        } else {
            0
        }
    }

    /// Writes a record without waiting for the disk. After a failure, the call can be repeated.
    pub(super) fn write(&mut self, number: u64, chain: u32, body: &impl Message) -> io::Result<()> {
        let mut record = Vec::with_capacity(HEAD + body.encoded_len());
        record.resize(HEAD, 0);
        body.encode(&mut record)?;
        let length = u32::try_from(record.len() - HEAD).map_err(io::Error::other)?;
        let sum = xxh3_64_with_seed(&record[HEAD..], self.key);
        record[..4].copy_from_slice(&length.to_be_bytes());
        record[4..8].copy_from_slice(&chain.to_be_bytes());
        record[8..16].copy_from_slice(&number.to_be_bytes());
        record[16..24].copy_from_slice(&sum.to_be_bytes());
        let sum = xxh3_64_with_seed(&record[..24], self.key);
        record[24..HEAD].copy_from_slice(&sum.to_be_bytes());

        if self.is_full(record.len()) {
            self.active = 1 - self.active;
            self.end = 0;
        }
        self.files[self.active].write(self.end, &record)?;
        let at = self.end;
        self.end = (at + record.len()).next_multiple_of(ALIGNMENT);
        self.last[self.active] = number;
        self.unsynced = (at, record);
        Ok(())
    }

    /// Returns when the last record is on disk. After a failure, the call can be repeated.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        let file = &mut self.files[self.active];
        // After a failed sync, only pages that are written again reach the disk.
        if std::mem::replace(&mut self.has_failed_sync, true) {
            let (at, record) = &self.unsynced;
            file.write(*at, record)?;
        }
        file.sync()?;
        self.has_failed_sync = false;
        self.unsynced.1 = Vec::new();
        Ok(())
    }
}

/// Reads the record at a position. Returns `None` if there is none, or only a part of one.
fn read(content: &Bytes, at: usize, after: u64, key: u64) -> Option<Record> {
    let head: &[u8; HEAD] = content.get(at..)?.first_chunk()?;
    let short =
        |at: usize| u32::from_be_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
    let long = |at: usize| u64::from(short(at)) << 32 | u64::from(short(at + 4));
    let number = long(8);
    if number <= after || long(24) != xxh3_64_with_seed(&head[..24], key) {
        return None;
    }
    let start = at + HEAD;
    let end = start.checked_add(usize::try_from(short(0)).ok()?)?;
    let body = (end <= content.len()).then(|| content.slice(start..end))?;
    (long(16) == xxh3_64_with_seed(&body, key)).then_some(Record {
        number,
        chain: short(4),
        body,
    })
}
