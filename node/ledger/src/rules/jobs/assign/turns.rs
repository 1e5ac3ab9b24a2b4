//! Turns of end users within their owner.
//!
//! Every job earns its owner a *place* in the queue, a queue key, whoever its end user is. So the
//! number of end users has no effect on other owners. End users only decide which job uses a place.
//!
//! For that, an owner has a [`FairQueue`] of its own in each level, whose members are its end users. A
//! job's key there is its [*turn*](Job::turn). When placement reaches a place of the owner, the job in
//! that place exchanges it with the job whose turn is next.
//!
//! Jobs without an end user count as those of one more member. They get turns only while they compete
//! with end users, so an owner without end users has none of these records. A job without a turn never
//! changes its place. Runs of sessions and jobs that return to the queue have no turns.

use quorun_model::NodeId;
use quorun_model::job::Job;

use crate::fair_queue::{FairQueue, OwnerQueue, round};
use crate::keys;
use crate::rules::owners::{self, end_users};
use crate::rules::retention::expire;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

/// Returns the place of a job that can have a turn.
fn place_of<S>(tx: &Transaction<S>, job: &Job) -> Option<u64> {
    let rounds = tx.counters.fair_queue(job.priority);
    job.order
        .filter(|place| job.run.is_none() && rounds.contains(*place))
}

fn places_of_owner<S: Store>(tx: &Transaction<S>, job: &Job) -> Result<OwnerQueue, StoreError> {
    tx.view()
        .owner_queue(&tx.counters, job.owner.as_deref(), job.priority)
}

/// Gives a new job a turn if it needs one. The caller must write the job's record.
pub(crate) fn queued<S: Store>(tx: &mut Transaction<S>, job: &mut Job) -> Result<(), StoreError> {
    let Some(place) = place_of(tx, job) else {
        return Ok(());
    };
    let mut rounds = match tx.view().end_user_rounds(job)? {
        None if job.end_user.is_some() => FairQueue::starting_at(place),
        Some(rounds) if job.end_user.is_some() => rounds,
        // A job without an end user must not pass older ones that have no turn yet.
        Some(rounds) if rounds.jobs() + 1 == places_of_owner(tx, job)?.jobs => rounds,
        _ => return Ok(()),
    };
    enter(tx, &mut rounds, job)
}

fn enter<S: Store>(
    tx: &mut Transaction<S>,
    rounds: &mut FairQueue,
    job: &mut Job,
) -> Result<(), StoreError> {
    let mut turn = 0;
    change(tx, rounds, job, |rounds, member| turn = rounds.add(member))?;
    job.turn = Some(turn);
    tx.put_new(keys::end_users::turn(job, turn), &job.id);
    Ok(())
}

/// Takes the turn from a job that leaves the queue. The caller must write the job's record.
pub(crate) fn leave<S: Store>(tx: &mut Transaction<S>, job: &mut Job) -> Result<(), StoreError> {
    if job.turn.is_none() {
        return Ok(());
    }
    let mut rounds = tx.view().end_user_rounds(job)?.unwrap_or_default();
    leave_rounds(tx, &mut rounds, job)
}

fn leave_rounds<S: Store>(
    tx: &mut Transaction<S>,
    rounds: &mut FairQueue,
    job: &mut Job,
) -> Result<(), StoreError> {
    let Some(turn) = job.turn.take() else {
        return Ok(());
    };
    tx.remove(keys::end_users::turn(job, turn))?;
    change(tx, rounds, job, FairQueue::remove)
}

/// Changes and writes the rounds of a job's owner, and the state of the job's end user in them.
fn change<S: Store>(
    tx: &mut Transaction<S>,
    rounds: &mut FairQueue,
    job: &Job,
    how: impl FnOnce(&mut FairQueue, &mut OwnerQueue),
) -> Result<(), StoreError> {
    if job.end_user.is_some() {
        end_users::change(tx, job, |load| {
            how(rounds, &mut load.turns[job.priority as usize]);
        })?;
    } else {
        let mut member = rounds.nobody;
        how(rounds, &mut member);
        rounds.nobody = member;
    }

    let key = keys::end_users::rounds(job.owner_name(), job.priority);
    if rounds.jobs() == 0 {
        return tx.remove(key);
    }
    tx.put(key, &*rounds)
}

/// Returns the job that uses the place of `holder`, and its node. The caller must assign it.
///
/// `node` is the node for the holder. `node_for` returns a free node that meets other needs.
pub(crate) fn take_place<S: Store>(
    tx: &mut Transaction<S>,
    mut holder: Job,
    node: NodeId,
    node_for: impl Fn(&Transaction<S>, &str) -> Option<NodeId>,
) -> Result<(Job, NodeId), StoreError> {
    let (Some(place), Some(mut rounds)) =
        (place_of(tx, &holder), tx.view().end_user_rounds(&holder)?)
    else {
        return Ok((holder, node));
    };
    if holder.turn.is_none() {
        enter(tx, &mut rounds, &mut holder)?;
    }

    let mut next = (holder.id, node);
    if rounds.jobs() > 1 {
        let turns = tx.view().first_turns(&holder)?;
        for turn in &turns {
            if let Some(node) = node_for(tx, &turn.needs) {
                rounds.advance(turn.key, turns[0].key);
                next = (turn.job, node);
                break;
            }
        }
    }

    let (id, node) = next;
    let mut job = if id == holder.id {
        holder
    } else {
        let mut job = tx.view().job(id)?.ok_or_else(|| expire::missing(id))?;
        let later_place = move_to(tx, &mut job, place)?;
        move_to(tx, &mut holder, later_place)?;
        tx.put(keys::job(holder.id), &holder)?;
        job
    };
    leave_rounds(tx, &mut rounds, &mut job)?;
    Ok((job, node))
}

/// Gives a job another place, and returns its old one. The caller must write the job's record.
fn move_to<S: Store>(
    tx: &mut Transaction<S>,
    job: &mut Job,
    place: u64,
) -> Result<u64, StoreError> {
    let old = job.order.replace(place).ok_or_else(|| {
        StoreError::Inconsistent(format!("job {} has a turn but no place", job.id))
    })?;
    tx.remove(tx.counters.queued(job, old))?;
    tx.put_new(tx.counters.queued(job, place), &job.id);
    Ok(old)
}

/// Lets an owner give up its last place instead of that of a cancelled job. Otherwise an end user who
/// cancels a thousand jobs would leave the others a thousand rounds behind all other owners.
pub(crate) fn close_gap<S: Store>(
    tx: &mut Transaction<S>,
    cancelled: &Job,
    place: u64,
) -> Result<(), StoreError> {
    let places = places_of_owner(tx, cancelled)?;
    if places.jobs == 0 {
        return Ok(());
    }
    let owner = cancelled.owner.as_deref();
    if round(place) < round(places.last)
        && let Some(mut last) = tx.view().job_in_round(owner, places.last)?
    {
        if last.turn.is_none() {
            return Ok(());
        }
        move_to(tx, &mut last, place)?;
        tx.put(keys::job(last.id), &last)?;
    }

    let last = places.key_before(1);
    let level = cancelled.priority as usize;
    if owner.is_none() {
        tx.counters.rounds[level].nobody.last = last;
    }
    owners::change(tx, owner, |load| load.turns[level].last = last)
}
