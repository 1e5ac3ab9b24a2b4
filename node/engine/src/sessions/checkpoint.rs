//! The checkpoint and the report of a run: files that its kernel has written (`sandbox/kernel/saved.py`).

use std::collections::BTreeMap;
use std::time::Instant;

use futures::future::BoxFuture;
use quorun_api::session::{CodeError, Restored};
use quorun_executor::kernel::{PARTS, RESULT, STATE, is_state};
use quorun_ledger::session::Interpreter;
use quorun_ledger::{Content, JobId, JobSpec, OutputFile, SourceFile, StoredContent};
use serde::Deserialize;

use super::parking::{self, Waiting};
use super::{Error, Sessions, deadline};
use crate::jobs::{self, Details};

/// Maximum size of a report, in bytes.
const MAX_REPORT: u64 = 10 << 20;

/// Files and variables of a session after a run.
pub(super) struct Checkpoint {
    /// Files in which the kernel has saved them.
    pub files: Vec<SourceFile>,
    /// Interpreter that still has them in memory, unless the session is parked.
    pub interpreter: Option<Interpreter>,
}

/// Result of a run, beyond that of its job.
#[derive(Debug, Default)]
pub struct RunReport {
    /// Values, plots and tables, each by media type.
    pub results: Vec<BTreeMap<String, String>>,
    /// Index of the value of the last expression in `results`.
    pub value: Option<usize>,
    /// Uncaught error of the code.
    pub error: Option<CodeError>,
    /// Set if the run began with a restore.
    pub restored: Option<Restored>,
    /// Reason why a run that has ended has not saved its checkpoint.
    pub not_saved: Option<String>,
}

/// Report as the kernel writes it.
#[derive(Default, Deserialize)]
struct Report {
    display: Vec<BTreeMap<String, String>>,
    error: Vec<ReportedError>,
    restored: Option<Restored>,
    #[serde(flatten)]
    waiting: Waiting,
    value: Option<usize>,
    /// Names and sizes of the large files that belong to the checkpoint.
    parts: BTreeMap<String, u64>,
    /// Reason why the kernel has left no checkpoint.
    not_saved: Option<String>,
}

#[derive(Deserialize)]
struct ReportedError {
    ename: String,
    evalue: String,
    traceback: Vec<String>,
}

impl Sessions {
    /// Returns what the kernel has reported of a run.
    ///
    /// # Errors
    /// Returns an error if the run has expired, or a stored file cannot be read.
    pub fn report<'a>(&'a self, details: &'a Details) -> BoxFuture<'a, Result<RunReport, Error>> {
        Box::pin(async move {
            let report = self.read_report(details).await?;
            let is_saved = match &report {
                Some(report) => left(details, &self.spec(details.job.id).await?, report).is_some(),
                None => false,
            };
            let not_saved = (!is_saved && details.job.outcome.is_some()).then(|| {
                let mut files = details.output.files.iter();
                let why = files.find_map(|file| file.not_stored.clone());
                let why = why.or_else(|| report.as_ref()?.not_saved.clone());
                why.unwrap_or_else(|| "the run was ended before it could save them".to_owned())
            });
            let mut report = report.unwrap_or_default();
            let error = report.error.pop().map(|error| CodeError {
                name: error.ename,
                traceback: error.traceback.concat(),
                value: error.evalue,
            });
            Ok(RunReport {
                results: report.display,
                value: report.value,
                error,
                restored: report.restored,
                not_saved,
            })
        })
    }

    async fn read_report(&self, details: &Details) -> Result<Option<Report>, Error> {
        // The kernel stays below this size, but a program can write anything.
        let fits = |content: &Content| {
            content
                .stored()
                .is_none_or(|stored| stored.size <= MAX_REPORT)
        };
        let Some(content) = find(&details.output.files, RESULT).filter(fits) else {
            return Ok(None);
        };
        Ok(serde_json::from_slice(&self.node.files.read(&content).await?).ok())
    }

    /// Returns the submission of a run.
    pub(super) async fn spec(&self, job: JobId) -> Result<JobSpec, Error> {
        let spec = self.read(move |view| view.spec(job)).await?;
        Ok(spec.ok_or(jobs::Error::NotFound(job))?)
    }

    /// Waits for the end of a run, and returns an error if that does not come in time.
    pub(super) async fn finished(&self, job: JobId, deadline: Instant) -> Result<Details, Error> {
        let details = self.node.jobs.wait(job, deadline).await?;
        details.ok_or(Error::Busy(job))
    }

    /// Waits for the end of a run, and returns the files of the checkpoint after it.
    pub(super) async fn checkpoint_of(&self, job: JobId) -> Result<Vec<SourceFile>, Error> {
        let details = self.finished(job, deadline()).await?;
        Ok(self
            .checkpoint(&details, self.spec(job).await?)
            .await?
            .files)
    }

    /// Returns the checkpoint after a run: its own, or that which it began with if it has left none.
    pub(super) async fn checkpoint(
        &self,
        details: &Details,
        spec: JobSpec,
    ) -> Result<Checkpoint, Error> {
        if let Some(report) = self.read_report(details).await?
            && let Some(files) = left(details, &spec, &report)
        {
            let interpreter = parking::interpreter(&details.job, report.waiting, self.time_ms());
            return Ok(Checkpoint { files, interpreter });
        }
        let before = spec.files.into_iter().filter(|file| is_state(&file.name));
        Ok(Checkpoint {
            files: before.collect(),
            interpreter: None,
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

/// Returns the checkpoint that a run has left, if it has left all of it. It has not left again what it began
/// with.
fn left(details: &Details, spec: &JobSpec, report: &Report) -> Option<Vec<SourceFile>> {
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
