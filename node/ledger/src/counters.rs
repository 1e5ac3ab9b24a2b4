//! Counters and scheduling state of the ledger.

use std::collections::BTreeMap;

use quorun_model::codec::DecodeError;
use quorun_model::job::{Job, JobId};
use quorun_model::priority::{Level, LevelScheduler, Priority, QueueSize};
use quorun_model::time::Timeline;
use quorun_model::{NodeId, RULES_ATTEMPTS, RULES_FAIR_QUEUE, codec};
use serde::{Deserialize, Serialize};

use crate::fair_queue::FairQueue;
use crate::hash::StateHash;
use crate::keys;

/// Counters and scheduling state of the ledger, kept in one record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    /// The ledger's date, in Unix milliseconds. It jumps with the clocks, so ages and deadlines use
    /// [`steady_ms`](Self::steady_ms).
    pub time_ms: u64,
    /// State of the steady time, once its rules have begun.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeline: Option<Timeline>,
    /// Largest difference between the time in a job's ID and its date, in whole hours.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub id_skew_hours: u64,
    /// Queue key that the next job returning to the `normal` level gets. Counts down.
    pub front: u64,
    /// Queue key that the next new job in the `normal` level gets. Counts up.
    pub back: u64,
    /// The node that was assigned a job last. Ties between equally busy nodes go to the next one
    /// after it.
    pub turn: NodeId,
    /// Number of queued jobs.
    pub queued: u64,
    /// Stored size of the queued jobs, in bytes.
    pub queued_bytes: u64,
    /// Number of running jobs.
    pub running: u64,
    /// Number of finished jobs.
    pub finished: u64,
    /// Stored size of the finished jobs, in bytes.
    pub finished_bytes: u64,
    /// Number of workers' reports that were dropped because their attempt was not the current one.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub fenced: u64,
    /// State of the `high` level.
    #[serde(default, skip_serializing_if = "Level::is_unused")]
    pub high: Level,
    /// State of the `low` level.
    #[serde(default, skip_serializing_if = "Level::is_unused")]
    pub low: Level,
    /// State of the scheduler between the levels.
    #[serde(default, skip_serializing_if = "LevelScheduler::is_unused")]
    pub turns: LevelScheduler,
    /// Queued jobs by language. Languages without queued jobs are absent. Jobs that an older
    /// version has queued are not included.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub languages: BTreeMap<String, QueueSize>,
    /// Progress of the age index of finished jobs.
    #[serde(default, skip_serializing_if = "AgeIndex::is_unkept")]
    pub ages: AgeIndex,
    /// Method that determines the stored size of jobs.
    #[serde(default, skip_serializing_if = "SizeMethod::is_payload")]
    pub weights: SizeMethod,
    /// Stored size of the finished jobs with a pending callback, in bytes. Includes only jobs in
    /// the index of such jobs.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub undelivered_bytes: u64,
    /// ID below which jobs are not yet in the sums of what owners and end users hold. It is set only
    /// while the jobs of an older version are counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uncounted_below: Option<JobId>,
    /// Number of the active rules, see [`RULES`]; 0 if they began before rules were numbered. A
    /// program that knows only older rules must not continue with this ledger, because its copy
    /// would diverge from those of the other nodes.
    #[serde(default, skip_serializing_if = "is_none_begun")]
    pub rules: u32,
    /// Fair queueing state of each level, in the order of the levels.
    #[serde(default, skip_serializing_if = "FairQueue::are_unused")]
    pub rounds: [FairQueue; 3],
    /// Number of markers of recently purged jobs.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub purged: u64,
    /// Number of queued jobs that are [deferred](crate::Command::Defer).
    #[serde(default, skip_serializing_if = "is_zero")]
    pub deferred: u64,
    /// Stored size of the sessions and their last runs, in bytes. It counts towards the quotas of
    /// their owners.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub session_bytes: u64,
    /// State hash over all records except this one.
    pub hash: StateHash,
}

