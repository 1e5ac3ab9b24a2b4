//! Data of the events of a job.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::job::{Cause, Waiting};
use super::words::{JobState, Stream, Verdict};

/// Data of a `state` event: current state of the job.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct StateEvent {
    pub attempt: u32,
    #[schema(required = true)]
    pub node: Option<u64>,
    pub state: JobState,
    /// Reason why the job is waiting, if that is an image or memory for its session.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub waiting: Option<Waiting>,
    /// The `text` of `waiting`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub waiting_for: Option<String>,
}

/// Data of an `output` event: output of the program. `base64` replaces `text` if the bytes are not
/// UTF-8.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct OutputEvent {
    pub attempt: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, content_encoding = "base64")]
    pub base64: Option<String>,
    /// Position of the first byte in the stream.
    pub offset: u64,
    pub stream: Stream,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub text: Option<String>,
}

/// Data of a `test` event: result of a test case.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct TestEvent {
    pub attempt: u32,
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
    #[schema(required = true)]
    pub exit_code: Option<i32>,
    pub hidden: bool,
    /// Index of the test case, from 0.
    pub index: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub memory_kb: Option<u64>,
    #[schema(required = true)]
    pub message: Option<String>,
    #[schema(required = true)]
    pub name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub score: Option<f64>,
    #[schema(required = true)]
    pub signal: Option<i32>,
    pub verdict: Verdict,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub wall_ms: Option<u64>,
}

/// Data of a `replaced` event: discard the events of `attempt`, because attempt `by` has replaced
/// it.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, ToSchema)]
pub struct ReplacedEvent {
    #[schema(required = true)]
    pub attempt: Option<u32>,
    pub by: u32,
}

/// Data of a `shown` event: with `follow=false`, everything available was sent and the job
/// continues.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, ToSchema)]
pub struct ShownEvent {
    /// Current attempt; 0 before the first.
    pub attempt: u32,
}
