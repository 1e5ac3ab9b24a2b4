//! The trait through which the ledger reads its records, and an in-memory implementation.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use quorun_model::codec::DecodeError;

/// Failure to read a record. Always fatal for the node: if it continued, its ledger could diverge
/// from those of the other nodes.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The store itself failed.
    #[error("read the ledger's records: {0}")]
    Io(String),
    /// A record cannot be decoded.
    #[error("the record {key} of the ledger: {source}")]
    Decode {
        /// The record's key, escaped for printing.
        key: String,
        /// The decoding error.
        source: DecodeError,
    },
    /// The records contradict each other: a record refers to a missing one, or a key is malformed.
    #[error("the ledger contradicts itself: {0}")]
    Inconsistent(String),
}

/// A key and its value.
pub type Pair = (Bytes, Bytes);

/// Changes made by a transaction: for each key its new value, or `None` if it was removed.
pub type Writes = BTreeMap<Vec<u8>, Option<Bytes>>;

/// An ordered map of byte strings that the ledger reads. The ledger does not write to it, but
/// returns its changes as [`Writes`].
pub trait Store {
    /// Returns the value of a key.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Returns the first pair whose key is in `[from, to)`.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    fn first(&self, from: &[u8], to: &[u8]) -> Result<Option<Pair>, StoreError>;

    /// Returns the last pair whose key is in `[from, to)`.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Pair>, StoreError>;
}

impl<S: Store + ?Sized> Store for &S {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        (**self).get(key)
    }

    fn first(&self, from: &[u8], to: &[u8]) -> Result<Option<Pair>, StoreError> {
        (**self).first(from, to)
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Pair>, StoreError> {
        (**self).last(from, to)
    }
}

/// In-memory store for tests and models of the rules. Nodes use a persistent store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemoryStore {
    records: BTreeMap<Bytes, Bytes>,
}

impl MemoryStore {
    /// Applies the writes of a transaction.
    pub fn commit(&mut self, writes: Writes) {
        for (key, value) in writes {
            match value {
                Some(value) => self.records.insert(Bytes::from(key), value),
                None => self.records.remove(key.as_slice()),
            };
        }
    }

    /// Returns all records in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.records.iter()
    }

    fn range(&self, from: &[u8], to: &[u8]) -> impl DoubleEndedIterator<Item = Pair> + '_ {
        self.records
            .range::<[u8], _>((Bound::Included(from), Bound::Excluded(to)))
            .map(|(key, value)| (key.clone(), value.clone()))
    }
}

impl Store for MemoryStore {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.records.get(key).cloned())
    }

    fn first(&self, from: &[u8], to: &[u8]) -> Result<Option<Pair>, StoreError> {
        // `BTreeMap::range` panics if the range is empty or inverted.
        if from >= to {
            return Ok(None);
        }
        Ok(self.range(from, to).next())
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Pair>, StoreError> {
        if from >= to {
            return Ok(None);
        }
        Ok(self.range(from, to).next_back())
    }
}
