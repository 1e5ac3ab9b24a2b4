//! Early start: a run of a session begins on the node of its interpreter before it is submitted.
//!
//! The node proposes the submission together with the assignment to itself and, if the run is
//! short, its result. The run then costs one commit instead of two.
//!
//! The ledger still decides. Clients see nothing of an early run until the ledger has assigned the
//! job to this node. The attempt then takes the run over. Otherwise the run is discarded with its
//! interpreter, so only runs start early that reach no network and whose variables are all saved.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use quorun_consensus::ProposeError;
use quorun_ledger::{Command, Completion, JobId, JobSpec, Rejection, Reply, Submission};
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::{Instrument, debug, info_span};
use uuid::Uuid;

use super::storing::has_stored_files;
use super::{Controls, Ended, Inner, Report, Worker};
use crate::jobs::{DEADLINE, RunSubmitter, early_node};
use crate::keyed_semaphore::KeyedSemaphore;
use crate::ledger;

/// Time for which the submission waits for the result.
const SHORT: Duration = Duration::from_millis(10);
/// Time after the reply to its submission within which an early run must be assigned to this node.
const ASSIGN_TIMEOUT: Duration = Duration::from_secs(2);

/// Report of an early run, with the time of the run's end.
type SharedReport = Shared<BoxFuture<'static, (Report, Instant)>>;

/// A run that has started early.
struct EarlyRun {
    /// Cancelled while the run is being discarded.
    controls: Controls,
    report: SharedReport,
    /// Signals the removal of the run.
    _removed: DropGuard,
}

/// Early run of a job, as its attempt finds it.
pub(super) enum Early {
    None,
    Running(SharedReport),
    /// The run is being discarded.
    Ending(SharedReport),
}

impl Early {
    /// Waits for the end of the run, and returns its report if that counts.
    pub(super) async fn report(self) -> Option<Report> {
        match self {
            Self::None => None,
            Self::Running(report) => Some(report.await.0),
            Self::Ending(report) => report.map(|_| None).await,
        }
    }

    /// Returns the figures of the run's result, if it has one by now.
    pub(super) fn ended(&self) -> Option<Ended> {
        let Self::Running(report) = self else {
            return None;
        };
        match report.peek()? {
            (Report::Result(result), at) => Some(Ended::of(result, *at)),
            (Report::Release(_) | Report::Defer(_), _) => None,
        }
    }
}

/// The early runs of a node that no attempt has taken over yet.
pub(super) struct EarlyRuns {
    runs: Mutex<HashMap<JobId, EarlyRun>>,
    /// Submits the runs of a session one by one. Otherwise one that the ledger refuses could use up
    /// the interpreter.
    turns: KeyedSemaphore<Uuid>,
}

impl EarlyRuns {
    pub(super) fn new() -> Self {
        Self {
            runs: Mutex::default(),
            turns: KeyedSemaphore::new(1),
        }
    }

    fn runs(&self) -> MutexGuard<'_, HashMap<JobId, EarlyRun>> {
        self.runs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the controls of an attempt that begins, and the early run of its job. From then on
    /// that is not discarded.
    pub(super) fn take_over(&self, job: JobId, attempt: u32) -> (Controls, Early) {
        let Some(run) = self.runs().remove(&job) else {
            return (Controls::default(), Early::None);
        };
        if attempt == 1 && !run.controls.cancel.is_cancelled() {
            return (run.controls, Early::Running(run.report));
        }
        run.controls.cancel.cancel();
        (Controls::default(), Early::Ending(run.report))
    }
}

impl RunSubmitter for Worker {
    fn submit_run(&self, run: Submission) -> BoxFuture<'static, Result<Reply, ProposeError>> {
        let (inner, job) = (Arc::clone(&self.inner), run.id);
        let deadline = tokio::time::Instant::now() + DEADLINE;
        let (reply, replied) = tokio::sync::oneshot::channel();
        // The caller may be on a thread of the consensus.
        self.inner.runtime.spawn(async move {
            let session = run.spec.session.as_ref().map(|session| session.id);
            let turn = inner.early.turns.acquire(session.unwrap_or_default(), 1);
            let _turn = turn.await;
            let submitted = inner.submit_run(run, deadline).await;
            let is_accepted = matches!(submitted, Ok(Reply::SubmittedAll { .. }));
            // The receiver may be gone.
            let _ = reply.send(submitted);
            if is_accepted {
                let _ = timeout(ASSIGN_TIMEOUT, inner.until_accepted(job)).await;
            }
        });
        Box::pin(async { replied.await.unwrap_or(Err(ProposeError::Unknown)) })
    }
}

