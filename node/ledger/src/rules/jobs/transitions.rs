//! State changes of jobs that several commands share. Each function keeps the counters and indexes
//! consistent.

use quorun_model::NodeId;
use quorun_model::job::{Job, JobResult, JobState, Outcome, Output, Party, Reason};

use super::assign::turns;
use super::callback;
use crate::event::Event;
use crate::gate::restrict_result;
use crate::rules::files;
use crate::rules::owners::{self, end_users, usage};
use crate::rules::problems::{grades, rejudge};
use crate::rules::retention::expire;
use crate::rules::sessions::checkpoints;
use crate::rules::upgrade::released;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::{keys, stored_size};

/// Queues a new job after all other jobs of its owner in its level.
pub(crate) fn enqueue_back<S: Store>(tx: &mut Transaction<S>, job: Job) -> Result<(), StoreError> {
    let queue_key = if tx.counters.has_older_rules() {
        Some(released::next_queue_key(&mut tx.counters, job.priority))
    } else {
        None
    };
    let mut job = enqueue(tx, job, queue_key)?;
    turns::queued(tx, &mut job)?;
    tx.put_new(keys::job(job.id), &job);
    Ok(())
}

/// Queues a job before all others of its level.
pub(crate) fn enqueue_front<S: Store>(tx: &mut Transaction<S>, job: Job) -> Result<(), StoreError> {
    let queue_key = tx.counters.next_front_key(job.priority);
    let job = enqueue(tx, job, Some(queue_key))?;
    tx.put(keys::job(job.id), &job)
}

/// Queues a job with the given queue key, or with the next one of its owner. The caller must write
/// the job's record.
fn enqueue<S: Store>(
    tx: &mut Transaction<S>,
    mut job: Job,
    queue_key: Option<u64>,
) -> Result<Job, StoreError> {
    job.state = JobState::Queued;
    tx.counters
        .add_queued(&job.language, job.priority, job.weight);
    let queue_key = owners::queued(tx, &job, queue_key)?;
    job.order = Some(queue_key);
    tx.put_new(tx.counters.queued(&job, queue_key), &job.id);
    tx.events.push(Event::Queued { job: job.id });
    Ok(job)
}

/// Removes a job from the queue and returns its queue key. The caller must write the job's record.
pub(crate) fn dequeue<S: Store>(tx: &mut Transaction<S>, job: &mut Job) -> Result<u64, StoreError> {
    let queue_key = job.order.take().ok_or_else(|| {
        StoreError::Inconsistent(format!("job {} is queued but has no place", job.id))
    })?;
    tx.counters
        .remove_queued(&job.language, job.priority, job.weight);
    turns::leave(tx, job)?;
    owners::dequeued(tx, job, queue_key)?;
    tx.remove(tx.counters.queued(job, queue_key))?;
    if let Some(run) = job.run.as_mut().and_then(|run| run.container.as_mut()) {
        run.waits = false;
    }
    if job.storage_wait.take().is_some() {
        tx.counters.deferred -= 1;
    }
    Ok(queue_key)
}

/// Assigns the job whose turn it is to a node, as [`start`] does. `first` is the lowest queue
/// key in the job's level.
pub(crate) fn serve<S: Store>(
    tx: &mut Transaction<S>,
    job: Job,
    node: NodeId,
    first: u64,
) -> Result<u32, StoreError> {
    // Only here, not in `start`: if a job that is assigned out of turn advanced the virtual time,
    // new jobs would be queued behind all jobs that were passed over.
    if let Some(queue_key) = job.order {
        tx.counters
            .fair_queue_mut(job.priority)
            .advance(queue_key, first);
    }
    start(tx, job, node)
}

/// Assigns a queued job to a node as its next attempt. The caller must have checked that the node
/// has room.
pub(crate) fn start<S: Store>(
    tx: &mut Transaction<S>,
    mut job: Job,
    node: NodeId,
) -> Result<u32, StoreError> {
    dequeue(tx, &mut job)?;
    if job.in_container().is_none() {
        tx.counters.served(job.priority);
    }
    job.state = JobState::Running;
    job.attempt += 1;
    job.node = Some(node);
    job.started_ms = Some(tx.counters.time_ms);
    tx.counters.running += 1;
    tx.counters.turn = node;
    let incarnation = match tx.node_mut(node) {
        Some(record) => {
            if job.in_container().is_some() {
                record.hosting.runs.insert(job.id);
            } else {
                record.busy += 1;
            }
            record.incarnation
        }
        None => return Err(StoreError::Inconsistent(format!("no node {node}"))),
    };
    // The key can exist already. The slot of a cancelled job can outlive the job's expiry, and then
    // the same ID can be submitted again.
    tx.put(keys::attempt(node, job.id), &job.attempt)?;
    tx.put(keys::job(job.id), &job)?;
    tx.events.push(Event::Assigned {
        job: job.id,
        attempt: job.attempt,
        node,
        incarnation,
    });
    Ok(job.attempt)
}

