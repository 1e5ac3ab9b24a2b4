//! Rejudgings, in batches that the leader proposes one after the other.

use quorun_model::callback::DeliveryState;
use quorun_model::job::{Job, JobId, JobProblem, JobState};
use quorun_model::language::Pinned;
use quorun_model::priority::Priority;
use quorun_model::{Owner, RULES_KEEPING};

use super::grades;
use crate::command::{QueueBound, Rejection, Reply};
use crate::event::Event;
use crate::grades::has_score;
use crate::rejudging::{
    Judgement, NewJob, Phase, Rejudge, RejudgedJob, Rejudging, RejudgingId, Replacement, Selection,
    VerdictChange,
};
use crate::rules::jobs::{accept, cancel};
use crate::rules::retention::expire;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::{keys, stored_size, view};

/// Maximum number of rejudgings. It is part of the rules, so it must be the same on all nodes.
pub const MAX_REJUDGINGS: usize = 1_000;
/// Maximum number of rejudgings of one owner. As many are reserved for those without an owner. It is
/// part of the rules as well.
pub const MAX_REJUDGINGS_OF_OWNER: usize = 100;

/// Creates a rejudging. Jobs that are submitted later do not belong to it.
pub(crate) fn create<S: Store>(
    tx: &mut Transaction<S>,
    id: RejudgingId,
    mut selection: Selection,
) -> Result<Reply, StoreError> {
    if tx.view().rejudging(id)?.is_some() {
        return Ok(Reply::RejudgingChanged);
    }
    if let Some(limit) = reached_limit(tx, selection.owner.as_deref())? {
        let limit = limit as u64;
        return Ok(Reply::Rejected(Rejection::TooManyRejudgings { limit }));
    }
    let latest = tx.counters.latest_date_ms();
    selection.until_ms = Some(selection.until_ms.unwrap_or(latest).min(latest));
    let record = Rejudging {
        selection,
        created_ms: tx.counters.time_ms,
        steady_ms: tx.counters.steady_stamp(),
        ..Rejudging::default()
    };
    write(tx, id, &record)?;
    Ok(Reply::RejudgingChanged)
}

/// Returns the limit that leaves no room for another rejudging of this owner.
fn reached_limit<S: Store>(
    tx: &Transaction<S>,
    owner: Option<&str>,
) -> Result<Option<usize>, StoreError> {
    let mut limit = MAX_REJUDGINGS;
    if owner.is_some() && tx.counters.rules >= RULES_KEEPING {
        let mut own = tx.view().rejudgings()?;
        own.retain(|(_, it)| it.selection.owner.as_deref() == owner && it.phase != Phase::Removing);
        if own.len() >= MAX_REJUDGINGS_OF_OWNER {
            return Ok(Some(MAX_REJUDGINGS_OF_OWNER));
        }
        limit -= MAX_REJUDGINGS_OF_OWNER;
    }
    Ok((tx.view().count_rejudgings()? >= limit).then_some(limit))
}

/// Creates the next new jobs. `behind` is the last job that the previous batch has dealt with, and
/// `next` the last one of this batch, or `None` if no further one follows. A batch that was proposed
/// twice has no effect. The batch ends early at a job for which the queue or its owner has no room.
pub(crate) fn add_jobs<S: Store>(
    tx: &mut Transaction<S>,
    id: RejudgingId,
    behind: Option<JobId>,
    jobs: Vec<NewJob>,
    next: Option<JobId>,
    queue: Option<QueueBound>,
) -> Result<Reply, StoreError> {
    let Some(mut record) = tx.view().rejudging(id)? else {
        return Ok(Reply::Rejected(Rejection::UnknownRejudging));
    };
    if record.phase != Phase::Selecting || record.behind != behind {
        return Ok(Reply::RejudgingChanged);
    }
    for job in jobs {
        match add_job(tx, id, &job, queue)? {
            Added::Created => record.jobs += 1,
            Added::Skipped => {}
            Added::NoProgram => record.without_program += 1,
            Added::NoRoom => {
                // An event without progress would make the leader try again at once.
                if record.behind != behind {
                    write(tx, id, &record)?;
                }
                return Ok(Reply::RejudgingChanged);
            }
        }
        record.behind = Some(job.of);
    }
    record.behind = next;
    if next.is_none() {
        record.phase = Phase::Judging;
    }
    write(tx, id, &record)?;
    Ok(Reply::RejudgingChanged)
}

/// Result of adding a job of a batch.
enum Added {
    Created,
    /// The old job was removed in the meantime, or the new one exists.
    Skipped,
    NoProgram,
    NoRoom,
}

