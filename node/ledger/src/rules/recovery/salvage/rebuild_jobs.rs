//! The jobs and sessions of a rebuilt ledger.

use quorun_model::callback::{Delivery, DeliveryState};
use quorun_model::checkpoint::Checkpoint;
use quorun_model::file::FileHash;
use quorun_model::job::{Job, JobId, JobSpec, JobState, Output};

use super::rebuild::NewLedger;
use super::{Losses, Remains};
use crate::rules::files;
use crate::rules::jobs::{callback, transitions};
use crate::rules::owners::{self, end_users};
use crate::rules::retention::{expire, purge};
use crate::rules::sessions::{self, checkpoints, runs};
use crate::session::Session;
use crate::store::StoreError;
use crate::view::malformed;
use crate::{keys, stored_size};

/// The records without which a job is lost.
struct WholeJob {
    job: Job,
    spec: JobSpec,
    /// Set if it has finished.
    output: Option<Output>,
}

impl WholeJob {
    fn read(old: &Remains, id: JobId) -> Result<Option<Self>, StoreError> {
        let view = old.view();
        let (Some(job), Some(spec)) = (view.job(id)?, view.spec(id)?) else {
            return Ok(None);
        };
        let output = view.output(id)?;
        if output.is_some() != (job.state == JobState::Finished) {
            return Ok(None);
        }
        Ok(Some(Self { job, spec, output }))
    }
}

/// Copies the sessions and jobs. Queued jobs arrive again, oldest first, and running ones return to
/// the front.
pub(super) fn copy_jobs(
    tx: &mut NewLedger<'_>,
    old: &Remains,
    losses: &mut Losses,
) -> Result<(), StoreError> {
    old.each(keys::table(b'T'), |_, session| {
        copy_session(tx, old, session)
    })?;
    old.each(keys::table(b'x'), |key, ()| {
        purge::mark(tx, keys::job_of_owned(key).ok_or_else(|| malformed(key))?)
    })?;

    let mut queued = Vec::new();
    let mut running = Vec::new();
    old.each(keys::jobs(), |_, job: Job| {
        let Some(mut whole) = WholeJob::read(old, job.id)? else {
            return Ok(());
        };
        if let Some(run) = job.run_id() {
            if tx.view().session(run.session)?.is_none() {
                losses.add_record(&keys::session(run.session));
                return Ok(());
            }
            tx.put(keys::run(run), &job.id)?;
        }

        copy_submission(tx, old, &mut whole, losses)?;
        match whole.output {
            Some(output) => copy_result(tx, whole.job, &output)?,
            None if job.state == JobState::Running => running.push(whole.job),
            None => queued.push(whole.job),
        }
        Ok(())
    })?;

    queued.sort_by_key(|job| (job.since_ms(), job.order));
    for mut job in queued {
        job.turn = None;
        job.storage_wait = None;
        job.recorded_resource = None;
        transitions::enqueue_back(tx, job)?;
    }
    for job in running.into_iter().rev() {
        tx.counters.running += 1;
        tx.take_back(job)?;
    }
    Ok(())
}

/// Copies a session, unless its checkpoint, its last run or a run that is under way is lost.
fn copy_session(
    tx: &mut NewLedger<'_>,
    old: &Remains,
    mut session: Session,
) -> Result<(), StoreError> {
    if old.may_lack(&keys::checkpoint(session.id)) {
        return Ok(());
    }
    for id in session.active.keys().chain([&session.last_job]) {
        if WholeJob::read(old, *id)?.is_none() {
            return Ok(());
        }
    }

    session.live = None;
    let owner = session.owner.as_deref();
    let name = owner.unwrap_or_default();
    let checkpoint = old.view().checkpoint(session.id)?;
    for stored in checkpoint.iter().flat_map(Checkpoint::stored_files) {
        recover_file(tx, name, stored.hash, stored.size)?;
    }
    checkpoints::replace(tx, &session, checkpoint.as_ref())?;
    runs::count(tx, owner, 1)?;
    sessions::change_bytes(tx, owner, 0, stored_size::of_session(&session.settings))?;
    tx.put(keys::owned_session(name, session.id), &())?;
    tx.put(keys::session(session.id), &session)
}

