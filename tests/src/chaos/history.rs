//! Everything that clients and observers saw, in order.

use std::collections::BTreeMap;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde_json::Value;

use super::workload::has_given_up;
use crate::say;

/// The invariants. [`invariants`](super::invariants) lists where each is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Invariant {
    /// An acknowledged job has exactly one result in the end.
    I1,
    /// The same idempotency key is the same job.
    I2,
    /// A result never changes and is the same on all nodes.
    I3,
    /// The number of attempts only grows, and every execution belongs to an attempt.
    I4,
    /// Two attempts of one job do not overlap for longer than it takes to detect a lost node.
    I5,
    /// Every later read sees an acknowledged job, and no read goes back.
    I6,
    /// Nodes that have applied the same entries have the same state.
    I7,
    /// A node that is cut off from the majority acknowledges nothing.
    I8,
    /// Committed entries are permanent: the state at an index never changes.
    I9,
    /// Without faults, the cluster converges in bounded time and works.
    I10,
    /// Memory and disk usage are bounded.
    I11,
    /// A node whose disk has lost data does not take part.
    I12,
    /// Each run of a session counts once, and begins with what the run before it has saved.
    I13,
    /// Every job ends by itself, and all slots are free afterwards.
    I14,
    /// A job whose parties misbehave has the result that follows from their behaviour.
    I15,
    /// A restored disk is one instant: programs find what they could find after a kill.
    I16,
    /// A command acts once on the disk, or at most once if its answer is a failure.
    I17,
    /// No cancellation, purge, drain or orderly stop destroys work, and `not_saved` is true.
    I18,
    /// While one node is sick, jobs and runs finish through the others, and no file is lost.
    I19,
    /// Without a sick node, the cluster gives up no leader, no node and no process of a session.
    I20,
    /// No job is given up while a healthy node could run it.
    I21,
    /// Clients receive only expected answers.
    Answers,
    /// No process exits by itself without a reason.
    Processes,
    /// Every planned fault took effect.
    Faults,
    /// Every kind of job occurred, and had a result that was verified.
    Coverage,
}

impl fmt::Display for Invariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The program of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// Prints its name.
    Echo,
    /// Takes two seconds.
    Sleep,
    /// Takes eight seconds.
    Long,
    /// Prints 64 KiB.
    Large,
    /// Exits with code 3.
    Fails,
    /// Runs until its time limit.
    Endless,
}

/// Progress of a job. Later states have a greater rank: 2 for each attempt, and 1 more while the
/// job waits for the next one.
pub type Rank = u64;

/// A job as its submitter knows it.
#[derive(Clone, Debug)]
pub struct Record {
    /// The program.
    pub program: Program,
    /// The id, once an answer contained it.
    pub id: Option<String>,
    /// Set once a node has answered with 2xx.
    pub acknowledged: bool,
    /// Set once a node has confirmed the cancellation.
    pub cancelled: bool,
    /// Highest rank that a completed read has shown.
    seen: Rank,
    result: Option<u64>,
}

/// A violated invariant.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The invariant.
    pub invariant: Invariant,
    /// The observation.
    pub what: String,
    /// Time since the start of the run.
    pub at: Duration,
}

/// Counters of the clients.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    /// Submission requests sent.
    pub requests: u64,
    /// Acknowledgements of jobs that had been acknowledged before.
    pub joined: u64,
    /// Submissions that no node answered in time. They are resolved at the end.
    pub unknown: u64,
    /// Requests refused with 429 or 503.
    pub refused: u64,
    /// Requests without an answer.
    pub unanswered: u64,
    /// Reads that were checked.
    pub reads: u64,
    /// Confirmed cancellations.
    pub cancelled: u64,
    /// Submissions that were late because too many clients were active.
    pub late: u64,
}

/// Counts of one kind of check.
#[derive(Clone, Copy, Debug, Default)]
pub struct Checks {
    /// Checks that were made.
    pub made: u64,
    /// Those of them that found a violation.
    pub failed: u64,
}

#[derive(Debug, Default)]
struct Inner {
    jobs: BTreeMap<u64, Record>,
    violations: Vec<Violation>,
    tally: Tally,
    /// Jobs and runs that the cluster has given up, as they were shown, by id.
    given_up: BTreeMap<String, Value>,
    /// Times at which an acknowledged request was sent and answered.
    accepted: Vec<(Instant, Instant)>,
    /// State hash at each index, with the node that reported it first.
    states: BTreeMap<u64, (String, u64)>,
    samples: u64,
    compared: u64,
    checks: BTreeMap<String, Checks>,
    /// Number of faults in progress, and the end of the last one.
    faults: (usize, Option<Instant>),
}

