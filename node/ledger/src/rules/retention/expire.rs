//! Retention of finished jobs, limited by time and by size.

use quorun_model::job::{Job, JobId};

use super::holdings::{self, Holder};
use super::purge;
use crate::command::Reply;
use crate::counters::AgeIndex;
use crate::rules::files;
use crate::rules::jobs::callback;
use crate::rules::owners::{self, end_users};
use crate::rules::problems::grades;
use crate::rules::sessions::runs;
use crate::rules::upgrade::released;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::{keys, view};

/// Number of holders that one command sets aside, so that no batch takes long to apply. Beyond it, the
/// oldest jobs of all go. It is part of the rules.
const MAX_SET_ASIDE: usize = 1000;

/// Removes finished jobs in the order of their expiry, while they have expired or all finished jobs
/// together exceed `keep_bytes`.
pub(crate) fn expire<S: Store>(
    tx: &mut Transaction<S>,
    limit: u32,
    keep_bytes: u64,
) -> Result<Reply, StoreError> {
    let (from, to) = keys::expiries();
    let mut jobs = 0;
    while jobs < limit {
        let Some((key, _)) = tx.first(&from, &to)? else {
            break;
        };
        let (expires, id) = keys::time_and_job(&key).ok_or_else(|| view::malformed(&key))?;
        if expires > tx.counters.steady_ms() && tx.counters.finished_bytes <= keep_bytes {
            break;
        }
        match tx.view().job(id)? {
            Some(job) => retire(tx, &job)?,
            None => purge::forget(tx, id, expires)?,
        }
        jobs += 1;
    }
    Ok(Reply::Expired { jobs })
}

/// Removes jobs that finished by `finished_ms`, while all finished jobs together exceed `keep_bytes`.
/// The [largest holder](holdings) loses its oldest job. The order of expiry would be unfair here: jobs
/// with a long retention would displace all others.
///
/// A holder whose jobs are all too young is set aside, and its bytes do not count meanwhile. So nobody
/// pays for its excess, and it cannot hold up the removal of what the others have too much.
pub(crate) fn expire_oldest<S: Store>(
    tx: &mut Transaction<S>,
    limit: u32,
    finished_ms: u64,
    keep_bytes: u64,
) -> Result<Reply, StoreError> {
    let counted = holdings::count_older_jobs(tx)?;
    if tx.counters.uncounted_below.is_some() {
        return Ok(Reply::Expired { jobs: counted });
    }

    let mut jobs = 0;
    let mut set_aside = Vec::new();
    // Until the age index is complete, the jobs that it lacks are the oldest ones.
    while tx.counters.ages == AgeIndex::Kept
        && jobs < limit
        && tx.counters.finished_bytes > keep_bytes
    {
        // An owner whose receiver never answers must not displace the jobs of all others.
        let undelivered = tx.counters.undelivered_bytes > keep_bytes / 2;
        let job = if set_aside.len() < MAX_SET_ASIDE
            && let Some(holder) = Holder::largest(tx, undelivered)?
        {
            let Some(job) = holder
                .oldest_job(tx)?
                .filter(|job| job.since_ms() <= finished_ms)
            else {
                set_aside.push((holder.set_aside(tx)?, holder));
                continue;
            };
            job
        } else {
            // Older rules have no holders.
            let preferred = oldest_of(tx, undelivered, finished_ms)?;
            let Some(id) = preferred.or(oldest_of(tx, !undelivered, finished_ms)?) else {
                break;
            };
            tx.view().job(id)?.ok_or_else(|| missing(id))?
        };
        retire(tx, &job)?;
        jobs += 1;
    }

    for (bytes, holder) in set_aside {
        holder.put_back(tx, bytes)?;
    }
    Ok(Reply::Expired { jobs })
}

