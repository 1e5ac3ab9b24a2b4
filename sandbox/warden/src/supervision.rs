//! Requests of a warden to the supervisor of its native sandbox. Without one, they have no effect.
//!
//! A request is a call of `prctl` with an option that Linux does not have. The supervisor answers it
//! as the warden's tracer.

use std::os::fd::RawFd;
use std::sync::LazyLock;

use rustix::process::Pid;

/// The option of `prctl`. The next argument is one of the requests below.
pub(crate) const OPTION: libc::c_int = 0x5155_4f52;

pub(crate) const RULESET: u64 = 0;
pub(crate) const COUNT: u64 = 1;
pub(crate) const PROCESSES: u64 = 2;
pub(crate) const LIMIT: u64 = 3;
pub(crate) const KILL_ALL: u64 = 4;
pub(crate) const PROTECT: u64 = 5;
pub(crate) const HOLD: u64 = 6;
pub(crate) const RELEASE: u64 = 7;
pub(crate) const HAS_NAMESPACES: u64 = 8;
pub(crate) const LANDLOCK: u64 = 9;

/// A counter of the supervisor.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Count {
    /// CPU time of the tracer, the warden and everything that it has started, in microseconds.
    CpuUs,
    /// Processes and threads, with the warden. Those that have ended count until they are reaped.
    Tasks,
    /// Memory of the programs at the last measurement.
    MemoryBytes,
    /// Processes that were killed for lack of memory.
    MemoryKills,
    /// Times that all programs were killed for their files, since the limits were set.
    DiskKills,
    /// Internet sockets that programs were refused, since the limits were set.
    RefusedSockets,
    /// Threads that wait for the supervisor, or have just done so.
    Waiting,
}

impl Count {
    /// All counters, in the order of their numbers.
    pub(crate) const ALL: [Self; 7] = [
        Self::CpuUs,
        Self::Tasks,
        Self::MemoryBytes,
        Self::MemoryKills,
        Self::DiskKills,
        Self::RefusedSockets,
        Self::Waiting,
    ];
}

/// Limits of all programs together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Size {
    pub(crate) memory_kb: u64,
    pub(crate) tasks: u64,
    pub(crate) disk_kb: Option<u64>,
}

impl Size {
    /// Reads the arguments of [`LIMIT`].
    pub(crate) fn of_request([memory_kb, tasks, disk_kb]: [u64; 3]) -> Option<Self> {
        let disk_kb = (disk_kb > 0).then_some(disk_kb);
        (memory_kb > 0).then_some(Self {
            memory_kb,
            tasks,
            disk_kb,
        })
    }
}

/// Returns the inherited descriptor of the programs' Landlock rules, if there is a supervisor.
pub(crate) fn ruleset() -> Option<RawFd> {
    static DESCRIPTOR: LazyLock<Option<u64>> = LazyLock::new(|| call(RULESET, [0; 3]));
    DESCRIPTOR.map(|descriptor| descriptor as RawFd)
}

/// Returns whether this process has a supervisor.
pub(crate) fn is_on() -> bool {
    ruleset().is_some()
}

/// Returns whether it has one that is the first process of the sandbox's own namespaces.
pub(crate) fn has_namespaces() -> bool {
    static ANSWER: LazyLock<Option<u64>> = LazyLock::new(|| request(HAS_NAMESPACES, [0; 3]));
    *ANSWER == Some(1)
}

/// Returns whether it has one without namespaces. The sandbox then shares the host's file system
/// and network, and the warden has no more rights than its programs.
pub(crate) fn shares_host() -> bool {
    is_on() && !has_namespaces()
}

/// Returns the version of Landlock that the supervisor uses.
pub(crate) fn landlock() -> Option<u64> {
    request(LANDLOCK, [0; 3])
}

pub(crate) fn count(count: Count) -> Option<u64> {
    request(COUNT, [count as u64, 0, 0])
}

/// Returns all processes but the warden.
pub(crate) fn processes() -> Vec<i32> {
    let mut pids = vec![0; 64];
    loop {
        let room = pids.len();
        let place = pids.as_mut_ptr().expose_provenance() as u64;
        let count = request(PROCESSES, [place, room as u64, 0]).unwrap_or(0) as usize;
        if count <= room {
            pids.truncate(count);
            return pids;
        }
        pids.resize(2 * count, 0);
    }
}

/// Sets or lifts the limits.
pub(crate) fn limit(size: Option<Size>) {
    let arguments = size.map(|size| [size.memory_kb, size.tasks, size.disk_kb.unwrap_or(0)]);
    request(LIMIT, arguments.unwrap_or_default());
}

/// Kills all processes but the warden, also those that are just being forked.
pub(crate) fn kill_all() {
    request(KILL_ALL, [0; 3]);
}

/// Puts a template out of the reach of programs, and exempts it from their limits.
pub(crate) fn protect(template: Pid) {
    request(PROTECT, [template.as_raw_pid() as u64, 0, 0]);
}

/// Makes a thread stop soon, until [`release`].
pub(crate) fn hold(tid: i32) {
    request(HOLD, [tid as u64, 0, 0]);
}

pub(crate) fn release() {
    request(RELEASE, [0; 3]);
}

fn request(kind: u64, arguments: [u64; 3]) -> Option<u64> {
    if is_on() { call(kind, arguments) } else { None }
}

fn call(kind: u64, [first, second, third]: [u64; 3]) -> Option<u64> {
    // SAFETY: only `PROCESSES` touches memory, and only as much as its arguments name.
    let result = unsafe { libc::syscall(libc::SYS_prctl, OPTION, kind, first, second, third) };
    u64::try_from(result).ok()
}
