//! Opens for programs what Landlock cannot tell from that of others: their local sockets, and their
//! own part of `/proc`.
//!
//! A tracer cannot give a process a descriptor, so these calls come from a filter's listener. None
//! of them goes on to the kernel.

use std::ffi::OsStr;
use std::os::fd::{OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::{Mode, OFlags};
use rustix::io::{Errno, Result};
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};

use super::layout::Layout;
use super::tasks::SharedTasks;
use super::thread::{Pinned, Thread};
use crate::filter::native::enter_ruleset;
use crate::intercepted::Intercepted;
use crate::processes::{field_of, read_kernel_file};

/// Files of `/proc` about the machine that every container shows too. The first is the folder itself.
#[rustfmt::skip]
const OF_MACHINE: &[&str] = &[
    "", "cpuinfo", "meminfo", "stat", "loadavg", "uptime", "version", "vmstat", "filesystems",
    "sys/kernel/osrelease", "sys/kernel/pid_max", "sys/kernel/ngroups_max", "sys/kernel/random/uuid",
    "sys/vm/overcommit_memory", "sys/vm/max_map_count", "sys/vm/mmap_min_addr", "sys/crypto/fips_enabled",
];

/// Files of a process that are about nothing else, unlike `net` and `mounts`.
#[rustfmt::skip]
const OF_PROCESS: &[&str] = &[
    "auxv", "children", "cmdline", "comm", "environ", "fd", "fdinfo", "io", "limits", "maps", "mem",
    "oom_score_adj", "schedstat", "smaps", "smaps_rollup", "stat", "statm", "status", "task", "wchan",
];

/// Pause before a connection to a server with a full backlog is tried again.
const RETRY_AFTER: Duration = Duration::from_millis(5);

/// Returns whether a path is the broker's. A link that leads out of `/proc` is left to Landlock.
pub(super) fn is_in_proc(path: &Path) -> bool {
    let is_link = |part: &OsStr| part == "exe" || part == "cwd" || part == "root";
    let is_descriptor = path.iter().rev().skip(1).any(|part| part == "fd");
    path == Path::new("/dev/fd")
        || path.starts_with("/proc") && !is_descriptor && !path.iter().any(is_link)
}

/// Returns whether a relative path can be that of a file in `/proc`, as `ps` uses them.
pub(super) fn may_be_in_proc(path: &Path) -> bool {
    path.file_name().is_some_and(|name| {
        OF_PROCESS
            .iter()
            .chain(OF_MACHINE)
            .any(|known| name == *known)
    })
}

#[derive(Clone, Copy)]
pub(super) struct Broker {
    pub(super) layout: &'static Layout,
    pub(super) tasks: &'static SharedTasks,
    pub(super) ruleset: RawFd,
}

impl Broker {
    /// Answers calls until the listener fails. They fail too from then on.
    pub(super) fn serve(self, listener: OwnedFd) {
        let listener = Arc::new(listener);
        while let Some(mut call) = Intercepted::receive(&listener) {
            call.refuse_unless_finished(Errno::NOMEM);
            if call.number() == libc::SYS_openat {
                self.answer(call);
            } else {
                // A connection can take long, and binding restricts its thread for good.
                let _ = std::thread::Builder::new().spawn(move || self.answer(call));
            }
        }
    }

    fn answer(self, call: Intercepted) {
        let Ok(memory) = call.memory() else { return };
        let thread = Thread {
            tid: call.tid().cast_signed(),
            memory: &memory,
            layout: self.layout,
        };
        let result = match call.number() {
            libc::SYS_openat => self.open(&call, thread),
            _ => self.replace_socket(&call, thread).map(|()| 0),
        };
        call.finish(result);
    }

    fn open(self, call: &Intercepted, thread: Thread<'_>) -> Result<i64> {
        let [base, address, flags, ..] = call.arguments();
        let flags = OFlags::from_bits_retain(flags as u32);
        let path = thread
            .absolute(base as i32, &thread.read_path(address)?)
            .ok_or(Errno::BADF)?;
        let file = Pinned::find(&self.without_self(thread, path)?, flags & OFlags::DIRECTORY)?;
        if flags.intersects(OFlags::ACCMODE) || !self.may_read(thread, &file.real_path()?) {
            return Err(Errno::ACCESS);
        }
        let opened = rustix::fs::open(file.handle(), OFlags::CLOEXEC, Mode::empty())?;
        call.add_descriptor(&opened, None, flags)
    }

