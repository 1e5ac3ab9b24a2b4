//! Cancellation of jobs.

use quorun_model::job::released::CANCELLED;
use quorun_model::job::{JobId, JobResult, JobState, Outcome, Output, Verdict};

use super::transitions;
use crate::command::{Rejection, Reply};
use crate::event::Event;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

/// Ends the job at once. If the job is running, its worker is told to stop it. The attempt keeps
/// its slot until the worker has done so.
pub(crate) fn cancel<S: Store>(tx: &mut Transaction<S>, id: JobId) -> Result<Reply, StoreError> {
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
    let result = JobResult {
        outcome: Outcome::without_run(Verdict::Cancelled, CANCELLED),
        output: Output::default(),
    };
    transitions::finish(tx, job, result)?;
    Ok(Reply::Cancelled)
}
