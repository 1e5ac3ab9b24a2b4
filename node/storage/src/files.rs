//! Durable file operations: their results are on disk when they return.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;

use rustix::io::Errno;

/// Interval at which a writer checks whether a full disk has room again.
pub(crate) const ROOM_PAUSE: Duration = Duration::from_millis(200);
/// Free space that a write needs beyond its own size, in bytes: a few of sled's segments.
const MARGIN: u64 = 8 << 20;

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

/// Returns whether a write of this size is expected to fail for lack of space.
pub(crate) fn lacks_room(directory: &Path, bytes: u64) -> bool {
    // Some file systems report no blocks at all.
    let disk = rustix::fs::statvfs(directory).ok();
    disk.is_some_and(|disk| {
        disk.f_blocks > 0 && disk.f_bavail.saturating_mul(disk.f_frsize) < bytes + MARGIN
    })
}

/// Returns whether an error means that a directory is gone, or that no more files can be opened. Both
/// can pass.
pub(crate) fn is_unavailable(error: &io::Error) -> bool {
    let number = Errno::from_io_error(error);
    matches!(number, Some(Errno::NOENT | Errno::MFILE | Errno::NFILE))
}
