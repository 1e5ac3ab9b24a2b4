//! Nodes that announce themselves, are lost, drain, join or leave.

use std::collections::BTreeSet;

use quorun_model::NodeId;
use quorun_model::job::{Job, JobId, JobState};
use quorun_model::requirement::Labels;

use crate::command::{Rejection, Reply};
use crate::event::Event;
use crate::keys;
use crate::node::{Admission, Node};
use crate::rules::jobs::attempts::{self, Ending};
use crate::rules::jobs::transitions;
use crate::rules::owners::usage;
use crate::rules::sessions::checkpoints;
use crate::session::Session;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

const LOST: &str = "its node was lost";

/// A node's announcement. The fields are those of [`Command::NodeUp`](crate::Command::NodeUp).
pub(crate) struct Announcement {
    pub(crate) node: NodeId,
    pub(crate) incarnation: u64,
    pub(crate) http: String,
    pub(crate) slots: u32,
    pub(crate) languages: BTreeSet<String>,
    pub(crate) version: String,
    pub(crate) labels: Labels,
}

/// Registers a node that announces itself. A new incarnation has lost the attempts of the old one,
/// even if nobody noticed the restart. The same incarnation announces itself again after it was
/// wrongly declared lost. It then has only the sessions and runs that were held for it, and results
/// of its other attempts are fenced.
pub(crate) fn up<S: Store>(
    tx: &mut Transaction<S>,
    announcement: Announcement,
) -> Result<Reply, StoreError> {
    let id = announcement.node;
    if tx.view().is_removed(id)? {
        return Ok(Reply::Rejected(Rejection::NodeRemoved));
    }
    let mut requeued = 0;
    let mut draining = false;
    if let Some(known) = tx.nodes.get(&id) {
        if known.incarnation > announcement.incarnation {
            return Ok(Reply::Rejected(Rejection::StaleIncarnation {
                current: known.incarnation,
            }));
        }
        draining = known.draining && known.incarnation == announcement.incarnation;
        if known.incarnation < announcement.incarnation || known.lost && !known.hosting.held {
            requeued = requeue_all(tx, id, "its node restarted")?;
        }
    }
    let known = tx.nodes.get(&id);
    let (busy, storing) = known.map_or_else(Default::default, |n| (n.busy, n.storing.clone()));
    let mut hosting = known.map(|node| node.hosting.clone()).unwrap_or_default();
    hosting.held = false;
    tx.set_node(Node {
        hosting,
        id,
        incarnation: announcement.incarnation,
        http: announcement.http,
        // Attempts that hold a slot keep it, even if the node now has fewer.
        slots: announcement.slots.max(busy),
        busy,
        languages: announcement.languages,
        version: announcement.version,
        labels: announcement.labels,
        draining,
        lost: false,
        storing,
    });
    tx.events.push(Event::NodeChanged { node: id });
    Ok(Reply::Node { requeued })
}

/// Marks a node as lost, and returns its jobs to the queue. The incarnation protects a node that
/// has restarted in the meantime from a late declaration.
pub(crate) fn lost<S: Store>(
    tx: &mut Transaction<S>,
    id: NodeId,
    incarnation: u64,
) -> Result<Reply, StoreError> {
    match tx.nodes.get(&id) {
        None => return Ok(Reply::Rejected(Rejection::UnknownNode)),
        Some(known) if known.incarnation != incarnation => {
            return Ok(Reply::Rejected(Rejection::StaleIncarnation {
                current: known.incarnation,
            }));
        }
        Some(known) if known.lost && !known.hosting.held => return Ok(Reply::Node { requeued: 0 }),
        Some(_) => {}
    }
    usage::read_meters(tx, id)?;
    if let Some(node) = tx.node_mut(id) {
        node.lost = true;
        node.hosting.held = false;
    }
    let requeued = requeue_all(tx, id, LOST)?;
    tx.events.push(Event::NodeChanged { node: id });
    Ok(Reply::Node { requeued })
}

/// Marks a node as lost, but holds its sessions and the runs that would only fail without them.
pub(crate) fn silent<S: Store>(
    tx: &mut Transaction<S>,
    id: NodeId,
    incarnation: u64,
) -> Result<Reply, StoreError> {
    match tx.nodes.get(&id) {
        Some(known) if known.incarnation == incarnation && known.lost => {
            return Ok(Reply::Node { requeued: 0 });
        }
        Some(known) if known.incarnation == incarnation && known.hosting.reserved_mb > 0 => {}
        _ => return lost(tx, id, incarnation),
    }
    usage::read_meters(tx, id)?;
    if let Some(node) = tx.node_mut(id) {
        node.lost = true;
        node.hosting.held = true;
    }

    let mut requeued = 0;
    for (job, attempt) in tx.view().attempts(id)?.into_iter().rev() {
        if !is_held(tx, id, job)? {
            requeued += u32::from(revoke(tx, id, job, attempt, LOST)?);
        }
    }
    tx.events.push(Event::NodeChanged { node: id });
    Ok(Reply::Node { requeued })
}

