//! Files of a job: writes the submitted files and removes everything that the job made.
//!
//! Both happen under the job's own user id. This needs no capability and gives no more rights than
//! the job had. Paths are walked directory by directory from an open descriptor, and links are never
//! followed.

use std::ffi::{CStr, CString};
use std::fs;
use std::io::{self, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use quorun_warden::protocol::File;
use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, RawDir, SeekFrom};
use rustix::io::Errno;

use crate::user::User;

/// Opens a directory, but not a link to one.
pub(crate) fn directory_at(
    parent: impl AsFd,
    name: impl rustix::path::Arg,
) -> Result<OwnedFd, Errno> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    if !crate::gvisor::is_kernel() {
        return rustix::fs::openat(parent, name, flags | OFlags::DIRECTORY, Mode::empty());
    }
    // gVisor follows a link if it is asked for a directory.
    let found = rustix::fs::openat(parent, name, flags | OFlags::PATH, Mode::empty())?;
    match FileType::from_raw_mode(rustix::fs::fstat(&found)?.st_mode) {
        FileType::Directory => rustix::fs::openat(found, ".", flags, Mode::empty()),
        _ => Err(Errno::NOTDIR),
    }
}

/// Opens a directory for a listing that leaves its time of access as it is.
pub(crate) fn quiet_listing(parent: impl AsFd, name: impl rustix::path::Arg) -> Result<Dir, Errno> {
    let directory = directory_at(parent, name)?;
    // Linux refuses this for a directory whose owner is outside the user namespace.
    let _ = rustix::fs::fcntl_setfl(&directory, OFlags::NOATIME);
    Dir::new(directory)
}

/// Returns a mode with which the owner can read a file, or list and enter a directory.
pub(crate) fn readable_mode(mode: Mode, kind: FileType) -> Mode {
    match kind {
        FileType::Directory => mode | Mode::RUSR | Mode::XUSR,
        FileType::RegularFile => mode | Mode::RUSR,
        _ => mode,
    }
}

/// Gives a file that mode, and returns an `O_PATH` descriptor of it. In a native sandbox, programs could
/// otherwise close their files to the warden, which has their user. Follows no link.
pub(crate) fn make_readable(
    parent: impl AsFd,
    name: impl rustix::path::Arg,
) -> Result<OwnedFd, Errno> {
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let file = rustix::fs::openat(parent, name, flags, Mode::empty())?;
    let found = rustix::fs::fstat(&file)?.st_mode;
    let mode = readable_mode(Mode::from_raw_mode(found), FileType::from_raw_mode(found));
    if mode != Mode::from_raw_mode(found) {
        rustix::fs::chmod(format!("/proc/self/fd/{}", file.as_raw_fd()), mode)?;
    }
    Ok(file)
}

/// Acts as the job's user until it is dropped. The process keeps root as its real and saved user
/// id. No process of the job's user exists meanwhile.
#[derive(Debug)]
pub(crate) struct ActingAs {
    changed: bool,
}

impl ActingAs {
    pub(crate) fn new(user: Option<User>) -> io::Result<Self> {
        let Some(user) = user else {
            return Ok(Self { changed: false });
        };
        rustix::thread::set_thread_res_gid(None, user.gid(), None)?;
        // From here on, dropping `acting` must restore the ids.
        let acting = Self { changed: true };
        rustix::thread::set_thread_res_uid(None, user.uid(), None)?;
        Ok(acting)
    }
}

impl Drop for ActingAs {
    fn drop(&mut self) {
        if self.changed {
            let uid = rustix::thread::set_thread_res_uid(None, rustix::process::Uid::ROOT, None);
            let gid = rustix::thread::set_thread_res_gid(None, rustix::process::Gid::ROOT, None);
            if uid.is_err() || gid.is_err() {
                // A warden that cannot become root again is useless. Its end also ends the
                // container.
                std::process::abort();
            }
        }
    }
}

