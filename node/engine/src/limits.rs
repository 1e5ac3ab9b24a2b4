//! Bounds on what a job may request and on what an operator may configure.

use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Context, ensure};
use quorun_ledger::QueueBound;
use quorun_model::Limits;

/// Longest duration that a setting accepts, in seconds: ten years.
pub const LONGEST_S: u64 = 10 * 365 * 24 * 60 * 60;
/// Accepted values for the total size of finished jobs, in MiB.
pub const KEPT_MB: RangeInclusive<u64> = 1..=1 << 30;
/// Minimum time for which a finished job is kept, whatever its retention period is.
///
/// For this time a node may still repeat the proposal that submitted the job, because it does not
/// know that the proposal succeeded. The ledger treats the submission of a job that it no longer
/// has as a new one. Proposals end at their deadline, and this time is several times as long.
pub const MIN_RETENTION: Duration = Duration::from_secs(30);

/// Maximum number of runs that one command removes with their session, so that no batch takes long to
/// apply.
pub const RUNS_REMOVED_AT_ONCE: u32 = 100;
/// Maximum length of a DNS host name, in bytes.
const MAX_HOST: usize = 253;

/// Smallest limits that a job may request. Anything lower can only be a mistake. The memory covers
/// the warden, the directories and an interpreter. With fewer open files or a smaller stack, some
/// interpreters of the standard image do not start.
pub const LEAST: Limits = Limits {
    cpu_ms: 1,
    wall_ms: 1,
    memory_kb: 16 << 10,
    processes: 1,
    output_kb: 1,
    open_files: 32,
    file_kb: Some(1),
    stack_kb: 128,
};

/// Highest values that an operator can set as ceilings.
///
/// - Processes: slightly less than a whole sandbox may have.
/// - Output: five texts of this size (two streams, two steps, and all returned files) form one log
///   entry and must fit into a message between peers.
/// - The others only catch typing errors.
pub const HIGHEST: Limits = Limits {
    cpu_ms: 24 * 60 * 60 * 1000,
    wall_ms: 24 * 60 * 60 * 1000,
    memory_kb: 1 << 30,
    processes: 1000,
    output_kb: 4 << 10,
    open_files: 1 << 20,
    file_kb: Some(1 << 30),
    stack_kb: 1 << 30,
};

/// Maximum that a submission may request.
#[derive(Clone, Copy, Debug)]
pub struct Ceilings {
    /// Total size of all source files, in bytes.
    pub source_bytes: usize,
    /// Size of stdin, in bytes.
    pub stdin_bytes: usize,
    /// Total size of stdin and expected output of all test cases, in bytes.
    pub tests_bytes: usize,
    /// Limits of the run step. [`LEAST`] is the lower end.
    pub limits: Limits,
    /// Number and total size of waiting jobs.
    pub queue: QueueBound,
}

impl Ceilings {
    /// Returns the size of the largest JSON document that is a valid submission, in bytes.
    #[must_use]
    pub const fn largest_json(&self) -> usize {
        largest_json(self.source_bytes, self.stdin_bytes, self.tests_bytes)
    }
}

/// Returns the size of the largest JSON submission with these contents, in bytes.
///
/// It covers two programs (one may be a checker) and stdin, in any notation. Test cases count as
/// text with an escape for every byte, or as base64. Tests with many control characters have to be
/// sent as base64, which keeps the bound low for all requests.
#[must_use]
pub const fn largest_json(source: usize, stdin: usize, tests: usize) -> usize {
    largest_body(2 * source + stdin) + 2 * tests
}

/// Returns the size of the largest body whose source and stdin have `content` bytes. Escapes make
/// text at most six times as long.
#[must_use]
pub const fn largest_body(content: usize) -> usize {
    6 * content + 256 * 1024
}

/// Splits `HOST:PORT`.
///
/// # Errors
/// Returns an error if the host or the port is missing or malformed.
pub fn split_host_port(address: &str) -> anyhow::Result<(&str, u16)> {
    let (host, port) = address
        .rsplit_once(':')
        .with_context(|| format!("\"{address}\" should be HOST:PORT"))?;
    let port = port
        .parse()
        .ok()
        .filter(|p| *p > 0)
        .with_context(|| format!("\"{address}\" has no port number from 1 to 65535"))?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    ensure!(!host.is_empty(), "\"{address}\" has no host");
    let is_host = host.len() <= MAX_HOST
        && host
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b".-_:%".contains(&byte));
    ensure!(
        is_host,
        "\"{address}\" has a host that is no name and no address"
    );
    Ok((host, port))
}
