//! What clients learn of a run beyond the result of its job.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Report of a run. It is stored as JSON in the output file [`RESULT`](crate::backends::kernel::RESULT), because
/// its results can have megabytes.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct RunReport {
    /// Values, plots and tables, each by media type.
    #[serde(rename = "display")]
    pub results: Vec<BTreeMap<String, String>>,
    /// Index of the value of the last expression in `results`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<usize>,
    /// Uncaught errors of the code. The last one has ended it.
    #[serde(rename = "error")]
    pub errors: Vec<CodeError>,
    /// Set if the run began with a restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored: Option<Restored>,
    /// True if the run did not begin, because the servers of the session were not ready.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub not_ready: bool,
    /// Reason why its files or its variables are not saved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_saved: Option<String>,
    /// Process of its command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pid: Option<i32>,
    /// Error of a call about a file that has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub errno: Option<i32>,
    /// Bytes that are left out in the middle of its stdout and of its stderr.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gaps: Option<[u64; 2]>,
}

/// Uncaught error of code.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct CodeError {
    /// Name of its type.
    #[serde(rename = "ename")]
    pub name: String,
    /// Its text.
    #[serde(rename = "evalue")]
    pub value: String,
    /// Entries of its traceback.
    pub traceback: Vec<String>,
}

/// What a restore has lost or changed.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Restored {
    /// Run after which the state was saved.
    pub from_run: u32,
    /// True: a run does not begin without all files.
    pub files: bool,
    /// `Partial` if a list has an entry.
    pub state: Completeness,
    /// Variables that are gone.
    pub lost: Vec<String>,
    /// What is back, but can be different.
    pub changed: Vec<String>,
    /// Command lines of the processes that have ended.
    pub processes: Vec<String>,
    /// True if the entrypoint has started again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub entrypoint_repeated: bool,
}

/// Whether a restore has brought back everything.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Completeness {
    /// It has.
    #[default]
    Full,
    /// It has not.
    Partial,
}