/// Reason why the files of a job could not be written.
#[derive(Debug)]
pub(crate) enum WriteError {
    /// The submission is the cause.
    Submission(String),
    /// The sandbox is the cause.
    Sandbox(String),
}

/// Opens the directory into which a job's files are written.
pub(crate) fn open_root(root: &Path) -> Result<OwnedFd, WriteError> {
    directory_at(CWD, root)
        .map_err(|error| WriteError::Sandbox(format!("{}: {error}", root.display())))
}

/// Classifies an error that occurred while a file was written.
pub(crate) fn write_error(name: &str, error: &io::Error) -> WriteError {
    let message = format!("file {name:?}: {error}");
    match Errno::from_io_error(error) {
        Some(Errno::NOSPC) if crate::supervision::shares_host() => WriteError::Sandbox(message),
        Some(Errno::EXIST | Errno::NOTDIR | Errno::NAMETOOLONG | Errno::NOSPC | Errno::FBIG) => {
            WriteError::Submission(message)
        }
        _ => WriteError::Sandbox(message),
    }
}

/// A file of which a part is still missing.
#[derive(Debug)]
pub(crate) struct Incomplete {
    /// Descriptor that appends to the file.
    pub(crate) file: fs::File,
    /// Name of the file.
    pub(crate) name: String,
    /// Number of missing bytes.
    pub(crate) rest: u64,
}

/// Writes the files of a job below `root`. Returns those whose content is not complete.
pub(crate) fn write(root: &Path, files: &[File]) -> Result<Vec<Incomplete>, WriteError> {
    let root_fd = open_root(root)?;
    let mut incomplete = Vec::new();
    for file in files {
        let parts = parts(file.name.as_bytes())
            .map_err(|reason| WriteError::Submission(format!("file {:?}: {reason}", file.name)))?;
        let written = create(&root_fd, &parts)
            .map_err(io::Error::from)
            .and_then(|fd| {
                if file.executable {
                    rustix::fs::fchmod(&fd, Mode::from_raw_mode(0o755))?;
                }
                let mut written = fs::File::from(fd);
                written.write_all(&file.content)?;
                Ok(written)
            });
        let written = written.map_err(|error| write_error(&file.name, &error))?;
        if file.rest > 0 {
            incomplete.push(Incomplete {
                file: written,
                name: file.name.clone(),
                rest: file.rest,
            });
        }
    }
    Ok(incomplete)
}

/// Opens a file that a job left below `root` and returns its size in bytes. Only regular files are
/// opened, without following links and without blocking.
pub(crate) fn open(root: &Path, name: &str) -> Result<(OwnedFd, u64), String> {
    let parts = parts(name.as_bytes())?;
    let absent = |error: Errno| match error {
        Errno::NOENT => "there is no such file".to_owned(),
        Errno::LOOP | Errno::NOTDIR => {
            "it is reached by a link, or below what is no directory".to_owned()
        }
        error => error.to_string(),
    };
    let Some((name, directories)) = parts.split_last() else {
        return Err("the name is empty".into());
    };
    let directory = open_directory(root, directories).map_err(absent)?;
    let is_file = |stat: &rustix::fs::Stat| match FileType::from_raw_mode(stat.st_mode) {
        FileType::RegularFile => Ok(u64::try_from(stat.st_size).unwrap_or_default()),
        FileType::Symlink => Err("it is a link".to_owned()),
        FileType::Directory => Err("it is a directory".to_owned()),
        _ => Err("it is no regular file".to_owned()),
    };
    // Check the type before opening, because opening alone can have an effect on special files.
    // Check it again afterwards, because only the open file cannot change any more.
    let flags = AtFlags::SYMLINK_NOFOLLOW;
    is_file(&rustix::fs::statat(&directory, name, flags).map_err(absent)?)?;
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = rustix::fs::openat(&directory, name, flags, Mode::empty()).map_err(absent)?;
    let size = is_file(&rustix::fs::fstat(&file).map_err(absent)?)?;
    Ok((file, size))
}

