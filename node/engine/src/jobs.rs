//! Operations on jobs, independent of the interface that clients use: submit, wait, get, list,
//! cancel and follow. `bulk` has the operations on several jobs at once.

mod bulk;
mod cancel;
mod details;
mod error;
pub mod follow;
mod purge;
pub mod rules;
pub mod session_use;
mod submit;
pub mod throughput;
mod waiting_for;
pub mod watchers;

use std::sync::Arc;
use std::time::Instant;

pub use bulk::{WaitUntil, key_of_end_user, key_of_item, wait_estimate};
use details::failed_to_compile;
pub use details::{Details, QueueWait, Submitted, stream_of};
pub use error::{Error, OwnerBusy};
use follow::{FollowUntil, StreamEvent};
use futures::Stream;
use futures::future::BoxFuture;
use quorun_consensus::{Handle, ReadError};
use quorun_ledger::{Command, JobFilter, JobPage, QueueBound, Rejection, Reply};
use quorun_model::job::CONTAINER;
use quorun_model::language::needed;
use quorun_model::{Job, JobId, JobSpec, JobState, NodeId, Output, Resource};
use quorun_opaque::OpaqueArc;
pub use submit::{Accepted, NewSession, SubmissionPermit};

use crate::admission::disk_space::DiskSpace;
use crate::admission::retry_after::RetryEstimator;
use crate::jobs::session_use::SessionUses;
use crate::jobs::throughput::Throughput;
use crate::jobs::watchers::{Watch, Watchers};
use crate::languages::registry::LanguageRegistry;
use crate::ledger;
pub use crate::ledger::DEADLINE;
use crate::limits::MIN_RETENTION;
use crate::metrics::Metrics;
use crate::streams::cursor::StreamCursor;
use crate::streams::input_channel::InputChannels;
use crate::streams::input_connection::{ConnectionLost, InputConnection};
use crate::streams::output_log::OutputLogs;

const _: () = assert!(MIN_RETENTION.as_secs() >= 3 * DEADLINE.as_secs());

/// The cluster's jobs, accessed through this node.
#[derive(Clone)]
pub struct Jobs {
    inner: OpaqueArc<Inner>,
}

struct Inner {
    node: NodeId,
    consensus: Handle,
    watchers: Watchers,
    outputs: OutputLogs,
    inputs: InputChannels,
    queue: QueueBound,
    disk: DiskSpace,
    metrics: Metrics,
    /// Retry-after estimator of the queue.
    retry_estimator: RetryEstimator,
    throughput: Throughput,
    registry: LanguageRegistry,
    in_flight: Arc<submit::InFlight>,
    session_uses: SessionUses,
}

/// Parts of the node that [`Jobs`] uses.
pub struct Parts {
    /// Id of this node.
    pub node: NodeId,
    /// Handle of the consensus.
    pub consensus: Handle,
    /// Notifications about jobs.
    pub watchers: Watchers,
    /// Output logs of the attempts that run here.
    pub outputs: OutputLogs,
    /// Input channels of the interactive attempts that run here.
    pub inputs: InputChannels,
    /// Bound of the queue.
    pub queue: QueueBound,
    /// Free space on this node's disk.
    pub disk: DiskSpace,
    /// Metrics of this node.
    pub metrics: Metrics,
    /// Rates of the cluster.
    pub throughput: Throughput,
    /// Languages of the cluster.
    pub registry: LanguageRegistry,
}

impl Jobs {
    /// Creates the handle.
    #[must_use]
    pub fn new(parts: Parts) -> Self {
        Self {
            inner: OpaqueArc::new(Inner {
                node: parts.node,
                session_uses: SessionUses::new(parts.consensus.clone()),
                consensus: parts.consensus,
                watchers: parts.watchers,
                outputs: parts.outputs,
                inputs: parts.inputs,
                queue: parts.queue,
                disk: parts.disk,
                metrics: parts.metrics,
                retry_estimator: RetryEstimator::default(),
                throughput: parts.throughput,
                registry: parts.registry,
                in_flight: Arc::default(),
            }),
        }
    }

