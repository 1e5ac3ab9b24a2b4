//! A database that can be synced to disk: sled, or in a simulation an image in memory.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::io::Errno;
use sled::IVec;

use crate::files;
use crate::room::is_full;
#[cfg(feature = "simulation")]
use crate::simulation::disk as simulated;

/// Size of sled's cache in bytes.
const CACHE: u64 = 16 << 20;
/// Size of sled's segments, in bytes. sled frees space in whole segments. It puts values larger
/// than a quarter of a segment into separate files, which it never syncs.
const SEGMENT: usize = 2 << 20;
/// Interval at which sled flushes and collects garbage on its own, in milliseconds.
const FLUSH_EVERY: u64 = 500;
/// Maximum time to wait for the lock of a database that was closed a moment ago.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);

/// An open database. Cheap to clone.
#[derive(Clone)]
pub(super) struct Disk(Arc<dyn Database>);

impl fmt::Debug for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Disk").finish_non_exhaustive()
    }
}

/// New value of a key; `None` removes the key.
type Write = (IVec, Option<IVec>);

/// Iterator over pairs in the order of their keys, from either end.
pub(super) type Pairs<'a> = Box<dyn DoubleEndedIterator<Item = io::Result<(IVec, IVec)>> + 'a>;

trait Database: Send + Sync {
    fn get(&self, key: &[u8]) -> io::Result<Option<IVec>>;
    fn scan_prefix(&self, prefix: &[u8]) -> Pairs<'_>;
    fn apply_batch(&self, writes: Vec<Write>) -> io::Result<()>;
    fn apply_in_order(&self, writes: Vec<Write>) -> io::Result<()>;
    fn sync(&self) -> io::Result<()>;

    /// Returns the error of the write after which the database has stopped, if there is one.
    fn check(&self) -> io::Result<()> {
        Ok(())
    }
}

struct Sled {
    db: sled::Db,
    /// sled's own file, which is needed to sync it.
    file: File,
    /// Dropped after `db`.
    _watchdog: Watchdog,
}

impl Drop for Sled {
    fn drop(&mut self) {
        // sled flushes when it is dropped, but then no watchdog can wake it. An error is no loss:
        // what has to be on disk was synced.
        let _ = self.db.flush();
    }
}

/// Thread that wakes those who wait for a write of sled that has failed.
///
/// sled writes a buffer on another thread. If the buffer was still in use when it became due, that
/// thread records a failure without telling anybody. The next flush finds the failure and does.
///
/// The thread has the last reference to the database. So it also takes sled's panic if the last
/// sync fails.
struct Watchdog(Option<(mpsc::Sender<()>, JoinHandle<()>)>);

impl Watchdog {
    fn start(db: sled::Db) -> io::Result<Self> {
        let (stop, stopped) = mpsc::channel();
        let watch = move || {
            let interval = Duration::from_millis(FLUSH_EVERY);
            while stopped.recv_timeout(interval) == Err(mpsc::RecvTimeoutError::Timeout) {
                if db.context.global_error().is_err() {
                    let _ = db.flush();
                }
            }
        };
        let thread = thread::Builder::new().name("log-watchdog".to_owned());
        Ok(Self(Some((stop, thread.spawn(watch)?))))
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

impl Database for Sled {
    fn get(&self, key: &[u8]) -> io::Result<Option<IVec>> {
        self.db.get(key).map_err(to_io)
    }

    fn scan_prefix(&self, prefix: &[u8]) -> Pairs<'_> {
        Box::new(self.db.scan_prefix(prefix).map(|pair| pair.map_err(to_io)))
    }

    fn apply_batch(&self, writes: Vec<Write>) -> io::Result<()> {
        let mut batch = sled::Batch::default();
        for (key, value) in writes {
            match value {
                Some(value) => batch.insert(key, value),
                None => batch.remove(key),
            }
        }
        self.db.apply_batch(batch).map_err(to_io)
    }

    fn apply_in_order(&self, writes: Vec<Write>) -> io::Result<()> {
        for (key, value) in writes {
            match value {
                Some(value) => self.db.insert(key, value),
                None => self.db.remove(key),
            }
            .map_err(to_io)?;
        }
        Ok(())
    }

    /// On Linux, sled's own flush does not wait for the drive, because it calls `sync_file_range`.
    /// Therefore the file is synced as well.
    fn sync(&self) -> io::Result<()> {
        self.db.flush().map_err(to_io)?;
        self.file.sync_data()
    }

    fn check(&self) -> io::Result<()> {
        self.db.context.global_error().map_err(to_io)
    }
}

#[cfg(feature = "simulation")]
impl Database for simulated::Image {
    fn get(&self, key: &[u8]) -> io::Result<Option<IVec>> {
        Ok(self.get(key))
    }

