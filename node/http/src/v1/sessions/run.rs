//! Runs of a session.
//!
//! Each run is a job that begins with the files and variables that the run before it has left, and
//! leaves its own in its result. What a client has got an answer for is therefore as safe as the result
//! of a job, any node can take the next run, and an idle session is only data.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use quorun_api::session::SessionRun;
use quorun_api::submission::{FilesRequest, LimitsRequest};
use quorun_engine::jobs::{Details, Error};
use quorun_engine::submission::{self, Draft, DraftFile};
use quorun_executor::kernel::{self, PARTS, REQUEST, RESULT, STATE, STDIN};
use quorun_ledger::session::{InSession, Interpreter};
use quorun_ledger::{Commands, IdempotencyKey, JobId, JobSpec, Owner, SourceFile};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

use super::chain::{self, Head, NO_SESSION};
use super::quota;
use super::state::{self, Report};
use crate::error::{ApiError, ErrorType};
use crate::render;
use crate::request::draft;
use crate::v1::sessions::Guest;

/// Label of all jobs of sessions.
const LABEL: &str = "session";

/// Languages of sessions.
pub const LANGUAGES: [&str; 3] = ["python", "javascript", "bash"];

/// What a run does to its session.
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
    pub stdin: Option<String>,
    /// Accepts more input while it runs.
    pub interactive: bool,
    /// Folder in which the run begins, if it is not that of the session.
    pub cwd: Option<String>,
    /// Environment variables in addition to those of the session.
    pub env: BTreeMap<String, String>,
    pub files: Option<FilesRequest>,
    pub removed: Vec<String>,
    pub limits: LimitsRequest,
    /// State to begin with, if it is not that of the last run.
    pub from: Option<Vec<SourceFile>>,
    /// Key by which the client repeats the request.
    pub key: Option<IdempotencyKey>,
    /// No other node repeats the run if its node dies after it was accepted.
    pub once: bool,
}

/// Settings that a session passes on from run to run.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Settings {
    pub language: String,
    pub image: Option<String>,
    pub limits: LimitsRequest,
    pub env: BTreeMap<String, String>,
    /// What another API remembers of the session.
    pub data: Value,
    #[serde(skip)]
    pub retention_s: Option<u64>,
    /// Time for which an interpreter stays in memory if a part of its variables cannot be saved.
    pub idle_s: u32,
    #[serde(skip)]
    pub labels: Vec<String>,
    #[serde(skip)]
    pub network: Vec<String>,
}

/// Returns the details of a finished run, or an error if it does not finish in time.
pub async fn finished(guest: &Guest, job: JobId, deadline: Instant) -> Result<Details, ApiError> {
    let details = guest.app.jobs.wait(job, deadline).await?;
    details.ok_or_else(|| {
        let text = format!("the session is busy with job {job}; wait for it, or cancel it");
        ApiError::new(ErrorType::SessionBusy, text).with("job", job.to_string())
    })
}

/// Returns the settings that a run has had.
pub async fn settings(guest: &Guest, spec: &JobSpec) -> Result<Settings, ApiError> {
    Ok(request(guest, spec).await?.settings)
}

/// Request of a run, as its kernel gets it.
#[derive(Deserialize)]
pub struct Request {
    pub language: String,
    pub code: Option<String>,
    pub command: Option<String>,
    settings: Settings,
}

/// Returns what a run was asked for.
pub async fn request(guest: &Guest, spec: &JobSpec) -> Result<Request, ApiError> {
    let damaged = || ApiError::new(ErrorType::Internal, "the request of a run is damaged");
    let request = spec.files.iter().find(|file| file.name == REQUEST);
    // Long code makes it a stored file.
    let request = guest
        .app
        .files
        .read(&request.ok_or_else(damaged)?.content)
        .await?;
    let mut request: Request = serde_json::from_slice(&request).map_err(|_| damaged())?;
    let own = |label: &&String| **label != LABEL && !label.starts_with("session:");
    request.settings.retention_s = Some(spec.retention_ms / 1000);
    request.settings.network.clone_from(&spec.network);
    request.settings.labels = spec.labels.iter().filter(own).cloned().collect();
    Ok(request)
}

