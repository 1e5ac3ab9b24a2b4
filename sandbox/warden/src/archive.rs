//! Archive of the box: made once after the compile step, and restored for every further run.
//!
//! The archive is in memory without a name or path, so no job can reach it. It counts into the
//! sandbox's memory limit like everything else. It is not mapped, so it is not part of what the
//! kernel reports as a program's own memory.

use std::ffi::CString;
use std::fmt;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::path::Path;

use quorun_warden::protocol::archive::Entry;
use rustix::fs::{AtFlags, CWD, FileType, Mode, OFlags};
use rustix::io::Errno;

use crate::files::{self, WriteError, directory_at};
use crate::memory;

/// Maximum number of files, directories and links in an archive.
const MAX_ENTRIES: usize = 10_000;

/// Maximum depth of nested directories in an archive.
const MAX_DEPTH: usize = 64;

/// Maximum length of an encoded entry, in bytes: the kernel's longest path, and room for the other
/// fields. A longer path cannot be archived.
const MAX_HEADER: usize = 16 << 10;

/// An archive of the box.
#[derive(Debug)]
pub(crate) struct Archive {
    file: File,
    length: u64,
}

/// Reason why the box cannot be archived.
#[derive(Debug)]
pub(crate) enum ArchiveError {
    /// The content exceeds the size limit, in bytes.
    TooLarge(u64),
    /// There are more than [`MAX_ENTRIES`] entries, directories deeper than [`MAX_DEPTH`], or paths
    /// that are too long.
    TooMany,
    /// An item is neither a file nor a directory nor a link.
    Special(String),
    /// The content cannot be read or copied.
    Io(io::Error),
}

impl fmt::Display for ArchiveError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLarge(limit) => write!(f, "the files take more than {} KiB", limit / 1024),
            Self::TooMany => write!(
                f,
                "more than {MAX_ENTRIES} files, directories more than {MAX_DEPTH} deep, or paths that are too long"
            ),
            Self::Special(name) => write!(f, "{name} is neither a file nor a directory nor a link"),
            Self::Io(error) => error.fmt(f),
        }
    }
}

impl From<io::Error> for ArchiveError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl From<Errno> for ArchiveError {
    fn from(error: Errno) -> Self {
        Self::Io(error.into())
    }
}

impl Archive {
    /// Creates an empty archive.
    pub(crate) fn new() -> io::Result<Self> {
        let file = memory::file(c"archive")?;
        // gVisor lets programs open the descriptors of the warden if their modes permit it.
        rustix::fs::fchmod(&file, Mode::empty())?;
        Ok(Self {
            file: file.into(),
            length: 0,
        })
    }

    /// Archives everything below `root`, where no process may run any more. `limit` is the maximum
    /// size in bytes.
    pub(crate) fn of(root: &Path, limit: u64) -> Result<Self, ArchiveError> {
        let mut archive = Self::new()?;
        let fd = directory_at(CWD, root)?;
        let mut walk = Walk {
            archive: &mut archive,
            limit,
            entries: 0,
        };
        walk.directory(&fd, &mut Vec::new(), 0)?;
        Ok(archive)
    }

    /// Returns the size of the archive, in bytes.
    pub(crate) fn len(&self) -> u64 {
        self.length
    }

    /// Appends data that the node sent.
    pub(crate) fn append(&mut self, data: &[u8]) -> io::Result<()> {
        self.file.write_all_at(data, self.length)?;
        self.length += data.len() as u64;
        Ok(())
    }

