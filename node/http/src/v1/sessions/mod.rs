//! `/v1/sessions`: sandboxes that keep files and variables between runs.

pub mod archive;
pub mod chain;
pub mod download;
pub mod files;
mod guest;
mod quota;
pub mod run;
pub mod state;

use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::{IntoResponse, Response};
use futures::future::join_all;
use http::{HeaderMap, StatusCode, header};
use quorun_api::session::{
    PointRequest, RewindRequest, RunRequest, Session, SessionList, SessionRequest, SessionRun,
};
use quorun_engine::jobs::{Details, Error};
use quorun_engine::streams::input_channel::InputEvent;
use quorun_ledger::{IdempotencyKey, JobId, JobState, SourceFile, Verdict};
use serde_json::json;
use uuid::uuid;

use crate::error::{ApiError, ErrorType};
use crate::render::json::Json;
use crate::render::{self, values};
use crate::request::path_parameters::path;
use crate::request::query::{MAX_WAIT_S, Parameters, RawQuery, wait_time};
use crate::request::{admission, body, idempotency};
use chain::{Head, NO_SESSION};
use run::{Settings, Step};
use state::Report;

pub use guest::Guest;

/// Maximum number of sessions in a list.
const MAX_LISTED: usize = 100;
/// Number of runs that are removed at the same time.
const REMOVED_AT_ONCE: usize = 200;
/// Signal that interrupts a run, and the time that the run then has to end.
const SIGINT: i32 = 2;
const INTERRUPT: Duration = Duration::from_secs(5);
/// Maximum length of a context's name, in bytes.
const MAX_CONTEXT: usize = 128;

/// Time for which the interpreter of a session stays in memory if a part of its variables cannot be
/// saved, in seconds: the default and the maximum.
pub const IDLE_S: u32 = 600;
const MAX_IDLE_S: u32 = 3600;

/// Returns when a request gives up waiting for a session.
pub fn patience() -> Instant {
    Instant::now() + Duration::from_secs(MAX_WAIT_S)
}

type Parts = Result<Path<(String, String)>, PathRejection>;

fn parts(parsed: Parts) -> Result<(String, String), ApiError> {
    parsed.map(|Path(parts)| parts).map_err(|error| {
        let text = format!("a part of the path cannot be read: {}", error.body_text());
        ApiError::new(ErrorType::MalformedPath, text).with("field", "path")
    })
}

/// Reads a JSON body, which may be empty.
pub async fn read<T: serde::de::DeserializeOwned>(
    guest: &Guest,
    headers: &HeaderMap,
    body: Body,
) -> Result<T, ApiError> {
    let (_memory, bytes) = guest.read_json(headers, body).await?;
    body::json(if bytes.is_empty() { b"{}" } else { &bytes })
}

/// Returns a session as clients see it.
async fn session(guest: &Guest, head: Head) -> Result<Session, ApiError> {
    let jobs = &guest.app.jobs;
    let details = jobs.get(head.job, true).await?;
    let spec = jobs.submitted(head.job).await?;
    Ok(Session {
        created_at: values::time(head.created_ms()),
        expires_at: details.job.expires_ms().map(values::time),
        id: head.session,
        job: render::job::id(head.job),
        language: run::settings(guest, &spec).await?.language,
        owner: details.job.owner,
        run: head.run,
        ttl_s: details.job.retention_ms / 1000,
    })
}

fn example() -> Session {
    Session {
        created_at: "2026-01-01T00:00:00.000Z".to_owned(),
        expires_at: Some("2026-01-02T00:00:00.000Z".to_owned()),
        id: uuid!("01900000-0000-7000-8000-000000000001"),
        job: uuid!("01900000-0000-7000-8000-000000000000"),
        language: "python".to_owned(),
        owner: Some("agent".to_owned()),
        run: 0,
        ttl_s: 86_400,
    }
}

fn example_of_run() -> SessionRun {
    SessionRun {
        job: render::job::example(),
        results: vec![[("text/plain".to_owned(), "42".to_owned())].into()],
        run: 1,
        value: Some(0),
        session: uuid!("01900000-0000-7000-8000-000000000001"),
        ..SessionRun::default()
    }
}

