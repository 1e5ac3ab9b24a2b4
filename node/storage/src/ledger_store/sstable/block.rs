//! Blocks of an SSTable in memory, and their cache.

use std::io;
use std::sync::Arc;

use super::{MAX_BLOCK, RawPair};
use crate::ledger_store::frames::{invalid, take};

/// Cache of recently read blocks, by the number of the SSTable and the number of the block.
pub(crate) type BlockCache = quick_cache::sync::Cache<(u64, usize), Arc<Block>>;

/// Capacity of the block cache, in blocks.
const CACHED_BLOCKS: usize = 256;

pub(crate) fn block_cache() -> Arc<BlockCache> {
    Arc::new(BlockCache::new(CACHED_BLOCKS))
}

/// An uncompressed block.
#[derive(Debug)]
pub(crate) struct Block {
    data: Vec<u8>,
    /// Start of the key, end of the key and end of the value of each pair, as offsets into `data`.
    pub(super) pairs: Vec<(u32, u32, u32)>,
}

impl Block {
    /// Decompresses the body of a frame.
    pub(super) fn unpack(body: &[u8]) -> io::Result<Self> {
        let wrong = |error: lz4_flex::block::DecompressError| invalid(&error.to_string());
        let (size, packed) = lz4_flex::block::uncompressed_size(body).map_err(wrong)?;
        if size as u64 > MAX_BLOCK {
            return Err(invalid("it is too large"));
        }
        let block = Self::parse(lz4_flex::block::decompress(packed, size).map_err(wrong)?)?;
        if block.pairs.is_empty() {
            return Err(invalid("it is empty"));
        }
        Ok(block)
    }

    fn parse(data: Vec<u8>) -> io::Result<Self> {
        let mut pairs = Vec::new();
        let mut rest = data.as_slice();
        let at = |rest: &[u8]| u32::try_from(data.len() - rest.len()).unwrap_or(u32::MAX);
        while !rest.is_empty() {
            let begin = at(rest) + 4;
            take(&mut rest)?;
            let key_end = at(rest);
            take(&mut rest)?;
            pairs.push((begin, key_end, at(rest)));
        }
        Ok(Self { data, pairs })
    }

    pub(super) fn key(&self, at: usize) -> &[u8] {
        let (begin, end, _) = self.pairs[at];
        &self.data[begin as usize..end as usize]
    }

    pub(super) fn value(&self, at: usize) -> &[u8] {
        let (_, begin, end) = self.pairs[at];
        // The length of the value is between the key and the value.
        &self.data[begin as usize + 4..end as usize]
    }

    pub(super) fn pair(&self, at: usize) -> RawPair {
        (self.key(at).into(), self.value(at).into())
    }

    /// Returns the position of the first pair whose key is `key` or greater.
    pub(super) fn lower_bound(&self, key: &[u8]) -> usize {
        let (mut low, mut high) = (0, self.pairs.len());
        while low < high {
            let middle = low.midpoint(high);
            if self.key(middle) < key {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }
}
