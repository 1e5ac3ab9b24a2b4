//! Placement: assigns queued jobs to free slots at the end of every batch.
//!
//! The level scheduler chooses the level of the queue ([`quorun_model::priority`]). Within the level,
//! the first job that any free node can run is next. If two owners have jobs with the same queue key in
//! a round, the job with the smaller ID wins. So a job, or a whole level of jobs, that no free node
//! can run does not delay the others. The job may leave its place to another one of its owner, see
//! [`turns`].
//!
//! The job goes to the least busy node that can run it, measured as attempts divided by slots. Ties
//! are broken round-robin, starting after the node that was assigned a job last. Runs of sessions
//! go back to their node, see [`containers`](crate::rules::sessions::containers) and [`runs::home`].
//!
//! A job does not return to a node that has failed it while another eligible node can run it.
//! It waits for that node, and the jobs behind it pass. If the node that has failed it had no loopback,
//! the job goes to one that has.
//!
//! Placement does not read the whole queue, but the first job of each distinct
//! [`Job::needs`](quorun_model::Job::needs) in each level, and one more for each assignment. The number of
//! distinct needs is limited, see [`requirements`](super::requirements).

use std::cmp::Ordering;
use std::collections::BTreeSet;

use quorun_model::job::{Job, JobId};
use quorun_model::priority::Priority;
use quorun_model::{Capability, NodeId, RULES_SAFE_DEFAULTS};

use super::turns;
use crate::node::Node;
use crate::rules::jobs::transitions;
use crate::rules::sessions::runs;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::{keys, view};

/// Maximum number of jobs that one batch passes over because they wait for another node.
const MAX_PASSED: usize = 256;

/// Assigns queued jobs until no free node among the `eligible` ones can run another.
pub(crate) fn place<S: Store>(
    tx: &mut Transaction<S>,
    eligible: &BTreeSet<NodeId>,
) -> Result<(), StoreError> {
    let mut heads: Option<Vec<Head>> = None;
    // The jobs that have just been assigned, moved or passed over.
    let mut stale_heads = Vec::new();
    let mut passed_over = 0;
    while tx.counters.queued > 0 && passed_over < MAX_PASSED {
        let free: Vec<&Node> = free_nodes(tx, eligible).collect();
        if free.is_empty() {
            return Ok(());
        }

        // The queue is read only now, so a full cluster does not pay for it.
        let heads = match &mut heads {
            Some(heads) => heads,
            None => heads.insert(read_heads(tx, eligible)?),
        };
        for id in stale_heads.drain(..) {
            if let Some(n) = heads.iter().position(|head| head.job == id) {
                let head: Head = heads.swap_remove(n);
                heads.extend(head.read_successor(tx)?);
            }
        }

        let Some(Assignment {
            head,
            node,
            lowest_key,
        }) = choose_assignment(tx, heads, &free)
        else {
            return Ok(());
        };
        let id = heads[head].job;
        let job = tx.view().job(id)?.ok_or_else(|| {
            StoreError::Inconsistent(format!("the queue names job {id}, which is not there"))
        })?;

        // The node was chosen by the job's needs alone. Its session or its earlier attempts may
        // call for another.
        let runners = &heads[head].runners;
        let home = runs::home(tx, &job)?.filter(|home| runners.contains(home));
        let node = if job.avoids(node) || wants_loopback(tx, &job) {
            least_busy(
                &free,
                &preferred_runners(tx, &job, runners),
                tx.counters.turn,
            )
        } else {
            Some(node)
        };
        stale_heads.push(id);
        let Some(node) = home.or(node) else {
            passed_over += 1;
            continue;
        };

        // Another job of the same owner may be due first.
        let (job, node) = turns::take_place(tx, job, node, |tx, needs| {
            let able = free_nodes(tx, eligible).filter(|node| node.can_run(needs));
            able.min_by(|a, b| compare_load(a, b, tx.counters.turn))
                .map(|node| node.id)
        })?;
        if job.id != id {
            stale_heads.push(job.id);
        }
        transitions::serve(tx, job, node, lowest_key)?;
    }
    Ok(())
}

fn free_nodes<'a, S>(
    tx: &'a Transaction<S>,
    eligible: &'a BTreeSet<NodeId>,
) -> impl Iterator<Item = &'a Node> {
    tx.nodes
        .values()
        .filter(|node| eligible.contains(&node.id) && node.has_room())
}

/// Returns the runners that a job does not avoid. Without one, returns those that could at least
/// begin it, or else all.
fn preferred_runners<S>(tx: &Transaction<S>, job: &Job, runners: &[NodeId]) -> Vec<NodeId> {
    let mut preferred = runners.to_vec();
    let takes_jobs = |node: &Node| !node.lost && !node.draining && node.slots > 0;
    preferred
        .retain(|id| !job.declined_by.contains(id) && tx.nodes.get(id).is_some_and(takes_jobs));
    if preferred.iter().any(|id| !job.avoids(*id)) {
        preferred.retain(|id| !job.avoids(*id));
    }

    let has_loopback = |id: &NodeId| {
        tx.nodes
            .get(id)
            .is_some_and(|node| node.has(Capability::Loopback))
    };
    if wants_loopback(tx, job) && preferred.iter().any(has_loopback) {
        preferred.retain(has_loopback);
    }

    if preferred.is_empty() {
        runners.to_vec()
    } else {
        preferred
    }
}

