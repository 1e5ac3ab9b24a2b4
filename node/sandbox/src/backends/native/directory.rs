//! The node's own directory in the directory for temporary files.

use std::fs::{self, DirBuilder, File, Permissions};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use crate::backends::host::trees;

/// Beginning of the name of each node's directory.
const PREFIX: &str = "quorun-native-";

/// A private directory. Its lock tells other nodes and `systemd-tmpfiles` that it is in use.
#[derive(Debug)]
pub(super) struct OwnDirectory {
    pub(super) path: PathBuf,
    lock: File,
}

impl OwnDirectory {
    pub(super) fn create(parent: &Path) -> io::Result<Self> {
        let parent = parent.canonicalize()?;
        remove_abandoned(&parent);

        // It gets its name only once it is locked. The name is short, as paths of sockets must be.
        let name = format!("{PREFIX}{:08x}", RandomState::new().hash_one(()) as u32);
        let unlocked = parent.join(format!(".{name}"));
        DirBuilder::new().mode(0o700).create(&unlocked)?;
        let lock = File::open(&unlocked)?;
        lock.try_lock()?;
        let path = parent.join(name);
        fs::rename(&unlocked, &path).inspect_err(|_| drop(fs::remove_dir(&unlocked)))?;
        Ok(Self { path, lock })
    }

    /// Returns whether the directory is still the one that is locked.
    pub(super) fn is_intact(&self) -> bool {
        match (self.path.symlink_metadata(), self.lock.metadata()) {
            (Ok(found), Ok(locked)) => (found.dev(), found.ino()) == (locked.dev(), locked.ino()),
            _ => false,
        }
    }

    /// Makes the directory again, under its name. Another user may have taken that meanwhile.
    pub(super) fn restore(&mut self) -> io::Result<()> {
        match DirBuilder::new().mode(0o700).create(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
        let found = self.path.symlink_metadata()?;
        if !found.is_dir() || found.uid() != rustix::process::geteuid().as_raw() {
            return Err(io::Error::other(
                "another user has taken the name of the node's directory",
            ));
        }

        let lock = File::open(&self.path)?;
        lock.set_permissions(Permissions::from_mode(0o700))?;
        lock.try_lock()?;
        self.lock = lock;
        Ok(())
    }

    pub(super) fn remove(&self) {
        // The next node tries again.
        let _ = trees::remove(&self.path);
    }
}

impl Drop for OwnDirectory {
    fn drop(&mut self) {
        self.remove();
    }
}

/// Removes the directories of this user's nodes that were killed.
fn remove_abandoned(parent: &Path) {
    let user = rustix::process::geteuid().as_raw();
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
        if number.is_some_and(|number| number.len() == 8 && u32::from_str_radix(number, 16).is_ok())
            && entry
                .metadata()
                .is_ok_and(|found| found.is_dir() && found.uid() == user)
            && File::open(entry.path()).is_ok_and(|directory| directory.try_lock().is_ok())
            && let Err(error) = trees::remove(&entry.path())
        {
            tracing::debug!("removing {}: {error}", entry.path().display());
        }
    }
}
