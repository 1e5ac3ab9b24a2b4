//! Opens for programs what Landlock cannot tell from that of others: their local sockets, and their
//! own part of `/proc`. With namespaces only connections are left: a read-only mount does not keep a
//! program from the sockets in it.
//!
//! A tracer cannot give a process a descriptor, so these calls come from a filter's listener. None
//! of them goes on to the kernel.

use std::ffi::OsStr;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use rustix::fs::{Mode, OFlags};
use rustix::io::{Errno, Result};
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags};

use super::layout::Layout;
use super::tasks::SharedTasks;
use super::thread::{Pinned, Thread};
use crate::filter::native::{enter_ruleset, errno_of};
use crate::intercepted::Intercepted;
use crate::processes::{Status, field_of, read_kernel_file};

/// Files of `/proc` about the host that every container shows too. The first is the directory itself.
#[rustfmt::skip]
pub(super) const OF_HOST: &[&str] = &[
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

/// Maximum number of connections that wait at once. Such a thread can outlive its program.
const MAX_CONNECTING: usize = 256;

/// Returns whether a path is the broker's. A link that leads out of `/proc` is left to Landlock.
pub(super) fn is_in_proc(path: &Path) -> bool {
    let is_link = |part: &OsStr| part == "exe" || part == "cwd" || part == "root";
    let is_descriptor = path.iter().rev().skip(1).any(|part| part == "fd");
    path == Path::new("/dev/fd")
        || path.starts_with("/proc") && !is_descriptor && !path.iter().any(is_link)
}

/// Returns whether a relative path can be that of a file in `/proc`, as `ps` uses them.
pub(super) fn may_be_in_proc(path: &Path) -> bool {
    path.file_name()
        .is_some_and(|name| OF_PROCESS.iter().chain(OF_HOST).any(|known| name == *known))
}

#[derive(Clone, Copy)]
pub(super) struct Broker {
    pub(super) layout: &'static Layout,
    pub(super) tasks: &'static SharedTasks,
    pub(super) ruleset: RawFd,
    pub(super) connecting: &'static AtomicUsize,
}

impl Broker {
    /// Answers calls until the listener fails. They fail too from then on.
    pub(super) fn serve(self, listener: OwnedFd) {
        let listener = Arc::new(listener);
        while let Some(mut call) = Intercepted::receive(&listener) {
            call.refuse_unless_finished(Errno::NOMEM);
            if call.number() == libc::SYS_openat {
                self.answer(call);
            } else if self.connecting.load(Ordering::Relaxed) < MAX_CONNECTING {
                self.connecting.fetch_add(1, Ordering::Relaxed);
                let end = move || self.connecting.fetch_sub(1, Ordering::Relaxed);
                // A connection can take long, and binding restricts its thread for good.
                let started = std::thread::Builder::new().spawn(move || {
                    self.answer(call);
                    end();
                });
                if started.is_err() {
                    end();
                }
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
            _ if self.layout.has_namespaces => self.connect(&call, thread).map(|()| 0),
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
        let file = find_in_proc(thread, self.tasks, path, flags & OFlags::DIRECTORY)?;
        if flags.intersects(OFlags::ACCMODE) {
            return Err(Errno::ACCESS);
        }
        let opened = rustix::fs::open(file.handle(), OFlags::CLOEXEC, Mode::empty())?;
        call.add_descriptor(&opened, None, flags)
    }

    /// Connects the program's own socket. Any address but a path lies within the network namespace.
    fn connect(self, call: &Intercepted, thread: Thread<'_>) -> Result<()> {
        let [descriptor, address, length, ..] = call.arguments();
        let socket = take_descriptor(thread.tid, descriptor as RawFd)?;
        call.check_waiting().map_err(|error| errno_of(&error))?;
        let mut bytes = [0; size_of::<libc::sockaddr_storage>()];
        let bytes = bytes
            .get_mut(..length as u32 as usize)
            .ok_or(Errno::INVAL)?;
        thread.read(address, bytes)?;

        let is_local = bytes.starts_with(&(libc::AF_UNIX as libc::sa_family_t).to_ne_bytes());
        if let Some(path) = path_of(bytes).filter(|_| is_local) {
            let server = Pinned::find(&thread.reach(libc::AT_FDCWD, &path), OFlags::empty())?;
            if !self.layout.owns(&server)? {
                return Err(Errno::ACCESS);
            }
            return rustix::net::connect(&socket, &SocketAddrUnix::new(server.handle())?);
        }
        // SAFETY: the call reads as many bytes as the address has.
        match unsafe { libc::connect(socket.as_raw_fd(), bytes.as_ptr().cast(), length as u32) } {
            0 => Ok(()),
            _ => Err(errno_of(&std::io::Error::last_os_error())),
        }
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
            // Programs ask the socket for its path, so it cannot be bound by a handle of its directory.
            enter_ruleset(self.ruleset)?;
            rustix::net::bind(&socket, &address)?;
        } else {
            let server = Pinned::find(&thread.reach(libc::AT_FDCWD, &path), OFlags::empty())?;
            if !self.layout.owns(&server)? {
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
    path_of(&bytes).ok_or(Errno::ACCESS)
}

/// Returns the path in the address of a local socket, unless that is abstract.
fn path_of(address: &[u8]) -> Option<PathBuf> {
    let name = address.get(size_of::<libc::sa_family_t>()..)?;
    let path = name.split(|byte| *byte == 0).next()?;
    (!path.is_empty()).then(|| OsStr::from_bytes(path).into())
}

/// Returns a copy of a thread's descriptor. All threads of a process have one table.
fn take_descriptor(tid: i32, descriptor: RawFd) -> Result<OwnedFd> {
    let open =
        |id, flags| rustix::process::pidfd_open(Pid::from_raw(id).ok_or(Errno::SRCH)?, flags);
    // Before Linux 6.9, only a whole process can be opened.
    let owner = open(tid, PidfdFlags::from_bits_retain(libc::PIDFD_THREAD))
        .or_else(|_| open(Status::of(tid).number("Tgid:") as i32, PidfdFlags::empty()))?;
    rustix::process::pidfd_getfd(owner, descriptor, PidfdGetfdFlags::empty())
}

/// Finds a path in `/proc` for a thread. What that may not read is missing.
pub(super) fn find_in_proc(
    thread: Thread<'_>,
    tasks: &SharedTasks,
    path: PathBuf,
    flags: OFlags,
) -> Result<Pinned> {
    let file = Pinned::find(&without_self(thread, tasks, path)?, flags)?;
    if !may_read(thread, tasks, &file.real_path()?) {
        return Err(Errno::NOENT);
    }
    Ok(file)
}

/// Replaces the names that would stand for the supervisor here.
fn without_self(
    Thread { tid, .. }: Thread<'_>,
    tasks: &SharedTasks,
    path: PathBuf,
) -> Result<PathBuf> {
    let pid = tasks.lock().process_of(tid).ok_or(Errno::ACCESS)?;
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

fn may_read(thread: Thread<'_>, tasks: &SharedTasks, path: &Path) -> bool {
    let Some(name) = path.strip_prefix("/proc").ok().and_then(Path::to_str) else {
        return false;
    };
    let mut parts = name.split('/');
    let Some(Ok(tid)) = parts.next().map(str::parse) else {
        return OF_HOST.contains(&name);
    };

    let tasks = tasks.lock();
    // The memory of another program can hold the tests that this one must pass.
    let is_private =
        name.ends_with("/mem") && tasks.process_of(tid) != tasks.process_of(thread.tid);
    tasks.may_reach(thread.tid, tid)
        && !is_private
        && parts.all(|part| OF_PROCESS.contains(&part) || part.parse::<u32>().is_ok())
}
