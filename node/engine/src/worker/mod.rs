//! The worker: executes the attempts that the ledger assigns to this node, and repeats each report
//! until it is committed.
//!
//! `handle_assignment` takes an attempt through these modules:
//!
//! 1. `supervision` guards the next two against hangs and panics.
//! 2. `execution` takes the path of an unattended job, an interactive job or a run of a session.
//! 3. `preparation` makes the task that each path hands to the [`JobRunner`].
//! 4. `reporting` commits the result, or gives the attempt back.
//!
//! Every attempt ends, and its slot comes back:
//!
//! - It runs under a [deadline](quorun_sandbox::deadline).
//! - It does not wait for the file storage in its slot. It is deferred before its run, and vacates
//!   the slot after it, see `storing`.
//! - It waits for an image only while that is on its way, and without its slot, see `image`.
//! - `audit` gives back what the ledger has assigned and nothing runs.
//!
//! No attempt runs twice, although this node's ledger can lag behind its reports, and the events
//! behind the ledger. An attempt starts only if the ledger shows it, and one that has ended is
//! remembered for as long as the ledger shows it.

mod audit;
mod execution;
mod image;
mod leaving;
mod preparation;
mod prompts;
mod reporting;
mod storing;
mod supervision;

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use quorun_consensus::Handle;
use quorun_judge::{JobStreams, Task};
use quorun_ledger::Command;
use quorun_model::{JobId, JobResult, JobSpec, JobState, NodeId};
use quorun_sandbox::{OutputLog, Unavailable};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{Instrument, debug, info, info_span};

use self::reporting::record_span;
use self::storing::WaitingResults;
use crate::cluster::membership::Membership;
use crate::languages::images::ImageManager;
use crate::languages::registry::LanguageRegistry;
use crate::metrics::Metrics;
use crate::streams::input_channel::InputChannels;
use crate::streams::output_log::{Attempt, OutputLogs};
use crate::traces::{Context, Span};
use crate::{files, ledger};

/// Time limit of one proposal of a report. After it the report is proposed again.
const REPORT_DEADLINE: Duration = Duration::from_secs(5);

/// Reason why a node that shuts down gives its attempts back.
const SHUTTING_DOWN: &str = "the node was told to end";

/// Reason why an attempt has no result.
#[derive(Clone, Debug)]
pub enum NotRun {
    /// This node cannot execute the job now. The attempt counts if it has begun.
    Node(String),
    /// The file storage fails. The job waits for it.
    Storage(String),
}

impl NotRun {
    /// Describes the failure to read `what`.
    pub fn reading(what: &str, error: &files::Error) -> Self {
        let reason = format!("{what}: {error}");
        match error.is_outage() {
            true => Self::Storage(reason),
            false => Self::Node(reason),
        }
    }
}

impl From<Unavailable> for NotRun {
    fn from(unavailable: Unavailable) -> Self {
        Self::Node(unavailable.reason)
    }
}

/// Runs jobs. The simulation of a cluster replaces the sandboxes.
pub trait JobRunner: Send + Sync {
    /// Runs a task until it ends or is cancelled.
    fn execute_task(
        &self,
        task: Task,
        streams: JobStreams,
        cancel: CancellationToken,
    ) -> BoxFuture<'_, Result<JobResult, NotRun>>;

    /// Makes the node probe whether it can run jobs.
    fn doubt(&self) {}

    /// Returns the name of the image in which a session has a container on this node.
    fn image_of_container(&self, _session: uuid::Uuid) -> Option<String> {
        None
    }

