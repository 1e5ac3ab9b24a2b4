//! Runs of sessions: which one is the last, how many sessions an owner has, and where a run goes.

use crate::job::{Job, JobState};
use crate::keys;
use crate::node::NodeId;
use crate::session::{InSession, RUNS_PER_SLOT, Run};
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::view::KeyRecord;

use super::{expire, files};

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

/// Returns the node of the interpreter that waits for a job, if the job should go there. A run that
/// would lose variables elsewhere does so however busy the node is, and waits on it.
pub(super) fn home<S>(tx: &Transaction<S>, job: &Job) -> Option<NodeId> {
    let interpreter = job.run.as_ref()?.interpreter?;
    let node = tx.nodes.get(&interpreter.node)?;
    let fits = interpreter.unsaved || node.busy < node.slots.saturating_mul(RUNS_PER_SLOT);
    (job.attempt == 0 && fits && !node.lost && !node.draining).then_some(node.id)
}
