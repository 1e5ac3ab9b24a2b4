//! The memtable: all changes since the newest SSTable.
//!
//! It exists only in memory. Until an SSTable covers its entries, the Raft log keeps them. After a
//! crash it is empty, and the log is applied again from the position at which the SSTables end.

use std::collections::BTreeMap;
use std::collections::btree_map::Range;
use std::ops::Bound;

use sled::IVec;

/// Approximate memory overhead of a pair beside its key and value, in bytes: entries in the tree,
/// and reference counts.
const OVERHEAD: u64 = 96;

/// Pairs in the order of their keys. Removed keys may have tombstones.
#[derive(Debug, Default)]
pub(super) struct Memtable {
    pairs: BTreeMap<IVec, IVec>,
    bytes: u64,
}

fn memory_size(key: &[u8], value: &[u8]) -> u64 {
    (key.len() + value.len()) as u64 + OVERHEAD
}

impl Memtable {
    /// Returns the value of a key. It may be a tombstone.
    pub(super) fn get(&self, key: &[u8]) -> Option<&IVec> {
        self.pairs.get(key)
    }

    pub(super) fn insert(&mut self, key: impl Into<IVec>, value: impl Into<IVec>) {
        let key = key.into();
        let value = value.into();
        self.bytes += memory_size(&key, &value);
        if let Some(before) = self.pairs.insert(key.clone(), value) {
            self.bytes -= memory_size(&key, &before);
        }
    }

    /// Removes a key without leaving a tombstone.
    pub(super) fn forget(&mut self, key: &[u8]) {
        if let Some(before) = self.pairs.remove(key) {
            self.bytes -= memory_size(key, &before);
        }
    }

    /// Iterates over the pairs in `[from, to)`.
    pub(super) fn range(&self, from: &[u8], to: &[u8]) -> Range<'_, IVec, IVec> {
        let range = (Bound::Included(from), Bound::Excluded(to));
        self.pairs.range::<[u8], _>(range)
    }

    /// Iterates over all pairs.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&IVec, &IVec)> {
        self.pairs.iter()
    }

    /// Returns the number of pairs, tombstones included.
    #[cfg(test)]
    pub(super) fn len(&self) -> u64 {
        self.pairs.len() as u64
    }

    /// Returns the approximate memory usage in bytes.
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_follows_contents() {
        let mut memtable = Memtable::default();
        memtable.insert(b"a", vec![0; 100]);
        memtable.insert(b"b", vec![0; 10]);
        assert_eq!(memtable.bytes(), 101 + 11 + 2 * OVERHEAD);
        memtable.insert(b"a", vec![1; 20]);
        assert_eq!(memtable.bytes(), 21 + 11 + 2 * OVERHEAD);
        memtable.forget(b"c");
        memtable.forget(b"a");
        assert_eq!((memtable.len(), memtable.bytes()), (1, 11 + OVERHEAD));
        memtable.forget(b"b");
        assert_eq!(memtable.bytes(), 0);
    }
}