/// Progress of the age index, the index of finished jobs by the time they finished. Under older
/// rules it can be missing or incomplete.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AgeIndex {
    /// The index does not exist.
    #[default]
    Unkept,
    /// The index contains all jobs that have finished since it was started, and those of the older
    /// ones that were examined so far.
    Begun {
        /// The job that was examined last. Jobs are examined in the order of their IDs.
        seen: JobId,
        /// The last job that existed when the index was started.
        last: JobId,
    },
    /// The index contains all finished jobs.
    Kept,
}

impl AgeIndex {
    #[allow(clippy::trivially_copy_pass_by_ref)] // for serde
    fn is_unkept(&self) -> bool {
        *self == Self::Unkept
    }
}

/// Method that determines the stored size of jobs. Under older rules it can be that by payload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SizeMethod {
    /// By payload.
    #[default]
    Payload,
    /// By records for new jobs and for the existing jobs that were converted so far.
    Begun {
        /// The job that was converted last. Jobs are converted in the order of their IDs.
        seen: JobId,
        /// The last job that existed when the conversion began.
        last: JobId,
    },
    /// By records for all jobs. See [`stored_size`](crate::stored_size).
    Records,
}

impl SizeMethod {
    #[allow(clippy::trivially_copy_pass_by_ref)] // for serde
    fn is_payload(&self) -> bool {
        *self == Self::Payload
    }
}

#[allow(clippy::trivially_copy_pass_by_ref)] // for serde
const fn is_none_begun(rules: &u32) -> bool {
    *rules == 0
}

#[allow(clippy::trivially_copy_pass_by_ref)] // for serde
const fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl Default for Counters {
    fn default() -> Self {
        // The middle of the range leaves as much room before the first job as after it.
        const MIDDLE: u64 = 1 << 63;
        Self {
            time_ms: 0,
            timeline: None,
            id_skew_hours: 0,
            front: MIDDLE - 1,
            back: MIDDLE,
            turn: 0,
            queued: 0,
            queued_bytes: 0,
            running: 0,
            finished: 0,
            finished_bytes: 0,
            fenced: 0,
            high: Level::default(),
            low: Level::default(),
            turns: LevelScheduler::default(),
            languages: BTreeMap::new(),
            ages: AgeIndex::Unkept,
            weights: SizeMethod::Payload,
            undelivered_bytes: 0,
            uncounted_below: None,
            rules: 0,
            rounds: [FairQueue::default(); 3],
            purged: 0,
            deferred: 0,
            session_bytes: 0,
            hash: StateHash::default(),
        }
    }
}

