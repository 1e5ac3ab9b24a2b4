//! Transfer of a slot from a running job to a queued one. [`View::due_preemption`](crate::View::due_preemption)
//! chooses the two.

use quorun_model::job::{JobId, JobResult, JobState, Outcome, Output, Verdict};

use crate::command::{Rejection, Reply};
use crate::rules::jobs::transitions;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

/// Message of a job that cannot run again. It is part of the ledger, so all versions must use the same
/// text.
const GAVE_WAY: &str = "its end user held several slots while another job waited for one";

/// Ends an attempt, and starts `successor` in its slot.
pub(crate) fn preempt<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
    attempt: u32,
    successor: JobId,
) -> Result<Reply, StoreError> {
    let view = tx.view();
    let Some(successor) = view
        .job(successor)?
        .filter(|job| job.state == JobState::Queued)
    else {
        return Ok(Reply::Rejected(Rejection::NotQueued));
    };
    let Some(mut job) = view
        .job(id)?
        .filter(|job| job.state == JobState::Running && job.attempt == attempt)
    else {
        return Ok(Reply::Rejected(Rejection::UnknownJob));
    };
    let node = match job.node.and_then(|node| tx.nodes.get(&node)) {
        Some(node) if node.has_in_slot(id) && node.lacks_only_slot(&successor.needs()) => node.id,
        _ => return Ok(Reply::Rejected(Rejection::NoRoom)),
    };

    transitions::revoke_slot(tx, node, id, attempt)?;
    let attempt = transitions::start(tx, successor, node)?;
    if job.max_attempts > 1 {
        job.deferrals += 1;
        transitions::requeue_back(tx, job)?;
    } else {
        let outcome = Outcome::without_run(Verdict::Cancelled, GAVE_WAY);
        let output = Output::default();
        transitions::finish(tx, job, JobResult { outcome, output })?;
    }
    Ok(Reply::Assigned { attempt })
}
