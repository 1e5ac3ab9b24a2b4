//! Sessions: sandboxes that keep files and variables between runs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

use super::bounded::{BoundedMap, BoundedVec};
use super::job::Job;
use super::submission::{FilesRequest, HostsRequest, LimitsRequest, MAX_ENV, MAX_LABELS, env};

/// A session to create.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = NewSession)]
pub struct SessionRequest {
    /// Language of its runs: `python` (the default), `javascript`, `typescript` or `bash`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub language: Option<String>,
    /// Image of its machine: that of a language, or one that the operator allows. By default that of
    /// `python`. Code needs Python 3.11 or newer in it, and commands only a shell.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Environment to begin with, in place of an image: `NAME`, `NAME:TAG` or `NAME:BUILD`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub environment: Option<String>,
    /// Adds the environment's `ENTRYPOINT` and `CMD` to the `start` commands.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entrypoint: Option<bool>,
    /// User of its runs; `user` by default. Others, such as `root`, need the permission to be root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// With `false`, its programs cannot become root with `sudo`. Calls with `user` still can.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sudo: Option<bool>,
    /// With `image`, users have only the rights that the image gives them. It excludes `sudo`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub permissions: Option<Permissions>,
    /// Folder in which its runs begin; `/home/user` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cwd: Option<String>,
    /// Commands that start in the background with the session, and again after each restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, max_items = 16)]
    pub start: Option<BoundedVec<String, 16>>,
    /// Readiness check: a command that succeeds once the servers of `start` answer. The creation waits for
    /// it, and so do commands, code and ports after each fork, rewind and restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready: Option<String>,
    /// Time for which `ready` is repeated, in seconds; 120 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 240)]
    pub ready_timeout_s: Option<u32>,
    /// Files that the session begins with.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<super::submission::FileRequest>>, max_items = 100)]
    pub files: Option<FilesRequest>,
    /// Limits of each run.
    #[serde(deserialize_with = "super::object::read")]
    pub limits: LimitsRequest,
    /// Environment variables of each run.
    #[schema(schema_with = env)]
    pub env: BoundedMap<String, MAX_ENV>,
    /// Time for which the session is kept after its last run, in seconds. Less than 30 counts as 30.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl_s: Option<u64>,
    /// Time for which its machine stays without runs and processes, in seconds: up to 3600, by default 600.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 3600)]
    pub idle_s: Option<u32>,
    /// Labels of its jobs.
    #[schema(value_type = Vec<String>, max_items = 14)]
    pub labels: BoundedVec<String, MAX_LABELS>,
    /// Your own name for the user of your application that this is for, such as an account ID. Limits,
    /// turns in the queue, results and usage go by it. A temporary token sets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 128)]
    pub end_user: Option<String>,
    /// Hosts that its runs can reach.
    #[schema(schema_with = super::submission::hosts)]
    pub network: HostsRequest,
}

/// Code to run in a session.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NewRun)]
pub struct RunRequest {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// Language of the code, if it is not that of the session. Each language has its own variables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub language: Option<String>,
    /// Name for other variables than those that the code of this language has otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 128)]
    pub context: Option<String>,
    /// Command for bash, instead of `code`. It sees the files, but not the variables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// Answers as soon as the command has started, unless `wait` is given. It has no time limits but its own,
    /// and is not repeated unless `repeat` says so.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub background: bool,
    /// User of the command and of the files, if it is not that of the session.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Keeps the command's input open for clients that attach to its job.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub interactive: bool,
    /// Terminal of the command, which makes it interactive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub terminal: Option<super::attach::Terminal>,
    /// Standard input of the code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stdin: Option<String>,
    /// Folder in which the run begins, if it is not that of the session.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cwd: Option<String>,
    /// Environment variables in addition to those of the session.
    #[serde(default)]
    #[schema(schema_with = env)]
    pub env: BoundedMap<String, MAX_ENV>,
    /// Files to add to the session before the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<super::submission::FileRequest>>, max_items = 100)]
    pub files: Option<FilesRequest>,
    /// Limits that replace those of the session in this run.
    #[serde(default, deserialize_with = "super::object::read")]
    pub limits: LimitsRequest,
    /// Whether another node repeats the run if its node dies. By default it does, unless the last checkpoint
    /// has a part of the run's writes; `true` repeats it even then. A run that is not repeated ends with
    /// `internal_error`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repeat: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_output_limit: Option<OnOutputLimit>,
}

/// Treatment of output above `output_kb`. `kill`, the default except in the background, keeps the beginning
/// and ends the run at ten times the limit. With `truncate` the run goes on, and each stream keeps its
/// beginning and its end around a line that names the gap.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnOutputLimit {
    Kill,
    Truncate,
}