impl Counters {
    /// Encodes the record. If numbered rules are active, the record gets a version that programs
    /// without numbered rules cannot read, because they must not continue with this ledger.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        if self.rules > 0 {
            codec::encode_ruled(self)
        } else {
            codec::encode(self)
        }
    }

    /// Decodes a record written by [`encode`](Self::encode).
    ///
    /// # Errors
    /// Returns an error if the bytes are not counters in a known version.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        codec::decode_ruled(bytes)
    }

    /// Returns whether older rules apply, at least to some of the jobs. This is the case only until
    /// a ledger that a released program has begun is converted.
    pub(crate) const fn has_older_rules(&self) -> bool {
        self.rules < RULES_FAIR_QUEUE
    }

    /// Returns whether the sums of what owners and end users hold include a job.
    #[must_use]
    pub fn is_in_shares(&self, job: JobId) -> bool {
        self.rules >= RULES_ATTEMPTS && self.uncounted_below.is_none_or(|below| job >= below)
    }

    /// Returns the jobs queued in a level.
    #[must_use]
    pub const fn waiting(&self, level: Priority) -> QueueSize {
        let (high, low) = (self.high.waiting, self.low.waiting);
        match level {
            Priority::High => high,
            Priority::Low => low,
            Priority::Normal => QueueSize {
                jobs: self.queued.saturating_sub(high.jobs + low.jobs),
                bytes: self.queued_bytes.saturating_sub(high.bytes + low.bytes),
            },
        }
    }

    /// Returns how many jobs are served before a job that enters `level` now and has `in_level`
    /// jobs of that level before it.
    pub(crate) fn ahead_of_new(&self, level: Priority, in_level: u64) -> u64 {
        let mut turns = self.turns;
        if self.waiting(level).jobs == 0 {
            turns.activate(level);
        }
        in_level + self.ahead_elsewhere(&turns, level, in_level)
    }

    /// Returns the fair queueing state of a level.
    #[must_use]
    pub const fn fair_queue(&self, level: Priority) -> &FairQueue {
        &self.rounds[level as usize]
    }

    pub(crate) const fn fair_queue_mut(&mut self, level: Priority) -> &mut FairQueue {
        &mut self.rounds[level as usize]
    }

    /// Starts fair queueing between owners in all levels. New jobs are queued in rounds from now
    /// on.
    pub(crate) fn start_fair_queueing(&mut self) {
        for level in Priority::ALL {
            let next = match self.level_mut(level) {
                Some(other) => other.back_key(level),
                None => self.back,
            };
            self.rounds[level as usize] = FairQueue::starting_at(next);
        }
    }

    /// Returns the key of a job's queue entry.
    #[must_use]
    pub fn queued(&self, job: &Job, queue_key: u64) -> Vec<u8> {
        if self.fair_queue(job.priority).contains(queue_key) {
            keys::queued_in_round(&job.needs(), queue_key, job.id)
        } else {
            keys::queued(&job.needs(), queue_key)
        }
    }

    /// Returns how many jobs of other levels are served before a job of `level` that has `in_level`
    /// jobs of its own level before it.
    pub(crate) fn ahead_elsewhere(
        &self,
        turns: &LevelScheduler,
        level: Priority,
        in_level: u64,
    ) -> u64 {
        let others = Priority::ALL.into_iter().filter(|other| *other != level);
        others
            .map(|other| {
                // An empty level gets no turns.
                let waiting = self.waiting(other).jobs;
                turns.served_before(level, in_level, other, waiting)
            })
            .sum()
    }

    /// Returns the levels that have queued jobs.
    pub(crate) fn waiting_levels(&self) -> impl Iterator<Item = Priority> {
        let waits = Priority::ALL.map(|level| (level, self.waiting(level).jobs > 0));
        waits
            .into_iter()
            .filter_map(|(level, waits)| waits.then_some(level))
    }

    pub(crate) const fn level_mut(&mut self, level: Priority) -> Option<&mut Level> {
        match level {
            Priority::High => Some(&mut self.high),
            Priority::Normal => None,
            Priority::Low => Some(&mut self.low),
        }
    }

    /// Assigns a queue key before all others of a level.
    pub(crate) fn next_front_key(&mut self, priority: Priority) -> u64 {
        if let Some(level) = self.level_mut(priority) {
            return level.next_front_key(priority);
        }
        self.front -= 1;
        self.front + 1
    }

    pub(crate) fn add_queued(&mut self, language: &str, priority: Priority, size: u64) {
        if self.waiting(priority).jobs == 0 {
            self.turns.activate(priority);
        }
        self.queued += 1;
        self.queued_bytes += size;
        if let Some(level) = self.level_mut(priority) {
            level.waiting.add(size);
        }
        match self.languages.get_mut(language) {
            Some(waiting) => waiting.add(size),
            None => {
                let mut waiting = QueueSize::default();
                waiting.add(size);
                self.languages.insert(language.to_owned(), waiting);
            }
        }
    }

    pub(crate) fn remove_queued(&mut self, language: &str, priority: Priority, size: u64) {
        self.queued -= 1;
        self.queued_bytes -= size;
        if let Some(level) = self.level_mut(priority) {
            level.waiting.take(size);
        }
        if let Some(waiting) = self.languages.get_mut(language) {
            waiting.take(size);
            if waiting.jobs == 0 {
                self.languages.remove(language);
            }
        }
        if self.queued == 0 {
            // Jobs that were not counted can leave wrong figures behind. With an empty queue, all
            // are 0.
            self.languages.clear();
        }
    }

    /// Updates the level scheduler after a job was assigned to a node. The job has already left the
    /// queue.
    pub(crate) fn served(&mut self, priority: Priority) {
        let mut turns = self.turns;
        turns.served(
            priority,
            self.waiting_levels().filter(|level| *level != priority),
        );
        self.turns = turns;
    }
}