    /// Waits until a job that was just accepted has finished. Returns `None` if it has not finished
    /// by `deadline`.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub fn finish<'a>(
        &'a self,
        accepted: &'a mut Accepted,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Option<Details>, Error>> {
        Box::pin(async move {
            let job = accepted.job;
            match &mut accepted.watch {
                Some(watch) => {
                    let finished = async {
                        watch.ended().await;
                        self.wait_for_end(job, watch).await
                    };
                    timeout(deadline, finished).await
                }
                None => self.wait(job, deadline).await,
            }
        })
    }

    /// Waits until a job that is known to be accepted has finished. Returns `None` if it has not
    /// finished by `deadline`.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub fn wait(
        &self,
        job: JobId,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Option<Details>, Error>> {
        Box::pin(async move {
            let mut watch = self.watch(job);
            timeout(deadline, self.wait_for_end(job, &mut watch)).await
        })
    }

    async fn wait_for_end(&self, job: JobId, watch: &mut Watch) -> Result<Option<Details>, Error> {
        let mut session_use = None;
        loop {
            let details = self.inner.local(job).await?;
            if let (None, Some(details)) = (&session_use, &details) {
                session_use = self.inner.session_uses.open_run(&details.job);
            }
            match details {
                Some(details) if details.job.state == JobState::Finished => {
                    if let Some(at) = watch.finished() {
                        self.inner.metrics.notify.since(at);
                    }
                    return Ok(Some(details));
                }
                // The job existed and has been purged.
                None if watch.finished().is_some() || self.inner.was_purged(job).await? => {
                    return Err(Error::NotFound(job));
                }
                _ => watch.ended().await,
            }
        }
    }

    /// Returns the state of a job that was just accepted.
    ///
    /// The result is as good as a linearizable read. This node's ledger shows the submission, which
    /// was committed after the request arrived, so the state was current while the request was in
    /// progress.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached.
    pub fn accepted<'a>(
        &'a self,
        accepted: &'a mut Accepted,
    ) -> BoxFuture<'a, Result<Details, Error>> {
        Box::pin(async move {
            let job = accepted.job;
            if let Some(watch) = &mut accepted.watch {
                let shown = async {
                    loop {
                        if let Some(details) = self.inner.local(job).await? {
                            return Ok(Some(details));
                        }
                        watch.changed().await;
                    }
                };
                if let Some(details) = timeout(Instant::now() + DEADLINE, shown).await? {
                    return Ok(details);
                }
            }
            self.get(job, false).await
        })
    }

    /// Waits until this node's ledger has applied everything that was committed before the call.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached.
    pub fn linearize(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move { self.inner.linearize().await })
    }

    /// Returns a job. The read is linearizable unless `stale` is set.
    ///
    /// # Errors
    /// Returns an error if there is no such job, or the cluster cannot be reached.
    pub fn get(&self, job: JobId, stale: bool) -> BoxFuture<'_, Result<Details, Error>> {
        Box::pin(async move {
            let local = self.inner.local(job).await?;
            // Only a rejudging changes a finished job. Its removal may be missing here. So may a
            // whole rejudging, which submissions to a problem have to expect.
            let is_final = !stale
                && local.as_ref().is_some_and(|Details { job, .. }| {
                    job.state == JobState::Finished && job.problem.is_none()
                })
                && !ledger::read_few(&self.inner.consensus, move |view| view.is_rejudged(job))
                    .await?;
            let mut details = match local {
                Some(details) if stale || is_final => details,
                None if stale => return Err(Error::NotFound(job)),
                _ => {
                    self.inner.linearize().await?;
                    self.inner.local(job).await?.ok_or(Error::NotFound(job))?
                }
            };
            self.note_use(&details.job);
            if details.job.state == JobState::Queued {
                details.waits = self.inner.waits(details.job.clone()).await?;
            }
            Ok(details)
        })
    }

    /// Returns the sessions that are used through this node.
    #[must_use]
    pub fn session_uses(&self) -> &SessionUses {
        &self.inner.session_uses
    }

    /// Counts a request about a run as a use of its session.
    fn note_use(&self, job: &Job) {
        if let Some(run) = job.run_id() {
            self.inner.session_uses.note(run.session);
        }
    }

    /// Returns the resource for which a job waits.
    pub async fn awaited(&self, job: JobId) -> Option<Resource> {
        self.inner.local(job).await.ok()??.awaited
    }

    /// Returns the submission of a job that is in this node's ledger.
    ///
    /// # Errors
    /// Returns an error if the job has expired in the meantime, or the ledger cannot be read.
    pub fn submitted(&self, job: JobId) -> BoxFuture<'_, Result<JobSpec, Error>> {
        Box::pin(async move {
            let spec = ledger::read(&self.inner.consensus, move |view| view.spec(job));
            spec.await?.ok_or(Error::NotFound(job))
        })
    }

    /// Checks that a job exists and that `sees` accepts it. A job that `sees` rejects is reported
    /// as missing, after the same steps as one that does not exist.
    ///
    /// # Errors
    /// Returns an error if there is no such job, or the cluster cannot be reached.
    pub fn check_visible<'a>(
        &'a self,
        job: JobId,
        stale: bool,
        sees: impl Fn(&Job) -> bool + Send + 'a,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            // The submitter sees the job of a rejudging once its result counts.
            let read_job = || {
                ledger::read_few(&self.inner.consensus, move |view| match view.job(job)? {
                    Some(job) => Ok([view.as_submitted(&job)?, Some(job)]),
                    None => Ok([None, None]),
                })
            };
            if read_job().await?.iter().flatten().any(&sees) {
                return Ok(());
            }
            if !stale {
                self.inner.linearize().await?;
            }
            let seen = read_job().await?.iter().flatten().any(&sees);
            seen.then_some(()).ok_or(Error::NotFound(job))
        })
    }

    /// Lists jobs. The read is linearizable unless `stale` is set.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached.
    pub fn list(
        &self,
        filter: JobFilter,
        behind: Option<JobId>,
        limit: usize,
        stale: bool,
    ) -> BoxFuture<'_, Result<JobPage, Error>> {
        Box::pin(async move {
            /// Maximum number of records that are read for one page.
            const SCAN: usize = 10_000;
            if !stale {
                self.inner.linearize().await?;
            }
            let page = ledger::read(&self.inner.consensus, move |view| {
                view.jobs(&filter, behind, limit, SCAN)
            });
            Ok(page.await?)
        })
    }

    /// Cancels a job.
    ///
    /// # Errors
    /// Returns an error if there is no such job, it has finished, or the cluster did not confirm.
    pub fn cancel(&self, job: JobId) -> BoxFuture<'_, Result<Details, Error>> {
        Box::pin(async move {
            self.propose_cancellation(job).await?;
            self.wait(job, Instant::now() + DEADLINE)
                .await?
                .ok_or(Error::Unknown { job })
        })
    }

    /// Schedules a job's callback for immediate delivery, even if it was already delivered or has
    /// failed.
    ///
    /// # Errors
    /// Returns an error if there is no such job, its callback cannot be sent again, or the cluster
    /// did not confirm.
    pub fn resend_callback(&self, job: JobId) -> BoxFuture<'_, Result<Details, Error>> {
        Box::pin(async move {
            let command = Command::CallbackAgain { job };
            match self.inner.propose(command, job).await? {
                Reply::CallbackDue => self.get(job, false).await,
                Reply::Rejected(Rejection::UnknownJob) => Err(Error::NotFound(job)),
                Reply::Rejected(Rejection::NotDeliverable) => Err(Error::NotDeliverable(job)),
                _ => Err(Error::Unknown { job }),
            }
        })
    }

    /// Follows a job that is known to be accepted. The stream continues after the events in
    /// `cursor`. Depending on `until`, it delivers output as it is printed and then the result, or
    /// only what exists now.
    pub fn follow(
        &self,
        job: JobId,
        cursor: StreamCursor,
        until: FollowUntil,
    ) -> impl Stream<Item = Result<StreamEvent, Error>> + Send + use<> {
        follow::follow(self.clone(), job, cursor, until)
    }

    /// Opens the input of an interactive job, for an attempt that the ledger shows on node `node`.
    ///
    /// # Errors
    /// Returns an error if the node cannot be reached.
    pub fn open_input(
        &self,
        node: NodeId,
        attempt: (JobId, u32),
    ) -> BoxFuture<'_, Result<InputConnection, ConnectionLost>> {
        Box::pin(async move {
            let inner = &self.inner;
            InputConnection::open(
                &inner.inputs,
                &inner.consensus,
                inner.node,
                node,
                attempt.0,
                attempt.1,
            )
            .await
        })
    }

    /// Returns whether a job is interactive. Returns `None` if this node's ledger does not have the
    /// job's submission, which is removed together with the job.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub fn is_interactive(&self, job: JobId) -> BoxFuture<'_, Result<Option<bool>, Error>> {
        Box::pin(async move {
            let spec = ledger::read(&self.inner.consensus, move |view| view.spec(job)).await?;
            Ok(spec.map(|spec| spec.interactive))
        })
    }

    /// Proposes a command that concerns `job`, and returns the ledger's reply.
    pub fn propose(&self, command: Command, job: JobId) -> BoxFuture<'_, Result<Reply, Error>> {
        Box::pin(self.inner.propose(command, job))
    }

    /// Subscribes to the changes of a job.
    pub fn watch(&self, job: JobId) -> Watch {
        self.inner.watchers.watch(job)
    }

    /// Reads a job from this node's ledger.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub fn local(&self, job: JobId) -> BoxFuture<'_, Result<Option<Details>, Error>> {
        Box::pin(async move { self.inner.local(job).await })
    }

    pub(crate) fn node(&self) -> NodeId {
        self.inner.node
    }

    pub(crate) fn outputs(&self) -> &OutputLogs {
        &self.inner.outputs
    }

    pub(crate) fn consensus(&self) -> &Handle {
        &self.inner.consensus
    }
}