/// Opens a directory below `root`.
fn open_directory(root: &Path, parts: &[CString]) -> Result<OwnedFd, Errno> {
    let mut directory = directory_at(CWD, root)?;
    for part in parts {
        directory = directory_at(&directory, part)?;
    }
    Ok(directory)
}

/// Splits a name into its parts. Rejects every name that could lead out of the box.
pub(crate) fn parts(name: &[u8]) -> Result<Vec<CString>, &'static str> {
    if name.is_empty() {
        return Err("the name is empty");
    }
    if name.starts_with(b"/") {
        return Err("the name must be relative");
    }
    name.split(|byte| *byte == b'/')
        .map(|part| match part {
            b"" => Err("the name has an empty part"),
            b"." | b".." => Err("the name has a part `.` or `..`"),
            _ => CString::new(part).map_err(|_| "the name has a NUL byte"),
        })
        .collect()
}

/// Creates the missing directories of a path and opens the last one. Returns `None` if `parts` is
/// empty.
pub(crate) fn make_directories(
    root: &OwnedFd,
    parts: &[CString],
) -> Result<Option<OwnedFd>, Errno> {
    let mut directory: Option<OwnedFd> = None;
    for part in parts {
        let parent = directory.as_ref().unwrap_or(root).as_fd();
        match rustix::fs::mkdirat(parent, part, Mode::from_raw_mode(0o755)) {
            Ok(()) | Err(Errno::EXIST) => {}
            Err(error) => return Err(error),
        }
        let child = directory_at(parent, part)?;
        directory = Some(child);
    }
    Ok(directory)
}

/// Creates a new file and its missing parent directories. Fails if the file exists.
pub(crate) fn create(root: &OwnedFd, parts: &[CString]) -> Result<OwnedFd, Errno> {
    let (name, directories) = parts.split_last().ok_or(Errno::INVAL)?;
    let directory = make_directories(root, directories)?;
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    rustix::fs::openat(
        directory.as_ref().unwrap_or(root),
        name,
        flags,
        Mode::from_raw_mode(0o644),
    )
}

/// Creates a symbolic link and its missing parent directories.
pub(crate) fn link(root: &OwnedFd, parts: &[CString], target: &CStr) -> Result<(), Errno> {
    let (name, directories) = parts.split_last().ok_or(Errno::INVAL)?;
    let directory = make_directories(root, directories)?;
    rustix::fs::symlinkat(target, directory.as_ref().unwrap_or(root), name)
}

/// Removes everything below `root`, regardless of depth and permissions.
///
/// It never works deeper than two levels: before a directory is removed, the directories in it are moved
/// up to `root`. So neither the depth of the job's directories nor the length of its paths matters.
pub(crate) fn wipe(root: &Path) -> io::Result<()> {
    let root_fd = match directory_at(CWD, root) {
        Ok(fd) => fd,
        // A directory that the job's user cannot read contains nothing of the job.
        Err(Errno::ACCESS | Errno::NOENT) => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    let mut moved = 0_u64;
    loop {
        let names = own_entries(root_fd.as_fd())?;
        if names.is_empty() {
            return Ok(());
        }
        let mut removed = false;
        let mut failure = None;
        for name in &names {
            match remove(root_fd.as_fd(), name, &mut moved) {
                Ok(()) => removed = true,
                Err(error) => failure = Some(error),
            }
        }
        if let (false, Some(error)) = (removed, failure) {
            return Err(error.into());
        }
    }
}

/// Returns the names in a job's directory, without the mounts that lead to a toolchain below it.
fn own_entries(directory: BorrowedFd<'_>) -> Result<Vec<CString>, Errno> {
    let mut names = entries(directory)?;
    if !names.is_empty() && crate::supervision::has_namespaces() {
        let device = rustix::fs::fstat(directory)?.st_dev;
        names.retain(|name| {
            let found = rustix::fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW);
            !found.is_ok_and(|found| found.st_dev != device)
        });
    }
    Ok(names)
}