    /// Adds to a job what its problem has, and converts a run of a released version.
    fn load_stored_parts<'a>(
        &'a self,
        _spec: &'a mut JobSpec,
    ) -> BoxFuture<'a, Result<(), files::Error>> {
        Box::pin(async { Ok(()) })
    }

    /// Stores the output files of a result before it is reported. See
    /// [`Files::store_outputs`](files::Files::store_outputs).
    fn store_outputs<'a>(
        &'a self,
        _result: &'a mut JobResult,
        _limit: Duration,
    ) -> BoxFuture<'a, Result<u64, files::Error>> {
        Box::pin(async { Ok(0) })
    }

    /// Returns the time within which a result must be reported after its output files were stored.
    fn report_within(&self) -> Duration {
        Duration::MAX
    }
}

/// Executes the attempts that are assigned to this node.
#[derive(Clone)]
pub struct Worker {
    inner: Arc<Inner>,
}

struct Inner {
    node: NodeId,
    incarnation: u64,
    consensus: Handle,
    judge: Box<dyn JobRunner>,
    outputs: OutputLogs,
    inputs: InputChannels,
    membership: Membership,
    registry: LanguageRegistry,
    images: ImageManager,
    metrics: Metrics,
    /// Running attempts: the attempt's number and the token that cancels it, by job.
    running: Mutex<HashMap<JobId, (u32, CancellationToken)>>,
    /// Attempts that have ended here, until `audit` finds that the ledger has let them go.
    ended: Mutex<BTreeSet<Attempt>>,
    waiting_results: WaitingResults,
    vacated: image::Vacated,
    /// Places for interactive jobs without a slot.
    prompts: tokio::sync::Semaphore,
    tasks: TaskTracker,
    /// Set while the node shuts down. Cancelled attempts are then released instead of reported.
    handing_back: AtomicBool,
}

/// Outcome of an attempt, as it is reported to the ledger.
enum Report {
    /// The job ends with this result.
    Result(Box<JobResult>),
    /// This node cannot execute the job now. The text is the reason. If no program has begun,
    /// `supervision` turns this into `Decline`.
    Release(String),
    /// The same, for an attempt that has not begun, and so does not count as one of the job's.
    Decline(String),
    /// The job must wait for the file storage. The text is the reason.
    Defer(String),
}

impl Report {
    /// Returns the report of a job that no further attempt would help.
    fn internal_error(message: String) -> Self {
        Self::Result(Box::new(JobResult::internal_error(message)))
    }
}

impl From<NotRun> for Report {
    fn from(not_run: NotRun) -> Self {
        match not_run {
            NotRun::Node(reason) => Self::Release(reason),
            NotRun::Storage(reason) => Self::Defer(reason),
        }
    }
}

/// An attempt that the ledger has assigned to this node.
struct Assignment {
    attempt: Attempt,
    /// Time at which this node's ledger showed it.
    seen_at: Instant,
    cancel: CancellationToken,
    /// Output so far, for clients that follow the job.
    output: OutputLog,
    /// Context of the attempt's span, if the job is traced.
    trace: Option<Context>,
}

impl Assignment {
    /// Begins a span within that of the attempt. It ends when it is dropped.
    fn begin_span(&self, name: &str) -> Option<Span> {
        self.trace.map(|trace| trace.span(name))
    }
}

/// Entry of an attempt among the running ones. It is removed however the attempt's task ends.
struct Entry<'a>(&'a Inner, Attempt);

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        let Self(inner, (job, attempt)) = self;
        let mut running = inner.running();
        inner.ended().insert((*job, *attempt));
        if running.get(job).is_some_and(|(known, _)| known == attempt) {
            running.remove(job);
        }
    }
}

/// Parts of the node that a [`Worker`] uses.
pub struct Parts {
    /// Number of interactive jobs that can wait for input without a slot.
    pub max_prompts: u16,
    /// Id of this node.
    pub node: NodeId,
    /// Incarnation of this process.
    pub incarnation: u64,
    /// Handle of the consensus.
    pub consensus: Handle,
    /// Judge of the attempts.
    pub judge: Box<dyn JobRunner>,
    /// Output logs of the attempts that run here.
    pub outputs: OutputLogs,
    /// Input channels of the interactive attempts that run here.
    pub inputs: InputChannels,
    /// Membership of this node.
    pub membership: Membership,
    /// Languages of the cluster.
    pub registry: LanguageRegistry,
    /// Images on this node.
    pub images: ImageManager,
    /// Metrics of this node.
    pub metrics: Metrics,
}

