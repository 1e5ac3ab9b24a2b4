//! Bloom filter of an SSTable.

use xxhash_rust::xxh3::xxh3_64;

/// Bits of the filter per key. With [`PROBES`] probes, 1 in 120 lookups of an absent key reads a
/// block unnecessarily.
const BITS_PER_KEY: usize = 10;
const PROBES: u64 = 7;

/// Bloom filter (Bloom, 1970). Reports that a key is absent, or that it may be present.
#[derive(Debug)]
pub(super) struct BloomFilter(pub(super) Vec<u8>);

impl BloomFilter {
    /// Returns the hash by which a filter knows a key.
    pub(super) fn hash(key: &[u8]) -> u64 {
        xxh3_64(key)
    }

    /// Creates the filter of the keys with these hashes.
    pub(super) fn of_hashes(hashes: &[u64]) -> Self {
        let bytes = (hashes.len().max(1) * BITS_PER_KEY).div_ceil(8);
        let mut filter = Self(vec![0; bytes]);
        for hash in hashes {
            for (byte, bit) in filter.bits(*hash) {
                filter.0[byte] |= bit;
            }
        }
        filter
    }

    /// Returns the byte and the bit mask of each probe. All probes derive from two hashes (Kirsch
    /// and Mitzenmacher, 2006).
    fn bits(&self, hash: u64) -> impl Iterator<Item = (usize, u8)> + use<> {
        let (first, second) = (hash & 0xffff_ffff, (hash >> 32) | 1);
        let bits = self.0.len() as u64 * 8;
        (0..PROBES).map(move |probe| {
            let bit = first.wrapping_add(probe.wrapping_mul(second)) % bits;
            (usize::try_from(bit / 8).unwrap_or(0), 1 << (bit % 8))
        })
    }

    pub(super) fn may_have(&self, key: &[u8]) -> bool {
        !self.0.is_empty()
            && self
                .bits(Self::hash(key))
                .all(|(byte, bit)| self.0[byte] & bit != 0)
    }
}
