//! Runs of sessions: which job may follow in a session, what it counts towards, and where it goes.
//! The rules of jobs call these functions for every job.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorun_model::file::FileHash;
use quorun_model::job::action::{Repeat, RunSpec};
use quorun_model::job::{Job, JobId, JobSpec, JobState, Output};
use quorun_model::{NodeId, RULES_RECORDS};

use super::{chains, checkpoints, history};
use crate::command::Rejection;
use crate::keys;
use crate::node::Node;
use crate::rules::retention::expire;
use crate::rules::{files, sessions};
use crate::session::{ContainerRun, InSession, MAX_ACTIVE, RUNS_PER_SLOT, Run};
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

/// Age from which an attempt holds up the runs behind it, in milliseconds.
const HELD_UP_MS: u64 = 500;

/// Reason for a result that was dropped. It is part of the ledger, so all versions must use the
/// same text.
const OVER_QUOTA: &str = "the files and sessions of the owner are over their quota, so neither the \
                          output nor the state of this run was kept";

/// Returns why a new job cannot be the next run of its session, or `None` if it can or is no run.
pub(crate) fn refuses<S: Store>(
    tx: &Transaction<S>,
    id: JobId,
    spec: &JobSpec,
) -> Result<Option<Rejection>, StoreError> {
    let Some(session) = &spec.session else {
        return Ok(None);
    };

    let mut previous_id = session.after;
    if let Some(run) = &session.container
        && let Some(recorded) = session.recorded
    {
        let record = tx.view().session(session.id)?;
        let has_place = match &record {
            Some(record) => {
                let is_in_order = !run.ordered || record.last_ordered == session.after;
                record.active.len() < MAX_ACTIVE && is_in_order
            }
            None => recorded.id.number == 0,
        };
        if !has_place {
            return Ok(Some(Rejection::no_place_in_session(id)));
        }
        if let Some(from) = &run.from
            && !checkpoints::is_stored(tx, spec.owner_name(), from)?
        {
            return Ok(Some(Rejection::UnknownFile));
        }
        // A run in a container follows whichever run the ledger has accepted last.
        previous_id = record.map(|record| record.last_job);
    }

    let previous = match previous_id {
        Some(previous_id) => match tx.view().job(previous_id)? {
            Some(previous) if previous.is_last_run() => Some(previous),
            // The session has been removed, or has continued with another run.
            _ => return Ok(Some(Rejection::no_place_in_session(previous_id))),
        },
        None => None,
    };

    let owner = spec.owner_name();
    let Some(recorded) = session.recorded else {
        return chains::refuses(tx, id, owner, session);
    };
    match previous {
        // The new run takes the place of the last one in the quota.
        Some(previous) => {
            sessions::over_quota(tx, owner, previous.quota_bytes(), recorded.max_bytes)
        }
        None => Ok(None),
    }
}

/// Makes a new job the last run of its session.
pub(crate) fn accepted<S: Store>(
    tx: &mut Transaction<S>,
    job: &mut Job,
    session: &InSession,
    spec: Option<&RunSpec>,
) -> Result<(), StoreError> {
    let mut previous_id = session.after;
    let mut recorded = session.recorded;
    // The ledger numbers the runs in a container, because several can be submitted at once.
    if session.container.is_some()
        && let Some(recorded) = &mut recorded
        && let Some(record) = tx.view().session(session.id)?
    {
        previous_id = Some(record.last_job);
        recorded.id.number = record.last_run + 1;
    }

    job.run = Some(Box::new(Run {
        interpreter: session.interpreter,
        key: session.key.as_ref().map(|key| key.key.clone()),
        last: true,
        checkpoint_dropped: false,
        recorded,
        container: session.container.as_ref().map(|run| ContainerRun {
            epoch: 0,
            instant: run.instant,
            repeats: spec.is_some_and(|spec| spec.repeat == Repeat::Always),
            waits: false,
        }),
        provider: spec.map(|spec| spec.provider.language.clone()),
    }));
    match recorded {
        Some(recorded) => sessions::append(tx, job, recorded.id, session.container.as_ref())?,
        None => chains::append(tx, job, session)?,
    }

    if let Some(previous_id) = previous_id
        && let Some(mut previous) = tx.view().job(previous_id)?
        && previous.is_last_run()
    {
        uncount_bytes(tx, &previous)?;
        if let Some(run) = &mut previous.run {
            run.last = false;
        }
        if previous.state == JobState::Finished {
            expire::add_finished(tx, &previous, false)?;
        }
        return tx.put(keys::job(previous_id), &previous);
    }

    // The job takes the place of no other run, so the owner has one more session.
    count(tx, job.owner.as_deref(), 1)
}

/// Reverts [`accepted`] for a job that is removed. A session ends with its last run.
pub(crate) fn removed<S: Store>(tx: &mut Transaction<S>, job: &Job) -> Result<(), StoreError> {
    let Some(run) = &job.run else { return Ok(()) };
    let owner = job.owner.as_deref();
    if let Some(key) = &run.key {
        tx.remove(keys::idempotency(owner, key))?;
    }
    if let Some(recorded) = run.recorded {
        tx.remove(keys::run(recorded.id))?;
        if run.last {
            sessions::forget(tx, recorded.id.session)?;
        }
    }
    if run.last {
        count(tx, owner, -1)?;
    }
    files::release_for_job(tx, job)
}

