//! Reasons why the container of a session ends.

use std::fmt;

/// Text of [`EndReason::Unexpected`]. Checkpoints store it, so it must never change.
const STORED_UNEXPECTED: &str = "its machine has ended";

/// Reason why the container of a session ends. Clients get its text in the result of a run, or in the
/// notice of the next restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EndReason {
    /// Its node is drained, stops or is sick. Runs that clients wait for are given back to the ledger.
    NodeLeaves,
    /// The ledger no longer counts it as the container of its session.
    GivenUp,
    /// The session has reached the time at which it is parked.
    TimeOver,
    /// The session has expired while runs went on in the background.
    Expired,
    /// It gives way, because the node's memory for sessions is used up.
    NoMemory,
    /// It gives way, because the node has too many containers.
    TooManySessions,
    /// The session continues in a container of the standard image.
    ImageReplaced,
    /// It has ended by itself, without a last checkpoint.
    Unexpected,
    /// Its state cannot be saved, for this cause.
    NotSaved(String),
}

impl EndReason {
    /// Decodes [`Checkpoint::stopped`](quorun_model::checkpoint::Checkpoint::stopped), where the ledger
    /// has only the text. Every other reason is stored only as the cause of a failed checkpoint.
    pub(super) fn from_stored(text: &str) -> Self {
        match text {
            STORED_UNEXPECTED => Self::Unexpected,
            cause => Self::NotSaved(cause.to_owned()),
        }
    }
}

impl fmt::Display for EndReason {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::NodeLeaves => "the session's node is drained or stops, or is sick",
            Self::GivenUp => "the session was removed, rewound, paused or moved",
            Self::TimeOver => "the session's time is over",
            Self::Expired => "the session was not used for its ttl_s",
            Self::NoMemory => "the node's memory for sessions is used up (--session-memory-mb)",
            Self::TooManySessions => "the node has too many live sessions (--live-sessions)",
            Self::ImageReplaced => "the session has moved to the standard image",
            Self::Unexpected => STORED_UNEXPECTED,
            Self::NotSaved(cause) => cause,
        })
    }
}
