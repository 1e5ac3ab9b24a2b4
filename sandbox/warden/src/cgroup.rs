//! Counters that the kernel keeps for the container: CPU time of all its processes, memory in use,
//! and the times that a limit was reached. In a native sandbox, the supervisor keeps some of them instead.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use quorun_warden::protocol::{TEMPLATE_LEAST_KB, TEMPLATE_MEMORY_KB, TEMPLATE_RESERVE_KB};

use crate::supervision::{self, Count};

/// Mount point of the cgroup file system.
const ROOT: &str = "/sys/fs/cgroup";

/// Key of the time for which a cgroup of version 1 was throttled, in nanoseconds.
const THROTTLED_NS: &str = "throttled_time";

/// Divisor of the memory limit that gives the tolerance for memory figures.
const SHARE: u64 = 16;

/// Growth of the kernel's memory that is tolerated whatever the limit, in bytes. The files that an
/// interpreter or a compiler opens take less.
const LEAST_KERNEL_BYTES: u64 = 8 << 20;

/// Counters of the container, opened once and read repeatedly.
#[derive(Debug, Default)]
pub(crate) struct Cgroup {
    cpu: Option<Counter>,
    oom: Option<Counter>,
    tasks: Option<Counter>,
    refused_tasks: Option<Counter>,
    throttled: Option<Counter>,
    memory: Option<Memory>,
    kernel: Option<Counter>,
    /// CPU weight at the start. Only version 2 has it.
    pub(crate) cpu_weight: Option<u64>,
}

/// Memory statistics and memory limit of the container.
#[derive(Debug)]
struct Memory {
    statistics: File,
    limit: u64,
    /// Keys of `memory.stat` whose sum is the memory that the kernel cannot reclaim: pages of
    /// processes and files in memory.
    keys: [&'static str; 2],
}

#[derive(Debug)]
struct Counter {
    file: File,
    format: Format,
}

#[derive(Clone, Copy, Debug)]
enum Format {
    /// A single number.
    Number,
    /// Lines of a key and a number. The value is the number of the line with this key.
    Keyed(&'static str),
}

impl Cgroup {
    /// Opens the counters of the container that this process is in, for cgroup version 2 or 1. Do
    /// not call it outside a container, where it could open the counters of the whole host.
    pub(crate) fn open() -> Self {
        let own = own_paths();
        let unified = |name: &str| {
            own.unified
                .iter()
                .map(|path| path.join(name))
                .collect::<Vec<_>>()
        };
        let legacy = |controllers: &[&str], name: &str| {
            controllers
                .iter()
                .map(|controller| Path::new(ROOT).join(controller).join(name))
                .collect::<Vec<_>>()
        };
        Self {
            cpu: Counter::first(&unified("cpu.stat"), Format::Keyed("usage_usec")).or_else(|| {
                Counter::first(
                    &legacy(&["cpuacct", "cpu,cpuacct"], "cpuacct.usage"),
                    Format::Number,
                )
            }),
            oom: Counter::first(&unified("memory.events"), Format::Keyed("oom_kill")).or_else(
                || {
                    Counter::first(
                        &legacy(&["memory"], "memory.oom_control"),
                        Format::Keyed("oom_kill"),
                    )
                },
            ),
            cpu_weight: Counter::first(&unified("cpu.weight"), Format::Number)
                .and_then(|weight| weight.read()),
            tasks: Counter::first(&unified("pids.current"), Format::Number)
                .or_else(|| Counter::first(&legacy(&["pids"], "pids.current"), Format::Number)),
            refused_tasks: Counter::first(&unified("pids.events"), Format::Keyed("max")).or_else(
                || Counter::first(&legacy(&["pids"], "pids.events"), Format::Keyed("max")),
            ),
            throttled: Counter::first(&unified("cpu.stat"), Format::Keyed("throttled_usec"))
                .or_else(|| {
                    Counter::first(
                        &legacy(&["cpu", "cpu,cpuacct"], "cpu.stat"),
                        Format::Keyed(THROTTLED_NS),
                    )
                }),
            memory: Memory::open(&unified, "memory.max", ["anon", "shmem"]).or_else(|| {
                Memory::open(
                    &|name| legacy(&["memory"], name),
                    "memory.limit_in_bytes",
                    ["rss", "shmem"],
                )
            }),
            kernel: Counter::first(&unified("memory.stat"), Format::Keyed("slab")).or_else(|| {
                Counter::first(
                    &legacy(&["memory"], "memory.kmem.usage_in_bytes"),
                    Format::Number,
                )
            }),
        }
    }

