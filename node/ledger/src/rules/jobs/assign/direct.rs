//! The command that names both a job and its node. [`placement`](super::placement) assigns all other jobs.

use quorun_model::NodeId;
use quorun_model::job::{JobId, JobState};

use crate::command::{Rejection, Reply};
use crate::rules::jobs::transitions;
use crate::rules::sessions::runs;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

pub(crate) fn assign<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
    node: NodeId,
) -> Result<Reply, StoreError> {
    let Some(job) = tx.view().job(id)? else {
        return Ok(Reply::Rejected(Rejection::UnknownJob));
    };
    if job.state != JobState::Queued {
        return Ok(Reply::Rejected(Rejection::NotQueued));
    }
    let Some(record) = tx.nodes.get(&node) else {
        return Ok(Reply::Rejected(Rejection::UnknownNode));
    };
    let fits = record.has_room() || runs::home(tx, &job)? == Some(node);
    if !fits || !record.can_run(&job.needs()) {
        return Ok(Reply::Rejected(Rejection::NoRoom));
    }
    let attempt = transitions::start(tx, job, node)?;
    Ok(Reply::Assigned { attempt })
}