/// Returns whether a job is a run that stays on a silent node. All runs of a session stay or move
/// together: they move if a client waits for one, or one can be repeated elsewhere.
fn is_held<S: Store>(tx: &Transaction<S>, node: NodeId, job: JobId) -> Result<bool, StoreError> {
    let is_running = |job: &Job| job.state == JobState::Running;
    let Some(job) = tx.view().job(job)?.filter(is_running) else {
        return Ok(false);
    };
    let Some(session) = checkpoints::session_of(tx, &job)? else {
        return Ok(false);
    };
    for id in session.active.keys() {
        let runs_once = session.partly_saved.contains(id)
            || tx.view().job(*id)?.is_some_and(|run| run.max_attempts == 1);
        if session.is_awaited(*id) || !runs_once {
            return Ok(false);
        }
    }
    Ok(session.live.is_some_and(|live| live.node == node))
}

/// Takes the runs of a session from the silent nodes that hold them. Returns whether there were any.
pub(crate) fn revoke_held<S: Store>(
    tx: &mut Transaction<S>,
    session: &Session,
) -> Result<bool, StoreError> {
    let mut held = Vec::new();
    for node in tx.nodes.values().filter(|node| node.hosting.held) {
        for job in session.active.keys().rev() {
            if let Some(attempt) = tx.view().attempt(node.id, *job)? {
                held.push((node.id, *job, attempt));
            }
        }
    }
    for (node, job, attempt) in &held {
        revoke(tx, *node, *job, *attempt, LOST)?;
    }
    Ok(!held.is_empty())
}

pub(crate) fn drain<S: Store>(
    tx: &mut Transaction<S>,
    id: NodeId,
    draining: bool,
) -> Result<Reply, StoreError> {
    let Some(node) = tx.node_mut(id) else {
        return Ok(Reply::Rejected(Rejection::UnknownNode));
    };
    node.draining = draining;
    tx.events.push(Event::NodeChanged { node: id });
    Ok(Reply::Node { requeued: 0 })
}

/// Admits a node with an ID above all that were ever used. A removed node can return with its old
/// configuration. If another node had its ID, an old Raft membership could count that node as a
/// majority of one.
pub(crate) fn admit<S: Store>(
    tx: &mut Transaction<S>,
    admission: &Admission,
    floor: NodeId,
) -> Result<Reply, StoreError> {
    let admissions = tx.view().admissions()?;
    if let Some((id, _)) = admissions
        .iter()
        .find(|(_, known)| known.peer == admission.peer)
    {
        return Ok(Reply::Admitted { node: *id });
    }
    let highest = [
        Some(floor),
        tx.nodes.last_key_value().map(|(id, _)| *id),
        admissions.last().map(|(id, _)| *id),
        tx.view().removed()?.last().copied(),
    ];
    let highest = highest.into_iter().flatten().max().unwrap_or(0);
    let Some(node) = highest.checked_add(1) else {
        return Err(StoreError::Inconsistent(
            "the ids of nodes are used up".to_owned(),
        ));
    };
    tx.put(keys::admission(node), admission)?;
    tx.events.push(Event::NodeChanged { node });
    Ok(Reply::Admitted { node })
}

/// Removes a node permanently. The node may never have announced itself or may even be unknown: the
/// marker ensures that it can never join again.
pub(crate) fn remove<S: Store>(tx: &mut Transaction<S>, id: NodeId) -> Result<Reply, StoreError> {
    if tx.view().is_removed(id)? {
        return Ok(Reply::Node { requeued: 0 });
    }
    let requeued = requeue_all(tx, id, "its node was removed")?;
    tx.forget_node(id)?;
    tx.remove(keys::admission(id))?;
    tx.put(keys::removed(id), &())?;
    tx.events.push(Event::NodeChanged { node: id });
    Ok(Reply::Node { requeued })
}

/// Takes all attempts from a node, and returns the number of jobs affected. Starts with the newest
/// job, so that the oldest one ends up at the front of the queue.
fn requeue_all<S: Store>(
    tx: &mut Transaction<S>,
    node: NodeId,
    why: &str,
) -> Result<u32, StoreError> {
    usage::stop_meters(tx, node)?;
    if tx
        .nodes
        .get(&node)
        .is_some_and(|node| node.hosting.reserved_mb > 0)
        && let Some(record) = tx.node_mut(node)
    {
        // This parks all its sessions at once.
        record.hosting.generation += 1;
        record.hosting.reserved_mb = 0;
        record.hosting.reserved_millicpus = 0;
    }
    let mut requeued = 0;
    for (id, attempt) in tx.view().attempts(node)?.into_iter().rev() {
        requeued += u32::from(revoke(tx, node, id, attempt, why)?);
    }
    Ok(requeued)
}

/// Takes an attempt from its node. Returns whether it was the current one of its job.
fn revoke<S: Store>(
    tx: &mut Transaction<S>,
    node: NodeId,
    id: JobId,
    attempt: u32,
    why: &str,
) -> Result<bool, StoreError> {
    transitions::revoke_slot(tx, node, id, attempt)?;
    let Some(job) = tx.view().job(id)? else {
        return Ok(false); // cancelled and expired since
    };
    let is_current =
        job.state == JobState::Running && job.node == Some(node) && job.attempt == attempt;
    if is_current {
        attempts::end(tx, job, node, Ending::Lost, why)?;
    }
    Ok(is_current)
}