    fn scan_prefix(&self, prefix: &[u8]) -> Pairs<'_> {
        Box::new(self.scan_prefix(prefix).map(Ok))
    }

    fn apply_batch(&self, writes: Vec<Write>) -> io::Result<()> {
        self.write(writes);
        Ok(())
    }

    fn apply_in_order(&self, writes: Vec<Write>) -> io::Result<()> {
        for write in writes {
            self.write(vec![write]);
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.sync();
        Ok(())
    }
}

impl Disk {
    /// Opens or creates the database in a directory.
    ///
    /// Returns an error of kind [`WouldBlock`](io::ErrorKind::WouldBlock) if another process has it
    /// open.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let unfinished = path.with_extension("creating");
        if unfinished.try_exists()? && path.try_exists()? {
            fs::remove_dir_all(path)?;
        }
        let fresh = !path.try_exists()?;
        #[cfg(feature = "simulation")]
        if let Some(image) = simulated::open(path, fresh) {
            fs::create_dir_all(path)?;
            return Ok(Self(Arc::new(image)));
        }
        if fresh {
            // sled does not sync the files that it creates, and cannot open a partially created
            // database. The marker `unfinished` exists until everything is on disk. If the next
            // start finds it, the directory is created again.
            if let Some(parent) = path.parent() {
                fs::create_dir_all(parent)?;
            }
            File::create(&unfinished)?.sync_all()?;
            files::sync_parent(&unfinished)?;
            fs::create_dir(path)?;
        }
        adopt_successor(path)?;
        // A killed process may have left writes that are not on disk, and the page table that sled
        // writes now will point to them.
        if path.join("db").try_exists()? {
            drop_cache(path)?;
        }
        settle_page_tables(path)?;
        let deadline = Instant::now() + LOCK_TIMEOUT;
        let db = loop {
            match open_sled(path) {
                Err(error) if is_locked(&error) && Instant::now() < deadline => {
                    thread::sleep(Duration::from_millis(20));
                }
                Err(error) if is_locked(&error) => {
                    return Err(io::Error::new(
                        io::ErrorKind::WouldBlock,
                        "another process has it open",
                    ));
                }
                other => break other?,
            }
        };
        let sled = Sled {
            file: File::open(path.join("db"))?,
            _watchdog: Watchdog::start(db.clone())?,
            db,
        };
        // sled has renamed a new page table into place, and erased segments that only the old one
        // needs. If a power failure brought that back, sled would discard the database.
        files::sync_dir(path)?;
        let disk = Self(Arc::new(sled));
        if fresh {
            disk.sync()?;
            for entry in fs::read_dir(path)? {
                File::open(entry?.path())?.sync_all()?;
            }
            files::sync_dir(path)?;
            files::sync_parent(path)?;
            fs::remove_file(&unfinished)?;
            files::sync_parent(path)?;
        }
        Ok(disk)
    }

    /// Creates an empty database that is to replace the one in a directory.
    pub(super) fn create_successor(path: &Path) -> io::Result<Self> {
        // A directory that is gone for the moment must not be made anew.
        fs::metadata(path.join("db"))?;
        remove_draft(path)?;
        Self::open(&draft(path))
    }

    /// Returns the value of a key.
    pub(super) fn get(&self, key: &[u8]) -> io::Result<Option<IVec>> {
        self.0.get(key)
    }

    /// Iterates over the pairs with a key prefix.
    pub(super) fn scan_prefix(&self, prefix: &[u8]) -> Pairs<'_> {
        self.0.scan_prefix(prefix)
    }

    /// Writes a batch atomically: after a crash, all of it is present or nothing.
    pub(super) fn apply_batch(&self, batch: Batch) -> io::Result<()> {
        self.0.apply_batch(batch.writes)
    }

    /// Writes the changes of a batch one by one, in order. After a crash, only the first ones may
    /// be present. This is cheaper than [`apply_batch`](Self::apply_batch), for which sled makes an
    /// additional write.
    pub(super) fn apply_in_order(&self, batch: Batch) -> io::Result<()> {
        self.0.apply_in_order(batch.writes)
    }

    /// Returns when all writes before this call are on disk.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.0.sync()
    }

    /// Returns an error if the database has stopped for lack of room. It must be opened again then,
    /// and what was read from it may be incomplete.
    pub(super) fn check_room(&self) -> io::Result<()> {
        match self.0.check() {
            Err(error) if is_full(&error) => Err(error),
            _ => Ok(()),
        }
    }
}

/// Changes that are written together.
#[derive(Debug, Default)]
pub(super) struct Batch {
    writes: Vec<Write>,
}

