//! Writing of a new file. It appears in the store only when it is complete and on disk.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::mem;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use bytes::Bytes;
use quorun_model::FileHash;
use rustix::fs::{MemfdFlags, memfd_create};
use sha2::{Digest as _, Sha256};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinHandle;

use crate::blocking::{blocking, joined};
use crate::format::Summing;
use crate::reader::Reader;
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

    /// Completes the file. Once this returns, the file is on disk or rescued. Returns its hash and
    /// its size.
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
    /// True if the content moves to memory when the disk fails.
    may_rescue: bool,
    /// Room of the content, once it is in memory.
    memory: Option<OwnedSemaphorePermit>,
}

impl std::fmt::Debug for Writer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} with {} bytes", self.path.display(), self.length)
    }
}

fn memory_file() -> io::Result<File> {
    Ok(memfd_create("quorun-rescued", MemfdFlags::CLOEXEC)?.into())
}

impl Writer {
    fn create(store: FileStore, may_rescue: bool) -> io::Result<Self> {
        let path = store.temporary();
        let created = store
            .check_free_space()
            .and_then(|()| store.observed(|| File::create_new(&path)));
        let (file, memory) = match created {
            Ok(file) => (file, None),
            Err(_) if may_rescue => (memory_file()?, Some(store.inner.rescued.reserve(0)?)),
            Err(error) => return Err(error),
        };
        Ok(Self {
            file,
            store,
            path,
            hash: Sha256::new(),
            sums: Summing::default(),
            length: 0,
            unsynced: 0,
            may_rescue,
            memory,
        })
    }

    /// Performs a step on the disk, unless the content is in memory. It moves there if the step
    /// fails and that is allowed.
    fn on_disk(&mut self, step: impl FnOnce(&Self) -> io::Result<()>) -> io::Result<()> {
        if self.memory.is_some() {
            return Ok(());
        }
        match step(self) {
            Err(error) if self.may_rescue => self.move_to_memory().map_err(|_| error),
            result => result,
        }
    }

    /// Reads the content back from the disk. If that returns other bytes, the checksums show it.
    fn move_to_memory(&mut self) -> io::Result<()> {
        let room = self.store.inner.rescued.reserve(self.length)?;
        let mut file = memory_file()?;
        // All writes name their offset, so the position is still 0.
        io::copy(&mut (&self.file).take(self.length), &mut file)?;
        self.file = file;
        self.memory = Some(room);
        Ok(())
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.on_disk(|this| {
            this.store
                .observed(|| this.file.write_all_at(bytes, this.length))
        })?;
        if let Some(room) = &mut self.memory {
            room.merge(self.store.inner.rescued.reserve(bytes.len() as u64)?);
            self.file.write_all_at(bytes, self.length)?;
        }
        self.length += bytes.len() as u64;
        Ok(())
    }

    fn write(&mut self, piece: &[Bytes]) -> io::Result<()> {
        self.on_disk(|this| this.store.check_free_space())?;
        for content in piece {
            self.append(content)?;
            self.hash.update(content);
            self.sums.update(content);
            self.unsynced += content.len();
        }
        if self.unsynced >= SYNC {
            self.on_disk(|this| this.store.observed(|| this.file.sync_data()))?;
            self.unsynced = 0;
        }
        Ok(())
    }

    fn finish(mut self, expected: Option<FileHash>) -> Result<(FileHash, u64), UploadError> {
        let hash = FileHash::new(mem::take(&mut self.hash).finalize().into());
        if expected.is_some_and(|expected| expected != hash) {
            return Err(UploadError::WrongHash(hash));
        }
        let size = self.length;
        let sums = mem::take(&mut self.sums).finish();
        self.append(&sums)?;

        self.on_disk(|this| {
            this.store.observed(|| {
                this.file.sync_all()?;
                this.store.name(&this.path, hash, size)?;
                this.store.sync_directory()
            })
        })?;
        if let Some(room) = self.memory.take() {
            let reader = Reader::of(self.file.try_clone()?, self.store.inner.operations.clone())?;
            self.store.inner.rescued.add(hash, reader, room);
        }
        Ok((hash, size))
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
        self.begin_upload(false).await
    }

    /// Like [`upload`](Self::upload), but the file is [rescued](Self::is_rescued) if the disk is
    /// full or fails.
    ///
    /// # Errors
    /// Returns an error if the memory has no room either.
    pub async fn upload_or_rescue(&self) -> Result<Upload, UploadError> {
        self.begin_upload(true).await
    }

    async fn begin_upload(&self, may_rescue: bool) -> Result<Upload, UploadError> {
        let store = self.clone();
        let writer = blocking(move || Writer::create(store, may_rescue)).await?;
        Ok(Upload::new(writer))
    }
}