    /// Returns `true` if memory that cannot be reclaimed takes up nearly all of the limit, or
    /// `None` if that cannot be read.
    pub(crate) fn is_nearly_full(&self) -> Option<bool> {
        let memory = self.memory.as_ref()?;
        Some(nearly_full(memory.used()?, memory.limit))
    }

    /// Returns the memory that cannot be reclaimed, in bytes.
    pub(crate) fn memory_bytes(&self) -> Option<u64> {
        supervision::count(Count::MemoryBytes).or_else(|| self.memory.as_ref()?.used())
    }

    /// Returns the memory that is free outside of the templates' reserve, in KiB. It is negative if the
    /// reserve is in use. Returns `None` if the container has no memory for templates.
    pub(crate) fn room_beside_reserve_kb(&self) -> Option<i64> {
        let memory = self.memory.as_ref()?;
        let limit_kb = memory.limit >> 10;
        if limit_kb < TEMPLATE_LEAST_KB + TEMPLATE_MEMORY_KB {
            return None;
        }
        (limit_kb - TEMPLATE_RESERVE_KB).checked_signed_diff(memory.used()? >> 10)
    }

    /// Returns the memory that would be free if all processes ended, in bytes. Files in memory stay.
    pub(crate) fn room_without_programs(&self) -> Option<u64> {
        let memory = self.memory.as_ref()?;
        Some(memory.limit.saturating_sub(memory.sum(&memory.keys[1..])?))
    }

    /// Returns the memory that cannot be reclaimed, in bytes, if it clearly exceeds `expected`. The
    /// kernel sums its per-processor counters in batches, so a difference of up to a sixteenth of
    /// the limit means nothing.
    pub(crate) fn is_more_than(&self, expected: u64) -> Option<u64> {
        let memory = self.memory.as_ref()?;
        let used = memory.used()?;
        (used > expected + memory.limit / SHARE).then_some(used)
    }

    /// Returns the memory of the kernel's objects that count towards the container's limit, in
    /// bytes.
    pub(crate) fn kernel_bytes(&self) -> Option<u64> {
        self.kernel.as_ref()?.read()
    }

    /// Returns `true` if the kernel's objects take clearly more memory than `before`.
    pub(crate) fn kernel_has_grown(&self, before: u64) -> bool {
        let (Some(memory), Some(now)) = (&self.memory, self.kernel_bytes()) else {
            return false;
        };
        now.saturating_sub(before) > (memory.limit / SHARE).max(LEAST_KERNEL_BYTES)
    }

    /// Returns the CPU time of everything that ever ran in the container, in microseconds.
    pub(crate) fn cpu_us(&self) -> Option<u64> {
        let Some(counter) = &self.cpu else {
            return supervision::count(Count::CpuUs);
        };
        let value = counter.read()?;
        Some(match counter.format {
            // The value of version 1 is in nanoseconds.
            Format::Number => value / 1000,
            Format::Keyed(_) => value,
        })
    }

    /// Returns the number of processes and threads of the container. Those that have ended count
    /// until they are reaped.
    pub(crate) fn tasks(&self) -> Option<u64> {
        supervision::count(Count::Tasks).or_else(|| self.tasks.as_ref()?.read())
    }

    /// Returns the number of processes and threads that the container's limit has refused.
    pub(crate) fn refused_tasks(&self) -> Option<u64> {
        self.refused_tasks.as_ref()?.read()
    }

    /// Returns the time for which the container has waited for its limit on processors, in microseconds.
    pub(crate) fn throttled_us(&self) -> Option<u64> {
        let counter = self.throttled.as_ref()?;
        let value = counter.read()?;
        Some(match counter.format {
            Format::Keyed(THROTTLED_NS) => value / 1000,
            _ => value,
        })
    }

