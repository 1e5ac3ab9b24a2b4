//! Runs of a session: how a step becomes a job, and how runs follow one another.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use quorun_api::submission::LimitsRequest;
use quorun_executor::kernel::{self, PARTS, REQUEST, RESULT, STATE, STDIN};
use quorun_ledger::session::{InSession, Recorded, RunId, Session, SessionLimits, SessionSettings};
use quorun_ledger::{
    Commands, IdempotencyKey, JobId, JobSpec, JobState, Owner, RULES_KEEPING, SourceFile, Verdict,
};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use uuid::Uuid;

use super::checkpoint::Checkpoint;
use super::{Error, Sessions, User, chains, deadline};
use crate::admission::Resource;
use crate::caller::Principal;
use crate::jobs::{self, Details, NewSession};
use crate::languages::registry::LanguageRegistry;
use crate::ledger;
use crate::streams::input_channel::InputEvent;
use crate::submission::{self, Draft, DraftFile, Invalid};

/// Languages of sessions. The first one is the default.
pub const LANGUAGES: [&str; 3] = ["python", "javascript", "bash"];
/// Label of all jobs of sessions.
pub(super) const LABEL: &str = "session";
/// Maximum length of a context's name, in bytes.
const MAX_CONTEXT: usize = 128;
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

/// Work that a run does in its session.
#[derive(Default)]
pub struct Step {
    /// Code to run. Without it and a command, only the files change.
    pub code: Option<String>,
    /// Language of the code, if it is not that of the session.
    pub language: Option<String>,
    /// Name of the code's variables, if they are not those that its language has otherwise.
    pub context: Option<String>,
    /// Removes these variables first.
    pub reset: bool,
    /// Command for bash.
    pub command: Option<String>,
    /// Standard input.
    pub stdin: Option<String>,
    /// Accepts more input while it runs.
    pub interactive: bool,
    /// Folder in which the run begins, if it is not that of the session.
    pub cwd: Option<String>,
    /// True if `cwd` is the folder in which the context begins, and which its code can leave for good.
    pub is_initial_cwd: bool,
    /// Environment variables in addition to those of the session.
    pub env: BTreeMap<String, String>,
    /// Files to add first.
    pub files: Vec<DraftFile>,
    /// Paths to remove first.
    pub removed: Vec<String>,
    /// Limits that replace those of the session.
    pub limits: LimitsRequest,
    /// Checkpoint to begin with, if it is not that of the last run.
    pub from: Option<Vec<SourceFile>>,
    /// Key by which the client repeats the request.
    pub key: Option<IdempotencyKey>,
    /// No other node repeats the run if its node dies after it was accepted.
    pub once: bool,
}

/// Code or command of a run.
#[derive(Debug, Deserialize)]
pub struct Source {
    /// Language of the code.
    pub language: String,
    /// Code, if the run has any.
    pub code: Option<String>,
    /// Command for bash, if the run has one.
    pub command: Option<String>,
}

/// Place of a new run.
struct Place<'a> {
    id: RunId,
    /// The run before it.
    after: Option<JobId>,
    owner: Option<Owner>,
    settings: &'a SessionSettings,
    checkpoint: Checkpoint,
    /// True if the session has no record.
    is_chain: bool,
}

impl Sessions {
    /// Submits the next run of a session, after the one that is under way. A request that is repeated
    /// with its key joins its run.
    ///
    /// # Errors
    /// Returns an error if the step is invalid or refused, or the session is still busy at `deadline`.
    pub fn run<'a>(
        &'a self,
        user: &'a User,
        id: &'a str,
        step: Step,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Run, Error>> {
        Box::pin(async move {
            let context = step.context.as_ref().map_or(0, String::len);
            if context > MAX_CONTEXT {
                return Err(Invalid::too_long("context", context, MAX_CONTEXT, "bytes").into());
            }
            let deadline = deadline.max(Instant::now() + Duration::from_secs(1));
            loop {
                let session = self.find(&user.principal, id).await?;
                // A run with this key that the ledger here lacks has the next number, which is then taken.
                if let Some(first) = self.repeated_run(&session, step.key.as_ref()).await? {
                    return Ok(first);
                }
                if let Some(run) = self.next_run(user, &session, &step, deadline).await? {
                    return Ok(run);
                }
                self.node.jobs.linearize().await?;
            }
        })
    }

