//! Acceptance of jobs.

use std::collections::BTreeMap;

use crate::command::{IdempotencyKey, QueueBound, Rejection, Reply, Submission, SubmissionResult};
use crate::job::{Job, JobId, JobSpec, JobState};
use crate::keys;
use crate::store::{Store, StoreError};
use crate::stored_size;
use crate::transaction::Transaction;
use crate::view::KeyRecord;

use super::{callback, end_users, files, jobs, owners, released, requirements, runs};

/// Accepts a job, unless it was accepted before.
///
/// A submission with a known ID is a command that was proposed twice. One with a known idempotency
/// key and the same fingerprint is a retry by the client. Both join the existing job, even if the
/// queue is full. A known key with another fingerprint is a client error. Keys are compared only
/// among the jobs of the same owner.
pub(super) fn submit<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
    spec: &JobSpec,
    key: Option<IdempotencyKey>,
    queue: Option<QueueBound>,
) -> Result<Reply, StoreError> {
    match find_existing(tx, id, spec, key.as_ref())? {
        Ok(Some(job)) => return Ok(Reply::Submitted { job, joined: true }),
        Ok(None) => {}
        Err(rejection) => return Ok(Reply::Rejected(rejection)),
    }
    let size = size_of(tx, spec, key.as_ref());
    if let Some(rejection) = refuses(tx, spec, size, queue)? {
        return Ok(Reply::Rejected(rejection));
    }
    accept(tx, id, spec, key, size)?;
    Ok(Reply::Submitted {
        job: id,
        joined: false,
    })
}

/// Returns why there is no room for a new job of `size` bytes, or `None` if there is.
pub(super) fn refuses<S: Store>(
    tx: &Transaction<S>,
    spec: &JobSpec,
    size: u64,
    queue: Option<QueueBound>,
) -> Result<Option<Rejection>, StoreError> {
    let (jobs, bytes) = (tx.counters.queued, tx.counters.queued_bytes);
    if let Some(rejection) = queue.and_then(|bound| bound.refuses(jobs, bytes, size)) {
        return Ok(Some(rejection));
    }
    if let Some(owner) = &spec.owner
        && let Some(rejection) = owners::refuses_all(tx, owner, 1, size, queue)?
    {
        return Ok(Some(rejection));
    }
    if let Some(rejection) = end_users::refuses(tx, [spec])? {
        return Ok(Some(rejection));
    }
    requirements::refuses(tx, [spec])
}

/// Number and total size of the submissions that create new jobs.
#[derive(Clone, Copy, Debug, Default)]
struct NewJobs {
    jobs: u64,
    size: u64,
}

impl NewJobs {
    const fn add(&mut self, size: u64) {
        self.jobs += 1;
        self.size = self.size.saturating_add(size);
    }
}

/// Accepts several jobs, all or none. Checks first that each submission joins an existing job or
/// fits into the queue and the limits of its owner, and writes only then.
pub(super) fn submit_all<S: Store>(
    tx: &mut Transaction<S>,
    submissions: Vec<Submission>,
    queue: Option<QueueBound>,
) -> Result<Reply, StoreError> {
    let mut new_jobs = NewJobs::default();
    let mut owners = BTreeMap::new();
    let mut keys = BTreeMap::new();
    let mut specs = Vec::new();
    for Submission { id, spec, key } in &submissions {
        if let Some(key) = key {
            let of_owner = (spec.owner_name(), &key.key);
            let (job, fingerprint) = *keys.entry(of_owner).or_insert((*id, key.fingerprint));
            if fingerprint != key.fingerprint {
                return Ok(Reply::Rejected(Rejection::KeyConflict { job }));
            }
        }
        match find_existing(tx, *id, spec, key.as_ref())? {
            Ok(Some(_)) => {}
            Ok(None) => {
                let size = size_of(tx, spec, key.as_ref());
                new_jobs.add(size);
                specs.push(spec);
                if let Some(owner) = &spec.owner {
                    let (_, of_owner) = owners
                        .entry(owner.name.as_str())
                        .or_insert((owner, NewJobs::default()));
                    of_owner.add(size);
                }
            }
            Err(rejection) => return Ok(Reply::Rejected(rejection)),
        }
    }
    let (queued, bytes) = (tx.counters.queued, tx.counters.queued_bytes);
    let NewJobs { jobs: more, size } = new_jobs;
    if more > 0
        && let Some(rejection) =
            queue.and_then(|bound| bound.refuses_all(queued, bytes, more, size))
    {
        return Ok(Reply::Rejected(rejection));
    }
    if let Some(rejection) = end_users::refuses(tx, specs.iter().copied())? {
        return Ok(Reply::Rejected(rejection));
    }
    if let Some(rejection) = requirements::refuses(tx, specs)? {
        return Ok(Reply::Rejected(rejection));
    }
    for (owner, NewJobs { jobs: more, size }) in owners.into_values() {
        if let Some(rejection) = owners::refuses_all(tx, owner, more, size, queue)? {
            return Ok(Reply::Rejected(rejection));
        }
    }
    let mut jobs = Vec::with_capacity(submissions.len());
    for Submission { id, spec, key } in submissions {
        // Check again: two of the submissions can be for the same job.
        let taken = match find_existing(tx, id, &spec, key.as_ref())? {
            Ok(Some(job)) => SubmissionResult { job, joined: true },
            Ok(None) => {
                let size = size_of(tx, &spec, key.as_ref());
                accept(tx, id, &spec, key, size)?;
                SubmissionResult {
                    job: id,
                    joined: false,
                }
            }
            Err(rejection) => {
                return Err(StoreError::Inconsistent(format!(
                    "a submission was refused after it was found sound: {rejection}"
                )));
            }
        };
        jobs.push(taken);
    }
    Ok(Reply::SubmittedAll { jobs })
}