    /// Returns the number of processes of the container that were killed for lack of memory.
    pub(crate) fn oom_kills(&self) -> Option<u64> {
        supervision::count(Count::MemoryKills).or_else(|| self.oom.as_ref()?.read())
    }
}

/// Returns `true` if a sixteenth of the limit or less is left.
fn nearly_full(used: u64, limit: u64) -> bool {
    used >= limit - limit / SHARE
}

impl Memory {
    fn open(
        paths: &dyn Fn(&str) -> Vec<PathBuf>,
        limit: &str,
        keys: [&'static str; 2],
    ) -> Option<Self> {
        let limit = paths(limit)
            .iter()
            .find_map(|path| std::fs::read_to_string(path).ok()?.trim().parse().ok())?;
        let statistics = paths("memory.stat")
            .iter()
            .find_map(|path| File::open(path).ok())?;
        Some(Self {
            statistics,
            limit,
            keys,
        })
    }

    fn used(&self) -> Option<u64> {
        self.sum(&self.keys)
    }

    fn sum(&self, keys: &[&'static str]) -> Option<u64> {
        let mut buffer = [0; 4096];
        let length = self.statistics.read_at(&mut buffer, 0).ok()?;
        let text = std::str::from_utf8(&buffer[..length]).ok()?;
        keys.iter().map(|key| parse(text, Format::Keyed(key))).sum()
    }
}

impl Counter {
    fn first(paths: &[PathBuf], format: Format) -> Option<Self> {
        paths.iter().find_map(|path| {
            let counter = Self {
                file: File::open(path).ok()?,
                format,
            };
            counter.read().is_some().then_some(counter)
        })
    }

    fn read(&self) -> Option<u64> {
        let mut buffer = [0; 4096];
        let length = self.file.read_at(&mut buffer, 0).ok()?;
        let text = std::str::from_utf8(&buffer[..length]).ok()?;
        parse(text, self.format)
    }
}

fn parse(text: &str, format: Format) -> Option<u64> {
    match format {
        Format::Number => text.trim().parse().ok(),
        Format::Keyed(key) => text.lines().find_map(|line| {
            let (name, value) = line.split_once(' ')?;
            (name == key).then(|| value.trim().parse().ok())?
        }),
    }
}

struct OwnPaths {
    unified: Vec<PathBuf>,
}

/// Returns the possible paths of the container's own version 2 cgroup: the path that /proc names,
/// and the mount's root, which is the right one if the container has its own cgroup namespace.
fn own_paths() -> OwnPaths {
    let text = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let mut unified = Vec::new();
    if let Some(path) = text.lines().find_map(|line| line.strip_prefix("0::/")) {
        unified.push(Path::new(ROOT).join(path));
        unified.push(PathBuf::from(ROOT));
    }
    OwnPaths { unified }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_cgroup_versions_are_parsed() {
        assert_eq!(parse("123456789\n", Format::Number), Some(123_456_789));
        let v2 = "usage_usec 4711\nuser_usec 4000\nsystem_usec 711\n";
        assert_eq!(parse(v2, Format::Keyed("usage_usec")), Some(4711));
        let v1 = "oom_kill_disable 0\nunder_oom 0\noom_kill 3\n";
        assert_eq!(parse(v1, Format::Keyed("oom_kill")), Some(3));
        let events = "low 0\nhigh 0\nmax 12\noom 2\noom_kill 2\noom_group_kill 0\n";
        assert_eq!(parse(events, Format::Keyed("oom_kill")), Some(2));
        let stat = "cache 8192\nrss 4096\nrss_huge 0\nshmem 1024\n";
        assert_eq!(parse(stat, Format::Keyed("rss")), Some(4096));
        assert_eq!(parse(stat, Format::Keyed("shmem")), Some(1024));
        assert!(nearly_full(61, 64) && !nearly_full(59, 64));
        assert_eq!(parse("", Format::Keyed("oom_kill")), None);
        assert_eq!(
            parse("oom_kill_disable 0\n", Format::Keyed("oom_kill")),
            None
        );
    }
}