/// The record of a chaos run.
#[derive(Debug)]
pub struct History {
    began: Instant,
    inner: Mutex<Inner>,
}

impl Default for History {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            inner: Mutex::default(),
        }
    }
}

/// Maximum number of violations that are printed during the run. The report has all of them.
const SHOWN: usize = 30;

impl History {
    /// Keeps a job or a run for the final checks, if the cluster has given it up.
    pub fn note_if_given_up(&self, shown: &Value) {
        if has_given_up(shown) {
            self.lock()
                .given_up
                .insert(shown["id"].to_string(), shown.clone());
        }
    }

    /// Returns the jobs and runs that the cluster has given up.
    pub fn given_up(&self) -> Vec<Value> {
        self.lock().given_up.values().cloned().collect()
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the time since the start of the run.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Records a violation.
    pub fn violated(&self, invariant: Invariant, what: impl Into<String>) {
        let violation = Violation {
            invariant,
            what: what.into(),
            at: self.now(),
        };
        let mut inner = self.lock();
        if inner.violations.len() < SHOWN {
            say(&format!(
                "{:8.2}s VIOLATED {invariant}: {}",
                violation.at.as_secs_f64(),
                violation.what
            ));
        }
        inner.violations.push(violation);
    }

    /// Counts a check of some kind, and records a violation if it has failed.
    pub fn checked(&self, invariant: Invariant, kind: &str, result: Result<(), String>) {
        {
            let mut inner = self.lock();
            let checks = inner.checks.entry(kind.to_owned()).or_default();
            checks.made += 1;
            checks.failed += u64::from(result.is_err());
        }
        if let Err(what) = result {
            self.violated(invariant, format!("{kind}: {what}"));
        }
    }

    /// Returns the counts of each kind of check.
    #[must_use]
    pub fn checks(&self) -> BTreeMap<String, Checks> {
        self.lock().checks.clone()
    }

    /// Records the start of a fault.
    pub fn fault_begins(&self) {
        self.lock().faults.0 += 1;
    }

    /// Records the end of a fault.
    pub fn fault_ends(&self) {
        let mut inner = self.lock();
        inner.faults = (inner.faults.0 - 1, Some(Instant::now()));
    }

    /// Returns whether no fault was in progress from `margin` before `start` until now.
    #[must_use]
    pub fn is_calm(&self, start: Instant, margin: Duration) -> bool {
        let (active, ended) = self.lock().faults;
        active == 0 && ended.is_none_or(|ended| ended + margin < start)
    }

    /// Returns all violations.
    #[must_use]
    pub fn violations(&self) -> Vec<Violation> {
        self.lock().violations.clone()
    }

    /// Records that a job is about to be submitted.
    pub fn submitting(&self, job: u64, program: Program) {
        let record = Record {
            program,
            id: None,
            acknowledged: false,
            cancelled: false,
            seen: 0,
            result: None,
        };
        self.lock().jobs.insert(job, record);
    }

    /// Records that a node has answered a submission with 2xx. Returns whether it is the first such
    /// answer.
    pub fn acknowledged(&self, job: u64, id: &str, sent: Instant) -> bool {
        let mut inner = self.lock();
        inner.accepted.push((sent, Instant::now()));
        let Some(record) = inner.jobs.get_mut(&job) else {
            return false;
        };
        let first = !record.acknowledged;
        record.acknowledged = true;
        let other = match &record.id {
            None => {
                record.id = Some(id.to_owned());
                None
            }
            Some(known) if known != id => Some(known.clone()),
            Some(_) => None,
        };
        if !first {
            inner.tally.joined += 1;
        }
        drop(inner);
        if let Some(other) = other {
            let what = format!("the key of job {job} was answered with {other}, then with {id}");
            self.violated(Invariant::I2, what);
        }
        first
    }

    /// Records a confirmed cancellation.
    pub fn cancelled(&self, job: u64) {
        let mut inner = self.lock();
        inner.tally.cancelled += 1;
        if let Some(record) = inner.jobs.get_mut(&job) {
            record.cancelled = true;
        }
    }

    /// Updates the counters.
    pub fn tally(&self, change: impl FnOnce(&mut Tally)) {
        change(&mut self.lock().tally);
    }

    /// Returns the counters.
    #[must_use]
    pub fn figures(&self) -> Tally {
        self.lock().tally
    }

    /// Returns all jobs.
    #[must_use]
    pub fn jobs(&self) -> BTreeMap<u64, Record> {
        self.lock().jobs.clone()
    }

    /// Returns the number of acknowledged jobs.
    #[must_use]
    pub fn acknowledgements(&self) -> usize {
        let inner = self.lock();
        inner.jobs.values().filter(|job| job.acknowledged).count()
    }

    /// Returns when each acknowledged request was sent and answered.
    #[must_use]
    pub fn accepted(&self) -> Vec<(Instant, Instant)> {
        self.lock().accepted.clone()
    }

    /// Returns the lowest rank that a read that begins now may show.
    #[must_use]
    pub fn floor(&self, job: u64) -> Rank {
        self.lock().jobs.get(&job).map_or(0, |record| record.seen)
    }

    /// Checks a job as a read has shown it. `floor` is the rank from the start of the read.
    pub fn read(&self, job: u64, floor: Rank, shown: &Value, whom: &str) {
        let rank = rank(shown);
        let finished = shown["state"] == "finished";
        let digest = digest(shown);
        let mut inner = self.lock();
        inner.tally.reads += 1;
        let Some(record) = inner.jobs.get_mut(&job) else {
            return;
        };
        record.seen = record.seen.max(rank);
        let changed = match record.result {
            Some(known) if finished => known != digest,
            _ => {
                if finished {
                    record.result = Some(digest);
                }
                false
            }
        };
        drop(inner);
        if rank < floor {
            let what = format!("job {job} went back from {floor} to {rank} at {whom}: {shown}");
            self.violated(Invariant::I6, what);
        }
        if changed {
            let what = format!("the result of job {job} has changed at {whom}: {shown}");
            self.violated(Invariant::I3, what);
        }
    }

    /// Checks the state hash that a node reports at an index.
    pub fn state(&self, node: u64, index: u64, hash: &str) {
        let mut inner = self.lock();
        inner.samples += 1;
        let (first, other) = inner
            .states
            .entry(index)
            .or_insert_with(|| (hash.to_owned(), node));
        let same = first == hash;
        let (first, other) = (first.clone(), *other);
        if other != node {
            inner.compared += 1;
        }
        drop(inner);
        if !same {
            let invariant = if other == node {
                Invariant::I9
            } else {
                Invariant::I7
            };
            let what = format!(
                "at index {index} node {other} has the state {first}, and node {node} has {hash}"
            );
            self.violated(invariant, what);
        }
    }

    /// Returns how many states were recorded, and how many of them were compared with another
    /// node's.
    #[must_use]
    pub fn samples(&self) -> (u64, u64) {
        let inner = self.lock();
        (inner.samples, inner.compared)
    }
}

/// Returns a digest of a job as shown. It must not change once the job has finished.
#[must_use]
pub fn digest(shown: &Value) -> u64 {
    let mut hasher = DefaultHasher::new();
    shown.to_string().hash(&mut hasher);
    hasher.finish()
}

fn rank(shown: &Value) -> Rank {
    let attempts = shown["attempts"].as_u64().unwrap_or_default();
    match shown["state"].as_str() {
        Some("finished") => Rank::MAX,
        Some("running") => 2 * attempts,
        _ => 2 * attempts + 1,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn violated(history: &History) -> Vec<Invariant> {
        let all = history.violations();
        all.iter().map(|violation| violation.invariant).collect()
    }

    #[test]
    fn states_only_go_forward() {
        let history = History::default();
        history.submitting(1, Program::Echo);
        let shown = |state: &str, attempts: u64| json!({ "state": state, "attempts": attempts });
        for next in [
            shown("queued", 0),
            shown("running", 1),
            shown("queued", 1),
            shown("running", 2),
            shown("finished", 2),
            shown("finished", 2),
        ] {
            history.read(1, history.floor(1), &next, "a node");
        }
        assert!(violated(&history).is_empty());
        history.read(1, history.floor(1), &shown("running", 2), "a node");
        assert_eq!(violated(&history), [Invariant::I6]);
        // A read that began earlier may show an earlier state.
        history.read(1, 0, &shown("running", 2), "a node");
        assert_eq!(violated(&history).len(), 1);
        history.read(1, 0, &shown("finished", 3), "a node");
        assert_eq!(violated(&history), [Invariant::I6, Invariant::I3]);
    }

    #[test]
    fn keys_and_indexes_are_unique() {
        let history = History::default();
        history.submitting(1, Program::Echo);
        assert!(history.acknowledged(1, "a", Instant::now()));
        assert!(!history.acknowledged(1, "a", Instant::now()));
        history.state(1, 7, "x");
        history.state(2, 7, "x");
        assert!(violated(&history).is_empty());
        history.acknowledged(1, "b", Instant::now());
        history.state(3, 7, "y");
        history.state(1, 7, "z");
        assert_eq!(
            violated(&history),
            [Invariant::I2, Invariant::I7, Invariant::I9]
        );
    }
}
