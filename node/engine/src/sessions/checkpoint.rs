//! The checkpoint and the report of a run.

use std::collections::BTreeMap;
use std::time::Instant;

use futures::future::BoxFuture;
use quorun_api::session::{CodeError, Restored};
use quorun_executor::Stream;
use quorun_executor::kernel::{PARTS, RESULT, STATE, is_state};
use quorun_executor::machines::WHOLE_OUTPUT;
use quorun_executor::machines::checkpoint::INLINE;
use quorun_ledger::checkpoint::Checkpoint;
use quorun_ledger::session::{Interpreter, Session};
use quorun_ledger::{Content, JobId, JobSpec, OutputFile, SourceFile, StoredContent};
use serde::Deserialize;

use super::host::asks::Ask;
use super::{Archive, Error, Sessions, deadline, released};
use crate::jobs::{self, Details};

/// Maximum size of a report, in bytes.
const MAX_REPORT: u64 = 10 << 20;

/// Saved state that a run can begin with.
#[derive(Clone, Debug)]
pub enum Origin {
    /// A checkpoint of a machine.
    Machine(Checkpoint),
    /// A state in the form of released versions.
    Released {
        /// Its files. A new session has none.
        files: Vec<SourceFile>,
        /// Interpreter that may still have it in memory.
        interpreter: Option<Interpreter>,
    },
}

impl Default for Origin {
    fn default() -> Self {
        Self::Released {
            files: Vec::new(),
            interpreter: None,
        }
    }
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
    /// Process of its command.
    pub pid: Option<i32>,
    /// Error of a call about a file that has failed.
    pub errno: Option<i32>,
}

