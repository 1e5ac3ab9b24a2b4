//! All layers of the ledger as one: the memtable, which takes all writes; the frozen memtable,
//! while it is being written as an SSTable; and the SSTables.
//!
//! A newer layer hides older ones. If a key is removed that an older layer may have, the memtable
//! keeps a [tombstone](value_chunks::tombstone).

use std::cmp::Ordering;
use std::collections::btree_map;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use sled::IVec;

use super::memtable::Memtable;
use super::sstable::{BlockCache, RawPair, SsTable};
use super::tier::{Keys, Scan, Tier, TierIter, find_tiers};
use super::value_chunks;

/// The SSTables of the ledger, from the oldest to the newest, with their block cache.
#[derive(Clone, Debug)]
pub(super) struct SsTables {
    tables: Arc<Vec<Arc<SsTable>>>,
    /// Positions of the tiers in `tables`.
    tiers: Arc<[Range<usize>]>,
    cache: Arc<BlockCache>,
}

impl SsTables {
    pub(super) fn new(tables: Vec<Arc<SsTable>>, cache: Arc<BlockCache>) -> Self {
        Self {
            tiers: find_tiers(&tables).into(),
            tables: Arc::new(tables),
            cache,
        }
    }

    /// Returns another list of SSTables with the same cache.
    pub(super) fn with(&self, tables: Vec<Arc<SsTable>>) -> Self {
        Self::new(tables, self.cache.clone())
    }

    pub(super) fn list(&self) -> &[Arc<SsTable>] {
        &self.tables
    }

    /// Iterates over the tiers, from the oldest to the newest.
    pub(super) fn tiers(&self) -> impl DoubleEndedIterator<Item = Tier<'_>> {
        self.tiers.iter().map(|at| Tier(&self.tables[at.clone()]))
    }

    fn may_have(&self, key: &[u8]) -> bool {
        self.tiers().any(|tier| tier.table_of(key).may_have(key))
    }

    /// Returns the newest value of a key. It may be a tombstone.
    pub(super) fn get(&self, key: &[u8]) -> io::Result<Option<IVec>> {
        for tier in self.tiers().rev() {
            if let Some(value) = tier.get(&self.cache, key)? {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    /// Merges all pairs of the given SSTables, which are sorted from the oldest to the newest.
    /// Includes tombstones.
    pub(super) fn merged(tables: &[Arc<SsTable>]) -> io::Result<MergeIter<'_>> {
        let tiers = find_tiers(tables).into_iter().rev();
        let sources = tiers.map(|at| Source::Tier(Tier(&tables[at]).iter(Scan::All)));
        MergeIter::new(sources.collect(), Direction::Forward)
    }
}

/// All layers of the ledger.
#[derive(Debug)]
pub(super) struct Layers {
    pub(super) memtable: Memtable,
    /// The frozen memtable, while it is being written as an SSTable.
    pub(super) frozen: Option<Arc<Memtable>>,
    pub(super) tables: SsTables,
}

impl Layers {
    /// Iterates over the memtables, the newest first.
    fn in_memory(&self) -> impl Iterator<Item = &Memtable> {
        std::iter::once(&self.memtable).chain(self.frozen.as_deref())
    }

    /// Takes the pairs of a frozen memtable back, after it could not be written.
    pub(super) fn thaw(&mut self) {
        let Some(frozen) = self.frozen.take() else {
            return;
        };
        for (key, value) in frozen.iter() {
            if self.memtable.get(key).is_none() {
                self.memtable.insert(key, value.clone());
            }
        }
    }

    /// Returns whether a layer below the memtable may have a value or a tombstone for a key.
    pub(super) fn may_be_below(&self, key: &[u8]) -> bool {
        let frozen = self.frozen.as_ref();
        frozen.is_some_and(|frozen| frozen.get(key).is_some()) || self.tables.may_have(key)
    }

    /// Returns the value of a key, or `None` if it was removed or never written.
    pub(super) fn get(&self, key: &[u8]) -> io::Result<Option<IVec>> {
        let found = self.in_memory().find_map(|memtable| memtable.get(key));
        let found = match found {
            Some(found) => Some(found.clone()),
            None => self.tables.get(key)?,
        };
        Ok(found.filter(|value| !value_chunks::is_tombstone(value)))
    }

    fn merge<'a>(
        &'a self,
        from: &'a [u8],
        to: &'a [u8],
        direction: Direction,
    ) -> io::Result<MergeIter<'a>> {
        let memtables = self.in_memory();
        let memtables = memtables.map(|memtable| Source::Memory(memtable.range(from, to)));

        let cache = &self.tables.cache;
        let keys = Keys { from, to, cache };
        let scan = match direction {
            Direction::Forward => Scan::Forward(keys),
            Direction::Backward => Scan::Backward(keys),
        };
        let tiers = self.tables.tiers().rev();
        let tiers = tiers.map(|tier| Source::Tier(tier.iter(scan)));
        MergeIter::new(memtables.chain(tiers).collect(), direction)
    }

    /// Returns the first pair in `[from, to)`, and whether tombstones precede it.
    pub(super) fn first(&self, from: &[u8], to: &[u8]) -> io::Result<(Option<RawPair>, bool)> {
        self.outermost(from, to, Direction::Forward)
    }

    /// Returns the last pair in `[from, to)`, and whether tombstones follow it.
    pub(super) fn last(&self, from: &[u8], to: &[u8]) -> io::Result<(Option<RawPair>, bool)> {
        self.outermost(from, to, Direction::Backward)
    }

    fn outermost(
        &self,
        from: &[u8],
        to: &[u8],
        direction: Direction,
    ) -> io::Result<(Option<RawPair>, bool)> {
        if from >= to {
            return Ok((None, false));
        }
        let mut merge = self.merge(from, to, direction)?;
        let mut passed = false;
        while let Some(pair) = merge.next()? {
            if !value_chunks::is_tombstone(&pair.1) {
                return Ok((Some(pair), passed));
            }
            passed = true;
        }
        Ok((None, passed))
    }

    /// Returns all pairs in ascending order of the keys.
    #[cfg(test)]
    pub(super) fn all(&self) -> io::Result<Vec<RawPair>> {
        let mut merge = self.merge(&[], &[u8::MAX], Direction::Forward)?;
        let mut pairs = Vec::new();
        while let Some(pair) = merge.next()? {
            if !value_chunks::is_tombstone(&pair.1) {
                pairs.push(pair);
            }
        }
        Ok(pairs)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    Forward,
    Backward,
}

