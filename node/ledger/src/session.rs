//! Sessions: sandboxes that keep files and variables from one run to the next.
//!
//! A session has a record, and each of its runs is a job. The result of a run is also its checkpoint,
//! so one entry of the log commits both.
//!
//! Under rules before [`RULES_KEEPING`](quorun_model::RULES_KEEPING) a session has no record. It is a chain
//! of jobs whose idempotency keys number them. [`Command::AdoptSession`](crate::Command::AdoptSession)
//! gives such a chain its record.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorun_model::NodeId;
use quorun_model::codec::{is_default, is_false};
use quorun_model::job::JobId;
pub use quorun_model::job::run::{
    ContainerRun, InContainer, InSession, Interpreter, RUNS_PER_SLOT, Recorded, Run, RunId,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::node::Node;

/// Maximum number of runs of a session that are under way at once.
pub const MAX_ACTIVE: usize = 128;
/// Default of [`SessionSettings::ready_timeout_s`].
const READY_TIMEOUT_S: u32 = 120;

/// Record of a session. It has the following invariants:
///
/// - The job `last_job` exists, and is the only run of the session that is marked as
///   [last](Run::last).
/// - The record is removed together with that job, so the job's expiry is that of the session.
/// - A run of `active` whose writes the checkpoint can have is in `partly_saved`.
/// - An [ordered](InContainer::ordered) run is accepted only as the successor of `last_ordered`.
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
    /// Number of the run that has ended last.
    #[serde(default, skip_serializing_if = "is_default")]
    pub last_ended: u32,
    /// Job of the last ordered run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_ordered: Option<JobId>,
    /// Runs that have not finished. One that a client waits for has the time by which it ends.
    #[serde(default, skip_serializing_if = "is_default")]
    pub active: BTreeMap<JobId, Option<u64>>,
    /// Runs of `active` that were under way when a checkpoint with changed files was made.
    #[serde(default, skip_serializing_if = "is_default")]
    pub partly_saved: BTreeSet<JobId>,
    /// Place of its container, unless it is parked. See [`is_live_on`](Self::is_live_on).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub live: Option<Live>,
    /// Number of times that it has become live.
    #[serde(default, skip_serializing_if = "is_default")]
    pub epoch: u64,
    /// Nodes on which attempts have failed since its last checkpoint.
    #[serde(default, skip_serializing_if = "is_default")]
    pub failed_on: BTreeSet<NodeId>,
    /// Time of its last run or change, in [steady time](quorun_model::time). Other uses cause a change.
    #[serde(default, skip_serializing_if = "is_default")]
    pub used_ms: u64,
    /// Number of [dropped checkpoints](Run::checkpoint_dropped) that its next run reports.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dropped_checkpoints: u32,
}

/// Place of a session's container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Live {
    /// The node.
    pub node: NodeId,
    /// Its [generation](crate::node::Hosting::generation) when it got the session.
    pub generation: u64,
    /// Memory with which the session counts there, in MiB.
    pub memory_mb: u64,
    /// Processors with which it counts there, in thousandths.
    #[serde(default, skip_serializing_if = "is_default")]
    pub millicpus: u64,
}

impl Session {
    /// Returns the record of a parked session whose last run is `job`.
    #[must_use]
    pub const fn new(
        owner: Option<String>,
        settings: SessionSettings,
        run: RunId,
        job: JobId,
    ) -> Self {
        Self {
            id: run.session,
            owner,
            settings,
            version: 1,
            last_run: run.number,
            last_job: job,
            last_ended: run.number,
            last_ordered: None,
            active: BTreeMap::new(),
            partly_saved: BTreeSet::new(),
            live: None,
            epoch: 0,
            failed_on: BTreeSet::new(),
            used_ms: 0,
            dropped_checkpoints: 0,
        }
    }

    /// Returns whether a filter by this end user has the session. `None` has all sessions.
    #[must_use]
    pub fn is_for(&self, end_user: Option<&str>) -> bool {
        end_user.is_none() || end_user == self.settings.end_user.as_deref()
    }

    /// Returns whether a node has its container, and is not lost.
    #[must_use]
    pub fn is_live_on(&self, node: &Node) -> bool {
        !node.lost && self.has_container_on(node)
    }

    /// Returns whether a node has its container, also if that is only
    /// [held](crate::node::Hosting::held).
    #[must_use]
    pub fn has_container_on(&self, node: &Node) -> bool {
        (!node.lost || node.hosting.held)
            && self.live.is_some_and(|live| {
                (live.node, live.generation) == (node.id, node.hosting.generation)
            })
    }

