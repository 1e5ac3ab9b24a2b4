//! Records of end users: an index of their jobs, and the load of their unfinished jobs. An end user
//! has no record of its own, so one who is absent costs nothing.

use std::collections::BTreeMap;

use quorun_model::RULES_ATTEMPTS;
use quorun_model::job::{Job, JobId, JobSpec};

use crate::command::{QueueBound, Rejection, Reply};
use crate::owner::{EndUserLoad, Removed};
use crate::rules::files::file_shares;
use crate::rules::jobs::cancel;
use crate::rules::problems::grades;
use crate::rules::problems::grades::Anonymous;
use crate::rules::retention::purge;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::{keys, view};

/// Number of unfinished jobs that are within an end user's share however small the queue is. It is
/// part of the rules.
const FEW_JOBS: u64 = 8;

/// Returns a rejection if new jobs would take one of their end users over its limit.
pub(crate) fn refuses<'a, S: Store>(
    tx: &Transaction<S>,
    specs: impl IntoIterator<Item = &'a JobSpec>,
) -> Result<Option<Rejection>, StoreError> {
    let mut new_jobs = BTreeMap::new();
    for spec in specs {
        let (Some(name), Some(limit)) = (&spec.end_user, spec.end_user_max_jobs) else {
            continue;
        };
        let owner = spec.owner_name().unwrap_or_default();
        let more = new_jobs.entry((owner, name)).or_insert(0);
        *more += 1;

        let jobs = tx.view().end_user_load(owner, name)?.unfinished;
        let limit = u64::from(limit);
        if jobs + *more > limit {
            let name = name.clone();
            return Ok(Some(Rejection::EndUserBusy { name, jobs, limit }));
        }
    }
    Ok(None)
}

/// Returns a rejection if the end user of a job holds more than a request would leave free: of the queue,
/// or of what its owner may have. The request has `jobs` new jobs of it, with `bytes` bytes.
///
/// Only earlier jobs count as held, so every request passes once they have finished.
pub(crate) fn check_share<S: Store>(
    tx: &Transaction<S>,
    spec: &JobSpec,
    jobs: u64,
    bytes: u64,
    queue: Option<QueueBound>,
) -> Result<Option<Rejection>, StoreError> {
    let (Some(name), Some(queue)) = (&spec.end_user, queue) else {
        return Ok(None);
    };
    if tx.counters.rules < RULES_ATTEMPTS || spec.rejudge.is_some() {
        return Ok(None);
    }

    let mut free_jobs = queue.jobs.saturating_sub(tx.counters.queued);
    let mut free_bytes = queue.bytes.saturating_sub(tx.counters.queued_bytes);
    if let Some(owner) = &spec.owner {
        let load = tx.view().owner_load(&owner.name)?;
        if let Some(max_jobs) = owner.max_jobs {
            free_jobs = free_jobs.min(max_jobs.saturating_sub(load.unfinished));
        }
        if let Some(share) = queue.share_of(owner) {
            free_jobs = free_jobs.min(share.jobs.saturating_sub(load.queued));
            free_bytes = free_bytes.min(share.bytes.saturating_sub(load.queued_bytes));
        }
    }

    let held = tx
        .view()
        .end_user_load(spec.owner_name().unwrap_or_default(), name)?;
    let has_too_many =
        held.unfinished >= FEW_JOBS && held.unfinished > free_jobs.saturating_sub(jobs);
    if has_too_many || held.bytes > free_bytes.saturating_sub(bytes) {
        return Ok(Some(Rejection::QueueShare {
            name: name.clone(),
            jobs: held.unfinished,
        }));
    }
    Ok(None)
}

/// Returns the size with which an unfinished job counts for its end user, in bytes.
fn counted_bytes<S>(tx: &Transaction<S>, job: &Job) -> u64 {
    if tx.counters.is_in_shares(job.id) {
        job.weight
    } else {
        0
    }
}

/// Records a newly accepted job. One that judges an end user's job again is in the index too,
/// because it has a copy of the program.
pub(crate) fn accepted<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
    spec: &JobSpec,
) -> Result<(), StoreError> {
    if let Some(name) = &spec.end_user {
        tx.put_new(keys::end_users::job(job.owner_name(), name, job.id), &());
    }
    let bytes = counted_bytes(tx, job);
    change(tx, job, |load| {
        load.unfinished += 1;
        load.bytes += bytes;
    })
}

