//! Verified contents in memory, for the test data that many jobs read.

use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use quick_cache::Weighter;
use quick_cache::unsync::Cache;
use quorun_model::FileHash;

/// Maximum size of a file that is kept in memory, in bytes.
pub const LARGEST_IN_MEMORY: u64 = 8 << 20;

/// Maximum size of all those files together, in bytes.
const CAPACITY: u64 = 64 << 20;

/// Memory that an entry takes besides its content, in bytes.
const ENTRY_BYTES: u64 = 256;

#[derive(Clone)]
struct BySize;

impl Weighter<FileHash, Bytes> for BySize {
    fn weight(&self, _: &FileHash, content: &Bytes) -> u64 {
        content.len() as u64 + ENTRY_BYTES
    }
}

/// Contents by their hash. Files that are read once do not displace those that are read often.
#[derive(Debug)]
pub(crate) struct Memory(Mutex<Cache<FileHash, Bytes, BySize>>);

impl Memory {
    pub(crate) fn new() -> Self {
        let cache = Cache::with_weighter(CAPACITY, BySize);
        Self(Mutex::new(cache))
    }

    fn cache(&self) -> MutexGuard<'_, Cache<FileHash, Bytes, BySize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn get(&self, hash: FileHash) -> Option<Bytes> {
        self.cache().get(&hash).cloned()
    }

    pub(crate) fn insert(&self, hash: FileHash, content: Bytes) {
        self.cache().insert(hash, content);
    }

    pub(crate) fn remove(&self, hash: FileHash) {
        self.cache().remove(&hash);
    }
}
