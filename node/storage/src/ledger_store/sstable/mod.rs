//! SSTables: immutable files of key-value pairs, sorted by key.
//!
//! | part | content |
//! | --- | --- |
//! | magic, version | |
//! | blocks | frames; each body is a sequence of pairs, compressed with LZ4 |
//! | index | frames: the [`Summary`], the first key and offset of each block, the filter |
//! | trailer | offset of the index, magic, CRC-32 of both |
//!
//! [`frames`](super::frames) defines the encoding of frames, keys and values. Values are those of
//! the layers, tombstones included: see [`value_chunks`](super::value_chunks).
//!
//! The index and the filter are kept in memory and take about 15 bytes per pair of the usual size.
//! Blocks are read on demand.

mod block;
mod filter;
mod iter;
mod reader;
pub(super) mod salvage;
mod writer;

use std::fs::File;
use std::io::{self, BufReader, Read, Seek as _, SeekFrom};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use quorun_metrics::Pace;
use serde::{Deserialize, Serialize};
use sled::IVec;

use self::block::Block;
pub(super) use self::block::{BlockCache, block_cache};
use self::filter::BloomFilter;
use self::iter::Position;
pub(super) use self::iter::SsTableIter;
pub(super) use self::reader::SsTableReader;
pub(super) use self::writer::SsTableWriter;
use super::frames::{self, FrameReader, take};
use crate::error::NewerFormat;

const MAGIC: &[u8; 8] = b"QUORUNRN";
const VERSION: u8 = 1;
const END_MAGIC: &[u8; 8] = b"QUORUNRE";
/// Length of the trailer in bytes: offset of the index, magic, checksum.
const TRAILER: u64 = 8 + 8 + 4;
/// Upper bound of the size of a block, compressed or not, in bytes. A block is written as soon as
/// it reaches the usual size, and no key or value is nearly as large as this.
const MAX_BLOCK: u64 = 1 << 20;
/// Exclusive upper bound of the numbers in a [`Summary`]. Real ones are far smaller, so sums of
/// them do not overflow.
const MAX_FIGURE: u64 = 1 << 56;

/// A key and its value as stored in a layer.
pub(super) type RawPair = (IVec, IVec);

/// Reads of blocks in this process. The record is outside the store, whose locks a read can hold.
static READS: LazyLock<Pace> = LazyLock::new(Pace::default);

/// Returns the age of the oldest unfinished read of the ledger's files. Never waits for the disk.
#[must_use]
pub fn oldest_ledger_read() -> Duration {
    // Simulated nodes share the process, but not its clock.
    #[cfg(feature = "simulation")]
    if crate::simulation::active() {
        return Duration::ZERO;
    }
    READS.times().pending
}

fn invalid(path: &Path, what: &str) -> io::Error {
    let message = format!("the sorted run {}: {what}", path.display());
    io::Error::new(io::ErrorKind::InvalidData, message)
}

/// Names the file in an error of reading it, if the error means damage.
fn unreadable(path: &Path, error: io::Error) -> io::Error {
    let error = frames::unreadable(error);
    if frames::is_damage(&error) {
        return invalid(path, &error.to_string());
    }
    error
}

/// Totals of an SSTable. The first frame of the index.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Summary {
    pairs: u64,
    /// Uncompressed size of the keys and values, in bytes.
    size: u64,
    /// Approximate size of the values in older SSTables that tombstones of this one hide, in bytes.
    hidden: u64,
    blocks: u64,
    /// Size of the filter, in bytes.
    filter: u64,
}

/// Returns the offset of the index, or `None` if the trailer is damaged.
fn parse_trailer(trailer: &[u8; TRAILER as usize]) -> Option<u64> {
    let (checked, crc) = trailer.split_last_chunk::<4>()?;
    let (index_at, end) = checked.split_first_chunk::<8>()?;
    let whole = end == END_MAGIC && crc32fast::hash(checked).to_be_bytes() == *crc;
    whole.then(|| u64::from_be_bytes(*index_at))
}

/// An open SSTable.
#[derive(Debug)]
pub(crate) struct SsTable {
    /// Number of the SSTable, from the name of its file. Identifies its blocks in the cache.
    pub(super) number: u64,
    path: PathBuf,
    file: File,
    /// Length of the file in bytes.
    pub(super) bytes: u64,
    /// First key and offset of each block.
    index: Vec<(Box<[u8]>, u64)>,
    index_at: u64,
    /// `None` if the last block cannot be read. Whoever needs that block gets the error.
    last_key: Option<Vec<u8>>,
    filter: BloomFilter,
    summary: Summary,
}

