//! The share of an end user in the time of the slots.
//!
//! Turns count jobs, so long jobs can gather all slots. An end user may use them while nobody is shut
//! out. It gives one up if it has held several for [`GRACE_MS`], and a job has waited as long whose end
//! user has none. Towards another owner without a slot, all end users of an owner count as one. The
//! newest attempt gives way, and one always stays, so the holder's own work advances. A job that has given
//! way before gets no grace.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use quorun_model::RULES_ATTEMPTS;
use quorun_model::job::{Job, JobState};
use quorun_model::priority::Priority;

use super::{View, decode, malformed};
use crate::command::Command;
use crate::keys;
use crate::node::Node;
use crate::store::{Store, StoreError};

/// Time for which a job runs before it may lose its slot, and waits before it may take one, in
/// milliseconds.
const GRACE_MS: u64 = 10_000;
/// Number of jobs that are examined at the head of each queue. Whoever had nothing queued is there.
const HEAD_JOBS: usize = 16;

/// The jobs of an owner that hold slots, with their nodes, by end user.
type HeldSlots<'a> = BTreeMap<Option<String>, Vec<(Job, &'a Node)>>;

impl<S: Store> View<S> {
    /// Returns the next [`Command::Preempt`] that is due at this date, in Unix milliseconds.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn due_preemption(&self, now_ms: u64) -> Result<Option<Command>, StoreError> {
        let counters = self.counters()?;
        if counters.rules < RULES_ATTEMPTS || counters.queued == 0 {
            return Ok(None);
        }
        let since_ms = now_ms.saturating_sub(GRACE_MS);
        let nodes = self.nodes()?;
        let owners = self.held_slots(&nodes)?;

        let cases = owners.iter().flat_map(|held| [(held, true), (held, false)]);
        for ((owner, end_users), is_within_owner) in cases {
            let surplus = surplus_slots(end_users, is_within_owner, since_ms);
            if surplus.is_empty() {
                continue;
            }
            let mut shut_out = self.next_jobs(owner)?;
            shut_out.retain(|job| {
                if is_within_owner {
                    job.owner_name() == owner && !end_users.contains_key(&job.end_user)
                } else {
                    !owners.contains_key(job.owner_name())
                }
            });

            for (job, node) in surplus {
                // A higher value is a lower priority.
                let fits = |other: &&Job| {
                    other.priority <= job.priority
                        && (other.submitted_ms <= since_ms || job.deferrals > 0)
                        && !other.avoids(node.id)
                        && node.lacks_only_slot(&other.needs())
                };
                if let Some(successor) = shut_out.iter().filter(fits).min_by_key(|other| other.id)
                    && self.may_give_way(job)?
                {
                    return Ok(Some(Command::Preempt {
                        job: job.id,
                        attempt: job.attempt,
                        successor: successor.id,
                    }));
                }
            }
        }
        Ok(None)
    }

    /// Returns the slots that each owner holds.
    fn held_slots<'a>(
        &self,
        nodes: &'a [Node],
    ) -> Result<BTreeMap<String, HeldSlots<'a>>, StoreError> {
        let mut owners = BTreeMap::<String, HeldSlots<'a>>::new();
        for node in nodes {
            for (id, _) in self.attempts(node.id)? {
                if node.has_in_slot(id)
                    && let Some(job) = self.job(id)?
                    && job.state == JobState::Running
                {
                    let end_users = owners.entry(job.owner_name().to_owned()).or_default();
                    end_users
                        .entry(job.end_user.clone())
                        .or_default()
                        .push((job, node));
                }
            }
        }
        Ok(owners)
    }

    /// Returns the jobs at the head of the queue and of an owner's turns, for each requirement and level.
    fn next_jobs(&self, owner: &str) -> Result<Vec<Job>, StoreError> {
        let mut jobs = Vec::new();
        let mut read_head = |range: keys::Range| {
            for pair in self.pairs(range).take(HEAD_JOBS) {
                let (key, id) = pair?;
                jobs.extend(self.job(decode(&key, &id)?)?);
            }
            Ok::<_, StoreError>(())
        };

        let (mut from, end) = keys::queue();
        while let Some((key, _)) = self.store.first(&from, &end)? {
            let (needs, queue_key) = keys::parts_of_queued(&key).ok_or_else(|| malformed(&key))?;
            let level = Priority::of_queue_key(queue_key);
            let places = keys::queue_of_level(level, needs);
            from.clone_from(&places.1);
            read_head(places)?;
            read_head(keys::end_users::turns_with(owner, level, needs))?;
        }
        Ok(jobs)
    }

    /// Returns whether a job may be stopped. One with a network could act twice.
    fn may_give_way(&self, job: &Job) -> Result<bool, StoreError> {
        let spec = self.spec(job.id)?;
        Ok(spec.is_some_and(|spec| {
            spec.network.is_empty() && (spec.max_attempts > 1 || spec.interactive)
        }))
    }
}

/// Returns the slots that end users have held since this date, except one of each, or one in all. Those
/// of the end user with the most come first, and of them the newest. Interactive jobs come last.
fn surplus_slots<'a>(
    end_users: &'a HeldSlots<'a>,
    keeps_one_each: bool,
    since_ms: u64,
) -> Vec<&'a (Job, &'a Node)> {
    let mut holders = Vec::from_iter(end_users.values().map(Vec::from_iter));
    if !keeps_one_each {
        holders = vec![holders.concat()];
    }

    let mut surplus = Vec::new();
    for mut slots in holders {
        slots.retain(|(job, _)| {
            job.end_user.is_some() && (job.started_ms <= Some(since_ms) || job.deferrals > 0)
        });
        slots.sort_by_key(|(job, _)| (job.max_attempts > 1, job.started_ms, job.id));
        surplus.extend(slots.into_iter().enumerate().skip(1));
    }
    surplus.sort_by_key(|(older, _)| Reverse(*older));
    surplus.into_iter().map(|(_, slot)| slot).collect()
}
