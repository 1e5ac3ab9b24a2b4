//! Command line of the supervisor, which stands in for the container of a native sandbox.
//!
//! `quorun-warden ROLE FOLDER VERSION READABLE...` starts a warden in an empty folder. Its programs
//! can also read the paths `READABLE`. `VERSION` is the newest version of Landlock to use.

/// Role of a sandbox for jobs.
pub const FOR_JOBS: &str = "--supervise-jobs";
/// Role of a session's machine.
pub const FOR_SESSION: &str = "--supervise-session";
/// Role that tries each guard. It prints the version of Landlock, or fails with the cause and its
/// remedy.
pub const PROVE: &str = "--prove-guards";

/// Name of the folder that programs see as `/dev/shm`.
pub const SHARED_MEMORY: &str = "shm";

/// Returns the number of files and folders that a job with this much room may have.
#[must_use]
pub const fn most_files(disk_kb: u64) -> u64 {
    2048 + disk_kb / 8
}
