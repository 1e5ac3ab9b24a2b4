//! Nodes and settings of a cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::words::{Priority, Role, Scope, TokenRole};

/// Label of the nodes with `--executor docker`.
pub const DOCKER_LABEL: &str = "quorun/executor=docker";
/// Label of the nodes with `--executor native`.
pub const NATIVE_LABEL: &str = "quorun/executor=native";

/// Maximum number of voters.
pub const MAX_VOTERS: usize = 5;

/// State of the cluster, as seen by the responding node.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct Cluster {
    pub cluster_id: String,
    /// Random identity, which differs between clusters with the same settings; null while a node has an
    /// older version.
    #[serde(default)]
    #[schema(required = true)]
    pub identity: Option<String>,
    /// ID of the responding node.
    pub node: u64,
    /// ID of the leader; null if there is none or this node has lost contact with it.
    #[schema(required = true)]
    pub leader: Option<u64>,
    /// Raft term.
    pub term: u64,
    /// Nodes that this node waits for. The cluster is formed only when all of them have reported
    /// that they are empty.
    pub waits_for: Vec<u64>,
    /// True while the set of voters is being changed.
    pub voters_changing: bool,
    pub nodes: Vec<ClusterNode>,
    pub queue: JobsHeld,
    /// Number of running jobs.
    pub running: u64,
    pub finished: JobsHeld,
    /// Stored files. A file that several owners have counts once.
    #[serde(default)]
    #[schema(required = true)]
    pub files: FilesHeld,
    /// Number of ignored reports from attempts that were no longer current.
    pub fenced: u64,
    /// Index of the last log entry that this node has applied.
    pub applied_index: u64,
    /// Hash of the ledger. Nodes with the same `applied_index` have the same hash.
    pub state_hash: String,
}

/// Number of jobs and their stored size.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct JobsHeld {
    pub jobs: u64,
    pub bytes: u64,
}

/// Number of files and their total size.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct FilesHeld {
    pub files: u64,
    pub bytes: u64,
}

/// Health of a node: what it can do, and any faults.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct NodeHealth {
    /// False if the node hands the leadership over.
    pub can_lead: bool,
    /// False if the node gets no new jobs or sessions.
    pub can_run_jobs: bool,
    /// False if the node cannot start or save the containers of sessions.
    pub can_host_sessions: bool,
    /// Empty if the node is healthy.
    pub ailments: Vec<Ailment>,
}

/// A fault of a node.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct Ailment {
    /// `disk_stalled`, `disk_slow`, `disk_full`, `file_store`, `engine`, `unreachable`, `isolated`,
    /// `stuck`, `lagging`, `damaged`, `diverged` or `recovering`. Later versions may add causes.
    pub cause: String,
    /// Description for the operator.
    pub message: String,
}

/// A member of the cluster. Unknown values are null.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct ClusterNode {
    pub id: u64,
    /// Address for clients.
    #[schema(required = true)]
    pub http: Option<String>,
    /// Address for the other nodes.
    pub peer: String,
    pub role: Role,
    /// True if the node has responded recently.
    pub alive: bool,
    /// True if the node executes jobs.
    pub ready: bool,
    /// Reason why the node does not execute jobs.
    #[schema(required = true)]
    pub reason: Option<String>,
    /// Health that the node has reported. Absent if the node does not respond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub health: Option<NodeHealth>,
    /// True if the node gets no new jobs.
    pub draining: bool,
    /// True if the node was declared lost.
    pub lost: bool,
    /// Labels that jobs can require, such as `gpu` or `memory=64g`.
    #[serde(default)]
    #[schema(required = true)]
    pub labels: Vec<String>,
    /// Number of jobs that the node can run at one time.
    #[schema(required = true)]
    pub slots: Option<u32>,
    /// Number of running jobs that hold a slot.
    #[schema(required = true)]
    pub busy: Option<u32>,
    /// Number of jobs without a slot, if there are any. They wait for the file storage or at a prompt.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub storing: Option<u64>,
    /// Sandboxes of the node.
    #[schema(required = true)]
    pub sandboxes: Option<Sandboxes>,
    /// Free space on the disk of the data directory, in MiB.
    #[schema(required = true)]
    pub disk_free_mb: Option<u64>,
    /// True if that disk has too little free space, or no room for a stored file that the node needs.
    #[serde(default)]
    #[schema(required = true)]
    pub disk_short: bool,
    /// Number of stored files that the node is not permitted to read. A new node gets no vote until it has a copy of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreadable_files: Option<u64>,
    /// Stored files of which the node has an undamaged copy. It should have all files, unless there is an object
    /// storage.
    #[serde(default)]
    #[schema(required = true)]
    pub files: Option<FilesHeld>,
    #[schema(required = true)]
    pub applied_index: Option<u64>,
    /// Version of Quorun.
    #[schema(required = true)]
    pub version: Option<String>,
}

