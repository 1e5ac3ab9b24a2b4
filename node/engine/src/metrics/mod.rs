//! Metrics of a node. This module and `callbacks` count events; `monitoring` adds the values that
//! are read at each scrape, and encodes all of them.
//!
//! Metrics describe one node since its start. The exceptions begin with `quorun_ledger_`. They
//! describe the ledger, and are the same on all nodes that have applied the same entries, so they
//! must not be summed over the nodes. Among these, `quorun_ledger_retries` only counts what this
//! node has applied since its start.

mod callbacks;

pub use callbacks::{AttemptResult, CallbackMetrics, LookupResult};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use quorun_ledger::Completion;
use quorun_metrics::Histogram;
use quorun_model::Verdict;
use quorun_opaque::OpaqueArc;

use crate::admission::{LimitExceeded, Resource, Scope};

/// Counters that differ in the value of one label.
#[derive(Clone, Debug)]
struct Counters {
    label: &'static str,
    family: Family<[(&'static str, &'static str); 1], Counter>,
}

impl Counters {
    /// Creates the counters of these values at zero, so that Prometheus sees their first increase.
    fn new(label: &'static str, values: impl IntoIterator<Item = &'static str>) -> Self {
        let family = Family::default();
        for value in values {
            drop(family.get_or_create(&[(label, value)]));
        }
        Self { label, family }
    }

    fn inc(&self, value: &'static str) {
        self.family.get_or_create(&[(self.label, value)]).inc();
    }
}

/// Reason for which a submission failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The queue has reached its maximum number of jobs.
    QueueJobs,
    /// The waiting jobs would exceed their maximum total size.
    QueueBytes,
    /// The disk has too little free space.
    Disk,
    /// No leader was reached.
    NoLeader,
    /// The cluster did not confirm the submission.
    Unconfirmed,
}

impl Failure {
    const ALL: [Self; 5] = [
        Self::QueueJobs,
        Self::QueueBytes,
        Self::Disk,
        Self::NoLeader,
        Self::Unconfirmed,
    ];

    const fn label(self) -> &'static str {
        match self {
            Self::QueueJobs => "queue_jobs",
            Self::QueueBytes => "queue_bytes",
            Self::Disk => "disk",
            Self::NoLeader => "no_leader",
            Self::Unconfirmed => "unconfirmed",
        }
    }
}

/// Returns the label of a limit of admission control.
const fn limit_label(scope: Scope, resource: Resource) -> &'static str {
    match (scope, resource) {
        (Scope::Client | Scope::EndUser, Resource::Connections) => "client_connections",
        (Scope::Node, Resource::Connections) => "node_connections",
        (Scope::Client | Scope::EndUser, Resource::Waiting) => "client_waiting",
        (Scope::Node, Resource::Waiting) => "node_waiting",
        (Scope::Client | Scope::EndUser, Resource::BodyBytes) => "client_body_bytes",
        (Scope::Node, Resource::BodyBytes) => "node_body_bytes",
    }
}

/// Returns all reasons for which submissions, waiting requests and connections are rejected.
fn refusal_labels() -> impl Iterator<Item = &'static str> {
    [
        Resource::Connections,
        Resource::Waiting,
        Resource::BodyBytes,
    ]
    .into_iter()
    .flat_map(|resource| [Scope::Client, Scope::Node].map(|scope| limit_label(scope, resource)))
    .chain(Failure::ALL.map(Failure::label))
}

/// Reason why an attempt was aborted.
#[derive(Clone, Copy, Debug)]
pub enum Abort {
    /// It has passed its deadline.
    Deadline,
    /// It went on after its cancellation.
    Cancellation,
    /// The ledger had assigned it, but it did not run.
    Lost,
}

impl Abort {
    const ALL: [Self; 3] = [Self::Deadline, Self::Cancellation, Self::Lost];

    const fn label(self) -> &'static str {
        match self {
            Self::Deadline => "deadline",
            Self::Cancellation => "cancellation",
            Self::Lost => "lost",
        }
    }
}

/// Events that a node counts. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Metrics {
    inner: OpaqueArc<Inner>,
}

impl std::ops::Deref for Metrics {
    type Target = Inner;

    fn deref(&self) -> &Inner {
        &self.inner
    }
}

