//! Metrics of a node at `/metrics`: the counters of the server, and in `exposition` the names and
//! descriptions of all metrics.
//!
//! Metrics describe one node since its start. The exceptions begin with `quorun_ledger_`. They
//! describe the ledger, and are the same on all nodes that have applied the same entries, so they
//! must not be summed over the nodes. Among these, `quorun_ledger_retries` only counts what this
//! node has applied since its start.

mod callbacks;
mod exposition;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::{Method, StatusCode};
use quorun_ledger::{Completion, Verdict};
use quorun_metrics::Histogram;

use crate::admission::{LimitExceeded, Scope};

pub use callbacks::{AttemptResult, CallbackMetrics, LookupResult};
pub use exposition::{FileFigures, Shown};

/// Routes with their own metrics. All other requests count as `other`.
pub const ROUTES: [(&str, &str); 81] = [
    ("POST", "/lang/{language}"),
    ("POST", "/v1/jobs"),
    ("GET", "/v1/jobs/{id}"),
    ("GET", "/v1/jobs"),
    ("DELETE", "/v1/jobs/{id}"),
    ("DELETE", "/v1/jobs"),
    ("GET", "/v1/jobs/{id}/events"),
    ("GET", "/v1/jobs/{id}/attach"),
    ("GET", "/v1/jobs/{id}/attempts"),
    ("POST", "/v1/jobs/{id}/callback"),
    ("POST", "/v1/jobs/batch"),
    ("POST", "/v1/jobs/wait"),
    ("POST", "/v1/jobs/cancel"),
    ("GET", "/v1/queue"),
    ("GET", "/v1/languages"),
    ("GET", "/v1/languages/{name}"),
    ("PUT", "/v1/languages/{name}"),
    ("PATCH", "/v1/languages/{name}"),
    ("DELETE", "/v1/languages/{name}"),
    ("POST", "/v1/files"),
    ("GET", "/v1/files"),
    ("PUT", "/v1/files/{sha256}"),
    ("GET", "/v1/files/{sha256}"),
    ("DELETE", "/v1/files/{sha256}"),
    ("GET", "/v1/problems"),
    ("PUT", "/v1/problems/{name}"),
    ("GET", "/v1/problems/{name}"),
    ("DELETE", "/v1/problems/{name}"),
    ("POST", "/v1/sessions"),
    ("GET", "/v1/sessions"),
    ("GET", "/v1/sessions/{id}"),
    ("DELETE", "/v1/sessions/{id}"),
    ("POST", "/v1/sessions/{id}/runs"),
    ("GET", "/v1/sessions/{id}/runs/{run}"),
    ("POST", "/v1/sessions/{id}/interrupt"),
    ("POST", "/v1/sessions/{id}/fork"),
    ("POST", "/v1/sessions/{id}/rewind"),
    ("GET", "/v1/sessions/{id}/archive"),
    ("GET", "/v1/sessions/{id}/files"),
    ("GET", "/v1/sessions/{id}/files/{path}"),
    ("PUT", "/v1/sessions/{id}/files/{path}"),
    ("DELETE", "/v1/sessions/{id}/files/{path}"),
    ("POST", "/v1/rejudgings"),
    ("GET", "/v1/rejudgings"),
    ("GET", "/v1/rejudgings/{id}"),
    ("DELETE", "/v1/rejudgings/{id}"),
    ("GET", "/v1/rejudgings/{id}/jobs"),
    ("POST", "/v1/rejudgings/{id}/apply"),
    ("GET", "/v1/cluster"),
    ("GET", "/v1/cluster/history"),
    ("GET", "/v1/cluster/backup"),
    ("POST", "/v1/cluster/nodes"),
    ("DELETE", "/v1/cluster/nodes/{id}"),
    ("POST", "/v1/cluster/nodes/{id}/drain"),
    ("POST", "/v1/cluster/leader"),
    ("GET", "/v1/cluster/settings"),
    ("PUT", "/v1/cluster/settings"),
    ("GET", "/v1/token"),
    ("GET", "/errors"),
    ("GET", "/errors/{type}"),
    ("GET", "/healthz"),
    ("GET", "/readyz"),
    ("GET", "/metrics"),
    ("GET", "/openapi.json"),
    ("GET", "/docs"),
    ("GET", "/"),
    ("POST", "/mcp"),
    // APIs of other systems
    ("GET", "judge0"),
    ("POST", "judge0"),
    ("DELETE", "judge0"),
    ("GET", "piston"),
    ("POST", "piston"),
    ("GET", "sandboxfusion"),
    ("POST", "sandboxfusion"),
    ("GET", "jobe"),
    ("POST", "jobe"),
    ("PUT", "jobe"),
    ("GET", "e2b"),
    ("POST", "e2b"),
    ("DELETE", "e2b"),
    ("", "other"),
];
/// Index of the route `other`.
const OTHER: usize = ROUTES.len() - 1;
const FIRST_STATUS: u16 = 100;
const STATUSES: usize = 500;

/// Reasons for which submissions, waiting requests and connections are rejected.
const REASONS: [&str; 11] = [
    "client_connections",
    "node_connections",
    "client_waiting",
    "node_waiting",
    "client_body_bytes",
    "node_body_bytes",
    "queue_jobs",
    "queue_bytes",
    "disk",
    "no_leader",
    "unconfirmed",
];

