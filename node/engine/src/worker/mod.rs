//! The worker: executes the attempts that the ledger assigns to this node, and repeats each report
//! until it is committed.
//!
//! Every attempt ends, and its slot comes back:
//!
//! - `execution` runs it under a [deadline](quorun_executor::deadline).
//! - It does not wait for the file storage in its slot. It is deferred before its run, and vacates
//!   the slot after it, see `storing`.
//! - It waits for an image only while that is on its way, and without its slot, see `image`.
//! - `audit` gives back what the ledger has assigned and nothing runs.

mod audit;
mod execution;
mod image;
mod leaving;
mod prompts;
mod storing;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use quorun_consensus::{Handle, ProposeError};
use quorun_executor::{JobStreams, OutputLog, Task, Unavailable};
use quorun_ledger::{
    Command, Completion, JobId, JobResult, JobSpec, JobState, NodeId, RULES, RULES_HEALTH,
    RULES_RECORDS, Reply, Verdict, View,
};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{Instrument, debug, info, info_span, warn};

use self::storing::WaitingResults;
use crate::cluster::membership::Membership;
use crate::files;
use crate::languages::images::ImageManager;
use crate::languages::registry::LanguageRegistry;
use crate::ledger;
use crate::metrics::Metrics;
use crate::streams::input_channel::InputChannels;
use crate::streams::output_log::{Attempt, OutputLogs};
use crate::traces::{Context, Span};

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
pub trait JobExecutor: Send + Sync {
    /// Runs a task until it ends or is cancelled.
    fn execute(
        &self,
        task: Task,
        streams: JobStreams,
        cancel: CancellationToken,
    ) -> BoxFuture<'_, Result<JobResult, NotRun>>;

    /// Makes the node probe whether it can run jobs.
    fn doubt(&self) {}

    /// Returns the name of the image in which a session has a machine on this node.
    fn image_of_machine(&self, _session: uuid::Uuid) -> Option<String> {
        None
    }

