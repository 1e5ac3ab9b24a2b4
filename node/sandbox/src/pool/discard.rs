//! Reasons for discarding sandboxes.

use crate::warden_client::{Cleanup, SandboxError};

/// Reason for discarding a sandbox. Each one has a fixed name, under which the metrics count it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DiscardReason {
    /// The sandbox has served its maximum number of jobs, or they have filled its memory with
    /// the kernel's caches.
    Worn,
    /// A job left something behind that the warden could not remove.
    Unclean,
    /// The sandbox ran out of memory, and it is unknown which other processes in it the kernel
    /// killed.
    OutOfMemory,
    /// The sandbox did not answer in time.
    Hung,
    /// The sandbox ended by itself or was removed from outside.
    Ended,
    /// The connection to the sandbox failed or delivered invalid data.
    Broken,
    /// The sandbox was not needed for a while.
    Idle,
    /// Another sandbox needed its place, or its kind is no longer kept warm.
    Evicted,
    /// The name of its image now refers to another image.
    Outdated,
    /// The job in it was abandoned.
    GivenUp,
}

impl DiscardReason {
    /// All reasons.
    pub const ALL: [Self; 10] = [
        Self::Worn,
        Self::Unclean,
        Self::OutOfMemory,
        Self::Hung,
        Self::Ended,
        Self::Broken,
        Self::Idle,
        Self::Evicted,
        Self::Outdated,
        Self::GivenUp,
    ];

    /// Returns the name of the reason.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Worn => "worn",
            Self::Unclean => "unclean",
            Self::OutOfMemory => "out_of_memory",
            Self::Hung => "hung",
            Self::Ended => "ended",
            Self::Broken => "broken",
            Self::Idle => "idle",
            Self::Evicted => "evicted",
            Self::Outdated => "outdated",
            Self::GivenUp => "given_up",
        }
    }
}

impl DiscardReason {
    /// Returns why a sandbox in this state cannot take another run, or `None` if it can.
    pub const fn after(cleanup: &Cleanup) -> Option<Self> {
        match cleanup {
            Cleanup::Clean => None,
            Cleanup::Incomplete(_) => Some(Self::Unclean),
            Cleanup::Worn => Some(Self::Worn),
        }
    }
}

impl From<&SandboxError> for DiscardReason {
    fn from(cause: &SandboxError) -> Self {
        match cause {
            SandboxError::Ended => Self::Ended,
            SandboxError::Timeout(_) => Self::Hung,
            SandboxError::Stream(_) | SandboxError::Frame(_) | SandboxError::Unexpected(_) => {
                Self::Broken
            }
        }
    }
}
