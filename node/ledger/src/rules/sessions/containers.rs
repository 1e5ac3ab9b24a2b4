//! Where the runs of a session execute: all in its one container, and without slots.
//!
//! A session is *live* on a node, or *parked*. Its *epoch* grows whenever it becomes live, and a run
//! has the epoch of its assignment. So a container that was given up cannot change the session any
//! more.
//!
//! Runs that no node can host *wait* in a queue for their needs. A batch reads only the first key
//! of each such queue, so they cost other jobs nothing.

use std::collections::BTreeSet;

use quorun_model::job::{
    CONTAINER, Job, JobId, JobResult, JobSpec, JobState, Outcome, Output, Verdict,
};
use quorun_model::{Capability, NodeId, RULES_RECORDS, RULES_SAFE_DEFAULTS};
use uuid::Uuid;

use super::checkpoints;
use crate::command::{Rejection, Reply};
use crate::node::{Hosting, Node};
use crate::rules::cluster::nodes;
use crate::rules::jobs::transitions;
use crate::rules::owners::usage;
use crate::rules::retention::expire;
use crate::session::{Live, Session};
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::{keys, view};

/// Maximum number of queued runs that one batch looks at.
const PLACED_AT_ONCE: usize = 2000;
/// Time for which a run waits until a draining node has parked its session, in milliseconds.
const SAVED_WITHIN_MS: u64 = 30_000;
/// Part of its memory by which a node counts as less used for an image or an environment that it
/// has, in thousandths.
const CACHED_BONUS: u64 = 500;
/// Like [`CACHED_BONUS`], for a node with a session to which the new one links. It outweighs all that
/// another node can have cached, but the clients of one server do not all follow it.
const LINKED_BONUS: u64 = 3000;

/// Assigns the queued runs.
pub(crate) fn place<S: Store>(
    tx: &mut Transaction<S>,
    eligible: &BTreeSet<NodeId>,
) -> Result<(), StoreError> {
    let mut from = keys::queued(CONTAINER, 0);
    let (_, end) = keys::queue();
    let mut left = PLACED_AT_ONCE;
    while left > 0
        && let Some((key, value)) = tx.first(&from, &end)?
    {
        let (needs, _) = keys::parts_of_queued(&key).ok_or_else(|| view::malformed(&key))?;
        let Some(awaited) = needs.strip_prefix(CONTAINER) else {
            break;
        };
        // If no node can take the first run of a waiting queue, none can take the others.
        if !awaited.is_empty() && able_nodes(tx, eligible, awaited).next().is_none() {
            from = keys::after_language(needs);
            continue;
        }
        from = successor_key(&key);
        left -= 1;

        let id: JobId = view::decode(&key, &value)?;
        let job = tx.view().job(id)?.ok_or_else(|| expire::missing(id))?;
        let session = checkpoints::session_of(tx, &job)?;
        if let Some(session) = &session
            && job.in_container().is_some_and(|run| !run.instant)
            && nodes::revoke_held(tx, session)?
        {
            // The revoked runs may be at the front of the queue now.
            from = keys::queued(CONTAINER, 0);
            continue;
        }
        place_one(tx, job, session, eligible)?;
    }
    Ok(())
}

/// Returns the first key that is greater than `key`.
fn successor_key(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// Starts a run on the node of its session, unless it must wait or needs no container.
fn place_one<S: Store>(
    tx: &mut Transaction<S>,
    mut job: Job,
    session: Option<Session>,
    eligible: &BTreeSet<NodeId>,
) -> Result<(), StoreError> {
    let Some(mut session) = session else {
        let result = JobResult::internal_error("its session has expired");
        return transitions::finish(tx, job, result);
    };
    if job.in_container().is_some_and(|run| run.instant) {
        return finish_instant_run(tx, job);
    }

    let node = match home_node(tx, &session)? {
        Some(home) => Some(home),
        None if is_being_saved(tx, &session, &job) => return Ok(()),
        None => wake_session(tx, &mut session, &job, eligible)?,
    };
    let Some(node) = node else {
        return move_to_waiting_queue(tx, job);
    };

    if let Some(run) = job.run.as_mut().and_then(|run| run.container.as_mut()) {
        run.epoch = session.epoch;
    }
    usage::start_meter(tx, node, &session)?;
    transitions::start(tx, job, node).map(drop)
}

/// Finishes a run that has nothing to do in a container.
fn finish_instant_run<S: Store>(tx: &mut Transaction<S>, mut job: Job) -> Result<(), StoreError> {
    let outcome = Outcome {
        exit_code: Some(0),
        message: None,
        ..Outcome::without_run(Verdict::Accepted, "")
    };
    let output = Output::default();
    job.started_ms = Some(tx.counters.time_ms);
    transitions::finish(tx, job, JobResult { outcome, output })
}

/// Moves a run to the queue for its needs. It keeps its place among all jobs.
fn move_to_waiting_queue<S: Store>(
    tx: &mut Transaction<S>,
    mut job: Job,
) -> Result<(), StoreError> {
    if tx.counters.rules < RULES_RECORDS {
        return Ok(());
    }
    let Some(order) = job.order else {
        return Ok(());
    };

    tx.remove(tx.counters.queued(&job, order))?;
    if let Some(run) = job.run.as_mut().and_then(|run| run.container.as_mut()) {
        run.waits = true;
    }
    tx.put(tx.counters.queued(&job, order), &job.id)?;
    tx.put(keys::job(job.id), &job)
}

/// Returns the nodes that can take a session with these needs.
fn able_nodes<'a, S>(
    tx: &'a Transaction<S>,
    eligible: &'a BTreeSet<NodeId>,
    needs: &'a str,
) -> impl Iterator<Item = &'a Node> {
    tx.nodes.values().filter(move |node| {
        eligible.contains(&node.id) && !node.lost && !node.draining && node.can_run(needs)
    })
}

