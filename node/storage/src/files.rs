//! Durable file operations: their results are on disk when they return.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;

use rustix::io::Errno;

/// Interval at which a writer checks whether a full disk has room again.
pub(crate) const ROOM_PAUSE: Duration = Duration::from_millis(200);
/// Free space that a write needs beyond its own size, in bytes: a few of sled's segments.
pub(crate) const MARGIN: u64 = 8 << 20;
/// Number of free inodes that a write needs: those of a new database, several times over.
const MIN_INODES: u64 = 32;
/// Number of further inodes that a large write needs at most. A ledger rarely has more files.
const MAX_FILES: u64 = 224;

/// Returns the number of free inodes that a write of this size needs. A ledger has about one file
/// for each MiB, until it is large.
pub(crate) fn inodes_for(bytes: u64) -> u64 {
    MIN_INODES + (bytes >> 20).min(MAX_FILES)
}

/// Syncs a directory, which makes the names in it durable.
pub(crate) fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Syncs the directory of a file, which makes the name of the file durable.
pub(crate) fn sync_parent(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => sync_dir(parent),
        _ => Ok(()),
    }
}

/// Replaces a small file atomically: after a crash, it has either the old content or the new.
pub(crate) fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let fresh = path.with_extension("tmp");
    let mut file = File::create(&fresh)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&fresh, path)?;
    sync_parent(path)
}

/// Returns the free space of the file system that has a directory, in bytes.
pub fn free_bytes(directory: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(directory)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// What a disk has too little of.
pub(crate) enum Lack {
    Blocks { free_bytes: u64 },
    Inodes { free: u64 },
}

/// Returns the reason for which a write of this size is expected to fail, if there is one.
pub(crate) fn lack(directory: &Path, bytes: u64) -> Option<Lack> {
    let disk = rustix::fs::statvfs(directory).ok()?;
    let free_bytes = disk.f_bavail.saturating_mul(disk.f_frsize);
    // Some file systems report no blocks or no inodes at all.
    if disk.f_blocks > 0 && free_bytes < bytes.saturating_add(MARGIN) {
        return Some(Lack::Blocks { free_bytes });
    }
    if disk.f_files > 0 && disk.f_favail < inodes_for(bytes) {
        return Some(Lack::Inodes {
            free: disk.f_favail,
        });
    }
    None
}

/// Returns whether a write of this size is expected to fail for lack of blocks or inodes.
pub(crate) fn lacks_room(directory: &Path, bytes: u64) -> bool {
    lack(directory, bytes).is_some()
}

/// Returns whether an error means that a directory is gone, or that no more files can be opened. Both
/// can pass.
pub(crate) fn is_unavailable(error: &io::Error) -> bool {
    let number = Errno::from_io_error(error);
    matches!(number, Some(Errno::NOENT | Errno::MFILE | Errno::NFILE))
}