/// Returns whether a job has failed on a node without a loopback. Only a run shows that a program needs
/// one, and its worker then gives the job back.
fn wants_loopback<S>(tx: &Transaction<S>, job: &Job) -> bool {
    let mut failed_on = job.failed_on.iter().filter_map(|id| tx.nodes.get(id));
    tx.counters.rules >= RULES_SAFE_DEFAULTS
        && failed_on.any(|node| !node.has(Capability::Loopback))
}

/// The first of the queued jobs that have the same needs and level.
struct Head {
    level: Priority,
    queue_key: u64,
    job: JobId,
    /// Range of the queue entries that follow it.
    rest: keys::Range,
    /// Eligible nodes that meet the needs, in ascending order. Placement changes neither.
    runners: Vec<NodeId>,
}

impl Head {
    fn precedes(&self, other: &Self) -> bool {
        (self.queue_key, self.job) < (other.queue_key, other.job)
    }

    /// Returns the head after this one was assigned, if jobs are left.
    fn read_successor<S: Store>(self, tx: &Transaction<S>) -> Result<Option<Self>, StoreError> {
        let (from, to) = self.rest;
        let Some((key, value)) = tx.first(&from, &to)? else {
            return Ok(None);
        };
        let (_, queue_key) = keys::parts_of_queued(&key).ok_or_else(|| view::malformed(&key))?;
        Ok(Some(Self {
            queue_key,
            job: view::decode(&key, &value)?,
            rest: (successor_key(&key), to),
            ..self
        }))
    }
}

/// Returns the lowest key that is greater than `key`.
fn successor_key(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// Reads the heads of the whole queue.
fn read_heads<S: Store>(
    tx: &Transaction<S>,
    eligible: &BTreeSet<NodeId>,
) -> Result<Vec<Head>, StoreError> {
    let mut heads = Vec::new();
    let (mut from, end) = keys::queue();
    while let Some((key, value)) = tx.first(&from, &end)? {
        let (needs, queue_key) =
            keys::parts_of_queued(&key).ok_or_else(|| view::malformed(&key))?;
        let level = Priority::of_queue_key(queue_key);
        let (_, to) = keys::queue_of_level(level, needs);
        let nodes = tx.nodes.values();
        let runners = nodes.filter(|node| eligible.contains(&node.id) && node.can_run(needs));
        heads.push(Head {
            level,
            queue_key,
            job: view::decode(&key, &value)?,
            rest: (successor_key(&key), to.clone()),
            runners: runners.map(|node| node.id).collect(),
        });
        from = to;
    }
    Ok(heads)
}

/// A head, by its index, and the least busy free node that can run its job.
#[derive(Clone, Copy)]
struct Candidate {
    head: usize,
    node: NodeId,
}

/// The next assignment.
struct Assignment {
    /// Index of the job's head.
    head: usize,
    /// The node that gets the job.
    node: NodeId,
    /// Lowest queue key in the job's level.
    lowest_key: u64,
}

/// Returns the next assignment, or `None` if no queued job can be assigned.
fn choose_assignment<S>(tx: &Transaction<S>, heads: &[Head], free: &[&Node]) -> Option<Assignment> {
    // For each level, the earliest head that a free node can run.
    let mut candidates: [Option<Candidate>; 3] = [None; 3];
    let mut lowest_keys = [u64::MAX; 3];
    for (n, head) in heads.iter().enumerate() {
        let level = head.level as usize;
        lowest_keys[level] = lowest_keys[level].min(head.queue_key);
        let is_earlier = candidates[level].is_none_or(|other| head.precedes(&heads[other.head]));
        if is_earlier && let Some(node) = least_busy(free, &head.runners, tx.counters.turn) {
            candidates[level] = Some(Candidate { head: n, node });
        }
    }

    let has_candidate = |level: &Priority| candidates[*level as usize].is_some();
    let levels = Priority::ALL.into_iter().filter(has_candidate);
    let level = tx.counters.turns.next(levels)? as usize;
    let Candidate { head, node } = candidates[level]?;
    Some(Assignment {
        head,
        node,
        lowest_key: lowest_keys[level],
    })
}

/// Returns the least busy one of the free nodes that can run a job.
fn least_busy(free: &[&Node], runners: &[NodeId], turn: NodeId) -> Option<NodeId> {
    let able = free
        .iter()
        .filter(|node| runners.binary_search(&node.id).is_ok());
    able.min_by(|a, b| compare_load(a, b, turn))
        .map(|node| node.id)
}

/// Orders nodes from the least to the most busy. `turn` is the node that got the last job.
fn compare_load(a: &Node, b: &Node, turn: NodeId) -> Ordering {
    // Compares a.busy / a.slots with b.busy / b.slots without division.
    let left = u64::from(a.busy) * u64::from(b.slots);
    let right = u64::from(b.busy) * u64::from(a.slots);

    // Nodes after the last one come first, then those from the lowest ID on.
    let round = |node: &Node| (node.id <= turn, node.id);
    left.cmp(&right).then_with(|| round(a).cmp(&round(b)))
}
