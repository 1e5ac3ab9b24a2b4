//! Record of everything that is observed from outside the cluster, and the invariants that it must
//! satisfy.
//!
//! [`History`] checks the following invariants:
//!
//! - A term has one leader ([`History::leads`]).
//! - Ledgers at the same index have the same hash ([`History::stands`]).
//! - The applied index of a running node never decreases ([`History::stands`]).
//! - An acknowledged job, and a result that any node has shown, are visible to every linearizable
//!   read that begins later ([`History::read`]).
//! - Retries with the same key refer to the same job ([`History::acknowledged`]).
//! - A result never changes, and comes from an attempt that was executed ([`History::finished`]).
//! - The attempts of a job have increasing numbers, and each is assigned to one process and
//!   executed once ([`History::assigned`], [`History::executed`]).
//!
//! [`cluster`](super::cluster) checks these:
//!
//! - A node can restart with the data that it has.
//! - No node opens connections in a loop without pauses.
//! - In the end, all acknowledged jobs are finished and all ledgers are equal.
//!
//! `quorun_consensus::simulation` checks that all nodes apply the same log, each batch in the term
//! of the leader that stamped it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorun_consensus::Handle;
use quorun_ledger::{StateHash, StoreError};
use quorun_model::checkpoint::Saved;
use quorun_model::{Job, JobId, JobState, NodeId, Verdict};

/// A process of a node: its id and its incarnation.
pub(super) type Process = (NodeId, u64);

/// A job with its output.
pub(super) struct Seen {
    pub(super) job: Job,
    pub(super) stdout: String,
    pub(super) saved: Option<Box<Saved>>,
}

impl Seen {
    /// Reads a job from a node's ledger.
    pub(super) fn read(consensus: &Handle, job: JobId) -> Result<Option<Self>, StoreError> {
        let view = consensus.view();
        let output = view.output(job)?.unwrap_or_default();
        Ok(view.job(job)?.map(|job| Self {
            job,
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            saved: output.saved,
        }))
    }
}

/// Returns the true time since the start of the simulation. Only a host can call this.
pub(super) fn now() -> Duration {
    turmoil::sim_elapsed().unwrap()
}

/// The parts of a result that must not change.
type Outcome = (u32, Option<NodeId>, Verdict, String);

/// Record of all observations.
#[derive(Debug, Default)]
pub(super) struct History {
    leaders: BTreeMap<u64, NodeId>,
    hashes: BTreeMap<u64, StateHash>,
    /// Highest applied index by node and incarnation.
    applied: BTreeMap<Process, u64>,
    /// Acknowledged jobs by idempotency key.
    pub(super) jobs: BTreeMap<String, JobId>,
    results: BTreeMap<JobId, Outcome>,
    assigned: BTreeMap<(JobId, u32), Process>,
    /// Highest attempt of each job that a process was notified of.
    newest: BTreeMap<(NodeId, u64, JobId), u32>,
    executed: BTreeMap<(JobId, u32), Process>,
    /// Output of the programs, recorded outside the cluster.
    printed: BTreeMap<(JobId, u32), String>,
    /// Jobs that a client has tried to cancel.
    pub(super) cancelled: BTreeSet<JobId>,
    /// Submissions whose results clients wait for, by key, with the time of the first request.
    pub(super) awaited: BTreeMap<String, Duration>,
    pub(super) longest_wait: Duration,
    /// Latest time at which each job is known not to have finished.
    pub(super) unfinished_at: BTreeMap<JobId, Duration>,
    /// Events that only a fault justifies.
    pub(super) upsets: Vec<String>,
    /// Number of runs of sessions that were answered and saved.
    pub(super) session_runs: usize,
    violations: Vec<String>,
    /// Number of reads that were answered.
    pub(super) reads: usize,
}

/// Shared by all observers.
pub(super) type Shared = Arc<Mutex<History>>;

impl History {
    pub(super) fn wrong(&mut self, what: String) {
        tracing::error!(what, "violation");
        self.violations.push(what);
    }

    pub(super) fn violations(&self) -> &[String] {
        &self.violations
    }

    /// Returns the number of terms that had a leader.
    pub(super) fn terms(&self) -> usize {
        self.leaders.len()
    }

    pub(super) fn attempts(&self) -> usize {
        self.executed.len()
    }

    /// Records that a node claims to lead.
    pub(super) fn leads(&mut self, term: u64, node: NodeId) {
        if !self.leaders.contains_key(&term) {
            self.upsets.push(format!("node {node} became the leader"));
        }
        let leader = *self.leaders.entry(term).or_insert(node);
        if leader != node {
            self.wrong(format!("term {term} has two leaders: {leader} and {node}"));
        }
    }