/// Returns the node on which a session stays. It leaves a draining node when nothing runs there.
fn home_node<S: Store>(
    tx: &Transaction<S>,
    session: &Session,
) -> Result<Option<NodeId>, StoreError> {
    let node = session.live.and_then(|live| tx.nodes.get(&live.node));
    let Some(node) = node.filter(|node| session.is_live_on(node)) else {
        return Ok(None);
    };
    if !node.draining {
        return Ok(Some(node.id));
    }

    for id in session.active.keys() {
        let job = tx.view().job(*id)?;
        if job.is_some_and(|job| job.state == JobState::Running) {
            return Ok(Some(node.id));
        }
    }
    Ok(None)
}

/// Returns whether a run waits for the last checkpoint of its session on a draining node. That node
/// may have no container, so the wait has an end.
fn is_being_saved<S>(tx: &Transaction<S>, session: &Session, job: &Job) -> bool {
    let node = session.live.and_then(|live| tx.nodes.get(&live.node));
    tx.counters.rules >= RULES_RECORDS
        && node.is_some_and(|node| session.is_live_on(node))
        && tx.counters.steady_ms() < job.since_ms().saturating_add(SAVED_WITHIN_MS)
}

/// What a session asks of its node.
struct Demand {
    memory_mb: u64,
    millicpus: u64,
    /// Keys of its image, its environment and the build of its image, which a node may have cached.
    cache_keys: Vec<u32>,
    /// Nodes of the live sessions to which it links.
    linked_nodes: BTreeSet<NodeId>,
}

/// Suitability of a node for a session. The fields are compared in their order, and less is better.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    lacks_links: bool,
    is_too_small: bool,
    has_declined_run: bool,
    has_failed_run: bool,
    has_failed_session: bool,
    /// Clients expect ports without asking for them.
    lacks_loopback: bool,
    /// Reserved parts of its memory and its processors, in thousandths, plus [`CACHED_BONUS`] for
    /// each key that it has not cached, and [`LINKED_BONUS`] if it has no linked session.
    load: u64,
    /// Equal nodes take turns.
    has_had_turn: bool,
    id: NodeId,
}

/// Makes a session live on the node that suits it best. Returns `None` if no node can take it.
fn wake_session<S: Store>(
    tx: &mut Transaction<S>,
    session: &mut Session,
    job: &Job,
    eligible: &BTreeSet<NodeId>,
) -> Result<Option<NodeId>, StoreError> {
    let demand = read_demand(tx, session, job)?;
    let Some(node) = choose_node(tx, session, job, &demand, eligible) else {
        return Ok(None);
    };

    // The session may still have a reservation on the node that it leaves.
    checkpoints::park(tx, session)?;
    if let Some(record) = tx.node_mut(node) {
        record.hosting.reserved_mb += demand.memory_mb;
        record.hosting.reserved_millicpus += demand.millicpus;
        session.live = Some(Live {
            node,
            generation: record.hosting.generation,
            memory_mb: demand.memory_mb,
            millicpus: demand.millicpus,
        });
    }

    session.epoch += 1;
    tx.put(keys::session(session.id), &*session)?;
    Ok(Some(node))
}