/// The run to go back to.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Rewind)]
pub struct RewindRequest {
    /// Number of the run whose files and variables are wanted.
    pub to: u32,
}

/// A run of a session. The first one is 0, which creates the session.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = SessionPoint)]
pub struct PointRequest {
    /// Number of the run whose files and variables are wanted.
    pub run: Option<u32>,
}

/// New settings of a session. Those that are left out stay as they are.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = SessionChange)]
pub struct ChangeRequest {
    /// Commands that start in the background after each fork, rewind and restore. They do not start now.
    /// An empty list also removes `ready`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, max_items = 16)]
    pub start: Option<BoundedVec<String, 16>>,
    /// Command that succeeds once the servers of `start` answer. Null or an empty text removes it.
    #[serde(
        deserialize_with = "null_as_empty",
        skip_serializing_if = "Option::is_none"
    )]
    pub ready: Option<String>,
    /// Time for which `ready` is repeated, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 240)]
    pub ready_timeout_s: Option<u32>,
    /// Hosts that it can reach from now on.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>)]
    pub network: Option<HostsRequest>,
    /// Whether its programs can become root with `sudo` from now on, if it has `root`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sudo: Option<bool>,
    /// Time for which it is kept from now on and after each run, in seconds. Less than 30 counts as 30.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl_s: Option<u64>,
    /// Time for which its machine stays without runs and processes, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 3600)]
    pub idle_s: Option<u32>,
}

/// Source of the rights of a session's users. With `image`, the session lacks Quorun's `sudo`, and the
/// image's own `sudo` and setuid programs work as in `docker run`.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Permissions {
    Image,
}

fn null_as_empty<'de, D: serde::Deserializer<'de>>(field: D) -> Result<Option<String>, D::Error> {
    Ok(Some(Option::deserialize(field)?.unwrap_or_default()))
}

/// A `live` session has a machine on a node. A `parked` one is only data until its next run.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = MachineState)]
pub enum SessionState {
    Live,
    #[default]
    Parked,
}

/// A session.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct Session {
    /// Processors of its machine.
    #[serde(default)]
    #[schema(required = true)]
    pub cpus: f64,
    pub created_at: String,
    /// End user of the session, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub end_user: Option<String>,
    /// Environment that it began with.
    #[serde(default)]
    #[schema(required = true)]
    pub environment: Option<String>,
    /// Time until which it is kept; null while a run is under way.
    #[schema(required = true)]
    pub expires_at: Option<String>,
    pub id: Uuid,
    /// Time for which its machine stays without runs and processes, in seconds.
    #[serde(default)]
    #[schema(required = true)]
    pub idle_s: u32,
    /// Image of its machine; null for the standard one.
    #[serde(default)]
    #[schema(required = true)]
    pub image: Option<String>,
    /// Job of the last run.
    pub job: Uuid,
    pub language: String,
    /// Hosts that it can reach.
    #[serde(default)]
    #[schema(required = true)]
    pub network: Vec<String>,
    /// Node that has its machine; null if it is parked.
    #[serde(default)]
    #[schema(required = true)]
    pub node: Option<u64>,
    /// Owner of the session; null if it was created without a token.
    #[serde(default)]
    #[schema(required = true)]
    pub owner: Option<String>,
    /// Present if its users have only the rights that the image gives them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub permissions: Option<Permissions>,
    /// Command that succeeds once the servers of `start` answer.
    #[serde(default)]
    #[schema(required = true)]
    pub ready: Option<String>,
    /// Time for which `ready` is repeated, in seconds.
    #[serde(default)]
    #[schema(required = true)]
    pub ready_timeout_s: u64,
    /// True if its runs may be root, or any other user.
    #[serde(default)]
    #[schema(required = true)]
    pub root: bool,
    /// Number of the last run.
    pub run: u32,
    /// Commands that start in the background after each fork, rewind and restore.
    #[serde(default)]
    #[schema(required = true)]
    pub start: Vec<String>,
    #[serde(default)]
    #[schema(required = true)]
    pub state: SessionState,
    /// True if its programs can become root with Quorun's `sudo`.
    #[serde(default)]
    #[schema(required = true)]
    pub sudo: bool,
    /// Time for which it is kept after its last run, in seconds.
    #[serde(default)]
    #[schema(required = true)]
    pub ttl_s: u64,
    /// User of its runs.
    #[serde(default)]
    #[schema(required = true)]
    pub user: String,
}

/// Sessions that the caller can see.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct SessionList {
    /// The newest first, at most 100.
    pub sessions: Vec<Session>,
    /// `cursor` of the next page; null on the last one.
    #[schema(required = true)]
    pub next_cursor: Option<Uuid>,
}