/// Creates a session. Its run 0 packs the files that it begins with. A request that is repeated with
/// its key gets the first session.
pub async fn create(guest: &Guest, settings: Settings, step: Step) -> Result<Head, ApiError> {
    let key = step.key.clone();
    if key.is_some() {
        // This node may still have a session that was removed.
        guest.app.jobs.linearize().await?;
    }
    // Counted before the key is looked up, so that a request is not refused for its own session.
    let sessions = chain::look(guest, |view, owner| view.sessions(owner)).await?;
    if let Some(first) = chain::repeated(guest, NO_SESSION, key.as_ref()).await? {
        return Ok(first);
    }
    let limit = guest.app.options.sessions_per_owner;
    if sessions >= limit {
        let text =
            format!("this owner has {limit} sessions, which is the most (--sessions-per-owner)");
        return Err(ApiError::new(ErrorType::TooManySessions, text).with("limit", limit));
    }
    let session = Uuid::now_v7();
    let state = step.from.clone().unwrap_or_default();
    let owner = guest.caller.owner();
    let job = submit(
        guest,
        (session, 0, None, owner),
        settings,
        step,
        (state, None),
    )
    .await?;
    match job {
        Ok(job) => Ok(Head {
            session,
            run: 0,
            job,
        }),
        // The first request was accepted meanwhile.
        Err(error @ Error::KeyConflict { .. }) => {
            guest.app.jobs.linearize().await?;
            let first = chain::repeated(guest, NO_SESSION, key.as_ref()).await?;
            first.ok_or_else(|| error.into())
        }
        Err(error) => Err(error.into()),
    }
}

/// Submits the next run of a session, after the one that is under way. A request that is repeated with
/// its key joins its run. `step` may change the settings from this run on.
pub async fn advance(
    guest: &Guest,
    session: &str,
    step: impl Fn(&mut Settings) -> Step + Send + Sync,
    deadline: Instant,
) -> Result<Head, ApiError> {
    loop {
        let head = chain::find(guest, session).await?;
        let spec = chain::submitted(guest, head.job).await?;
        let mut settings = settings(guest, &spec).await?;
        let step = step(&mut settings);
        // A run with this key that the ledger here lacks has the next number, which is then taken.
        if let Some(first) = chain::repeated(guest, head.session, step.key.as_ref()).await? {
            return Ok(first);
        }
        let before = finished(guest, head.job, deadline).await?;
        // A session keeps its owner, whoever continues it.
        let owner = match guest.caller.owner() {
            Some(own) if spec.owner_name() == Some(own.name.as_str()) => Some(own),
            _ => spec.owner.clone(),
        };
        let state = match &step.from {
            Some(state) => (state.clone(), None),
            None => state::after(guest, &before, spec).await?,
        };
        let run = head.run + 1;
        match submit(
            guest,
            (head.session, run, Some(head.job), owner),
            settings,
            step,
            state,
        )
        .await?
        {
            Ok(job) => {
                return Ok(Head { run, job, ..head });
            }
            // Another client was faster.
            Err(Error::KeyConflict { .. }) => guest.app.jobs.linearize().await?,
            Err(error) => return Err(guest.app.submissions.explain(error).await.into()),
        }
    }
}

