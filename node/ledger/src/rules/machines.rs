//! Where the runs of a session execute: all in its one machine, and without slots.
//!
//! A session is *live* on a node, or *parked*. Its *epoch* grows whenever it becomes live, and a run
//! has the epoch of its assignment. So a machine that was given up cannot change the session any more.

use std::collections::BTreeSet;

use uuid::Uuid;

use crate::command::{Rejection, Reply};
use crate::job::{Job, JobId, JobResult, JobSpec, JobState, MACHINE, Outcome, Output, Verdict};
use crate::keys;
use crate::node::{Hosting, Node, NodeId};
use crate::session::{Live, Session};
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::view;

use super::{checkpoints, expire, jobs};

/// Maximum number of queued runs that one batch looks at.
const PLACED_AT_ONCE: usize = 2000;
/// Part of its memory by which a node counts as less used for an image or an environment that it has,
/// in thousandths.
const CACHED_BONUS: u64 = 500;

/// Assigns the queued runs.
pub(super) fn place<S: Store>(
    tx: &mut Transaction<S>,
    eligible: &BTreeSet<NodeId>,
) -> Result<(), StoreError> {
    let (mut from, to) = (keys::queued(MACHINE, 0), keys::after_language(MACHINE));
    for _ in 0..PLACED_AT_ONCE {
        let Some((key, value)) = tx.first(&from, &to)? else {
            break;
        };
        from = [&key[..], &[0]].concat();
        let id: JobId = view::decode(&key, &value)?;
        let mut job = tx.view().job(id)?.ok_or_else(|| expire::missing(id))?;
        let Some(mut session) = checkpoints::session_of(tx, &job)? else {
            jobs::finish(
                tx,
                job,
                JobResult::internal_error("its session has expired"),
            )?;
            continue;
        };
        if job.in_machine().is_some_and(|run| run.instant) {
            let outcome = Outcome {
                exit_code: Some(0),
                message: None,
                ..Outcome::without_run(Verdict::Accepted, "")
            };
            job.started_ms = Some(tx.counters.time_ms);
            jobs::finish(
                tx,
                job,
                JobResult {
                    outcome,
                    output: Output::default(),
                },
            )?;
            continue;
        }
        let node = match home(tx, &session)? {
            Some(home) => Some(home),
            None => wake(tx, &mut session, &job, eligible)?,
        };
        let Some(node) = node else { continue };
        if let Some(run) = job.run.as_mut().and_then(|run| run.machine.as_mut()) {
            run.epoch = session.epoch;
        }
        jobs::start(tx, job, node)?;
    }
    Ok(())
}

/// Returns the node on which a session stays. It leaves a draining node when nothing runs there.
fn home<S: Store>(tx: &Transaction<S>, session: &Session) -> Result<Option<NodeId>, StoreError> {
    let node = session.live.and_then(|live| tx.nodes.get(&live.node));
    let Some(node) = node.filter(|node| session.is_live_on(node)) else {
        return Ok(None);
    };
    let mut stays = !node.draining;
    for job in session.active.keys() {
        stays = stays
            || tx
                .view()
                .job(*job)?
                .is_some_and(|job| job.state == JobState::Running);
    }
    Ok(stays.then_some(node.id))
}

/// Makes a session live on the node with the least part of its memory given to sessions.
fn wake<S: Store>(
    tx: &mut Transaction<S>,
    session: &mut Session,
    job: &Job,
    eligible: &BTreeSet<NodeId>,
) -> Result<Option<NodeId>, StoreError> {
    let needs = job.needs_of_language();
    let wanted = [&session.settings.image, &session.settings.environment]
        .map(|name| name.as_deref().map(Hosting::key));
    let able = tx.nodes.values().filter(|node| {
        eligible.contains(&node.id) && !node.lost && !node.draining && node.can_run(&needs)
    });
    // A node makes its offer only after its first session. Until then it counts like the largest.
    let offers = tx.nodes.values().map(|node| node.hosting.memory_mb);
    let largest = offers.fold(1, u64::max);
    let order = |node: &&Node| {
        let Hosting {
            reserved_mb,
            memory_mb,
            cached,
            ..
        } = &node.hosting;
        let missing = wanted
            .iter()
            .flatten()
            .filter(|key| !cached.contains(key))
            .count() as u64;
        let memory_mb = if *memory_mb == 0 { largest } else { *memory_mb };
        let used = reserved_mb.saturating_mul(1000) / memory_mb + missing * CACHED_BONUS;
        (
            session.failed_on.contains(&node.id),
            used,
            node.id <= tx.counters.turn,
            node.id,
        )
    };
    let Some(node) = able.min_by_key(order).map(|node| node.id) else {
        return Ok(None);
    };
    checkpoints::park(tx, session);
    let memory_mb = tx
        .view()
        .spec(job.id)?
        .map_or(0, |spec: JobSpec| spec.limits.memory_kb >> 10)
        .max(1);
    if let Some(record) = tx.node_mut(node) {
        record.hosting.reserved_mb += memory_mb;
        session.live = Some(Live {
            node,
            generation: record.hosting.generation,
            memory_mb,
        });
    }
    session.epoch += 1;
    tx.put(keys::session(session.id), &*session)?;
    Ok(Some(node))
}

/// Parks all sessions of a cluster whose nodes are forgotten. New nodes can get the same IDs.
pub(super) fn park_all<S: Store>(tx: &mut Transaction<S>) -> Result<(), StoreError> {
    let (mut from, to) = (keys::session(Uuid::nil()), keys::session(Uuid::max()));
    while let Some((key, value)) = tx.first(&from, &to)? {
        from = [&key[..], &[0]].concat();
        let mut session: Session = view::decode(&key, &value)?;
        if session.live.take().is_some() || !session.failed_on.is_empty() {
            session.failed_on.clear();
            tx.put(keys::session(session.id), &session)?;
        }
    }
    Ok(())
}

/// Records what a node offers to sessions.
pub(super) fn offer<S: Store>(
    tx: &mut Transaction<S>,
    node: NodeId,
    memory_mb: u64,
    cached: BTreeSet<u32>,
) -> Reply {
    let Some(record) = tx.node_mut(node) else {
        return Reply::Rejected(Rejection::UnknownNode);
    };
    (record.hosting.memory_mb, record.hosting.cached) = (memory_mb, cached);
    Reply::Node { requeued: 0 }
}
