//! Changes modes, owners, times and sizes for programs, within their own directories.
//!
//! The kernel would let them change every file of the node's user. Landlock lets no file move or be
//! linked into the sandbox, so a file's path tells whether it is a program's.

use std::path::PathBuf;

use rustix::fs::{self, AtFlags, CWD, FileType, Mode, OFlags, Stat, Timespec, Timestamps};
use rustix::io::{Errno, Result};

use super::thread::{Pinned, Thread};

/// The file that a call names: a descriptor, the address of a path from there, and `AT_` flags.
struct Target(u64, Option<u64>, u64);

enum Change {
    Mode(u64),
    Owner(u64, u64),
    Times(Timestamps),
    Size(u64),
}

/// Carries out a call.
pub(super) fn change(thread: Thread<'_>, number: libc::c_long, arguments: [u64; 6]) -> Result<()> {
    let (target, change) = parse(thread, number, arguments)?;
    let file = find(thread, &target)?;
    if !thread.layout.owns(&file)? {
        return Err(Errno::PERM);
    }

    let found = fs::fstat(&file.descriptor)?;
    match change {
        Change::Mode(mode) => fs::chmod(file.handle(), permitted_mode(thread, mode, &found)),
        Change::Times(times) => fs::utimensat(CWD, file.handle(), &times, AtFlags::empty()),
        Change::Size(size) => resize(thread, &file, size),
        Change::Owner(user, group) => {
            let stays = |new: u64, old| [u32::MAX, old].contains(&(new as u32));
            match stays(user, found.st_uid) && stays(group, found.st_gid) {
                true => Ok(()),
                false => Err(Errno::PERM),
            }
        }
    }
}

#[rustfmt::skip]
fn parse(thread: Thread<'_>, number: libc::c_long, arguments: [u64; 6]) -> Result<(Target, Change)> {
    let [first, second, third, fourth, fifth, _] = arguments;
    let descriptor = Target(first, None, 0);
    let path = |flags: i32| Target(libc::AT_FDCWD as u64, Some(first), flags as u64);
    let at = |flags| Target(first, (second != 0).then_some(second), flags);
    let times = |address, fraction_ns| read_times(thread, address, fraction_ns).map(Change::Times);

    Ok(match number {
        libc::SYS_fchmod => (descriptor, Change::Mode(second)),
        libc::SYS_fchmodat => (at(0), Change::Mode(third)),
        libc::SYS_fchown => (descriptor, Change::Owner(second, third)),
        libc::SYS_fchownat => (at(fifth), Change::Owner(third, fourth)),
        libc::SYS_utimensat => (at(fourth), times(third, Some(1))?),
        libc::SYS_truncate => (path(0), Change::Size(second)),
        #[cfg(target_arch = "x86_64")] libc::SYS_chmod => (path(0), Change::Mode(second)),
        #[cfg(target_arch = "x86_64")] libc::SYS_chown => (path(0), Change::Owner(second, third)),
        #[cfg(target_arch = "x86_64")] libc::SYS_lchown => (path(libc::AT_SYMLINK_NOFOLLOW), Change::Owner(second, third)),
        #[cfg(target_arch = "x86_64")] libc::SYS_utime => (path(0), times(second, None)?),
        #[cfg(target_arch = "x86_64")] libc::SYS_utimes => (path(0), times(second, Some(1000))?),
        #[cfg(target_arch = "x86_64")] libc::SYS_futimesat => (at(0), times(third, Some(1000))?),
        _ => return Err(Errno::NOSYS),
    })
}

fn find(thread: Thread<'_>, &Target(base, address, flags): &Target) -> Result<Pinned> {
    let flags = AtFlags::from_bits_retain(flags as u32);
    let path = match address {
        Some(address) => thread.read_path(address)?,
        None => PathBuf::new(),
    };
    let reached = thread.reach(base as i32, &path);

    match path.as_os_str().is_empty() {
        true if address.is_some() && !flags.contains(AtFlags::EMPTY_PATH) => Err(Errno::NOENT),
        true => Pinned::find(&reached, OFlags::empty()).map_err(|_| Errno::BADF),
        false if flags.contains(AtFlags::SYMLINK_NOFOLLOW) => {
            Pinned::find(&reached, OFlags::NOFOLLOW)
        }
        false => Pinned::find(&reached, OFlags::empty()),
    }
}

/// Reads two times. Each has seconds, and with `fraction_ns` also a number of such parts of a second.
fn read_times(thread: Thread<'_>, address: u64, fraction_ns: Option<i64>) -> Result<Timestamps> {
    let number = |index: u64| {
        thread
            .read_number(address.wrapping_add(8 * index))
            .map(u64::cast_signed)
    };
    let time = |index| {
        let (tv_sec, tv_nsec) = match fraction_ns {
            _ if address == 0 => (0, fs::UTIME_NOW),
            Some(unit) => (
                number(2 * index)?,
                number(2 * index + 1)?.saturating_mul(unit),
            ),
            None => (number(index)?, 0),
        };
        Result::Ok(Timespec { tv_sec, tv_nsec })
    };
    Ok(Timestamps {
        last_access: time(0)?,
        last_modification: time(1)?,
    })
}

/// Returns the mode that a file gets. Without namespaces, the meter and the warden have no more rights
/// than programs, and must be able to measure directories, and to save the files of a session.
fn permitted_mode(thread: Thread<'_>, mode: u64, found: &Stat) -> Mode {
    let mode = Mode::from_raw_mode(mode as u32);
    let kind = FileType::from_raw_mode(found.st_mode);
    let must_be_readable = thread.layout.is_session || kind == FileType::Directory;
    if must_be_readable && !thread.layout.has_namespaces {
        crate::files::readable_mode(mode, kind)
    } else {
        mode
    }
}

fn resize(thread: Thread<'_>, file: &Pinned, size: u64) -> Result<()> {
    let mut limit = libc::rlimit {
        rlim_cur: 0,
        rlim_max: 0,
    };
    // SAFETY: the pointer is to a live value of the type that the call fills.
    unsafe {
        libc::prlimit(
            thread.tid,
            libc::RLIMIT_FSIZE,
            std::ptr::null(),
            &raw mut limit,
        )
    };
    if size > limit.rlim_cur {
        return Err(Errno::FBIG);
    }
    // Opening a named pipe would wait for its other end.
    let flags = OFlags::WRONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    fs::ftruncate(fs::open(file.handle(), flags, Mode::empty())?, size)
}
