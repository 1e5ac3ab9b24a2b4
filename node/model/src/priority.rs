//! Levels of the queue, and the scheduler that decides which level is served next.
//!
//! Each level is a queue of its own, in which the owners take turns (the ledger's `fair_queue`).
//! Jobs that return to the queue go to the front of their level. If all levels have jobs, 16 of 21
//! turns go to `high`, 4 to `normal` and 1 to `low`. So a `high` job passes almost all jobs of the
//! other levels, but no level starves: the first `low` job waits for about 20 jobs of the other
//! levels, however many arrive after it.
//!
//! The scheduler uses self-clocked fair queueing. The first job of each level has a tag: the tag of
//! the job that was last served from the level, plus the level's stride. The job with the smallest
//! tag is next, and its tag becomes the virtual time. A level that was empty starts again at the
//! virtual time, not at its old tag. So does a level whose jobs no node could run for a while.
//! Unused turns are therefore not saved up. While only one level has jobs, the scheduler keeps no
//! state.

use serde::{Deserialize, Serialize};

/// Level of the queue in which a job waits.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Priority {
    /// Served before the other levels.
    High,
    /// The default.
    #[default]
    Normal,
    /// Served when the other levels have no jobs, and in one of 21 turns.
    Low,
}

impl Priority {
    /// All levels, highest first.
    pub const ALL: [Self; 3] = [Self::High, Self::Normal, Self::Low];

    /// Returns the name used in the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::High => "high",
            Self::Normal => "normal",
            Self::Low => "low",
        }
    }

    /// Returns the level with this name in the API.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|priority| priority.as_str() == name)
    }

    #[allow(clippy::trivially_copy_pass_by_ref)] // for serde
    pub(crate) const fn is_normal(&self) -> bool {
        matches!(self, Self::Normal)
    }

    /// Returns the cost of a turn. A level with a lower cost gets more turns.
    const fn stride(self) -> u64 {
        match self {
            Self::High => 1,
            Self::Normal => 4,
            Self::Low => 16,
        }
    }

    /// Returns the middle of the level's queue keys. Each level has about a third of all keys. New
    /// jobs get keys from the middle upwards, returning jobs get keys below it, and neither
    /// ever reach another level. The `normal` level has the middle of the whole range, like a queue
    /// without levels, so that older records stay valid.
    const fn middle_key(self) -> u64 {
        match self {
            Self::High => 1 << 62,
            Self::Normal => 1 << 63,
            Self::Low => 3 << 62,
        }
    }

    /// Returns the lowest queue key of the level.
    #[must_use]
    pub const fn first_key(self) -> u64 {
        match self {
            Self::High => 0,
            Self::Normal => 3 << 61,
            Self::Low => 5 << 61,
        }
    }

    /// Returns the level that a queue key belongs to.
    #[must_use]
    pub const fn of_queue_key(queue_key: u64) -> Self {
        if queue_key < Self::Normal.first_key() {
            Self::High
        } else if queue_key < Self::Low.first_key() {
            Self::Normal
        } else {
            Self::Low
        }
    }
}

/// Number and size of queued jobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueSize {
    /// Number of jobs.
    pub jobs: u64,
    /// Stored size of the jobs, in bytes.
    pub bytes: u64,
}

impl QueueSize {
    /// Counts a further job of `size` bytes.
    pub const fn add(&mut self, size: u64) {
        self.jobs += 1;
        self.bytes += size;
    }

    /// Saturates because jobs that an older version has queued were not counted here.
    pub const fn take(&mut self, size: u64) {
        self.jobs = self.jobs.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(size);
    }
}

/// State of a level other than `normal`. The figures of `normal` are those of the whole queue minus
/// those of the other levels.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Level {
    /// Number of queue keys assigned below the middle.
    front: u64,
    /// Number of queue keys assigned from the middle upwards.
    back: u64,
    /// Jobs queued in the level.
    pub waiting: QueueSize,
}

impl Level {
    /// Assigns a queue key before all others of the level.
    pub const fn next_front_key(&mut self, priority: Priority) -> u64 {
        self.front += 1;
        priority.middle_key() - self.front
    }