/// Reason for which a submission failed. The value is its index in `REASONS`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The queue has reached its maximum number of jobs.
    QueueJobs = 6,
    /// The waiting jobs would exceed their maximum total size.
    QueueBytes = 7,
    /// The disk has too little free space.
    Disk = 8,
    /// No leader was reached.
    NoLeader = 9,
    /// The cluster did not confirm the submission.
    Unconfirmed = 10,
}

/// Metrics of a node's server. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Metrics {
    inner: Arc<Inner>,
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
    /// Time from the assignment of an attempt in this node's ledger until the executor receives it.
    pub start: Histogram,
    /// Wall-clock time of programs.
    pub program: Histogram,
    /// Time from the end of an attempt until its result is committed.
    pub result: Histogram,
    /// Time from the end of a job in this node's ledger until a waiting client is answered.
    pub notify: Histogram,
    /// Metrics of the callbacks that this node sends.
    pub callbacks: CallbackMetrics,
    accepted: AtomicU64,
    joined: AtomicU64,
    refused: [AtomicU64; REASONS.len()],
    attempts: [AtomicU64; Verdict::ALL.len()],
    fenced: AtomicU64,
    given_back: AtomicU64,
    aborted: [AtomicU64; Abort::ALL.len()],
    started_early: AtomicU64,
    retries: AtomicU64,
    finishes: AtomicU64,
    requests: Vec<Requests>,
}

/// Metrics of the requests to one route.
#[derive(Debug)]
struct Requests {
    time: Histogram,
    /// Number of responses for each status code.
    counts: Box<[AtomicU64]>,
}

impl Default for Metrics {
    fn default() -> Self {
        let requests = || Requests {
            time: Histogram::of_times(),
            counts: (0..STATUSES).map(|_| AtomicU64::new(0)).collect(),
        };
        Self {
            inner: Arc::new(Inner {
                http: Histogram::of_times(),
                start: Histogram::of_times(),
                program: Histogram::of_times(),
                result: Histogram::of_times(),
                notify: Histogram::of_times(),
                callbacks: CallbackMetrics::default(),
                accepted: AtomicU64::new(0),
                joined: AtomicU64::new(0),
                refused: Default::default(),
                attempts: Default::default(),
                fenced: AtomicU64::new(0),
                given_back: AtomicU64::new(0),
                aborted: Default::default(),
                started_early: AtomicU64::new(0),
                retries: AtomicU64::new(0),
                finishes: AtomicU64::new(0),
                requests: ROUTES.iter().map(|_| requests()).collect(),
            }),
        }
    }
}

fn one_more(count: &AtomicU64) {
    count.fetch_add(1, Ordering::Relaxed);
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
    const ALL: [(Self, &str); 3] = [
        (Self::Deadline, "deadline"),
        (Self::Cancellation, "cancellation"),
        (Self::Lost, "lost"),
    ];
}

impl Inner {
    /// Counts a request once the head of its response is ready.
    pub fn answered(
        &self,
        method: &Method,
        route: Option<&str>,
        status: StatusCode,
        took: Duration,
    ) {
        let known = route.and_then(|route| {
            let known = (method.as_str(), route);
            ROUTES.iter().position(|route| *route == known)
        });
        let requests = &self.requests[known.unwrap_or(OTHER)];
        requests.time.took(took);
        let place = usize::from(status.as_u16().saturating_sub(FIRST_STATUS));
        if let Some(count) = requests.counts.get(place) {
            one_more(count);
        }
    }

    /// Counts a submission that was accepted, or that joined an earlier one.
    pub fn accepted(&self, joined: bool) {
        one_more(if joined { &self.joined } else { &self.accepted });
    }

    /// Counts a request that was rejected by a limit of this node.
    pub fn refused(&self, full: &LimitExceeded) {
        let place = 2 * full.resource as usize + usize::from(full.scope == Scope::Node);
        one_more(&self.refused[place]);
    }

    /// Counts a submission that failed.
    pub fn failed(&self, failure: Failure) {
        one_more(&self.refused[failure as usize]);
    }

    /// Counts an attempt of this node whose report was answered.
    pub fn ended(&self, verdict: Verdict, completion: Option<Completion>) {
        if completion == Some(Completion::Fenced) {
            return one_more(&self.fenced);
        }
        if let Some(place) = Verdict::ALL.iter().position(|known| *known == verdict) {
            one_more(&self.attempts[place]);
        }
    }

    /// Counts an attempt that this node could not run.
    pub fn given_back(&self) {
        one_more(&self.given_back);
    }

    /// Counts an attempt that this node had to abort.
    pub fn aborted(&self, reason: Abort) {
        one_more(&self.aborted[reason as usize]);
    }

    /// Counts a run of a session that has begun before its submission.
    pub fn started_early(&self) {
        one_more(&self.started_early);
    }

    /// Counts a second or later attempt at a job, as shown by the ledger.
    pub fn retried(&self) {
        one_more(&self.retries);
    }

    /// Counts a job that has finished on any node.
    pub fn finished(&self) {
        one_more(&self.finishes);
    }

    /// Returns the number of jobs that have finished since this node started.
    #[must_use]
    pub fn finishes(&self) -> u64 {
        self.finishes.load(Ordering::Relaxed)
    }
}
