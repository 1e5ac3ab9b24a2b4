//! Jobs, as answers show them.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::openapi::schema::AnyOfBuilder;
use utoipa::openapi::{Ref, RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};
use uuid::Uuid;

use super::judging::GroupResult;
use super::rejudging::Judgement;
use super::words::{
    ConnectionOutcome, DeliveryState, JobState, NoticeKind, Party, Priority, Reason, Verdict,
    WaitingKind,
};
use super::yardstick::Yardstick;
use super::{Nullable, present};

/// A job: one submitted program, with its state and result.
// The fields of the program's output and below are absent in lists: see `JobSummary`.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize, ToSchema)]
pub struct Job {
    /// Number of attempts started, including those that were deferred because the file storage failed.
    pub attempts: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub callback: Option<Delivery>,
    /// Cause of the verdict; absent if that is `accepted` or `cancelled`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub cause: Option<Cause>,
    /// True if tests, unit tests or a problem have judged the run. Otherwise `accepted` says only that
    /// the program has ended without an error.
    #[serde(default)]
    #[schema(required = true)]
    pub checked: bool,
    /// Compile step; null until it has ended, and for languages without one.
    #[serde(
        default,
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(required = true, value_type = Option<Compilation>)]
    pub compile: Option<Nullable<Compilation>>,
    /// Compiler arguments of the submission, if there are any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub compile_args: Vec<String>,
    /// Outgoing network connections, grouped by host and outcome. If there are too many hosts, the
    /// rest are combined under `*`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 100)]
    pub connections: Vec<Connections>,
    #[schema(required = true)]
    pub cpu_ms: Option<u64>,
    /// End user of the job, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub end_user: Option<String>,
    /// With `include=source`: name of the file in `source_files` that is run or compiled.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub entrypoint: Option<String>,
    /// Name of the environment in which the job runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub environment: Option<String>,
    /// ID of the build that `environment` resolved to when the job was accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub environment_build: Option<String>,
    /// Exit code of the program; null if a signal terminated it or it did not run.
    #[schema(required = true)]
    pub exit_code: Option<i32>,
    /// Files requested with `outputs`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(required = true, nullable = false)]
    pub files: Option<Vec<OutputFile>>,
    #[schema(required = true, format = DateTime)]
    pub finished_at: Option<String>,
    /// Framework that ran the unit tests, or `command`. Omitted in lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub framework: Option<String>,
    /// Test groups, if the job has any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<GroupResult>,
    /// Job ID.
    pub id: Uuid,
    pub labels: Vec<String>,
    /// Name of the language.
    pub language: String,
    /// With `include`: true if the whole job is not in this response.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub left_out: bool,
    /// Maximum possible `points`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub max_points: Option<f64>,
    #[schema(required = true)]
    pub memory_kb: Option<u64>,
    /// Limit that was exceeded, or reason why the program did not run.
    #[schema(required = true)]
    pub message: Option<String>,
    /// Node that runs the job or ran it last.
    #[schema(required = true)]
    pub node: Option<u64>,
    /// Facts about the result that its verdict does not show; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<Notice>,
    /// Owner (tenant) of the job, if authentication is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub owner: Option<String>,
    /// Points of a job with test groups, or whose checker gives points.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub points: Option<f64>,
    pub priority: Priority,
    /// Name of the problem that the job was submitted to.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub problem: Option<String>,
    /// Position in the queue, from 1. Present only while the job is queued, and not in lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub queue_position: Option<u64>,
    /// The job that this one judges again.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub rejudge_of: Option<Uuid>,
    /// The job whose result counts instead, after a rejudging was applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub replaced_by: Option<Box<Judgement>>,
    /// CPU time of all test cases together. For calls of a function, it leaves out the starts of the
    /// interpreter or JVM. It is not in lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub runtime_ms: Option<u64>,
    /// True if the job runs only the sample tests of its problem.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub samples_only: bool,
    /// Weighted score of a job with tests, from 0 to 1.
    #[schema(required = true, minimum = 0, maximum = 1)]
    pub score: Option<f64>,
    /// Signal that terminated the program.
    #[schema(required = true)]
    pub signal: Option<i32>,
    /// With `include=source`: the program, if it is one file with the language's usual name.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub source: Option<String>,
    /// With `include=source`: the program in base64, if it is not UTF-8 or with `encoding=base64`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, content_encoding = "base64")]
    pub source_base64: Option<String>,
    /// With `include=source`: the program's files, if it is not returned as `source`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub source_files: Option<Vec<SubmittedFile>>,
    /// Start of the last attempt.
    #[schema(required = true, format = DateTime)]
    pub started_at: Option<String>,
    pub state: JobState,
    /// Standard error; absent with `encoding=base64`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub stderr: Option<String>,
    /// Standard error in base64, if it is not UTF-8 or with `encoding=base64`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, content_encoding = "base64")]
    pub stderr_base64: Option<String>,
    /// Standard output; absent with `encoding=base64`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub stdout: Option<String>,
    /// Standard output in base64, if it is not UTF-8 or with `encoding=base64`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, content_encoding = "base64")]
    pub stdout_base64: Option<String>,
    /// With `include=submission`: a request that submits the job again. It has no callback.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, schema_with = submission)]
    pub submission: Option<Value>,
    #[schema(format = DateTime)]
    pub submitted_at: String,
    /// Test cases that were run; all test cases after a compile error or with `include=tests`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(required = true, nullable = false)]
    pub tests: Option<Vec<TestResult>>,
    /// Number of accepted tests; null for a job without tests.
    #[schema(required = true)]
    pub tests_passed: Option<u32>,
    /// Number of tests; null for a job without tests.
    #[schema(required = true)]
    pub tests_total: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(required = true, nullable = false)]
    pub timings: Option<Timings>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(required = true, nullable = false)]
    pub truncated: Option<Truncated>,
    /// Verdict; null until the job has finished.
    #[schema(required = true)]
    pub verdict: Option<Verdict>,
    /// Estimated remaining wait; null if unknown. Present only while the job is queued.
    #[serde(
        default,
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(value_type = Option<u64>)]
    pub wait_estimate_ms: Option<Nullable<u64>>,
    /// Reason why the job is waiting, other than its queue position. A running job can wait too.
    /// Omitted in lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub waiting: Option<Waiting>,
    /// The `text` of `waiting`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub waiting_for: Option<String>,
    #[schema(required = true)]
    pub wall_ms: Option<u64>,
    /// With `unit_tests.list_tests`: the tests that have run, unless the run has ended early.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub yardstick: Option<Yardstick>,
}

