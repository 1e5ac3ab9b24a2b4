//! Admission and submission of jobs.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use futures::future::BoxFuture;
use quorun_ledger::session::SessionSettings;
use quorun_ledger::{Command, Rejection, Reply, Submission};
use quorun_model::{IdempotencyKey, JobId, JobSpec, Owner, Priority, requirement};
use tracing::info;

use super::{Error, Inner, Jobs, key_of_end_user, key_of_item};
use crate::admission::Permit;
use crate::caller::Principal;
use crate::clock::new_id;
use crate::jobs::watchers::Watch;
use crate::languages::registry::Refused;
use crate::ledger;
use crate::traces::{self, Context};

/// A submission that was accepted.
#[derive(Debug)]
pub struct Accepted {
    /// Id of the job.
    pub job: JobId,
    /// Watch that was registered before the job was proposed, so that it misses no event. `None` if
    /// the submission joined an earlier job.
    pub(super) watch: Option<Watch>,
}

impl Accepted {
    /// Returns whether the submission has joined an earlier job.
    pub const fn joined(&self) -> bool {
        self.watch.is_none()
    }
}

/// Session that is created together with a job, its first run.
pub struct NewSession {
    /// Settings of the session.
    pub settings: SessionSettings,
    /// Maximum number of the owner's sessions.
    pub max_sessions: u64,
}

/// Submissions that this node is processing. The ledger does not count them yet.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    jobs: AtomicU64,
    /// Approximate total size.
    bytes: AtomicU64,
}

/// Reservation for a submission on its way to the queue. It is held from the arrival of the
/// request's head until the cluster has accepted or rejected the submission.
#[derive(Debug)]
pub struct SubmissionPermit {
    pub(super) began: Instant,
    jobs: u64,
    bytes: u64,
    pub(super) owner: Option<Owner>,
    end_user: Option<String>,
    end_user_max_jobs: Option<u32>,
    max_priority: Priority,
    requires: Vec<String>,
    body: Permit,
    trace: Option<Context>,
    in_flight: Arc<InFlight>,
}

impl SubmissionPermit {
    /// Sets the owner, the end user and the trace of a job that is submitted with this reservation,
    /// caps its priority at the owner's maximum, and adds the requirements of the token.
    ///
    /// Call it only after the fingerprint of the idempotency key was taken. Otherwise an owner
    /// could not repeat a request after its limits have changed.
    fn apply_caller(&self, spec: &mut JobSpec, key: Option<&mut IdempotencyKey>) {
        spec.owner.clone_from(&self.owner);
        if self.end_user.is_some() {
            spec.end_user.clone_from(&self.end_user);
        }
        if spec.end_user.is_some() {
            spec.end_user_max_jobs = self.end_user_max_jobs;
        }

        // The key of a run has its scope already.
        if let Some(key) = key
            && spec.session.is_none()
        {
            key.key = key_of_end_user(self.end_user.as_deref(), &key.key);
        }

        spec.trace = self.trace.map(|trace| trace.to_string());
        // A higher value is a lower priority.
        spec.priority = spec.priority.max(self.max_priority);
        requirement::add(&mut spec.requires, &self.requires);
    }

    /// Makes the job belong to another owner than the client's.
    pub fn act_for(&mut self, owner: Option<Owner>) {
        self.owner = owner;
    }

    /// Returns the reservation for the body, to adjust it once the body has been read.
    pub const fn memory(&mut self) -> &mut Permit {
        &mut self.body
    }

    /// Sets the actual number of jobs in the request, once it is known.
    pub fn set_job_count(&mut self, jobs: u64) {
        let more = jobs.saturating_sub(self.jobs);
        self.jobs += more;
        self.in_flight.jobs.fetch_add(more, Ordering::Relaxed);
    }

    pub(super) fn apply_caller_to_all(&self, jobs: &mut [(JobSpec, Option<IdempotencyKey>)]) {
        for (spec, key) in jobs {
            self.apply_caller(spec, key.as_mut());
        }
    }
}

