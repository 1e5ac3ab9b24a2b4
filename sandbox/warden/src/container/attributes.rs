//! Extended attributes that a program can set: its own, access control lists, and file capabilities.

use std::io;
use std::os::fd::BorrowedFd;

use rustix::fs::{
    XattrFlags, fgetxattr, fgetxattr_query, flistxattr, flistxattr_query, fremovexattr, fsetxattr,
};

/// Prefix of a program's own attributes.
pub(super) const USER: &str = "user.";

/// Returns whether this container saves and restores an attribute. Capabilities have no effect in most.
fn is_kept(name: &[u8]) -> bool {
    name.starts_with(USER.as_bytes())
        || name.starts_with(b"system.posix_acl_")
        || name == b"security.capability" && super::capabilities::allow_set_id()
}

/// Returns the sorted names and values. Some file systems have none.
pub(super) fn read(file: BorrowedFd<'_>) -> Vec<(Vec<u8>, Vec<u8>)> {
    let sized = |size: rustix::io::Result<usize>,
                 read: &dyn Fn(&mut [u8]) -> rustix::io::Result<usize>| {
        let mut bytes = vec![0; size.ok()?];
        let length = if bytes.is_empty() {
            0
        } else {
            read(&mut bytes).ok()?
        };
        bytes.truncate(length);
        Some(bytes)
    };
    let names =
        sized(flistxattr_query(file), &|buffer| flistxattr(file, buffer)).unwrap_or_default();
    let names = names.split(|byte| *byte == 0).filter(|name| is_kept(name));
    let mut found: Vec<_> = names
        .filter_map(|name| {
            Some((
                name.to_vec(),
                sized(fgetxattr_query(file, name), &|buffer| {
                    fgetxattr(file, name, buffer)
                })?,
            ))
        })
        .collect();
    found.sort();
    found
}

/// Replaces the attributes whose names begin with `prefix`.
pub(super) fn replace(
    file: BorrowedFd<'_>,
    prefix: &str,
    new: &[(Vec<u8>, Vec<u8>)],
) -> io::Result<()> {
    for (name, _) in read(file)
        .iter()
        .filter(|(name, _)| name.starts_with(prefix.as_bytes()))
    {
        fremovexattr(file, &name[..])?;
    }
    new.iter()
        .filter(|(name, _)| is_kept(name))
        .try_for_each(|(name, value)| Ok(fsetxattr(file, &name[..], value, XattrFlags::empty())?))
}
