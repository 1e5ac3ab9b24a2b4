//! Removal of single finished jobs on request.

use quorun_model::RULES_SAFE_DEFAULTS;
use quorun_model::callback::DeliveryState;
use quorun_model::job::{Job, JobId, JobState};

use super::expire;
use crate::command::{Rejection, Reply};
use crate::keys;
use crate::rules::files;
use crate::rules::jobs::cancel;
use crate::rules::problems::grades;
use crate::rules::sessions::runs;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::view::decode;

/// Time for which the marker of a purged job is kept, in milliseconds. The job's submission can be
/// proposed again by a node that does not know that it was accepted. Without the marker, this would
/// create a new job. After this time, no node proposes it any more. Expired jobs need no marker,
/// because they were kept at least this long.
pub const PURGED_MS: u64 = 30_000;

/// Removes a finished job with everything that belongs to it, including its idempotency key. It no
/// longer counts towards any limit. The grade of a submission goes too, even if its job has expired.
pub(crate) fn purge<S: Store>(tx: &mut Transaction<S>, id: JobId) -> Result<Reply, StoreError> {
    let view = tx.view();
    let Some(job) = view.job(id)? else {
        if view.stored_grade(id)?.is_some() {
            remove_submission(tx, id)?;
            // The removal of its end user leaves a protected grade beside the marker of its job.
            if tx.counters.rules < RULES_SAFE_DEFAULTS || !tx.view().was_purged(id)? {
                mark(tx, id)?;
            }
            return Ok(Reply::Purged);
        }
        // The command may have been proposed twice.
        return Ok(match view.was_purged(id)? {
            true => Reply::Purged,
            false => Reply::Rejected(Rejection::UnknownJob),
        });
    };
    if job.state != JobState::Finished {
        return Ok(Reply::Rejected(Rejection::NotFinished));
    }
    let delivery = view.delivery(id)?;
    if delivery.is_some_and(|delivery| delivery.state == DeliveryState::Pending) {
        return Ok(Reply::Rejected(Rejection::Undelivered));
    }
    remove(tx, &job)?;
    Ok(Reply::Purged)
}

/// Purges a finished job, even if its callback is pending.
pub(crate) fn remove<S: Store>(tx: &mut Transaction<S>, job: &Job) -> Result<(), StoreError> {
    let id = job.id;
    let left = runs::files_left_by(tx, job)?;
    expire::remove(tx, job)?;
    files::discard(tx, job.owner.as_deref().unwrap_or_default(), left)?;
    if job.problem.is_some() {
        remove_submission(tx, id)?;
    }
    mark(tx, id)
}

/// Purges a job in any state, and returns it.
pub(crate) fn discard<S: Store>(tx: &mut Transaction<S>, id: JobId) -> Result<Job, StoreError> {
    cancel::cancel(tx, id)?;
    let job = tx.view().job(id)?.ok_or_else(|| expire::missing(id))?;
    remove(tx, &job)?;
    Ok(job)
}

/// Removes the grade of a submission, and the jobs that have judged it again, because they have
/// copies of its program. Returns their number.
pub(crate) fn remove_submission<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
) -> Result<u64, StoreError> {
    grades::remove(tx, id)?;
    let (from, to) = keys::grades::copies(id);
    let mut copies = 0;
    while let Some((key, value)) = tx.first(&from, &to)? {
        discard(tx, decode(&key, &value)?)?;
        copies += 1;
    }
    Ok(copies)
}

/// Writes the marker of a purged job.
pub(crate) fn mark<S: Store>(tx: &mut Transaction<S>, id: JobId) -> Result<(), StoreError> {
    tx.counters.purged += 1;
    tx.put(keys::purged(id), &())?;
    let until = tx.counters.steady_ms().saturating_add(PURGED_MS);
    tx.put(keys::expiry(until, id), &())
}

/// Removes the marker of a purged job.
pub(crate) fn forget<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
    until_ms: u64,
) -> Result<(), StoreError> {
    if !tx.take(keys::purged(id))? {
        return Err(expire::missing(id));
    }
    tx.counters.purged -= 1;
    tx.remove(keys::expiry(until_ms, id))
}
