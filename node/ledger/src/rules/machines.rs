//! Where the runs of a session execute: all in its one machine, and without slots.
//!
//! A session is *live* on a node, or *parked*. Its *epoch* grows whenever it becomes live, and a run
//! has the epoch of its assignment. So a machine that was given up cannot change the session any more.
//!
//! Runs that no node can host *wait* in a queue for their needs. A batch reads only the first key of each
//! such queue, so they cost other jobs nothing.

use std::collections::BTreeSet;

use uuid::Uuid;

use crate::command::{Rejection, Reply};
use crate::job::{Job, JobId, JobResult, JobSpec, JobState, MACHINE, Outcome, Output, Verdict};
use crate::keys;
use crate::node::{Hosting, Node, NodeId};
use crate::session::{Live, Session};
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::versions::RULES_RECORDS;
use crate::view;

use super::{checkpoints, expire, jobs, nodes, usage};

/// Maximum number of queued runs that one batch looks at.
const PLACED_AT_ONCE: usize = 2000;
/// Time for which a run waits until a draining node has parked its session, in milliseconds.
const SAVED_WITHIN_MS: u64 = 30_000;
/// Part of its memory by which a node counts as less used for an image or an environment that it has,
/// in thousandths.
const CACHED_BONUS: u64 = 500;

/// Assigns the queued runs.
pub(super) fn place<S: Store>(
    tx: &mut Transaction<S>,
    eligible: &BTreeSet<NodeId>,
) -> Result<(), StoreError> {
    let mut from = keys::queued(MACHINE, 0);
    let (_, end) = keys::queue();
    let mut left = PLACED_AT_ONCE;
    while left > 0
        && let Some((key, value)) = tx.first(&from, &end)?
    {
        let (needs, _) = keys::parts_of_queued(&key).ok_or_else(|| view::malformed(&key))?;
        let Some(awaited) = needs.strip_prefix(MACHINE) else {
            break;
        };
        if !awaited.is_empty() && able(tx, eligible, awaited).next().is_none() {
            from = keys::after_language(needs);
            continue;
        }
        from = [&key[..], &[0]].concat();
        left -= 1;
        let id: JobId = view::decode(&key, &value)?;
        let job = tx.view().job(id)?.ok_or_else(|| expire::missing(id))?;
        let session = checkpoints::session_of(tx, &job)?;
        if let Some(session) = &session
            && job.in_machine().is_some_and(|run| !run.instant)
            && nodes::revoke_held(tx, session)?
        {
            // The revoked runs may be at the front of the queue now.
            from = keys::queued(MACHINE, 0);
            continue;
        }
        place_one(tx, job, session, eligible)?;
    }
    Ok(())
}

fn place_one<S: Store>(
    tx: &mut Transaction<S>,
    mut job: Job,
    session: Option<Session>,
    eligible: &BTreeSet<NodeId>,
) -> Result<(), StoreError> {
    let Some(mut session) = session else {
        let result = JobResult::internal_error("its session has expired");
        return jobs::finish(tx, job, result);
    };
    if job.in_machine().is_some_and(|run| run.instant) {
        let outcome = Outcome {
            exit_code: Some(0),
            message: None,
            ..Outcome::without_run(Verdict::Accepted, "")
        };
        let output = Output::default();
        job.started_ms = Some(tx.counters.time_ms);
        return jobs::finish(tx, job, JobResult { outcome, output });
    }
    let node = match home(tx, &session)? {
        Some(home) => Some(home),
        None if is_being_saved(tx, &session, &job) => return Ok(()),
        None => wake(tx, &mut session, &job, eligible)?,
    };
    let Some(node) = node else {
        return wait(tx, job);
    };
    if let Some(run) = job.run.as_mut().and_then(|run| run.machine.as_mut()) {
        run.epoch = session.epoch;
    }
    usage::start_meter(tx, node, &session)?;
    jobs::start(tx, job, node).map(drop)
}

/// Moves a run to the queue for its needs. It keeps its place among all jobs.
fn wait<S: Store>(tx: &mut Transaction<S>, mut job: Job) -> Result<(), StoreError> {
    let Some(order) = job.order.filter(|_| tx.counters.rules >= RULES_RECORDS) else {
        return Ok(());
    };
    tx.remove(tx.counters.queued(&job, order))?;
    if let Some(run) = job.run.as_mut().and_then(|run| run.machine.as_mut()) {
        run.waits = true;
    }
    tx.put(tx.counters.queued(&job, order), &job.id)?;
    tx.put(keys::job(job.id), &job)
}

