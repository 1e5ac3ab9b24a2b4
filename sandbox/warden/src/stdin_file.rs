//! Stdin of a non-interactive program: a file, as after `program < file`.
//!
//! A program can rewind the file, map it and open it again as `/dev/stdin`, but cannot write to it.
//! The file is in memory. In a container it has a name, because some runtimes (PHP) look up the
//! name of the files that they open. Elsewhere programs run as the warden's own user, so the file
//! has no name and is sealed.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt;

use quorun_warden::protocol::{self, Run};
use rustix::fs::{CWD, Mode, OFlags, SealFlags};

use crate::memory;

/// Path of the file, in a directory that belongs to root and is in memory. Only one such file exists
/// at a time.
const NAME: &str = "/dev/quorun-stdin";

/// Maximum size of a file with that name, in bytes: half of the size that engines give `/dev`.
const LARGEST_NAMED: u64 = 32 << 20;

/// An input file. Its name is removed when it is dropped.
#[derive(Debug)]
pub(crate) struct StdinFile {
    file: File,
    is_named: bool,
}

impl StdinFile {
    /// Creates an empty file that no program can open yet. `own_users` is `true` if programs run as
    /// other users than the warden.
    pub(crate) fn new(own_users: bool) -> io::Result<Self> {
        if own_users {
            let mut options = OpenOptions::new();
            options.read(true).write(true).create_new(true).mode(0o400);
            // Not every engine lets root write there.
            if let Ok(file) = options.open(NAME) {
                let is_named = true;
                return Ok(Self { file, is_named });
            }
        }
        let file: File = memory::file(c"stdin")?.into();
        rustix::fs::fchmod(&file, Mode::RUSR)?;
        let is_named = false;
        Ok(Self { file, is_named })
    }

    /// Returns a read-only descriptor with its own position, for a program.
    pub(crate) fn reader(&self) -> io::Result<OwnedFd> {
        rustix::fs::fchmod(&self.file, Mode::from_raw_mode(0o444))?;
        let path = format!("/proc/self/fd/{}", self.file.as_raw_fd());
        let flags = OFlags::RDONLY | OFlags::CLOEXEC;
        Ok(rustix::fs::openat(CWD, path, flags, Mode::empty())?)
    }

    /// Writes the beginning of the input. Returns a descriptor that writes the rest.
    pub(crate) fn fill(&self, input: &[u8]) -> io::Result<File> {
        (&self.file).write_all(input)?;
        self.file.try_clone()
    }

    /// Completes the input. After this no program can change the file. Has no effect the second time.
    pub(crate) fn seal(&self) -> io::Result<()> {
        if !self.is_named && !rustix::fs::fcntl_get_seals(&self.file)?.contains(SealFlags::SEAL) {
            let all = SealFlags::WRITE | SealFlags::GROW | SealFlags::SHRINK | SealFlags::SEAL;
            rustix::fs::fcntl_add_seals(&self.file, all)?;
        }
        Ok(())
    }
}

impl Drop for StdinFile {
    fn drop(&mut self) {
        if self.is_named
            && let Err(error) = fs::remove_file(NAME)
        {
            eprintln!("quorun-warden: {NAME}: {error}");
        }
    }
}

/// Returns `true` if the input of a run is small enough for a file with a name.
pub(crate) fn can_be_named(run: &Run) -> bool {
    run.stdin.len() as u64 + run.stdin_rest <= LARGEST_NAMED
}

/// Returns `true` if the program of a run reads its stdin from a file, and `false` if it reads from
/// a pipe or a terminal.
pub(crate) fn is_file(run: &Run) -> bool {
    let memory_kb = run.run.as_ref().map_or(0, |step| step.limits.memory_kb);
    let size = run.stdin.len() as u64 + run.stdin_rest;
    // A series has a file of its own.
    !run.is_series
        && run.close_stdin
        && run.terminal.is_none()
        && size <= protocol::largest_stdin_file(memory_kb)
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::unix::fs::FileExt;

    use super::*;

    #[test]
    fn stdin_file_is_read_only() {
        let input = StdinFile::new(false).unwrap();
        let reader = File::from(input.reader().unwrap());
        input.fill(b"one\n").unwrap().write_all(b"two\n").unwrap();
        input.seal().unwrap();
        let mut text = String::new();
        (&reader).read_to_string(&mut text).unwrap();
        assert_eq!(text, "one\ntwo\n");
        assert_eq!(reader.metadata().unwrap().len(), 8);
        assert!(reader.write_at(b"x", 0).is_err());
        assert!(input.file.write_at(b"x", 0).is_err());
        assert!(input.file.set_len(0).is_err());
        assert!(input.file.set_len(9).is_err());
    }
}
