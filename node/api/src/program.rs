//! Files and limits of a program: of a job, a checker or an interactor.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::bounded::BoundedVec;

/// Maximum number of files in a program.
pub const MAX_FILES: usize = 100;

/// Maximum number of arguments, of the program and of the compiler each.
pub const MAX_ARGS: usize = 256;

/// A file of a program, with `content`, `content_base64` or `sha256`.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = SourceFile)]
pub struct FileRequest {
    /// Relative path in the job's directory, without empty, `.` or `..` parts. It must not begin
    /// with `-`.
    #[schema(min_length = 1, max_length = 255, pattern = "^[^-/]")]
    pub name: String,
    /// Content as text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<String>,
    /// Content in base64.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(content_encoding = "base64")]
    pub content_base64: Option<String>,
    /// SHA-256 of a stored file with the content.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(pattern = "^[0-9A-Fa-f]{64}$")]
    pub sha256: Option<String>,
    /// Gives the file the mode 755 in place of 644, so that programs can start it. Not for sessions.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub executable: bool,
}

/// The files of a program.
pub type FilesRequest = BoundedVec<FileRequest, MAX_FILES>;

/// Resource limits of a run. Omitted limits default to the language's. The nodes' settings define
/// the maximum of each.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = Limits)]
pub struct LimitsRequest {
    /// CPU time (user and system) of all processes, in milliseconds.
    #[schema(minimum = 1)]
    pub cpu_ms: Option<u64>,
    /// Wall-clock time (timeout), in milliseconds.
    #[schema(minimum = 1)]
    pub wall_ms: Option<u64>,
    /// Memory in KiB, including the files that the program writes.
    #[schema(minimum = 16384)]
    pub memory_kb: Option<u64>,
    /// Maximum number of concurrent processes and threads.
    #[schema(minimum = 1)]
    pub processes: Option<u64>,
    /// Maximum output to keep, in KiB, for each of stdout and stderr.
    #[schema(minimum = 1)]
    pub output_kb: Option<u64>,
    /// Number of open files per process.
    #[schema(minimum = 32)]
    pub open_files: Option<u64>,
    /// Maximum size of a single file, in KiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    pub file_kb: Option<u64>,
    /// Stack size, in KiB.
    #[schema(minimum = 128)]
    pub stack_kb: Option<u64>,
    /// Disk space that a session can write, in MiB. Only valid when creating a session.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    pub disk_mb: Option<u64>,
    /// Number of CPUs of a session, which may be fractional; 1 by default. Only valid when creating
    /// a session.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 0.1)]
    pub cpus: Option<f64>,
}
