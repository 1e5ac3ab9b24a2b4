//! Files that are kept in memory because the disk did not take them.
//!
//! The output of a finished run cannot be sent again like an upload. It stays here until other nodes
//! have copied it. Such a file can be read, but is no copy that would survive this process.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorun_model::FileHash;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::reader::Reader;

/// Maximum size of all rescued files, in bytes.
const MAX_BYTES: usize = 512 << 20;
/// Time for which a file is kept after its last use.
const KEPT_FOR: Duration = Duration::from_mins(2);

/// The rescued files of a node.
#[derive(Debug)]
pub(crate) struct Rescued {
    room: Arc<Semaphore>,
    files: Mutex<BTreeMap<FileHash, Entry>>,
}

#[derive(Debug)]
struct Entry {
    reader: Reader,
    used: Instant,
    _room: OwnedSemaphorePermit,
}

impl Rescued {
    pub(crate) fn new() -> Self {
        Self {
            room: Arc::new(Semaphore::new(MAX_BYTES)),
            files: Mutex::default(),
        }
    }

    /// Reserves memory for content.
    pub(crate) fn reserve(&self, bytes: u64) -> io::Result<OwnedSemaphorePermit> {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let reserved = Arc::clone(&self.room).try_acquire_many_owned(bytes);
        reserved.map_err(|_| io::ErrorKind::StorageFull.into())
    }

    pub(crate) fn add(&self, hash: FileHash, reader: Reader, room: OwnedSemaphorePermit) {
        let entry = Entry {
            reader,
            used: Instant::now(),
            _room: room,
        };
        self.files().insert(hash, entry);
    }

    /// Opens a file, which counts as a use.
    pub(crate) fn open(&self, hash: FileHash) -> Option<Reader> {
        let mut files = self.files();
        let entry = files.get_mut(&hash)?;
        entry.used = Instant::now();
        Some(entry.reader.clone())
    }

    /// Frees the files that are not in use.
    pub(crate) fn expire(&self) {
        self.files()
            .retain(|_, entry| entry.used.elapsed() < KEPT_FOR);
    }

    fn files(&self) -> MutexGuard<'_, BTreeMap<FileHash, Entry>> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
