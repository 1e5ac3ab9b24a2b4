//! The checkpoint and the report of a run.

use std::time::Instant;

use futures::future::BoxFuture;
use quorun_engine::jobs::{self, Details};
use quorun_engine::submission::Invalid;
use quorun_ledger::session::Session;
use quorun_model::checkpoint::Checkpoint;
use quorun_model::{Content, JobId, JobSpec, StoredContent};
use quorun_sandbox::Stream;
use quorun_sandbox::kernel::RESULT;
use quorun_warden::checkpoint::INLINE;
use serde::de::DeserializeOwned;

use super::{Sessions, deadline};
use crate::archive::Archive;
use crate::containers::{LossKind, RunReport, WHOLE_OUTPUT};
use crate::error::Error;
use crate::host::requests::HostRequest;
use crate::released::state;

/// Maximum size of a report, in bytes.
const MAX_REPORT: u64 = 10 << 20;
const ENDED: &str = "the run was ended before it could save them";

impl Sessions {
    /// Returns the report of a run. Its `not_saved` includes what the ledger has refused.
    ///
    /// # Errors
    /// Returns an error if the run has expired, or a stored file cannot be read.
    pub fn report<'a>(&'a self, details: &'a Details) -> BoxFuture<'a, Result<RunReport, Error>> {
        Box::pin(async move {
            let mut report: RunReport = self.read_report(details).await?;
            let mut files = details.output.files.iter();
            let storage_error = files.find_map(|file| file.not_stored.clone());

            let saved = details.output.saved.as_deref();
            let failure = match saved {
                Some(saved) => saved.failure.clone(),
                None if details.job.outcome.is_none() => None,
                // The run is from before checkpoints, or its session is gone.
                None if self.has_left_state(details).await? => None,
                None => Some(report.not_saved.clone().unwrap_or_else(|| ENDED.to_owned())),
            };

            if let Some(failure) = failure {
                // The ledger knows only that a file is missing, and the node knows why.
                let mut text = storage_error.unwrap_or(failure);
                if saved.is_some_and(|saved| saved.partly) {
                    text += "; what it had written until then may be saved";
                }
                report.replace_unsaved(LossKind::StateNotSaved.with_text(text));
            } else if let Some(error) = storage_error
                && report.not_saved.is_none()
            {
                let text = format!("its state is saved, but not all of its results: {error}");
                report.add_unsaved(LossKind::ResultsNotSaved.with_text(text));
            }
            Ok(report)
        })
    }

    /// Reads the report that the executing node has written, or returns an empty one.
    pub(super) async fn read_report<T: Default + DeserializeOwned>(
        &self,
        details: &Details,
    ) -> Result<T, Error> {
        // The kernel stays below this size, but a program can write anything.
        let content = details.output.whole_file(RESULT);
        let Some(content) = content.filter(|content| content.size() <= MAX_REPORT) else {
            return Ok(T::default());
        };
        let bytes = self.node.files.read(&content).await?;
        Ok(serde_json::from_slice(&bytes).unwrap_or_default())
    }

    /// Returns the submission of a run.
    pub(super) async fn spec(&self, job: JobId) -> Result<JobSpec, Error> {
        let spec = self.read(move |view| view.spec(job)).await?;
        Ok(spec.ok_or(jobs::Error::NotFound(job))?)
    }

    /// Waits for the end of a run, and returns an error if that does not come in time.
    pub(crate) async fn finished(&self, job: JobId, deadline: Instant) -> Result<Details, Error> {
        if let Some(details) = self.node.jobs.wait(job, deadline).await? {
            return Ok(details);
        }
        Err(self.late(job).await)
    }

    /// Returns the error for a run that has not begun or ended in time.
    pub(super) async fn late(&self, job: JobId) -> Error {
        match self.node.jobs.awaited(job).await {
            Some(resource) => Error::AwaitsImage(job, resource.to_string()),
            None => Error::Busy(job),
        }
    }

