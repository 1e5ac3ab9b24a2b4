//! Records of owners: an index of their jobs, and the load of their unfinished jobs.
//!
//! [`end_users`] has the same for their end users. [`usage`] sums what both have used, and [`tokens`]
//! says who may act for an owner.

pub(super) mod end_users;
pub(super) mod tokens;
pub(super) mod usage;

use quorun_model::Owner;
use quorun_model::job::{Job, JobId};

use crate::command::{QueueBound, Rejection};
use crate::fair_queue::OwnerQueue;
use crate::keys;
use crate::owner::OwnerLoad;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

/// Returns why the owner cannot submit `more` jobs with a total size of `size` bytes, or `None` if
/// the owner can.
pub(crate) fn refuses_all<S: Store>(
    tx: &Transaction<S>,
    owner: &Owner,
    more: u64,
    size: u64,
    queue: Option<QueueBound>,
) -> Result<Option<Rejection>, StoreError> {
    let load = tx.view().owner_load(&owner.name)?;
    Ok(load.refuses_all(owner, more, size, queue))
}

/// Records a newly accepted job, which is not queued yet.
pub(crate) fn accepted<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    job: JobId,
) -> Result<(), StoreError> {
    tx.put(keys::owned(owner, job), &())?;
    change(tx, Some(owner), |load| load.unfinished += 1)
}

/// Records that a job is queued, with the given queue key or else with the owner's next one.
/// Returns the queue key.
pub(crate) fn queued<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
    queue_key: Option<u64>,
) -> Result<u64, StoreError> {
    let level = job.priority as usize;
    let mut fair_queue = tx.counters.rounds[level];
    let mut add =
        |owner_queue: &mut OwnerQueue| queue_key.unwrap_or_else(|| fair_queue.add(owner_queue));
    let queue_key = match job.owner.as_deref() {
        None => {
            let mut owner_queue = tx.counters.rounds[level].nobody;
            let queue_key = add(&mut owner_queue);
            fair_queue.nobody = owner_queue;
            queue_key
        }
        owner => {
            let mut given = 0;
            change(tx, owner, |load| {
                load.queued += 1;
                load.queued_bytes += job.weight;
                given = add(&mut load.turns[level]);
            })?;
            given
        }
    };
    tx.counters.rounds[level] = fair_queue;
    Ok(queue_key)
}

/// Records that a job has left the queue, where it had this queue key.
pub(crate) fn dequeued<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
    queue_key: u64,
) -> Result<(), StoreError> {
    let level = job.priority as usize;
    let mut fair_queue = tx.counters.rounds[level];
    let mut remove = |owner_queue: &mut OwnerQueue| {
        if fair_queue.contains(queue_key) {
            fair_queue.remove(owner_queue);
        }
    };
    match job.owner.as_deref() {
        None => {
            let mut owner_queue = tx.counters.rounds[level].nobody;
            remove(&mut owner_queue);
            fair_queue.nobody = owner_queue;
        }
        owner => change(tx, owner, |load| {
            load.queued = load.queued.saturating_sub(1);
            load.queued_bytes = load.queued_bytes.saturating_sub(job.weight);
            remove(&mut load.turns[level]);
        })?,
    }
    tx.counters.rounds[level] = fair_queue;
    Ok(())
}

/// Records that a job has finished.
pub(crate) fn finished<S: Store>(tx: &mut Transaction<S>, job: &Job) -> Result<(), StoreError> {
    change(tx, job.owner.as_deref(), |load| {
        load.unfinished = load.unfinished.saturating_sub(1);
    })
}

/// Removes a job from the indexes of its owner and of its problem's.
pub(crate) fn expired<S: Store>(tx: &mut Transaction<S>, job: &Job) -> Result<(), StoreError> {
    let mut owners = job.owner.as_deref().into_iter().chain(job.sharer());
    owners.try_for_each(|owner| tx.remove(keys::owned(owner, job.id)))
}

/// Changes the load of an owner. Has no effect without an owner.
pub(crate) fn change<S: Store>(
    tx: &mut Transaction<S>,
    owner: Option<&str>,
    how: impl FnOnce(&mut OwnerLoad),
) -> Result<(), StoreError> {
    let Some(owner) = owner else { return Ok(()) };
    let mut load = tx.view().owner_load(owner)?;
    how(&mut load);
    let key = keys::owner_load(owner);
    if load == OwnerLoad::default() {
        return tx.remove(key);
    }
    tx.put(key, &load)
}
