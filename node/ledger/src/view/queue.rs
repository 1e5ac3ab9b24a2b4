//! Positions in the queue.

use std::collections::{BTreeMap, BTreeSet};

use quorun_model::job::{Job, JobId};
use quorun_model::priority::Priority;

use super::{View, decode, malformed};
use crate::counters::Counters;
use crate::fair_queue::{OwnerQueue, round};
use crate::keys;
use crate::store::{Store, StoreError};

/// Maximum number of jobs in a level among which the oldest one is searched.
const MAX_SCAN: usize = 1_000;

/// Position of a job in the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueuePosition {
    /// Maximum number of jobs that are served before it, if no further jobs arrive.
    pub ahead: u64,
    /// The part of `ahead` that is in its own level.
    pub in_level: u64,
}

impl<S: Store> View<S> {
    /// Returns the position of a queued job, or `None` if the job is not queued.
    ///
    /// The position is an upper bound, computed without reading the jobs before it:
    ///
    /// - Outside rounds, the jobs of the same level are counted as the difference between the job's
    ///   queue key and the lowest one in the level. Keys that have become free count as jobs.
    /// - In rounds, each other owner is counted with as many jobs as can be served first, see
    ///   [`FairQueue::ahead`](crate::FairQueue::ahead).
    /// - If its owner has end users, the job counts with the place that its turn will give it.
    /// - Jobs of other levels are counted with the turns that their levels get.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn queue_position(&self, job: &Job) -> Result<Option<QueuePosition>, StoreError> {
        let Some(queue_key) = job.order else {
            return Ok(None);
        };
        let counters = self.counters()?;
        let level = job.priority;
        let fair_queue = counters.fair_queue(level);
        let waiting = counters.waiting(level).jobs;
        let in_level = if fair_queue.contains(queue_key) {
            let owner_queue = self.owner_queue(&counters, job.owner.as_deref(), level)?;
            let first = self
                .first_queue_key(level, fair_queue.first_key())?
                .unwrap_or(queue_key);
            let mut own = owner_queue.jobs.saturating_sub(1);
            let mut place = queue_key;
            if let Some(rounds) = self.end_user_rounds(job)? {
                let before = match job.turn {
                    Some(turn) => self.ahead_of_turn(job, turn, &rounds, owner_queue.jobs)?,
                    None => round(queue_key).saturating_sub(round(first)) + rounds.jobs(),
                };
                place = owner_queue.key_before(own.saturating_sub(before));
                own = own.min(before);
            }
            waiting.saturating_sub(fair_queue.jobs())
                + fair_queue.ahead(place, first, owner_queue, own)
        } else {
            let first = self.first_queue_key(level, level.first_key())?;
            queue_key - first.unwrap_or(queue_key).min(queue_key)
        };
        let in_level = in_level.min(waiting.saturating_sub(1));
        let elsewhere = counters.ahead_elsewhere(&counters.turns, level, in_level);
        Ok(Some(QueuePosition {
            ahead: in_level + elsewhere,
            in_level,
        }))
    }

    /// Returns the maximum number of jobs that would be served before a new job of an owner, for
    /// each level in the order of the levels.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn ahead_of_new(&self, owner: Option<&str>) -> Result<[u64; 3], StoreError> {
        let counters = self.counters()?;
        let mut ahead = [0; 3];
        for level in Priority::ALL {
            let fair_queue = counters.fair_queue(level);
            let waiting = counters.waiting(level).jobs;
            let owner_queue = self.owner_queue(&counters, owner, level)?;
            let queue_key = fair_queue.next_key(owner_queue);
            let first = self
                .first_queue_key(level, fair_queue.first_key())?
                .unwrap_or(queue_key);
            let before = waiting.saturating_sub(fair_queue.jobs());
            let in_level =
                before + fair_queue.ahead(queue_key, first, owner_queue, owner_queue.jobs);
            ahead[level as usize] = counters.ahead_of_new(level, in_level);
        }
        Ok(ahead)
    }

    /// Returns the fair queueing state of an owner in a level.
    pub(crate) fn owner_queue(
        &self,
        counters: &Counters,
        owner: Option<&str>,
        level: Priority,
    ) -> Result<OwnerQueue, StoreError> {
        Ok(match owner {
            None => counters.fair_queue(level).nobody,
            Some(owner) => self.owner_load(owner)?.turns[level as usize],
        })
    }

    /// Returns an owner's job in the round of a queue key.
    pub(crate) fn job_in_round(
        &self,
        owner: Option<&str>,
        queue_key: u64,
    ) -> Result<Option<Job>, StoreError> {
        let first = round(queue_key) * 2;
        let mut found = None;
        self.each_language(|view, needs| {
            for pair in view.pairs((keys::queued(needs, first), keys::queued(needs, first + 2))) {
                let (key, id) = pair?;
                if found.is_none() {
                    found = view
                        .job(decode(&key, &id)?)?
                        .filter(|job| job.owner.as_deref() == owner);
                }
            }
            Ok(())
        })?;
        Ok(found)
    }

    /// Returns the lowest queue key of a level that is not below `from`.
    fn first_queue_key(&self, level: Priority, from: u64) -> Result<Option<u64>, StoreError> {
        let mut first = None;
        self.each_language(|view, language| {
            let (_, to) = keys::queue_of_level(level, language);
            let from = keys::queued(language, from);
            if let Some((key, _)) = view.store.first(&from, &to)? {
                let (_, queue_key) = keys::parts_of_queued(&key).ok_or_else(|| malformed(&key))?;
                first = Some(first.map_or(queue_key, |first: u64| first.min(queue_key)));
            }
            Ok(())
        })?;
        Ok(first)
    }

    /// Returns for each level when the oldest queued job was submitted, in Unix milliseconds.
    ///
    /// Within rounds, the jobs of an owner without end users are queued in the order of submission.
    /// So the search ends at the first job of the last owner, if all are such. It also ends after a
    /// thousand jobs, and can then miss an older one.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn oldest_waiting(&self) -> Result<[Option<u64>; 3], StoreError> {
        let counters = self.counters()?;
        let mut oldest: [Option<u64>; 3] = [None; 3];
        for level in Priority::ALL {
            let fair_queue = counters.fair_queue(level);
            let mut owners = BTreeSet::new();
            for job in self.in_order(level)?.take(MAX_SCAN) {
                let Some(
                    job @ Job {
                        order: Some(queue_key),
                        ..
                    },
                ) = self.job(job?)?
                else {
                    continue; // It has left the queue since its entry was read.
                };
                let oldest = &mut oldest[level as usize];
                *oldest = Some(oldest.unwrap_or(u64::MAX).min(job.submitted_ms));
                if fair_queue.contains(queue_key) && self.end_user_rounds(&job)?.is_none() {
                    owners.insert(job.owner);
                    if owners.len() as u64 >= fair_queue.owners() {
                        break;
                    }
                }
            }
        }
        Ok(oldest)
    }

    /// Returns the queued jobs of a level in the order of their queue keys.
    fn in_order(
        &self,
        level: Priority,
    ) -> Result<impl Iterator<Item = Result<JobId, StoreError>> + '_, StoreError> {
        // The next job of each requirement, with the range of keys that follow it.
        let mut next = BTreeMap::new();
        let store = &self.store;
        let add = move |next: &mut BTreeMap<_, _>, (from, to): keys::Range| {
            if let Some((key, value)) = store.first(&from, &to)? {
                let (_, queue_key) = keys::parts_of_queued(&key).ok_or_else(|| malformed(&key))?;
                let job: JobId = decode(&key, &value)?;
                let mut from = key.to_vec();
                from.push(0);
                next.insert((queue_key, job), (from, to));
            }
            Ok::<_, StoreError>(())
        };
        self.each_language(|_, language| add(&mut next, keys::queue_of_level(level, language)))?;
        Ok(std::iter::from_fn(move || {
            let ((_, job), rest) = next.pop_first()?;
            Some(add(&mut next, rest).map(|()| job))
        }))
    }

    /// Calls a function for each requirement that queued jobs have.
    fn each_language(
        &self,
        mut call: impl FnMut(&Self, &str) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let (mut from, to) = keys::queue();
        while let Some((key, _)) = self.store.first(&from, &to)? {
            let (language, _) = keys::parts_of_queued(&key).ok_or_else(|| malformed(&key))?;
            call(self, language)?;
            from = keys::after_language(language);
        }
        Ok(())
    }
}
