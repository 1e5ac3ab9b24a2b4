//! The directory with the files, and what is in it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorun_metrics::Pace;
use quorun_model::{FileHash, FileTotals};
use tokio::sync::watch;
use tracing::warn;

use crate::blocking::blocking;
use crate::format::Checksums;
use crate::memory::Memory;
use crate::reader::Reader;
use crate::rescue::Rescued;

/// Prefix of the names of files that are being written or removed.
const TEMPORARY: &str = "tmp-";

/// Files on the disk of this node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct FileStore {
    pub(crate) inner: Arc<Inner>,
}

#[derive(Debug)]
pub(crate) struct Inner {
    directory: PathBuf,
    /// Space on the disk that must remain free, in bytes.
    keep_free: u64,
    /// Never locked during I/O, so that a stalled disk blocks only those who use it.
    files: Mutex<BTreeMap<FileHash, Entry>>,
    /// Held while a file gets or loses its name.
    naming: Mutex<()>,
    /// Number of the next temporary file.
    next: AtomicU64,
    /// Number of [`Kept`] guards.
    kept: AtomicU64,
    /// Reads and writes of the disk.
    pub(crate) operations: Pace,
    /// See [`FileStore::writes`].
    pub(crate) writes: AtomicU64,
    /// See [`FileStore::failure`].
    pub(crate) failure: watch::Sender<Option<String>>,
    pub(crate) rescued: Rescued,
    memory: Memory,
}

/// Keeps all files in the store until it is dropped.
#[derive(Debug)]
pub struct Kept(Arc<Inner>);

impl Drop for Kept {
    fn drop(&mut self) {
        self.0.kept.fetch_sub(1, Ordering::AcqRel);
    }
}

#[derive(Debug)]
struct Entry {
    size: u64,
    /// Time of the last upload, or of the start of this process.
    uploaded: Instant,
    /// Time of the last use.
    used: Instant,
    damaged: bool,
    /// True if the last attempt to open it has failed for lack of permission.
    forbidden: bool,
}

impl Entry {
    fn new(size: u64) -> Self {
        let now = Instant::now();
        Self {
            size,
            uploaded: now,
            used: now,
            damaged: false,
            forbidden: false,
        }
    }
}

