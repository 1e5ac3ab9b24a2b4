//! The one rule for every attempt that ends without a result.
//!
//! | the attempt | costs | placement then |
//! | --- | --- | --- |
//! | was on a node that drains, as in an orderly stop | nothing, unless the job may run only once | is as before |
//! | was declined by its node before it began | nothing | avoids the node |
//! | failed, or was lost with its node | one attempt | avoids the node |
//!
//! Nothing tells a job that kills its nodes from one that is unlucky. So a job is given up when it
//! has failed on `max_attempts` different nodes, or that often if no further node could run it.
//!
//! Placement does not wait for a node that is sick or drained, and the ledger cannot know whether
//! that node will return. While one is untried, a job therefore gets more attempts on the others,
//! up to a bound.

use quorun_model::job::{Job, JobResult, JobState};
use quorun_model::{NodeId, RULES_ATTEMPTS, RULES_HEALTH, RULES_RECORDS};

use super::transitions;
use crate::node::Node;
use crate::rules::sessions::checkpoints;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

/// Number of attempts that did not begin after which a job ends, once no node could begin it.
const MIN_DECLINES: u32 = 3;
/// Number of such attempts after which it ends although further nodes are left.
const MAX_DECLINES: u32 = 16;
/// Factor by which a job has more attempts while a node is untried.
const UNTRIED_FACTOR: u32 = 2;

const ONLY_ONCE: &str = "it has \"repeat\": false or open input, or is in the background";

/// Way in which an attempt has ended without a result.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    /// Its node gave it back before it had any effect.
    Declined,
    /// Its node gave it back later.
    Released,
    /// Its node was lost, restarted or removed.
    Lost,
}

/// Returns a job to the front of the queue, or gives it up. The caller must have freed the slot.
pub(crate) fn end<S: Store>(
    tx: &mut Transaction<S>,
    mut job: Job,
    node: NodeId,
    ending: Ending,
    why: &str,
) -> Result<(), StoreError> {
    let is_exhausted = if tx.counters.rules >= RULES_ATTEMPTS {
        charge(tx, &mut job, node, ending)
    } else {
        charge_by_older_rules(tx.counters.rules, &mut job, node, ending)
    };
    // A node that is lost loses each of its runs anyway.
    let mut siblings = Vec::new();
    if ending != Ending::Lost && tx.counters.rules >= RULES_ATTEMPTS {
        siblings = repeatable_siblings(tx, &job)?;
    }

    match ending {
        Ending::Declined => begin_again(tx, job, is_exhausted, why)?,
        Ending::Released | Ending::Lost => requeue_or_give_up(tx, job, is_exhausted, why)?,
    }

    for mut sibling in siblings {
        transitions::revoke_slot(tx, node, sibling.id, sibling.attempt)?;
        sibling.deferrals += 1;
        transitions::requeue(tx, sibling, None)?;
    }
    Ok(())
}

/// Returns the other runs in the container of a run that can be repeated, newest first. The container is
/// given up with that run, so they could save nothing.
fn repeatable_siblings<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
) -> Result<Vec<Job>, StoreError> {
    let Some(session) = checkpoints::session_of(tx, job)? else {
        return Ok(Vec::new());
    };
    let is_in_container = |job: &Job| {
        job.state == JobState::Running
            && job
                .in_container()
                .is_some_and(|run| run.epoch == session.epoch)
    };
    if session.live.is_none() || !is_in_container(job) {
        return Ok(Vec::new());
    }

    let mut siblings = Vec::new();
    for id in session.active.keys().rev().filter(|id| **id != job.id) {
        if let Some(other) = tx.view().job(*id)?.filter(is_in_container)
            && other.node == job.node
            && other.max_attempts > 1
            && !checkpoints::would_act_twice(tx, &other)?
        {
            siblings.push(other);
        }
    }
    Ok(siblings)
}

