//! Delivery of callbacks: created with the job, due when the job finishes, updated after each
//! attempt.

use quorun_model::callback::{
    Callback, Delivery, DeliveryAttempt, DeliveryState, MAX_ATTEMPTS, MAX_ON_DEMAND,
};
use quorun_model::job::{Job, JobId};

use crate::command::{Completion, Rejection, Reply};
use crate::event::Event;
use crate::rules::retention::expire;
use crate::rules::upgrade::released;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::{keys, stored_size};

/// Creates the delivery of a newly accepted job.
pub(crate) fn create<S: Store>(
    tx: &mut Transaction<S>,
    job: JobId,
    callback: &Callback,
) -> Result<(), StoreError> {
    let delivery = Delivery {
        url: callback.url.clone(),
        state: DeliveryState::Waiting,
        due_ms: None,
        attempts: Vec::new(),
    };
    tx.put(keys::delivery(job), &delivery)
}

/// Makes the delivery due, because the job has finished.
pub(crate) fn make_due<S: Store>(tx: &mut Transaction<S>, job: &Job) -> Result<(), StoreError> {
    if !job.callback {
        return Ok(());
    }
    let Some(mut delivery) = tx.view().delivery(job.id)? else {
        return Err(StoreError::Inconsistent(format!(
            "job {} has a callback but no delivery",
            job.id
        )));
    };
    delivery.state = DeliveryState::Pending;
    schedule(tx, job.id, delivery, tx.counters.steady_ms())?;
    tx.events.push(Event::CallbackDue { job: job.id });
    Ok(())
}

/// Writes a delivery that is due at this steady time.
pub(crate) fn schedule<S: Store>(
    tx: &mut Transaction<S>,
    job: JobId,
    mut delivery: Delivery,
    due_ms: u64,
) -> Result<(), StoreError> {
    delivery.due_ms = Some(due_ms);
    tx.put(keys::due(due_ms, job), &delivery.host().to_owned())?;
    tx.put(keys::delivery(job), &delivery)
}

/// Records an attempt. Only the next attempt in order counts: two leaders may have sent the same
/// callback, and a report can be proposed twice.
pub(crate) fn record_attempt<S: Store>(
    tx: &mut Transaction<S>,
    job: JobId,
    attempt: u32,
    outcome: DeliveryAttempt,
    retry_ms: Option<u64>,
) -> Result<Reply, StoreError> {
    let fenced = Ok(Reply::Completed(Completion::Fenced));
    let Some(mut delivery) = tx.view().delivery(job)? else {
        return fenced; // expired with its job
    };
    let next = u32::try_from(delivery.attempts.len() + 1).unwrap_or(u32::MAX);
    if delivery.state != DeliveryState::Pending || attempt != next {
        return fenced;
    }
    if let Some(due_ms) = delivery.due_ms.take() {
        tx.remove(keys::due(due_ms, job))?;
    }
    let delivered = outcome.delivered();
    let outcome = outcome.bounded();
    let size = if tx.counters.has_older_rules() {
        released::size_of_attempt(&tx.counters, &outcome)
    } else {
        stored_size::of_attempt(&outcome)
    };
    delivery.attempts.push(outcome);
    let may_be_tried = delivery.attempts.len() < MAX_ATTEMPTS;
    match retry_ms {
        _ if delivered => delivery.state = DeliveryState::Delivered,
        Some(pause) if may_be_tried => {
            let due_ms = tx.counters.steady_ms().saturating_add(pause);
            schedule(tx, job, delivery, due_ms)?;
            grow(tx, job, size, true)?;
            return Ok(Reply::Completed(Completion::Committed));
        }
        _ => delivery.state = DeliveryState::Failed,
    }
    tx.put(keys::delivery(job), &delivery)?;
    grow(tx, job, size, false)?;
    Ok(Reply::Completed(Completion::Committed))
}

/// Schedules a callback for immediate delivery, whatever its state. The attempts made so far remain
/// in the log and count towards [`MAX_ATTEMPTS`], so fewer automatic retries may follow, or none.
/// Repeating the command does no harm.
pub(crate) fn redeliver<S: Store>(tx: &mut Transaction<S>, id: JobId) -> Result<Reply, StoreError> {
    if tx.view().job(id)?.is_none() {
        return Ok(Reply::Rejected(Rejection::UnknownJob));
    }
    let Some(mut delivery) = tx.view().delivery(id)? else {
        return Ok(Reply::Rejected(Rejection::NotDeliverable));
    };
    if delivery.state == DeliveryState::Waiting || delivery.attempts.len() >= MAX_ON_DEMAND {
        return Ok(Reply::Rejected(Rejection::NotDeliverable));
    }
    if let Some(due_ms) = delivery.due_ms.take() {
        tx.remove(keys::due(due_ms, id))?;
    }
    delivery.state = DeliveryState::Pending;
    schedule(tx, id, delivery, tx.counters.steady_ms())?;
    grow(tx, id, 0, true)?;
    tx.events.push(Event::CallbackDue { job: id });
    Ok(Reply::CallbackDue)
}

/// Adds to the stored size of a job whose delivery has changed, and moves the job to the right
/// index. `undelivered` tells whether the callback is pending.
fn grow<S: Store>(
    tx: &mut Transaction<S>,
    job: JobId,
    size: u64,
    undelivered: bool,
) -> Result<(), StoreError> {
    let Some(mut job) = tx.view().job(job)? else {
        return Err(StoreError::Inconsistent(format!(
            "job {job} has a delivery but no record"
        )));
    };
    expire::remove_finished(tx, &job)?;
    job.weight += size;
    expire::add_finished(tx, &job, undelivered)?;
    tx.put(keys::job(job.id), &job)
}

/// Removes the delivery of a job that is removed, whatever its state.
pub(crate) fn remove<S: Store>(tx: &mut Transaction<S>, job: &Job) -> Result<(), StoreError> {
    if !job.callback {
        return Ok(());
    }
    if let Some(due_ms) = tx.view().delivery(job.id)?.and_then(|d| d.due_ms) {
        tx.remove(keys::due(due_ms, job.id))?;
    }
    tx.remove(keys::delivery(job.id))
}
