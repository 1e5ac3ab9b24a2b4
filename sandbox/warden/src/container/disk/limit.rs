//! The only errors of the disk that end a session's processes. Any other postpones a checkpoint.

use std::{fmt, io};

use quorun_warden::checkpoint::MAX_PATHS;
use quorun_warden::protocol::container::ContainerLimit;

/// A limit that protects the host, and that the session has exceeded.
#[derive(Clone, Debug)]
pub(super) enum Exceeded {
    /// Space of its files, in bytes.
    Bytes(u64),
    /// Number of its paths. Empty files take no space, but use up the host's inodes.
    Paths,
    /// Memory for the lists by which the warden enforces the other limits.
    Memory,
    /// Time for which a path stays unmeasured, with the error there.
    Unmeasured(String),
}

impl Exceeded {
    pub(super) fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }

    pub(super) const fn limit(&self) -> ContainerLimit {
        match self {
            Self::Bytes(_) => ContainerLimit::Disk,
            Self::Paths => ContainerLimit::Paths,
            Self::Memory => ContainerLimit::Memory,
            Self::Unmeasured(_) => ContainerLimit::Unmeasured,
        }
    }
}

impl fmt::Display for Exceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bytes(most) => write!(
                f,
                "the session's files take more than {} MiB (limits.disk_mb)",
                most >> 20
            ),
            Self::Paths => write!(
                f,
                "the session has changed more than {MAX_PATHS} files and directories"
            ),
            Self::Memory => f.write_str(
                "the list of the session's files does not fit into its memory (limits.memory_kb)",
            ),
            Self::Unmeasured(error) => write!(f, "the session's files cannot be measured: {error}"),
        }
    }
}

impl std::error::Error for Exceeded {}

impl From<Exceeded> for io::Error {
    fn from(exceeded: Exceeded) -> Self {
        Self::other(exceeded)
    }
}