/// Creates a new job.
fn add_job<S: Store>(
    tx: &mut Transaction<S>,
    rejudging: RejudgingId,
    new: &NewJob,
    queue: Option<QueueBound>,
) -> Result<Added, StoreError> {
    let before = match tx.view().grade(new.of)? {
        Some(grade) => grade.result,
        None => tx
            .view()
            .job(new.of)?
            .as_ref()
            .and_then(Judgement::that_counts),
    };
    let Some(before) = before else {
        return Ok(Added::Skipped);
    };
    let Some(mut spec) = tx.view().program(new.of)? else {
        return Ok(Added::NoProgram);
    };
    if let (Some(manifest), Some(problem)) = (new.manifest, &mut spec.problem) {
        problem.manifest = manifest;
    }
    spec.limits = new.limits.unwrap_or(spec.limits);
    spec.environment.clone_from(&new.environment);
    quorun_model::requirement::add(&mut spec.requires, &new.requires);
    let entry = tx.view().language(&spec.language)?;
    if let Some(definition) = entry.and_then(|entry| entry.definition) {
        spec.definition = Some(Box::new(Pinned::new(&definition)));
    }
    // Nobody waits for the job, and lists by label must not contain it beside the old one.
    spec.priority = Priority::Low;
    spec.labels = Vec::new();
    spec.callback = None;
    spec.trace = None;
    spec.end_user_max_jobs = None;
    // Otherwise the submitter could cancel it, and keep the old result.
    if let Some(name) = spec.problem.as_deref().and_then(JobProblem::sharer) {
        if spec.owner_name() != Some(name) {
            // Among the end users of the new owner, the name is somebody else's.
            spec.end_user = None;
        }
        spec.owner = Some(Owner {
            name: name.to_owned(),
            max_jobs: None,
            queue_percent: None,
        });
    }
    let job = new.of;
    spec.rejudge = Some(Rejudge { rejudging, job });
    if tx.counters.rules >= RULES_KEEPING {
        let size = stored_size::of_submission(&spec, None);
        if accept::check_capacity(tx, &spec, size, queue)?.is_some() {
            return Ok(Added::NoRoom);
        }
    }
    if !accept::accept_new(tx, new.id, &spec)? {
        return Ok(Added::Skipped);
    }
    let rejudged = RejudgedJob {
        job: new.id,
        before,
        after: None,
        assessment: grades::assess(tx, new.of, &spec)?,
    };
    tx.put(keys::rejudged(rejudging, new.of), &rejudged)?;
    Ok(Added::Created)
}

/// Records the result of a new job, unless its rejudging was discarded.
pub(crate) fn finished<S: Store>(tx: &mut Transaction<S>, job: &Job) -> Result<(), StoreError> {
    let (Some(rejudge), Some(result)) = (&job.rejudge, Judgement::of(job)) else {
        return Ok(());
    };
    let key = keys::rejudged(rejudge.rejudging, rejudge.job);
    let rejudged: Option<RejudgedJob> = tx.view().read(&key)?;
    let record = tx.view().rejudging(rejudge.rejudging)?;
    let (Some(mut rejudged), Some(mut record)) = (rejudged, record) else {
        return Ok(());
    };
    rejudged.after = Some(result);
    if let (Some(assessment), Some(outcome)) = (&mut rejudged.assessment, &job.outcome) {
        let output = tx.view().output(job.id)?.unwrap_or_default();
        assessment.add_measurements(outcome, &output);
        grades::finished(tx, job)?;
    }
    record.finished += 1;
    record.changed += u32::from(rejudged.is_changed());
    let (before, after) = (rejudged.before.verdict, result.verdict);
    let place = record
        .verdicts
        .binary_search_by_key(&(before, after), |known| (known.before, known.after));
    match place {
        Ok(place) => record.verdicts[place].jobs += 1,
        Err(place) => record.verdicts.insert(
            place,
            VerdictChange {
                before,
                after,
                jobs: 1,
            },
        ),
    }
    tx.put(key, &rejudged)?;
    write(tx, rejudge.rejudging, &record)
}

