//! Command line of the supervisor, which stands in for the container of a native sandbox.
//!
//! `quorun-warden ROLE DIRECTORY ISOLATION VERSION READABLE...` starts a warden in an empty directory. Its
//! programs can also read the paths `READABLE`, and the directory of the warden's program. `VERSION` is
//! the newest version of Landlock to use.

use std::path::Path;

/// Role of a sandbox for jobs.
pub const FOR_JOBS: &str = "--supervise-jobs";
/// Role of a session's container.
pub const FOR_SESSION: &str = "--supervise-session";
/// Role that tries each guard. It prints the version of Landlock, or fails with the cause and its
/// remedy.
pub const PROVE: &str = "--prove-guards";

/// The way in which a native sandbox keeps programs from the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// The supervisor is the first process of user, mount, PID, network, IPC and UTS namespaces.
    Namespaces,
    /// Programs share the host's namespaces, and the supervisor translates their paths.
    Landlock,
}

impl Isolation {
    /// All, beginning with the one that gives programs most.
    pub const ALL: [Self; 2] = [Self::Namespaces, Self::Landlock];

    /// Returns its name on command lines.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Namespaces => "namespaces",
            Self::Landlock => "landlock",
        }
    }
}

/// Path at which a sandbox with namespaces has the directory of the warden's program.
pub const WARDEN_DIRECTORY: &str = "/.quorun";

/// Name of the directory that programs see as `/dev/shm`.
pub const SHARED_MEMORY: &str = "shm";

/// Free space and free files below which a file system counts as full.
const LEAST_FREE_BYTES: u64 = 16 << 20;
const LEAST_FREE_FILES: u64 = 256;

/// Checks that a directory below the node's `TMPDIR` exists and has room.
///
/// # Errors
/// Returns the fault of the host, for which no program is to blame.
pub fn check_directory(directory: &Path) -> Result<(), String> {
    let found = rustix::fs::statvfs(directory)
        .map_err(|error| format!("a directory of the sandboxes in TMPDIR is gone: {error}"))?;
    // Some file systems have no fixed size, or no fixed number of files.
    let free_bytes = found.f_bavail.saturating_mul(found.f_frsize);
    if found.f_blocks > 0 && free_bytes < LEAST_FREE_BYTES {
        let least_mb = LEAST_FREE_BYTES >> 20;
        return Err(format!("TMPDIR is full: less than {least_mb} MiB are free"));
    }
    if found.f_files > 0 && found.f_favail < LEAST_FREE_FILES {
        return Err(format!(
            "TMPDIR is full: fewer than {LEAST_FREE_FILES} inodes are free"
        ));
    }
    Ok(())
}

/// Returns the number of files and directories that a job with this much room may have.
#[must_use]
pub const fn most_files(disk_kb: u64) -> u64 {
    2048 + disk_kb / 8
}
