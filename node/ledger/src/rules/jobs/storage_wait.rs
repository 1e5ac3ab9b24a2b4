//! Jobs that wait for the file storage. They hold no slot and use up no attempts.
//!
//! - A job whose files cannot be read is *deferred* before it runs. It returns to the queue, with
//!   the [needs](quorun_model::Job::needs) [`STORAGE`] that no node meets. The leader *resumes* such jobs
//!   when the storage answers.
//! - An attempt whose output files are not stored yet *vacates* its slot. It remains the current
//!   attempt, because its result exists only on its node. So does one that waits for a [`Resource`].

use quorun_model::NodeId;
use quorun_model::job::{JobId, JobState, Resource, STORAGE};

use super::{complete, transitions};
use crate::command::{Completion, Reply};
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::{keys, view};

pub(crate) fn defer<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
    attempt: u32,
    node: NodeId,
    reason: String,
) -> Result<Reply, StoreError> {
    complete::take_back(tx, id, attempt, node, |tx, mut job| {
        job.deferrals += 1;
        tx.counters.deferred += 1;
        transitions::requeue(tx, job, Some(reason))
    })
}

/// Lets the next `limit` deferred jobs be assigned again. Those that were deferred last come first,
/// so that the first one ends up at the front of the queue.
pub(crate) fn resume<S: Store>(tx: &mut Transaction<S>, limit: u32) -> Result<Reply, StoreError> {
    let (from, to) = (keys::queued(STORAGE, 0), keys::after_language(STORAGE));
    let mut resumed = 0;
    while resumed < limit
        && let Some((key, value)) = tx.first(&from, &to)?
    {
        let id = view::decode(&key, &value)?;
        let mut job = tx.view().job(id)?.ok_or_else(|| {
            StoreError::Inconsistent(format!("the queue names job {id}, which is not there"))
        })?;
        transitions::dequeue(tx, &mut job)?;
        transitions::enqueue_front(tx, job)?;
        resumed += 1;
    }
    Ok(Reply::Resumed { jobs: resumed })
}

pub(crate) fn vacate<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
    attempt: u32,
    node: NodeId,
    reason: Option<String>,
    awaited: Option<Resource>,
) -> Result<Reply, StoreError> {
    // The command can arrive after the result, which is not a fenced report.
    if tx.view().attempt(node, id)? != Some(attempt) {
        return Ok(Reply::Completed(Completion::Fenced));
    }
    if let Some(record) = tx.node_mut(node)
        && !record.hosting.runs.contains(&id)
        && record.storing.insert(id)
    {
        record.busy = record.busy.saturating_sub(1);
    }
    if let Some(mut job) = tx.view().job(id)?
        && job.state == JobState::Running
    {
        job.storage_wait = reason;
        job.recorded_resource = awaited;
        tx.put(keys::job(id), &job)?;
    }
    Ok(Reply::Completed(Completion::Committed))
}
