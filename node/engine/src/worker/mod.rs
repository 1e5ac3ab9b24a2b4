//! The worker: executes the attempts that the ledger assigns to this node, and repeats each report
//! until it is committed.

use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use quorun_consensus::{Handle, ProposeError};
use quorun_executor::{JobFiles, JobStreams, OutputLog, Task, Unavailable};
use quorun_ledger::{
    Command, Completion, JobId, JobResult, JobSpec, JobState, NodeId, Reply, Verdict,
    language::needed,
};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{Instrument, debug, info, info_span, warn};

use crate::files::{self, Files};
use crate::image_manager::ImageManager;
use crate::input_channel::InputChannels;
use crate::jobs;
use crate::language_registry::LanguageRegistry;
use crate::ledger;
use crate::membership::Membership;
use crate::metrics::Metrics;
use crate::output_log::OutputLogs;
use crate::traces::{Context, Span};

/// Time limit of one proposal of a report. After it the report is proposed again.
const REPORT_DEADLINE: Duration = Duration::from_secs(5);

/// Runs jobs. The simulation of a cluster replaces the sandboxes.
pub trait JobExecutor: Send + Sync {
    /// Runs a task until it ends or is cancelled.
    fn execute(
        &self,
        task: Task,
        streams: JobStreams,
        cancel: CancellationToken,
    ) -> BoxFuture<'_, Result<JobResult, Unavailable>>;

    /// Adds to a job what its problem has.
    fn complete<'a>(&'a self, _spec: &'a mut JobSpec) -> BoxFuture<'a, Result<(), files::Error>> {
        Box::pin(async { Ok(()) })
    }

    /// Stores the output files of a result before it is reported. See [`Files::store_outputs`].
    fn store_outputs<'a>(
        &'a self,
        _result: &'a mut JobResult,
    ) -> BoxFuture<'a, Result<u64, files::Error>> {
        Box::pin(async { Ok(0) })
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
    tasks: TaskTracker,
    /// Set while the node shuts down. Cancelled attempts are then released instead of reported.
    handing_back: AtomicBool,
}

/// Outcome of an attempt, as it is reported to the ledger.
enum Report {
    Result(Box<JobResult>),
    /// This node cannot execute the job now. The text is the reason.
    Release(String),
}