async fn submit(
    guest: &Guest,
    (session, run, after, owner): (Uuid, u32, Option<JobId>, Option<Owner>),
    settings: Settings,
    step: Step,
    (state, interpreter): (Vec<SourceFile>, Option<Interpreter>),
) -> Result<Result<JobId, Error>, ApiError> {
    let new: Vec<String> = step
        .files
        .iter()
        .flat_map(|files| &files.0)
        .map(|file| file.name.clone())
        .collect();
    if let Some(n) = new.iter().position(|name| name.starts_with("__session__")) {
        let field = format!("files[{n}].name");
        return Err(ApiError::invalid(
            &field,
            format!("{field}: names that begin with __session__ are reserved"),
        ));
    }
    let language = step.language.as_ref().unwrap_or(&settings.language);
    if !LANGUAGES.contains(&language.as_str()) {
        return Err(ApiError::no_such(
            "language",
            language,
            &LANGUAGES.join(", "),
        ));
    }
    let context = format!("{language}/{}", step.context.unwrap_or_default());
    submission::variables(&settings.env)?;
    submission::variables(&step.env)?;
    let env: BTreeMap<&String, &String> = settings.env.iter().chain(&step.env).collect();
    let request = json!({
        "language": language, "context": context, "reset": step.reset, "code": step.code, "command": step.command,
        "cwd": step.cwd.as_deref().unwrap_or("."), "env": env, "interactive": step.interactive, "run": run, "new": new,
        "removed": step.removed, "settings": settings,
    });
    let mut labels = vec![LABEL.to_owned(), format!("session:{session}")];
    labels.extend(settings.labels);
    // The client's files come first, so that errors have their numbers.
    let mut files = draft::files(step.files.unwrap_or_default())?;
    files.push(DraftFile::spill(REQUEST, request.to_string()));
    files.extend(step.stdin.map(|stdin| DraftFile::spill(STDIN, stdin)));
    let (language, commands) = kernel_in(guest, settings.image.as_deref())?;
    let draft = Draft {
        language,
        commands,
        files,
        entrypoint: Some(REQUEST.to_owned()),
        limits: combined(&settings.limits, &step.limits),
        outputs: vec![RESULT.to_owned(), STATE.to_owned(), format!("{PARTS}*")],
        interactive: step.interactive,
        retention_s: settings.retention_s,
        labels,
        network: settings.network,
        ..Draft::default()
    };
    let name = owner.as_ref().map_or("", |owner| &owner.name);
    let max_bytes = quota::check(&guest.app, name, after).await?;
    let caller = guest.principal();
    let mut spec = guest.app.submissions.prepare(&caller, draft).await?;
    let scope = if run == 0 { NO_SESSION } else { session };
    let key = step.key.map(|key| chain::request_key(scope, &key));
    spec.session = Some(Box::new(InSession {
        id: session,
        after,
        interpreter,
        key,
        max_bytes,
    }));
    let is_fork = run == 0 && !state.is_empty();
    spec.files.extend(state);
    // The client's files, or the state of the original, may be those of another owner.
    if is_fork || name != caller.owner_name() {
        let files = spec.stored_files().map(|stored| stored.hash).collect();
        guest.app.files.share_with(name, files).await?;
    }
    if step.once {
        spec.max_attempts = 1;
    }
    let mut place = guest.admit_without_body(false).await?.place;
    place.act_for(owner);
    let key = IdempotencyKey {
        key: chain::run_key(session, run),
        // Every submission is another one.
        fingerprint: *Uuid::now_v7().as_bytes(),
    };
    let accepted = guest.app.jobs.submit(place, spec, Some(key)).await;
    Ok(accepted.map(|accepted| accepted.job))
}

/// Returns the language and the commands of a job that starts the kernel in an image. Admins decide
/// which images there are, by defining languages.
fn kernel_in(guest: &Guest, image: Option<&str>) -> Result<(String, Option<Commands>), ApiError> {
    let languages = guest.app.languages.current();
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
        return Err(ApiError::no_such("image", image, &should));
    };
    let run = ["python3", "-Bu", kernel::MAIN].map(str::to_owned).into();
    Ok((
        known.language.name.clone(),
        Some(Commands { compile: None, run }),
    ))
}

/// Returns the limits of a run: those that it asks for, and otherwise those of the session.
fn combined(own: &LimitsRequest, asked: &LimitsRequest) -> LimitsRequest {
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

/// Returns a run as clients see it.
pub async fn shown(guest: &Guest, head: Head, details: &Details) -> Result<SessionRun, ApiError> {
    let mut report = Report::read(guest, details).await?;
    Ok(SessionRun {
        error: report.as_mut().and_then(Report::take_error),
        job: render::job::details(details),
        not_saved: match &details.job.outcome {
            Some(_) => state::not_saved(guest, details, report.as_ref()).await?,
            None => None,
        },
        restored: report.as_ref().and_then(|report| report.restored.clone()),
        value: report.as_ref().and_then(|report| report.value),
        results: report.map(|report| report.display).unwrap_or_default(),
        run: head.run,
        session: head.session,
    })
}