impl Batch {
    pub(super) fn insert(&mut self, key: impl Into<IVec>, value: impl Into<IVec>) {
        self.writes.push((key.into(), Some(value.into())));
    }

    pub(super) fn remove(&mut self, key: impl Into<IVec>) {
        self.writes.push((key.into(), None));
    }

    /// Returns the number of changes.
    pub(super) fn len(&self) -> usize {
        self.writes.len()
    }

    /// Returns whether the batch removes no key.
    pub(super) fn only_adds(&self) -> bool {
        self.writes.iter().all(|(_, value)| value.is_some())
    }
}

/// Syncs the file of a closed database, and drops it from the kernel's cache. After a failed sync, the
/// cache may have pages that it counts as written, although the disk lacks them.
fn drop_cache(path: &Path) -> io::Result<()> {
    let file = File::open(path.join("db"))?;
    file.sync_data()?;
    #[cfg(target_os = "linux")]
    rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
    Ok(())
}

/// Returns the directory in which the successor of a database is written.
fn draft(path: &Path) -> PathBuf {
    path.join("draft")
}

/// Removes an unfinished successor.
pub(super) fn remove_draft(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(draft(path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Declares that the successor is complete and on disk. The next [`Disk::open`] opens it in place of
/// the database, so nothing more may be written to either.
pub(super) fn commit_successor(path: &Path) -> io::Result<()> {
    fs::rename(draft(path), path.join("successor"))?;
    files::sync_dir(path)
}

/// Replaces sled's file by that of a committed successor. After a crash, it can be repeated.
///
/// The directory itself stays, because it may be a mount point. sled needs no page table for a file
/// that it has opened only once.
fn adopt_successor(path: &Path) -> io::Result<()> {
    let successor = path.join("successor");
    if !successor.try_exists()? {
        return Ok(());
    }

    if successor.join("db").try_exists()? {
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            if entry.file_name().as_encoded_bytes().starts_with(b"snap.") {
                fs::remove_file(entry.path())?;
            }
        }
        files::sync_dir(path)?;
        fs::rename(successor.join("db"), path.join("db"))?;
    }
    files::sync_dir(path)?;
    fs::remove_dir_all(&successor)?;
    files::sync_dir(path)
}

/// Opens sled. Converts its panics, which some kinds of damage cause, into errors.
fn open_sled(path: &Path) -> io::Result<sled::Db> {
    let config = sled::Config::new()
        .path(path)
        .cache_capacity(CACHE)
        .flush_every_ms(Some(FLUSH_EVERY))
        .segment_size(SEGMENT);
    catch_unwind(AssertUnwindSafe(|| config.open().map_err(to_io))).unwrap_or_else(|panic| {
        let what = panic
            .downcast_ref::<String>()
            .map(String::as_str)
            .or_else(|| panic.downcast_ref::<&str>().copied())
            .unwrap_or("panic");
        // When it gives up, sled unwraps the result of a last sync.
        for kind in [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded] {
            if what.contains(&format!("kind: {kind:?}")) {
                return Err(kind.into());
            }
        }
        Err(io::Error::other(format!("sled cannot read it: {what}")))
    })
}

/// Completes or removes page tables that a crash has left under their temporary name.
///
/// sled would fail to open with an incomplete one. It has not erased anything at that point, so the
/// table before it holds. After a complete one it may have, and only the rename was lost.
fn settle_page_tables(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let table = entry?.path();
        if table.extension().is_none_or(|ext| ext != "generating") {
            continue;
        }
        let content = fs::read(&table)?;
        if is_complete(&content) {
            // After a failed sync, only pages that are written again reach the disk.
            let mut file = File::options().write(true).open(&table)?;
            file.write_all(&content)?;
            file.sync_all()?;
            fs::rename(&table, table.with_extension(""))?;
        } else {
            fs::remove_file(&table)?;
        }
    }
    Ok(())
}

/// Returns whether a page table ends with the length and the CRC-32 of its content.
fn is_complete(table: &[u8]) -> bool {
    table
        .split_last_chunk::<12>()
        .is_some_and(|(content, end)| {
            !content.is_empty()
                && end[..8] == (content.len() as u64).to_le_bytes()
                && end[8..] == crc32fast::hash(content).to_le_bytes()
        })
}

fn is_locked(error: &io::Error) -> bool {
    error.to_string().contains("could not acquire lock")
}

fn to_io(error: sled::Error) -> io::Error {
    match error {
        // sled's copies of an error have lost its number, and have its debug form as their text.
        sled::Error::Io(error) => match error.kind() {
            io::ErrorKind::StorageFull => Errno::NOSPC.into(),
            io::ErrorKind::QuotaExceeded => Errno::DQUOT.into(),
            _ => error,
        },
        other => io::Error::other(other),
    }
}
