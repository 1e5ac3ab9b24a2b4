//! Renames and links files for programs, within their own directories. The first version of Landlock
//! refuses both between any two directories.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{self, AtFlags, CWD, OFlags, RenameFlags};
use rustix::io::{Errno, Result};

use super::layout::Layout;
use super::thread::Pinned;

pub(super) fn rename(layout: &Layout, from: &Path, to: &Path, flags: u32) -> Result<()> {
    let (old_directory, old_name) = own_place(layout, from)?;
    let (new_directory, new_name) = own_place(layout, to)?;
    let flags = RenameFlags::from_bits_retain(flags);
    fs::renameat_with(
        old_directory.descriptor,
        old_name,
        new_directory.descriptor,
        new_name,
        flags,
    )
}

pub(super) fn link(layout: &Layout, from: &Path, to: &Path, flags: u32) -> Result<()> {
    let follows = AtFlags::from_bits_retain(flags).contains(AtFlags::SYMLINK_FOLLOW);
    let file = Pinned::find(
        from,
        if follows {
            OFlags::empty()
        } else {
            OFlags::NOFOLLOW
        },
    )?;
    if !layout.owns(&file)? {
        return Err(Errno::XDEV);
    }
    let (directory, name) = own_place(layout, to)?;
    fs::linkat(
        CWD,
        file.handle(),
        directory.descriptor,
        name,
        AtFlags::SYMLINK_FOLLOW,
    )
}

/// Returns the directory and the name of a path, if programs may write that directory.
fn own_place<'a>(layout: &Layout, path: &'a Path) -> Result<(Pinned, &'a [u8])> {
    // `Path` would drop a final `/` or `.`, which the kernel must see.
    let bytes = path.as_os_str().as_bytes();
    let last = bytes
        .windows(2)
        .rposition(|pair| pair[0] == b'/' && pair[1] != b'/');
    let (directory, name) = bytes.split_at(last.ok_or(Errno::BUSY)? + 1);
    let directory = Path::new(OsStr::from_bytes(directory));
    let directory = Pinned::find(directory, OFlags::DIRECTORY)?;
    if !layout.may_write(&directory)? {
        return Err(Errno::ACCESS);
    }
    Ok((directory, name))
}
