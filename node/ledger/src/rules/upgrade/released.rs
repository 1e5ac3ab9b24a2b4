//! Older rules: replay of logs that began with them, and conversion of their jobs.
//!
//! The first release began the log of each new cluster with older rules, and
//! switched to today's some seconds later. This module exists for such logs. A cluster that this
//! program forms never enters it, see [`begin`](super::begin).
//!
//! The older rules differ from today's as follows:
//!
//! - The stored size of a job is that of its payload: sources, inputs and outputs. Many small jobs
//!   occupy far more than that.
//! - There is no age index, or it does not contain all finished jobs yet. Those with a pending
//!   callback have no index of their own.
//! - The jobs of a level are served in the order of submission, whoever owns them.
//!
//! [`Command::OrderByAge`](crate::Command::OrderByAge) and
//! [`Command::Reweigh`](crate::Command::Reweigh) convert the existing jobs in the order of their
//! IDs and in steps, so that no command takes long to apply. New jobs follow the new rule from the
//! first step on.

use quorun_model::callback::{Delivery, DeliveryAttempt, DeliveryState};
use quorun_model::job::{Job, JobId, JobResult, JobSpec, JobState};
use quorun_model::priority::Priority;

use crate::counters::{AgeIndex, Counters, SizeMethod};
use crate::rules::owners;
use crate::rules::retention::expire;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::{keys, stored_size, view};

/// Size of the converted jobs after which a command stops, in bytes. Each job has to be read
/// completely.
const AT_ONCE: u64 = 4 << 20;

/// Returns the stored size of a newly submitted job, in bytes.
pub(crate) fn size_of_submission(counters: &Counters, spec: &JobSpec, key: Option<&str>) -> u64 {
    match counters.weights {
        SizeMethod::Payload => spec.payload_size(),
        _ => stored_size::of_submission(spec, key),
    }
}

/// Returns the size that a result adds, in bytes.
pub(crate) fn size_of_result(counters: &Counters, result: &JobResult) -> u64 {
    match counters.weights {
        SizeMethod::Payload => result.output.payload_size(),
        _ => stored_size::of_result(&result.outcome, &result.output),
    }
}

/// Returns the size that an attempt to deliver the callback adds, in bytes.
pub(crate) fn size_of_attempt(counters: &Counters, attempt: &DeliveryAttempt) -> u64 {
    match counters.weights {
        SizeMethod::Payload => 0,
        _ => stored_size::of_attempt(attempt),
    }
}

/// Assigns the queue key of a new job: after all others of its level.
pub(crate) fn next_queue_key(counters: &mut Counters, level: Priority) -> u64 {
    if let Some(other) = counters.level_mut(level) {
        return other.next_back_key(level);
    }
    counters.back += 1;
    counters.back - 1
}

/// Adds a finished job to the indexes that exist.
pub(crate) fn index_finished<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
    finished_ms: u64,
    undelivered: bool,
) -> Result<(), StoreError> {
    match (tx.counters.weights, tx.counters.ages) {
        (SizeMethod::Payload, AgeIndex::Unkept) => Ok(()),
        (SizeMethod::Payload, _) => expire::index_finished(tx, job, finished_ms, false),
        _ => expire::index_finished(tx, job, finished_ms, undelivered),
    }
}

/// Starts the age index, or adds the next `limit` existing jobs to it. Returns the number of jobs
/// examined.
pub(crate) fn index_by_age<S: Store>(
    tx: &mut Transaction<S>,
    limit: u32,
) -> Result<u32, StoreError> {
    let (seen, last) = match tx.counters.ages {
        AgeIndex::Kept => return Ok(0),
        AgeIndex::Begun { seen, last } => (Some(seen), last),
        AgeIndex::Unkept => (None, last_job(tx)?),
    };
    let mut from = seen.map_or(keys::jobs().0, after_job);
    let mut jobs = 0;
    while jobs < limit {
        let Some(job) = next_job(tx, &from, last)? else {
            tx.counters.ages = AgeIndex::Kept;
            break;
        };
        tx.counters.ages = AgeIndex::Begun { seen: job.id, last };
        if let Some(finished) = job.finished_ms {
            tx.put(keys::age(finished, job.id), &())?;
        }
        from = after_job(job.id);
        jobs += 1;
    }
    Ok(jobs)
}

