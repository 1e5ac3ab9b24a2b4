//! The readable records of a damaged ledger, and the gaps between them.

use std::fmt;

use bytes::Bytes;

use crate::keys;
use crate::record::Record;
use crate::store::{MemoryStore, Pair, Store, StoreError};
use crate::view::{self, View};

/// Returns `false` for keys that are known to be absent.
type KeyFilter = Box<dyn Fn(&[u8]) -> bool>;

/// Range of keys in which records, or their removals, may be lost.
pub struct Gap {
    range: keys::Range,
    filter: KeyFilter,
}

impl Gap {
    /// Creates a gap of those keys in a range that pass the filter.
    pub fn new(range: keys::Range, filter: impl Fn(&[u8]) -> bool + 'static) -> Self {
        let filter = Box::new(filter);
        Self { range, filter }
    }

    /// Creates a gap of one record.
    #[must_use]
    pub fn of_key(key: &[u8]) -> Self {
        Self::new((key.to_vec(), [key, &[0]].concat()), |_| true)
    }

    /// Returns whether the last change of this key may be lost.
    #[must_use]
    pub fn may_have(&self, key: &[u8]) -> bool {
        *self.range.0 <= *key && *key < *self.range.1 && (self.filter)(key)
    }
}

impl fmt::Debug for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.range.fmt(f)
    }
}

/// Readable part of a ledger. A read gives the same result as in the intact one, or an error.
#[derive(Debug, Default)]
pub struct Remains {
    /// Records that are known to be current.
    pub records: MemoryStore,
    /// Places where others may be missing.
    pub gaps: Vec<Gap>,
    /// Keys of records that were left out, because they are incomplete or may be outdated.
    pub doubtful: Vec<Vec<u8>>,
}

impl Remains {
    /// Returns a view in which lost records are absent.
    pub(super) const fn view(&self) -> View<&MemoryStore> {
        View::new(&self.records)
    }

    /// Calls `visit` with each readable record of a range.
    pub(super) fn each<T: Record>(
        &self,
        range: keys::Range,
        mut visit: impl FnMut(&[u8], T) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        for pair in self.view().pairs(range) {
            let (key, value) = pair?;
            visit(&key, view::decode(&key, &value)?)?;
        }
        Ok(())
    }

    /// Returns whether a record with this key may be lost.
    pub(super) fn may_lack(&self, key: &[u8]) -> bool {
        self.get(key).is_err()
    }

    /// Returns whether records in `[from, to)` may be lost.
    pub(super) fn has_gap(&self, from: &[u8], to: &[u8]) -> bool {
        let mut ranges = self.gaps.iter().map(|gap| &gap.range);
        ranges.any(|(start, end)| **start < *to && *from < **end)
    }
}

fn lost() -> StoreError {
    StoreError::Io("the record may be lost".to_owned())
}

impl Store for Remains {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let found = self.records.get(key)?;
        if found.is_none() && self.gaps.iter().any(|gap| gap.may_have(key)) {
            return Err(lost());
        }
        Ok(found)
    }

    fn first(&self, from: &[u8], to: &[u8]) -> Result<Option<Pair>, StoreError> {
        let found = self.records.first(from, to)?;
        if self.has_gap(from, found.as_ref().map_or(to, |(key, _)| key)) {
            return Err(lost());
        }
        Ok(found)
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Pair>, StoreError> {
        let found = self.records.last(from, to)?;
        if self.has_gap(found.as_ref().map_or(from, |(key, _)| key), to) {
            return Err(lost());
        }
        Ok(found)
    }
}
