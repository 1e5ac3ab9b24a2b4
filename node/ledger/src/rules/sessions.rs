//! Runs of sessions: which one is the last, how many sessions an owner has, and where a run goes.

use crate::job::{Job, JobState};
use crate::keys;
use crate::node::{Node, NodeId};
use crate::session::{InSession, RUNS_PER_SLOT, Run};
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::view::KeyRecord;

use super::{expire, files};

/// Age from which an attempt holds up the runs behind it, in milliseconds.
const HELD_UP_MS: u64 = 500;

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
    }));
    if let Some(after) = session.after
        && let Some(mut before) = tx.view().job(after)?
        && let Some(run) = before.run.as_mut().filter(|run| run.last)
    {
        run.last = false;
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