/// Schema of a submission. The server defines it, because only the server reads one.
fn submission() -> RefOr<Schema> {
    Ref::from_schema_name("Submission").into()
}

/// A fact about a result that its verdict does not show. Show the `text` of an unknown `kind`.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize, ToSchema)]
pub struct Notice {
    /// With `checkpoints_dropped`: number of earlier runs that have lost their checkpoints. With
    /// `tests_missing`, `tests_unknown` and `cases_unchecked`: number of these tests.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub count: Option<u32>,
    /// With `image_replaced`: the image in which the job ran. With `environment_outdated`: the image
    /// that has changed since the build.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub image: Option<String>,
    pub kind: NoticeKind,
    /// With `library_missing`: the name that the program has failed to import.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub library: Option<String>,
    /// Explanation for people. Its wording can change.
    pub text: String,
    /// With `image_replaced`: the image that the node lacks.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub wanted_image: Option<String>,
}

/// Reason why a job waits. Show the `text` of an unknown `kind`.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize, ToSchema)]
pub struct Waiting {
    /// With `image`: its name.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub image: Option<String>,
    pub kind: WaitingKind,
    /// With `session_memory`: the node that lacks it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub node: Option<u64>,
    /// Explanation for people, which follows the words "waiting for". Its wording can change.
    pub text: String,
}

/// A job's connections with the same host, port and outcome.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize, ToSchema)]
pub struct Connections {
    /// Number of connections.
    pub count: u64,
    pub host: String,
    pub outcome: ConnectionOutcome,
    pub port: u16,
    /// Bytes from the host.
    pub received: u64,
    /// Bytes to the host.
    pub sent: u64,
}

/// Attempts at a job, in their order.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct Attempts {
    pub attempts: Vec<Attempt>,
}

/// An attempt at a job.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize, ToSchema)]
pub struct Attempt {
    /// Number of the attempt, from 1.
    pub attempt: u32,
    /// Node that runs or ran it; null if the responding node did not observe it.
    #[schema(required = true)]
    pub node: Nullable<u64>,
    /// True if the attempt ended without a result, and the job went back to the queue.
    pub lost: bool,
    /// Start of the attempt; null if unknown.
    #[schema(required = true, format = DateTime)]
    pub started_at: Nullable<String>,
    /// End of the attempt; null if it is running or if unknown.
    #[schema(required = true, format = DateTime)]
    pub ended_at: Nullable<String>,
}

/// Schema of a [`Job`] without its output, as in lists.
pub struct JobSummary;