/// Frees the slot of a job's attempt.
pub(crate) fn free_slot<S: Store>(
    tx: &mut Transaction<S>,
    node: NodeId,
    job: quorun_model::job::JobId,
) -> Result<(), StoreError> {
    tx.remove(keys::attempt(node, job))?;
    if let Some(record) = tx.node_mut(node)
        && !record.storing.remove(&job)
        && !record.hosting.runs.remove(&job)
    {
        record.busy = record.busy.saturating_sub(1);
    }
    Ok(())
}

/// Frees the slot of an attempt, and tells its node to stop it.
pub(crate) fn revoke_slot<S: Store>(
    tx: &mut Transaction<S>,
    node: NodeId,
    job: quorun_model::job::JobId,
    attempt: u32,
) -> Result<(), StoreError> {
    tx.events.push(Event::Revoked { job, attempt, node });
    free_slot(tx, node, job)
}

/// Ends a job with its final result. The caller must free the slot.
pub(crate) fn finish<S: Store>(
    tx: &mut Transaction<S>,
    mut job: Job,
    mut result: JobResult,
) -> Result<(), StoreError> {
    usage::count_job(tx, &job, result.used_cpu_us())?;
    restrict_result(&mut result, tx.counters.rules);
    result.output.total_cpu_us = None;
    match job.state {
        JobState::Queued => {
            let had_turn = job.turn.is_some();
            let queue_key = dequeue(tx, &mut job)?;
            if had_turn {
                turns::close_gap(tx, &job, queue_key)?;
            }
        }
        JobState::Running => tx.counters.running -= 1,
        JobState::Finished => {
            return Err(StoreError::Inconsistent(format!(
                "job {} ends twice",
                job.id
            )));
        }
    }
    owners::finished(tx, &job)?;
    end_users::finished(tx, &job)?;
    checkpoints::finish(tx, &job, &mut result.output)?;
    if job.run.is_none() {
        files::release_for_job(tx, &job)?;
    }
    job.state = JobState::Finished;
    job.storage_wait = None;
    job.recorded_resource = None;
    job.finished_ms = Some(tx.counters.time_ms);
    job.steady_ms = tx.counters.steady_stamp();
    job.weight += if tx.counters.has_older_rules() {
        released::size_of_result(&tx.counters, &result)
    } else {
        stored_size::of_result(&result.outcome, &result.output)
    };
    job.outcome = Some(result.outcome);
    tx.counters.finished += 1;
    if let Some(expires) = job.expires_ms() {
        tx.put_new(keys::expiry(expires, job.id), &());
    }
    expire::add_finished(tx, &job, job.callback)?;
    tx.put_new(keys::output(job.id), &result.output);
    tx.put(keys::job(job.id), &job)?;
    tx.events.push(Event::Finished { job: job.id });
    if job.rejudge.is_none() {
        grades::finished(tx, &job)?;
    }
    rejudge::finished(tx, &job)?;
    callback::make_due(tx, &job)
}

/// Obstacle to repeating a run that [would act twice](checkpoints::would_act_twice).
pub(crate) const PARTLY_SAVED: &str = "a part of its work may be saved already";

/// Ends a run that cannot have a further attempt.
pub(crate) fn interrupt<S: Store>(
    tx: &mut Transaction<S>,
    job: Job,
    obstacle: &str,
    why: &str,
) -> Result<(), StoreError> {
    let message = format!("the run is not repeated, because {obstacle}; {why}");
    let result = JobResult {
        outcome: Outcome::failed(Party::Cluster.failed(Reason::Interrupted), message),
        output: Output::default(),
    };
    finish(tx, job, result)
}

/// Returns a running job to the front of the queue. `storage_wait` is set if it is deferred.
pub(crate) fn requeue<S: Store>(
    tx: &mut Transaction<S>,
    mut job: Job,
    storage_wait: Option<String>,
) -> Result<(), StoreError> {
    leave_node(tx, &mut job);
    job.storage_wait = storage_wait;
    enqueue_front(tx, job)
}

/// Returns a running job to the queue as if it were new.
pub(crate) fn requeue_back<S: Store>(
    tx: &mut Transaction<S>,
    mut job: Job,
) -> Result<(), StoreError> {
    leave_node(tx, &mut job);
    tx.remove(keys::job(job.id))?;
    enqueue_back(tx, job)
}

fn leave_node<S>(tx: &mut Transaction<S>, job: &mut Job) {
    tx.counters.running -= 1;
    job.recorded_resource = None;
    job.node = None;
    job.started_ms = None;
}
