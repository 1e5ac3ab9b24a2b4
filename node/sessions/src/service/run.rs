//! Runs of a session: how they are submitted, repeated and awaited.

use std::time::{Duration, Instant};

use futures::future::{BoxFuture, select_all, try_join_all};
use quorun_engine::admission::Resource;
use quorun_engine::caller::Principal;
use quorun_engine::clock::new_id;
use quorun_engine::jobs::{self, Details, NewSession};
use quorun_engine::ledger;
use quorun_engine::streams::input_channel::InputEvent;
use quorun_engine::submission::Invalid;
use quorun_ledger::session::{
    InContainer, InSession, MAX_ACTIVE, Recorded, RunId, Session, SessionSettings,
};
use quorun_model::action::{Input, Mode, Repeat, RunSpec};
use quorun_model::checkpoint::Checkpoint;
use quorun_model::{IdempotencyKey, JobId, JobSpec, JobState, Verdict, requirement};
use tokio::time::timeout_at;
use uuid::Uuid;

use super::{Sessions, User, deadline};
use crate::containers::RunReport;
use crate::error::Error;
use crate::host::requests::HostRequest;
use crate::released::request;
use crate::run_plan::RunPlan;

/// Signal that interrupts a run, and the time that the run then has to end.
const SIGINT: i32 = 2;
const INTERRUPT_GRACE: Duration = Duration::from_secs(5);

/// A run that the ledger has accepted.
#[derive(Clone, Copy, Debug)]
pub struct Run {
    /// Its session and its number.
    pub id: RunId,
    /// Its job.
    pub job: JobId,
}

impl Run {
    /// Returns the last run of a session.
    #[must_use]
    pub const fn last_of(session: &Session) -> Self {
        Self {
            id: session.run(session.last_run),
            job: session.last_job,
        }
    }
}

/// Place of a new run.
struct Position<'a> {
    id: RunId,
    /// The session, unless the run creates it.
    session: Option<&'a Session>,
    settings: &'a SessionSettings,
    /// State to begin with, unless the ledger has it.
    from: Option<Checkpoint>,
}

/// What a run was asked to do.
#[derive(Clone, Debug)]
pub struct Source {
    /// Language of its code, its command, or else its session.
    pub language: String,
    /// Its work.
    pub spec: RunSpec,
    /// Content of its [`source`](RunSpec::source), which can be a stored file.
    pub text: String,
}

impl Sessions {
    /// Submits a run of a session. Code waits for the code before it, and any run waits while the
    /// session has [`MAX_ACTIVE`] runs. A request that is repeated with its key joins its run.
    ///
    /// # Errors
    /// Returns an error if the plan is invalid or refused, or the session is still busy at `deadline`.
    pub fn run<'a>(
        &'a self,
        user: &'a User,
        id: &'a str,
        plan: RunPlan,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Run, Error>> {
        Box::pin(async move {
            let deadline = deadline.max(Instant::now() + Duration::from_secs(1));
            let mut turn = None;
            loop {
                let session = self.find(&user.principal, id).await?;
                // A run with this key that the ledger here lacks has the next number, which is then taken.
                if let Some(first) = self.repeated_run(&session, plan.key.as_ref()).await? {
                    return Ok(first);
                }
                let is_full = session.active.len() >= MAX_ACTIVE;
                if (!is_full || turn.is_some())
                    && let Some(run) = self.next_run(user, &session, &plan, deadline).await?
                {
                    return Ok(run);
                }
                // Otherwise all requests that wait would propose themselves for each free place.
                if turn.is_none() {
                    let queued = self.turns.acquire((session.id, plan.is_ordered()), 1);
                    turn = Some(timeout_at(deadline.into(), queued).await);
                }
                self.node.jobs.linearize().await?;
                if Instant::now() >= deadline + jobs::DEADLINE {
                    return Err(Error::Busy(session.last_job));
                }
            }
        })
    }

