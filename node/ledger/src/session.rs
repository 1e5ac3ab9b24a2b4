//! Sessions: sandboxes that keep files and variables from one run to the next.
//!
//! A session has a record, and each of its runs is a job. The result of a run is also its checkpoint,
//! so one entry of the log commits both.
//!
//! Under rules before [`RULES_KEEPING`](crate::RULES_KEEPING) a session has no record. It is a chain
//! of jobs whose idempotency keys number them. [`Command::AdoptSession`](crate::Command::AdoptSession)
//! gives such a chain its record.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::codec::is_false;
use crate::job::JobId;
pub use crate::job::run::{InSession, Interpreter, RUNS_PER_SLOT, Recorded, Run, RunId};

/// Record of a session. It has the following invariants:
///
/// - The job `last_job` exists, and is the only run of the session that is marked as
///   [last](Run::last).
/// - The record is removed together with that job, so the job's expiry is that of the session.
/// - A run is accepted only as the successor of that job. Two clients therefore cannot continue from
///   the same checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// ID of the session. It is a UUID of version 7, and so contains the time of its creation.
    pub id: Uuid,
    /// Owner, if the session was created with a token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Settings of its runs.
    pub settings: SessionSettings,
    /// Version of the settings, from 1.
    pub version: u64,
    /// Number of the last run.
    pub last_run: u32,
    /// Job of the last run.
    pub last_job: JobId,
}

impl Session {
    /// Returns the time at which the session was created, in Unix milliseconds.
    #[must_use]
    pub fn created_ms(&self) -> u64 {
        let created = self.id.get_timestamp();
        let (seconds, nanoseconds) = created.map_or((0, 0), |time| time.to_unix());
        seconds * 1000 + u64::from(nanoseconds) / 1_000_000
    }

    /// Returns the ID of one of its runs.
    #[must_use]
    pub const fn run(&self, number: u32) -> RunId {
        RunId {
            session: self.id,
            number,
        }
    }
}

/// Settings of a session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SessionSettings {
    /// Language of the runs that name none.
    pub language: String,
    /// Image of the sandbox, if the client has chosen one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Limits of each run.
    pub limits: SessionLimits,
    /// Environment variables of each run.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// Hosts that the runs can reach.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub network: Vec<String>,
    /// Labels of the runs' jobs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<String>,
    /// Time for which the session is kept after its last run or change, in milliseconds.
    pub retention_ms: u64,
    /// Time for which an interpreter stays in memory, in seconds.
    pub idle_s: u32,
    /// True if a client has paused the session.
    #[serde(skip_serializing_if = "is_false")]
    pub paused: bool,
    /// Data that the API of another system keeps with the session, as JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<String>,
}

/// Limits that a session asks for. The others are those of the language at the time of each run. See
/// [`Limits`](crate::Limits) for their meaning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(missing_docs, reason = "the fields are those of `Limits`")]
pub struct SessionLimits {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wall_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_kb: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub processes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub output_kb: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub open_files: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file_kb: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stack_kb: Option<u64>,
}
