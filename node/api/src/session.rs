//! Sessions: sandboxes that keep files and variables between runs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

use super::bounded::{BoundedMap, BoundedVec};
use super::job::Job;
use super::submission::{FilesRequest, HostsRequest, LimitsRequest, MAX_ENV, MAX_LABELS, env};

/// Header of a directory's archive with the total size of its files, in bytes.
pub const FILE_BYTES: &str = "quorun-file-bytes";
/// Maximum number of a session's links.
pub const MAX_LINKS: usize = 64;

/// IDs of sessions, by the host names that lead to them.
pub type LinksRequest = BoundedMap<Uuid, MAX_LINKS>;

/// A session to create.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = NewSession)]
pub struct SessionRequest {
    /// Default language of the session's code: `python` (the default), `javascript`, `typescript`
    /// or `bash`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub language: Option<String>,
    /// Container image: a language's image, or another that the operator allows. The default is the
    /// image of `python`. Running `code` requires Python 3.9 or newer in the image; a `command`
    /// requires only a shell.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Environment to start from, instead of an image: `NAME`, `NAME:TAG` or `NAME:BUILD`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub environment: Option<String>,
    /// Adds the environment's `ENTRYPOINT` and `CMD` to the `start` commands. If they leave only
    /// files, they run once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entrypoint: Option<bool>,
    /// User to run code and commands as; `user` by default. Any other user, such as `root`,
    /// requires the root permission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Set to `false` to prevent programs from becoming root with `sudo`. API requests can still
    /// select root with `user`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sudo: Option<bool>,
    /// With `image`, users have only the rights that the image gives them. Cannot be combined with
    /// `sudo`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub permissions: Option<Permissions>,
    /// Working directory; `/home/user` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cwd: Option<String>,
    /// Commands that start in the background with the session, and again after each restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, max_items = 16)]
    pub start: Option<BoundedVec<String, 16>>,
    /// Readiness check: a command that succeeds once the servers of `start` are up. Creating the
    /// session waits for it, and so do commands, code and ports after each fork, rewind and
    /// restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready: Option<String>,
    /// Timeout of the `ready` check, in seconds; 120 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 240)]
    pub ready_timeout_s: Option<u32>,
    /// Files to add to the new session.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<super::submission::FileRequest>>, max_items = 100)]
    pub files: Option<FilesRequest>,
    /// Resource limits of each run.
    #[serde(deserialize_with = "super::object::read")]
    pub limits: LimitsRequest,
    /// Environment variables of each run.
    #[schema(schema_with = env)]
    pub env: BoundedMap<String, MAX_ENV>,
    /// Time to keep the session after its last use, in seconds. Values below 30 are raised to 30.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl_s: Option<u64>,
    /// Idle timeout in seconds: a session without use or processes is parked after this time. The
    /// default is 600, and the maximum 3600.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 3600)]
    pub idle_s: Option<u32>,
    /// Labels of its jobs.
    #[schema(value_type = Vec<String>, max_items = 14)]
    pub labels: BoundedVec<String, MAX_LABELS>,
    /// Your application's identifier for the user, such as an account ID. Limits, fair queueing,
    /// results and usage are tracked per end user. A temporary token sets this field automatically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 128)]
    pub end_user: Option<String>,
    /// Hosts that the session can access over the network.
    #[schema(schema_with = super::submission::hosts)]
    pub network: HostsRequest,
    /// Up to 64 host names, each with the ID of another session of the same owner. Programs can
    /// connect to any TCP port of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<BTreeMap<String, Uuid>>)]
    pub links: Option<LinksRequest>,
}

/// Code to run in a session.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NewRun)]
pub struct RunRequest {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// Language of the code; the session's by default. Each language has its own variables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub language: Option<String>,
    /// Name of a separate execution context, which has its own variables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 128)]
    pub context: Option<String>,
    /// Bash command to run instead of `code`. It shares the session's files, but not the code's
    /// variables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// Run the command in the background. The request returns as soon as the command starts, unless
    /// `wait` is given. Only time limits set on this run apply, and it is retried only if `repeat`
    /// is true.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub background: bool,
    /// User of the command and of the files; the session's by default.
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
    /// Working directory; the session's by default.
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
    /// Resource limits that override the session's for this run.
    #[serde(default, deserialize_with = "super::object::read")]
    pub limits: LimitsRequest,
    /// Whether to retry the run on another node if its node fails. By default it is retried unless
    /// the last checkpoint contains some of its writes; `true` retries it even then. A run that is
    /// not retried ends with `internal_error`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repeat: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_output_limit: Option<OnOutputLimit>,
}

/// What happens when output exceeds `output_kb`. `kill` keeps the beginning, and stops the run at
/// ten times the limit; it is the default except in the background. `truncate` lets the run
/// continue, and keeps the beginning and end of each stream, with a line that marks the gap.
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
    /// Number of the run whose checkpoint (snapshot of files and variables) to use.
    pub to: u32,
}

/// A copy of a session to create.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = SessionPoint)]
pub struct ForkRequest {
    /// Number of the run whose checkpoint (snapshot of files and variables) to use.
    pub run: Option<u32>,
    /// Links of the copy. It does not get those of the original.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<BTreeMap<String, Uuid>>)]
    pub links: Option<LinksRequest>,
}