    /// Carries out a plan that only changes files or variables.
    ///
    /// # Errors
    /// Like [`run`](Self::run). Also returns an error if the run fails.
    pub fn apply<'a>(
        &'a self,
        user: &'a User,
        id: &'a str,
        plan: RunPlan,
    ) -> BoxFuture<'a, Result<Run, Error>> {
        Box::pin(async move {
            let deadline = deadline();
            let _place = if plan.run.calls.is_empty() {
                None
            } else {
                let session = self.find(&user.principal, id).await?;
                let place = timeout_at(deadline.into(), self.writers.acquire(session.id, 1)).await;
                place.map_err(|_| Error::Busy(session.last_job))?
            };
            self.applied(self.run(user, id, plan, deadline).await?)
                .await
        })
    }

    /// Waits until a run has changed its session.
    pub(super) async fn applied(&self, run: Run) -> Result<Run, Error> {
        let error = self
            .failure(run, "path", "path: the session cannot be changed")
            .await?;
        error.map_or(Ok(run), Err)
    }

    /// Waits for a run without code, and returns an error for the client if it has failed. If the request
    /// is the reason, the error names `field` and begins with `what`.
    pub(super) async fn failure(
        &self,
        run: Run,
        field: &str,
        what: &str,
    ) -> Result<Option<Error>, Error> {
        let details = self.finished(run.job, deadline()).await?;
        let verdict = details.job.outcome.as_ref().map(|outcome| outcome.verdict);
        let RunReport {
            not_saved, errno, ..
        } = self.report(&details).await?;
        if not_saved.is_none() && verdict == Some(Verdict::Accepted) {
            return Ok(None);
        }

        let printed = String::from_utf8_lossy(&details.output.stderr);
        if let Some(errno) = errno
            && run.id.number > 0
        {
            return Ok(Some(Error::of_path("", errno, printed.into_owned())));
        }

        let message = details.job.outcome.and_then(|outcome| outcome.message);
        // An image that the client has chosen may not exist.
        let id = run.id.session;
        let has_image = self
            .read(move |view| view.session(id))
            .await?
            .is_some_and(|session| session.settings.image.is_some());
        if verdict == Some(Verdict::InternalError) && !(has_image && run.id.number == 0) {
            return Ok(Some(Error::AttemptsLost(message.unwrap_or_default())));
        }

        let why = printed.lines().last().map(str::to_owned);
        let why = why.or(message).or(not_saved).unwrap_or_default();
        Ok(Some(Invalid::new(field, format!("{what}: {why}")).into()))
    }

    /// Returns the job of a run as it is at its end, at the deadline, or when this node shuts down.
    ///
    /// # Errors
    /// Returns an error if the run is gone, or the cluster cannot be reached.
    pub fn wait(&self, run: Run, deadline: Instant) -> BoxFuture<'_, Result<Details, Error>> {
        Box::pin(async move {
            let jobs = &self.node.jobs;
            let details = tokio::select! {
                details = jobs.wait(run.job, deadline) => details?,
                () = self.node.closing.cancelled() => None,
            };
            if let Some(details) = details {
                return Ok(details);
            }
            // This node may not have applied the submission yet.
            jobs.linearize().await?;
            Ok(jobs.get(run.job, true).await?)
        })
    }

    /// Returns the job of a run as this node's ledger has it.
    ///
    /// # Errors
    /// Returns an error if the run is gone.
    pub async fn details(&self, run: Run) -> Result<Details, Error> {
        Ok(self.node.jobs.get(run.job, true).await?)
    }

    /// Interrupts the runs of a session that are not in the background, and its last run. Returns the
    /// job of that one.
    ///
    /// # Errors
    /// Like [`interrupt_run`](Self::interrupt_run).
    pub async fn interrupt(&self, session: &Session) -> Result<Details, Error> {
        let awaited = session
            .awaited_runs()
            .filter(|job| *job != session.last_job);
        let others = try_join_all(awaited.map(|job| self.interrupt_run(job)));
        Ok(tokio::try_join!(self.interrupt_run(session.last_job), others)?.0)
    }

    /// Sends SIGINT to a run, and cancels it if it does not end then. Returns its job, which has ended.
    ///
    /// # Errors
    /// Returns an error if the run does not end, or the cluster cannot be reached.
    pub async fn interrupt_run(&self, job: JobId) -> Result<Details, Error> {
        let jobs = &self.node.jobs;
        let job = jobs.get(job, true).await?.job;
        let mut has_ended = job.state == JobState::Finished;
        if let (JobState::Running, Some(node)) = (job.state, job.node) {
            let signal = async {
                if let Ok(mut input) = jobs.open_input(node, (job.id, job.attempt)).await {
                    // The run is cancelled if the signal does not reach it.
                    let _ = input.send(InputEvent::Signal(SIGINT)).await;
                }
                std::future::pending().await
            };
            has_ended = tokio::select! {
                never = signal => never,
                ended = jobs.wait(job.id, Instant::now() + INTERRUPT_GRACE) => ended?.is_some(),
            };
        }

        if !has_ended {
            // It may just have finished.
            let _ = jobs.cancel(job.id).await;
        }
        self.finished(job.id, Instant::now() + INTERRUPT_GRACE)
            .await
    }

    /// Returns the run that the field `field` of a request names.
    ///
    /// # Errors
    /// Returns an error if the session has no such run.
    pub async fn run_of(&self, session: &Session, field: &str, number: u32) -> Result<Run, Error> {
        let id = session.run(number);
        let owner = session.owner.clone();
        let job = self
            .read(move |view| view.run(owner.as_deref(), id))
            .await?;
        job.map(|job| Run { id, job }).ok_or_else(|| {
            let text = format!("{field}: the session has no run {number}, or it has expired");
            Invalid::new(field, text).with_value(number).into()
        })
    }

    /// Returns what a run was asked to do.
    ///
    /// # Errors
    /// Returns an error if the run is gone, or its request cannot be read.
    pub fn source(&self, run: Run) -> BoxFuture<'_, Result<Source, Error>> {
        Box::pin(async move {
            let files = &self.node.files;
            let mut job = self.spec(run.job).await?;
            request::decode(files, &mut job).await?;
            let spec = *job.run.ok_or_else(Error::damaged_request)?;
            let text = files
                .read(&spec.source().cloned().unwrap_or_default())
                .await?;
            let text = String::from_utf8_lossy(&text).into_owned();
            Ok(Source {
                language: job.language,
                spec,
                text,
            })
        })
    }

    /// Returns whether a run has a terminal.
    ///
    /// # Errors
    /// Returns an error if the run is gone.
    pub async fn has_terminal(&self, run: Run) -> Result<bool, Error> {
        Ok(self.spec(run.job).await?.terminal.is_some())
    }

    /// Returns the run 0 that a client has submitted with this key.
    ///
    /// # Errors
    /// Returns an error if another request had the key, or the ledger cannot be read.
    pub async fn repeated_creation(
        &self,
        principal: &Principal,
        key: Option<&IdempotencyKey>,
    ) -> Result<Option<Run>, Error> {
        let owner = principal.owner().map(|owner| owner.name);
        self.repeated(owner, key.map(|key| of_creation(principal, key)))
            .await
    }

    /// Returns the later run of a session that a client has submitted with this key.
    pub(super) async fn repeated_run(
        &self,
        session: &Session,
        key: Option<&IdempotencyKey>,
    ) -> Result<Option<Run>, Error> {
        self.repeated(
            session.owner.clone(),
            key.map(|key| scoped(session.id, key)),
        )
        .await
    }

    /// Returns the run that has a key, or an error if that was another request.
    async fn repeated(
        &self,
        owner: Option<String>,
        key: Option<IdempotencyKey>,
    ) -> Result<Option<Run>, Error> {
        let Some(IdempotencyKey { key, fingerprint }) = key else {
            return Ok(None);
        };
        let Some(first) = self
            .read(move |view| view.key(owner.as_deref(), &key))
            .await?
        else {
            return Ok(None);
        };
        let job = first.job;
        if first.fingerprint != fingerprint {
            return Err(jobs::Error::KeyConflict { job }.into());
        }
        let record = self.read(move |view| view.job(job)).await?;
        Ok(record
            .and_then(|record| record.run_id())
            .map(|id| Run { id, job }))
    }

    /// Creates a session with its run 0, or returns the run that the plan's key has created.
    pub(super) async fn first_run(
        &self,
        user: &User,
        settings: &SessionSettings,
        plan: &RunPlan,
    ) -> Result<Run, Error> {
        /// After a conflict, the second try finds the request that was accepted meanwhile.
        const TRIES: usize = 2;
        let key = plan.key.as_ref();
        if key.is_some() {
            // This node may still have a session that was removed.
            self.node.jobs.linearize().await?;
        }

        for _ in 0..TRIES {
            if let Some(first) = self.repeated_creation(&user.principal, key).await? {
                return Ok(first);
            }
            let position = Position {
                id: RunId {
                    session: new_id(&self.node.consensus),
                    number: 0,
                },
                session: None,
                settings,
                from: Some(plan.from.clone().unwrap_or_default()),
            };
            if let Some(run) = self.submit(user, position, plan).await? {
                return Ok(run);
            }
            self.node.jobs.linearize().await?;
        }
        Err(jobs::Error::NoLeader.into())
    }

    /// Waits for the run that a plan must follow, and submits it. Returns `None` if the session
    /// has moved on meanwhile.
    pub(super) async fn next_run(
        &self,
        user: &User,
        session: &Session,
        plan: &RunPlan,
        deadline: Instant,
    ) -> Result<Option<Run>, Error> {
        let id = session.id;
        if session.active.len() >= MAX_ACTIVE {
            self.wait_for_place(session, deadline).await?;
            return Ok(None);
        }

        let mut from = plan.from.clone();
        // Otherwise an older version has run it last.
        let has_checkpoint =
            session.epoch > 0 || self.read(move |view| view.checkpoint(id)).await?.is_some();
        if !has_checkpoint {
            let before = self.finished(session.last_job, deadline).await?;
            if from.is_none() {
                from = Some(self.state_of(&before).await?);
            }
        } else if let Some(before) = session
            .last_ordered
            .filter(|job| plan.is_ordered() && session.active.contains_key(job))
        {
            self.finished(before, deadline).await?;
        }

        if plan.run.repeat == Repeat::Never || plan.run.input() != Input::Closed {
            // Its only attempt must not go to a node that has just died.
            self.send_request(session, &HostRequest::Pids(None)).await?;
        }
        let position = Position {
            id: session.run(session.last_run + 1),
            session: Some(session),
            settings: &session.settings,
            from,
        };
        self.submit(user, position, plan).await
    }

    /// Waits until one of the runs of a session may have ended.
    async fn wait_for_place(&self, session: &Session, deadline: Instant) -> Result<(), Error> {
        let Some((&oldest, _)) = session.active.first_key_value() else {
            return Ok(());
        };
        let mut watches =
            Vec::from_iter(session.active.keys().map(|job| self.node.jobs.watch(*job)));
        let id = session.id;
        let now = self.read(move |view| view.session(id)).await?;
        if now.is_none_or(|now| now.active != session.active) {
            return Ok(());
        }

        let ended = select_all(watches.iter_mut().map(|watch| Box::pin(watch.ended())));
        tokio::select! {
            ended = timeout_at(deadline.into(), ended) => ended.map(drop).map_err(|_| Error::Busy(oldest)),
            () = self.node.closing.cancelled() => Err(jobs::Error::Stopped.into()),
        }
    }

    /// Submits a run. Returns `None` if another one has its place or its key.
    async fn submit(
        &self,
        user: &User,
        position: Position<'_>,
        plan: &RunPlan,
    ) -> Result<Option<Run>, Error> {
        let node = &self.node;
        let Position { id, settings, .. } = position;
        let after = position.session.map(|session| session.last_job);

        // A session keeps its owner, whoever continues it.
        let mut owner = user.principal.owner();
        if let Some(session) = position.session
            && session.owner.as_ref() != owner.as_ref().map(|owner| &owner.name)
        {
            owner = self.spec(session.last_job).await?.owner;
        }
        let name = owner.as_ref().map_or("", |owner| &owner.name);
        let max_bytes = self.check_quota(name, after).await?;

        let mut spec = self.job_of(user, id.session, settings, plan)?;
        // A session keeps the requirements of its creator, whoever wakes it.
        let mut requires = settings.requires.clone();
        requirement::add(&mut requires, user.principal.requires());
        if after.is_some() && requires != settings.requires {
            let text = format!(
                "this token requires {}, and the session was created without that; fork it, and use the copy",
                user.principal.requires().join(", ")
            );
            return Err(Invalid::new("id", text).into());
        }
        requirement::add(&mut spec.requires, &requires);

        if let Some(run) = &mut spec.run {
            run.calls = self.pack(&user.principal, &run.calls).await?;
        }
        node.submissions
            .complete_run(&user.principal, &mut spec)
            .await?;

        let ordered_after = position.session.and_then(|session| session.last_ordered);
        let container = self.in_container(name, position, plan, &spec).await?;
        // The client's files, or the checkpoint of the original, may be those of another owner.
        if plan.from.is_some() || name != user.principal.owner_name() {
            let from = container.from.iter().flat_map(Checkpoint::stored_files);
            let files = spec.stored_files().chain(from).map(|stored| stored.hash);
            node.files.share_with(name, files.collect()).await?;
        }

        spec.session = Some(Box::new(InSession {
            id: id.session,
            after: if container.ordered {
                ordered_after
            } else {
                None
            },
            interpreter: None,
            key: None,
            recorded: Some(Recorded { id, max_bytes }),
            container: Some(container),
        }));
        let creates = after.is_none().then(|| NewSession {
            settings: SessionSettings {
                retention_ms: spec.retention_ms,
                network: spec.network.clone(),
                requires,
                ..settings.clone()
            },
            max_sessions: node.policy.per_owner,
        });
        let key = plan.key.as_ref().map(|key| match after {
            Some(_) => scoped(id.session, key),
            None => of_creation(&user.principal, key),
        });

        let body = node.admission.acquire(user.client, Resource::BodyBytes, 0);
        let body = body.map_err(Error::Overloaded)?;
        let mut permit = node
            .jobs
            .admit(Instant::now(), &user.principal, None, 0, body)
            .await?;
        permit.act_for(owner);

        match node.jobs.submit_with(permit, spec, key, creates).await {
            Ok(accepted) if accepted.joined() => Ok(None),
            Ok(accepted) => self.numbered(accepted.job).await.map(Some),
            // This is also `Rejection::no_place_in_session`. The caller reads the session again, and
            // so finds out whether the key really belongs to another request.
            Err(jobs::Error::KeyConflict { .. }) => Ok(None),
            Err(error) => Err(node.submissions.explain(error).await.into()),
        }
    }

    /// Returns what the ledger needs to know of a run of `owner`.
    async fn in_container(
        &self,
        owner: &str,
        position: Position<'_>,
        plan: &RunPlan,
        spec: &JobSpec,
    ) -> Result<InContainer, Error> {
        let settings = position.settings;
        let mut from = match position.from {
            Some(from) => Some(self.stored_checkpoint(owner, from).await?),
            None => None,
        };
        if let (Some(from), Some(_)) = (&mut from, &plan.from) {
            from.run = position.id.number;
        }

        // The first container of a session shows that its image and its user exist.
        let is_untried = position.session.is_none()
            && plan.from.is_none()
            && (settings.image.is_some() || settings.user.is_some() || settings.cwd.is_some());
        let mut longest_ms = spec.limits.wall_ms.min(self.longest_retention_s() * 1000);
        if settings.ready.is_some() {
            longest_ms += settings.ready_timeout().as_secs() * 1000;
        }
        // The `start` commands begin with a session, and again after a rewind.
        let starts = plan.from.is_some() || position.session.is_none();
        Ok(InContainer {
            ordered: plan.is_ordered(),
            awaited_ms: (plan.run.mode() == Mode::Foreground).then_some(longest_ms),
            from,
            rewinds: plan.from.is_some(),
            instant: plan.is_empty()
                && !is_untried
                && (!starts || settings.start.is_empty() || settings.paused),
        })
    }

    /// Returns a run that was just accepted, with the number that the ledger has given it.
    async fn numbered(&self, job: JobId) -> Result<Run, Error> {
        /// Time in which this node usually applies an entry that is committed.
        const APPLIED_WITHIN: Duration = Duration::from_millis(20);
        let mut watch = self.node.jobs.watch(job);
        let read = || self.read(move |view| view.job(job));
        let mut record = read().await?;
        if record.is_none()
            && tokio::time::timeout(APPLIED_WITHIN, watch.changed())
                .await
                .is_ok()
        {
            record = read().await?;
        }
        if record.is_none() {
            self.node
                .jobs
                .linearize()
                .await
                .map_err(|_| jobs::Error::Unknown { job })?;
            record = read().await?;
        }
        Ok(Run {
            id: record
                .and_then(|record| record.run_id())
                .ok_or(jobs::Error::NotFound(job))?,
            job,
        })
    }

    /// Checks that an owner may begin a run, which takes the place of the run `after`, and returns the
    /// quota in bytes. The ledger decides again.
    async fn check_quota(&self, owner: &str, after: Option<JobId>) -> Result<u64, Error> {
        let limit = self.node.files.limits().owner_bytes;
        let read = || {
            let owner = owner.to_owned();
            ledger::read_few(&self.node.consensus, move |view| {
                let bytes = view
                    .bytes_of(&owner)?
                    .saturating_sub(view.history_bytes(&owner)?);
                if bytes > limit
                    && let Some(job) = after
                    && let Some(last) = view.job(job)?
                {
                    return Ok(bytes.saturating_sub(last.quota_bytes()));
                }
                Ok(bytes)
            })
        };

        if read().await? <= limit {
            return Ok(limit);
        }
        // The client may have just removed something through another node.
        self.node.jobs.linearize().await?;
        match read().await? {
            bytes if bytes > limit => Err(jobs::Error::SessionQuota { bytes, limit }.into()),
            _ => Ok(limit),
        }
    }
}

/// Returns a client's key as the ledger has it. Each session has keys of its own, and the nil ID has
/// those that create sessions. Clients cannot send the first character.
fn scoped(session: Uuid, key: &IdempotencyKey) -> IdempotencyKey {
    IdempotencyKey {
        key: format!("\u{1}request:{session}:{}", key.key),
        fingerprint: key.fingerprint,
    }
}

/// Returns the key of a request that creates a session, as the ledger has it.
fn of_creation(principal: &Principal, key: &IdempotencyKey) -> IdempotencyKey {
    let mut key = scoped(Uuid::nil(), key);
    key.key = jobs::key_of_end_user(principal.end_user(), &key.key);
    key
}