    /// Returns the runs under way that clients wait for.
    pub fn awaited_runs(&self) -> impl Iterator<Item = JobId> {
        let runs = self.active.keys().copied();
        runs.filter(|job| self.is_awaited(*job))
    }

    /// Returns whether a client waits for one of its runs.
    #[must_use]
    pub fn has_awaited_run(&self) -> bool {
        self.active.values().any(Option::is_some)
    }

    /// Returns whether one of its runs is under way in the background.
    #[must_use]
    pub fn has_background_run(&self) -> bool {
        self.active.values().any(Option::is_none)
    }

    /// Returns whether a run is under way, and a client waits for it.
    #[must_use]
    pub fn is_awaited(&self, job: JobId) -> bool {
        self.active.get(&job).is_some_and(Option::is_some)
    }

    /// Returns whether a run is under way in the background.
    #[must_use]
    pub fn is_in_background(&self, job: JobId) -> bool {
        self.active.get(&job).is_some_and(Option::is_none)
    }

    /// Returns the [steady time](quorun_model::time) by which all runs end that clients wait for.
    #[must_use]
    pub fn awaited_until_ms(&self) -> Option<u64> {
        self.active.values().flatten().max().copied()
    }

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
    /// Name of the environment that it began with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub environment: Option<String>,
    /// User of the runs that name none, if it is not `user`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Directory in which runs begin, if it is not the home directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cwd: Option<String>,
    /// Commands that start in the background whenever it gets a container.
    #[serde(default, skip_serializing_if = "is_default")]
    pub start: Vec<String>,
    /// Command that must succeed in each of its containers before commands and code run there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready: Option<String>,
    /// Time for which a run waits for that, in seconds, if the client has chosen one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_timeout_s: Option<u32>,
    /// Requirements on the labels of its nodes, from the token that has created it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub requires: Vec<String>,
    /// True if its programs may be root.
    #[serde(default, skip_serializing_if = "is_default")]
    pub root: bool,
    /// True if its programs may not call `sudo`, although it has `root`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_sudo: bool,
    /// True if its users have only the rights that the image gives them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub image_permissions: bool,
    /// True if its runs are the steps of an environment's build.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_build: bool,
    /// Time at which it is parked, whatever runs in it, in [steady time](quorun_model::time).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<u64>,
    /// Limits of each run.
    pub limits: SessionLimits,
    /// Environment variables of each run.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// Hosts that the runs can reach.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub network: Vec<String>,
    /// Sessions of the same owner that its programs can reach, by their host names.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub links: BTreeMap<String, Uuid>,
    /// Labels of the runs' jobs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<String>,
    /// End user of the session and of its runs. It never changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end_user: Option<String>,
    /// Time for which the session is kept after its last run or change, in milliseconds.
    pub retention_ms: u64,
    /// Time for which a container without processes stays, in seconds.
    pub idle_s: u32,
    /// True if a client has paused the session.
    #[serde(skip_serializing_if = "is_false")]
    pub paused: bool,
    /// Data that the API of another system keeps with the session, as JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<String>,
}

impl SessionSettings {
    /// Returns whether the user of its runs is root.
    #[must_use]
    pub fn runs_as_root(&self) -> bool {
        let user = self.user.as_deref().and_then(|user| user.split(':').next());
        matches!(user, Some("root" | "0"))
    }

    /// Returns whether its programs can reach neither hosts nor other sessions.
    #[must_use]
    pub fn is_isolated(&self) -> bool {
        self.network.is_empty() && self.links.is_empty()
    }

    /// Returns whether its processes get the variables of their provider's language.
    #[must_use]
    pub const fn has_variables_of(&self, provider: &quorun_model::action::Provider) -> bool {
        !self.image_permissions && (self.image.is_none() || provider.is_named)
    }

    /// Returns the time for which a run waits for [`ready`](Self::ready).
    #[must_use]
    pub fn ready_timeout(&self) -> Duration {
        Duration::from_secs(self.ready_timeout_s.unwrap_or(READY_TIMEOUT_S).into())
    }
}

/// Limits that a session asks for. The others are those of the language at the time of each run. See
/// [`Limits`](quorun_model::Limits) for their meaning.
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
    /// Space for the changes to the image, in MiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_mb: Option<u64>,
    /// Processors, in thousandths.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub millicpus: Option<u32>,
}

impl SessionLimits {
    /// Returns the processors that the session gets, in thousandths.
    #[must_use]
    pub fn given_millicpus(&self) -> u32 {
        self.millicpus.unwrap_or(1000)
    }

    /// Returns their number as programs see it.
    #[must_use]
    pub fn processors(&self) -> u32 {
        self.given_millicpus().div_ceil(1000)
    }
}
