//! Runs of sessions: which one is the last, how many sessions and bytes an owner has, and where a run
//! goes.

use bytes::Bytes;

use crate::job::{Job, JobState, Output};
use crate::keys;
use crate::node::{Node, NodeId};
use crate::session::{InSession, RUNS_PER_SLOT, Run};
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::view::KeyRecord;

use super::{expire, files};

/// Age from which an attempt holds up the runs behind it, in milliseconds.
const HELD_UP_MS: u64 = 500;

/// Reason for a result that was dropped. It is part of the ledger, so all versions must use the same
/// text.
const OVER_QUOTA: &str = "the files and sessions of the owner are over their quota, so neither the \
                          output nor the state of this run was kept";

/// Makes a new job the last run of its session.
pub(super) fn accepted<S: Store>(
    tx: &mut Transaction<S>,
    job: &mut Job,
    session: &InSession,
) -> Result<(), StoreError> {
    let owner = job.owner.as_deref();
    if let Some(key) = &session.key {
        let record = KeyRecord {
            job: job.id,
            fingerprint: key.fingerprint,
        };
        tx.put(keys::idempotency(owner, &key.key), &record)?;
    }
    job.run = Some(Box::new(Run {
        interpreter: session.interpreter,
        key: session.key.as_ref().map(|key| key.key.clone()),
        last: true,
        max_bytes: session.max_bytes,
    }));
    if let Some(after) = session.after
        && let Some(mut before) = tx.view().job(after)?
        && before.is_last_run()
    {
        uncount_bytes(tx, &before)?;
        if let Some(run) = &mut before.run {
            run.last = false;
        }
        if before.state == JobState::Finished {
            expire::add_finished(tx, &before, false)?;
        }
        return tx.put(keys::job(after), &before);
    }
    count(tx, owner, 1)
}

/// Reverts [`accepted`] for a job that is removed.
pub(super) fn removed<S: Store>(tx: &mut Transaction<S>, job: &Job) -> Result<(), StoreError> {
    let Some(run) = &job.run else { return Ok(()) };
    let owner = job.owner.as_deref();
    if let Some(key) = &run.key {
        tx.remove(keys::idempotency(owner, key))?;
    }
    if run.last {
        count(tx, owner, -1)?;
    }
    files::release_for_job(tx, job)
}

/// Adds a last run that has finished to the bytes of its owner.
pub(super) fn count_bytes<S: Store>(tx: &mut Transaction<S>, job: &Job) -> Result<(), StoreError> {
    change_bytes(tx, job, |bytes, run| bytes + run)
}

/// Reverts [`count_bytes`].
pub(super) fn uncount_bytes<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
) -> Result<(), StoreError> {
    change_bytes(tx, job, |bytes, run| bytes - run)
}

fn change_bytes<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
    change: fn(u64, u64) -> u64,
) -> Result<(), StoreError> {
    let run = job.quota_bytes();
    if run == 0 {
        return Ok(());
    }
    tx.counters.session_bytes = change(tx.counters.session_bytes, run);
    let key = keys::session_bytes(job.owner.as_deref().unwrap_or_default());
    match change(tx.view().read(&key)?.unwrap_or_default(), run) {
        0 => tx.remove(key),
        bytes => tx.put(key, &bytes),
    }
}

/// Drops the output and the state of a run whose owner has exceeded the quota since it was submitted.
/// Nodes reject further runs then, but many runs can be under way at once.
pub(super) fn limit_output<S: Store>(
    tx: &Transaction<S>,
    job: &Job,
    output: &mut Output,
) -> Result<(), StoreError> {
    let Some(max_bytes) = job.run.as_ref().and_then(|run| run.max_bytes) else {
        return Ok(());
    };
    let owner = job.owner.as_deref().unwrap_or_default();
    if tx.view().bytes_of(owner)? <= max_bytes {
        return Ok(());
    }
    output.stdout_truncated |= !std::mem::take(&mut output.stdout).is_empty();
    output.stderr_truncated |= !std::mem::take(&mut output.stderr).is_empty();
    output.order.clear();
    for file in &mut output.files {
        file.content = Bytes::new();
        file.truncated = true;
        file.stored = None;
        file.not_stored = Some(OVER_QUOTA.to_owned());
    }
    Ok(())
}

fn count<S: Store>(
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
/// runs left every busy node, each move would cause more of them. A run therefore waits on its node,
/// unless that is held up, the run loses no variables, and no other job needs the free slot.
pub(super) fn home<S: Store>(tx: &Transaction<S>, job: &Job) -> Result<Option<NodeId>, StoreError> {
    let Some(interpreter) = job.run.as_ref().and_then(|run| run.interpreter) else {
        return Ok(None);
    };
    let node = tx.nodes.get(&interpreter.node);
    let Some(node) = node.filter(|node| job.used_attempts() == 0 && !node.lost && !node.draining)
    else {
        return Ok(None);
    };
    let leaves = !interpreter.unsaved && tx.counters.queued == 1 && is_held_up(tx, node)?;
    Ok((!leaves).then_some(node.id))
}

/// Returns whether a node has had all its places for runs taken by the same attempts for some time.
fn is_held_up<S: Store>(tx: &Transaction<S>, node: &Node) -> Result<bool, StoreError> {
    let places = node.slots.saturating_mul(RUNS_PER_SLOT);
    if node.busy < places {
        return Ok(false);
    }
    let since = tx.counters.time_ms.saturating_sub(HELD_UP_MS);
    for (job, _) in tx
        .view()
        .attempts(node.id)?
        .into_iter()
        .take(places as usize)
    {
        if tx.view().job(job)?.and_then(|job| job.started_ms) > Some(since) {
            return Ok(false);
        }
    }
    Ok(true)
}