/// Create a session
#[utoipa::path(
    post, path = "/v1/sessions", operation_id = "create_session", tag = "sessions",
    description = "A session keeps files and variables between runs. They survive whatever single node dies.",
    params(
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "Makes a retry safe; printable ASCII"),
    ),
    request_body(content = Option<SessionRequest>, example = json!({ "language": "python", "files": [{ "name": "data.csv", "content": "a,b\n1,2\n" }] })),
    responses((status = 201, description = "Created", body = Session, headers(("Location" = String, description = "Where the session is")), example = json!(example()))),
    extensions(("x-problems" = json!(["idempotency-conflict", "unknown-file", "too-many-sessions", "older-nodes", "file-quota", "owner-busy", "queue-full", "disk-full", "no-quorum", "unconfirmed", "node-failing", "attempts-lost"]))),
)]
pub async fn create(guest: Guest, headers: HeaderMap, body: Body) -> Result<Response, ApiError> {
    let request: SessionRequest = read(&guest, &headers, body).await?;
    let key = idempotency::idempotency(&headers, || json!(request))?;
    let idle_s = request.idle_s.unwrap_or(IDLE_S);
    if idle_s > MAX_IDLE_S {
        return Err(ApiError::over_limit(
            "idle_s",
            idle_s.into(),
            MAX_IDLE_S.into(),
        ));
    }
    let longest = guest.app.submissions.longest_retention_s();
    if let Some(ttl_s) = request.ttl_s.filter(|ttl_s| *ttl_s > longest) {
        return Err(ApiError::over_limit("ttl_s", ttl_s, longest));
    }
    let settings = Settings {
        language: request
            .language
            .unwrap_or_else(|| "python".to_owned())
            .to_lowercase(),
        limits: request.limits,
        env: request.env.0,
        retention_s: request.ttl_s,
        image: request.image,
        idle_s,
        labels: request.labels.0,
        network: request.network.0,
        ..Settings::default()
    };
    let step = Step {
        files: request.files,
        key,
        ..Step::default()
    };
    created(&guest, run::create(&guest, settings, step).await?).await
}

async fn created(guest: &Guest, head: Head) -> Result<Response, ApiError> {
    let what = "the session cannot begin with its image, limits and files";
    if let Some(problem) = failure(guest, head, "body", what).await? {
        close(guest, &head.session.to_string()).await?;
        return Err(problem);
    }
    let session = session(guest, head).await?;
    let location = [(header::LOCATION, format!("/v1/sessions/{}", session.id))];
    Ok((StatusCode::CREATED, location, Json(session)).into_response())
}

/// List sessions
#[utoipa::path(
    get, path = "/v1/sessions", operation_id = "list_sessions", tag = "sessions",
    params(("cursor" = Option<String>, Query, format = Uuid, description = "`next_cursor` of the page before")),
    responses((status = 200, description = "The sessions of the caller; for an admin, those of all owners", body = SessionList, example = json!({ "sessions": [example()], "next_cursor": null }))),
    extensions(("x-problems" = json!(["no-quorum", "node-failing"]))),
)]
pub async fn list(guest: Guest, query: RawQuery) -> Result<Json<SessionList>, ApiError> {
    let mut sessions = Vec::new();
    let parameters = Parameters::new(query)?;
    let behind = parameters.one("cursor")?.map(|cursor| {
        cursor
            .parse()
            .map_err(|_| ApiError::no_such("cursor", cursor, "the next_cursor of a page"))
    });
    let heads = chain::newest(&guest, MAX_LISTED, behind.transpose()?).await?;
    let next_cursor = heads.get(MAX_LISTED - 1).map(|head| head.session);
    for head in heads {
        // A session may expire meanwhile.
        sessions.extend(session(&guest, head).await.ok());
    }
    Ok(Json(SessionList {
        sessions,
        next_cursor,
    }))
}

/// Get a session
#[utoipa::path(
    get, path = "/v1/sessions/{id}", operation_id = "get_session", tag = "sessions",
    params(("id" = String, Path, format = Uuid, description = "The session")),
    responses((status = 200, description = "The session", body = Session, example = json!(example()))),
    extensions(("x-problems" = json!(["unknown-session", "no-quorum", "node-failing"]))),
)]
pub async fn get(
    guest: Guest,
    id: Result<Path<String>, PathRejection>,
) -> Result<Json<Session>, ApiError> {
    let app = &guest.app;
    app.jobs.linearize().await?;
    let head = chain::find(&guest, &path(id)?).await?;
    Ok(Json(session(&guest, head).await?))
}