/// Returns the stored files that go with a purged run: its outputs and its checkpoint, and with the
/// last run also the checkpoint of its session.
pub(crate) fn files_left_by<S: Store>(
    tx: &Transaction<S>,
    job: &Job,
) -> Result<BTreeSet<FileHash>, StoreError> {
    if tx.counters.rules < RULES_RECORDS {
        return Ok(BTreeSet::new());
    }
    let Some(run) = job.run_id() else {
        return Ok(BTreeSet::new());
    };

    let output = tx.view().output(job.id)?.unwrap_or_default();
    let run_checkpoint = output.saved.map(|saved| saved.checkpoint);
    let session_checkpoint = if job.is_last_run() {
        tx.view().checkpoint(run.session)?
    } else {
        None
    };

    let checkpoints = run_checkpoint.iter().chain(&session_checkpoint);
    let segments = checkpoints.flat_map(|checkpoint| checkpoint.stored_files());
    let outputs = output.files.iter().filter_map(|file| file.stored);
    Ok(segments.map(|stored| stored.hash).chain(outputs).collect())
}

/// Adds a last run that has finished to the bytes of its owner.
pub(crate) fn count_bytes<S: Store>(tx: &mut Transaction<S>, job: &Job) -> Result<(), StoreError> {
    sessions::change_bytes(tx, job.owner.as_deref(), 0, job.quota_bytes())
}

/// Reverts [`count_bytes`].
pub(crate) fn uncount_bytes<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
) -> Result<(), StoreError> {
    sessions::change_bytes(tx, job.owner.as_deref(), job.quota_bytes(), 0)
}

/// Drops the output and the state of a run whose owner has exceeded the quota since it was
/// submitted. Further runs are refused then, but many runs can be under way at once.
pub(crate) fn limit_output<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
    output: &mut Output,
) -> Result<(), StoreError> {
    let Some(recorded) = job.run.as_ref().and_then(|run| run.recorded) else {
        return Ok(());
    };

    let owner = job.owner.as_deref().unwrap_or_default();
    history::make_room_for_result(tx, job, output, recorded.max_bytes)?;
    if tx.view().bytes_of(owner)? <= recorded.max_bytes {
        return Ok(());
    }

    output.stdout_truncated |= !std::mem::take(&mut output.stdout).is_empty();
    output.stderr_truncated |= !std::mem::take(&mut output.stderr).is_empty();
    output.order.clear();
    if let Some(saved) = &mut output.saved {
        saved.failure = Some(OVER_QUOTA.to_owned());
    }
    for file in &mut output.files {
        file.content = Bytes::new();
        file.truncated = true;
        file.stored = None;
        file.not_stored = Some(OVER_QUOTA.to_owned());
    }
    Ok(())
}

/// Changes the number of an owner's sessions.
pub(crate) fn count<S: Store>(
    tx: &mut Transaction<S>,
    owner: Option<&str>,
    change: i64,
) -> Result<(), StoreError> {
    match tx.view().sessions(owner)?.saturating_add_signed(change) {
        0 => tx.remove(keys::sessions(owner)),
        sessions => tx.put(keys::sessions(owner), &sessions),
    }
}

/// Returns the node of the interpreter that waits for a job, if the job should go there.
///
/// Elsewhere a run needs a new sandbox and its saved state, which takes as long as ten runs. If
/// runs left every busy node, each move would cause more of them. A run therefore waits on its
/// node, unless that is held up, the run loses no variables, and no other job needs the free slot.
pub(crate) fn home<S: Store>(tx: &Transaction<S>, job: &Job) -> Result<Option<NodeId>, StoreError> {
    let Some(interpreter) = job.run.as_ref().and_then(|run| run.interpreter) else {
        return Ok(None);
    };
    let Some(node) = tx.nodes.get(&interpreter.node) else {
        return Ok(None);
    };
    if job.used_attempts() != 0 || node.lost || node.draining {
        return Ok(None);
    }

    let leaves = !interpreter.unsaved && tx.counters.queued == 1 && is_held_up(tx, node)?;
    Ok(if leaves { None } else { Some(node.id) })
}

/// Returns whether a node has had all its places for runs taken by the same attempts for some time.
fn is_held_up<S: Store>(tx: &Transaction<S>, node: &Node) -> Result<bool, StoreError> {
    let places = node.slots.saturating_mul(RUNS_PER_SLOT);
    if node.busy < places {
        return Ok(false);
    }

    let since = tx.counters.time_ms.saturating_sub(HELD_UP_MS);
    let attempts = tx.view().attempts(node.id)?;
    for (job, _) in attempts.into_iter().take(places as usize) {
        if tx.view().job(job)?.and_then(|job| job.started_ms) > Some(since) {
            return Ok(false);
        }
    }
    Ok(true)
}
