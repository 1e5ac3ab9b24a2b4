//! Fair queueing between the owners within one level of the queue.
//!
//! Each queued job has a queue key, a number: the job with the lowest key is served first. As in
//! self-clocked fair queueing, the keys are divided into rounds. A new job gets the round after the
//! one being served, or after the round of its owner's last job in the level, whichever is later.
//! So each round has at most one job of every owner. An owner with a thousand queued jobs occupies
//! a thousand rounds, and delays the first job of another owner by only one job.
//!
//! Within a round, owners that had nothing queued come first. Between equal queue keys, the smaller
//! job ID wins, which is the older job.
//!
//! An owner's history is forgotten once none of its jobs is queued in the level. So unused turns
//! are not saved up, and absent owners need no records. Jobs without an owner are treated as those
//! of one owner. If there is only one owner, jobs are served first come, first served.
//!
//! Jobs that return to the queue are served before all rounds. So are the jobs that were already
//! queued when rounds began. Their queue keys are unique and lower than those of the rounds.
//!
//! The end users of an owner share its turns by the same method, see `rules::jobs::assign::turns`.

use serde::{Deserialize, Serialize};

/// Fair queueing state of one level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FairQueue {
    /// Lowest queue key that belongs to a round; 0 if rounds have not begun.
    begin: u64,
    /// Virtual time of the level: the queue key of the job that was served last in its turn. It
    /// advances more slowly when other jobs are passed over, see [`advance`](Self::advance).
    now: u64,
    /// Number of jobs queued in rounds.
    jobs: u64,
    /// Number of owners of these jobs. All jobs without an owner count as one owner's.
    owners: u64,
    /// State of the jobs without an owner.
    pub(crate) nobody: OwnerQueue,
}

/// Fair queueing state of one owner in one level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerQueue {
    /// Number of the owner's jobs queued in rounds.
    pub jobs: u64,
    /// Queue key of the owner's last job; 0 if none is queued.
    pub last: u64,
}

impl OwnerQueue {
    /// Returns the highest queue key that a job can have if `later` jobs of the owner follow it.
    pub(crate) const fn key_before(self, later: u64) -> u64 {
        (self.last | 1).saturating_sub(2 * later)
    }

    /// Used by serde to skip the field.
    pub(crate) fn are_unused(levels: &[Self; 3]) -> bool {
        *levels == [Self::default(); 3]
    }
}

/// Returns the round of a queue key. Each round has two keys: an even one for owners that had
/// nothing queued, then an odd one for all others.
pub(crate) const fn round(key: u64) -> u64 {
    key >> 1
}

impl FairQueue {
    /// Creates rounds whose queue keys begin at `key`, or right after it.
    pub(crate) const fn starting_at(key: u64) -> Self {
        let begin = key.next_multiple_of(2);
        Self {
            begin,
            now: begin,
            jobs: 0,
            owners: 0,
            nobody: OwnerQueue { jobs: 0, last: 0 },
        }
    }

    /// Returns whether a queue key belongs to a round.
    #[must_use]
    pub const fn contains(&self, key: u64) -> bool {
        self.begin > 0 && key >= self.begin
    }

    /// Returns the lowest queue key that belongs to a round.
    pub(crate) const fn first_key(&self) -> u64 {
        self.begin
    }

    /// Returns the number of jobs queued in rounds.
    #[must_use]
    pub const fn jobs(&self) -> u64 {
        self.jobs
    }

    /// Returns the number of owners with jobs queued in rounds.
    #[must_use]
    pub const fn owners(&self) -> u64 {
        self.owners
    }

    /// Returns the queue key that the next job of an owner would get.
    #[must_use]
    pub fn next_key(&self, owner: OwnerQueue) -> u64 {
        if owner.jobs == 0 {
            (self.now | 1) + 1
        } else {
            (self.now.max(owner.last) | 1) + 2
        }
    }

    /// Returns the number of rounds that have yet to begin, up to that of a queue key.
    pub(crate) const fn rounds_until(&self, key: u64) -> u64 {
        round(key).saturating_sub(round(self.now))
    }

    /// Adds a job of an owner, and returns its queue key.
    pub(crate) fn add(&mut self, owner: &mut OwnerQueue) -> u64 {
        let key = self.next_key(*owner);
        self.owners += u64::from(owner.jobs == 0);
        self.jobs += 1;
        owner.jobs += 1;
        owner.last = key;
        key
    }

    /// Removes a job of an owner.
    pub(crate) const fn remove(&mut self, owner: &mut OwnerQueue) {
        self.jobs = self.jobs.saturating_sub(1);
        owner.jobs = owner.jobs.saturating_sub(1);
        if owner.jobs == 0 {
            owner.last = 0;
            self.owners = self.owners.saturating_sub(1);
        }
    }