/// Saved state that a run began with.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct Restored {
    /// Run after which the files and variables were saved.
    pub from_run: u32,
    /// True: a run does not begin without all files.
    pub files: bool,
    pub state: RestoredState,
    /// Variables that could not be saved or made again, such as connections.
    pub lost: Vec<String>,
    /// Variables that are back but can behave differently, and modules whose own state may be gone,
    /// such as `module logging`.
    #[serde(default)]
    #[schema(required = true)]
    pub changed: Vec<String>,
    /// Command lines of the processes in the background that have ended.
    #[serde(default)]
    #[schema(required = true)]
    pub processes: Vec<String>,
}

impl Restored {
    /// Returns a sentence for each kind of loss.
    #[must_use]
    pub fn notes(&self) -> Vec<String> {
        let kinds = [
            (
                "these variables of the run before could not be kept",
                &self.lost,
            ),
            (
                "the session was restored, so these can be different",
                &self.changed,
            ),
            (
                "these processes in the background have ended",
                &self.processes,
            ),
        ];
        let kinds = kinds.into_iter().filter(|(_, names)| !names.is_empty());
        kinds
            .map(|(what, names)| format!("{what}: {}", names.join(", ")))
            .collect()
    }
}

/// `partial` if anything is lost, changed or ended.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RestoredState {
    Full,
    Partial,
}

/// Uncaught error of the code.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct CodeError {
    pub name: String,
    pub traceback: String,
    pub value: String,
}

/// Result of a run.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct SessionRun {
    #[schema(required = true)]
    pub error: Option<CodeError>,
    #[serde(flatten)]
    pub job: Job,
    /// Reason why the files or the variables after this run were not saved with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub not_saved: Option<String>,
    /// Set if checkpoints of earlier runs were removed, because the owner's quota was full.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub notice: Option<String>,
    /// Process of its command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub pid: Option<i32>,
    /// Null unless the variables come from a saved state instead of a waiting interpreter.
    #[schema(required = true)]
    pub restored: Option<Restored>,
    /// What the code has shown besides its output: the value of its last expression, plots, tables.
    /// Each has a text or base64 for one or more media types.
    pub results: Vec<BTreeMap<String, String>>,
    pub run: u32,
    pub session: Uuid,
    /// Index of the value of the last expression in `results`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub value: Option<usize>,
}

/// A file of a session.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct SessionFile {
    pub modified_at: String,
    pub path: String,
    pub size: u64,
}

/// Files of a session.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct SessionFiles {
    pub files: Vec<SessionFile>,
}

/// How a path differs between two runs.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum PathChange {
    Added,
    Removed,
    Modified,
}

/// Type of a path in a session.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum PathType {
    File,
    Folder,
    Link,
    Fifo,
    /// A socket or a device. Checkpoints do not keep these.
    Other,
}

/// Description of a path in a session.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct PathEntry {
    /// Name or number of its group.
    pub group: String,
    /// Permissions in octal digits.
    pub mode: String,
    pub modified_at: String,
    /// Name or number of its user.
    pub owner: String,
    /// The absolute path.
    pub path: String,
    /// Size in bytes.
    pub size: u64,
    /// Target of a link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub target: Option<String>,
    #[serde(rename = "type")]
    pub kind: PathType,
}

/// Paths in a folder. Each folder stands before its content.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct PathEntries {
    pub entries: Vec<PathEntry>,
}

/// A path that differs between two runs. One that has changed its type is removed and added.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct ChangedPath {
    pub change: PathChange,
    /// Permissions in octal digits: after `to`, or after `from` if it is removed.
    pub mode: String,
    pub path: String,
    /// Size in bytes, at the same time as `mode`.
    pub size: u64,
    #[serde(rename = "type")]
    pub kind: PathType,
}

/// Paths whose content, target or permissions differ between two runs.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct SessionDiff {
    pub changes: Vec<ChangedPath>,
    /// Run whose files are compared. Null if only run 0 is asked for: all its paths count as added.
    #[schema(required = true)]
    pub from: Option<u32>,
    /// Run with whose files they are compared.
    pub to: u32,
}

/// A process in a session.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct SessionProcess {
    /// Beginning of its command line.
    pub command: String,
    /// CPU time, with that of the children that it has waited for.
    pub cpu_ms: u64,
    /// Resident memory.
    pub memory_kb: u64,
    pub pid: i32,
    /// Run whose command has started it; null if that has ended, or the process has detached itself.
    #[schema(required = true)]
    pub run: Option<u32>,
    pub uid: u32,
}

/// Processes of a session, and the resources that its machine uses. All are zero if it is parked.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct SessionProcesses {
    /// CPU time since the machine's start.
    pub cpu_ms: u64,
    /// Space that the changes to the image take.
    pub disk_kb: u64,
    /// Memory that cannot be reclaimed.
    pub memory_kb: u64,
    /// Without the interpreters of code.
    pub processes: Vec<SessionProcess>,
}
