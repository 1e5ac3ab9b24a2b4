//! Access to paths without following any link.
//!
//! A path is its bytes. That of the root is empty, and all others begin with a slash. So a directory sorts
//! before what is in it.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

pub(super) use quorun_warden::checkpoint::split;
use quorun_warden::checkpoint::{DIRECTORY, FOREIGN, TYPE};
use rustix::fs::{AtFlags, FileType, Mode, OFlags, SeekFrom, Stat, openat, seek, statat};
use rustix::io::{Errno, Result};

use super::limit::Exceeded;
use crate::files::{directory_at, make_readable, quiet_listing};

/// Number of directories that stay open. A path can have more than the warden has descriptors.
const OPEN_DIRECTORIES: usize = 64;
const SAFELY: OFlags = OFlags::NOFOLLOW
    .union(OFlags::CLOEXEC)
    .union(OFlags::NONBLOCK)
    .union(OFlags::NOCTTY);

pub(super) fn join(directory: &[u8], name: &[u8]) -> Vec<u8> {
    [directory, b"/", name].concat()
}

/// Returns the range of all paths within a directory.
pub(super) fn below(directory: &[u8]) -> Range<Vec<u8>> {
    [directory, b"/"].concat()..[directory, b"0"].concat()
}

pub(super) fn is_foreign(path: &[u8]) -> bool {
    path.strip_prefix(b"/")
        .is_some_and(|name| FOREIGN.contains(&name))
}

/// Turns the errors of a path that is gone, or has become something else, into `None`.
pub(super) fn if_there<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::NXIO) => Ok(None),
        result => result.map(Some),
    }
}

/// Adds its path to an error, unless that is a limit of the whole session.
pub(super) fn named(path: &[u8], error: io::Error) -> io::Error {
    if Exceeded::of(&error).is_some() {
        return error;
    }
    io::Error::other(format!("{}: {error}", shortened(path)))
}

/// Returns a path for a message.
pub(super) fn shortened(path: &[u8]) -> String {
    let (start, rest) = path.split_at(path.len().min(200));
    let ellipsis = if rest.is_empty() { "" } else { "…" };
    format!("{}{ellipsis}", String::from_utf8_lossy(start))
}

pub(super) fn stat_at(directory: BorrowedFd<'_>, name: &[u8]) -> Result<Stat> {
    if crate::supervision::shares_host() {
        return rustix::fs::fstat(make_readable(directory, name)?);
    }
    statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)
}

/// Returns the number of names of a file. The field has 64 bits on x86-64, and 32 on arm64.
pub(super) fn link_count(found: &Stat) -> u32 {
    found.st_nlink as _
}

/// Returns the space of a path, in bytes. The names of a file share its space.
pub(super) fn space(found: &Stat) -> u64 {
    let names = match found.st_mode & TYPE {
        DIRECTORY => 1,
        _ => u64::from(link_count(found)).max(1),
    };
    found.st_blocks as u64 * 512 / names
}

/// Returns the ranges of a file that are not holes.
pub(super) fn data_of(file: &File, size: u64) -> Result<Vec<Range<u64>>> {
    let mut ranges = Vec::new();
    let mut end = 0;
    // Some file systems, such as that of gVisor, do not reveal their holes.
    let find = |what, otherwise| match seek(file, what) {
        Err(Errno::INVAL) => Ok(Some(otherwise)),
        found => if_there(found),
    };
    while end < size
        && let Some(start) = find(SeekFrom::Data(end), end)?.filter(|start| *start < size)
    {
        end = find(SeekFrom::Hole(start), size)?.map_or(size, |hole| hole.clamp(start + 1, size));
        ranges.push(start..end);
    }
    Ok(ranges)
}

/// Returns a reader of a range of a file.
pub(super) fn part<'a>(mut file: &'a File, range: &Range<u64>) -> io::Result<io::Take<&'a File>> {
    file.seek(io::SeekFrom::Start(range.start))?;
    Ok(file.take(range.end - range.start))
}

/// The root directory.
pub(super) struct Root {
    root: OwnedFd,
    /// Names of the directories down to the one that was used last, and descriptors of the last ones.
    trail: Vec<(Vec<u8>, Option<OwnedFd>)>,
}

impl Root {
    pub(super) fn new(root: &Path) -> io::Result<Self> {
        Ok(Self {
            root: File::open(root)?.into(),
            trail: Vec::new(),
        })
    }

    /// Closes the open directories, which may have been moved.
    pub(super) fn forget(&mut self) {
        self.trail.clear();
    }

    pub(super) fn directory(&mut self, path: &[u8]) -> Result<BorrowedFd<'_>> {
        let names = || path.split(|byte| *byte == b'/').skip(1);
        let same = names()
            .zip(&self.trail)
            .take_while(|(name, (open, _))| name == open)
            .count();
        self.trail.truncate(same);
        if matches!(self.trail.last(), Some((_, None))) {
            self.trail.clear();
        }
        for name in names().skip(self.trail.len()) {
            let directory = directory_at(self.last(), name)?;
            if let Some(far) = self.trail.len().checked_sub(OPEN_DIRECTORIES) {
                self.trail[far].1 = None;
            }
            self.trail.push((name.to_vec(), Some(directory)));
        }
        Ok(self.last())
    }

    fn last(&self) -> BorrowedFd<'_> {
        self.trail
            .last()
            .and_then(|(_, directory)| directory.as_ref())
            .unwrap_or(&self.root)
            .as_fd()
    }

    /// Calls a function with the directory and the name of a path.
    pub(super) fn at<T>(
        &mut self,
        path: &[u8],
        act: impl FnOnce(BorrowedFd<'_>, &[u8]) -> Result<T>,
    ) -> Result<T> {
        let (directory, name) = split(path);
        act(self.directory(directory)?, name)
    }

    pub(super) fn stat(&mut self, path: &[u8]) -> Result<Option<Stat>> {
        if_there(self.at(path, stat_at))
    }

    /// Opens a path so that reading leaves its time of access as it is.
    pub(super) fn open(&mut self, path: &[u8], flags: OFlags) -> Result<OwnedFd> {
        self.at(path, |directory, name| {
            let open = |flags| openat(directory, name, SAFELY | flags, Mode::from_raw_mode(0o600));
            match open(flags | OFlags::NOATIME) {
                // Its owner is outside the user namespace.
                Err(Errno::PERM) => open(flags),
                opened => opened,
            }
        })
    }

    /// Returns the names in a directory, each with whether it is a directory.
    pub(super) fn list(&mut self, path: &[u8]) -> Result<Vec<(Vec<u8>, bool)>> {
        let mut names = Vec::new();
        for entry in if_there(self.at(path, |directory, name| quiet_listing(directory, name)))?
            .into_iter()
            .flatten()
        {
            let Some(entry) = if_there(entry)? else { break };
            let name = entry.file_name().to_bytes();
            if matches!(name, b"." | b"..") || path.is_empty() && FOREIGN.contains(&name) {
                continue;
            }
            let kind = match entry.file_type() {
                FileType::Unknown => self
                    .stat(&join(path, name))?
                    .map(|found| FileType::from_raw_mode(found.st_mode)),
                kind => Some(kind),
            };
            names.push((name.to_vec(), kind == Some(FileType::Directory)));
        }
        Ok(names)
    }
}