    /// Records the index up to which a node has applied the log, and the hash of its ledger.
    pub(super) fn stands(&mut self, process: Process, index: u64, hash: StateHash) {
        let known = *self.hashes.entry(index).or_insert(hash);
        if known != hash {
            self.wrong(format!(
                "at entry {index} the ledger of {process:?} is {hash}, but another was {known}"
            ));
        }
        let before = self.applied.insert(process, index).unwrap_or(0);
        if before > index {
            self.wrong(format!("{process:?} went back from {before} to {index}"));
        }
    }

    /// Records that a client received an acknowledgement of its submission.
    pub(super) fn acknowledged(&mut self, key: &str, job: JobId) {
        self.unfinished_at.entry(job).or_insert(self.awaited[key]);
        let first = *self.jobs.entry(key.to_owned()).or_insert(job);
        if first != job {
            self.wrong(format!("{key} was taken as {first} and as {job}"));
        }
    }

    /// Returns whether any node has shown the job's result.
    pub(super) fn has_result(&self, job: JobId) -> bool {
        self.results.contains_key(&job)
    }

    /// Records a linearizable read of a job that was acknowledged before. `had_result` says whether
    /// its result was known when the read began.
    pub(super) fn read(&mut self, job: JobId, had_result: bool, found: Option<&Seen>) {
        self.reads += 1;
        match found {
            None => self.wrong(format!("{job} was acknowledged, but is not there")),
            Some(seen) if seen.job.state == JobState::Finished => self.finished(seen),
            Some(Seen { job, .. }) if had_result => {
                self.wrong(format!("{} had finished, but is {:?}", job.id, job.state));
            }
            Some(_) => {}
        }
    }

    /// Records a finished job as a node shows it.
    pub(super) fn finished(&mut self, Seen { job, stdout, saved }: &Seen) {
        let id = job.id;
        let Some(outcome) = &job.outcome else {
            self.wrong(format!("{id} has finished without an outcome"));
            return;
        };
        let seen = (job.attempt, job.node, outcome.verdict, stdout.to_owned());
        let first = self.results.entry(id).or_insert_with(|| seen.clone());
        if *first != seen {
            let first = first.clone();
            self.wrong(format!("the result of {id} was {first:?} and is {seen:?}"));
        }
        match outcome.verdict {
            Verdict::Cancelled if self.cancelled.contains(&id) => {}
            // A repetition of this run would act twice.
            Verdict::InternalError if saved.as_ref().is_some_and(|saved| saved.partly) => {}
            Verdict::Accepted => {
                if self.printed.get(&(id, job.attempt)) != Some(stdout) {
                    self.wrong(format!(
                        "attempt {} of {id} has not printed {stdout:?}",
                        job.attempt
                    ));
                }
            }
            other => self.wrong(format!("{id} ended with {other:?}: {:?}", outcome.message)),
        }
    }

    /// Records that a process was notified of an attempt.
    pub(super) fn assigned(&mut self, process: Process, job: JobId, attempt: u32, to: Process) {
        if attempt > 1 && !self.assigned.contains_key(&(job, attempt)) {
            self.upsets.push(format!("{job} was repeated"));
        }
        let first = *self.assigned.entry((job, attempt)).or_insert(to);
        if first != to {
            self.wrong(format!(
                "attempt {attempt} of {job} was given to {first:?} and to {to:?}"
            ));
        }
        let key = (process.0, process.1, job);
        let before = self.newest.insert(key, attempt).unwrap_or(0);
        if before >= attempt {
            self.wrong(format!(
                "{process:?} heard of attempt {attempt} of {job} after attempt {before}"
            ));
        }
    }

    /// Records that a process has executed an attempt completely.
    pub(super) fn executed(&mut self, process: Process, job: JobId, attempt: u32, printed: String) {
        if let Some(first) = self.executed.insert((job, attempt), process) {
            self.wrong(format!(
                "attempt {attempt} of {job} was executed by {first:?} and by {process:?}"
            ));
        }
        // The result of the first attempt that ends, or of a later one, is yet to be proposed.
        let is_first = self
            .printed
            .range((job, 0)..=(job, u32::MAX))
            .next()
            .is_none();
        if is_first && !self.cancelled.contains(&job) && !self.has_result(job) {
            self.unfinished_at.insert(job, now());
        }
        self.printed.insert((job, attempt), printed);
    }
}