/// Returns the names in a directory.
pub(crate) fn entries(directory: BorrowedFd<'_>) -> Result<Vec<CString>, Errno> {
    let mut names = Vec::new();
    // The descriptor may have been read before.
    rustix::fs::seek(directory, SeekFrom::Start(0))?;
    let mut buffer = [MaybeUninit::uninit(); 2048];
    let mut entries = RawDir::new(directory, &mut buffer);
    while let Some(entry) = entries.next() {
        let entry = entry?;
        let name = entry.file_name();
        if name != c"." && name != c".." {
            names.push(name.to_owned());
        }
    }
    Ok(names)
}

fn remove(parent: BorrowedFd<'_>, name: &CStr, moved: &mut u64) -> Result<(), Errno> {
    match rustix::fs::unlinkat(parent, name, AtFlags::empty()) {
        Ok(()) | Err(Errno::NOENT) => return Ok(()),
        Err(Errno::ISDIR | Errno::PERM) => {}
        Err(error) => return Err(error),
    }
    let stat = rustix::fs::statat(parent, name, AtFlags::SYMLINK_NOFOLLOW)?;
    if FileType::from_raw_mode(stat.st_mode) != FileType::Directory {
        return Err(Errno::PERM);
    }
    if rustix::fs::unlinkat(parent, name, AtFlags::REMOVEDIR).is_ok() {
        return Ok(());
    }
    // No process of the job is left, so the directory cannot have been replaced, and chmod follows no
    // link.
    rustix::fs::chmodat(parent, name, Mode::from_raw_mode(0o700), AtFlags::empty())?;
    let directory = directory_at(parent, name)?;
    for child in entries(directory.as_fd())? {
        match rustix::fs::unlinkat(&directory, &child, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => continue,
            Err(Errno::ISDIR | Errno::PERM) => {}
            Err(error) => return Err(error),
        }
        if rustix::fs::unlinkat(&directory, &child, AtFlags::REMOVEDIR).is_ok() {
            continue;
        }
        // Moving a directory changes its `..` entry, which needs write permission for the directory.
        rustix::fs::chmodat(
            &directory,
            &child,
            Mode::from_raw_mode(0o700),
            AtFlags::empty(),
        )?;
        loop {
            *moved += 1;
            let target = format!(".quorun-wipe-{moved}");
            let flags = rustix::fs::RenameFlags::NOREPLACE;
            match rustix::fs::renameat_with(&directory, &child, parent, target.as_str(), flags) {
                Ok(()) => break,
                Err(Errno::EXIST) => {}
                Err(error) => return Err(error),
            }
        }
    }
    rustix::fs::unlinkat(parent, name, AtFlags::REMOVEDIR)
}

/// Returns `true` if the directory is empty or does not exist.
pub(crate) fn is_empty(root: &Path) -> io::Result<bool> {
    match directory_at(CWD, root) {
        Ok(fd) => Ok(own_entries(fd.as_fd())?.is_empty()),
        Err(Errno::NOENT) => Ok(true),
        Err(error) => Err(error.into()),
    }
}

/// Returns the mounts of this container in which a job could leave something, whatever the image or
/// the engine has mounted. A job's user owns nothing and is in no group, so these are the mounts
/// that everybody may write to.
pub(crate) fn writable_mounts() -> Vec<PathBuf> {
    let text = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    mount_points(&text)
        .filter(|point| {
            rustix::fs::stat(point.as_path()).is_ok_and(|stat| {
                FileType::from_raw_mode(stat.st_mode) == FileType::Directory
                    && Mode::from_raw_mode(stat.st_mode).contains(Mode::WOTH | Mode::XOTH)
            })
        })
        .collect()
}