impl JobSummary {
    /// Fields that only a whole job has.
    const WHOLE: [&str; 23] = [
        "callback",
        "compile",
        "compile_args",
        "connections",
        "entrypoint",
        "files",
        "groups",
        "queue_position",
        "source",
        "source_base64",
        "source_files",
        "stderr",
        "stderr_base64",
        "stdout",
        "stdout_base64",
        "submission",
        "tests",
        "timings",
        "truncated",
        "wait_estimate_ms",
        "waiting",
        "waiting_for",
        "yardstick",
    ];
}

impl PartialSchema for JobSummary {
    fn schema() -> RefOr<Schema> {
        let mut schema = Job::schema();
        if let RefOr::T(Schema::Object(job)) = &mut schema {
            job.description = Some("A job without its output, as in lists.".to_owned());
            let of_lists = |name: &String| !Self::WHOLE.contains(&name.as_str());
            job.properties.retain(|name, _| of_lists(name));
            job.required.retain(of_lists);
        }
        schema
    }
}

impl ToSchema for JobSummary {
    fn name() -> Cow<'static, str> {
        "JobSummary".into()
    }

    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        Job::schemas(schemas);
    }
}

/// Schema of a [`Job`] in a list: a summary, or the whole job with `include`.
pub struct ListedJob;

impl PartialSchema for ListedJob {
    fn schema() -> RefOr<Schema> {
        AnyOfBuilder::new()
            .item(Ref::from_schema_name(Job::name()))
            .item(Ref::from_schema_name(JobSummary::name()))
            .description(Some(
                "A job without its output; with `include`, the whole job",
            ))
            .into()
    }
}

impl ToSchema for ListedJob {
    fn name() -> Cow<'static, str> {
        "ListedJob".into()
    }

    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        schemas.push((Job::name().into(), Job::schema()));
        schemas.push((JobSummary::name().into(), JobSummary::schema()));
        Job::schemas(schemas);
    }
}

/// A page of a list of jobs.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct JobList {
    #[schema(value_type = Vec<ListedJob>)]
    pub jobs: Vec<Job>,
    /// Cursor of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// Streams whose output was truncated at the limit.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize, ToSchema)]
pub struct Truncated {
    pub stderr: bool,
    pub stdout: bool,
}

/// Machine-readable cause of a verdict: which component failed, and how. Use this instead of
/// parsing `message`.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize, ToSchema)]
pub struct Cause {
    pub party: Party,
    pub reason: Reason,
    /// With the reason `signal`: number of the signal that ended the party.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub signal: Option<i32>,
}

/// Result of the compile step.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize, ToSchema)]
pub struct Compilation {
    /// True if the node reused the result of an earlier compilation of the same source.
    pub cached: bool,
    pub cpu_ms: u64,
    #[schema(required = true)]
    pub exit_code: Option<i32>,
    pub memory_kb: u64,
    #[schema(required = true)]
    pub signal: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub stderr: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, content_encoding = "base64")]
    pub stderr_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub stdout: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, content_encoding = "base64")]
    pub stdout_base64: Option<String>,
    pub truncated: bool,
    pub wall_ms: u64,
}

/// Time spent in each phase of a job; null if unknown.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize, ToSchema)]
pub struct Timings {
    /// Duration of the last attempt on its node.
    #[schema(required = true)]
    pub attempt_ms: Option<u64>,
    /// Remaining time between the assignment and the committed result.
    #[schema(required = true)]
    pub commit_ms: Option<u64>,
    /// Part of `attempt_ms` that the compiler took.
    #[schema(required = true)]
    pub compile_ms: Option<u64>,
    /// Part of `attempt_ms` that the sandbox took.
    #[schema(required = true)]
    pub overhead_ms: Option<u64>,
    /// From the submission to the assignment of the last attempt.
    #[schema(required = true)]
    pub queued_ms: Option<u64>,
    /// Part of `attempt_ms` that the program took, over all test cases.
    #[schema(required = true)]
    pub run_ms: Option<u64>,
    /// From the submission to the end of the job.
    #[schema(required = true)]
    pub total_ms: Option<u64>,
}

