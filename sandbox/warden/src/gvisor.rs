//! Measurements in gVisor, whose kernel is a process of the host.
//!
//! The container's limits apply to that process, so reaching one ends the whole sandbox. The node
//! therefore gives the container more, and the warden enforces the limits of programs with these
//! figures. gVisor's own control groups count CPU time and processes, but do not limit memory.

use std::sync::LazyLock;
use std::time::Duration;

use quorun_warden::protocol::CPUS_VARIABLE;

use crate::processes::{processors, read_kernel_file};

/// Size of gVisor's heap that no job is charged for, in KiB. Beyond it, a sandbox serves no further job.
const OWN_HEAP_KB: u64 = 64 << 10;

/// Returns whether gVisor is the kernel. All its versions claim the same time of their build.
pub(crate) fn is_kernel() -> bool {
    static FOUND: LazyLock<bool> = LazyLock::new(|| {
        // `sudo` asks too, and can be in a `chroot` without `/proc`.
        // SAFETY: the structure consists of bytes, and the kernel ends each of its texts with a zero.
        unsafe {
            let mut names: libc::utsname = std::mem::zeroed();
            libc::uname(&raw mut names);
            std::ffi::CStr::from_ptr(names.version.as_ptr())
                == c"#1 SMP Sun Jan 10 15:06:54 PST 2016"
        }
    });
    *FOUND
}

/// Returns the memory of all processes and of the files in memory, in KiB. Returns `None` in Linux.
pub(crate) fn memory_kb() -> Option<u64> {
    is_kernel().then(|| figure(&read_kernel_file("/proc/meminfo"), "AnonPages:", 0))?
}

/// Returns the part of gVisor's heap that a job has caused, in KiB. Pipes, sockets and inodes are there.
pub(crate) fn excess_heap_kb() -> u64 {
    let heap_kb = figure(&read_kernel_file("/proc/sentry-meminfo"), "Alloc:", 0);
    heap_kb.unwrap_or(0).saturating_sub(OWN_HEAP_KB)
}

/// Lowers a CPU time to what the container can have got in the time that has passed. gVisor also
/// counts the time for which threads wait for a processor.
pub(crate) fn possible_cpu_us(counted_us: u64, passed: Duration) -> u64 {
    static CPUS: LazyLock<f64> = LazyLock::new(|| {
        let quota = std::env::var(CPUS_VARIABLE)
            .ok()
            .and_then(|cpus| cpus.parse().ok());
        quota
            .filter(|cpus| *cpus > 0.0)
            .unwrap_or(f64::MAX)
            .min(processors().into())
    });
    match is_kernel() {
        true => counted_us.min(passed.mul_f64(*CPUS).as_micros() as u64),
        false => counted_us,
    }
}

/// Returns whether the sandbox has more processes and threads than its control group allows. Many
/// versions of gVisor count them all, but check the limit only at a random share of the forks.
pub(crate) fn has_too_many_tasks() -> bool {
    let number = |name| {
        let text = read_kernel_file(&format!("/sys/fs/cgroup/pids/pids.{name}"));
        text.trim().parse::<u64>().ok()
    };
    is_kernel() && number("max").is_some_and(|most| number("current") > Some(most))
}

/// Returns the number of TCP and UDP sockets. Returns `None` in Linux, which has counters for them.
pub(crate) fn internet_sockets() -> Option<u64> {
    // Each list has a heading.
    let count = |name| {
        read_kernel_file(&format!("/proc/net/{name}"))
            .lines()
            .skip(1)
            .count() as u64
    };
    is_kernel().then(|| count("tcp") + count("tcp6") + count("udp"))
}

/// Returns whether jobs have left something that the warden cannot remove: garbage on gVisor's heap,
/// or closed connections, which keep their ports for a minute.
pub(crate) fn is_worn() -> bool {
    const PASSIVE_OPENS: usize = 5;
    is_kernel()
        && (excess_heap_kb() > 0
            || figure(&read_kernel_file("/proc/net/snmp"), "Tcp:", PASSIVE_OPENS) > Some(0))
}

/// Removes the devices that gVisor adds to those of a container.
pub(crate) fn remove_devices() {
    if is_kernel() {
        // Which of them exist depends on its version.
        let _ = std::fs::remove_file("/dev/fuse");
        let _ = std::fs::remove_dir_all("/dev/net");
    }
}

/// Returns the number in a column of the line that begins with `name`.
fn figure(text: &str, name: &str, column: usize) -> Option<u64> {
    let mut lines = text.lines().filter_map(|line| line.strip_prefix(name));
    lines.find_map(|line| line.split_ascii_whitespace().nth(column)?.parse().ok())
}
