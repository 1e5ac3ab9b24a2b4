//! Writing of SSTables.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use super::filter::BloomFilter;
use super::{END_MAGIC, MAGIC, SsTable, Summary, TRAILER, VERSION};
use crate::files;
use crate::ledger_store::frames::{self, FRAME, FrameWriter, put};

/// Number of bytes after which written data is synced. A single sync at the end would keep the
/// disk, and with it the Raft log, busy for long.
const SYNC_AFTER: u64 = 2 << 20;
/// Uncompressed size at which a block is written, in bytes.
const BLOCK: usize = 16 * 1024;

/// Temporary file of an SSTable that is being written. Dropping it removes the file, unless it has
/// been renamed.
struct TemporaryFile(PathBuf);

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        match fs::remove_file(&self.0) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(%error, path = %self.0.display(), "a half-written run stays until the next start");
            }
            _ => {} // it has got its name, or is gone
        }
    }
}

/// Writes an SSTable to a temporary file, and renames it once it is on disk.
pub(crate) struct SsTableWriter {
    path: PathBuf,
    temporary: TemporaryFile,
    frames: FrameWriter<BufWriter<File>>,
    /// Offset of the next frame.
    at: u64,
    synced: u64,
    block: Vec<u8>,
    first: Vec<u8>,
    last: Vec<u8>,
    index: Vec<(Box<[u8]>, u64)>,
    /// Hashes of the keys, for the filter.
    hashes: Vec<u64>,
    size: u64,
}

impl SsTableWriter {
    /// Begins an SSTable.
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        let temporary = TemporaryFile(path.with_extension("building"));
        let mut file = BufWriter::new(File::create(&temporary.0)?);
        file.write_all(MAGIC)?;
        file.write_all(&[VERSION])?;
        Ok(Self {
            path: path.to_owned(),
            temporary,
            frames: FrameWriter(file),
            at: MAGIC.len() as u64 + 1,
            synced: 0,
            block: Vec::with_capacity(BLOCK + BLOCK / 2),
            first: Vec::new(),
            last: Vec::new(),
            index: Vec::new(),
            hashes: Vec::new(),
            size: 0,
        })
    }

    /// Adds the next pair. Keys must be added in ascending order.
    pub(crate) fn add(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        if self.block.is_empty() {
            self.first = key.to_vec();
        }
        key.clone_into(&mut self.last);
        put(&mut self.block, key);
        put(&mut self.block, value);
        self.hashes.push(BloomFilter::hash(key));
        self.size += (key.len() + value.len()) as u64;
        if self.block.len() >= BLOCK {
            self.end_block()?;
        }
        Ok(())
    }

    fn frame(&mut self, body: &[u8]) -> io::Result<()> {
        self.frames.write(body)?;
        self.at += frames::length(body);
        Ok(())
    }

    fn end_block(&mut self) -> io::Result<()> {
        let body = lz4_flex::block::compress_prepend_size(&self.block);
        self.block.clear();
        let first = std::mem::take(&mut self.first).into_boxed_slice();
        self.index.push((first, self.at));
        self.frame(&body)?;
        if self.at - self.synced >= SYNC_AFTER {
            self.synced = self.at;
            self.frames.0.flush()?;
            self.frames.0.get_ref().sync_data()?;
        }
        Ok(())
    }

    /// Returns the uncompressed size of the pairs added so far, in bytes.
    pub(crate) const fn size(&self) -> u64 {
        self.size
    }

    /// Returns the length of the file so far, in bytes.
    pub(crate) const fn bytes(&self) -> u64 {
        self.at
    }

    /// Completes the SSTable, and returns when it is on disk under its final name. `hidden` is the
    /// approximate size of what its tombstones hide, in bytes.
    ///
    /// Returns `None`, and leaves no file, if no pair was added.
    pub(crate) fn finish(mut self, number: u64, hidden: u64) -> io::Result<Option<SsTable>> {
        if !self.block.is_empty() {
            self.end_block()?;
        }
        if self.index.is_empty() {
            return Ok(None);
        }
        let index_at = self.at;
        let filter = BloomFilter::of_hashes(&self.hashes);
        let summary = Summary {
            pairs: self.hashes.len() as u64,
            size: self.size,
            hidden,
            blocks: self.index.len() as u64,
            filter: filter.0.len() as u64,
        };
        self.frame(&quorun_model::codec::encode(&summary))?;
        let mut body = Vec::new();
        let index = std::mem::take(&mut self.index);
        for (first, at) in &index {
            put(&mut body, first);
            body.extend_from_slice(&at.to_be_bytes());
            if body.len() >= FRAME {
                self.frame(&std::mem::take(&mut body))?;
            }
        }
        if !body.is_empty() {
            self.frame(&body)?;
        }
        for piece in filter.0.chunks(FRAME) {
            self.frame(piece)?;
        }
        let mut trailer = index_at.to_be_bytes().to_vec();
        trailer.extend_from_slice(END_MAGIC);
        let crc = crc32fast::hash(&trailer);
        trailer.extend_from_slice(&crc.to_be_bytes());
        self.frames.0.write_all(&trailer)?;
        let file = self.frames.0.into_inner();
        let file = file.map_err(io::IntoInnerError::into_error)?;
        file.sync_all()?;
        fs::rename(&self.temporary.0, &self.path)?;
        files::sync_parent(&self.path)?;
        Ok(Some(SsTable {
            number,
            file: File::open(&self.path)?,
            bytes: self.at + TRAILER,
            path: self.path,
            index,
            index_at,
            last_key: Some(self.last),
            filter,
            summary,
        }))
    }
}
