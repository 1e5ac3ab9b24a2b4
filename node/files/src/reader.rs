//! Reading of a file, any part of it verified by the checksums of its blocks.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorun_metrics::Pace;
use rustix::fs::{Advice, fadvise};

use crate::blocking::blocking;
use crate::format::{BLOCK, Checksums};

/// Number of blocks that are read at a time.
const BLOCKS: usize = 4;

/// An open file. It stays readable when the store removes or replaces the file. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Reader {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    file: File,
    length: u64,
    sums: Checksums,
    /// Record in which a read that hangs is seen.
    operations: Pace,
}

/// Creates the error for content that is not what was written.
fn damaged(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}

impl Reader {
    /// Opens a file. Blocks the thread.
    pub(crate) fn open(path: &Path, operations: Pace) -> io::Result<Self> {
        let _operation = operations.begin();
        Self::of(File::open(path)?, operations)
    }

    /// Reads the checksums of an open file. Blocks the thread.
    pub(crate) fn of(file: File, operations: Pace) -> io::Result<Self> {
        let whole = file.metadata()?.len();
        let length = Checksums::content_length(whole).ok_or_else(|| damaged("it is too short"))?;
        let end = usize::try_from(whole - length).map_err(io::Error::other)?;
        let mut end = vec![0; end];
        file.read_exact_at(&mut end, length)?;
        let sums = Checksums::decode(end).ok_or_else(|| damaged("its checksums are damaged"))?;
        let inner = Inner {
            file,
            length,
            sums,
            operations,
        };
        Ok(Self {
            inner: Arc::new(inner),
        })
    }

    /// Returns the length of the content in bytes.
    #[must_use]
    pub fn length(&self) -> u64 {
        self.inner.length
    }

    /// Reads from `offset` on, up to 256 KiB. Returns nothing only at the end.
    ///
    /// # Errors
    /// Returns an error if the disk cannot read the bytes, or if they are damaged.
    pub async fn read(&self, offset: u64) -> io::Result<Bytes> {
        let inner = Arc::clone(&self.inner);
        blocking(move || inner.read(offset)).await
    }

    /// Drops the file from the kernel's cache, so that the next read goes to the disk.
    pub(crate) async fn evict(&self) -> io::Result<()> {
        let inner = Arc::clone(&self.inner);
        blocking(move || Ok(fadvise(&inner.file, 0, None, Advice::DontNeed)?)).await
    }
}

impl Inner {
    fn read(&self, offset: u64) -> io::Result<Bytes> {
        let Some(left) = self.length.checked_sub(offset).filter(|left| *left > 0) else {
            return Ok(Bytes::new());
        };
        let within = offset % BLOCK as u64;
        let start = offset - within;
        let length = (left + within).min((BLOCKS * BLOCK) as u64);
        let mut content = vec![0; usize::try_from(length).map_err(io::Error::other)?];
        let _operation = self.operations.begin();
        self.file.read_exact_at(&mut content, start)?;
        let first = usize::try_from(start / BLOCK as u64).map_err(io::Error::other)?;
        for (n, block) in content.chunks(BLOCK).enumerate() {
            if !self.sums.is_right(first + n, block) {
                let place = start + (n * BLOCK) as u64;
                return Err(damaged(format!("the block at byte {place} is damaged")));
            }
        }
        Ok(Bytes::from(content).slice(usize::try_from(within).map_err(io::Error::other)?..))
    }
}