enum Source<'a> {
    Memory(btree_map::Range<'a, IVec, IVec>),
    Tier(TierIter<'a>),
}

impl Source<'_> {
    fn next(&mut self, direction: Direction) -> io::Result<Option<RawPair>> {
        match (self, direction) {
            (Self::Memory(pairs), Direction::Forward) => Ok(pairs.next().map(owned)),
            (Self::Memory(pairs), Direction::Backward) => Ok(pairs.next_back().map(owned)),
            (Self::Tier(pairs), _) => pairs.next(),
        }
    }
}

fn owned((key, value): (&IVec, &IVec)) -> RawPair {
    (key.clone(), value.clone())
}

/// Merging iterator over several layers. Returns each key once.
pub(super) struct MergeIter<'a> {
    /// The layers with the next pair of each, the newest first.
    sources: Vec<(Source<'a>, Option<RawPair>)>,
    direction: Direction,
}

impl<'a> MergeIter<'a> {
    fn new(sources: Vec<Source<'a>>, direction: Direction) -> io::Result<Self> {
        let mut started = Vec::with_capacity(sources.len());
        for mut source in sources {
            let next = source.next(direction)?;
            started.push((source, next));
        }
        Ok(Self {
            sources: started,
            direction,
        })
    }

    /// Returns the next key with its value in the newest layer that has it.
    pub(super) fn next(&mut self) -> io::Result<Option<RawPair>> {
        let mut best: Option<(usize, &IVec)> = None;
        for (number, (_, next)) in self.sources.iter().enumerate() {
            let Some((key, _)) = next else { continue };
            let ahead = match self.direction {
                Direction::Forward => Ordering::Less,
                Direction::Backward => Ordering::Greater,
            };
            if best.is_none_or(|(_, best)| key.cmp(best) == ahead) {
                best = Some((number, key));
            }
        }
        let Some((number, _)) = best else {
            return Ok(None);
        };
        let (source, next) = &mut self.sources[number];
        let found = std::mem::replace(next, source.next(self.direction)?);
        if let Some((key, _)) = &found {
            for (source, next) in &mut self.sources[number + 1..] {
                if next.as_ref().is_some_and(|(other, _)| other == key) {
                    *next = source.next(self.direction)?;
                }
            }
        }
        Ok(found)
    }
}