    /// Returns all that is kept of a stream of a run that has ended. That can be more than its job has.
    ///
    /// # Errors
    /// Returns an error if a stored file cannot be read.
    pub async fn output(&self, details: &Details, stream: Stream) -> Result<bytes::Bytes, Error> {
        match details.output.whole_file(WHOLE_OUTPUT[stream.index()]) {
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
    ) -> Result<Checkpoint, Error> {
        self.state_of(&self.ended_run(session, field, run).await?)
            .await
    }

    pub(super) async fn ended_run(
        &self,
        session: &Session,
        field: &str,
        run: u32,
    ) -> Result<Details, Error> {
        let job = self.run_of(session, field, run).await?.job;
        if session.is_in_background(job) {
            return Err(Error::Busy(job));
        }

        let details = self.finished(job, deadline()).await?;
        if details.job.has_lost_checkpoint() {
            let text = format!(
                "{field}: the checkpoint of run {run} was removed, because the owner's quota of files was full; use a later run"
            );
            return Err(Invalid::new(field, text).with_value(run).into());
        }
        Ok(details)
    }

    /// Waits for the runs that are not in the background, or only for the one with the number `run`.
    ///
    /// # Errors
    /// Returns an error that names a run if it has not ended by the deadline.
    pub async fn settle(
        &self,
        session: &Session,
        run: Option<u32>,
        deadline: Instant,
    ) -> Result<(), Error> {
        let only = match run {
            Some(run) => Some(self.run_of(session, "run", run).await?.job),
            None => None,
        };
        for job in session.awaited_runs() {
            if only.is_none_or(|only| only == job) {
                self.finished(job, deadline).await?;
            }
        }
        Ok(())
    }

    /// Returns the state of a session after the runs that clients wait for, with what processes in the
    /// background have written until now.
    ///
    /// # Errors
    /// Returns an error if a run does not end, or the state cannot be saved.
    pub async fn present_state(&self, session: &Session) -> Result<Checkpoint, Error> {
        self.settle(session, None, deadline()).await?;
        let committed = self.committed_state(session).await?;
        // A checkpoint with `stopped` may have been postponed, and lack the latest changes.
        let is_changing = !committed.processes.is_empty()
            || committed.stopped.is_some()
            || session.has_background_run();
        if !is_changing
            || self
                .query_host::<()>(session, &HostRequest::Save)
                .await?
                .is_none()
        {
            return Ok(committed);
        }
        self.node.jobs.linearize().await?;
        self.committed_state(session).await
    }

    /// Returns the last state of a session that this node's ledger has.
    ///
    /// # Errors
    /// Returns an error if it cannot be read.
    pub async fn committed_state(&self, session: &Session) -> Result<Checkpoint, Error> {
        let id = session.id;
        match self.read(move |view| view.checkpoint(id)).await? {
            Some(checkpoint) => Ok(checkpoint),
            None => {
                self.state_of(&self.finished(session.last_job, deadline()).await?)
                    .await
            }
        }
    }

    /// Returns the state after a run: its own, or an earlier one if it has left none.
    pub(super) async fn state_of(&self, details: &Details) -> Result<Checkpoint, Error> {
        match &details.output.saved {
            Some(saved) => Ok(saved.checkpoint.clone()),
            None => state::import(&self.node.files, &self.released_state(details).await?).await,
        }
    }

    pub(crate) fn archive(&self, checkpoint: Checkpoint) -> Archive {
        Archive::new(self.node.files.clone(), checkpoint.segments)
    }

    /// Returns a checkpoint as it can enter the log. What a conversion adds becomes a file of `owner`.
    ///
    /// # Errors
    /// Returns an error if the state cannot be read or stored.
    pub async fn stored_checkpoint(
        &self,
        owner: &str,
        mut checkpoint: Checkpoint,
    ) -> Result<Checkpoint, Error> {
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