/// Numbers of sandboxes on a node. `discarded` and `discarded_by` count since the node's start.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct Sandboxes {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub busy: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub discarded: Option<u64>,
    /// Number of discarded sandboxes by reason.
    pub discarded_by: BTreeMap<String, u64>,
    /// Number of programs that were forked from a template.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub forks: Option<u64>,
    /// Number of sandboxes in which the interpreter of a session waits.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub sessions: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub starting: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub warm: Option<u64>,
}

/// Throughput and latency of the last hour, as observed by the responding node since its start.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct History {
    /// Minutes in which jobs finished, the oldest first. The last one may not be over.
    pub minutes: Vec<HistoryMinute>,
}

/// Jobs that finished in one minute.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct HistoryMinute {
    /// Start of the minute.
    #[schema(format = DateTime)]
    pub at: String,
    /// Number of finished jobs.
    pub finished: u64,
    /// Time from the submission to the result that half of the jobs took at most; null if unknown.
    #[schema(required = true)]
    pub median_ms: Option<u64>,
    /// Time that 95 % of the jobs took at most; null if unknown.
    #[schema(required = true)]
    pub p95_ms: Option<u64>,
}

/// Permissions of the caller.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct Rights {
    /// Owner (tenant) of the caller's jobs; null if authentication is disabled.
    #[schema(required = true)]
    pub name: Option<String>,
    pub role: TokenRole,
    /// Highest priority of the client's jobs.
    pub max_priority: Priority,
    /// Parts of the API that the token can use. Absent if it can use all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub scopes: Option<Vec<Scope>>,
    /// ID of the token, or of the parent of a temporary one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub id: Option<String>,
    /// End user of a temporary token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub end_user: Option<String>,
    /// Absent if the token does not expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, format = DateTime)]
    pub expires_at: Option<String>,
}

/// A node to admit to the cluster.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Admission {
    /// `HOST:PORT` at which other nodes reach it.
    #[schema(pattern = "^[A-Za-z0-9._:%\\[\\]-]+:[0-9]{1,5}$")]
    pub peer: String,
    /// `HOST:PORT` at which clients reach it.
    #[serde(default)]
    #[schema(pattern = "^([A-Za-z0-9._:%\\[\\]-]+:[0-9]{1,5})?$")]
    pub http: Option<String>,
    /// True if it only executes jobs (`quorun serve --executor-only`).
    #[serde(
        rename = "executor",
        default,
        skip_serializing_if = "std::ops::Not::not"
    )]
    pub worker_node: bool,
}

/// Drain state of a node. A draining node gets no new jobs.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Drain {
    pub draining: bool,
}

/// Target of a leadership transfer.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MoveLeader {
    /// ID of a voter; the best candidate by default.
    #[serde(default)]
    pub node: Option<u64>,
}

/// Settings for all nodes. A setting that is omitted or null is taken from each node's own
/// configuration.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// Retention time of finished jobs.
    #[serde(default)]
    #[schema(maximum = 315360000)]
    pub retention_s: Option<u64>,
    /// Maximum stored size of finished jobs, in MiB.
    #[serde(default)]
    #[schema(minimum = 1, maximum = 1073741824)]
    pub retention_mb: Option<u64>,
    /// Time for which a voter may be away before another node replaces it.
    #[serde(default)]
    #[schema(minimum = 1, maximum = 315360000)]
    pub replace_voter_s: Option<u64>,
}

/// Settings in effect on a node.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct EffectiveSettings {
    pub retention_s: u64,
    pub retention_mb: u64,
    pub replace_voter_s: u64,
}

/// Settings of the cluster.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct ClusterSettings {
    /// Settings for all nodes.
    pub set: Settings,
    /// Settings in effect on this node.
    pub effective: EffectiveSettings,
}

/// An admitted node.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct Admitted {
    pub id: u64,
    pub cluster_id: String,
    pub peer: String,
    /// Empty if the request did not contain it.
    pub http: String,
}

/// A removed node.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct Removed {
    pub id: u64,
    /// True if the node no longer belongs to the cluster, false while the removal is in progress.
    pub removed: bool,
    /// Number of its jobs that were returned to the queue.
    pub requeued: u32,
}

/// Drain state of a node.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct Drained {
    pub id: u64,
    pub draining: bool,
}

/// Leader of the cluster.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct Leader {
    pub leader: u64,
}