/// Queues a job whose attempt had no effect, unless no node can begin it.
fn begin_again<S: Store>(
    tx: &mut Transaction<S>,
    job: Job,
    is_exhausted: bool,
    why: &str,
) -> Result<(), StoreError> {
    checkpoints::attempt_failed(tx, &job)?;
    if !is_exhausted {
        return transitions::requeue(tx, job, None);
    }
    let message = format!(
        "gave up after {} attempts that could not begin; the last one: {why}",
        job.declines
    );
    transitions::finish(tx, job, JobResult::internal_error(message))
}

/// Records the end of an attempt in its job. Returns whether the job is to be given up.
fn charge<S>(tx: &Transaction<S>, job: &mut Job, node: NodeId, ending: Ending) -> bool {
    let is_orderly = tx.nodes.get(&node).is_some_and(|node| node.draining);
    match ending {
        Ending::Declined if is_orderly => {
            job.declines += 1;
            false
        }
        Ending::Declined => {
            job.declines += 1;
            // One fault can hit all nodes at once. Only a second refusal points at the job.
            let is_repeated = !job.declined_by.insert(node);
            let is_hopeless =
                is_repeated && able_nodes(tx, job).all(|node| job.declined_by.contains(&node));
            job.declines
                >= if is_hopeless {
                    MIN_DECLINES
                } else {
                    MAX_DECLINES
                }
        }
        // Its input cannot be replayed, or its client wants no repetition.
        _ if job.max_attempts <= 1 => true,
        _ if is_orderly => {
            // Like a wait for the file storage, this is taken off the used attempts.
            job.deferrals += 1;
            false
        }
        Ending::Released | Ending::Lost => {
            job.failed_on.insert(node);
            // Those nodes may have recovered while the job ran.
            job.declined_by.clear();
            let has_untried_node = able_nodes(tx, job).any(|node| !job.failed_on.contains(&node));
            let mut limit = job.max_attempts;
            if job.failed_on.len() < limit as usize && has_untried_node {
                limit = limit.saturating_mul(UNTRIED_FACTOR);
            }
            job.used_attempts() >= limit
        }
    }
}

/// Returns the nodes that could run a job. One that has stopped in order is expected back.
fn able_nodes<S>(tx: &Transaction<S>, job: &Job) -> impl Iterator<Item = NodeId> {
    let needs = job.needs_of_language();
    let could_run =
        move |node: &&Node| (!node.lost || node.draining) && node.slots > 0 && node.can_run(&needs);
    tx.nodes.values().filter(could_run).map(|node| node.id)
}

/// Counterpart of [`charge`] for the entries that released versions have written.
fn charge_by_older_rules(rules: u32, job: &mut Job, node: NodeId, ending: Ending) -> bool {
    if ending == Ending::Declined {
        job.declines += 1;
        let is_new_node = job.failed_on.insert(node);
        return job.declines
            >= if is_new_node {
                MAX_DECLINES
            } else {
                MIN_DECLINES
            };
    }
    if ending == Ending::Released && rules >= RULES_HEALTH {
        job.failed_on.insert(node);
    }
    job.used_attempts() >= job.max_attempts
}

/// Queues a job whose attempt may have had an effect, unless it must not run again.
pub(crate) fn requeue_or_give_up<S: Store>(
    tx: &mut Transaction<S>,
    job: Job,
    is_exhausted: bool,
    why: &str,
) -> Result<(), StoreError> {
    checkpoints::attempt_failed(tx, &job)?;
    if tx.counters.rules >= RULES_RECORDS {
        if checkpoints::would_act_twice(tx, &job)? {
            return transitions::interrupt(tx, job, transitions::PARTLY_SAVED, why);
        }
        if job.in_container().is_some() && job.max_attempts == 1 {
            return transitions::interrupt(tx, job, ONLY_ONCE, why);
        }
    }
    if !is_exhausted {
        return transitions::requeue(tx, job, None);
    }

    let used = job.used_attempts();
    let mut allowed = job.max_attempts;
    if tx.counters.rules >= RULES_ATTEMPTS {
        allowed = allowed.max(used);
    }
    let message = format!("gave up after {used} of {allowed} attempts; the last one: {why}");
    transitions::finish(tx, job, JobResult::internal_error(message))
}