impl FileStore {
    /// Opens the store in `directory`, which is created if it does not exist. Removes what interrupted
    /// uploads have left. Uploads fail if they would leave less than `keep_free` bytes of free space.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be read or written.
    pub fn open(directory: &Path, keep_free: u64) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        let mut files = BTreeMap::new();
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let name = entry.file_name();
            let name = name.to_string_lossy();
            if name.starts_with(TEMPORARY) {
                fs::remove_file(entry.path())?;
                continue;
            }
            let Ok(hash) = name.parse::<FileHash>() else {
                continue;
            };
            let Some(size) = Checksums::content_length(entry.metadata()?.len()) else {
                warn!(%hash, "a stored file was cut off");
                fs::remove_file(entry.path())?;
                continue;
            };
            files.insert(hash, Entry::new(size));
        }
        Ok(Self {
            inner: Arc::new(Inner {
                directory: directory.to_owned(),
                keep_free,
                files: Mutex::new(files),
                naming: Mutex::default(),
                next: AtomicU64::new(0),
                kept: AtomicU64::new(0),
                operations: Pace::default(),
                writes: AtomicU64::new(0),
                failure: watch::Sender::new(None),
                rescued: Rescued::new(),
                memory: Memory::new(),
            }),
        })
    }

    fn files(&self) -> MutexGuard<'_, BTreeMap<FileHash, Entry>> {
        let files = self.inner.files.lock();
        files.unwrap_or_else(PoisonError::into_inner)
    }

    fn naming(&self) -> MutexGuard<'_, ()> {
        self.inner
            .naming
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn path(&self, hash: FileHash) -> PathBuf {
        self.inner.directory.join(hash.to_string())
    }

    pub(crate) fn temporary(&self) -> PathBuf {
        let number = self.inner.next.fetch_add(1, Ordering::Relaxed);
        self.inner.directory.join(format!("{TEMPORARY}{number}"))
    }

    /// Returns whether an undamaged copy of the file is here.
    #[must_use]
    pub fn has(&self, hash: FileHash) -> bool {
        self.files().get(&hash).is_some_and(|file| !file.damaged)
    }

    /// Returns the undamaged file that was used least recently, except for `kept`, if all of them
    /// together have more than `most` bytes.
    #[must_use]
    pub fn surplus(&self, most: u64, kept: &BTreeSet<FileHash>) -> Option<FileHash> {
        if self.totals().bytes <= most {
            return None;
        }
        let files = self.files();
        let there = files.iter().filter(|(_, file)| !file.damaged);
        let removable = there.filter(|(hash, _)| !kept.contains(hash));
        removable
            .min_by_key(|(_, file)| file.used)
            .map(|(hash, _)| *hash)
    }

    /// Like [`has`](Self::has). If the file is here, it counts as uploaded now.
    #[must_use]
    pub fn renew(&self, hash: FileHash) -> bool {
        let mut files = self.files();
        let Some(file) = files.get_mut(&hash).filter(|file| !file.damaged) else {
            return false;
        };
        file.uploaded = Instant::now();
        file.used = file.uploaded;
        true
    }

    /// Returns whether a file is here, and was uploaded within the last `recent`.
    #[must_use]
    pub fn is_recent(&self, hash: FileHash, recent: Duration) -> bool {
        let files = self.files();
        let file = files.get(&hash);
        file.is_some_and(|file| file.uploaded.elapsed() < recent)
    }

    /// Returns the content of a file if it is in memory and the store still has the file, which is
    /// [renewed](Self::renew).
    #[must_use]
    pub fn in_memory(&self, hash: FileHash) -> Option<Bytes> {
        if !self.renew(hash) {
            return None;
        }
        self.inner.memory.get(hash)
    }

    /// Keeps the whole content that a reader has returned, for as long as there is room.
    pub fn keep_in_memory(&self, hash: FileHash, content: Bytes) {
        self.inner.memory.insert(hash, content);
    }

    /// Returns whether a file is in memory because the disk did not take it, and keeps it longer.
    #[must_use]
    pub fn is_rescued(&self, hash: FileHash) -> bool {
        self.inner.rescued.open(hash).is_some()
    }

    /// Returns the hashes of all files, sorted. Includes damaged ones.
    #[must_use]
    pub fn list(&self) -> Vec<FileHash> {
        self.files().keys().copied().collect()
    }

    /// Prevents the removal of files for as long as the guard exists.
    #[must_use]
    pub fn keep_all(&self) -> Kept {
        self.inner.kept.fetch_add(1, Ordering::AcqRel);
        Kept(Arc::clone(&self.inner))
    }

    /// Returns the number of undamaged files and the total size of their contents.
    #[must_use]
    pub fn totals(&self) -> FileTotals {
        let files = self.files();
        let mut totals = FileTotals::default();
        for file in files.values().filter(|file| !file.damaged) {
            totals.files += 1;
            totals.bytes += file.size;
        }
        totals
    }

    /// Returns the number of files that this process was not permitted to open when it last tried.
    #[must_use]
    pub fn count_forbidden(&self) -> u64 {
        self.files().values().filter(|file| file.forbidden).count() as u64
    }

    /// Opens a file. Returns `None` if it is not here, or was reported as damaged.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub async fn open_file(&self, hash: FileHash) -> io::Result<Option<Reader>> {
        if let Some(reader) = self.inner.rescued.open(hash) {
            return Ok(Some(reader));
        }
        match self.files().get_mut(&hash).filter(|file| !file.damaged) {
            Some(file) => file.used = Instant::now(),
            None => return Ok(None),
        }
        self.reader(hash).await
    }

    async fn reader(&self, hash: FileHash) -> io::Result<Option<Reader>> {
        let path = self.path(hash);
        let operations = self.inner.operations.clone();
        let store = self.clone();
        let opened = blocking(move || {
            let opened = Reader::open(&path, operations);
            // Without its directory, a file is not lost: both can come back.
            if opened.is_err() {
                store.check_directory()?;
            }
            opened
        });
        let opened = opened.await;
        if let Some(file) = self.files().get_mut(&hash) {
            let kind = opened.as_ref().err().map(io::Error::kind);
            file.forbidden = kind == Some(io::ErrorKind::PermissionDenied);
        }
        match opened {
            Ok(reader) => Ok(Some(reader)),
            // It was removed a moment ago.
            Err(error) if error.kind() == io::ErrorKind::NotFound && !self.has(hash) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads a whole file from the disk, if it is here and was not reported as damaged. Awaits
    /// `pace` with the length of each piece. This does not count as a use of the file.
    ///
    /// # Errors
    /// Returns an error if the file is damaged.
    pub async fn check<F: Future<Output = ()>>(
        &self,
        hash: FileHash,
        pace: impl Fn(usize) -> F,
    ) -> io::Result<()> {
        if !self.has(hash) {
            return Ok(());
        }
        let Some(reader) = self.reader(hash).await? else {
            return Ok(());
        };

        reader.evict().await?;
        let mut offset = 0;
        while offset < reader.length() {
            let length = reader.read(offset).await?.len();
            offset += length as u64;
            pace(length).await;
        }
        reader.evict().await
    }

    /// Records that a file could not be read. Until another upload replaces it, it counts as
    /// missing.
    pub fn report_damage(&self, hash: FileHash, error: &io::Error) {
        if let Some(file) = self.files().get_mut(&hash) {
            warn!(%hash, %error, "a stored file is damaged");
            file.damaged = true;
        }
    }

    /// Removes a file unless it was uploaded within the last `recent`, or all files are kept. Returns
    /// whether the file is gone.
    ///
    /// # Errors
    /// Returns an error if the disk has failed.
    pub async fn remove(&self, hash: FileHash, recent: Duration) -> io::Result<bool> {
        let store = self.clone();
        let removed = blocking(move || {
            let path = store.temporary();
            {
                let _naming = store.naming();
                let mut files = store.files();
                let Some(file) = files.get(&hash) else {
                    return Ok(true);
                };
                let kept = store.inner.kept.load(Ordering::Acquire) > 0;
                if kept || file.uploaded.elapsed() < recent {
                    return Ok(false);
                }
                let entry = files.remove_entry(&hash);
                drop(files);
                store.inner.memory.remove(hash);

                // Renaming is fast. An upload of the same file can follow at once.
                fs::rename(store.path(hash), &path).inspect_err(|_| store.files().extend(entry))?;
            }
            fs::remove_file(&path)?;
            Ok(true)
        });
        removed.await
    }

    /// Gives a complete file its name, which lasts once the directory is synced. Blocks the thread.
    pub(crate) fn name(&self, path: &Path, hash: FileHash, size: u64) -> io::Result<()> {
        let _naming = self.naming();
        fs::rename(path, self.path(hash))?;
        self.files().insert(hash, Entry::new(size));
        Ok(())
    }

    /// Syncs the names of the files. Blocks the thread.
    pub(crate) fn sync_directory(&self) -> io::Result<()> {
        File::open(&self.inner.directory)?.sync_all()
    }

    /// Returns an error, and records it as a failure, if the directory is gone. Blocks the thread.
    fn check_directory(&self) -> io::Result<()> {
        if self.inner.directory.is_dir() {
            return Ok(());
        }
        let what = format!("the directory {} is gone", self.inner.directory.display());
        self.observed(|| Err(io::Error::other(what)))
    }

    /// Returns an error if the disk has too little free space. Blocks the thread.
    pub(crate) fn check_free_space(&self) -> io::Result<()> {
        self.check_directory()?;
        let disk = rustix::fs::statvfs(&self.inner.directory)?;
        if disk.f_bavail.saturating_mul(disk.f_frsize) < self.inner.keep_free {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }
}

/// Takes over the files of another store, which is not open, into a new directory. They share the space
/// on the disk if both directories are on one file system. Blocks the thread.
///
/// # Errors
/// Returns an error if a file can neither be linked nor copied.
pub fn link_files(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    let entries = match fs::read_dir(from) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name();
        if name.to_string_lossy().parse::<FileHash>().is_err() {
            continue;
        }
        let (from, to) = (entry.path(), to.join(name));
        if fs::hard_link(&from, &to).is_err() {
            fs::copy(&from, &to)?;
            File::open(&to)?.sync_all()?;
        }
    }
    File::open(to)?.sync_all()
}
