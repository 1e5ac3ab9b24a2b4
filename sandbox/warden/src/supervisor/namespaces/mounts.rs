//! System calls for mounts.

use std::ffi::CString;
use std::io;
use std::os::fd::{FromRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::LazyLock;

use libc::c_ulong;
use quorun_warden::protocol::native::most_files;
use rustix::fs::{AtFlags, StatVfsMountFlags, StatxFlags};

use super::{checked, failed};
use crate::processes::read_kernel_file;

/// Flags of the file systems in memory.
const PLAIN: c_ulong = libc::MS_NOSUID | libc::MS_NODEV;

/// Attributes of a mount.
pub(super) const WRITABLE: u64 = libc::MOUNT_ATTR_NOSUID | libc::MOUNT_ATTR_NODEV;
pub(super) const READ_ONLY: u64 = WRITABLE | libc::MOUNT_ATTR_RDONLY;
/// A device can still be written, but its mode and times stay.
pub(super) const DEVICE: u64 = libc::MOUNT_ATTR_NOSUID | libc::MOUNT_ATTR_RDONLY;

/// Keeps mounts from passing between the host and this namespace.
pub(super) fn make_private() -> io::Result<()> {
    let root = Path::new("/");
    mount(root, root, "", libc::MS_REC | libc::MS_PRIVATE, "")
}

/// Mounts a new file system of the kernel.
pub(super) fn create(kind: &str, target: &Path, options: &str) -> io::Result<()> {
    let flags = match kind {
        "devpts" => libc::MS_NOSUID | libc::MS_NOEXEC,
        _ => PLAIN,
    };
    mount(Path::new(kind), target, kind, flags, options)
}

/// Shows a path, with the mounts below it, at another one too.
pub(super) fn bind(source: &Path, target: &Path, attributes: u64) -> io::Result<()> {
    mount(source, target, "", libc::MS_BIND | libc::MS_REC, "")?;
    restrict(target, attributes, libc::AT_RECURSIVE)
}

/// Makes one mount read-only, but not those below it.
pub(super) fn seal(target: &Path) -> io::Result<()> {
    restrict(target, READ_ONLY, 0)
}

/// Returns a view of a directory that has no path, and none of the mounts below that directory.
pub(super) fn open_view(directory: &Path) -> io::Result<OwnedFd> {
    let path = c_string(directory)?;
    let flags = libc::OPEN_TREE_CLONE | libc::OPEN_TREE_CLOEXEC;
    // SAFETY: the call only reads the string.
    let view = unsafe { libc::syscall(libc::SYS_open_tree, libc::AT_FDCWD, path.as_ptr(), flags) };
    checked(view).map_err(failed(directory.display()))?;
    // SAFETY: the result is a new descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(view as i32) })
}

/// Makes the working directory the root, and drops all of the host's mounts.
pub(super) fn pivot() -> io::Result<()> {
    rustix::process::pivot_root(".", ".")?;
    // SAFETY: the call only reads the string.
    checked(unsafe { libc::umount2(c".".as_ptr(), libc::MNT_DETACH) })?;
    std::env::set_current_dir("/")
}

/// Returns whether a file lies on a writable mount of this namespace. Call it only after [`pivot`].
pub(in crate::supervisor) fn is_on_writable_mount(file: &OwnedFd) -> rustix::io::Result<bool> {
    static MOUNTS: LazyLock<Vec<u64>> = LazyLock::new(|| {
        let list = read_kernel_file("/proc/self/mountinfo");
        Vec::from_iter(
            list.lines()
                .filter_map(|line| line.split(' ').next()?.parse().ok()),
        )
    });
    let mount = rustix::fs::statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID)?.stx_mnt_id;
    let flags = rustix::fs::fstatvfs(file)?.f_flag;
    Ok(MOUNTS.contains(&mount) && !flags.contains(StatVfsMountFlags::RDONLY))
}

/// Gives a file system in memory a size, but no less than it has in use. Returns that size, in KiB.
pub(in crate::supervisor) fn resize(target: &Path, size_kb: u64) -> io::Result<u64> {
    let now = rustix::fs::statvfs(target)?;
    let files = most_files(size_kb).max(now.f_files - now.f_ffree + 1);
    let size_kb = size_kb.max(used_kb(target)?);
    let options = format!("size={size_kb}k,nr_inodes={files}");
    mount(target, target, "", libc::MS_REMOUNT | PLAIN, &options)?;
    Ok(size_kb)
}

/// Returns the space that the files of a file system take, in KiB, with those that have no name.
pub(in crate::supervisor) fn used_kb(target: &Path) -> io::Result<u64> {
    let now = rustix::fs::statvfs(target)?;
    Ok(((now.f_blocks - now.f_bfree) * now.f_frsize) >> 10)
}

fn mount(
    source: &Path,
    target: &Path,
    kind: &str,
    flags: c_ulong,
    options: &str,
) -> io::Result<()> {
    let from = c_string(source)?;
    let to = c_string(target)?;
    let kind = CString::new(kind)?;
    let options = CString::new(options)?;
    // SAFETY: the call only reads the strings.
    let result = unsafe {
        libc::mount(
            from.as_ptr(),
            to.as_ptr(),
            kind.as_ptr(),
            flags,
            options.as_ptr().cast(),
        )
    };
    checked(result).map_err(failed(source.display()))
}

/// Adds attributes. Unlike a remount, this keeps those that the host has locked.
fn restrict(target: &Path, attributes: u64, flags: libc::c_int) -> io::Result<()> {
    let path = c_string(target)?;
    let change = libc::mount_attr {
        attr_set: attributes,
        attr_clr: 0,
        propagation: 0,
        userns_fd: 0,
    };
    // SAFETY: the call only reads the string, and the structure whose size it gets.
    let result = unsafe {
        libc::syscall(
            libc::SYS_mount_setattr,
            libc::AT_FDCWD,
            path.as_ptr(),
            flags,
            &raw const change,
            size_of_val(&change),
        )
    };
    checked(result).map_err(failed(target.display()))
}

fn c_string(path: &Path) -> io::Result<CString> {
    Ok(CString::new(path.as_os_str().as_bytes())?)
}
