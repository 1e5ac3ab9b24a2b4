//! Functions to find, measure, kill and reap the processes of a job.

use std::collections::HashMap;
use std::fs;
use std::io::{self, Read as _};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions};

use crate::signals::{self, Target};
use crate::supervision;

/// Resources that the job's living processes use at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sample {
    /// Number of processes and threads.
    pub(crate) tasks: u64,
    /// Sum of the resident memory of all processes, in KiB. Shared memory counts once for each
    /// process.
    pub(crate) memory_kb: u64,
    /// CPU time used by the processes and by the children that they have waited for, in
    /// microseconds.
    pub(crate) cpu_us: u64,
}

/// A process that has ended. Without an exit code and a signal, it is a thread that the warden traces
/// and that has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reaped {
    pub(crate) pid: i32,
    pub(crate) exit_code: Option<i32>,
    pub(crate) signal: Option<i32>,
    /// CPU time used by the process and by the children that it waited for, in microseconds.
    pub(crate) cpu_us: u64,
    /// Largest resident set of the process or of a child that it waited for, in KiB.
    pub(crate) memory_kb: u64,
}

/// Result of an attempt to reap a child.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reap {
    /// This process has ended.
    One(Reaped),
    /// No child has ended yet.
    Later,
    /// There are no children. All processes of a job descend from the warden, and orphans become
    /// its own children. So no process of the job is left either.
    Nobody,
}

/// Reaps one child that has ended.
pub(crate) fn reap() -> io::Result<Reap> {
    let mut status = 0;
    // SAFETY: an all-zero rusage is a valid value, because it consists of integers.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    // SAFETY: both pointers are to live values of the types that wait4 fills.
    let pid = unsafe { libc::wait4(-1, &raw mut status, libc::WNOHANG, &raw mut usage) };
    match pid {
        0 => Ok(Reap::Later),
        -1 => match io::Error::last_os_error() {
            error if error.raw_os_error() == Some(libc::ECHILD) => Ok(Reap::Nobody),
            error if error.kind() == io::ErrorKind::Interrupted => Ok(Reap::Later),
            error => Err(error),
        },
        pid => Ok(Reap::One(Reaped {
            pid,
            exit_code: libc::WIFEXITED(status).then(|| libc::WEXITSTATUS(status)),
            signal: libc::WIFSIGNALED(status).then(|| libc::WTERMSIG(status)),
            cpu_us: microseconds(usage.ru_utime) + microseconds(usage.ru_stime),
            memory_kb: u64::try_from(usage.ru_maxrss).unwrap_or_default(),
        })),
    }
}

fn microseconds(time: libc::timeval) -> u64 {
    let seconds = u64::try_from(time.tv_sec).unwrap_or_default();
    let rest = u64::try_from(time.tv_usec).unwrap_or_default();
    seconds * 1_000_000 + rest
}

/// Returns the CPU time of the warden itself, in microseconds.
pub(crate) fn own_cpu_us() -> u64 {
    // SAFETY: an all-zero rusage is a valid value, because it consists of integers. The pointer is
    // to a live value.
    let usage = unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        libc::getrusage(libc::RUSAGE_SELF, &raw mut usage);
        usage
    };
    microseconds(usage.ru_utime) + microseconds(usage.ru_stime)
}

/// Returns the text of a file of `/proc`, or none if it cannot be read. Such a file has no size, so
/// [`fs::read`] would take it in many small parts.
pub(crate) fn read_kernel_file(path: &str) -> String {
    let mut bytes = Vec::with_capacity(4096);
    let _ = fs::File::open(path).and_then(|file| file.take(u64::MAX).read_to_end(&mut bytes));
    String::from_utf8_lossy(&bytes).into_owned()
}

/// The file `status` of a thread in `/proc`. All its fields are empty once the thread is gone.
pub(crate) struct Status(String);

impl Status {
    pub(crate) fn of(tid: i32) -> Self {
        Self(read_kernel_file(&format!("/proc/{tid}/task/{tid}/status")))
    }

    pub(crate) fn exists(&self) -> bool {
        !self.0.is_empty()
    }

    pub(crate) fn field(&self, name: &str) -> &str {
        field_of(&self.0, name)
    }

    /// Returns a field as a number, or 0. Sizes are in KiB.
    pub(crate) fn number(&self, name: &str) -> u64 {
        self.field(name).parse().unwrap_or(0)
    }
}

/// Returns the value in the line of a file of `/proc` that begins with `name`, without its unit.
pub(crate) fn field_of<'a>(text: &'a str, name: &str) -> &'a str {
    let value = text.lines().find_map(|line| line.strip_prefix(name));
    value.unwrap_or_default().trim_end_matches(" kB").trim()
}

/// Returns the resident memory of a process without file pages, in bytes, or 0 if it cannot be read.
/// `None` stands for the warden itself.
pub(crate) fn memory_bytes(pid: Option<Pid>) -> u64 {
    resident_bytes(pid).0
}