fn read_demand<S: Store>(
    tx: &Transaction<S>,
    session: &Session,
    job: &Job,
) -> Result<Demand, StoreError> {
    let settings = &session.settings;

    // Nodes can have different builds of an image that the client has chosen.
    let checkpoint = if settings.image.is_some() && tx.counters.rules >= RULES_RECORDS {
        tx.view().checkpoint(session.id)?
    } else {
        None
    };
    let build = checkpoint
        .map(|saved| saved.image)
        .filter(|id| !id.is_empty());
    let names = settings
        .image
        .iter()
        .chain(&settings.environment)
        .chain(&build);

    let mut linked_nodes = BTreeSet::new();
    for id in settings.links.values().filter(|id| **id != session.id) {
        if let Some(linked) = tx.view().session(*id)? {
            let node = linked.live.and_then(|live| tx.nodes.get(&live.node));
            let home = node.filter(|node| linked.is_live_on(node));
            linked_nodes.extend(home.map(|node| node.id));
        }
    }

    let millicpus = if tx.counters.rules >= RULES_SAFE_DEFAULTS {
        settings.limits.given_millicpus()
    } else {
        settings.limits.millicpus.unwrap_or(0)
    };
    let spec: Option<JobSpec> = tx.view().spec(job.id)?;
    Ok(Demand {
        memory_mb: spec.map_or(0, |spec| spec.limits.memory_kb >> 10).max(1),
        millicpus: millicpus.into(),
        cache_keys: names.map(|name| Hosting::key(name)).collect(),
        linked_nodes,
    })
}

/// Prefers a node that is large enough, has a loopback, and has given the least parts of its memory and
/// its processors to sessions.
fn choose_node<S>(
    tx: &Transaction<S>,
    session: &Session,
    job: &Job,
    demand: &Demand,
    eligible: &BTreeSet<NodeId>,
) -> Option<NodeId> {
    let offers = || tx.nodes.values().map(|node| &node.hosting);
    let largest_mb = offers().map(|offer| offer.memory_mb).fold(1, u64::max);
    let largest_millicpus = offers().map(|offer| offer.millicpus).fold(1, u64::max);

    let rank_node = |node: &Node| {
        let hosting = &node.hosting;
        let is_too_small = falls_short(hosting.memory_mb, demand.memory_mb)
            || falls_short(hosting.millicpus, demand.millicpus);
        let memory_part = reserved_part(hosting.reserved_mb, hosting.memory_mb, largest_mb);
        let processor_part = reserved_part(
            hosting.reserved_millicpus,
            hosting.millicpus,
            largest_millicpus,
        );
        let uncached = demand
            .cache_keys
            .iter()
            .filter(|key| !hosting.cached.contains(key));
        let mut load = memory_part + processor_part + uncached.count() as u64 * CACHED_BONUS;
        if !demand.linked_nodes.contains(&node.id) {
            load += LINKED_BONUS;
        }

        Rank {
            lacks_links: !session.settings.links.is_empty() && !node.has(Capability::Links),
            is_too_small: is_too_small && tx.counters.rules >= RULES_RECORDS,
            has_declined_run: job.declined_by.contains(&node.id),
            has_failed_run: job.failed_on.contains(&node.id),
            has_failed_session: session.failed_on.contains(&node.id),
            lacks_loopback: tx.counters.rules >= RULES_SAFE_DEFAULTS
                && !node.has(Capability::Loopback),
            load,
            has_had_turn: node.id <= tx.counters.turn,
            id: node.id,
        }
    };

    let needs = job.needs_of_language();
    let best = able_nodes(tx, eligible, &needs).map(rank_node).min();
    best.map(|rank| rank.id)
}

/// Returns whether a node has made an offer, and that is less than a session needs.
const fn falls_short(offered: u64, needed: u64) -> bool {
    offered != 0 && offered < needed
}

/// Returns the reserved part of an offer, in thousandths. A node that has made no offer yet counts
/// like the largest.
const fn reserved_part(reserved: u64, offered: u64, largest_offer: u64) -> u64 {
    let capacity = if offered == 0 { largest_offer } else { offered };
    reserved.saturating_mul(1000) / capacity
}

/// Parks all sessions of a cluster whose nodes are forgotten. New nodes can get the same IDs.
pub(crate) fn park_all<S: Store>(tx: &mut Transaction<S>) -> Result<(), StoreError> {
    let mut from = keys::session(Uuid::nil());
    let to = keys::session(Uuid::max());
    while let Some((key, value)) = tx.first(&from, &to)? {
        from = successor_key(&key);
        let mut session: Session = view::decode(&key, &value)?;
        if session.live.take().is_some() || !session.failed_on.is_empty() {
            session.failed_on.clear();
            tx.put(keys::session(session.id), &session)?;
        }
    }
    Ok(())
}

/// Records what a node offers to sessions.
pub(crate) fn offer<S: Store>(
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
