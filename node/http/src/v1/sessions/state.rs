//! State that a run leaves for the next one: files that its kernel has written (`sandbox/kernel/saved.py`).

use std::collections::BTreeMap;

use quorun_api::session::{CodeError, Restored};
use quorun_engine::jobs::Details;
use quorun_executor::kernel::{PARTS, RESULT, STATE, is_state};
use quorun_ledger::session::Interpreter;
use quorun_ledger::{Content, JobSpec, OutputFile, SourceFile, StoredContent};
use serde::Deserialize;

use super::chain;
use crate::error::ApiError;
use crate::v1::sessions::Guest;

/// Maximum size of a report, in bytes.
const MAX_REPORT: u64 = 10 << 20;

/// What the kernel reports of a run.
#[derive(Default, Deserialize)]
pub struct Report {
    pub display: Vec<BTreeMap<String, String>>,
    error: Vec<ReportedError>,
    pub restored: Option<Restored>,
    /// Time for which the interpreter waits for the next run, in seconds.
    waits_s: u32,
    /// True if it has variables that are not saved.
    unsaved: bool,
    /// Index of the value of the last expression in `display`.
    pub value: Option<usize>,
    /// Names and sizes of the large files that belong to the state.
    parts: BTreeMap<String, u64>,
}

#[derive(Deserialize)]
struct ReportedError {
    ename: String,
    evalue: String,
    traceback: Vec<String>,
}

impl Report {
    /// Reads the report of a run, if it has left one.
    pub async fn read(guest: &Guest, details: &Details) -> Result<Option<Self>, ApiError> {
        let files = &details.output.files;
        // The kernel stays below this size, but a program can write anything.
        let fits = |content: &Content| {
            content
                .stored()
                .is_none_or(|stored| stored.size <= MAX_REPORT)
        };
        let Some(content) = find(files, RESULT).filter(fits) else {
            return Ok(None);
        };
        Ok(serde_json::from_slice(&guest.app.files.read(&content).await?).ok())
    }

    /// Takes the uncaught error of the code.
    pub fn take_error(&mut self) -> Option<CodeError> {
        let error = self.error.pop()?;
        Some(CodeError {
            name: error.ename,
            traceback: error.traceback.concat(),
            value: error.evalue,
        })
    }
}

/// Returns an output file as a later run can bring it, if all of it has been kept.
fn find(files: &[OutputFile], name: &str) -> Option<Content> {
    let file = files.iter().find(|file| file.name == name)?;
    match file.stored {
        Some(hash) => Some(Content::Stored(StoredContent {
            hash,
            size: file.size,
        })),
        None => (file.missing.is_none() && !file.truncated).then(|| file.content.clone().into()),
    }
}

/// Returns the state that a run has left, if it has left all of it. It has not left again what it began
/// with.
pub fn left(details: &Details, spec: &JobSpec, report: &Report) -> Option<Vec<SourceFile>> {
    let parts = report.parts.keys().map(|part| format!("{PARTS}{part}"));
    let names = std::iter::once(STATE.to_owned()).chain(parts);
    let file = |name: String| {
        let before = || {
            spec.files
                .iter()
                .find(|file| file.name == name && name != STATE)
        };
        let content = find(&details.output.files, &name);
        let content = content.or_else(|| before().map(|file| file.content.clone()))?;
        Some(SourceFile { name, content })
    };
    names.map(file).collect()
}

/// Returns why a run that has ended has not saved files and variables, if it has not.
pub async fn not_saved(
    guest: &Guest,
    details: &Details,
    report: Option<&Report>,
) -> Result<Option<String>, ApiError> {
    if let Some(report) = report {
        let spec = chain::submitted(guest, details.job.id).await?;
        if left(details, &spec, report).is_some() {
            return Ok(None);
        }
    }
    let mut files = details.output.files.iter();
    let why = files.find_map(|file| file.not_stored.clone());
    Ok(Some(why.unwrap_or_else(|| {
        "the run was ended before it could save them".to_owned()
    })))
}

/// Returns the state after a run: its own, or that which it began with if it has left none. The
/// interpreter with this state may still wait.
pub async fn after(
    guest: &Guest,
    details: &Details,
    spec: JobSpec,
) -> Result<(Vec<SourceFile>, Option<Interpreter>), ApiError> {
    if let Some(report) = Report::read(guest, details).await?
        && let Some(left) = left(details, &spec, &report)
    {
        let until = details.job.finished_ms.unwrap_or(0) + u64::from(report.waits_s) * 1000;
        let node = details
            .job
            .node
            .filter(|_| guest.app.consensus.time_ms() < until);
        let unsaved = report.unsaved;
        return Ok((left, node.map(|node| Interpreter { node, unsaved })));
    }
    let before = spec.files.into_iter().filter(|file| is_state(&file.name));
    Ok((before.collect(), None))
}