/// Creates a job that no client has submitted. Returns `false` if its ID exists already.
pub(super) fn accept_new<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
    spec: &JobSpec,
) -> Result<bool, StoreError> {
    if !matches!(find_existing(tx, id, spec, None)?, Ok(None)) {
        return Ok(false);
    }
    let size = size_of(tx, spec, None);
    accept(tx, id, spec, None, size)?;
    Ok(true)
}

fn size_of<S>(tx: &Transaction<S>, spec: &JobSpec, key: Option<&IdempotencyKey>) -> u64 {
    let key = key.map(|key| key.key.as_str());
    if tx.counters.has_older_rules() {
        return released::size_of_submission(&tx.counters, spec, key);
    }
    stored_size::of_submission(spec, key)
}

/// Returns the existing job that a submission joins, if there is one. Rejects the submission if its
/// key belongs to a job with a different request.
pub(super) fn find_existing<S: Store>(
    tx: &Transaction<S>,
    id: JobId,
    spec: &JobSpec,
    key: Option<&IdempotencyKey>,
) -> Result<Result<Option<JobId>, Rejection>, StoreError> {
    if tx.view().job(id)?.is_some() {
        return Ok(Ok(Some(id)));
    }
    // The job with this ID has finished and was purged.
    if tx.counters.purged > 0 && tx.view().was_purged(id)? {
        return Ok(Ok(Some(id)));
    }
    if let Some(rejection) = runs::refuses(tx, id, spec)? {
        return Ok(Err(rejection));
    }
    let Some(key) = key else {
        return Ok(Ok(None));
    };
    Ok(match tx.view().key(spec.owner_name(), &key.key)? {
        Some(first) if first.fingerprint == key.fingerprint => Ok(Some(first.job)),
        Some(first) => Err(Rejection::KeyConflict { job: first.job }),
        None => Ok(None),
    })
}

/// Creates a job. The caller must have checked with [`find_existing`] that neither the job nor its
/// idempotency key exists.
fn accept<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
    spec: &JobSpec,
    key: Option<IdempotencyKey>,
    size: u64,
) -> Result<(), StoreError> {
    if let Some(owner) = &spec.owner {
        owners::accepted(tx, &owner.name, id)?;
    }
    if let Some(key) = &key {
        let record = KeyRecord {
            job: id,
            fingerprint: key.fingerprint,
        };
        tx.put_new(keys::idempotency(spec.owner_name(), &key.key), &record);
    }
    tx.put_new(keys::spec(id), spec);
    if let Some(callback) = &spec.callback {
        callback::create(tx, id, callback)?;
    }
    tx.counters.note_id(id);
    let mut job = Job {
        id,
        language: spec.language.clone(),
        definition: spec.definition.as_ref().map(|d| d.version),
        state: JobState::Queued,
        attempt: 0,
        max_attempts: spec.max_attempts,
        node: None,
        run: None,
        order: None,
        turn: None,
        submitted_ms: tx.counters.time_ms,
        started_ms: None,
        finished_ms: None,
        steady_ms: tx.counters.steady_stamp(),
        outcome: None,
        labels: spec.labels.clone(),
        key: key.map(|k| k.key),
        owner: spec.owner_name().map(ToOwned::to_owned),
        end_user: spec.end_user.clone().filter(|_| spec.rejudge.is_none()),
        retention_ms: spec.retention_ms,
        weight: size,
        priority: spec.priority,
        callback: spec.callback.is_some(),
        compile_args: !spec.compile_args.is_empty(),
        stored_files: spec.stored_files().next().is_some(),
        environment: spec
            .environment
            .as_ref()
            .and_then(|own| Some(Box::new((own.name.clone(), own.build.as_ref()?.id)))),
        requires: spec.requires.clone(),
        problem: spec.problem.as_ref().map(|problem| problem.name.clone()),
        rejudge: spec.rejudge,
        replaced_by: None,
        deferrals: 0,
        declines: 0,
        failed_on: [].into(),
        declined_by: [].into(),
        storage_wait: None,
        samples_only: spec.problem.as_ref().is_some_and(|own| own.samples_only),
    };
    if let Some(session) = spec.session.as_ref() {
        runs::accepted(tx, &mut job, session, spec.run.as_deref())?;
    }
    if let Some(sharer) = job.sharer() {
        tx.put(keys::owned(sharer, id), &())?;
    }
    end_users::accepted(tx, &job, spec)?;
    files::hold_for_job(tx, &job, spec)?;
    jobs::enqueue_back(tx, job)
}
