//! Parts of a job that make it a run of a session.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{IdempotencyKey, JobId};
use crate::checkpoint::Checkpoint;
use crate::codec::is_default;
use crate::node_id::NodeId;

/// Number of runs for each slot that a node executes at once. Runs are short, and moving a session
/// to another node costs far more than sharing a slot.
pub const RUNS_PER_SLOT: u32 = 2;

/// Prefix of the idempotency keys that number the runs of a session without a record. Clients cannot
/// send keys with this character.
pub const CHAIN: &str = "\u{1}session:";

/// A run, by its session and its number there. Run 0 creates the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RunId {
    /// ID of the session.
    pub session: Uuid,
    /// Number of the run.
    pub number: u32,
}

impl RunId {
    /// Returns the idempotency key of the run in a session without a record.
    #[must_use]
    pub fn chain_key(self) -> String {
        format!("{CHAIN}{}:{:08x}", self.session, self.number)
    }

    /// Reverts [`chain_key`](Self::chain_key).
    pub fn of_chain_key(key: &str) -> Option<Self> {
        let (session, number) = key.strip_prefix(CHAIN)?.split_once(':')?;
        Some(Self {
            session: session.parse().ok()?,
            number: u32::from_str_radix(number, 16).ok()?,
        })
    }
}

/// Place of a submission in its session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InSession {
    /// ID of the session.
    pub id: Uuid,
    /// The run before this one. In a container, only ordered runs name one another.
    pub after: Option<JobId>,
    /// Interpreter that may still wait after that run.
    pub interpreter: Option<Interpreter>,
    /// Key by which the client repeats its request, in a session without a record. There the key of
    /// the job itself numbers the run.
    pub key: Option<IdempotencyKey>,
    /// Number of the run and quota of its owner, in a session with a record. It needs the rules
    /// [`RULES_KEEPING`](crate::RULES_KEEPING).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recorded: Option<Recorded>,
    /// Set if the run executes in the session's container. The ledger then gives it its number.
    #[serde(rename = "machine", default, skip_serializing_if = "Option::is_none")]
    pub container: Option<InContainer>,
}

/// The ledger's part of a run in a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InContainer {
    /// True if it follows the last run of this kind, as code does. Other runs execute side by side.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ordered: bool,
    /// Longest time that it takes, in milliseconds, unless it runs in the background.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub awaited_ms: Option<u64>,
    /// Checkpoint of a session that has none yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<Checkpoint>,
    /// True if `from` replaces the session's checkpoint and its container.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rewinds: bool,
    /// True if it has nothing to execute. It then ends in the ledger.
    #[serde(default, skip_serializing_if = "is_default")]
    pub instant: bool,
}

/// Part of a job's record that only runs in a container have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerRun {
    /// Epoch of the session when the run was assigned.
    pub epoch: u64,
    /// See [`InContainer::instant`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub instant: bool,
    /// True if it is [always](crate::action::Repeat::Always) repeated.
    #[serde(default, skip_serializing_if = "is_default")]
    pub repeats: bool,
    /// True if it is queued, and no node could host its session.
    #[serde(default, skip_serializing_if = "is_default")]
    pub waits: bool,
}

/// Part of a run that only sessions with a record have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recorded {
    /// The run.
    pub id: RunId,
    /// Quota of the owner, in bytes. The run counts towards it while it is the last one.
    pub max_bytes: u64,
}

/// Interpreter that waits for the next run of its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interpreter {
    /// Node that has it.
    pub node: NodeId,
    /// True if it has variables that a run on another node would lose.
    pub unsaved: bool,
}

/// Part of a job's record that only runs have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// See [`InSession::interpreter`].
    pub interpreter: Option<Interpreter>,
    /// See [`InSession::key`].
    pub key: Option<String>,
    /// True if no run has followed. The job has the session's checkpoint, and therefore never gives
    /// way to other finished jobs. It counts towards the owner's quota instead of their size.
    pub last: bool,
    /// True if segments of its checkpoint have given way to newer files of its owner.
    #[serde(default, skip_serializing_if = "is_default")]
    pub checkpoint_dropped: bool,
    /// See [`InSession::recorded`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recorded: Option<Recorded>,
    /// See [`InSession::container`].
    #[serde(rename = "machine", default, skip_serializing_if = "Option::is_none")]
    pub container: Option<ContainerRun>,
    /// Language of the [`Provider`](crate::action::Provider), if the submission has a typed run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provider: Option<String>,
}
