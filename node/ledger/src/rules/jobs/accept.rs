//! Acceptance of jobs.

use std::collections::BTreeMap;

use quorun_model::IdempotencyKey;
use quorun_model::job::{Job, JobId, JobSpec, JobState};

use super::assign::requirements;
use super::{callback, transitions};
use crate::command::{QueueBound, Rejection, Reply, Submission, SubmissionResult};
use crate::rules::files;
use crate::rules::owners::{self, end_users};
use crate::rules::problems::grades;
use crate::rules::sessions::runs;
use crate::rules::upgrade::released;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::view::KeyRecord;
use crate::{keys, stored_size};

/// Accepts a job, unless it was accepted before.
///
/// A submission with a known ID is a command that was proposed twice. One with a known idempotency
/// key and the same fingerprint is a retry by the client. Both join the existing job, even if the
/// queue is full. A known key with another fingerprint is a client error. Keys are compared only
/// among the jobs of the same owner.
pub(crate) fn submit<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
    spec: &JobSpec,
    key: Option<IdempotencyKey>,
    queue: Option<QueueBound>,
) -> Result<Reply, StoreError> {
    match find_existing(tx, id, spec, key.as_ref())? {
        Lookup::Existing(job) => return Ok(Reply::Submitted { job, joined: true }),
        Lookup::New => {}
        Lookup::Rejected(rejection) => return Ok(Reply::Rejected(rejection)),
    }

    let size = submission_size(tx, spec, key.as_ref());
    if let Some(rejection) = check_capacity(tx, spec, size, queue)? {
        return Ok(Reply::Rejected(rejection));
    }

    create_job(tx, id, spec, key, size)?;
    Ok(Reply::Submitted {
        job: id,
        joined: false,
    })
}