/// Replaces the record of a file if it is lost. Nobody can have removed a file that is held.
fn recover_file(
    tx: &mut NewLedger<'_>,
    owner: &str,
    hash: FileHash,
    size: u64,
) -> Result<(), StoreError> {
    if tx.view().file(owner, hash)?.is_none() {
        files::store(tx, owner, hash, size, 0, u64::MAX, None)?;
    }
    Ok(())
}

/// Writes what the acceptance of a job has written, except for its record and its place in the queue.
fn copy_submission(
    tx: &mut NewLedger<'_>,
    old: &Remains,
    whole: &mut WholeJob,
    losses: &mut Losses,
) -> Result<(), StoreError> {
    let WholeJob { job, spec, output } = whole;
    let id = job.id;
    if let Some(key) = &job.key {
        let owner = job.owner.as_deref();
        if let Some(record) = old.view().key(owner, key)? {
            tx.put(keys::idempotency(owner, key), &record)?;
        } else {
            losses.add(format!("idempotency key of job {id}"));
            job.key = None;
        }
    }
    job.weight = stored_size::of_submission(spec, job.key.as_deref());

    if let Some(webhook) = &spec.callback {
        match old.view().delivery(id)? {
            Some(delivery) => tx.put(keys::delivery(id), &delivery)?,
            None if output.is_none() => callback::create(tx, id, webhook)?,
            None => {
                losses.add(format!("webhook delivery of job {id}"));
                let delivery = Delivery {
                    url: webhook.url.clone(),
                    state: DeliveryState::Failed,
                    due_ms: None,
                    attempts: Vec::new(),
                };
                tx.put(keys::delivery(id), &delivery)?;
            }
        }
    }

    if let Some(owner) = &job.owner {
        owners::accepted(tx, owner, id)?;
    }
    if let Some(sharer) = job.sharer() {
        tx.put(keys::owned(sharer, id), &())?;
    }
    end_users::accepted(tx, job, spec)?;
    files::hold_for_job(tx, job, spec)?;
    tx.put(keys::spec(id), spec)
}

/// Writes what the end of a job, and all that has followed it, has written.
fn copy_result(tx: &mut NewLedger<'_>, mut job: Job, output: &Output) -> Result<(), StoreError> {
    owners::finished(tx, &job)?;
    end_users::finished(tx, &job)?;
    if job.run.is_some() {
        hold_files_of_run(tx, &job, output)?;
    } else {
        files::release_for_job(tx, &job)?;
    }

    if let Some(outcome) = &job.outcome {
        job.weight += stored_size::of_result(outcome, output);
    }
    if job.replaced_by.is_some() {
        job.weight += stored_size::REPLACEMENT;
    }
    let mut is_undelivered = false;
    if let Some(delivery) = tx.view().delivery(job.id)? {
        job.weight += delivery
            .attempts
            .iter()
            .map(stored_size::of_attempt)
            .sum::<u64>();
        if let Some(due_ms) = delivery.due_ms {
            is_undelivered = true;
            callback::schedule(tx, job.id, delivery, due_ms)?;
        }
    }

    tx.counters.finished += 1;
    if let Some(expires_ms) = job.expires_ms() {
        tx.put(keys::expiry(expires_ms, job.id), &())?;
    }
    expire::add_finished(tx, &job, is_undelivered)?;
    tx.put(keys::output(job.id), output)?;
    tx.put(keys::job(job.id), &job)
}

fn hold_files_of_run(tx: &mut NewLedger<'_>, job: &Job, output: &Output) -> Result<(), StoreError> {
    let owner = job.owner_name();
    let segments = output
        .saved
        .iter()
        .flat_map(|saved| saved.checkpoint.stored_files());
    let outputs = output
        .files
        .iter()
        .filter_map(|file| Some((file.stored?, file.size)));
    for (hash, size) in segments
        .map(|stored| (stored.hash, stored.size))
        .chain(outputs)
    {
        if !job.has_lost_checkpoint() {
            recover_file(tx, owner, hash, size)?;
        }
        if tx.view().file(owner, hash)?.is_some() {
            tx.put(keys::file_user(hash, owner, job.id), &())?;
        }
    }
    Ok(())
}
