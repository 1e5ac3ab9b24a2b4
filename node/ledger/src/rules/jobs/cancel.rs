//! Cancellation of jobs.

use quorun_model::job::released::CANCELLED;
use quorun_model::job::{JobId, JobResult, JobState, Outcome, Output, Verdict};

use super::transitions;
use crate::command::{Rejection, Reply};
use crate::event::Event;
use crate::rules::sessions::runs;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

/// Ends the job at once. If the job is running, its worker is told to stop it. The attempt keeps
/// its slot until the worker has done so.
pub(crate) fn cancel<S: Store>(tx: &mut Transaction<S>, id: JobId) -> Result<Reply, StoreError> {
    cancel_attempt(tx, id, None)
}

/// Like [`cancel`]. The job keeps the output of an attempt, if that is its current one.
pub(crate) fn cancel_attempt<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
    printed: Option<(u32, Output)>,
) -> Result<Reply, StoreError> {
    let Some(job) = tx.view().job(id)? else {
        return Ok(Reply::Rejected(Rejection::UnknownJob));
    };
    match (job.state, job.node) {
        (JobState::Finished, _) => return Ok(Reply::Rejected(Rejection::AlreadyFinished)),
        (JobState::Running, Some(node)) => tx.events.push(Event::Revoked {
            job: id,
            attempt: job.attempt,
            node,
        }),
        (JobState::Queued | JobState::Running, _) => {}
    }

    let mut output = Output::default();
    if let Some((attempt, printed)) = printed
        && job.state == JobState::Running
        && job.attempt == attempt
    {
        output = printed;
        runs::limit_output(tx, &job, &mut output)?;
    }
    let result = JobResult {
        outcome: Outcome::without_run(Verdict::Cancelled, CANCELLED),
        output,
    };
    transitions::finish(tx, job, result)?;
    Ok(Reply::Cancelled)
}