/// Records that a job has finished.
pub(crate) fn finished<S: Store>(tx: &mut Transaction<S>, job: &Job) -> Result<(), StoreError> {
    let bytes = counted_bytes(tx, job);
    change(tx, job, |load| {
        load.unfinished = load.unfinished.saturating_sub(1);
        load.bytes = load.bytes.saturating_sub(bytes);
    })
}

/// Removes a job from the index. Its submission must still exist.
pub(crate) fn expired<S: Store>(tx: &mut Transaction<S>, job: &Job) -> Result<(), StoreError> {
    let name = match job.rejudge {
        Some(_) => tx.view().spec(job.id)?.and_then(|spec| spec.end_user),
        None => job.end_user.clone(),
    };
    let Some(name) = name else { return Ok(()) };
    tx.remove(keys::end_users::job(job.owner_name(), &name, job.id))
}

/// Changes the load of a job's end user. Has no effect without one.
pub(crate) fn change<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
    how: impl FnOnce(&mut EndUserLoad),
) -> Result<(), StoreError> {
    let Some(name) = &job.end_user else {
        return Ok(());
    };
    let mut load = tx.view().end_user_load(job.owner_name(), name)?;
    how(&mut load);
    let key = keys::end_users::load(job.owner_name(), name);
    if load == EndUserLoad::default() {
        return tx.remove(key);
    }
    tx.put(key, &load)
}

/// Removes up to `limit` jobs and records of grades. A session goes with its last run. Grades go
/// last, because a job that expires between two commands leaves one. Those for the problems of other
/// owners stay, without the end user.
pub(crate) fn remove<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    name: &str,
    limit: u32,
) -> Result<Reply, StoreError> {
    let jobs = keys::end_users::jobs(owner, name);
    let graded = keys::end_users::grades(owner, Some(name));
    let files = keys::shares::files(owner, name);
    let history = keys::grades::by_submitter(owner, name);
    // During the migration, a grade can exist in both forms.
    let is_migrated = tx.view().has_grades_under(tx.counters.rules)?;
    let mut removed = Removed::default();
    for _ in 0..limit {
        if let Some((key, _)) = tx.first(&jobs.0, &jobs.1)? {
            let id = keys::job_of_owned(&key).ok_or_else(|| view::malformed(&key))?;
            let kept = grade_to_keep(tx, id)?;
            removed.jobs += purge::remove_submission(tx, id)?;
            let job = purge::discard(tx, id)?;
            if let Some(kept) = kept {
                kept.write(tx)?;
            }
            removed.jobs += 1;
            removed.sessions += u64::from(job.is_last_run());
        } else if let Some((key, _)) = tx.first(&graded.0, &graded.1)? {
            let (record, _) =
                keys::end_users::parts_of_grade(&key).ok_or_else(|| view::malformed(&key))?;
            let count = grades::released::remove_record(tx, record)?;
            if !is_migrated {
                removed.grades += count;
            }
        } else if let Some(grade) = tx.view().first_grade(&history)? {
            let kept = Anonymous::of(tx, &grade)?;
            removed.jobs += purge::remove_submission(tx, grade.id)?;
            if let Some(kept) = kept {
                kept.write(tx)?;
            }
            removed.grades += u64::from(is_migrated);
        } else if let Some((key, hash)) = tx.first(&files.0, &files.1)? {
            file_shares::erase(tx, owner, view::decode(&key, &hash)?)?;
        } else {
            return Ok(Reply::EndUserRemoved(removed));
        }
    }
    removed.more = true;
    Ok(Reply::EndUserRemoved(removed))
}

/// Returns what stays of a job's grade. Such a job is cancelled first, so that the grade has a result.
fn grade_to_keep<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
) -> Result<Option<Anonymous>, StoreError> {
    let grade = tx.view().stored_grade(id)?;
    if !grade.is_some_and(|grade| grades::is_protected(tx, &grade)) {
        return Ok(None);
    }
    cancel::cancel(tx, id)?;
    match tx.view().stored_grade(id)? {
        Some(grade) => Anonymous::of(tx, &grade),
        None => Ok(None),
    }
}
