//! Writing of a new file. It appears in the store only when it is complete and on disk.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::mem;
use std::path::PathBuf;

use bytes::Bytes;
use quorun_ledger::FileHash;
use sha2::{Digest as _, Sha256};
use tokio::task::JoinHandle;

use crate::blocking::{blocking, joined};
use crate::format::Summing;
use crate::store::FileStore;

/// Number of bytes that are written at a time. An upload has two such pieces in memory.
const PIECE: usize = 128 << 10;
/// Number of bytes after which the file is synced. A single sync at the end would delay those of the
/// log for seconds.
const SYNC: usize = 16 << 20;

/// Reason why a file was not stored.
#[derive(Debug, thiserror::Error)]
pub enum UploadError {
    /// The content has another hash than expected.
    #[error("the content has the SHA-256 {0}")]
    WrongHash(FileHash),
    /// The disk has too little free space.
    #[error("the disk has too little free space")]
    Full,
    /// The disk has failed.
    #[error("write the file: {0}")]
    Io(io::Error),
}

impl From<io::Error> for UploadError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::Full,
            _ => Self::Io(error),
        }
    }
}

/// A file that is being written. Dropping it discards what was written.
#[derive(Debug)]
pub struct Upload {
    /// `None` while `writing` has it.
    writer: Option<Writer>,
    /// The piece that is being written, while the next one arrives.
    writing: Option<JoinHandle<io::Result<Writer>>>,
    next: Vec<Bytes>,
    /// Memory that `next` takes, in bytes.
    size: usize,
}

impl Upload {
    pub(crate) const fn new(writer: Writer) -> Self {
        Self {
            writer: Some(writer),
            writing: None,
            next: Vec::new(),
            size: 0,
        }
    }

    /// Appends content.
    ///
    /// # Errors
    /// Returns an error if earlier content could not be written.
    pub async fn write(&mut self, content: Bytes) -> Result<(), UploadError> {
        // Content may arrive byte by byte.
        self.size += content.len() + size_of::<Bytes>();
        self.next.push(content);
        if self.size >= PIECE {
            let mut writer = self.writer().await?;
            let piece = mem::take(&mut self.next);
            self.size = 0;
            self.writing = Some(tokio::task::spawn_blocking(move || {
                writer.write(&piece)?;
                Ok(writer)
            }));
        }
        Ok(())
    }

    async fn writer(&mut self) -> io::Result<Writer> {
        if let Some(writing) = &mut self.writing {
            let written = joined(writing.await);
            self.writing = None;
            self.writer = Some(written?);
        }
        self.writer
            .take()
            .ok_or_else(|| io::Error::other("an earlier write has failed"))
    }

    /// Completes the file. Once this returns, the file is on disk. Returns its hash and its size.
    ///
    /// # Errors
    /// Returns an error if the content has another hash than `expected`, or if it could not be
    /// written.
    pub async fn finish(
        mut self,
        expected: Option<FileHash>,
    ) -> Result<(FileHash, u64), UploadError> {
        let mut writer = self.writer().await?;
        let piece = mem::take(&mut self.next);
        let finished = blocking(move || {
            writer.write(&piece)?;
            Ok(writer.finish(expected))
        });
        finished.await?
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        // It takes a while to remove a large file.
        if let Some(writer) = self.writer.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn_blocking(move || drop(writer));
        }
    }
}

/// The file behind an [`Upload`]. Its functions block the thread.
pub struct Writer {
    store: FileStore,
    path: PathBuf,
    file: File,
    hash: Sha256,
    sums: Summing,
    length: u64,
    unsynced: usize,
}

impl std::fmt::Debug for Writer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} with {} bytes", self.path.display(), self.length)
    }
}

impl Writer {
    pub(crate) fn create(store: FileStore, path: PathBuf) -> io::Result<Self> {
        store.check_free_space()?;
        Ok(Self {
            file: File::create_new(&path)?,
            store,
            path,
            hash: Sha256::new(),
            sums: Summing::default(),
            length: 0,
            unsynced: 0,
        })
    }

    fn write(&mut self, piece: &[Bytes]) -> io::Result<()> {
        self.store.check_free_space()?;
        for content in piece {
            self.file.write_all(content)?;
            self.hash.update(content);
            self.sums.update(content);
            self.length += content.len() as u64;
            self.unsynced += content.len();
        }
        if self.unsynced >= SYNC {
            self.file.sync_data()?;
            self.unsynced = 0;
        }
        Ok(())
    }

    fn finish(mut self, expected: Option<FileHash>) -> Result<(FileHash, u64), UploadError> {
        let hash = FileHash::new(mem::take(&mut self.hash).finalize().into());
        if expected.is_some_and(|expected| expected != hash) {
            return Err(UploadError::WrongHash(hash));
        }
        self.file.write_all(&mem::take(&mut self.sums).finish())?;
        self.file.sync_all()?;
        self.store.adopt(&self.path, hash, self.length)?;
        Ok((hash, self.length))
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        // A complete file has another name by now.
        let _ = fs::remove_file(&self.path);
    }
}

impl FileStore {
    /// Begins to write a new file.
    ///
    /// # Errors
    /// Returns an error if the disk is full or has failed.
    pub async fn upload(&self) -> Result<Upload, UploadError> {
        let (store, path) = (self.clone(), self.temporary());
        let writer = blocking(move || Writer::create(store, path)).await?;
        Ok(Upload::new(writer))
    }
}