    /// Reads from the given offset. Returns 0 at the end.
    pub(crate) fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }

    /// Restores the content of the archive below `root`.
    pub(crate) fn restore(&mut self, root: &Path) -> Result<(), WriteError> {
        let broken = |what: &str| WriteError::Sandbox(format!("the archive of the box: {what}"));
        let failed = |error: io::Error| broken(&error.to_string());
        let root_fd = files::open_root(root)?;
        self.file.seek(SeekFrom::Start(0)).map_err(failed)?;
        let mut rest = self.length;
        let mut header = Vec::new();
        while rest > 0 {
            let mut length = [0; 4];
            self.file.read_exact(&mut length).map_err(failed)?;
            let length = u32::from_be_bytes(length) as usize;
            if length > MAX_HEADER {
                return Err(broken("an entry is too long"));
            }
            header.resize(length, 0);
            self.file.read_exact(&mut header).map_err(failed)?;
            let entry: Entry =
                postcard::from_bytes(&header).map_err(|error| broken(&error.to_string()))?;
            let content = self.make(&root_fd, &entry)?;
            rest = rest
                .checked_sub(4 + length as u64 + content)
                .ok_or_else(|| broken("it ends too early"))?;
        }
        Ok(())
    }

    /// Restores one entry and returns the length of its content, in bytes.
    fn make(&mut self, root: &OwnedFd, entry: &Entry) -> Result<u64, WriteError> {
        let (Entry::Directory { path } | Entry::File { path, .. } | Entry::Link { path, .. }) =
            entry;
        let parts = files::parts(path)
            .map_err(|reason| WriteError::Sandbox(format!("the archive of the box: {reason}")))?;
        let failed =
            |error: Errno| files::write_error(&String::from_utf8_lossy(path), &error.into());
        match entry {
            Entry::Directory { .. } => {
                files::make_directories(root, &parts).map_err(failed)?;
                Ok(0)
            }
            Entry::Link { target, .. } => {
                let target = CString::new(target.as_slice()).map_err(|_| failed(Errno::INVAL))?;
                files::link(root, &parts, &target).map_err(failed)?;
                Ok(0)
            }
            Entry::File { mode, length, .. } => {
                let mut file = File::from(files::create(root, &parts).map_err(failed)?);
                let copied = io::copy(&mut (&self.file).take(*length), &mut file)
                    .map_err(|error| failed(Errno::from_io_error(&error).unwrap_or(Errno::IO)))?;
                if copied != *length {
                    return Err(WriteError::Sandbox(
                        "the archive of the box: it ends too early".into(),
                    ));
                }
                rustix::fs::fchmod(&file, Mode::from_raw_mode(mode & 0o777)).map_err(failed)?;
                Ok(copied)
            }
        }
    }

    fn push(&mut self, entry: &Entry) -> Result<(), ArchiveError> {
        let header = postcard::to_vec(entry).map_err(io::Error::other)?;
        // Reject an entry that `restore` would not accept.
        if header.len() > MAX_HEADER {
            return Err(ArchiveError::TooMany);
        }
        let length = u32::try_from(header.len()).map_err(io::Error::other)?;
        self.append(&length.to_be_bytes())?;
        self.append(&header)?;
        Ok(())
    }
}

struct Walk<'a> {
    archive: &'a mut Archive,
    limit: u64,
    entries: usize,
}