    /// Carries out a step that only changes files or variables.
    ///
    /// # Errors
    /// Like [`run`](Self::run). Also returns an error if the run fails.
    pub fn apply<'a>(
        &'a self,
        user: &'a User,
        id: &'a str,
        step: Step,
    ) -> BoxFuture<'a, Result<Run, Error>> {
        Box::pin(async move {
            self.applied(self.run(user, id, step, deadline()).await?)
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
        let not_saved = self.report(&details).await?.not_saved;
        if not_saved.is_none() && verdict == Some(Verdict::Accepted) {
            return Ok(None);
        }
        let printed = String::from_utf8_lossy(&details.output.stderr);
        let is_used_up = details.job.used_attempts() >= details.job.max_attempts;
        let message = details.job.outcome.and_then(|outcome| outcome.message);
        // An image that the client has chosen may lack Python, which ends the first attempt.
        let has_image = self.spec(run.job).await?.commands.is_some();
        if verdict == Some(Verdict::InternalError) && (is_used_up || !has_image) {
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

    /// Sends SIGINT to the last run of a session, and cancels it if it does not end then. Returns the
    /// job of that run, which has ended.
    ///
    /// # Errors
    /// Returns an error if the run does not end, or the cluster cannot be reached.
    pub fn interrupt<'a>(&'a self, session: &'a Session) -> BoxFuture<'a, Result<Details, Error>> {
        Box::pin(async move {
            let jobs = &self.node.jobs;
            let job = jobs.get(session.last_job, true).await?.job;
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
        })
    }

    /// Returns the run that the field `field` of a request names.
    ///
    /// # Errors
    /// Returns an error if the session has no such run.
    pub async fn run_of(&self, session: &Session, field: &str, number: u32) -> Result<Run, Error> {
        let (id, owner) = (session.run(number), session.owner.clone());
        let job = self
            .read(move |view| view.run(owner.as_deref(), id))
            .await?;
        job.map(|job| Run { id, job }).ok_or_else(|| {
            let text = format!("{field}: the session has no run {number}, or it has expired");
            Invalid::new(field, text).with_value(number).into()
        })
    }

    /// Returns the code or the command of a run.
    ///
    /// # Errors
    /// Returns an error if the run is gone, or its request cannot be read.
    pub fn source(&self, run: Run) -> BoxFuture<'_, Result<Source, Error>> {
        Box::pin(async move { self.request(&self.spec(run.job).await?).await })
    }

    /// Reads the request that the kernel of a run has got.
    pub(super) async fn request<T: DeserializeOwned>(&self, spec: &JobSpec) -> Result<T, Error> {
        let damaged = || Error::Damaged("the request of a run is damaged".to_owned());
        let request = spec.files.iter().find(|file| file.name == REQUEST);
        // Long code makes it a stored file.
        let request = self
            .node
            .files
            .read(&request.ok_or_else(damaged)?.content)
            .await?;
        serde_json::from_slice(&request).map_err(|_| damaged())
    }

    /// Returns the run 0 that a client has submitted with this key.
    pub(super) async fn repeated_creation(
        &self,
        principal: &Principal,
        key: Option<&IdempotencyKey>,
    ) -> Result<Option<Run>, Error> {
        let owner = principal.owner().map(|owner| owner.name);
        self.repeated(owner, key.map(|key| scoped(Uuid::nil(), key)))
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

    /// Creates a session with its run 0, or returns the run that the step's key has created.
    pub(super) async fn first_run(
        &self,
        user: &User,
        settings: &SessionSettings,
        step: &Step,
    ) -> Result<Run, Error> {
        /// A conflict has one of two causes, and each occurs once: the first request has been accepted
        /// meanwhile, or the cluster has begun to keep records.
        const TRIES: usize = 3;
        let (principal, key) = (&user.principal, step.key.as_ref());
        if key.is_some() {
            // This node may still have a session that was removed.
            self.node.jobs.linearize().await?;
        }
        for _ in 0..TRIES {
            let owner = principal.owner_name().to_owned();
            // Counted before the key is looked up, so that a request is not refused for its own session.
            let read =
                self.read(move |view| Ok((view.counters()?.rules, view.sessions(Some(&owner))?)));
            let (rules, sessions) = read.await?;
            if let Some(first) = self.repeated_creation(principal, key).await? {
                return Ok(first);
            }
            let (is_chain, limit) = (rules < RULES_KEEPING, self.node.per_owner);
            if is_chain && sessions >= limit {
                return Err(jobs::Error::TooManySessions { limit }.into());
            }
            let place = Place {
                id: RunId {
                    session: Uuid::now_v7(),
                    number: 0,
                },
                after: None,
                owner: principal.owner(),
                settings,
                checkpoint: Checkpoint {
                    files: step.from.clone().unwrap_or_default(),
                    interpreter: None,
                },
                is_chain,
            };
            if let Some(run) = self.submit(user, place, step).await? {
                return Ok(run);
            }
            self.node.jobs.linearize().await?;
        }
        Err(jobs::Error::NoLeader.into())
    }

    /// Waits for the last run of a session, and submits its successor. Returns `None` if the session
    /// has moved on meanwhile.
    pub(super) async fn next_run(
        &self,
        user: &User,
        session: &Session,
        step: &Step,
        deadline: Instant,
    ) -> Result<Option<Run>, Error> {
        let spec = self.spec(session.last_job).await?;
        let before = self.finished(session.last_job, deadline).await?;
        // A session keeps its owner, whoever continues it.
        let owner = match user.principal.owner() {
            Some(own) if session.owner.as_ref() == Some(&own.name) => Some(own),
            _ => spec.owner.clone(),
        };
        let checkpoint = match step.from.clone() {
            Some(files) => Checkpoint {
                files,
                interpreter: None,
            },
            None => self.checkpoint(&before, spec).await?,
        };
        let place = Place {
            id: session.run(session.last_run + 1),
            after: Some(session.last_job),
            owner,
            settings: &session.settings,
            checkpoint,
            is_chain: chains::is_chain(session),
        };
        self.submit(user, place, step).await
    }

    /// Submits a run. Returns `None` if another one has its place or its key.
    async fn submit(
        &self,
        user: &User,
        place: Place<'_>,
        step: &Step,
    ) -> Result<Option<Run>, Error> {
        let node = &self.node;
        let draft = self.draft(&place, step)?;
        let owner = place.owner.as_ref().map_or("", |owner| &owner.name);
        let max_bytes = self.check_quota(owner, place.after).await?;
        let mut spec = node.submissions.prepare(&user.principal, draft).await?;
        let (id, after) = (place.id, place.after);
        let is_fork = after.is_none() && !place.checkpoint.files.is_empty();
        spec.files.extend(place.checkpoint.files);
        // The client's files, or the checkpoint of the original, may be those of another owner.
        if is_fork || owner != user.principal.owner_name() {
            let files = spec.stored_files().map(|stored| stored.hash).collect();
            node.files.share_with(owner, files).await?;
        }
        if step.once {
            spec.max_attempts = 1;
        }
        let scope = after.map_or(Uuid::nil(), |_| id.session);
        let mut key = step.key.as_ref().map(|key| scoped(scope, key));
        let mut session = InSession {
            id: id.session,
            after,
            interpreter: place.checkpoint.interpreter,
            key: None,
            recorded: (!place.is_chain).then_some(Recorded { id, max_bytes }),
        };
        if place.is_chain {
            session.key = key.replace(chains::key(id));
        }
        spec.session = Some(Box::new(session));
        let creates = (after.is_none() && !place.is_chain).then(|| NewSession {
            settings: SessionSettings {
                retention_ms: spec.retention_ms,
                network: spec.network.clone(),
                ..place.settings.clone()
            },
            max_sessions: node.per_owner,
        });
        let body = node.admission.acquire(user.client, Resource::BodyBytes, 0);
        let body = body.map_err(Error::Overloaded)?;
        let mut permit = node
            .jobs
            .admit(Instant::now(), &user.principal, None, 0, body)
            .await?;
        permit.act_for(place.owner);
        match node.jobs.submit_with(permit, spec, key, creates).await {
            Ok(accepted) if accepted.joined() => Ok(None),
            Ok(accepted) => Ok(Some(Run {
                id,
                job: accepted.job,
            })),
            Err(jobs::Error::KeyConflict { .. }) => Ok(None),
            Err(error) => Err(node.submissions.explain(error).await.into()),
        }
    }

    /// Returns the job that carries out a step.
    fn draft(&self, place: &Place<'_>, step: &Step) -> Result<Draft, Invalid> {
        let settings = place.settings;
        let new: Vec<&str> = step.files.iter().map(|file| file.name.as_str()).collect();
        if let Some(n) = new.iter().position(|name| name.starts_with("__session__")) {
            let field = format!("files[{n}].name");
            let text = format!("{field}: names that begin with __session__ are reserved");
            return Err(Invalid::new(&field, text));
        }
        let language = step.language.as_ref().unwrap_or(&settings.language);
        if !LANGUAGES.contains(&language.as_str()) {
            return Err(Invalid::no_such(
                "language",
                language,
                &LANGUAGES.join(", "),
            ));
        }
        let context = step.context.as_deref().unwrap_or_default();
        submission::variables(&settings.env)?;
        submission::variables(&step.env)?;
        let env: BTreeMap<&String, &String> = settings.env.iter().chain(&step.env).collect();
        let replaced =
            BTreeMap::from_iter(step.env.keys().map(|name| (name, settings.env.get(name))));
        let for_kernel = match place.is_chain {
            true => chains::in_request(settings),
            false => json!({ "idle_s": settings.idle_s }),
        };
        let request = json!({
            "language": language, "context": format!("{language}/{context}"), "reset": step.reset,
            "code": step.code, "command": step.command, "cwd": step.cwd.as_deref().unwrap_or("."),
            "env": env, "interactive": step.interactive, "run": place.id.number, "new": new,
            "removed": step.removed, "settings": for_kernel,
            "replaced_env": replaced, "initial_cwd": step.is_initial_cwd,
        });
        // The client's files come first, so that errors have their numbers.
        let mut files = step.files.clone();
        files.push(DraftFile::spill(REQUEST, request.to_string()));
        files.extend(
            step.stdin
                .clone()
                .map(|stdin| DraftFile::spill(STDIN, stdin)),
        );
        let mut labels = vec![LABEL.to_owned(), format!("{LABEL}:{}", place.id.session)];
        labels.extend(settings.labels.iter().cloned());
        let (language, commands) = kernel_in(&self.node.languages, settings.image.as_deref())?;
        Ok(Draft {
            language,
            commands,
            files,
            entrypoint: Some(REQUEST.to_owned()),
            limits: combined(&settings.limits, &step.limits),
            outputs: vec![RESULT.to_owned(), STATE.to_owned(), format!("{PARTS}*")],
            interactive: step.interactive,
            retention_s: Some(settings.retention_ms / 1000),
            labels,
            network: settings.network.clone(),
            ..Draft::default()
        })
    }

    /// Checks that an owner may begin a run, which takes the place of the run `after`, and returns the
    /// quota in bytes. The ledger decides again, but a run that it refuses may have started early, and
    /// then costs the session its interpreter.
    async fn check_quota(&self, owner: &str, after: Option<JobId>) -> Result<u64, Error> {
        let limit = self.node.files.limits().owner_bytes;
        let read = || {
            let owner = owner.to_owned();
            ledger::read_few(&self.node.consensus, move |view| {
                let bytes = view.bytes_of(&owner)?;
                let last = after.filter(|_| bytes > limit).map(|job| view.job(job));
                let last = last.transpose()?.flatten();
                Ok(bytes.saturating_sub(last.map_or(0, |run| run.quota_bytes())))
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

/// Returns the language and the commands of a job that starts the kernel in an image. Admins decide
/// which images there are, by defining languages.
fn kernel_in(
    registry: &LanguageRegistry,
    image: Option<&str>,
) -> Result<(String, Option<Commands>), Invalid> {
    let languages = registry.current();
    let standard = languages.find("python").map(|known| known.image.as_str());
    let Some(image) = image.filter(|_| image != standard) else {
        return Ok(("python".to_owned(), None));
    };
    let offered = || {
        languages
            .all()
            .filter(|known| !known.disabled && languages.is_offered(known))
    };
    let Some(known) = offered().find(|known| known.image == image) else {
        let images: BTreeSet<&str> = offered().map(|known| known.image.as_str()).collect();
        let should = format!(
            "the image of a language: {}",
            Vec::from_iter(images).join(", ")
        );
        return Err(Invalid::no_such("image", image, &should));
    };
    let run = ["python3", "-Bu", kernel::MAIN].map(str::to_owned).into();
    Ok((
        known.language.name.clone(),
        Some(Commands { compile: None, run }),
    ))
}

/// Returns the limits that a request asks for as those of a session.
#[must_use]
pub const fn session_limits(asked: &LimitsRequest) -> SessionLimits {
    SessionLimits {
        cpu_ms: asked.cpu_ms,
        wall_ms: asked.wall_ms,
        memory_kb: asked.memory_kb,
        processes: asked.processes,
        output_kb: asked.output_kb,
        open_files: asked.open_files,
        file_kb: asked.file_kb,
        stack_kb: asked.stack_kb,
    }
}

/// Returns the limits of a run: those that it asks for, and otherwise those of the session.
fn combined(own: &SessionLimits, asked: &LimitsRequest) -> LimitsRequest {
    LimitsRequest {
        cpu_ms: asked.cpu_ms.or(own.cpu_ms),
        wall_ms: asked.wall_ms.or(own.wall_ms),
        memory_kb: asked.memory_kb.or(own.memory_kb),
        processes: asked.processes.or(own.processes),
        output_kb: asked.output_kb.or(own.output_kb),
        open_files: asked.open_files.or(own.open_files),
        file_kb: asked.file_kb.or(own.file_kb),
        stack_kb: asked.stack_kb.or(own.stack_kb),
    }
}