/// Returns the same as [`memory_bytes`], and the size of the file pages.
pub(crate) fn resident_bytes(pid: Option<Pid>) -> (u64, u64) {
    let name = pid.map_or_else(|| "self".to_owned(), |pid| pid.to_string());
    let text = read_kernel_file(&format!("/proc/{name}/statm"));
    let mut pages = text.split(' ').skip(1).map(|word| word.parse::<u64>());
    let (Some(Ok(resident)), Some(Ok(of_files))) = (pages.next(), pages.next()) else {
        return (0, 0);
    };
    let page = setting(libc::_SC_PAGESIZE);
    (resident.saturating_sub(of_files) * page, of_files * page)
}

/// Returns the CPU time that a process has used, in microseconds, or 0 if it cannot be read.
pub(crate) fn cpu_us_of(pid: Pid) -> u64 {
    let mut clock = 0;
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: both pointers are to live values of the types that are filled.
    let known = unsafe {
        libc::clock_getcpuclockid(pid.as_raw_nonzero().get(), &raw mut clock) == 0
            && libc::clock_gettime(clock, &raw mut time) == 0
    };
    if !known {
        return 0;
    }
    let seconds = u64::try_from(time.tv_sec).unwrap_or_default();
    let rest = u64::try_from(time.tv_nsec).unwrap_or_default();
    seconds * 1_000_000 + rest / 1000
}

/// Kills a child and waits for its end.
pub(crate) fn end(pid: Pid) -> io::Result<()> {
    rustix::process::kill_process(pid, Signal::KILL)?;
    rustix::io::retry_on_intr(|| rustix::process::waitpid(Some(pid), WaitOptions::empty()))?;
    Ok(())
}

