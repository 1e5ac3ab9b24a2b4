//! Tiers: neighbouring SSTables whose keys ascend from one to the next, as a merge writes them.
//!
//! A tier is read like one SSTable. It is split so that each part can be rewritten with little free
//! space. No file records the tiers, because they follow from the keys.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use sled::IVec;

use super::sstable::{BlockCache, RawPair, SsTable, SsTableIter};

/// Returns the positions of the tiers in a list of SSTables, from the oldest to the newest.
pub(super) fn find_tiers(tables: &[Arc<SsTable>]) -> Vec<Range<usize>> {
    let mut end = 0;
    let tiers = tables.chunk_by(|before, after| before.ends_before(after.first_key()));
    tiers
        .map(|tier| {
            end += tier.len();
            end - tier.len()..end
        })
        .collect()
}

/// SSTables in the order of their keys. There is at least one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tier<'a>(pub(super) &'a [Arc<SsTable>]);

impl<'a> Tier<'a> {
    /// Returns the position of the only SSTable that can have a key.
    fn position_of(self, key: &[u8]) -> usize {
        self.0[1..].partition_point(|table| table.first_key() <= key)
    }

    /// Returns the only SSTable that can have a key.
    pub(super) fn table_of(self, key: &[u8]) -> &'a Arc<SsTable> {
        &self.0[self.position_of(key)]
    }

    /// Returns the value of a key. It may be a tombstone.
    pub(super) fn get(self, cache: &BlockCache, key: &[u8]) -> io::Result<Option<IVec>> {
        self.table_of(key).get(cache, key)
    }

    /// Returns the sum of a figure of the SSTables.
    pub(super) fn total(self, figure: impl Fn(&SsTable) -> u64) -> u64 {
        self.0.iter().map(|table| figure(table)).sum()
    }

    /// Iterates over the pairs that `scan` selects.
    pub(super) fn iter(self, scan: Scan<'a>) -> TierIter<'a> {
        let unread = match scan {
            Scan::All => self.0,
            Scan::Forward(keys) | Scan::Backward(keys) => {
                &self.0[self.position_of(keys.from)..=self.position_of(keys.to)]
            }
        };
        TierIter {
            scan,
            unread,
            current: None,
        }
    }
}

/// Selection and order of pairs.
#[derive(Clone, Copy)]
pub(super) enum Scan<'a> {
    /// All pairs in ascending order, past the cache.
    All,
    Forward(Keys<'a>),
    Backward(Keys<'a>),
}

/// The keys in `[from, to)`, and the cache for their blocks. `from` is less than `to`.
#[derive(Clone, Copy)]
pub(super) struct Keys<'a> {
    pub(super) from: &'a [u8],
    pub(super) to: &'a [u8],
    pub(super) cache: &'a Arc<BlockCache>,
}

/// Iterator over a tier. It reads an SSTable only when it reaches it.
pub(super) struct TierIter<'a> {
    scan: Scan<'a>,
    unread: &'a [Arc<SsTable>],
    current: Option<SsTableIter>,
}

impl TierIter<'_> {
    /// Returns the next pair. It may be a tombstone.
    pub(super) fn next(&mut self) -> io::Result<Option<RawPair>> {
        loop {
            if let Some(current) = &mut self.current {
                let pair = match self.scan {
                    Scan::All | Scan::Forward(_) => current.next()?,
                    Scan::Backward(_) => current.next_back()?,
                };
                if pair.is_some() {
                    return Ok(pair);
                }
            }

            let table = match self.scan {
                Scan::All | Scan::Forward(_) => self.unread.split_off_first(),
                Scan::Backward(_) => self.unread.split_off_last(),
            };
            let Some(table) = table else {
                return Ok(None);
            };
            self.current = Some(match self.scan {
                Scan::All => SsTableIter::all(table)?,
                Scan::Forward(keys) => SsTableIter::forward(table, keys.cache, keys.from, keys.to)?,
                Scan::Backward(keys) => {
                    SsTableIter::backward(table, keys.cache, keys.from, keys.to)?
                }
            });
        }
    }
}