/// Report as the executing node writes it.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Report {
    display: Vec<BTreeMap<String, String>>,
    error: Vec<ReportedError>,
    restored: Option<Restored>,
    pid: Option<i32>,
    errno: Option<i32>,
    /// Time for which the interpreter waits, in a session without a record, in seconds.
    waits_s: u32,
    unsaved: bool,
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
            let failure = match (&details.output.saved, &report) {
                (Some(saved), _) => saved.failure.clone(),
                (None, Some(report))
                    if left(details, &self.spec(details.job.id).await?, report).is_some() =>
                {
                    None
                }
                (None, _) => details
                    .job
                    .outcome
                    .is_some()
                    .then(|| "the run was ended before it could save them".to_owned()),
            };
            let not_stored = details
                .output
                .files
                .iter()
                .find_map(|file| file.not_stored.clone());
            let of_kernel = report.as_ref().and_then(|report| report.not_saved.clone());
            let not_saved = match failure {
                Some(failure) => not_stored
                    .or(of_kernel.filter(|_| details.output.saved.is_none()))
                    .or(Some(failure)),
                None => of_kernel.or(not_stored
                    .map(|why| format!("its state is saved, but not all of its results: {why}"))),
            };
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
                pid: report.pid,
                errno: report.errno,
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
        if let Some(details) = self.node.jobs.wait(job, deadline).await? {
            return Ok(details);
        }
        Err(self.late(job).await)
    }

    /// Returns the error for a run that has not begun or ended in time.
    pub(super) async fn late(&self, job: JobId) -> Error {
        match self.node.jobs.awaited_image(job).await {
            Some(image) => Error::AwaitsImage(job, image),
            None => Error::Busy(job),
        }
    }

    /// Returns all that is kept of a stream of a run that has ended. That can be more than its job has.
    ///
    /// # Errors
    /// Returns an error if a stored file cannot be read.
    pub async fn output(&self, details: &Details, stream: Stream) -> Result<bytes::Bytes, Error> {
        match find(&details.output.files, WHOLE_OUTPUT[stream.index()]) {
            Some(whole) => Ok(self.node.files.read(&whole).await?),
            None => Ok(jobs::stream_of(&details.output, stream).clone()),
        }
    }

    /// Returns the state after a run, for whose end it waits unless it is in the background. `field` names the number in errors.
    ///
    /// # Errors
    /// Returns an error if the run is gone or does not end.
    pub async fn state_after(
        &self,
        session: &Session,
        field: &str,
        run: u32,
    ) -> Result<Origin, Error> {
        self.origin(&self.ended_run(session, field, run).await?)
            .await
    }

    pub(super) async fn ended_run(
        &self,
        session: &Session,
        field: &str,
        run: u32,
    ) -> Result<Details, Error> {
        let job = self.run_of(session, field, run).await?.job;
        if session.active.get(&job) == Some(&None) {
            return Err(Error::Busy(job));
        }
        self.finished(job, deadline()).await
    }

    /// Waits for the runs that are not in the background.
    pub(super) async fn settle(&self, session: &Session) -> Result<(), Error> {
        let deadline = deadline();
        for (job, _) in session.active.iter().filter(|(_, until)| until.is_some()) {
            self.finished(*job, deadline).await?;
        }
        Ok(())
    }

    /// Returns the state of a session after the runs that clients wait for, with what processes in the
    /// background have written until now.
    ///
    /// # Errors
    /// Returns an error if a run does not end, or the state cannot be saved.
    pub async fn present_state(&self, session: &Session) -> Result<Origin, Error> {
        self.settle(session).await?;
        let committed = self.committed_state(session).await?;
        let is_changing = matches!(&committed, Origin::Machine(checkpoint) if !checkpoint.processes.is_empty())
            || session.active.values().any(Option::is_none);
        if !is_changing || self.ask_for::<()>(session, &Ask::Save).await?.is_none() {
            return Ok(committed);
        }
        self.node.jobs.linearize().await?;
        self.committed_state(session).await
    }

    /// Returns the last state of a session that this node's ledger has.
    pub(super) async fn committed_state(&self, session: &Session) -> Result<Origin, Error> {
        let id = session.id;
        match self.read(move |view| view.checkpoint(id)).await? {
            Some(checkpoint) => Ok(Origin::Machine(checkpoint)),
            None => {
                self.origin(&self.finished(session.last_job, deadline()).await?)
                    .await
            }
        }
    }

    /// Returns the state after a run: its own, or an earlier one if it has left none.
    pub(super) async fn origin(&self, details: &Details) -> Result<Origin, Error> {
        if let Some(saved) = &details.output.saved {
            return Ok(Origin::Machine(saved.checkpoint.clone()));
        }
        let (job, spec) = (&details.job, self.spec(details.job.id).await?);
        if let Some(report) = self.read_report(details).await?
            && let Some(files) = left(details, &spec, &report)
        {
            let waits = job
                .finished_ms
                .is_some_and(|end| self.time_ms() < end + u64::from(report.waits_s) * 1000);
            let interpreter = job.node.filter(|_| waits).map(|node| Interpreter {
                node,
                unsaved: report.unsaved,
            });
            return Ok(Origin::Released { files, interpreter });
        }
        Ok(Origin::Released {
            files: spec
                .files
                .into_iter()
                .filter(|file| is_state(&file.name))
                .collect(),
            interpreter: None,
        })
    }

    async fn checkpoint(&self, origin: Origin) -> Result<Checkpoint, Error> {
        match origin {
            Origin::Machine(checkpoint) => Ok(checkpoint),
            Origin::Released { files, .. } => released::import(&self.node.files, &files).await,
        }
    }

    pub(super) async fn archive(&self, origin: Origin) -> Result<Archive, Error> {
        Ok(Archive::new(
            self.node.files.clone(),
            self.checkpoint(origin).await?.segments,
        ))
    }

    /// Returns a state as a checkpoint that can enter the log. What a conversion adds becomes a file of `owner`.
    ///
    /// # Errors
    /// Returns an error if the state cannot be read or stored.
    pub async fn stored_checkpoint(
        &self,
        owner: &str,
        origin: Origin,
    ) -> Result<Checkpoint, Error> {
        let mut checkpoint = self.checkpoint(origin).await?;
        for segment in &mut checkpoint.segments {
            if let Content::Inline(bytes) = &segment.content
                && bytes.len() as u64 > 8 * INLINE
            {
                let hash = self.node.files.write(owner, bytes.clone(), None).await?;
                segment.content = Content::Stored(StoredContent {
                    hash,
                    size: bytes.len() as u64,
                });
            }
        }
        Ok(checkpoint)
    }
}

/// Returns an output file as a later run can bring it, if all of it has been kept.
pub(super) fn find(files: &[OutputFile], name: &str) -> Option<Content> {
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