/// Starts the conversion to the stored size by records, or converts the next `limit` existing jobs.
/// Returns the number of jobs examined.
pub(crate) fn convert_sizes<S: Store>(
    tx: &mut Transaction<S>,
    limit: u32,
) -> Result<u32, StoreError> {
    let (seen, last) = match tx.counters.weights {
        SizeMethod::Records => return Ok(0),
        SizeMethod::Begun { seen, last } => (Some(seen), last),
        SizeMethod::Payload => (None, last_job(tx)?),
    };
    let mut from = seen.map_or(keys::jobs().0, after_job);
    let (mut jobs, mut bytes) = (0, 0);
    while jobs < limit && bytes < AT_ONCE {
        let Some(job) = next_job(tx, &from, last)? else {
            tx.counters.weights = SizeMethod::Records;
            break;
        };
        let seen = job.id;
        // Must precede the conversion of the job, whose counters depend on it.
        tx.counters.weights = SizeMethod::Begun { seen, last };
        bytes += convert_size(tx, job)?;
        from = after_job(seen);
        jobs += 1;
    }
    Ok(jobs)
}

/// Changes the stored size of a job to that of its records, and returns it.
fn convert_size<S: Store>(tx: &mut Transaction<S>, mut job: Job) -> Result<u64, StoreError> {
    let view = tx.view();
    let Some(spec) = view.spec(job.id)? else {
        return Err(StoreError::Inconsistent(format!(
            "the submission of job {} is missing",
            job.id
        )));
    };
    let mut size = stored_size::of_submission(&spec, job.key.as_deref());
    if let Some(outcome) = &job.outcome {
        let output = view.output(job.id)?.unwrap_or_default();
        size += stored_size::of_result(outcome, &output);
    }
    let delivery = view.delivery(job.id)?;
    let attempts = delivery.iter().flat_map(|delivery| &delivery.attempts);
    size += attempts.map(stored_size::of_attempt).sum::<u64>();
    let old = job.weight;
    match job.state {
        JobState::Queued => {
            job.weight = size;
            resize_queued(tx, &job, old)?;
        }
        JobState::Running => job.weight = size,
        JobState::Finished => {
            let pending = |delivery: &Delivery| delivery.state == DeliveryState::Pending;
            expire::remove_finished(tx, &job)?;
            job.weight = size;
            expire::add_finished(tx, &job, delivery.as_ref().is_some_and(pending))?;
        }
    }
    tx.put(keys::job(job.id), &job)?;
    Ok(size)
}

/// Updates the counters after the stored size of a queued job has changed from `old`.
fn resize_queued<S: Store>(tx: &mut Transaction<S>, job: &Job, old: u64) -> Result<(), StoreError> {
    let resize = |bytes: &mut u64| *bytes = bytes.saturating_sub(old) + job.weight;
    let counters = &mut tx.counters;
    resize(&mut counters.queued_bytes);
    if let Some(level) = counters.level_mut(job.priority) {
        resize(&mut level.waiting.bytes);
    }
    if let Some(waiting) = counters.languages.get_mut(&job.language) {
        resize(&mut waiting.bytes);
    }
    owners::change(tx, job.owner.as_deref(), |load| {
        resize(&mut load.queued_bytes);
    })
}

/// Returns the last of the existing jobs, up to which they are converted.
fn last_job<S: Store>(tx: &Transaction<S>) -> Result<JobId, StoreError> {
    let (from, to) = keys::jobs();
    match tx.last(&from, &to)? {
        Some((key, value)) => Ok(view::decode::<Job>(&key, &value)?.id),
        None => Err(StoreError::Inconsistent("no job to convert".to_owned())),
    }
}

/// Returns the first job from a key on, up to the job `last`.
fn next_job<S: Store>(
    tx: &Transaction<S>,
    from: &[u8],
    last: JobId,
) -> Result<Option<Job>, StoreError> {
    let next = tx.first(from, &after_job(last))?;
    next.map(|(key, value)| view::decode(&key, &value))
        .transpose()
}

/// Returns the lowest key after a job's record.
fn after_job(job: JobId) -> Vec<u8> {
    let mut key = keys::job(job);
    key.push(0);
    key
}