impl Worker {
    /// Creates a worker without attempts.
    #[must_use]
    pub fn new(parts: Parts) -> Self {
        Self {
            inner: Arc::new(Inner {
                node: parts.node,
                incarnation: parts.incarnation,
                consensus: parts.consensus,
                judge: parts.judge,
                outputs: parts.outputs,
                inputs: parts.inputs,
                membership: parts.membership,
                registry: parts.registry,
                images: parts.images,
                metrics: parts.metrics,
                running: Mutex::default(),
                ended: Mutex::default(),
                waiting_results: WaitingResults::default(),
                vacated: image::Vacated::default(),
                prompts: tokio::sync::Semaphore::new(parts.max_prompts.into()),
                tasks: TaskTracker::new(),
                handing_back: AtomicBool::new(false),
            }),
        }
    }

    /// Handles the assignment of an attempt to a node. `at` is the time at which this node's ledger
    /// showed it.
    pub fn assigned(&self, job: JobId, attempt: u32, node: NodeId, incarnation: u64, at: Instant) {
        // While the log is replayed after a start, assignments to earlier incarnations appear
        // again.
        if node == self.inner.node && incarnation == self.inner.incarnation {
            self.start_attempt(job, attempt, at);
        }
    }

    /// Handles the revocation of an attempt from a node.
    pub fn revoked(&self, job: JobId, attempt: u32, node: NodeId) {
        if node != self.inner.node {
            return;
        }
        if let Some((running, cancel)) = self.inner.running().get(&job)
            && *running == attempt
        {
            info!(%job, attempt, "attempt revoked");
            cancel.cancel();
        }
    }

    /// Synchronizes the running attempts with the ledger, after events were skipped.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub async fn reconcile(&self) -> Result<(), ledger::ReadFailed> {
        let node = self.inner.node;
        let incarnation = self.inner.incarnation;
        let attempts = ledger::read(&self.inner.consensus, move |view| {
            let mut attempts = Vec::new();
            if view
                .node(node)?
                .is_some_and(|n| n.incarnation == incarnation)
            {
                for (job, attempt) in view.attempts(node)? {
                    let record = view.job(job)?;
                    let runs = record.is_some_and(|j| j.state == JobState::Running);
                    attempts.push((job, attempt, runs));
                }
            }
            Ok(attempts)
        })
        .await?;

        let mut wanted = HashMap::new();
        for (job, attempt, runs) in attempts {
            if runs {
                wanted.insert(job, attempt);
            } else if !self.inner.running().contains_key(&job) {
                // The job was cancelled before this node noticed the assignment. Nothing runs,
                // but the slot is still taken.
                self.inner
                    .release_idle_attempt((job, attempt), "cancelled before it was started");
            }
        }