impl Worker {
    /// Creates a worker without attempts.
    #[must_use]
    pub fn new(
        (node, incarnation): (NodeId, u64),
        consensus: Handle,
        executor: impl JobExecutor + 'static,
        (outputs, inputs): (OutputLogs, InputChannels),
        membership: Membership,
        (registry, images): (LanguageRegistry, ImageManager),
        metrics: Metrics,
    ) -> Self {
        Self {
            inner: Arc::new(Inner {
                node,
                incarnation,
                consensus,
                executor: Box::new(executor),
                outputs,
                inputs,
                membership,
                registry,
                images,
                metrics,
                running: Mutex::default(),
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
    pub fn reconcile(&self) -> BoxFuture<'_, Result<(), ledger::ReadFailed>> {
        Box::pin(async move {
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
        })
    }

    /// Returns the number of running attempts.
    #[must_use]
    pub fn busy(&self) -> usize {
        self.inner.running().len()
    }

    /// Waits until no attempt runs. The caller ensures that no new attempts are assigned.
    pub fn drained(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.inner.tasks.close();
            self.inner.tasks.wait().await;
        })
    }

    /// Cancels the running attempts and releases their jobs to other nodes.
    pub fn hand_back(&self) {
        self.inner.handing_back.store(true, Ordering::Release);
        for (_, cancel) in self.inner.running().values() {
            cancel.cancel();
        }
    }

    fn start(&self, job: JobId, attempt: u32, assigned: Instant) {
        let cancel = CancellationToken::new();
        {
            let mut running = self.inner.running();
            if running
                .get(&job)
                .is_some_and(|(known, _)| *known >= attempt)
            {
                return;
            }
            // An older attempt of the same job on this node is void.
            if let Some((_, old)) = running.insert(job, (attempt, cancel.clone())) {
                old.cancel();
            }
        }
        // Open the output log now, so that a follower that learns of the assignment finds the
        // attempt. The log lives until the report is settled, so that a follower finds either the
        // log or the result.
        let log = self.inner.outputs.open((job, attempt));
        let inner = Arc::clone(&self.inner);
        let span = info_span!("attempt", %job, attempt);
        self.inner.tasks.spawn(
            async move {
                let output = log.log();
                inner.attempt(job, attempt, assigned, cancel, output).await;
                drop(log);
                let mut running = inner.running();
                if running
                    .get(&job)
                    .is_some_and(|(known, _)| *known == attempt)
                {
                    running.remove(&job);
                }
            }
            .instrument(span),
        );
    }
}

impl Inner {
    fn running(&self) -> std::sync::MutexGuard<'_, HashMap<JobId, (u32, CancellationToken)>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn attempt(
        &self,
        job: JobId,
        attempt: u32,
        assigned: Instant,
        cancel: CancellationToken,
        output: OutputLog,
    ) {
        let began = Instant::now();
        debug!("attempt started");
        let mut span = None;
        let execution = self.execute((job, attempt), assigned, cancel, output, &mut span);
        let report = match AssertUnwindSafe(execution).catch_unwind().await {
            Ok(report) => report,
            // Without a report, the job would stay assigned and occupy the slot for as long as this
            // node lives.
            Err(_) => Report::Result(Box::new(JobResult::internal_error(
                "the node that ran the job has a bug; its log has the place",
            ))),
        };
        let report = match report {
            Report::Result(result)
                if result.outcome.verdict == Verdict::Cancelled
                    && self.handing_back.load(Ordering::Acquire) =>
            {
                Report::Release("the node was told to end".to_owned())
            }
            report => report,
        };
        let executed = began.elapsed();
        let completion = match report {
            Report::Result(mut result) => {
                result.output.attempt_us = u64::try_from(executed.as_micros()).ok();
                let verdict = result.outcome.verdict;
                let ran = Duration::from_micros(result.outcome.wall_us);
                self.metrics.program.took(ran);
                let ended = Instant::now();
                let _commit = span.as_mut().map(|span| {
                    span.set("quorun.verdict", verdict.as_str());
                    span.set("quorun.wall_us", result.outcome.wall_us);
                    span.has_failed = verdict == Verdict::InternalError;
                    span.context.span("commit result")
                });
                let completion = self.report_result(job, attempt, result).await;
                if completion.is_some() {
                    self.metrics.result.since(ended);
                    self.metrics.ended(verdict, completion);
                }
                info!(
                    verdict = verdict.as_str(),
                    ?completion,
                    ?executed,
                    "attempt ended"
                );
                completion
            }
            Report::Release(reason) => {
                warn!(reason, "attempt given back");
                self.metrics.given_back();
                if let Some(span) = &mut span {
                    span.set("quorun.given_back", reason.as_str());
                    span.has_failed = true;
                }
                // The leader must know that this node accepts no work before the job can be
                // assigned again.
                self.membership.report_now(REPORT_DEADLINE).await;
                let command = Command::Release {
                    job,
                    attempt,
                    node: self.node,
                    reason,
                };
                self.report(command).await
            }
        };
        if completion == Some(Completion::Fenced) {
            info!("the report was fenced: the job has another attempt or has ended");
        }
    }