/// New settings of a session. Omitted fields are unchanged.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = SessionChange)]
pub struct ChangeRequest {
    /// Commands that start in the background after each fork, rewind and restore. They do not start now.
    /// An empty list also removes `ready`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, max_items = 16)]
    pub start: Option<BoundedVec<String, 16>>,
    /// Readiness check: a command that succeeds once the servers of `start` are up. Null or an
    /// empty string removes it.
    #[serde(
        deserialize_with = "null_as_empty",
        skip_serializing_if = "Option::is_none"
    )]
    pub ready: Option<String>,
    /// Timeout of the `ready` check, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 240)]
    pub ready_timeout_s: Option<u32>,
    /// New list of hosts that the session can access.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>)]
    pub network: Option<HostsRequest>,
    /// New links, which replace all others. The connections of an unchanged link go on.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<BTreeMap<String, Uuid>>)]
    pub links: Option<LinksRequest>,
    /// Whether its programs can become root with `sudo` from now on, if it has `root`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sudo: Option<bool>,
    /// Time to keep the session, in seconds, counted from now and from each later run. Values below
    /// 30 are raised to 30.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl_s: Option<u64>,
    /// Idle timeout in seconds: a session without use or processes is parked after this time.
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

/// State of a session. A `live` session has a running container. A `parked` session is saved, and
/// resumes on its next run.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = MachineState)]
pub enum SessionState {
    Live,
    #[default]
    Parked,
}

/// A session: a sandbox that keeps its files and variables between runs.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct Session {
    /// Number of CPUs.
    #[serde(default)]
    #[schema(required = true)]
    pub cpus: f64,
    pub created_at: String,
    /// End user of the session, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub end_user: Option<String>,
    /// Environment that the session was created from.
    #[serde(default)]
    #[schema(required = true)]
    pub environment: Option<String>,
    /// Expiry time; null while a run is in progress.
    #[schema(required = true)]
    pub expires_at: Option<String>,
    pub id: Uuid,
    /// Idle timeout in seconds: a session without use or processes is parked after this time.
    #[serde(default)]
    #[schema(required = true)]
    pub idle_s: u32,
    /// Container image; null for the standard image.
    #[serde(default)]
    #[schema(required = true)]
    pub image: Option<String>,
    /// Job of the last run.
    pub job: Uuid,
    pub language: String,
    /// IDs of the sessions that its programs can reach, by their host names.
    #[serde(default)]
    #[schema(required = true)]
    pub links: BTreeMap<String, Uuid>,
    /// Hosts that the session can access over the network.
    #[serde(default)]
    #[schema(required = true)]
    pub network: Vec<String>,
    /// Node that hosts the session; null if it is parked.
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
    /// Readiness check: a command that succeeds once the servers of `start` are up.
    #[serde(default)]
    #[schema(required = true)]
    pub ready: Option<String>,
    /// Timeout of the `ready` check, in seconds.
    #[serde(default)]
    #[schema(required = true)]
    pub ready_timeout_s: u64,
    /// True if the session can run programs as root or any other user.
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
    /// Time to keep the session after its last use, in seconds.
    #[serde(default)]
    #[schema(required = true)]
    pub ttl_s: u64,
    /// Default user of code and commands.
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

/// Checkpoint from which the session was restored before a run.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct Restored {
    /// Run after which the files and variables were saved.
    pub from_run: u32,
    pub state: RestoredState,
    /// Variables that could not be saved or recreated, such as connections.
    pub lost: Vec<String>,
    /// Variables that were restored but may behave differently, and modules whose own state may be
    /// gone, such as `module logging`.
    #[serde(default)]
    #[schema(required = true)]
    pub changed: Vec<String>,
    /// Command lines of the background processes that did not survive the restore.
    #[serde(default)]
    #[schema(required = true)]
    pub processes: Vec<String>,
    /// True if the session's entrypoint has started again, and so may have overwritten files.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub entrypoint_repeated: bool,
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

/// Something that the restore before a run has lost or changed, or that was not saved after it.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct Loss {
    pub kind: crate::words::LossKind,
    /// Description for people.
    pub text: String,
}

/// A limit that a process of a session has reached.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct LimitReached {
    /// Host that was refused, if its name is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub host: Option<String>,
    pub kind: crate::words::LimitKind,
    /// Description for people, which names the setting.
    pub text: String,
}

/// Result of a run.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct SessionRun {
    #[schema(required = true)]
    pub error: Option<CodeError>,
    #[serde(flatten)]
    pub job: Job,
    /// Limits that any process of the session has reached since the last run that was not in the
    /// background, whatever the verdict of this one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub limits_reached: Vec<LimitReached>,
    /// The sentences in `restored.changed` and `not_saved`, each with a kind for programs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<Loss>,
    /// True if the run did not begin, because the check `ready` of its session has failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub not_ready: bool,
    /// Reason why the files or the variables after this run were not saved with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub not_saved: Option<String>,
    /// Set if checkpoints of earlier runs were removed, because the owner's quota was full.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub notice: Option<String>,
    /// Process ID of the command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub pid: Option<i32>,
    /// Details of the restore, if the variables were loaded from a checkpoint; otherwise null.
    #[schema(required = true)]
    pub restored: Option<Restored>,
    /// Rich results of the code, such as plots, tables and the value of its last expression. Each
    /// maps one or more media types to text or base64 data.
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

/// Paths in a directory. Each directory is listed before its contents.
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
    /// Resident memory, in KiB.
    pub memory_kb: u64,
    pub pid: i32,
    /// Run whose command has started it; null if that has ended, or the process has detached itself.
    #[schema(required = true)]
    pub run: Option<u32>,
    pub uid: u32,
}

/// Processes of a session, and the resources that its container uses. All are zero if it is parked.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct SessionProcesses {
    /// CPU time since the container's start.
    pub cpu_ms: u64,
    /// Disk space used by the session's changes to its image, in KiB.
    pub disk_kb: u64,
    /// Memory that cannot be reclaimed.
    pub memory_kb: u64,
    /// Running processes, excluding the interpreters that run `code`.
    pub processes: Vec<SessionProcess>,
}