        for (job, (attempt, cancel)) in self.inner.running().iter() {
            if wanted.get(job) != Some(attempt) {
                cancel.cancel();
            }
        }
        for (job, attempt) in wanted {
            self.start_attempt(job, attempt, Instant::now());
        }
        Ok(())
    }

    /// Returns the number of running attempts.
    #[must_use]
    pub fn busy(&self) -> usize {
        self.inner.running().len()
    }

    /// Spawns the task of an attempt, unless it has ended, or it or a later one runs already.
    fn start_attempt(&self, job: JobId, attempt: u32, seen_at: Instant) {
        let mut running = self.inner.running();
        let is_running = running
            .get(&job)
            .is_some_and(|(known, _)| *known >= attempt);
        if is_running || self.inner.ended().contains(&(job, attempt)) {
            return;
        }

        let assignment = Assignment {
            attempt: (job, attempt),
            seen_at,
            cancel: CancellationToken::new(),
            output: OutputLog::default(),
            trace: None,
        };
        // An older attempt of the same job on this node is void.
        if let Some((_, old)) = running.insert(job, (attempt, assignment.cancel.clone())) {
            old.cancel();
        }
        drop(running);

        // Open the output log now, so that a follower that learns of the assignment finds the
        // attempt. The log lives until the report is settled, so that a follower finds either the
        // log or the result.
        let log = self
            .inner
            .outputs
            .open((job, attempt), assignment.output.clone());

        let inner = Arc::clone(&self.inner);
        let span = info_span!("attempt", %job, attempt);
        self.inner.tasks.spawn(
            async move {
                let _entry = Entry(&inner, (job, attempt));
                inner.handle_assignment(assignment).await;
                drop(log);
            }
            .instrument(span),
        );
    }
}

impl Inner {
    fn running(&self) -> std::sync::MutexGuard<'_, HashMap<JobId, (u32, CancellationToken)>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn ended(&self) -> std::sync::MutexGuard<'_, BTreeSet<Attempt>> {
        self.ended.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Gives back an attempt that has a slot in the ledger, but does not run.
    fn release_idle_attempt(self: &Arc<Self>, (job, attempt): Attempt, reason: &str) {
        let release = Command::Release {
            job,
            attempt,
            node: self.node,
            reason: reason.to_owned(),
        };
        let inner = Arc::clone(self);
        self.tasks
            .spawn(async move { inner.commit_command(release).await });
    }

    /// Takes an attempt from its assignment to its committed report.
    async fn handle_assignment(&self, mut assignment: Assignment) {
        debug!("attempt started");
        let spec = match self.read_spec(&assignment).await {
            Ok(Some(spec)) => spec,
            Ok(None) => return debug!("the attempt is over already"),
            Err(report) => return self.send_report(&assignment, report).await,
        };

        let mut span = self.begin_trace(assignment.attempt, &spec).await;
        assignment.trace = span.as_ref().map(|span| span.context);

        let report = self.supervise_attempt(&assignment, spec).await;
        if let Some(span) = &mut span {
            record_span(span, &report);
        }
        self.send_report(&assignment, report).await;
    }

    /// Reads the submission of an attempt from this node's ledger. Returns `None` if the ledger has
    /// let the attempt go.
    async fn read_spec(&self, assignment: &Assignment) -> Result<Option<JobSpec>, Report> {
        let (job, attempt) = assignment.attempt;
        let node = self.node;
        let read = ledger::read_few(&self.consensus, move |view| {
            let is_assigned = view.attempt(node, job)? == Some(attempt);
            Ok((is_assigned, view.spec(job)?))
        });
        let reason = match read.await {
            Ok((false, _)) => return Ok(None),
            Ok((true, Some(spec))) => return Ok(Some(spec)),
            Ok((true, None)) => "its submission is not in the ledger".to_owned(),
            Err(error) => {
                assignment.cancel.cancel();
                error.to_string()
            }
        };
        Err(Report::Release(reason))
    }

    /// Records how long a traced job has waited, and begins the span of its attempt.
    async fn begin_trace(&self, (job, _): Attempt, spec: &JobSpec) -> Option<Span> {
        let request = Context::parse(spec.trace.as_ref()?)?;
        let record = ledger::read_few(&self.consensus, move |view| view.job(job))
            .await
            .ok()??;

        // A span ends when it is dropped, so this one reaches from the submission until now.
        request.span("wait").began -=
            Duration::from_millis(record.started_ms?.saturating_sub(record.submitted_ms));

        let mut span = request.span("attempt");
        span.set("quorun.job", job.to_string());
        span.set("quorun.attempt", record.attempt);
        span.set("quorun.language", record.language);
        Some(span)
    }
}