/// Remove a session
#[utoipa::path(
    delete, path = "/v1/sessions/{id}", operation_id = "remove_session", tag = "sessions",
    description = "With all its runs. One that is under way is cancelled.",
    params(("id" = String, Path, format = Uuid, description = "The session")),
    responses((status = 204, description = "Removed")),
    extensions(("x-problems" = json!(["unknown-session", "older-nodes", "no-quorum", "unconfirmed", "node-failing"]))),
)]
pub async fn remove(
    guest: Guest,
    id: Result<Path<String>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    close(&guest, &path(id)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Removes a session with all its runs.
pub async fn close(guest: &Guest, id: &str) -> Result<(), ApiError> {
    let jobs = &guest.app.jobs;
    jobs.linearize().await?;
    let session = chain::find(guest, id).await?.session;
    // The session ends with its last run, unless a client has just begun another one.
    while let Some(head) = chain::before(guest, session, u32::MAX).await? {
        // A job that has finished cannot be cancelled.
        let _ = jobs.cancel(head.job).await;
        let mut runs = vec![head];
        while runs.len() < REMOVED_AT_ONCE
            && let Some(earlier) = chain::before(guest, session, runs[runs.len() - 1].run).await?
        {
            runs.push(earlier);
        }
        for purged in join_all(runs.iter().map(|run| jobs.purge(run.job))).await {
            match purged {
                Ok(()) | Err(Error::NotFound(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        jobs.linearize().await?;
    }
    Ok(())
}

/// Interrupt a run
#[utoipa::path(
    post, path = "/v1/sessions/{id}/interrupt", operation_id = "interrupt_session", tag = "sessions",
    description = "Sends SIGINT to the run that is under way, if there is one. Its files and variables so far are kept. A run that is still queued, or has not ended 5 s later, is cancelled and changes nothing.",
    params(("id" = String, Path, format = Uuid, description = "The session")),
    responses((status = 200, description = "The last run, which has ended", body = SessionRun, example = json!(example_of_run()))),
    extensions(("x-problems" = json!(["unknown-session", "session-busy", "no-quorum", "node-failing"]))),
)]
pub async fn interrupt(
    guest: Guest,
    id: Result<Path<String>, PathRejection>,
) -> Result<Json<SessionRun>, ApiError> {
    let jobs = &guest.app.jobs;
    let _waits = admission::waiting_slot(&guest.app, guest.client)?;
    jobs.linearize().await?;
    let head = chain::find(&guest, &path(id)?).await?;
    let job = jobs.get(head.job, true).await?.job;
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
            ended = jobs.wait(job.id, Instant::now() + INTERRUPT) => ended?.is_some(),
        };
    }
    if !has_ended {
        // It may just have finished.
        let _ = jobs.cancel(job.id).await;
    }
    let details = run::finished(&guest, job.id, Instant::now() + INTERRUPT).await?;
    Ok(Json(run::shown(&guest, head, &details).await?))
}

/// Run code in a session
#[utoipa::path(
    post, path = "/v1/sessions/{id}/runs", operation_id = "run_in_session", tag = "sessions",
    description = "Runs follow one another: a request waits for the run before it. Each is a job, so its output can be followed while it runs, and it can be cancelled. If a node dies, the run is repeated with the files and variables that it began with.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("wait" = Option<f64>, Query, minimum = 0, description = "Wait so many seconds for the end of the run; 300 if not said"),
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "Makes a retry safe; printable ASCII"),
    ),
    request_body(content = RunRequest, example = json!({ "code": "x = 6 * 7\nx" })),
    responses(
        (status = 200, description = "The run has ended", body = SessionRun, example = json!(example_of_run())),
        (status = 202, description = "The time is up, and the run goes on", body = SessionRun, example = json!(example_of_run())),
    ),
    extensions(("x-problems" = json!([
        "unknown-session", "session-busy", "idempotency-conflict", "unknown-file", "file-quota", "owner-busy", "queue-full", "disk-full", "no-quorum", "unconfirmed", "node-failing",
    ]))),
)]
pub async fn run_code(
    guest: Guest,
    id: Result<Path<String>, PathRejection>,
    query: RawQuery,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let app = &guest.app;
    let wait = wait_time(Parameters::new(query)?.one("wait")?)?;
    let _waits = admission::waiting_slot(app, guest.client)?;
    let id = path(id)?;
    let request: RunRequest = read(&guest, &headers, body).await?;
    let key = idempotency::idempotency(&headers, || json!(request))?;
    let programs = [&request.code, &request.command];
    let count = programs.into_iter().flatten().count();
    if count == 2 || count == 0 && request.files.is_none() {
        let text = "code: send either code or a command, or only files";
        return Err(ApiError::invalid("code", text));
    }
    let name = request.context.as_deref().unwrap_or_default();
    if name.len() > MAX_CONTEXT {
        return Err(ApiError::too_long(
            "context",
            name.len(),
            MAX_CONTEXT,
            "bytes",
        ));
    }
    let deadline = wait.map_or_else(patience, |wait| Instant::now() + wait);
    let head = begin(&guest, &id, request, key, deadline).await?;
    let details = run_at(&guest, head, deadline).await?;
    let shown = run::shown(&guest, head, &details).await?;
    let status = if details.job.state == JobState::Finished {
        StatusCode::OK
    } else {
        StatusCode::ACCEPTED
    };
    Ok((status, Json(shown)).into_response())
}