impl Inner {
    async fn submit_run(
        self: &Arc<Self>,
        run: Submission,
        deadline: tokio::time::Instant,
    ) -> Result<Reply, ProposeError> {
        let (job, node) = (run.id, self.node);
        if let Some(rejection) = self.overtaken(&run).await {
            return Ok(Reply::Rejected(rejection));
        }
        let started = self.start_early(job, &run.spec).await;
        let submit = Command::submit_all(vec![run]);
        let Some((report, removed)) = started else {
            return self.consensus.propose(submit, deadline).await;
        };
        let mut commands = vec![submit, Command::Assign { job, node }];
        // Stored files need their copies before they are reported.
        if let Ok((Report::Result(result), _)) = timeout(SHORT, report).await
            && !has_stored_files(&result)
        {
            commands.push(Command::Complete {
                job,
                attempt: 1,
                node,
                result: *result,
            });
        }
        let replies = self.consensus.propose_all(commands, deadline).await;
        let is_committed = matches!(
            replies.as_deref(),
            Ok([.., Reply::Completed(Completion::Committed)])
        );
        if let Ok([Reply::Rejected(_), ..]) = replies.as_deref() {
            self.discard(job).await;
        } else if !removed.is_cancelled() {
            let inner = Arc::clone(self);
            tokio::spawn(async move {
                match timeout(ASSIGN_TIMEOUT, removed.cancelled()).await {
                    Ok(()) => {}
                    Err(_) if is_committed => drop(inner.early.runs().remove(&job)),
                    Err(_) => inner.discard(job).await,
                }
            });
        }
        replies?.into_iter().next().ok_or(ProposeError::Unknown)
    }

    /// Returns the ledger's rejection of a run whose place another one has taken.
    async fn overtaken(&self, run: &Submission) -> Option<Rejection> {
        let (job, after) = (run.id, run.spec.session.as_ref()?.after?);
        let is_taken = ledger::read_few(&self.consensus, move |view| {
            let is_followed = view.job(after)?.is_some_and(|job| !job.is_last_run());
            Ok(is_followed && view.job(job)?.is_none())
        });
        let rejection = Rejection::KeyConflict { job: after };
        is_taken.await.ok()?.then_some(rejection)
    }

    /// Waits until this node's ledger has a job.
    async fn until_accepted(&self, job: JobId) {
        let mut applied = self.consensus.applied();
        let look = || ledger::read_few(&self.consensus, move |view| view.job(job));
        while matches!(look().await, Ok(None)) && applied.changed().await.is_ok() {}
    }

    /// Starts a run if its interpreter waits here and it passes no queued job. Returns its report,
    /// and a token that is cancelled when an attempt takes it over.
    async fn start_early(
        self: &Arc<Self>,
        job: JobId,
        spec: &JobSpec,
    ) -> Option<(SharedReport, CancellationToken)> {
        let (node, began) = (self.node, Instant::now());
        let is_able = early_node(spec) == Some(node)
            // The spans of an attempt need the job's record.
            && spec.trace.is_none()
            && !self.consensus.is_executor()
            && self.consensus.metrics().figures.queued() == 0
            && !self.membership.draining()
            && !self.membership.disk_low()
            && self.membership.diverged().is_none()
            && self.executor.has_interpreter(spec);
        if !is_able {
            return None;
        }
        let record = ledger::read_few(&self.consensus, move |view| view.node(node));
        let mut record = record.await.ok()??;
        // The node that has sent the run may have proposed it meanwhile. Its attempt has then
        // begun, or will find this run.
        let running = self.running();
        let mut runs = self.early.runs();
        let under_way = runs.values().filter(|run| run.report.peek().is_none());
        record.busy += u32::try_from(under_way.count()).ok()?;
        if !record.has_room() || running.contains_key(&job) {
            return None;
        }
        let controls = Controls::default();
        let (inner, spec, held) = (Arc::clone(self), spec.clone(), controls.clone());
        let execution = async move { inner.run((job, 1), spec, began, held, None).await };
        let task = tokio::spawn(execution.instrument(info_span!("attempt", %job, attempt = 1)));
        let report = task.map(|ended| {
            let report = ended.unwrap_or_else(|error| Report::Release(error.to_string()));
            (report, Instant::now())
        });
        let (report, removed) = (report.boxed().shared(), CancellationToken::new());
        let run = EarlyRun {
            controls,
            report: report.clone(),
            _removed: removed.clone().drop_guard(),
        };
        runs.insert(job, run);
        self.metrics.started_early();
        Some((report, removed))
    }

    /// Ends an early run and its interpreter, unless an attempt has taken it over.
    async fn discard(&self, job: JobId) {
        // The run stays in its place until it has ended, so that an attempt can wait for that.
        let report = self.early.runs().get(&job).map(|run| {
            run.controls.cancel.cancel();
            run.report.clone()
        });
        if let Some(report) = report {
            debug!(%job, "early run discarded");
            report.await;
            self.executor.end_interpreter(job);
            self.early.runs().remove(&job);
        }
    }
}
