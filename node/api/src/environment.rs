//! Environments: named starting points for sessions.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

use super::bounded::{BoundedMap, BoundedVec};
use super::submission::{FilesRequest, HostsRequest, LimitsRequest, MAX_ENV};

/// Maximum number of steps of a build.
pub const MAX_STEPS: usize = 128;

/// A version of an environment to build. Its base is at most one of `image`, `environment`,
/// `dockerfile` and `session`.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = NewEnvironment)]
pub struct EnvironmentRequest {
    /// Base image, as for a session.
    pub image: Option<String>,
    /// Base environment.
    pub environment: Option<String>,
    /// Content of a Dockerfile. Any `steps` run after its instructions.
    pub dockerfile: Option<String>,
    /// Build arguments (`ARG`) of the Dockerfile.
    #[schema(value_type = Option<BTreeMap<String, String>>)]
    pub args: Option<BoundedMap<String, MAX_ENV>>,
    /// Dockerfile stage to build; the last one by default.
    pub target: Option<String>,
    /// Session whose files, variables and settings are saved as the environment. Only `run` can be
    /// combined with it.
    pub session: Option<Uuid>,
    /// With `session`: use its state after this run instead of its current state.
    pub run: Option<u32>,
    #[schema(value_type = Option<Vec<StepRequest>>, max_items = 128)]
    pub steps: Option<BoundedVec<StepRequest, MAX_STEPS>>,
    /// Files that steps can copy.
    #[schema(value_type = Option<Vec<super::submission::FileRequest>>, max_items = 100)]
    pub files: Option<FilesRequest>,
    /// SHA-256 of a stored tar archive with more files that steps can copy (the build context). It
    /// may be compressed with gzip.
    #[schema(pattern = "^[0-9A-Fa-f]{64}$")]
    pub context: Option<String>,
    /// Commands that start in the background with each session.
    #[schema(value_type = Option<Vec<String>>, max_items = 16)]
    pub start: Option<BoundedVec<String, 16>>,
    /// Readiness check: a command that succeeds once the servers of `start` are up. Sessions wait
    /// for it whenever they start.
    pub ready: Option<String>,
    /// Timeout of the `ready` check, in seconds; 120 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 240)]
    pub ready_timeout_s: Option<u32>,
    /// Hosts that the steps can reach; by default those of `--session-network`.
    #[schema(value_type = Option<Vec<String>>)]
    pub network: Option<HostsRequest>,
    /// Limits of each step. Sessions inherit `cpus`, `memory_kb` and `disk_mb`.
    #[serde(deserialize_with = "super::object::read")]
    pub limits: LimitsRequest,
    /// Set to `false` to ignore the build cache.
    pub cache: Option<bool>,
}

/// A step, with one of `run`, `copy`, `env` and `workdir`, or with `user` alone.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = BuildStep)]
pub struct StepRequest {
    /// Command to run.
    pub run: Option<String>,
    /// Path to copy from the build's files; wildcards are allowed. For a directory, its contents
    /// are copied.
    pub copy: Option<String>,
    /// Destination of `copy`; by default the current directory.
    pub to: Option<String>,
    /// Mode of the copies, such as `755`.
    pub mode: Option<String>,
    /// Environment variables for later steps and for sessions.
    #[schema(value_type = Option<BTreeMap<String, String>>)]
    pub env: Option<BoundedMap<String, MAX_ENV>>,
    /// Working directory for later steps and for sessions. It is created if necessary.
    pub workdir: Option<String>,
    /// User of this `run` or `copy`. Alone, it is the user of later steps and of sessions.
    pub user: Option<String>,
}

/// An environment: a named set of preinstalled packages and files for jobs and sessions.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct Environment {
    /// Its builds, newest first, without their logs.
    pub builds: Vec<Build>,
    /// Its name; `OWNER/NAME` if it is another owner's.
    pub name: String,
    /// Builds that are ready to use, by tag.
    pub tags: BTreeMap<String, Uuid>,
}

/// A page of a list of environments.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct EnvironmentList {
    pub environments: Vec<Environment>,
    /// Cursor of the next page; null on the last one.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// A build of an environment.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct Build {
    #[schema(format = DateTime)]
    pub changed_at: String,
    /// Command line of its `ENTRYPOINT` and `CMD`. Returned together with `log`, once it is ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub entrypoint: Option<String>,
    /// Cause of its failure.
    #[schema(required = true)]
    pub error: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub healthcheck: Option<Healthcheck>,
    pub id: Uuid,
    /// Job of the step that runs now, whose output can be followed.
    #[schema(required = true)]
    pub job: Option<Uuid>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<Vec<LogEntry>>,
    pub state: BuildState,
    /// Warnings about instructions that are ignored or may behave unexpectedly. Returned together
    /// with `log`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warnings: Option<Vec<String>>,
}

/// The `HEALTHCHECK` of a build's Dockerfile or base image, with Docker's defaults. The cluster does not
/// run it. Returned together with `log`, once the build is ready.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize, ToSchema)]
pub struct Healthcheck {
    /// Time between two checks, in seconds.
    pub interval_s: f64,
    /// Number of failures in a row after which the container is unhealthy.
    pub retries: u32,
    /// Time between two checks during the start period, in seconds.
    pub start_interval_s: f64,
    /// Time after the start in which failures do not count, in seconds.
    pub start_period_s: f64,
    /// `CMD` followed by a program and its arguments, or `CMD-SHELL` and a line for `/bin/sh`.
    pub test: Vec<String>,
    /// Time limit of a check, in seconds.
    pub timeout_s: f64,
}

/// Progress of a build.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum BuildState {
    Building,
    Ready,
    Failed,
}

/// Entry of a build's log.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
#[schema(as = BuildLogEntry)]
pub struct LogEntry {
    pub kind: LogKind,
    /// Number of its step, from 1.
    #[schema(required = true)]
    pub step: Option<u32>,
    pub text: String,
}

/// Type of a log entry: the start of a step, a cached step, a step's output, or a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = BuildLogKind)]
pub enum LogKind {
    Step,
    Cached,
    Stdout,
    Stderr,
    Warning,
}