    /// Replaces the names that would stand for the supervisor here.
    fn without_self(self, Thread { tid, .. }: Thread<'_>, path: PathBuf) -> Result<PathBuf> {
        let pid = self.tasks.lock().process_of(tid).ok_or(Errno::ACCESS)?;
        for (name, meant) in [
            ("/proc/self", format!("/proc/{pid}")),
            ("/proc/thread-self", format!("/proc/{pid}/task/{tid}")),
            ("/dev/fd", format!("/proc/{pid}/fd")),
        ] {
            if let Ok(rest) = path.strip_prefix(name) {
                return Ok(Path::new(&meant).join(rest));
            }
        }
        Ok(path)
    }

    fn may_read(self, thread: Thread<'_>, path: &Path) -> bool {
        let Some(name) = path.strip_prefix("/proc").ok().and_then(Path::to_str) else {
            return false;
        };
        let mut parts = name.split('/');
        let Some(Ok(tid)) = parts.next().map(str::parse) else {
            return OF_MACHINE.contains(&name);
        };

        let tasks = self.tasks.lock();
        // The memory of another program can hold the tests that this one must pass.
        let is_private =
            name.ends_with("/mem") && tasks.process_of(tid) != tasks.process_of(thread.tid);
        tasks.may_reach(thread.tid, tid)
            && !is_private
            && parts.all(|part| OF_PROCESS.contains(&part) || part.parse::<u32>().is_ok())
    }

    /// Binds or connects a new socket, and puts it in the place of the program's. Taking that one
    /// would need `pidfd_getfd`, which containers refuse.
    fn replace_socket(self, call: &Intercepted, thread: Thread<'_>) -> Result<()> {
        let [descriptor, address, length, ..] = call.arguments();
        let descriptor = descriptor as u32;
        let path = read_address(thread, address, length as u32)?;
        let about = read_kernel_file(&format!("/proc/{}/fdinfo/{descriptor}", thread.tid));
        let flags = u32::from_str_radix(field_of(&about, "flags:"), 8).map_err(|_| Errno::BADF)?;
        let flags = OFlags::from_bits_retain(flags);

        let socket_flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket =
            rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, socket_flags, None)?;
        if call.number() == libc::SYS_bind {
            let path = thread.absolute(libc::AT_FDCWD, &path).ok_or(Errno::NOENT)?;
            let address = SocketAddrUnix::new(self.layout.locate(&path).unwrap_or(path))?;
            // Programs ask the socket for its path, so it cannot be bound by a handle of its folder.
            enter_ruleset(self.ruleset)?;
            rustix::net::bind(&socket, &address)?;
        } else {
            let server = Pinned::find(&thread.reach(libc::AT_FDCWD, &path), OFlags::empty())?;
            if !self.layout.is_own(&server.real_path()?) {
                return Err(Errno::ACCESS);
            }
            while let Err(errno) =
                rustix::net::connect(&socket, &SocketAddrUnix::new(server.handle())?)
            {
                if errno != Errno::AGAIN
                    || flags.contains(OFlags::NONBLOCK)
                    || call.check_waiting().is_err()
                {
                    return Err(errno);
                }
                std::thread::sleep(RETRY_AFTER);
            }
        }

        rustix::io::ioctl_fionbio(&socket, flags.contains(OFlags::NONBLOCK))?;
        call.add_descriptor(&socket, Some(descriptor), flags)
            .map(drop)
    }
}

/// Reads the path of a local socket. Abstract addresses are refused, because the host shares them.
fn read_address(thread: Thread<'_>, address: u64, length: u32) -> Result<PathBuf> {
    let mut bytes = [0; size_of::<libc::sockaddr_un>()];
    thread.read(
        address,
        bytes.get_mut(..length as usize).ok_or(Errno::INVAL)?,
    )?;
    match bytes[size_of::<libc::sa_family_t>()..]
        .split(|byte| *byte == 0)
        .next()
    {
        None | Some([]) => Err(Errno::ACCESS),
        Some(path) => Ok(OsStr::from_bytes(path).into()),
    }
}