    /// Advances the virtual time after a job with queue key `key` was assigned in its turn. `first`
    /// is the lowest queue key in the level.
    ///
    /// If `first` is lower than `key`, the jobs before `key` were passed over because no free
    /// node can run them. The virtual time then advances by at most one round. Otherwise, an owner
    /// with a thousand jobs that cannot run and one job behind them in another language would make
    /// all new jobs wait for the whole thousand.
    pub(crate) fn advance(&mut self, key: u64, first: u64) {
        if self.contains(key) {
            let next_round = self.now + 2;
            let time = if first < key {
                key.min(next_round)
            } else {
                key
            };
            self.now = self.now.max(time);
        }
    }

    /// Returns the maximum number of jobs in rounds that are served before the one with queue
    /// key `key`, if no further jobs arrive. `first` is the lowest queue key in a round.
    /// `own` is the number of jobs of the same owner that can be served before it.
    #[must_use]
    pub fn ahead(&self, key: u64, first: u64, owner: OwnerQueue, own: u64) -> u64 {
        let rounds = round(key).saturating_sub(round(first));
        // At an odd key, every other owner can have a job before this one in the same round. At
        // an even key, an owner whose job is before this one in the same round had nothing
        // queued, so it has no job in the round before.
        let of_each = if key.is_multiple_of(2) {
            rounds.max(1)
        } else {
            rounds + 1
        };
        let others = self.owners.saturating_sub(u64::from(owner.jobs > 0));
        let of_others = others.saturating_mul(of_each);
        own.min(rounds) + of_others.min(self.jobs.saturating_sub(owner.jobs))
    }

    /// Used by serde to skip the field.
    pub(crate) fn are_unused(levels: &[Self; 3]) -> bool {
        *levels == [Self::default(); 3]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_owner_is_first_come_first_served() {
        let mut rounds = FairQueue::starting_at(7);
        let mut owner = OwnerQueue::default();
        let mut last = 0;
        for n in 0..10 {
            let key = rounds.add(&mut owner);
            assert!(rounds.contains(key) && key > last);
            last = key;
            if n % 3 == 2 {
                rounds.advance(key, key);
                for _ in 0..owner.jobs {
                    rounds.remove(&mut owner);
                }
                assert_eq!(owner, OwnerQueue::default());
                assert_eq!((rounds.jobs(), rounds.owners()), (0, 0));
            }
        }
    }

    #[test]
    fn new_owner_enters_next_round() {
        let mut rounds = FairQueue::starting_at(0x8000);
        let (mut many, mut one) = (OwnerQueue::default(), OwnerQueue::default());
        let first = rounds.add(&mut many);
        let rest: Vec<_> = (0..99).map(|_| rounds.add(&mut many)).collect();
        let key = rounds.add(&mut one);
        assert!(key <= first && key < rest[0]);
        assert_eq!((rounds.jobs(), rounds.owners()), (101, 2));
        rounds.advance(first, first);
        rounds.remove(&mut many);
        rounds.advance(key, key);
        rounds.remove(&mut one);
        let again = rounds.add(&mut one);
        assert!(again > key && again < rest[0], "{again} of {rest:?}");
        assert_eq!(rounds.ahead(again, rest[0], one, 0), 1);
        assert_eq!(rounds.ahead(rest[98], rest[0], many, 98), 99);
    }

    #[test]
    fn passed_over_jobs_slow_virtual_time() {
        let mut rounds = FairQueue::starting_at(0x8000);
        let (mut many, mut one) = (OwnerQueue::default(), OwnerQueue::default());
        let keys: Vec<_> = (0..100).map(|_| rounds.add(&mut many)).collect();
        // The jobs before this one cannot run now.
        rounds.advance(keys[99], keys[0]);
        rounds.remove(&mut many);
        let key = rounds.add(&mut one);
        assert!(key < keys[2], "{key} of {keys:?}");
        // The time must still advance, so that jobs that cannot run do not hold up other owners
        // forever.
        let before = rounds.next_key(OwnerQueue::default());
        rounds.advance(keys[98], keys[0]);
        assert!(rounds.next_key(OwnerQueue::default()) > before);
    }

    #[test]
    fn inactive_queue_contains_no_key() {
        let none = FairQueue::default();
        assert!(!none.contains(0) && !none.contains(u64::MAX));
        let begun = FairQueue::starting_at(4);
        assert!(begun.contains(4) && !begun.contains(3));
    }
}