/// Returns the mount points that are not read-only and can hold files.
fn mount_points(mountinfo: &str) -> impl Iterator<Item = PathBuf> {
    mountinfo.lines().filter_map(|line| {
        let (mount, filesystem) = line.split_once(" - ")?;
        let mut filesystem = filesystem.split(' ');
        let kind = filesystem.next()?;
        let options = filesystem.nth(1)?;
        let mut mount = mount.split(' ').skip(4);
        let (point, mount_options) = (mount.next()?, mount.next()?);
        let read_only = [options, mount_options]
            .iter()
            .any(|options| options.split(',').any(|option| option == "ro"));
        let holds_no_files = matches!(kind, "proc" | "sysfs" | "cgroup" | "cgroup2" | "devpts");
        (!read_only && !holds_no_files).then(|| PathBuf::from(unescape(point)))
    })
}

/// Decodes the kernel's escapes of blanks and backslashes in mountinfo.
fn unescape(text: &str) -> std::ffi::OsString {
    use std::os::unix::ffi::OsStringExt;
    let bytes = text.as_bytes();
    let mut out = Vec::with_capacity(bytes.len());
    let mut at = 0;
    while let Some(&byte) = bytes.get(at) {
        let octal = bytes
            .get(at + 1..at + 4)
            .filter(|_| byte == b'\\')
            .and_then(|digits| std::str::from_utf8(digits).ok())
            .and_then(|digits| u8::from_str_radix(digits, 8).ok());
        match octal {
            Some(value) => {
                out.push(value);
                at += 4;
            }
            None => {
                out.push(byte);
                at += 1;
            }
        }
    }
    std::ffi::OsString::from_vec(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(name: &str, content: &[u8]) -> File {
        File {
            name: name.to_owned(),
            content: content.to_vec(),
            rest: 0,
            executable: false,
        }
    }

    #[test]
    fn write_rejects_paths_outside_box() {
        for name in [
            "",
            "/etc/passwd",
            "../x",
            "a/../b",
            "a//b",
            "a/",
            "./a",
            "a\0b",
        ] {
            assert!(parts(name.as_bytes()).is_err(), "{name:?}");
        }
        assert_eq!(parts(b"a/b.c/...").unwrap().len(), 3);
    }

    #[test]
    fn write_creates_directories() {
        let root = tempfile::tempdir().unwrap();
        write(
            root.path(),
            &[
                file("a/b/c.txt", b"deep"),
                file("a/d", b""),
                file("e", &[0, 255]),
            ],
        )
        .unwrap();
        assert_eq!(
            std::fs::read(root.path().join("a/b/c.txt")).unwrap(),
            b"deep"
        );
        assert_eq!(std::fs::read(root.path().join("e")).unwrap(), [0, 255]);
    }

    #[test]
    fn write_rejects_links_and_duplicates() {
        let root = tempfile::tempdir().unwrap();
        let outside = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(outside.path(), root.path().join("link")).unwrap();
        let result = write(root.path(), &[file("link/x", b"out")]);
        assert!(
            matches!(result, Err(WriteError::Submission(_))),
            "{result:?}"
        );
        assert!(!outside.path().join("x").exists());
        let twice = write(root.path(), &[file("x", b"1"), file("x", b"2")]);
        assert!(matches!(twice, Err(WriteError::Submission(_))), "{twice:?}");
    }

    #[test]
    fn wipe_removes_everything_without_following_links() {
        // Use a file system in memory if there is one, as in a sandbox.
        let root = tempfile::tempdir_in("/dev/shm")
            .or_else(|_| tempfile::tempdir())
            .unwrap();
        let outside = tempfile::tempdir().unwrap();
        std::fs::write(outside.path().join("keep"), b"keep").unwrap();
        let base = root.path().to_path_buf();
        std::os::unix::fs::symlink(outside.path(), base.join("link")).unwrap();
        std::fs::write(base.join(".hidden"), b"").unwrap();
        // This name collides with one that `wipe` chooses.
        std::fs::create_dir(base.join(".quorun-wipe-1")).unwrap();
        rustix::fs::mknodat(
            CWD,
            base.join("fifo"),
            FileType::Fifo,
            Mode::from_raw_mode(0o600),
            0,
        )
        .unwrap();
        // The path is longer than the kernel allows, and each level has a directory without
        // permissions.
        let mut directory = directory_at(CWD, &base).unwrap();
        for _ in 0..600 {
            rustix::fs::mkdirat(&directory, "ddddddd", Mode::from_raw_mode(0o700)).unwrap();
            rustix::fs::mkdirat(&directory, "other", Mode::from_raw_mode(0o000)).unwrap();
            let child = directory_at(&directory, "ddddddd").unwrap();
            rustix::fs::symlinkat("/", &child, "root").unwrap();
            directory = child;
        }
        drop(directory);
        assert!(!is_empty(&base).unwrap());
        wipe(&base).unwrap();
        assert!(is_empty(&base).unwrap());
        assert!(outside.path().join("keep").exists());
    }

    #[test]
    fn open_accepts_only_regular_files() {
        let root = tempfile::tempdir().unwrap();
        let outside = tempfile::tempdir().unwrap();
        std::fs::write(outside.path().join("secret"), b"secret").unwrap();
        let base = root.path();
        std::fs::create_dir_all(base.join("a/b")).unwrap();
        std::fs::write(base.join("a/b/c"), b"content").unwrap();
        std::fs::write(base.join("locked"), b"content").unwrap();
        std::os::unix::fs::symlink(outside.path(), base.join("out")).unwrap();
        std::os::unix::fs::symlink(outside.path().join("secret"), base.join("link")).unwrap();
        std::os::unix::fs::symlink("a/b/c", base.join("inside")).unwrap();
        std::os::unix::fs::symlink("loop", base.join("loop")).unwrap();
        let mode = Mode::from_raw_mode(0o600);
        rustix::fs::mknodat(CWD, base.join("fifo"), FileType::Fifo, mode, 0).unwrap();
        let _socket = std::os::unix::net::UnixListener::bind(base.join("socket")).unwrap();
        let sparse = std::fs::File::create(base.join("sparse")).unwrap();
        sparse.set_len(1 << 40).unwrap();

        assert_eq!(open(base, "a/b/c").unwrap().1, 7);
        assert_eq!(open(base, "sparse").unwrap().1, 1 << 40);
        for (name, words) in [
            ("missing", "no such file"),
            ("a/missing", "no such file"),
            ("a/b/c/d", "link"),
            ("a", "directory"),
            ("a/b", "directory"),
            ("link", "link"),
            ("inside", "link"),
            ("loop", "link"),
            ("out/secret", "link"),
            ("fifo", "no regular file"),
            ("socket", "no regular file"),
            ("../secret", "`..`"),
            ("/etc/passwd", "relative"),
            ("", "empty"),
        ] {
            let error = open(base, name).unwrap_err();
            assert!(error.contains(words), "{name}: {error}");
        }
    }

    #[test]
    fn mount_points_are_parsed() {
        let text = "136 119 0:60 / /box rw,nosuid - tmpfs tmpfs rw\n\
                    120 119 0:55 / /proc rw - proc proc rw\n\
                    134 121 0:54 / /dev/mqueue rw - mqueue mqueue rw\n\
                    122 119 0:61 / /ro ro,nosuid - tmpfs tmpfs rw\n\
                    123 119 0:61 / /ro2 rw,nosuid - tmpfs tmpfs ro,size=1k\n\
                    140 119 0:61 / /with\\040blank rw,nosuid master:3 - tmpfs tmpfs rw\n";
        let points: Vec<_> = mount_points(text).collect();
        assert_eq!(
            points,
            ["/box", "/dev/mqueue", "/with blank"].map(PathBuf::from)
        );
    }
}