/// Begins to run code in a session, after the run that is under way.
pub async fn begin(
    guest: &Guest,
    id: &str,
    request: RunRequest,
    key: Option<IdempotencyKey>,
    deadline: Instant,
) -> Result<Head, ApiError> {
    // The limits and files cannot be copied, and each try needs them.
    let request = serde_json::to_value(&request).unwrap_or_default();
    let step = |_: &mut Settings| {
        let request: RunRequest = serde_json::from_value(request.clone()).unwrap_or_default();
        Step {
            code: request.code,
            language: request.language,
            context: request.context,
            command: request.command,
            stdin: request.stdin,
            cwd: request.cwd,
            env: request.env.0,
            files: request.files,
            limits: request.limits,
            key: key.clone(),
            once: request.repeat == Some(false),
            ..Step::default()
        }
    };
    let patience = deadline.max(Instant::now() + Duration::from_secs(1));
    run::advance(guest, id, step, patience).await
}

/// Returns a run as it is at its end or at the deadline.
pub async fn run_at(guest: &Guest, head: Head, deadline: Instant) -> Result<Details, ApiError> {
    let jobs = &guest.app.jobs;
    let details = tokio::select! {
        details = jobs.wait(head.job, deadline) => details?,
        () = guest.app.closing.cancelled() => None,
    };
    match details {
        Some(details) => Ok(details),
        None => {
            // This node may not have applied the submission yet.
            jobs.linearize().await?;
            Ok(jobs.get(head.job, true).await?)
        }
    }
}

/// Carries out a step that changes the files or the settings of a session.
pub async fn change(
    guest: &Guest,
    id: &str,
    step: impl Fn(&mut Settings) -> Step + Send + Sync,
) -> Result<Head, ApiError> {
    changed(guest, run::advance(guest, id, step, patience()).await?).await
}

/// Waits until a run has changed its session.
async fn changed(guest: &Guest, head: Head) -> Result<Head, ApiError> {
    let what = "path: the session cannot be changed";
    let problem = failure(guest, head, "path", what).await?;
    problem.map_or(Ok(head), Err)
}

/// Waits for a run without code, and returns an error for the client if it has failed. If the request is
/// the reason, the error names `field` and begins with `what`.
async fn failure(
    guest: &Guest,
    head: Head,
    field: &str,
    what: &str,
) -> Result<Option<ApiError>, ApiError> {
    let details = run::finished(guest, head.job, patience()).await?;
    let verdict = details.job.outcome.as_ref().map(|outcome| outcome.verdict);
    let report = Report::read(guest, &details).await?;
    let not_saved = state::not_saved(guest, &details, report.as_ref()).await?;
    if not_saved.is_none() && verdict == Some(Verdict::Accepted) {
        return Ok(None);
    }
    let printed = String::from_utf8_lossy(&details.output.stderr);
    let is_used_up = details.job.used_attempts() >= details.job.max_attempts;
    let message = details.job.outcome.and_then(|outcome| outcome.message);
    // An image that the client has chosen may lack Python, which ends the first attempt.
    let has_image = chain::submitted(guest, head.job).await?.commands.is_some();
    if verdict == Some(Verdict::InternalError) && (is_used_up || !has_image) {
        let why = message.unwrap_or_default();
        let text = format!("{why}; try again, a rewind with a new Idempotency-Key");
        return Ok(Some(ApiError::new(ErrorType::AttemptsLost, text).retry()));
    }
    let why = printed.lines().last().map(str::to_owned);
    let why = why.or(message).or(not_saved).unwrap_or_default();
    Ok(Some(ApiError::invalid(field, format!("{what}: {why}"))))
}