impl Drop for SubmissionPermit {
    fn drop(&mut self) {
        self.in_flight.jobs.fetch_sub(self.jobs, Ordering::Relaxed);
        self.in_flight
            .bytes
            .fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Jobs {
    /// Submits a job, or joins the job that has the same idempotency key.
    ///
    /// The submission continues if the caller is dropped. A client that has sent a complete
    /// submission can rely on it unless it receives an error.
    ///
    /// # Errors
    /// Returns an error if the cluster rejected the job, or did not confirm it.
    pub fn submit(
        &self,
        permit: SubmissionPermit,
        spec: JobSpec,
        key: Option<IdempotencyKey>,
    ) -> BoxFuture<'_, Result<Accepted, Error>> {
        self.submit_with(permit, spec, key, None)
    }

    /// Like [`submit`](Self::submit), for a job that may create a session.
    pub fn submit_with(
        &self,
        permit: SubmissionPermit,
        mut spec: JobSpec,
        mut key: Option<IdempotencyKey>,
        session: Option<NewSession>,
    ) -> BoxFuture<'_, Result<Accepted, Error>> {
        Box::pin(async move {
            permit.apply_caller(&mut spec, key.as_mut());
            let inner = self.inner.clone();
            inner.metrics.http.since(permit.began);

            // A task of its own goes on if the client disconnects.
            let task = tokio::spawn(async move {
                let _span = permit.trace.map(|trace| trace.span("commit submission"));
                let submitted = inner.propose_submission(spec, key, session).await;
                drop(permit);
                submitted
            });

            let submitted = task.await.unwrap_or(Err(Error::Stopped));
            if let Err(error) = &submitted {
                self.inner.count_failure(error);
            }
            submitted
        })
    }

    /// Reserves capacity for a submission before its body of about `bytes` bytes is read.
    ///
    /// This check only rejects early what would be rejected later. The ledger makes the decision,
    /// and it always accepts a retry of a submission that it already has. The ledger does not know
    /// the submissions that this node is still processing, so they count as queued here.
    ///
    /// # Errors
    /// Returns an error if the queue or this node's disk has no room for the submission.
    pub fn admit<'a>(
        &'a self,
        began: Instant,
        caller: &'a Principal,
        key: Option<&'a str>,
        bytes: u64,
        body: Permit,
    ) -> BoxFuture<'a, Result<SubmissionPermit, Error>> {
        Box::pin(async move {
            let owner = caller.owner();
            let key = key.map(|key| key_of_end_user(caller.end_user(), key));
            let granted = self
                .inner
                .check_capacity(owner.as_ref(), key.as_deref(), bytes)
                .await;
            if let Err(error) = granted {
                self.inner.count_failure(&error);
                return Err(error);
            }

            let in_flight = Arc::clone(&self.inner.in_flight);
            in_flight.jobs.fetch_add(1, Ordering::Relaxed);
            in_flight.bytes.fetch_add(bytes, Ordering::Relaxed);
            Ok(SubmissionPermit {
                began,
                jobs: 1,
                bytes,
                owner,
                end_user: caller.end_user().map(str::to_owned),
                end_user_max_jobs: caller.end_user_max_jobs(),
                max_priority: caller.max_priority(),
                requires: caller.requires().to_vec(),
                body,
                trace: traces::REQUEST.try_with(|request| *request).ok(),
                in_flight,
            })
        })
    }

    /// Returns whether a job of this caller was accepted with this idempotency key.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub fn has_key<'a>(
        &'a self,
        caller: &'a Principal,
        key: Option<&'a IdempotencyKey>,
    ) -> BoxFuture<'a, Result<bool, Error>> {
        Box::pin(async move {
            let owner = caller.owner().map(|owner| owner.name);
            let key = key.map(|key| key_of_end_user(caller.end_user(), &key.key));
            self.inner.has_key(owner.as_deref(), key).await
        })
    }
}