    /// Assigns a queue key after all others of the level.
    pub const fn next_back_key(&mut self, priority: Priority) -> u64 {
        let queue_key = self.back_key(priority);
        self.back += 1;
        queue_key
    }

    /// Returns the queue key that the next new job would get.
    pub const fn back_key(&self, priority: Priority) -> u64 {
        priority.middle_key() + self.back
    }

    /// Used by serde to skip the field.
    pub fn is_unused(&self) -> bool {
        *self == Self::default()
    }
}

/// Level scheduler: decides which level is served next. Tags only grow, by at most 16 for each job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LevelScheduler {
    /// Virtual time: the tag of the job that was served last.
    now: u64,
    /// For each level, the tag of the job that was last served from it.
    served: [u64; 3],
}

impl LevelScheduler {
    /// Returns the tag of the job in `level` that has `ahead` jobs of the same level before it.
    const fn tag(&self, level: Priority, ahead: u64) -> u64 {
        let stride = level.stride();
        self.served[level as usize].saturating_add(stride.saturating_mul(ahead.saturating_add(1)))
    }

    /// Updates the state when a job enters a level that was empty.
    pub fn activate(&mut self, level: Priority) {
        let served = &mut self.served[level as usize];
        *served = (*served).max(self.now);
    }

    /// Updates the state when a job of `level` is assigned to a node. `others` are the other levels
    /// that have queued jobs.
    pub fn served(&mut self, level: Priority, others: impl Iterator<Item = Priority>) {
        let mut others = others.peekable();
        if others.peek().is_none() {
            return;
        }
        let tag = self.tag(level, 0);
        self.served[level as usize] = tag;
        self.now = self.now.max(tag);
        for other in others {
            // The level was passed over because no node could run its jobs. It is next, but does
            // not catch up on the turns it missed.
            if self.tag(other, 0) < self.now {
                self.served[other as usize] = self.now.saturating_sub(other.stride());
            }
        }
    }

    /// Returns which of these levels is next.
    pub fn next(&self, levels: impl Iterator<Item = Priority>) -> Option<Priority> {
        levels.min_by_key(|level| (self.tag(*level, 0), *level))
    }

    /// Returns how many of the `waiting` jobs in the level `other` are served before the job in
    /// `level` that has `ahead` jobs of the same level before it.
    #[must_use]
    pub fn served_before(&self, level: Priority, ahead: u64, other: Priority, waiting: u64) -> u64 {
        let tag = self.tag(level, ahead);
        // Between equal tags, the higher level is first.
        let until = if other < level {
            tag
        } else {
            tag.saturating_sub(1)
        };
        let turns = until.saturating_sub(self.served[other as usize]) / other.stride();
        turns.min(waiting)
    }

    /// Used by serde to skip the field.
    pub fn is_unused(&self) -> bool {
        *self == Self::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queue_keys_map_to_levels() {
        let (mut high, mut low) = (Level::default(), Level::default());
        assert_eq!(Priority::of_queue_key(0), Priority::High);
        assert_eq!(
            Priority::of_queue_key(high.next_front_key(Priority::High)),
            Priority::High
        );
        assert_eq!(
            Priority::of_queue_key(high.next_back_key(Priority::High)),
            Priority::High
        );
        for queue_key in [
            (1 << 63) - 1,
            1 << 63,
            (1 << 63) - (1 << 60),
            (1 << 63) + (1 << 60),
        ] {
            assert_eq!(Priority::of_queue_key(queue_key), Priority::Normal);
        }
        assert_eq!(
            Priority::of_queue_key(low.next_front_key(Priority::Low)),
            Priority::Low
        );
        assert_eq!(
            Priority::of_queue_key(low.next_back_key(Priority::Low)),
            Priority::Low
        );
        assert_eq!(Priority::of_queue_key(u64::MAX), Priority::Low);
        for priority in Priority::ALL {
            let queue_key = priority.first_key();
            assert_eq!(Priority::of_queue_key(queue_key), priority);
            assert_eq!(Priority::named(priority.as_str()), Some(priority));
        }
        assert_eq!(Priority::named("High"), None);
    }
}