impl Walk<'_> {
    fn directory(
        &mut self,
        directory: &OwnedFd,
        path: &mut Vec<u8>,
        depth: usize,
    ) -> Result<(), ArchiveError> {
        let mut names = files::entries(directory.as_fd())?;
        // Sort the names, so that equal boxes give equal archives.
        names.sort();
        let base = path.len();
        for name in names {
            self.entries += 1;
            if self.entries > MAX_ENTRIES || depth >= MAX_DEPTH {
                return Err(ArchiveError::TooMany);
            }
            if base > 0 {
                path.push(b'/');
            }
            path.extend_from_slice(name.as_bytes());
            self.one(directory.as_fd(), &name, path, depth)?;
            path.truncate(base);
        }
        Ok(())
    }

    fn one(
        &mut self,
        parent: BorrowedFd<'_>,
        name: &CString,
        path: &mut Vec<u8>,
        depth: usize,
    ) -> Result<(), ArchiveError> {
        let stat = rustix::fs::statat(parent, name, AtFlags::SYMLINK_NOFOLLOW)?;
        match FileType::from_raw_mode(stat.st_mode) {
            FileType::Directory => {
                self.archive
                    .push(&Entry::Directory { path: path.clone() })?;
                let directory = directory_at(parent, name)?;
                self.directory(&directory, path, depth + 1)?;
            }
            FileType::RegularFile => {
                let length = u64::try_from(stat.st_size).unwrap_or(u64::MAX);
                if self.archive.len().saturating_add(length) > self.limit {
                    return Err(ArchiveError::TooLarge(self.limit));
                }
                let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                let file = File::from(rustix::fs::openat(parent, name, flags, Mode::empty())?);
                self.archive.push(&Entry::File {
                    path: path.clone(),
                    mode: stat.st_mode & 0o777,
                    length,
                })?;
                self.content(&file, length)?;
            }
            FileType::Symlink => {
                let target = rustix::fs::readlinkat(parent, name, Vec::new())?;
                self.archive.push(&Entry::Link {
                    path: path.clone(),
                    target: target.into_bytes(),
                })?;
            }
            _ => {
                let name = String::from_utf8_lossy(path).into_owned();
                return Err(ArchiveError::Special(name));
            }
        }
        if self.archive.len() > self.limit {
            return Err(ArchiveError::TooLarge(self.limit));
        }
        Ok(())
    }

    fn content(&mut self, file: &File, length: u64) -> Result<(), ArchiveError> {
        let mut target = &self.archive.file;
        target.seek(SeekFrom::Start(self.archive.length))?;
        let copied = io::copy(&mut file.take(length), &mut target)?;
        target.flush()?;
        if copied != length {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        self.archive.length += copied;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn filled() -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(root.path().join("a/b")).unwrap();
        std::fs::create_dir(root.path().join("empty")).unwrap();
        std::fs::write(root.path().join("a/b/data"), vec![7; 200_000]).unwrap();
        std::fs::write(root.path().join("main"), b"program").unwrap();
        let executable = std::fs::Permissions::from_mode(0o751);
        std::fs::set_permissions(root.path().join("main"), executable).unwrap();
        std::os::unix::fs::symlink("/etc/passwd", root.path().join("a/link")).unwrap();
        root
    }

    #[test]
    fn restore_recreates_box() {
        let from = filled();
        let taken = Archive::of(from.path(), 1 << 20).unwrap();
        // Copy the archive in pieces, as it travels through the node.
        let mut archive = Archive::new().unwrap();
        let mut buffer = [0; 1000];
        loop {
            let length = taken.read_at(&mut buffer, archive.len()).unwrap();
            if length == 0 {
                break;
            }
            archive.append(&buffer[..length]).unwrap();
        }
        assert_eq!(archive.len(), taken.len());
        for _ in 0..2 {
            let to = tempfile::tempdir().unwrap();
            archive.restore(to.path()).unwrap();
            assert_eq!(
                std::fs::read(to.path().join("a/b/data")).unwrap(),
                vec![7; 200_000]
            );
            let main = to.path().join("main");
            assert_eq!(std::fs::read(&main).unwrap(), b"program");
            assert_eq!(
                main.metadata().unwrap().permissions().mode() & 0o7777,
                0o751
            );
            assert!(to.path().join("empty").is_dir());
            let target = std::fs::read_link(to.path().join("a/link")).unwrap();
            assert_eq!(target, Path::new("/etc/passwd"));
        }
    }

    #[test]
    fn equal_boxes_give_equal_archives() {
        let bytes = |root: &Path| {
            let archive = Archive::of(root, 1 << 20).unwrap();
            let mut bytes = vec![0; usize::try_from(archive.len()).unwrap()];
            archive.file.read_exact_at(&mut bytes, 0).unwrap();
            bytes
        };
        assert_eq!(bytes(filled().path()), bytes(filled().path()));
    }

    #[test]
    fn archive_rejects_unsupported_content() {
        let root = filled();
        let large = Archive::of(root.path(), 199_999);
        assert!(
            matches!(large, Err(ArchiveError::TooLarge(199_999))),
            "{large:?}"
        );
        rustix::fs::mknodat(
            CWD,
            root.path().join("fifo"),
            FileType::Fifo,
            Mode::from_raw_mode(0o600),
            0,
        )
        .unwrap();
        let special = Archive::of(root.path(), 1 << 20);
        assert!(matches!(special, Err(ArchiveError::Special(name)) if name == "fifo"));
        // The depth is allowed, but the path does not fit into an entry.
        let long = tempfile::tempdir().unwrap();
        let mut directory = directory_at(CWD, long.path()).unwrap();
        let name = "n".repeat(255);
        for _ in 0..MAX_DEPTH {
            rustix::fs::mkdirat(&directory, &name, Mode::from_raw_mode(0o700)).unwrap();
            directory = directory_at(&directory, &name).unwrap();
        }
        let held = Archive::of(long.path(), 1 << 20);
        assert!(matches!(held, Err(ArchiveError::TooMany)), "{held:?}");
        files::wipe(long.path()).unwrap();
        let deep = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(deep.path().join("d/".repeat(MAX_DEPTH + 1))).unwrap();
        assert!(matches!(
            Archive::of(deep.path(), 1 << 20),
            Err(ArchiveError::TooMany)
        ));
    }

    #[test]
    fn restore_rejects_invalid_archives() {
        let to = tempfile::tempdir().unwrap();
        let mut nonsense = Archive::new().unwrap();
        nonsense.append(&[0, 0, 0, 2, 250, 250]).unwrap();
        assert!(nonsense.restore(to.path()).is_err());
        let mut short = Archive::new().unwrap();
        let file = Entry::File {
            path: b"x".to_vec(),
            mode: 0o644,
            length: 100,
        };
        short.push(&file).unwrap();
        short.append(b"only this").unwrap();
        assert!(short.restore(to.path()).is_err());
        let mut out = Archive::new().unwrap();
        out.push(&Entry::Directory {
            path: b"../out".to_vec(),
        })
        .unwrap();
        let inner = to.path().join("inner");
        std::fs::create_dir(&inner).unwrap();
        assert!(out.restore(&inner).is_err());
        assert!(!to.path().join("out").exists());
        // Writing below a link fails, wherever the link leads.
        let mut through = Archive::new().unwrap();
        let (path, target) = (
            b"l".to_vec(),
            to.path().as_os_str().as_encoded_bytes().to_vec(),
        );
        through.push(&Entry::Link { path, target }).unwrap();
        through
            .push(&Entry::File {
                path: b"l/through".to_vec(),
                mode: 0o644,
                length: 0,
            })
            .unwrap();
        assert!(through.restore(to.path()).is_err());
        assert!(!to.path().join("through").exists());
    }
}