/// Returns the oldest finished job if it finished by `finished_ms`. Considers either the jobs with
/// a pending callback or all others.
fn oldest_of<S: Store>(
    tx: &Transaction<S>,
    undelivered: bool,
    finished_ms: u64,
) -> Result<Option<JobId>, StoreError> {
    let (from, to) = if undelivered {
        keys::all_undelivered()
    } else {
        keys::ages()
    };
    let Some((key, _)) = tx.first(&from, &to)? else {
        return Ok(None);
    };
    let (finished, id) = keys::time_and_job(&key).ok_or_else(|| view::malformed(&key))?;
    Ok((finished <= finished_ms).then_some(id))
}

/// Creates the error for an index entry whose job does not exist.
pub(crate) fn missing(id: JobId) -> StoreError {
    StoreError::Inconsistent(format!("job {id} is to expire but is not there"))
}

/// Moves the expiry of a finished job from `expires_ms` to the later time `until_ms`.
pub(crate) fn postpone<S: Store>(
    tx: &mut Transaction<S>,
    mut job: Job,
    expires_ms: u64,
    until_ms: u64,
) -> Result<(), StoreError> {
    tx.remove(keys::expiry(expires_ms, job.id))?;
    job.retention_ms += until_ms - expires_ms;
    tx.put(keys::expiry(until_ms, job.id), &())?;
    tx.put(keys::job(job.id), &job)
}

/// Removes a job at the end of its retention. Unlike a purge, that leaves its grade.
pub(crate) fn retire<S: Store>(tx: &mut Transaction<S>, job: &Job) -> Result<(), StoreError> {
    grades::migration::job_expires(tx, job)?;
    remove(tx, job)
}

/// Removes a finished job and everything that belongs to it.
pub(crate) fn remove<S: Store>(tx: &mut Transaction<S>, job: &Job) -> Result<(), StoreError> {
    let id = job.id;
    tx.counters.finished -= 1;
    remove_finished(tx, job)?;
    if let Some(value) = &job.key {
        tx.remove(keys::idempotency(job.owner.as_deref(), value))?;
    }
    runs::removed(tx, job)?;
    files::forget_finished(tx, job)?;
    owners::expired(tx, job)?;
    end_users::expired(tx, job)?;
    callback::remove(tx, job)?;
    grades::job_removed(tx, job)?;
    if let Some(expires) = job.expires_ms() {
        tx.remove(keys::expiry(expires, id))?;
    }
    tx.remove(keys::spec(id))?;
    tx.remove(keys::output(id))?;
    tx.remove(keys::job(id))
}

/// Adds a finished job to the counters and to the index of its kind.
pub(crate) fn add_finished<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
    undelivered: bool,
) -> Result<(), StoreError> {
    if job.is_last_run() {
        return runs::count_bytes(tx, job);
    }
    tx.counters.finished_bytes += job.weight;
    let Some(finished_ms) = job.steady_finished_ms() else {
        return Ok(());
    };
    if tx.counters.has_older_rules() {
        return released::index_finished(tx, job, finished_ms, undelivered);
    }
    holdings::add(tx, job, undelivered)?;
    index_finished(tx, job, finished_ms, undelivered)
}

/// Adds a finished job to the age index or, if its callback is pending, to the index of such jobs.
pub(crate) fn index_finished<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
    finished_ms: u64,
    undelivered: bool,
) -> Result<(), StoreError> {
    if undelivered {
        tx.counters.undelivered_bytes += job.weight;
        return tx.put(keys::undelivered(finished_ms, job.id), &());
    }
    tx.put(keys::age(finished_ms, job.id), &())
}

/// Reverts [`add_finished`].
pub(crate) fn remove_finished<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
) -> Result<(), StoreError> {
    if job.is_last_run() {
        return runs::uncount_bytes(tx, job);
    }
    tx.counters.finished_bytes -= job.weight;
    let Some(finished_ms) = job.steady_finished_ms() else {
        return Ok(());
    };
    let undelivered = tx.take(keys::undelivered(finished_ms, job.id))?;
    holdings::remove(tx, job, undelivered)?;
    if undelivered {
        tx.counters.undelivered_bytes -= job.weight;
        return Ok(());
    }
    tx.remove(keys::age(finished_ms, job.id))
}
