//! What clients learn of a run beyond the result of its job.

use std::collections::BTreeMap;

use quorun_api::session::LimitReached;
use serde::{Deserialize, Serialize};

use super::loss::Loss;

/// A value, a plot or a table, by media type.
pub(super) type RichResult = BTreeMap<String, String>;

/// Report of a run. It is stored as JSON in the output file [`RESULT`](quorun_sandbox::kernel::RESULT), because
/// its results can have megabytes.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct RunReport {
    /// Values, plots and tables, each by media type.
    #[serde(rename = "display")]
    pub results: Vec<RichResult>,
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
    /// The sentences of `not_saved` and [`Restored::changed`] with their kinds. Nodes of 1.0.0 write none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<Loss>,
    /// Limits that the session's processes have reached since they were last reported.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub limits_reached: Vec<LimitReached>,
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

impl RunReport {
    /// Adds something that is not saved.
    pub fn add_unsaved(&mut self, loss: Loss) {
        self.not_saved = Some(match &self.not_saved {
            Some(earlier) => format!("{earlier}; {}", loss.text),
            None => loss.text.clone(),
        });
        self.losses.push(loss);
    }

    /// Names something that is not saved, in place of the lesser ones that the report has.
    pub fn replace_unsaved(&mut self, loss: Loss) {
        self.not_saved = None;
        self.losses.retain(|loss| !loss.kind.is_of_saving());
        self.add_unsaved(loss);
    }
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
