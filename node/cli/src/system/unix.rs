//! Signals, the terminal and files on Linux and macOS.

use std::borrow::Cow;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Write};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::{
    DirBuilderExt as _, FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _,
    PermissionsExt as _,
};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use rustix::fs::{Access, AtFlags, CWD, Mode, OFlags};
use rustix::io::Errno;
use rustix::termios::{OptionalActions, Termios};
use tokio::signal::unix::{self, SignalKind};

use super::Signal;

/// Listener for requests to end this process. Once one was made, they no longer end it.
pub struct Signals {
    interrupt: unix::Signal,
    terminate: unix::Signal,
}

impl Signals {
    pub fn listen() -> anyhow::Result<Self> {
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    /// Waits for the next request. This method is cancel safe.
    pub async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.interrupt.recv() => Signal::Interrupt,
            _ = self.terminate.recv() => Signal::Terminate,
        }
    }
}

/// Listener for changes of the terminal's size.
pub struct Resizes(unix::Signal);

impl Resizes {
    pub fn listen() -> anyhow::Result<Self> {
        listen(SignalKind::window_change()).map(Self)
    }

    /// Waits for the next change. This method is cancel safe.
    pub async fn next(&mut self) {
        self.0.recv().await;
    }
}

fn listen(kind: SignalKind) -> anyhow::Result<unix::Signal> {
    unix::signal(kind).context("listen for signals")
}

/// Returns the rows and columns of the terminal at stdout.
pub fn terminal_size() -> Option<(u16, u16)> {
    let size = rustix::termios::tcgetwinsize(rustix::stdio::stdout()).ok()?;
    Some((size.ws_row, size.ws_col))
}

/// Puts the terminal into raw mode, and restores its previous mode when dropped.
pub struct RawMode(Termios);

impl RawMode {
    pub fn begin() -> Option<Self> {
        let before = rustix::termios::tcgetattr(rustix::stdio::stdin()).ok()?;
        let mut raw = before.clone();
        raw.make_raw();
        rustix::termios::tcsetattr(rustix::stdio::stdin(), OptionalActions::Now, &raw).ok()?;
        Some(Self(before))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        let stdin = rustix::stdio::stdin();
        let _ = rustix::termios::tcsetattr(stdin, OptionalActions::Now, &self.0);
    }
}

/// Returns the writer of stdout.
pub fn stdout() -> impl Write {
    io::stdout().lock()
}

/// Returns the writer of stderr.
pub fn stderr() -> impl Write {
    io::stderr().lock()
}

/// Returns the input for a program that one read of stdin stands for. It is empty at the end.
pub fn program_input(read: &[u8]) -> Vec<u8> {
    read.to_vec()
}

/// Returns whether stdin is a pipe, a file or a socket.
pub fn stdin_is_redirected() -> io::Result<bool> {
    let stdin = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let kind = stdin.metadata()?.file_type();
    Ok(kind.is_fifo() || kind.is_file() || kind.is_socket())
}

/// Returns the files that arguments stand for. The shell has expanded wildcards already.
pub const fn expand_wildcards(arguments: &[PathBuf]) -> Cow<'_, [PathBuf]> {
    Cow::Borrowed(arguments)
}

/// Creates a file that only this user can read.
pub fn create_private_file(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.write(true).create_new(true).mode(0o600).open(path)
}

/// Creates a directory that only this user can enter.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new().mode(0o700).create(path)
}

/// Creates a symbolic link.
pub fn create_link(target: &str, path: &Path) -> io::Result<()> {
    std::os::unix::fs::symlink(target, path)
}

/// Returns the mode of a file or a directory.
pub fn mode(_path: &Path, found: &Metadata) -> io::Result<u32> {
    Ok(found.mode())
}

/// Sets the mode of a file or a directory.
pub fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// Writes the entries of a directory to disk.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Checks that files can be created in a directory.
pub fn check_writable(directory: &Path) -> io::Result<()> {
    let access = Access::WRITE_OK | Access::EXEC_OK;
    Ok(rustix::fs::accessat(
        CWD,
        directory,
        access,
        AtFlags::EACCESS,
    )?)
}

/// An open directory. Its methods take plain names, and follow no links.
pub struct Directory(OwnedFd);

impl Directory {
    const FLAGS: OFlags = OFlags::RDONLY
        .union(OFlags::DIRECTORY)
        .union(OFlags::CLOEXEC);

    pub fn open(path: &Path) -> io::Result<Self> {
        let directory = rustix::fs::openat(CWD, path, Self::FLAGS, Mode::empty())?;
        Ok(Self(directory))
    }

    /// Opens a subdirectory, and creates it if necessary.
    pub fn enter(&self, name: &str) -> io::Result<Self> {
        match rustix::fs::mkdirat(&self.0, name, Mode::from_raw_mode(0o777)) {
            Ok(()) | Err(Errno::EXIST) => {}
            Err(error) => return Err(error.into()),
        }
        let flags = Self::FLAGS | OFlags::NOFOLLOW;
        let directory = rustix::fs::openat(&self.0, name, flags, Mode::empty())?;
        Ok(Self(directory))
    }

    pub fn has(&self, name: &str) -> io::Result<bool> {
        match rustix::fs::statat(&self.0, name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(_) => Ok(true),
            Err(Errno::NOENT) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    pub fn create_new(&self, name: &str) -> io::Result<File> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let file = rustix::fs::openat(&self.0, name, flags, Mode::from_raw_mode(0o666))?;
        Ok(file.into())
    }

    pub fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        Ok(rustix::fs::renameat(&self.0, from, &self.0, to)?)
    }

    pub fn remove(&self, name: &str) -> io::Result<()> {
        Ok(rustix::fs::unlinkat(&self.0, name, AtFlags::empty())?)
    }
}