impl Inner {
    /// Checks that the disk, the queue and the owner's share have room for `bytes` more bytes.
    async fn check_capacity(
        &self,
        owner: Option<&Owner>,
        key: Option<&str>,
        bytes: u64,
    ) -> Result<(), Error> {
        if let Some(low) = self.disk.low() {
            return Err(low.into());
        }

        let figures = &self.consensus.metrics().figures;
        let queued = figures.queued() + self.in_flight.jobs.load(Ordering::Relaxed);
        let queued_bytes = figures.queued_bytes() + self.in_flight.bytes.load(Ordering::Relaxed);
        let mut rejection = self.queue.refuses(queued, queued_bytes, bytes);
        if rejection.is_none()
            && let Some(owner) = owner
            && (owner.max_jobs.is_some() || owner.queue_percent.is_some())
        {
            let name = owner.name.clone();
            let load =
                ledger::read_few(&self.consensus, move |view| view.owner_load(&name)).await?;
            rejection = load.refuses(owner, bytes, Some(self.queue));
        }
        let Some(rejection) = rejection else {
            return Ok(());
        };

        // A retry joins its job, so it needs no room.
        if let Some(key) = key.map(ToOwned::to_owned) {
            let owner_name = owner.map(|owner| owner.name.clone());
            let known = ledger::read(&self.consensus, move |view| {
                let owner_name = owner_name.as_deref();
                // In a batch, the first job has the key in this form.
                Ok(view.key(owner_name, &key)?.is_some()
                    || view.key(owner_name, &key_of_item(&key, 0))?.is_some())
            });
            if known.await? {
                return Ok(());
            }
        }
        Err(Error::of_queue(&rejection, owner, self.retry_s()).unwrap_or(Error::NoLeader))
    }

    /// Proposes a job, and returns when the ledger has accepted or rejected it.
    pub(super) async fn propose_submission(
        &self,
        spec: JobSpec,
        key: Option<IdempotencyKey>,
        session: Option<NewSession>,
    ) -> Result<Accepted, Error> {
        self.check_language(&spec, key.as_ref()).await?;

        // The ID is part of the command, so the ledger recognizes a proposal that arrives twice.
        let id = JobId::new(new_id(&self.consensus));
        let language = spec.language.clone();
        let owner = spec.owner.clone();
        let watch = self.watchers.watch(id);
        let command = match session {
            Some(session) => Command::CreateSession {
                first: Box::new(Submission { id, spec, key }),
                settings: Box::new(session.settings),
                max_sessions: session.max_sessions,
            },
            None => Command::Submit { id, spec, key },
        };

        match self.propose(command, id).await? {
            Reply::Submitted { job, joined } => {
                // A retried proposal finds its own id. That is this submission and not an earlier
                // one.
                let joined = joined && job != id;
                self.metrics.accepted(joined);
                let owner = owner.as_ref().map(|owner| owner.name.as_str());
                info!(%job, language, owner, joined, "job accepted");
                let watch = (job == id).then_some(watch);
                Ok(Accepted { job, watch })
            }
            Reply::Rejected(Rejection::KeyConflict { job }) => Err(Error::KeyConflict { job }),
            Reply::Rejected(rejection) => {
                let error = Error::of_queue(&rejection, owner.as_ref(), self.retry_s());
                Err(error.unwrap_or(Error::Unknown { job: id }))
            }
            _ => Err(Error::Unknown { job: id }),
        }
    }

    /// Counts a submission that failed.
    pub(super) fn count_failure(&self, error: &Error) {
        if let Some(failure) = error.counted_as() {
            self.metrics.failed(failure);
        }
    }

    /// Returns the seconds after which a rejected client should retry. Jobs leave the queue at the
    /// rate at which jobs finish.
    pub(super) fn retry_s(&self) -> u64 {
        let finished = self.metrics.finishes();
        self.retry_estimator.retry_s(finished, Instant::now())
    }

    /// Returns whether a job was accepted with this idempotency key.
    async fn has_key(&self, owner: Option<&str>, key: Option<String>) -> Result<bool, Error> {
        let Some(key) = key else {
            return Ok(false);
        };
        let owner = owner.map(ToOwned::to_owned);
        let known = ledger::read(&self.consensus, move |view| {
            view.key(owner.as_deref(), &key)
        });
        Ok(known.await?.is_some())
    }

    /// Checks that the job's language is enabled and can run. A retry of a submission that was
    /// already accepted passes.
    pub(super) async fn check_language(
        &self,
        spec: &JobSpec,
        key: Option<&IdempotencyKey>,
    ) -> Result<(), Error> {
        let Some(refused) = self.registry.current().refuses(spec) else {
            return Ok(());
        };
        let key = key.map(|key| key.key.clone());
        if self.has_key(spec.owner_name(), key).await? {
            return Ok(());
        }

        let language = spec.provider().to_owned();
        Err(match refused {
            Refused::Disabled => Error::LanguageDisabled(language),
            Refused::NotReady => Error::LanguageNotReady(language),
        })
    }
}