/// Result of a test case. With `include=tests`, it also has `weight`, `limits`, `stdin` and
/// `expected`, and a hidden test case has its output. A test case that was not run has no
/// measurements or output.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize, ToSchema)]
pub struct TestResult {
    /// Arguments of the function, unless the test case is hidden.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub arguments: Vec<Argument>,
    /// Cause of the verdict; absent if that is `accepted` or `cancelled`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub cause: Option<Cause>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub cpu_ms: Option<u64>,
    /// Type of the exception or crash that ended the program, such as `IndexError`. A hidden test case
    /// names only standard types, and otherwise says `other exception`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub exception: Option<String>,
    #[serde(
        default,
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(value_type = Option<i32>)]
    pub exit_code: Option<Nullable<i32>>,
    /// Expected output or value; null if any is accepted. Without `include=tests`, it is present
    /// only for a function or from a problem's solution, and a long value is truncated and ends
    /// with `…`.
    #[serde(
        default,
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(value_type = Option<String>)]
    pub expected: Option<Nullable<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, content_encoding = "base64")]
    pub expected_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub expected_sha256: Option<String>,
    /// Name of the test group to which the test case belongs.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub group: Option<String>,
    pub hidden: bool,
    /// Whether an assertion or a unit test has run in another process than the program.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub isolated: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub limits: Option<TestResultLimits>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub memory_kb: Option<u64>,
    /// Limit that was exceeded or exception that was raised, and the message of the checker.
    #[serde(
        default,
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(value_type = Option<String>)]
    pub message: Option<Nullable<String>>,
    /// Name of the test case.
    #[schema(required = true)]
    pub name: Option<String>,
    /// Points that the checker gave.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub points: Option<f64>,
    /// Value that the function has returned, as JSON text. Beyond 1 KiB it is truncated, and ends
    /// with `…`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub returned: Option<String>,
    /// True for the failed test case that a problem's `feedback` shows, even if it is `hidden`. It has
    /// its output, `expected`, and `arguments` or `stdin`. A long value is truncated and ends with `…`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub revealed: bool,
    /// Score of the test case, from 0 to 1, before its weight is applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, minimum = 0, maximum = 1)]
    pub score: Option<f64>,
    #[serde(
        default,
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(value_type = Option<i32>)]
    pub signal: Option<Nullable<i32>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub stderr: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, content_encoding = "base64")]
    pub stderr_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub stdin: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, content_encoding = "base64")]
    pub stdin_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub stdin_sha256: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub stdout: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, content_encoding = "base64")]
    pub stdout_base64: Option<String>,
    /// Message of the checker to the author of the program, even in a hidden test case.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub team_message: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub truncated: Option<Truncated>,
    /// Verdict; null if the test case was not run.
    #[schema(required = true)]
    pub verdict: Option<Verdict>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub wall_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub weight: Option<u32>,
}

/// Time limits of a test case; null for those of the job.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize, ToSchema)]
pub struct TestResultLimits {
    #[schema(required = true)]
    pub cpu_ms: Option<u64>,
    #[schema(required = true)]
    pub wall_ms: Option<u64>,
}

/// An argument of a function.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize, ToSchema)]
pub struct Argument {
    /// Name of the parameter. Without a signature, it is `argument 1` and so on.
    pub name: String,
    /// Value as JSON text. A long one is truncated, and ends with `…`.
    pub value: String,
}

/// A requested output file. A missing file has only `name` and `missing`.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize, ToSchema)]
pub struct OutputFile {
    /// Content as text, if it is UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub content: Option<String>,
    /// Content in base64, if it is not UTF-8 or with `encoding=base64`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, content_encoding = "base64")]
    pub content_base64: Option<String>,
    /// Reason why the file is missing; null if it is present.
    #[schema(required = true)]
    pub missing: Option<String>,
    pub name: String,
    /// Reason why a file that was truncated is not stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub not_stored: Option<String>,
    /// SHA-256 of a file that was truncated. `GET /v1/files/{sha256}` has the whole file.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub sha256: Option<String>,
    /// Size of the original file, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub size: Option<u64>,
    /// True if the content was truncated at the limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub truncated: Option<bool>,
}

/// A file of the submitted program, with `content`, `content_base64` for binary data, or the `sha256`
/// of a stored file.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize, ToSchema)]
pub struct SubmittedFile {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub content: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, content_encoding = "base64")]
    pub content_base64: Option<String>,
    /// Present if the file was submitted as executable.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub executable: bool,
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub sha256: Option<String>,
}

/// Delivery status of a job's webhook (`callback`).
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize, ToSchema)]
pub struct Delivery {
    /// Attempts that have ended.
    pub attempts: Vec<DeliveryAttempt>,
    /// Time of the next attempt, while the delivery is pending.
    #[schema(required = true, format = DateTime)]
    pub next_attempt_at: Option<String>,
    pub state: DeliveryState,
    /// URL of the receiver.
    pub url: String,
}

/// An attempt to deliver a webhook.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize, ToSchema)]
pub struct DeliveryAttempt {
    /// End of the attempt.
    #[schema(required = true, format = DateTime)]
    pub at: Option<String>,
    /// Reason why the attempt failed; null if it succeeded.
    #[schema(required = true)]
    pub error: Option<String>,
    /// HTTP status of the response, if there was one.
    #[schema(required = true)]
    pub status: Option<u16>,
}