impl SsTable {
    /// Opens an SSTable and reads its index.
    pub(super) fn open(path: &Path, number: u64) -> io::Result<Self> {
        let file = File::open(path)?;
        let bytes = file.metadata()?.len();
        let mut reader = BufReader::new(&file);
        let mut head = [0; MAGIC.len() + 1];
        let short = |error| match frames::cut_short(error) {
            error if error.kind() == io::ErrorKind::InvalidData => {
                invalid(path, &error.to_string())
            }
            error => error,
        };
        reader.read_exact(&mut head).map_err(short)?;
        match head.strip_prefix(MAGIC) {
            Some([VERSION]) => {}
            Some([newer]) => return Err(NewerFormat::error(*newer, VERSION)),
            _ => return Err(invalid(path, "it is not one")),
        }
        let mut trailer = [0; TRAILER as usize];
        let begin = bytes
            .checked_sub(TRAILER)
            .ok_or_else(|| invalid(path, "it is cut short"))?;
        file.read_exact_at(&mut trailer, begin).map_err(short)?;
        let index_at =
            parse_trailer(&trailer).ok_or_else(|| invalid(path, "its end is not one"))?;
        reader.seek(SeekFrom::Start(index_at))?;
        let mut frames = FrameReader(reader.take(begin.saturating_sub(index_at)));
        let mut next = || {
            frames.read().map_err(|error| match error.kind() {
                io::ErrorKind::InvalidData => invalid(path, &format!("its index: {error}")),
                _ => error,
            })
        };
        let summary: Summary = quorun_model::codec::decode(&next()?)
            .map_err(|error| invalid(path, &error.to_string()))?;
        let mut index = Vec::new();
        while (index.len() as u64) < summary.blocks {
            let body = next()?;
            let mut rest = body.as_slice();
            while !rest.is_empty() {
                let first = take(&mut rest)?;
                let (at, behind) = rest
                    .split_first_chunk::<8>()
                    .ok_or_else(|| invalid(path, "its index is malformed"))?;
                index.push((first.into(), u64::from_be_bytes(*at)));
                rest = behind;
            }
        }
        let mut filter = Vec::new();
        while (filter.len() as u64) < summary.filter {
            filter.extend_from_slice(&next()?);
        }
        // Checksums detect damage. These checks reject an index that was written incorrectly.
        let ends = index.iter().skip(1).map(|(_, at)| *at);
        let ends = ends.chain(std::iter::once(index_at));
        let whole = index
            .first()
            .is_some_and(|(_, at)| *at == head.len() as u64)
            && (index.iter().zip(ends)).all(|((_, at), end)| {
                end.checked_sub(*at)
                    .is_some_and(|length| (9..=MAX_BLOCK).contains(&length))
            })
            && index.is_sorted_by(|a, b| a.0 < b.0)
            && index.len() as u64 == summary.blocks
            && filter.len() as u64 == summary.filter
            && !filter.is_empty()
            && [summary.pairs, summary.size, summary.hidden]
                .iter()
                .all(|figure| *figure < MAX_FIGURE);
        if !whole {
            return Err(invalid(path, "its index is not one"));
        }
        let mut table = Self {
            number,
            path: path.to_owned(),
            file,
            bytes,
            index,
            index_at,
            last_key: None,
            filter: BloomFilter(filter),
            summary,
        };
        let last = table.read_block(table.index.len() - 1).ok();
        table.last_key = last.map(|block| block.key(block.pairs.len() - 1).to_vec());
        Ok(table)
    }

    pub(super) fn first_key(&self) -> &[u8] {
        &self.index[0].0
    }

    /// Returns whether all keys are known to be less than `key`.
    pub(super) fn ends_before(&self, key: &[u8]) -> bool {
        self.last_key.as_deref().is_some_and(|last| last < key)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the uncompressed size of the pairs, in bytes.
    pub(super) const fn size(&self) -> u64 {
        self.summary.size
    }

    /// Returns the approximate size of what its tombstones hide in older SSTables, in bytes.
    pub(super) const fn hidden(&self) -> u64 {
        self.summary.hidden
    }

    /// Returns whether the SSTable may have a key, as a value or as a tombstone.
    pub(super) fn may_have(&self, key: &[u8]) -> bool {
        self.filter.may_have(key)
    }

    fn read_block(&self, number: usize) -> io::Result<Block> {
        let begin = self.index[number].1;
        let end = self
            .index
            .get(number + 1)
            .map_or(self.index_at, |next| next.1);
        let length = usize::try_from(end.saturating_sub(begin)).unwrap_or(0);
        let mut frame = vec![0; length];
        let _read = READS.begin();
        self.file
            .read_exact_at(&mut frame, begin)
            .map_err(|error| unreadable(&self.path, error))?;
        FrameReader(frame.as_slice())
            .read()
            .and_then(|body| Block::unpack(&body))
            .map_err(|error| invalid(&self.path, &format!("block {number}: {error}")))
    }

    fn block(&self, cache: &BlockCache, number: usize) -> io::Result<Arc<Block>> {
        cache.get_or_insert_with(&(self.number, number), || {
            self.read_block(number).map(Arc::new)
        })
    }

    /// Returns the number of the block that would hold a key, or `None` if the key is less than all
    /// others.
    fn block_of(&self, key: &[u8]) -> Option<usize> {
        self.index
            .partition_point(|(first, _)| **first <= *key)
            .checked_sub(1)
    }

    /// Returns the value of a key. It may be a tombstone.
    pub(super) fn get(&self, cache: &BlockCache, key: &[u8]) -> io::Result<Option<IVec>> {
        if !self.may_have(key) {
            return Ok(None);
        }
        let Some(number) = self.block_of(key) else {
            return Ok(None);
        };
        let block = self.block(cache, number)?;
        let at = block.lower_bound(key);
        let found = at < block.pairs.len() && block.key(at) == key;
        Ok(found.then(|| block.value(at).into()))
    }

    /// Returns the first pair whose key is `from` or greater.
    fn first(&self, cache: &BlockCache, from: &[u8]) -> io::Result<Option<(Arc<Block>, Position)>> {
        let mut number = self.block_of(from).unwrap_or(0);
        while number < self.index.len() {
            let block = self.block(cache, number)?;
            let at = block.lower_bound(from);
            if at < block.pairs.len() {
                return Ok(Some((block, Position { number, at })));
            }
            number += 1;
        }
        Ok(None)
    }

    /// Returns the last pair whose key is less than `to`.
    fn last(&self, cache: &BlockCache, to: &[u8]) -> io::Result<Option<(Arc<Block>, Position)>> {
        let before = self.index.partition_point(|(first, _)| **first < *to);
        let Some(number) = before.checked_sub(1) else {
            return Ok(None);
        };
        let block = self.block(cache, number)?;
        // The block's first key is less than `to`.
        let at = block.lower_bound(to).saturating_sub(1);
        Ok(Some((block, Position { number, at })))
    }
}
