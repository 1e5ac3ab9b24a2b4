//! Changes to whole trees of directories.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Removes a tree, even if programs have closed directories in it to their owner.
pub(crate) fn remove(top: &Path) -> io::Result<()> {
    match fs::remove_dir_all(top) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            add_rights(top, 0o700, 0)?;
            fs::remove_dir_all(top)
        }
        removed => removed,
    }
}

/// Lets every user read a tree, whatever the umask was.
pub(crate) fn open_to_all(top: &Path) -> io::Result<()> {
    add_rights(top, 0o555, 0o444)
}

fn add_rights(top: &Path, of_directories: u32, of_files: u32) -> io::Result<()> {
    let mut waiting = vec![top.to_owned()];
    while let Some(path) = waiting.pop() {
        let Ok(found) = path.symlink_metadata() else {
            continue;
        };
        let mode = found.permissions().mode();
        let added = if found.is_dir() {
            of_directories
        } else {
            of_files
        };
        if !found.is_symlink() && mode & added != added {
            fs::set_permissions(&path, Permissions::from_mode(mode | added))?;
        }

        if found.is_dir() {
            for entry in fs::read_dir(&path)? {
                waiting.push(entry?.path());
            }
        }
    }
    Ok(())
}