impl Inner {
    async fn propose(&self, command: Command, job: JobId) -> Result<Reply, Error> {
        let deadline = Instant::now() + DEADLINE;
        self.consensus
            .propose(command, deadline.into())
            .await
            .map_err(|error| Error::of_proposal(error, job))
    }

    async fn was_purged(&self, job: JobId) -> Result<bool, Error> {
        Ok(ledger::read_few(&self.consensus, move |view| view.was_purged(job)).await?)
    }

    async fn linearize(&self) -> Result<(), Error> {
        let deadline = Instant::now() + DEADLINE;
        self.consensus
            .linearize(deadline.into())
            .await
            .map_err(|error| match error {
                ReadError::Stopped => Error::Stopped,
                _ => Error::NoLeader,
            })
    }

    /// Returns the queue position and expected wait of a queued job. Returns `None` if it is no
    /// longer queued.
    async fn waits(&self, job: Job) -> Result<Option<QueueWait>, Error> {
        let found = ledger::read_few(&self.consensus, move |view| {
            let needs = match job.in_container() {
                Some(_) if !job.requires.is_empty() => job.needs_of_language(),
                Some(_) if job.storage_wait.is_none() => CONTAINER.into(),
                _ => job.needs(),
            };
            let waiting_for = waiting_for::waiting_for(&needs, &view.nodes()?);
            let position = view.queue_position(&job)?;
            Ok(position.map(|position| (position, waiting_for)))
        });
        let found = found.await?;
        let rates = self.throughput.rates(Instant::now());
        Ok(found.map(|(found, waiting_for)| QueueWait {
            position: found.ahead + 1,
            // Jobs before it finish at some rate, but nobody knows when a suitable node is free.
            estimate: match waiting_for {
                Some(_) => None,
                None => wait_estimate(found.ahead, rates),
            },
            waiting_for,
        }))
    }