/// The counters and histograms.
#[derive(Debug)]
pub struct Inner {
    /// Time from the head of a submission until it is proposed.
    pub http: Histogram,
    /// Time from the assignment of an attempt in this node's ledger until the judge receives it.
    pub start: Histogram,
    /// Wall-clock time of programs.
    pub program: Histogram,
    /// Time from the end of an attempt until its result is committed.
    pub result: Histogram,
    /// Time from the end of a job in this node's ledger until a waiting client is answered.
    pub notify: Histogram,
    /// Metrics of the callbacks that this node sends.
    pub callbacks: CallbackMetrics,
    accepted: Counter,
    joined: Counter,
    refused: Counters,
    attempts: Counters,
    fenced: Counter,
    given_back: Counter,
    aborted: Counters,
    session_runs: Counters,
    failed_checkpoints: Counter,
    retries: Counter,
    finishes: Counter,
    /// The counters under their names.
    pub(crate) registry: Registry,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::default();
        let callbacks = CallbackMetrics::default();
        callbacks.register(&mut registry);
        let mut family = |name: &str, help: &str, counters: Counters| {
            registry.register(name, help, counters.family.clone());
            counters
        };
        let refused = family(
            "quorun_refused",
            "What this node turned away, by what there was too much of",
            Counters::new("reason", refusal_labels()),
        );
        let attempts = family(
            "quorun_attempts_finished",
            "Attempts of this node whose result was committed",
            Counters::new("verdict", Verdict::ALL.map(Verdict::as_str)),
        );
        let aborted = family(
            "quorun_attempts_aborted",
            "Attempts that this node dropped because they were stalled, ignored a cancellation, or did not run",
            Counters::new("reason", Abort::ALL.map(Abort::label)),
        );
        let session_runs = family(
            "quorun_session_runs",
            "Runs that have ended in the live sessions of this node, by whether it could take their checkpoint",
            Counters::new("checkpoint", ["taken", "failed"]),
        );
        let mut counter = |name: &str, help: &str| {
            let counter: Counter = Counter::default();
            registry.register(name, help, counter.clone());
            counter
        };
        let inner = Inner {
            http: Histogram::of_times(),
            start: Histogram::of_times(),
            program: Histogram::of_times(),
            result: Histogram::of_times(),
            notify: Histogram::of_times(),
            callbacks,
            accepted: counter(
                "quorun_jobs_accepted",
                "Jobs that this node accepted from clients",
            ),
            joined: counter(
                "quorun_jobs_joined",
                "Submissions to this node that joined an earlier job by their key",
            ),
            refused,
            attempts,
            fenced: counter(
                "quorun_attempts_fenced",
                "Attempts of this node whose result came too late",
            ),
            given_back: counter(
                "quorun_attempts_given_back",
                "Attempts that this node could not run and gave back",
            ),
            aborted,
            session_runs,
            failed_checkpoints: counter(
                "quorun_session_checkpoints_failed",
                "Checkpoints that this node could not take or store, after runs and between them",
            ),
            retries: counter(
                "quorun_ledger_retries",
                "Second and later attempts that the ledger has shown since this node's start",
            ),
            finishes: Counter::default(),
            registry,
        };
        Self {
            inner: OpaqueArc::new(inner),
        }
    }
}

impl Inner {
    /// Counts a submission that was accepted, or that joined an earlier one.
    pub fn accepted(&self, joined: bool) {
        let counter = if joined { &self.joined } else { &self.accepted };
        counter.inc();
    }

    /// Counts a request that was rejected by a limit of this node.
    pub fn refused(&self, full: &LimitExceeded) {
        self.refused.inc(limit_label(full.scope, full.resource));
    }

    /// Counts a submission that failed.
    pub fn failed(&self, failure: Failure) {
        self.refused.inc(failure.label());
    }

    /// Counts an attempt of this node whose report was answered.
    pub fn ended(&self, verdict: Verdict, completion: Option<Completion>) {
        if completion == Some(Completion::Fenced) {
            self.fenced.inc();
        } else {
            self.attempts.inc(verdict.as_str());
        }
    }

    /// Counts a run that has ended in a live session.
    pub fn session_run(&self, has_checkpoint: bool) {
        self.session_runs
            .inc(if has_checkpoint { "taken" } else { "failed" });
    }

    /// Counts a checkpoint that could not be taken or stored.
    pub fn checkpoint_failed(&self) {
        self.failed_checkpoints.inc();
    }

    /// Counts an attempt that this node could not run.
    pub fn given_back(&self) {
        self.given_back.inc();
    }

    /// Counts an attempt that this node had to abort.
    pub fn aborted(&self, reason: Abort) {
        self.aborted.inc(reason.label());
    }

    /// Counts second and later attempts at jobs, as shown by the ledger.
    pub fn retried(&self, attempts: u32) {
        self.retries.inc_by(attempts.into());
    }

    /// Counts jobs that have finished on any node.
    pub fn finished(&self, jobs: u32) {
        self.finishes.inc_by(jobs.into());
    }

    /// Returns the number of jobs that have finished since this node started.
    #[must_use]
    pub fn finishes(&self) -> u64 {
        self.finishes.get()
    }
}
