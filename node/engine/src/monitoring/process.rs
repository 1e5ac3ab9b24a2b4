//! Resource usage of this process, and its limit of open files.

use std::fs;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::{debug, warn};

/// Resource usage of this process as reported by the kernel.
#[derive(Clone, Copy, Debug)]
pub struct Process {
    /// Resident memory, in bytes.
    pub resident_bytes: u64,
    /// Address space, in bytes.
    pub virtual_bytes: u64,
    /// Number of open files and connections.
    pub open_files: u64,
    /// Maximum number of open files and connections.
    pub most_files: u64,
    /// Number of threads.
    pub threads: u64,
    /// CPU time, in seconds.
    pub cpu_seconds: f64,
    /// Start time, in seconds since 1970.
    pub started: f64,
}

/// Reads the current usage. Returns `None` if there is no `/proc`.
#[must_use]
pub fn usage() -> Option<Process> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // The program's name may contain any characters. The fields after it are numbers, starting with
    // the third field.
    let (_, fields) = stat.rsplit_once(')')?;
    let fields: Vec<&str> = fields.split_whitespace().collect();
    let field = |number: usize| -> Option<u64> { fields.get(number - 3)?.parse().ok() };
    let ticks = rustix::param::clock_ticks_per_second() as f64;
    let booted = fs::read_to_string("/proc/stat").ok()?;
    let booted: f64 = booted
        .lines()
        .find_map(|line| line.strip_prefix("btime "))?
        .trim()
        .parse()
        .ok()?;
    Some(Process {
        resident_bytes: field(24)? * rustix::param::page_size() as u64,
        virtual_bytes: field(23)?,
        open_files: fs::read_dir("/proc/self/fd").ok()?.count() as u64,
        most_files: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
        threads: field(20)?,
        cpu_seconds: (field(14)? + field(15)?) as f64 / ticks,
        started: booted + field(22)? as f64 / ticks,
    })
}

/// Number of file descriptors reserved for everything except client connections.
const OWN_FILES: u64 = 256;

/// Raises the limit of open files to its maximum. Returns how many of the requested client
/// connections the limit allows.
#[must_use]
pub fn room_for(connections: u64) -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        maximum: limit.maximum,
    };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        debug!(%error, "the number of open files stays as it is");
    }
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let room = files.saturating_sub(OWN_FILES).max(16);
    if room < connections {
        warn!(
            files,
            "this process may have too few files open for {connections} connections; it takes {room}"
        );
    }
    connections.min(room)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_usage_of_this_process() {
        let process = usage().unwrap();
        assert!(process.resident_bytes > 1 << 20, "{process:?}");
        assert!(process.virtual_bytes >= process.resident_bytes);
        assert!((3..=process.most_files).contains(&process.open_files));
        assert!(process.threads >= 1);
        let now = crate::clock::now_ms() as f64 / 1000.0;
        assert!(process.started > now - 3600.0 && process.started < now + 60.0);
        assert!(process.cpu_seconds < 3600.0);
    }
}