/// Returns the nodes that can take a session with these needs.
fn able<'a, S>(
    tx: &'a Transaction<S>,
    eligible: &'a BTreeSet<NodeId>,
    needs: &'a str,
) -> impl Iterator<Item = &'a Node> {
    tx.nodes.values().filter(move |node| {
        eligible.contains(&node.id) && !node.lost && !node.draining && node.can_run(needs)
    })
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

/// Returns whether a run waits for the last checkpoint of its session on a draining node. That node may
/// have no machine, so the wait has an end.
fn is_being_saved<S>(tx: &Transaction<S>, session: &Session, job: &Job) -> bool {
    let node = session.live.and_then(|live| tx.nodes.get(&live.node));
    tx.counters.rules >= RULES_RECORDS
        && node.is_some_and(|node| session.is_live_on(node))
        && tx.counters.steady_ms() < job.since_ms().saturating_add(SAVED_WITHIN_MS)
}

/// Makes a session live on a node that is large enough, and has given the least parts of its memory and
/// its processors to sessions.
fn wake<S: Store>(
    tx: &mut Transaction<S>,
    session: &mut Session,
    job: &Job,
    eligible: &BTreeSet<NodeId>,
) -> Result<Option<NodeId>, StoreError> {
    let needs = job.needs_of_language();
    // Nodes can have different builds of an image that the client has chosen.
    let build = match &session.settings.image {
        Some(_) if tx.counters.rules >= RULES_RECORDS => tx.view().checkpoint(session.id)?,
        _ => None,
    };
    let build = build.map(|saved| saved.image).filter(|id| !id.is_empty());
    let wanted = [
        &session.settings.image,
        &session.settings.environment,
        &build,
    ]
    .map(|name| name.as_deref().map(Hosting::key));
    let memory_mb = tx
        .view()
        .spec(job.id)?
        .map_or(0, |spec: JobSpec| spec.limits.memory_kb >> 10)
        .max(1);
    let millicpus = u64::from(session.settings.limits.millicpus.unwrap_or(0));
    // A node that has made no offer yet counts like the largest.
    let largest = |offered: fn(&Hosting) -> u64| {
        let offers = tx.nodes.values().map(|node| offered(&node.hosting));
        offers.fold(1, u64::max)
    };
    let most_mb = largest(|hosting| hosting.memory_mb);
    let most_millicpus = largest(|hosting| hosting.millicpus);
    let part = |reserved: u64, offered: u64, most: u64| {
        reserved.saturating_mul(1000) / if offered == 0 { most } else { offered }
    };
    let order = |node: &&Node| {
        let hosting = &node.hosting;
        let missing = wanted
            .iter()
            .flatten()
            .filter(|key| !hosting.cached.contains(key))
            .count() as u64;
        let used = part(hosting.reserved_mb, hosting.memory_mb, most_mb)
            + part(
                hosting.reserved_millicpus,
                hosting.millicpus,
                most_millicpus,
            )
            + missing * CACHED_BONUS;
        let lacks = |offered: u64, needed: u64| (1..needed).contains(&offered);
        let is_too_small =
            lacks(hosting.memory_mb, memory_mb) || lacks(hosting.millicpus, millicpus);
        (
            is_too_small && tx.counters.rules >= RULES_RECORDS,
            job.declined_by.contains(&node.id),
            job.failed_on.contains(&node.id),
            session.failed_on.contains(&node.id),
            used,
            node.id <= tx.counters.turn,
            node.id,
        )
    };
    let best = able(tx, eligible, &needs).min_by_key(order);
    let Some(node) = best.map(|node| node.id) else {
        return Ok(None);
    };
    checkpoints::park(tx, session)?;
    if let Some(record) = tx.node_mut(node) {
        record.hosting.reserved_mb += memory_mb;
        record.hosting.reserved_millicpus += millicpus;
        session.live = Some(Live {
            node,
            generation: record.hosting.generation,
            memory_mb,
            millicpus,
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
    millicpus: u64,
    cached: BTreeSet<u32>,
) -> Reply {
    let Some(record) = tx.node_mut(node) else {
        return Reply::Rejected(Rejection::UnknownNode);
    };
    record.hosting.memory_mb = memory_mb;
    record.hosting.millicpus = millicpus;
    record.hosting.cached = cached;
    Reply::Node { requeued: 0 }
}