/// Returns why there is no room for a new job of `size` bytes, or `None` if there is.
pub(crate) fn check_capacity<S: Store>(
    tx: &Transaction<S>,
    spec: &JobSpec,
    size: u64,
    queue: Option<QueueBound>,
) -> Result<Option<Rejection>, StoreError> {
    let queued = tx.counters.queued;
    let queued_bytes = tx.counters.queued_bytes;
    if let Some(rejection) = queue.and_then(|bound| bound.refuses(queued, queued_bytes, size)) {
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
    if let Some(rejection) = end_users::check_share(tx, spec, 1, size, queue)? {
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
pub(crate) fn submit_all<S: Store>(
    tx: &mut Transaction<S>,
    submissions: Vec<Submission>,
    queue: Option<QueueBound>,
) -> Result<Reply, StoreError> {
    if let Some(rejection) = check_submissions(tx, &submissions, queue)? {
        return Ok(Reply::Rejected(rejection));
    }

    let mut jobs = Vec::with_capacity(submissions.len());
    for Submission { id, spec, key } in submissions {
        // Check again: two of the submissions can be for the same job.
        let result = match find_existing(tx, id, &spec, key.as_ref())? {
            Lookup::Existing(job) => SubmissionResult { job, joined: true },
            Lookup::New => {
                let size = submission_size(tx, &spec, key.as_ref());
                create_job(tx, id, &spec, key, size)?;
                SubmissionResult {
                    job: id,
                    joined: false,
                }
            }
            Lookup::Rejected(rejection) => {
                return Err(StoreError::Inconsistent(format!(
                    "a submission was refused after it was found sound: {rejection}"
                )));
            }
        };
        jobs.push(result);
    }
    Ok(Reply::SubmittedAll { jobs })
}

/// Returns why the submissions cannot be accepted together, or `None` if they can.
fn check_submissions<S: Store>(
    tx: &Transaction<S>,
    submissions: &[Submission],
    queue: Option<QueueBound>,
) -> Result<Option<Rejection>, StoreError> {
    let mut new_jobs = NewJobs::default();
    let mut owners = BTreeMap::new();
    let mut keys = BTreeMap::new();
    let mut specs = Vec::new();
    let mut by_end_user = BTreeMap::new();
    for Submission { id, spec, key } in submissions {
        // The ledger does not have these keys yet, so they are compared with each other too.
        if let Some(key) = key {
            let scoped_key = (spec.owner_name(), &key.key);
            let (job, fingerprint) = *keys.entry(scoped_key).or_insert((*id, key.fingerprint));
            if fingerprint != key.fingerprint {
                return Ok(Some(Rejection::KeyConflict { job }));
            }
        }

        match find_existing(tx, *id, spec, key.as_ref())? {
            Lookup::Existing(_) => {}
            Lookup::New => {
                let size = submission_size(tx, spec, key.as_ref());
                new_jobs.add(size);
                specs.push(spec);
                let (_, of_end_user) = by_end_user
                    .entry((spec.owner_name(), &spec.end_user))
                    .or_insert((spec, NewJobs::default()));
                of_end_user.add(size);
                if let Some(owner) = &spec.owner {
                    let (_, of_owner) = owners
                        .entry(owner.name.as_str())
                        .or_insert((owner, NewJobs::default()));
                    of_owner.add(size);
                }
            }
            Lookup::Rejected(rejection) => return Ok(Some(rejection)),
        }
    }

    // Only new jobs need room.
    let queued = tx.counters.queued;
    let queued_bytes = tx.counters.queued_bytes;
    if new_jobs.jobs > 0
        && let Some(rejection) = queue
            .and_then(|bound| bound.refuses_all(queued, queued_bytes, new_jobs.jobs, new_jobs.size))
    {
        return Ok(Some(rejection));
    }
    if let Some(rejection) = end_users::refuses(tx, specs.iter().copied())? {
        return Ok(Some(rejection));
    }
    if let Some(rejection) = requirements::refuses(tx, specs)? {
        return Ok(Some(rejection));
    }
    for (owner, NewJobs { jobs, size }) in owners.into_values() {
        if let Some(rejection) = owners::refuses_all(tx, owner, jobs, size, queue)? {
            return Ok(Some(rejection));
        }
    }
    for (spec, NewJobs { jobs, size }) in by_end_user.into_values() {
        if let Some(rejection) = end_users::check_share(tx, spec, jobs, size, queue)? {
            return Ok(Some(rejection));
        }
    }
    Ok(None)
}

/// Creates a job that no client has submitted. Returns `false` if its ID exists already.
pub(crate) fn accept_new<S: Store>(
    tx: &mut Transaction<S>,
    id: JobId,
    spec: &JobSpec,
) -> Result<bool, StoreError> {
    if find_existing(tx, id, spec, None)? != Lookup::New {
        return Ok(false);
    }
    let size = submission_size(tx, spec, None);
    create_job(tx, id, spec, None, size)?;
    Ok(true)
}

/// Returns the size with which a job counts towards the bounds of the queue, in bytes.
fn submission_size<S>(tx: &Transaction<S>, spec: &JobSpec, key: Option<&IdempotencyKey>) -> u64 {
    let key = key.map(|key| key.key.as_str());
    if tx.counters.has_older_rules() {
        return released::size_of_submission(&tx.counters, spec, key);
    }
    stored_size::of_submission(spec, key)
}

/// Relation of a submission to the jobs in the ledger.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Lookup {
    /// Neither its ID nor its idempotency key is known.
    New,
    /// It repeats an earlier submission, and joins this job.
    Existing(JobId),
    /// Its key belongs to a different request, or it is a run that its session does not take.
    Rejected(Rejection),
}

/// Looks for the job that a submission repeats, first by its ID and then by its idempotency key.
pub(crate) fn find_existing<S: Store>(
    tx: &Transaction<S>,
    id: JobId,
    spec: &JobSpec,
    key: Option<&IdempotencyKey>,
) -> Result<Lookup, StoreError> {
    if tx.view().job(id)?.is_some() {
        return Ok(Lookup::Existing(id));
    }
    // The job with this ID has finished and was purged.
    if tx.counters.purged > 0 && tx.view().was_purged(id)? {
        return Ok(Lookup::Existing(id));
    }

    if let Some(rejection) = runs::refuses(tx, id, spec)? {
        return Ok(Lookup::Rejected(rejection));
    }

    let Some(key) = key else {
        return Ok(Lookup::New);
    };
    Ok(match tx.view().key(spec.owner_name(), &key.key)? {
        Some(first) if first.fingerprint == key.fingerprint => Lookup::Existing(first.job),
        Some(first) => Lookup::Rejected(Rejection::KeyConflict { job: first.job }),
        None => Lookup::New,
    })
}

/// Creates a job. The caller must have checked with [`find_existing`] that neither the job nor its
/// idempotency key exists.
fn create_job<S: Store>(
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

    // The specification is large, so it is stored apart from the record that each change rewrites.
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
        environment: spec.environment.as_ref().and_then(|environment| {
            Some(Box::new((
                environment.name.clone(),
                environment.build.as_ref()?.id,
            )))
        }),
        requires: spec.requires.clone(),
        problem: spec.problem.as_ref().map(|problem| problem.name.clone()),
        rejudge: spec.rejudge,
        replaced_by: None,
        deferrals: 0,
        declines: 0,
        failed_on: [].into(),
        declined_by: [].into(),
        storage_wait: None,
        recorded_resource: None,
        samples_only: spec
            .problem
            .as_ref()
            .is_some_and(|problem| problem.samples_only),
    };

    if let Some(session) = spec.session.as_ref() {
        runs::accepted(tx, &mut job, session, spec.run.as_deref())?;
    }
    if let Some(sharer) = job.sharer() {
        tx.put(keys::owned(sharer, id), &())?;
    }
    end_users::accepted(tx, &job, spec)?;
    files::hold_for_job(tx, &job, spec)?;
    grades::accepted(tx, &job, spec)?;
    transitions::enqueue_back(tx, job)
}
