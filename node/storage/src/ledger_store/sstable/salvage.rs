//! Reading of all that is intact in a damaged SSTable.

use std::fs::File;
use std::io::{self, Seek as _, SeekFrom};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use quorun_ledger::salvage::Gap;
use quorun_model::codec;

use super::block::Block;
use super::{MAGIC, RawPair, SsTable, Summary, TRAILER, parse_trailer};
use crate::error::NewerFormat;
use crate::ledger_store::frames::{self, FrameReader};

/// Upper bound of all keys.
const END: [u8; 1] = [u8::MAX];

/// Readable part of an SSTable.
#[derive(Default)]
pub(crate) struct Readable {
    pub(crate) pairs: Vec<RawPair>,
    pub(crate) gaps: Vec<Gap>,
}

impl Readable {
    /// Reads a file. Returns only errors that do not mean damage, such as missing permissions.
    pub(crate) fn of(path: &Path) -> io::Result<Self> {
        let mut readable = Self::default();
        let table = match SsTable::open(path, 0) {
            // No checksum covers the version, and the manifest's is known.
            Err(error) if NewerFormat::of(&error).is_some() => None,
            opened => unless_damaged(opened)?,
        };
        if let Some(table) = table {
            readable.read_by_index(&Arc::new(table))?;
        } else if unless_damaged(readable.read_in_order(path))?.is_none() {
            let last = readable.pairs.last();
            let from = last.map_or_else(Vec::new, |(key, _)| [key, &[0][..]].concat());
            readable.gaps.push(Gap::new((from, END.to_vec()), |_| true));
        }
        Ok(readable)
    }

    fn add(&mut self, block: &Block) {
        self.pairs
            .extend((0..block.pairs.len()).map(|at| block.pair(at)));
    }

    fn read_by_index(&mut self, table: &Arc<SsTable>) -> io::Result<()> {
        for (number, (first, _)) in table.index.iter().enumerate() {
            if let Some(block) = unless_damaged(table.read_block(number))? {
                self.add(&block);
                continue;
            }
            let end = table
                .index
                .get(number + 1)
                .map_or(&END[..], |(next, _)| next);
            let range = (first.to_vec(), end.to_vec());
            let table = table.clone();
            self.gaps
                .push(Gap::new(range, move |key| table.may_have(key)));
        }
        Ok(())
    }

    /// Reads the blocks without the index, until the trailer or the summary shows that none is left.
    fn read_in_order(&mut self, path: &Path) -> io::Result<()> {
        let mut file = File::open(path)?;
        let mut trailer = [0; TRAILER as usize];
        let trailer_at = file.metadata()?.len().saturating_sub(TRAILER);
        unless_damaged(file.read_exact_at(&mut trailer, trailer_at))?;
        let index_at = parse_trailer(&trailer);

        file.seek(SeekFrom::Start(MAGIC.len() as u64 + 1))?;
        while Some(file.stream_position()?) != index_at {
            let body = FrameReader(&file).read()?;
            let summary = codec::decode::<Summary>(&body);
            if summary.is_ok_and(|summary| summary.pairs == self.pairs.len() as u64) {
                break;
            }
            self.add(&Block::unpack(&body)?);
        }
        Ok(())
    }
}

fn unless_damaged<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result.map_err(frames::unreadable) {
        Err(error) if frames::is_damage(&error) => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
impl SsTable {
    /// Returns an offset within each block, the head, the summary, the filter and the trailer.
    pub(crate) fn offsets_of_parts(&self) -> Vec<u64> {
        let blocks = self.index.iter().map(|(_, at)| at + 10);
        let others = [
            0,
            8,
            self.index_at + 10,
            self.bytes - TRAILER - 1,
            self.bytes - 1,
        ];
        blocks.chain(others).collect()
    }
}