    /// Records how long a traced job has waited, and begins the span of its attempt.
    async fn trace(&self, job: JobId, spec: &JobSpec) -> Option<Span> {
        let request = Context::parse(spec.trace.as_ref()?)?;
        let record = ledger::look(&self.consensus, move |view| view.job(job))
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

    async fn execute(
        &self,
        (job, attempt): (JobId, u32),
        assigned: Instant,
        cancel: CancellationToken,
        output: OutputLog,
        span: &mut Option<Span>,
    ) -> Report {
        let mut spec = match ledger::look(&self.consensus, move |view| view.spec(job)).await {
            Ok(Some(spec)) => spec,
            Ok(None) => return Report::Release("its submission is not in the ledger".to_owned()),
            Err(error) => return Report::Release(error.to_string()),
        };
        *span = self.trace(job, &spec).await;
        match self.executor.complete(&mut spec).await {
            Ok(()) => {}
            Err(error @ files::Error::NotFound(_)) => {
                let reason = format!("the problem cannot be read: {error}");
                return Report::Result(Box::new(JobResult::internal_error(reason)));
            }
            Err(error) => return Report::Release(format!("the problem cannot be read: {error}")),
        }
        let Some(language) = self.registry.of_job(&spec) else {
            return Report::Result(Box::new(JobResult::internal_error(format!(
                "node {} does not know the language {}",
                self.node, spec.language
            ))));
        };
        let checker = match spec.checker.program() {
            Some(program) => {
                let known = self.registry.current();
                let Some(known) = known.find(&program.language) else {
                    // The node was chosen for the language of the judged program. Another node may
                    // know both languages.
                    return Report::Release(format!(
                        "node {} does not know the checker's language {}",
                        self.node, program.language
                    ));
                };
                if !self.images.has(&known.needs())
                    && let Some(reason) = self.images.is_missing(&known.language).await
                {
                    return Report::Release(format!(
                        "the checker's language {} cannot run on node {}: {reason}",
                        program.language, self.node
                    ));
                }
                Some(known.language.clone())
            }
            None => None,
        };
        if let Some(definition) = &spec.definition {
            // The language may have been changed or removed since, and its image with it.
            let needs = needed(&spec.language, Some(definition.version));
            if !self.images.has(&needs)
                && let Some(reason) = self.images.is_missing(&language).await
            {
                return Report::Release(format!(
                    "what the language {} was when the job was accepted cannot run on node {}: {reason}",
                    spec.language, self.node
                ));
            }
        }
        // A run of a session can be interrupted.
        let is_interactive = spec.interactive;
        let (input, interaction) = (is_interactive || spec.session.is_some())
            .then(|| self.inputs.open((job, attempt), spec.terminal))
            .unzip();
        let task = Task {
            job,
            attempt,
            language: self.images.as_here(language),
            spec,
            checker: checker.map(|language| self.images.as_here(language)),
            files: JobFiles::default(),
            network: None,
        };
        if let Some(input) = input.as_ref().filter(|_| is_interactive) {
            tokio::select! {
                () = input.wait_for_client() => {}
                () = cancel.cancelled() => {}
            }
        } else {
            self.metrics.start.since(assigned);
        }
        let streams = JobStreams {
            output,
            interaction,
        };
        let abandoned = async {
            match &input {
                Some(input) => input.close_abandoned_stdin().await,
                None => std::future::pending().await,
            }
        };
        let _execution = span.as_ref().map(|span| span.context.span("execute"));
        let result = tokio::select! {
            result = self.executor.execute(task, streams, cancel) => result,
            never = abandoned => match never {},
        };
        drop(input);
        match result {
            Ok(result) => Report::Result(Box::new(result)),
            Err(unavailable) => Report::Release(unavailable.reason),
        }
    }

    /// Reports a result as [`Self::report`] does, once its output files are stored.
    async fn report_result(
        &self,
        job: JobId,
        attempt: u32,
        mut result: Box<JobResult>,
    ) -> Option<Completion> {
        let node = self.node;
        while result.output.files.iter().any(|file| file.stored.is_some()) {
            let max_bytes = match self.executor.store_outputs(&mut result).await {
                Ok(max_bytes) => max_bytes,
                Err(files::Error::Cluster(jobs::Error::Stopped)) => return None,
                Err(error) => {
                    warn!(%error, "output files not stored yet, trying again");
                    continue;
                }
            };
            let command = Command::CompleteWithFiles {
                job,
                attempt,
                node,
                result: result.clone(),
                max_bytes,
            };
            if let Ok(reported) = timeout(Files::REPORT_WITHIN, self.report(command)).await {
                return reported;
            }
        }
        self.report(Command::Complete {
            job,
            attempt,
            node,
            result: *result,
        })
        .await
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
