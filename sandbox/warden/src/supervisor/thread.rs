//! Memory and paths of a thread that waits in a call. Other threads can change both at any time.

use std::ffi::OsString;
use std::fs::File;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};
use rustix::io::{Errno, Result};

use super::layout::Layout;

/// Maximum size of a path with its final NUL, in bytes.
pub(super) const MAX_PATH: usize = 4096;

#[derive(Clone, Copy, Debug)]
pub(super) struct Thread<'a> {
    pub(super) tid: i32,
    /// Its file `mem` in `/proc`. Some engines refuse `process_vm_readv`.
    pub(super) memory: &'a File,
    pub(super) layout: &'static Layout,
}

impl Thread<'_> {
    pub(super) fn read(self, address: u64, bytes: &mut [u8]) -> Result<()> {
        self.memory
            .read_exact_at(bytes, address)
            .map_err(|_| Errno::FAULT)
    }

    pub(super) fn write(self, address: u64, bytes: &[u8]) -> Result<()> {
        self.memory
            .write_all_at(bytes, address)
            .map_err(|_| Errno::FAULT)
    }

    pub(super) fn read_number(self, address: u64) -> Result<u64> {
        let mut bytes = [0; 8];
        self.read(address, &mut bytes)?;
        Ok(u64::from_ne_bytes(bytes))
    }

    pub(super) fn read_path(self, mut address: u64) -> Result<PathBuf> {
        // No piece crosses the end of a page, because the next one need not exist.
        const PIECE: usize = 1024;
        let mut path = Vec::new();
        while path.len() < MAX_PATH {
            let piece = &mut [0; PIECE][address as usize % PIECE..];
            self.read(address, piece)?;
            if let Some(end) = piece.iter().position(|byte| *byte == 0) {
                path.extend(&piece[..end]);
                return Ok(OsString::from_vec(path).into());
            }
            path.extend(&*piece);
            address += piece.len() as u64;
        }
        Err(Errno::NAMETOOLONG)
    }

    /// Returns the link in `/proc` to one of its descriptors, or to its working directory.
    pub(super) fn link_to(self, descriptor: i32) -> PathBuf {
        match descriptor {
            libc::AT_FDCWD => format!("/proc/{}/cwd", self.tid).into(),
            _ => format!("/proc/{}/fd/{descriptor}", self.tid).into(),
        }
    }

    /// Returns the absolute form of a path that begins at `base`.
    pub(super) fn absolute(self, base: i32, path: &Path) -> Option<PathBuf> {
        if path.is_absolute() {
            return Some(path.to_owned());
        }
        Some(self.link_to(base).read_link().ok()?.join(path))
    }

    /// Returns the path that the kernel must get instead, if it is another one.
    pub(super) fn locate(self, base: i32, path: &Path) -> Option<PathBuf> {
        if path.is_relative() && !self.layout.may_enter(path) {
            return None;
        }
        self.layout.locate(&self.absolute(base, path)?)
    }

    /// Returns a path by which the supervisor reaches the same file as the thread.
    pub(super) fn reach(self, base: i32, path: &Path) -> PathBuf {
        if path.as_os_str().is_empty() {
            return self.link_to(base);
        }
        // The C library changes a mode in this way if it must not follow links.
        if let Ok(rest) = path.strip_prefix("/proc/self") {
            return Path::new("/proc").join(self.tid.to_string()).join(rest);
        }
        self.locate(base, path)
            .unwrap_or_else(|| self.link_to(base).join(path))
    }
}

/// A file that the supervisor has found, and that no program can exchange any more.
pub(super) struct Pinned {
    pub(super) descriptor: OwnedFd,
}

impl Pinned {
    pub(super) fn find(path: &Path, flags: OFlags) -> Result<Self> {
        let descriptor =
            rustix::fs::open(path, flags | OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        Ok(Self { descriptor })
    }

    /// Returns a path that leads to exactly this file, even if it is a link.
    pub(super) fn handle(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.descriptor.as_raw_fd()).into()
    }

    /// Returns its path without links.
    pub(super) fn real_path(&self) -> Result<PathBuf> {
        let path = rustix::fs::readlink(self.handle(), Vec::new())?;
        Ok(OsString::from_vec(path.into_bytes()).into())
    }
}