    /// Adds to a job what its problem has, and converts a run of a released version.
    fn complete<'a>(&'a self, _spec: &'a mut JobSpec) -> BoxFuture<'a, Result<(), files::Error>> {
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
    executor: Box<dyn JobExecutor>,
    outputs: OutputLogs,
    inputs: InputChannels,
    membership: Membership,
    registry: LanguageRegistry,
    images: ImageManager,
    metrics: Metrics,
    /// Running attempts: the attempt's number and the token that cancels it, by job.
    running: Mutex<HashMap<JobId, (u32, CancellationToken)>>,
    waiting_results: WaitingResults,
    vacated: image::Vacated,
    /// Places for interactive jobs without a slot.
    prompts: tokio::sync::Semaphore,
    tasks: TaskTracker,
    /// Set while the node shuts down. Cancelled attempts are then released instead of reported.
    handing_back: AtomicBool,
    /// Newest rules that this worker has seen in the ledger. Rules never end.
    known_rules: AtomicU32,
}

/// Outcome of an attempt, as it is reported to the ledger.
#[derive(Clone)]
enum Report {
    Result(Box<JobResult>),
    /// This node cannot execute the job now. The text is the reason.
    Release(String),
    /// The same, for an attempt that has not begun.
    Decline(String),
    /// The job must wait for the file storage. The text is the reason.
    Defer(String),
}

/// Cancellation and output log of an execution.
#[derive(Clone, Default)]
struct Controls {
    cancel: CancellationToken,
    output: OutputLog,
}

/// Figures of a result, for the metrics and the log.
struct Ended {
    verdict: Verdict,
    ran: Duration,
    executed: Duration,
    at: Instant,
}

impl Ended {
    fn of(result: &JobResult, at: Instant) -> Self {
        Self {
            verdict: result.outcome.verdict,
            ran: Duration::from_micros(result.outcome.wall_us),
            executed: Duration::from_micros(result.output.attempt_us.unwrap_or(0)),
            at,
        }
    }
}

/// Entry of an attempt among the running ones. It is removed however the attempt's task ends.
struct Entry<'a>(&'a Inner, Attempt);

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        let Self(inner, (job, attempt)) = self;
        let mut running = inner.running();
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
    /// Executor of the attempts.
    pub executor: Box<dyn JobExecutor>,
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
                executor: parts.executor,
                outputs: parts.outputs,
                inputs: parts.inputs,
                membership: parts.membership,
                registry: parts.registry,
                images: parts.images,
                metrics: parts.metrics,
                running: Mutex::default(),
                waiting_results: WaitingResults::default(),
                vacated: image::Vacated::default(),
                prompts: tokio::sync::Semaphore::new(parts.max_prompts.into()),
                tasks: TaskTracker::new(),
                handing_back: AtomicBool::new(false),
                known_rules: AtomicU32::new(0),
            }),
        }
    }

    /// Handles the assignment of an attempt to a node. `at` is the time at which this node's ledger
    /// showed it.
    pub fn assigned(&self, job: JobId, attempt: u32, node: NodeId, incarnation: u64, at: Instant) {
        // While the log is replayed after a start, assignments to earlier incarnations appear
        // again.
        if node == self.inner.node && incarnation == self.inner.incarnation {
            self.start(job, attempt, at);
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
        let (me, incarnation) = (self.inner.node, self.inner.incarnation);
        let attempts = ledger::read(&self.inner.consensus, move |view| {
            let mut attempts = Vec::new();
            if view.node(me)?.is_some_and(|n| n.incarnation == incarnation) {
                for (job, attempt) in view.attempts(me)? {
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
                let inner = Arc::clone(&self.inner);
                self.inner.tasks.spawn(async move {
                    let reason = "cancelled before it was started".to_owned();
                    let node = inner.node;
                    let command = Command::Release {
                        job,
                        attempt,
                        node,
                        reason,
                    };
                    inner.report(command).await;
                });
            }
        }
        for (job, (attempt, cancel)) in self.inner.running().iter() {
            if wanted.get(job) != Some(attempt) {
                cancel.cancel();
            }
        }
        for (job, attempt) in wanted {
            self.start(job, attempt, Instant::now());
        }
        Ok(())
    }

    /// Returns the number of running attempts.
    #[must_use]
    pub fn busy(&self) -> usize {
        self.inner.running().len()
    }

    fn start(&self, job: JobId, attempt: u32, assigned: Instant) {
        let mut running = self.inner.running();
        if running
            .get(&job)
            .is_some_and(|(known, _)| *known >= attempt)
        {
            return;
        }
        let controls = Controls::default();
        // An older attempt of the same job on this node is void.
        if let Some((_, old)) = running.insert(job, (attempt, controls.cancel.clone())) {
            old.cancel();
        }
        drop(running);
        // Open the output log now, so that a follower that learns of the assignment finds the
        // attempt. The log lives until the report is settled, so that a follower finds either the
        // log or the result.
        let log = self
            .inner
            .outputs
            .open((job, attempt), controls.output.clone());
        let inner = Arc::clone(&self.inner);
        let span = info_span!("attempt", %job, attempt);
        self.inner.tasks.spawn(
            async move {
                let _entry = Entry(&inner, (job, attempt));
                inner.attempt((job, attempt), assigned, controls).await;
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

    async fn attempt(&self, (job, attempt): Attempt, assigned: Instant, controls: Controls) {
        debug!("attempt started");
        let node = self.node;
        let found = ledger::read_few(&self.consensus, move |view| view.spec(job));
        let (mut span, cancel) = (None, controls.cancel.clone());
        let report = match found.await {
            Ok(Some(spec)) => {
                span = self.trace(job, &spec).await;
                let trace = span.as_ref().map(|span| span.context);
                self.run((job, attempt), spec, assigned, controls, trace)
                    .await
            }
            Ok(None) => Report::Release("its submission is not in the ledger".to_owned()),
            Err(error) => {
                controls.cancel.cancel();
                Report::Release(error.to_string())
            }
        };
        let report = match report {
            Report::Decline(reason) if self.read_rules().await < RULES_HEALTH => {
                Report::Release(reason)
            }
            report => report,
        };
        let is_given_back = matches!(report, Report::Release(_) | Report::Decline(_));
        let completion = match report {
            Report::Result(mut result) => {
                // A leader of the last release refuses a command with a field that it does not know.
                result.outcome.seal_notices();
                result.restrict_to(self.read_rules().await.max(RULES_RECORDS));
                let ended = Ended::of(&result, Instant::now());
                let verdict = ended.verdict;
                let _commit = span.as_mut().map(|span| {
                    span.set("quorun.verdict", verdict.as_str());
                    span.set("quorun.wall_us", result.outcome.wall_us);
                    span.has_failed = verdict == Verdict::InternalError;
                    span.context.span("commit result")
                });
                let completion = self.report_result((job, attempt), result, &cancel).await;
                self.ended(&ended, completion);
                completion
            }
            Report::Defer(reason) => {
                info!(reason, "attempt deferred");
                if let Some(span) = &mut span {
                    span.set("quorun.deferred", reason.as_str());
                }
                let command = Command::Defer {
                    job,
                    attempt,
                    node,
                    reason,
                };
                self.report(command).await
            }
            Report::Release(reason) => {
                self.giving_back(&reason, span.as_mut()).await;
                self.report(Command::Release {
                    job,
                    attempt,
                    node,
                    reason,
                })
                .await
            }
            Report::Decline(reason) => {
                self.giving_back(&reason, span.as_mut()).await;
                self.report(Command::Decline {
                    job,
                    attempt,
                    node,
                    reason,
                })
                .await
            }
        };
        if completion == Some(Completion::Fenced) {
            info!("the report was fenced: the job has another attempt or has ended");
        } else if is_given_back && self.was_given_up((job, attempt)).await {
            self.metrics.ended(Verdict::InternalError, completion);
        }
    }

    /// Returns whether the ledger has ended a job after this node gave its attempt back.
    async fn was_given_up(&self, (job, attempt): Attempt) -> bool {
        if self.membership.draining() || ledger::catch_up(&self.consensus).await.is_err() {
            return false;
        }
        let record = ledger::read_few(&self.consensus, move |view| view.job(job)).await;
        let last = record.ok().flatten().filter(|job| job.attempt == attempt);
        last.and_then(|job| job.outcome)
            .is_some_and(|outcome| outcome.verdict == Verdict::InternalError)
    }

    /// Returns the rules that have begun in the ledger.
    async fn read_rules(&self) -> u32 {
        if self.known_rules.load(Ordering::Relaxed) < RULES
            && let Ok(counters) = ledger::read_few(&self.consensus, View::counters).await
        {
            self.known_rules
                .fetch_max(counters.rules, Ordering::Relaxed);
        }
        self.known_rules.load(Ordering::Relaxed)
    }

    /// Counts and logs an attempt that is about to be given back.
    async fn giving_back(&self, reason: &str, span: Option<&mut Span>) {
        warn!(reason, "attempt given back");
        self.metrics.given_back();
        if let Some(span) = span {
            span.set("quorun.given_back", reason);
            span.has_failed = true;
        }
        // The leader must know that this node accepts no work before the job can be assigned again.
        self.membership.report_now(REPORT_DEADLINE).await;
    }

    /// Counts and logs a result after it was reported.
    fn ended(&self, ended: &Ended, completion: Option<Completion>) {
        self.metrics.program.took(ended.ran);
        if completion.is_some() {
            self.metrics.result.since(ended.at);
            self.metrics.ended(ended.verdict, completion);
        }
        info!(
            verdict = ended.verdict.as_str(),
            ?completion,
            executed = ?ended.executed,
            "attempt ended"
        );
    }

    /// Records how long a traced job has waited, and begins the span of its attempt.
    async fn trace(&self, job: JobId, spec: &JobSpec) -> Option<Span> {
        let request = Context::parse(spec.trace.as_ref()?)?;
        let record = ledger::read_few(&self.consensus, move |view| view.job(job))
            .await
            .ok()??;
        request.span("wait").began -=
            Duration::from_millis(record.started_ms?.saturating_sub(record.submitted_ms));
        let mut span = request.span("attempt");
        span.set("quorun.job", job.to_string());
        span.set("quorun.attempt", record.attempt);
        span.set("quorun.language", record.language);
        Some(span)
    }

    /// Proposes a report until it is committed or fenced. Returns `None` if the node shuts down
    /// before that, or after an unexpected reply. In the first case the job is requeued when the
    /// node's next incarnation announces itself.
    async fn report(&self, command: Command) -> Option<Completion> {
        loop {
            let deadline = tokio::time::Instant::now() + REPORT_DEADLINE;
            match self.consensus.propose(command.clone(), deadline).await {
                Ok(Reply::Completed(completion)) => return Some(completion),
                Ok(other) => {
                    warn!(?other, "a report was answered with something else");
                    return None;
                }
                Err(ProposeError::Stopped) => return None,
                Err(error) => warn!(%error, "report not committed yet, proposing it again"),
            }
        }
    }
}