    async fn local(&self, id: JobId) -> Result<Option<Details>, Error> {
        let details = ledger::read_few(&self.consensus, move |view| {
            let Some(job) = view.job(id)? else {
                return Ok(None);
            };
            let output = match job.state {
                JobState::Finished => view.output(id)?.unwrap_or_default(),
                JobState::Queued | JobState::Running => Output::default(),
            };
            let callback = if job.callback {
                view.dated_delivery(id)?
            } else {
                None
            };
            // The records are read one by one, and a purge may have happened in between.
            if job.state == JobState::Finished && view.job(id)?.is_none() {
                return Ok(None);
            }
            Ok(Some(Details {
                awaited: job.awaited(),
                job,
                output,
                waits: None,
                callback,
                submitted: Submitted::default(),
            }))
        });
        let mut details = details.await?;
        if let Some(Details { job, awaited, .. }) = &mut details
            && job.state == JobState::Queued
        {
            let languages = self.registry.current();
            let needs = needed(job.provider(), job.definition);
            if languages.runners(&needs).next().is_none() {
                *awaited = languages.awaited_image(&needs);
            }
        }
        if let Some(details) = &mut details
            && (details.job.compile_args || failed_to_compile(&details.job))
        {
            // Submissions are large. Read one only if there is something to show, and on a thread
            // that may block.
            let spec = ledger::read(&self.consensus, move |view| view.spec(id)).await?;
            details.submitted = spec
                .map(|spec| Submitted::of(spec, &details.job, &details.output))
                .unwrap_or_default();
        }
        Ok(details)
    }
}

/// Waits for a result until `deadline`. Returns `None` after that.
async fn timeout<T>(
    deadline: Instant,
    waited: impl Future<Output = Result<Option<T>, Error>>,
) -> Result<Option<T>, Error> {
    tokio::time::timeout_at(deadline.into(), waited)
        .await
        .unwrap_or(Ok(None))
}