/// Kills all other processes and returns when none is left.
pub(crate) fn end_all(contained: bool) -> io::Result<()> {
    loop {
        kill_all(contained);
        match rustix::process::wait(WaitOptions::empty()) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(Errno::CHILD) => return Ok(()),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Kills every process of the job that can be found now. In a container that is every process but
/// this one, at once and without a race, because the kernel allows no fork meanwhile. Otherwise it
/// is all descendants and their groups, and the caller must repeat the call until none is left.
pub(crate) fn kill_all(contained: bool) {
    if contained && std::process::id() == 1 {
        signals::send(Target::Container, libc::SIGKILL);
        return;
    }
    if supervision::is_on() {
        return supervision::kill_all();
    }
    let own_group = rustix::process::getpgrp();
    for pid in descendants() {
        let Some(target) = Pid::from_raw(pid) else {
            continue;
        };
        if let Some(group) = Stat::read(pid).and_then(|stat| Pid::from_raw(stat.group))
            && group != own_group
        {
            signals::send(Target::Group(group), libc::SIGKILL);
        }
        signals::send(Target::Process(target), libc::SIGKILL);
    }
}

/// Returns the resources that all descendants use now.
pub(crate) fn sample() -> Sample {
    let ticks = setting(libc::_SC_CLK_TCK);
    let page_kb = setting(libc::_SC_PAGESIZE) / 1024;
    descendants()
        .into_iter()
        .filter_map(Stat::read)
        .fold(Sample::default(), |sum, stat| Sample {
            tasks: sum.tasks + stat.threads,
            memory_kb: sum.memory_kb + stat.resident_pages * page_kb,
            cpu_us: sum.cpu_us + stat.cpu_ticks * 1_000_000 / ticks,
        })
}

/// Returns the memory that all descendants use together, in KiB. Shared memory counts once. The
/// kernel walks through all their pages for this, so call it only if [`Sample::memory_kb`] is above
/// the limit.
pub(crate) fn proportional_memory_kb() -> u64 {
    let page_kb = setting(libc::_SC_PAGESIZE) / 1024;
    descendants()
        .into_iter()
        .filter_map(|pid| {
            fs::read_to_string(format!("/proc/{pid}/smaps_rollup"))
                .ok()
                .and_then(|text| parse_proportional(&text))
                .or_else(|| Some(Stat::read(pid)?.resident_pages * page_kb))
        })
        .sum()
}

fn parse_proportional(text: &str) -> Option<u64> {
    text.lines()
        .find_map(|line| line.strip_prefix("Pss:"))?
        .trim()
        .strip_suffix(" kB")?
        .parse()
        .ok()
}

/// Returns the number of processors of the host. A job cannot use more CPU time per second than
/// that.
pub(crate) fn processors() -> u32 {
    u32::try_from(setting(libc::_SC_NPROCESSORS_ONLN)).unwrap_or(u32::MAX)
}

/// Returns a system setting, at least 1.
pub(crate) fn setting(name: libc::c_int) -> u64 {
    // SAFETY: sysconf takes any number and has no effect.
    let value = unsafe { libc::sysconf(name) };
    u64::try_from(value).unwrap_or(1).max(1)
}

/// Returns the processes of the sandbox, except the warden and its templates. There should be none
/// between two jobs.
pub(crate) fn others(templates: &[Pid]) -> io::Result<Vec<i32>> {
    let own = std::process::id().cast_signed();
    let mut pids = if own == 1 { all_pids()? } else { descendants() };
    pids.retain(|pid| *pid != own && !is_among(*pid, templates));
    Ok(pids)
}

/// Returns `true` if a process id is one of these.
pub(crate) fn is_among(pid: i32, pids: &[Pid]) -> bool {
    Pid::from_raw(pid).is_some_and(|pid| pids.contains(&pid))
}

fn all_pids() -> io::Result<Vec<i32>> {
    Ok(fs::read_dir("/proc")?
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .collect())
}

/// Returns all living processes that descend from this one.
pub(crate) fn descendants() -> Vec<i32> {
    if supervision::is_on() {
        return supervision::processes();
    }
    let own = std::process::id().cast_signed();
    let mut found = Vec::new();
    let mut waiting = vec![own];
    while let Some(pid) = waiting.pop() {
        match children(pid) {
            Some(children) => {
                waiting.extend(&children);
                found.extend(children);
            }
            // The process has ended in the meantime. Its children are the warden's now, and the
            // next call finds them.
            None if pid != own => {}
            None => return descendants_by_parent(own),
        }
    }
    found
}

/// Returns the children of a process, or `None` if the process does not exist or the kernel does
/// not list children (CONFIG_PROC_CHILDREN).
fn children(pid: i32) -> Option<Vec<i32>> {
    let mut children = Vec::new();
    for task in fs::read_dir(format!("/proc/{pid}/task")).ok()? {
        let list = task.ok()?.path().join("children");
        // One of several threads may have ended in the meantime.
        let list = match fs::read_to_string(list) {
            Ok(list) => list,
            Err(_) if pid == std::process::id().cast_signed() => return None,
            Err(_) => continue,
        };
        children.extend(
            list.split_ascii_whitespace()
                .filter_map(|pid| pid.parse::<i32>().ok()),
        );
    }
    Some(children)
}

/// Returns the same as [`descendants`], found from the parent of every process.
fn descendants_by_parent(own: i32) -> Vec<i32> {
    let mut families: HashMap<i32, Vec<i32>> = HashMap::new();
    for pid in all_pids().unwrap_or_default() {
        if let Some(stat) = Stat::read(pid) {
            families.entry(stat.parent).or_default().push(pid);
        }
    }
    let mut found = Vec::new();
    let mut waiting = vec![own];
    while let Some(pid) = waiting.pop() {
        if let Some(children) = families.remove(&pid) {
            waiting.extend(&children);
            found.extend(children);
        }
    }
    found
}

/// The fields of /proc/PID/stat that are used.
#[derive(Debug, PartialEq, Eq)]
struct Stat {
    parent: i32,
    group: i32,
    cpu_ticks: u64,
    threads: u64,
    resident_pages: u64,
}

impl Stat {
    fn read(pid: i32) -> Option<Self> {
        let bytes = fs::read(format!("/proc/{pid}/stat")).ok()?;
        Self::parse(&bytes)
    }

    /// Parses the file's content. The process name is in parentheses and may contain anything, so
    /// the other fields start after the last parenthesis.
    fn parse(bytes: &[u8]) -> Option<Self> {
        let end = bytes.iter().rposition(|byte| *byte == b')')?;
        let fields: Vec<&str> = std::str::from_utf8(&bytes[end + 1..])
            .ok()?
            .split_ascii_whitespace()
            .collect();
        let number = |index: usize| fields.get(index)?.parse::<u64>().ok();
        Some(Self {
            parent: fields.get(1)?.parse().ok()?,
            group: fields.get(2)?.parse().ok()?,
            cpu_ticks: number(11)? + number(12)? + number(13)? + number(14)?,
            threads: number(17)?,
            resident_pages: number(21)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_accepts_brackets_in_name() {
        let line = b"4711 (a) R (b ) S 1 4711 4711 0 -1 4194560 1 2 3 4 10 20 30 40 20 0 7 0 100 1000 55 0 0";
        assert_eq!(
            Stat::parse(line),
            Some(Stat {
                parent: 1,
                group: 4711,
                cpu_ticks: 100,
                threads: 7,
                resident_pages: 55,
            })
        );
        assert_eq!(Stat::parse(b"garbage"), None);
    }

    #[test]
    fn proportional_memory_is_parsed() {
        let text = "55d0-7ffc ---p 00000000 00:00 0   [rollup]\n\
                    Rss:                1000 kB\nPss:                 250 kB\nPss_Dirty:  12 kB\n";
        assert_eq!(parse_proportional(text), Some(250));
        assert_eq!(parse_proportional(""), None);
    }

    #[test]
    fn descendants_are_found_both_ways() {
        let own = std::process::id().cast_signed();
        assert!(children(own).is_some());
        assert!(Stat::read(own).is_some());
        let mut child = std::process::Command::new("sleep")
            .arg("600")
            .spawn()
            .unwrap();
        let pid = child.id().cast_signed();
        assert!(descendants().contains(&pid));
        assert!(descendants_by_parent(own).contains(&pid));
        assert!(sample().tasks >= 1);
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(!descendants().contains(&pid));
    }
}