/// Get a run
#[utoipa::path(
    get, path = "/v1/sessions/{id}/runs/{run}", operation_id = "get_session_run", tag = "sessions",
    description = "As it is now. `source` is its code or its command.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("run" = u32, Path, description = "Number of the run"),
    ),
    responses((status = 200, description = "The run", body = SessionRun, example = json!(example_of_run()))),
    extensions(("x-problems" = json!(["invalid-request", "unknown-session", "no-quorum", "node-failing"]))),
)]
pub async fn get_run(guest: Guest, of: Parts) -> Result<Json<SessionRun>, ApiError> {
    let (id, run) = parts(of)?;
    let jobs = &guest.app.jobs;
    jobs.linearize().await?;
    let head = chain::find(&guest, &id).await?;
    let number = run.parse::<u32>();
    let run = number.map_err(|_| ApiError::no_such("run", &run, "the number of a run"))?;
    let job = chain::job_of(&guest, head, "run", run).await?;
    let details = jobs.get(job, true).await?;
    let mut shown = run::shown(&guest, Head { run, job, ..head }, &details).await?;
    let request = run::request(&guest, &jobs.submitted(job).await?).await?;
    let language = request.command.as_ref().map(|_| "bash".to_owned());
    shown.job.language = language.unwrap_or(request.language);
    shown.job.source = request.code.or(request.command);
    Ok(Json(shown))
}

/// Returns the state after a run of a session.
pub async fn state_of(guest: &Guest, job: JobId) -> Result<Vec<SourceFile>, ApiError> {
    let details = run::finished(guest, job, patience()).await?;
    let spec = chain::submitted(guest, job).await?;
    Ok(state::after(guest, &details, spec).await?.0)
}

/// Copy a session
#[utoipa::path(
    post, path = "/v1/sessions/{id}/fork", operation_id = "fork_session", tag = "sessions",
    description = "Creates a session that begins with the files and variables of this one, as they were after its last run or an earlier one.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "Makes a retry safe; printable ASCII"),
    ),
    request_body(content = Option<PointRequest>, example = json!({ "run": 1 })),
    responses((status = 201, description = "Created", body = Session, headers(("Location" = String, description = "Where the session is")), example = json!(example()))),
    extensions(("x-problems" = json!(["unknown-session", "idempotency-conflict", "too-many-sessions", "session-busy", "file-quota", "owner-busy", "queue-full", "disk-full", "no-quorum", "unconfirmed", "node-failing", "attempts-lost"]))),
)]
pub async fn fork(
    guest: Guest,
    id: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let app = &guest.app;
    let point: PointRequest = read(&guest, &headers, body).await?;
    let id = path(id)?;
    let key = idempotency::idempotency(&headers, || json!({ "fork": id, "run": point.run }))?;
    app.jobs.linearize().await?;
    // The original may be busy or gone by now.
    if let Some(first) = chain::repeated(&guest, NO_SESSION, key.as_ref()).await? {
        return created(&guest, first).await;
    }
    let head = chain::find(&guest, &id).await?;
    let job = match point.run {
        Some(run) => chain::job_of(&guest, head, "run", run).await?,
        None => head.job,
    };
    let step = Step {
        from: Some(state_of(&guest, job).await?),
        key,
        ..Step::default()
    };
    let settings = run::settings(&guest, &app.jobs.submitted(head.job).await?).await?;
    created(&guest, run::create(&guest, settings, step).await?).await
}

/// Go back to an earlier run
#[utoipa::path(
    post, path = "/v1/sessions/{id}/rewind", operation_id = "rewind_session", tag = "sessions",
    description = "The files and variables become those after that run. This is a run too, so it can be undone in the same way.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "Makes a retry safe; printable ASCII"),
    ),
    request_body(content = RewindRequest, example = json!({ "to": 0 })),
    responses((status = 200, description = "The session", body = Session, example = json!(example()))),
    extensions(("x-problems" = json!(["unknown-session", "idempotency-conflict", "session-busy", "file-quota", "owner-busy", "queue-full", "disk-full", "no-quorum", "unconfirmed", "node-failing", "attempts-lost"]))),
)]
pub async fn rewind(
    guest: Guest,
    id: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Session>, ApiError> {
    let RewindRequest { to } = read(&guest, &headers, body).await?;
    let key = idempotency::idempotency(&headers, || json!({ "to": to }))?;
    guest.app.jobs.linearize().await?;
    let id = path(id)?;
    let head = chain::find(&guest, &id).await?;
    // The run to go back to may have expired since the first request.
    if let Some(first) = chain::repeated(&guest, head.session, key.as_ref()).await? {
        return Ok(Json(session(&guest, changed(&guest, first).await?).await?));
    }
    let from = state_of(&guest, chain::job_of(&guest, head, "to", to).await?).await?;
    let step = |_: &mut Settings| Step {
        from: Some(from.clone()),
        key: key.clone(),
        ..Step::default()
    };
    let head = change(&guest, &id, step).await?;
    Ok(Json(session(&guest, head).await?))
}
