//! Placement: assigns queued jobs to free slots at the end of every batch.
//!
//! The level scheduler chooses the level of the queue ([`crate::priority`]). Within the level, the
//! first job that any free node can run is next. If two owners have jobs with the same queue key in
//! a round, the job with the smaller ID wins. So a job, or a whole level of jobs, that no free node
//! can run does not delay the others. The job may leave its place to another one of its owner, see
//! [`turns`].
//!
//! The job goes to the least busy node that can run it, measured as attempts divided by slots. Ties
//! are broken round-robin, starting after the node that was assigned a job last. Runs of sessions
//! go back to their node, see [`machines`](super::machines) and [`runs::home`].
//!
//! A job does not return to a node that has failed it while another eligible node can run it.
//! It waits for that node, and the jobs behind it pass.
//!
//! Placement does not read the whole queue, but the first job of each distinct
//! [`Job::needs`](crate::Job::needs) in each level, and one more for each assignment. The number of
//! distinct needs is limited, see [`requirements`](super::requirements).

use std::cmp::Ordering;
use std::collections::BTreeSet;

use crate::job::{Job, JobId};
use crate::keys;
use crate::node::{Node, NodeId};
use crate::priority::Priority;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::view;

use super::{jobs, runs, turns};

/// Maximum number of jobs that one batch passes over because they wait for another node.
const MAX_PASSED: usize = 256;

pub(super) fn place<S: Store>(
    tx: &mut Transaction<S>,
    eligible: &BTreeSet<NodeId>,
) -> Result<(), StoreError> {
    let mut heads: Option<Vec<Head>> = None;
    // The jobs that have just been assigned, moved or passed over.
    let mut served = Vec::new();
    let mut passed = 0;
    while tx.counters.queued > 0 && passed < MAX_PASSED {
        let free: Vec<&Node> = free_nodes(tx, eligible).collect();
        if free.is_empty() {
            return Ok(());
        }
        let heads = match &mut heads {
            Some(heads) => heads,
            None => heads.insert(read_heads(tx, eligible)?),
        };
        for id in served.drain(..) {
            if let Some(n) = heads.iter().position(|head| head.job == id) {
                let head: Head = heads.swap_remove(n);
                heads.extend(head.next(tx)?);
            }
        }
        let Some(Next { head, node, first }) = next(tx, heads, &free) else {
            return Ok(());
        };
        let id = heads[head].job;
        let job = tx.view().job(id)?.ok_or_else(|| {
            StoreError::Inconsistent(format!("the queue names job {id}, which is not there"))
        })?;
        let runners = &heads[head].runners;
        let home = runs::home(tx, &job)?.filter(|home| runners.contains(home));
        let node = if job.avoids(node) {
            least_busy(&free, &untried(tx, &job, runners), tx.counters.turn)
        } else {
            Some(node)
        };
        served.push(id);
        let Some(node) = home.or(node) else {
            passed += 1;
            continue;
        };

        let (job, node) = turns::take_place(tx, job, node, |tx, needs| {
            let able = free_nodes(tx, eligible).filter(|node| node.can_run(needs));
            able.min_by(|a, b| compare(a, b, tx.counters.turn))
                .map(|node| node.id)
        })?;
        if job.id != id {
            served.push(job.id);
        }
        jobs::serve(tx, job, node, first)?;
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
fn untried<S>(tx: &Transaction<S>, job: &Job, runners: &[NodeId]) -> Vec<NodeId> {
    let mut untried = runners.to_vec();
    let takes_jobs = |node: &Node| !node.lost && !node.draining && node.slots > 0;
    untried.retain(|id| !job.declined_by.contains(id) && tx.nodes.get(id).is_some_and(takes_jobs));
    if untried.iter().any(|id| !job.avoids(*id)) {
        untried.retain(|id| !job.avoids(*id));
    }
    if untried.is_empty() {
        runners.to_vec()
    } else {
        untried
    }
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
    /// Returns the head after this one was assigned, if jobs are left.
    fn next<S: Store>(self, tx: &Transaction<S>) -> Result<Option<Self>, StoreError> {
        let (from, to) = self.rest;
        let Some((key, value)) = tx.first(&from, &to)? else {
            return Ok(None);
        };
        let (_, queue_key) = keys::parts_of_queued(&key).ok_or_else(|| view::malformed(&key))?;
        Ok(Some(Self {
            queue_key,
            job: view::decode(&key, &value)?,
            rest: (behind(&key), to),
            ..self
        }))
    }
}

/// Returns the lowest key behind a key.
fn behind(key: &[u8]) -> Vec<u8> {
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
            rest: (behind(&key), to.clone()),
            runners: runners.map(|node| node.id).collect(),
        });
        from = to;
    }
    Ok(heads)
}

/// The next assignment.
struct Next {
    /// Index of the job's head.
    head: usize,
    /// The node that gets the job.
    node: NodeId,
    /// Lowest queue key in the job's level.
    first: u64,
}

/// Returns the next assignment, or `None` if no queued job can be assigned.
fn next<S>(tx: &Transaction<S>, heads: &[Head], free: &[&Node]) -> Option<Next> {
    let mut best: [Option<(u64, JobId, usize, NodeId)>; 3] = [None; 3];
    let mut first = [u64::MAX; 3];
    for (n, head) in heads.iter().enumerate() {
        let level = head.level as usize;
        first[level] = first[level].min(head.queue_key);
        let is_next =
            best[level].is_none_or(|(key, job, ..)| (head.queue_key, head.job) < (key, job));
        if is_next && let Some(node) = least_busy(free, &head.runners, tx.counters.turn) {
            best[level] = Some((head.queue_key, head.job, n, node));
        }
    }
    let found = |level: &Priority| best[*level as usize].is_some();
    let levels = Priority::ALL.into_iter().filter(found);
    let level = tx.counters.turns.next(levels)? as usize;
    let (_, _, head, node) = best[level]?;
    let first = first[level];
    Some(Next { head, node, first })
}

/// Returns the least busy one of the free nodes that can run a job.
fn least_busy(free: &[&Node], runners: &[NodeId], turn: NodeId) -> Option<NodeId> {
    let able = free
        .iter()
        .filter(|node| runners.binary_search(&node.id).is_ok());
    able.min_by(|a, b| compare(a, b, turn)).map(|node| node.id)
}

fn compare(a: &Node, b: &Node, turn: NodeId) -> Ordering {
    // Compares a.busy / a.slots with b.busy / b.slots without division.
    let (left, right) = (
        u64::from(a.busy) * u64::from(b.slots),
        u64::from(b.busy) * u64::from(a.slots),
    );
    // Nodes after the last one come first, then those from the lowest ID on.
    let round = |node: &Node| (node.id <= turn, node.id);
    left.cmp(&right).then_with(|| round(a).cmp(&round(b)))
}