/// Begins to apply a rejudging whose jobs have all finished, or to discard any. The batches follow with
/// [`proceed`].
pub(crate) fn settle<S: Store>(
    tx: &mut Transaction<S>,
    id: RejudgingId,
    apply: bool,
) -> Result<Reply, StoreError> {
    let Some(mut record) = tx.view().rejudging(id)? else {
        return Ok(Reply::Rejected(Rejection::UnknownRejudging));
    };
    let phase = match (apply, record.phase) {
        (true, Phase::Applying | Phase::Applied) | (false, Phase::Removing) => {
            return Ok(Reply::RejudgingChanged);
        }
        (true, Phase::Judging) if record.is_complete() => Phase::Applying,
        (true, Phase::Removing) => return Ok(Reply::Rejected(Rejection::UnknownRejudging)),
        (true, _) => return Ok(Reply::Rejected(Rejection::NotFinished)),
        (false, _) => Phase::Removing,
    };
    record.phase = phase;
    record.behind = None;
    write(tx, id, &record)?;
    Ok(Reply::RejudgingChanged)
}

/// Applies or removes the next `limit` jobs of a rejudging.
pub(crate) fn proceed<S: Store>(
    tx: &mut Transaction<S>,
    id: RejudgingId,
    limit: u32,
) -> Result<Reply, StoreError> {
    let Some(mut record) = tx.view().rejudging(id)? else {
        return Ok(Reply::Rejected(Rejection::UnknownRejudging));
    };
    let removing = match record.phase {
        Phase::Applying => false,
        Phase::Removing => true,
        Phase::Selecting | Phase::Judging | Phase::Applied => return Ok(Reply::RejudgingChanged),
    };
    let (mut from, to) = keys::rejudged_by(id);
    if let Some(behind) = record.behind {
        from = keys::rejudged(id, behind);
        from.push(0);
    }
    for _ in 0..limit {
        let Some((key, value)) = tx.first(&from, &to)? else {
            if removing {
                tx.remove(keys::rejudging(id))?;
                tx.events.push(Event::RejudgingChanged);
                return Ok(Reply::RejudgingChanged);
            }
            record.phase = Phase::Applied;
            record.behind = None;
            break;
        };
        let old = keys::job_of_rejudged(&key).ok_or_else(|| view::malformed(&key))?;
        let rejudged: RejudgedJob = view::decode(&key, &value)?;
        if removing {
            // Before the job ends, so that its result is not recorded.
            tx.remove(key.to_vec())?;
            grades::discard_report(tx, old, rejudged.job)?;
            if rejudged.after.is_none() {
                cancel::cancel(tx, rejudged.job)?;
            }
        } else if is_superseded(tx, old, &rejudged)? {
            record.superseded += 1;
        } else {
            replace(tx, old, &rejudged)?;
        }
        record.behind = Some(old);
        from = key.to_vec();
        from.push(0);
    }
    write(tx, id, &record)?;
    Ok(Reply::RejudgingChanged)
}

fn write<S: Store>(
    tx: &mut Transaction<S>,
    id: RejudgingId,
    record: &Rejudging,
) -> Result<(), StoreError> {
    tx.events.push(Event::RejudgingChanged);
    tx.put(keys::rejudging(id), record)
}

/// Returns whether the result of a later job counts already. A job is judged by the version of the
/// problem at its creation, and IDs begin with that time.
fn is_superseded<S: Store>(
    tx: &Transaction<S>,
    old: JobId,
    rejudged: &RejudgedJob,
) -> Result<bool, StoreError> {
    if tx.counters.rules < RULES_KEEPING {
        return Ok(false);
    }
    if let Some(grade) = tx.view().stored_grade(old)? {
        return Ok(grade.job != old && grade.job > rejudged.job);
    }
    let counts = tx.view().job(old)?.and_then(|job| job.replaced_by);
    Ok(counts.is_some_and(|counts| counts.job > rejudged.job))
}

/// Makes the result of a new job count instead of that of the old one, unless Quorun itself ended the
/// new one.
fn replace<S: Store>(
    tx: &mut Transaction<S>,
    old: JobId,
    rejudged: &RejudgedJob,
) -> Result<(), StoreError> {
    let Some(result) = rejudged.after.filter(|result| has_score(result.verdict)) else {
        return Ok(());
    };
    grades::replace(tx, old, rejudged)?;

    let job = tx.view().job(old)?;
    let Some(mut job) = job.filter(|job| job.state == JobState::Finished) else {
        return Ok(());
    };
    let delivery = tx.view().delivery(old)?;
    let undelivered = delivery.is_some_and(|delivery| delivery.state == DeliveryState::Pending);
    expire::remove_finished(tx, &job)?;
    if job.replaced_by.is_none() {
        job.weight += stored_size::REPLACEMENT;
    }
    let new = rejudged.job;
    job.replaced_by = Some(Box::new(Replacement { job: new, result }));
    expire::add_finished(tx, &job, undelivered)?;
    tx.put(keys::job(old), &job)
}
