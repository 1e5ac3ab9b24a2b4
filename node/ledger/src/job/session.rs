//! Sessions. A session is a chain of jobs, its runs, and has no record of its own.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{IdempotencyKey, JobId};
use crate::node_id::NodeId;

/// Place of a submission in its session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InSession {
    /// ID of the session.
    pub id: Uuid,
    /// The run before this one.
    pub after: Option<JobId>,
    /// Interpreter that may still wait after that run.
    pub interpreter: Option<Interpreter>,
    /// Key by which the client repeats its request. The key of the job itself numbers the run.
    pub key: Option<IdempotencyKey>,
    /// Quota of the owner, in bytes. With it, the run counts towards the quota while it is the last
    /// one. It needs the rules [`RULES_KEEPING`](crate::RULES_KEEPING).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<u64>,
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
    /// True if no run has followed. The session ends with this job, which therefore never gives way
    /// to other finished jobs. It counts towards the owner's quota instead of their size.
    pub last: bool,
    /// See [`InSession::max_bytes`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<u64>,
}

/// Number of runs for each slot that a node executes at once. Runs are short, and moving a session
/// to another node costs far more than sharing a slot.
pub const RUNS_PER_SLOT: u32 = 2;
