//! Runs of a session: code and commands.

use std::time::Instant;

use axum::body::Body;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode};
use quorun_api::session::{CodeError, OnOutputLimit, RunRequest, SessionRun};
use quorun_engine::jobs::Details;
use quorun_engine::submission::terminal_size;
use quorun_model::JobState;
use quorun_model::action::{Action, Code, Command, Context, Input, Mode, Program, Repeat, RunSpec};
use quorun_sessions::{Run, RunPlan, Sessions, Source};
use serde_json::json;
use uuid::uuid;

use super::{Parts, SessionClient, parts};
use crate::error::ApiError;
use crate::render;
use crate::render::json::Json;
use crate::request::path_parameters::path;
use crate::request::query::{Parameters, RawQuery, wait_time};
use crate::request::{draft, idempotency};

/// Returns a run as clients see it.
async fn render_run(
    sessions: &Sessions,
    run: Run,
    details: &Details,
) -> Result<SessionRun, ApiError> {
    let mut report = sessions.report(details).await?;
    Ok(SessionRun {
        error: report.errors.pop().map(|error| CodeError {
            name: error.name,
            traceback: error.traceback.concat(),
            value: error.value,
        }),
        job: render::job::details(details),
        limits_reached: report.limits_reached,
        losses: report
            .losses
            .into_iter()
            .map(render::notices::loss)
            .collect(),
        not_ready: report.not_ready,
        not_saved: report.not_saved,
        notice: details.history_notice().map(|notice| notice.to_string()),
        pid: report.pid,
        restored: report.restored.map(render::job::restored),
        value: report.value,
        results: report.results,
        run: run.id.number,
        session: run.id.session,
    })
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

/// Translates a request into what the run does.
fn translate(request: RunRequest) -> Result<RunSpec, ApiError> {
    if let Some(language) = &request.language {
        quorun_sessions::check_language(language)?;
    }

    let for_commands = [
        ("background", request.background),
        ("terminal", request.terminal.is_some()),
        ("interactive", request.interactive),
        ("user", request.user.is_some() && request.code.is_some()),
    ];

    let stdin = request.stdin.unwrap_or_default().into();
    let action = match (request.code, request.command) {
        (None, Some(line)) => Action::Command(Command {
            stdin,
            input: match &request.terminal {
                Some(size) => Input::Terminal(terminal_size("terminal", size)?),
                None if request.interactive => Input::Pipe,
                None => Input::Closed,
            },
            mode: match request.background {
                true => Mode::Background,
                false => Mode::Foreground,
            },
            ..Command::shell(line)
        }),
        (Some(source), None) => Action::Code(Code {
            context: Context {
                language: request.language,
                name: request.context.unwrap_or_default(),
            },
            source: source.into(),
            stdin,
            is_initial_cwd: false,
        }),
        (None, None) if request.files.is_some() => Action::Files,
        _ => {
            let text = "code: send either code or a command, or only files";
            return Err(ApiError::invalid("code", text));
        }
    };

    if let Some((field, _)) = for_commands.into_iter().find(|(_, is_used)| *is_used)
        && !matches!(action, Action::Command(_))
    {
        return Err(ApiError::invalid(
            field,
            format!("{field} applies only to a command"),
        ));
    }
    if request.background && request.on_output_limit == Some(OnOutputLimit::Kill) {
        let text = "on_output_limit: `kill` does not apply to a command in the background";
        return Err(ApiError::invalid("on_output_limit", text));
    }

    Ok(RunSpec {
        calls: draft::added_files(request.files)?,
        user: request.user,
        cwd: request.cwd,
        env: request.env.0,
        truncates_output: request.on_output_limit == Some(OnOutputLimit::Truncate),
        repeat: match request.repeat {
            Some(true) => Repeat::Always,
            None if !request.background => Repeat::IfUnsaved,
            None | Some(false) => Repeat::Never,
        },
        ..RunSpec::from(action)
    })
}

/// Interrupt a run
#[utoipa::path(
    post, path = "/v1/sessions/{id}/interrupt", operation_id = "interrupt_session", tag = "sessions",
    description = "Sends SIGINT to the last run, and to all others that are not in the background. Their files and variables so far are kept. A run that is still queued, or has not ended 5 s later, is cancelled.",
    params(("id" = String, Path, format = Uuid, description = "The session")),
    responses((status = 200, description = "The last run, which has ended", body = SessionRun, example = json!(example_of_run()))),
    extensions(("x-problems" = json!(["unknown-session", "session-busy", "no-quorum", "node-failing"]))),
)]
pub async fn interrupt(
    client: SessionClient,
    id: Result<Path<String>, PathRejection>,
) -> Result<Json<SessionRun>, ApiError> {
    let sessions = &client.sessions;
    let _waits = client.requester.waiting_slot()?;
    let session = sessions.get(&client.user.principal, &path(id)?).await?;
    let details = sessions.interrupt(&session).await?;
    Ok(Json(
        render_run(sessions, Run::last_of(&session), &details).await?,
    ))
}

/// Run code or a command in a session
#[utoipa::path(
    post, path = "/v1/sessions/{id}/runs", operation_id = "run_in_session", tag = "sessions",
    description = "Code waits for the code before it, and commands run side by side. Each run is a job, so clients can follow its output, attach to it and cancel it. If a node dies, the run is repeated from the last checkpoint, unless it is in the background or that checkpoint can have a part of its writes.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("wait" = Option<f64>, Query, minimum = 0, description = "Time to wait for the run to finish, in seconds; 300 by default"),
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "Unique key, such as a UUID, that makes it safe to retry the request; printable ASCII"),
    ),
    request_body(content = RunRequest, example = json!({ "code": "x = 6 * 7\nx" })),
    responses(
        (status = 200, description = "The run has ended", body = SessionRun, example = json!(example_of_run())),
        (status = 202, description = "The run is still in progress: it is in the background, or the wait timed out", body = SessionRun, example = json!(example_of_run())),
    ),
    extensions(("x-problems" = json!([
        "unknown-session", "session-busy", "machine-failed", "older-nodes", "idempotency-conflict", "unknown-file", "file-quota", "owner-busy", "queue-full", "disk-full", "no-quorum", "unconfirmed", "node-failing",
    ]))),
)]
pub async fn run_code(
    client: SessionClient,
    id: Result<Path<String>, PathRejection>,
    query: RawQuery,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let sessions = &client.sessions;
    let wait = wait_time(Parameters::new(query)?.one("wait")?)?;
    let _waits = client.requester.waiting_slot()?;
    let id = path(id)?;
    let request: RunRequest = client.read(&headers, body).await?;
    let key = idempotency::idempotency(&headers, || json!(request))?;
    super::restricted::check_run(&client.user.principal, &request)?;

    let is_background = request.background;
    let has_terminal = request.terminal.is_some();
    let plan = RunPlan {
        limits: request.limits.clone(),
        key,
        ..translate(request)?.into()
    };
    let mut deadline = wait.map_or_else(quorun_sessions::deadline, |wait| Instant::now() + wait);
    let run = sessions.run(&client.user, &id, plan, deadline).await?;
    if has_terminal {
        client.requester.end_terminal_with_token(run.job);
    }

    // A run in the background is answered as soon as it has a process, unless the client waits.
    let mut pid = None;
    // With `wait`, a run that is still queued then has no process to wait for.
    let has_begun = |run: Details| run.job.state == JobState::Running;
    if is_background && (wait.is_none() || has_begun(sessions.wait(run, deadline).await?)) {
        let session = sessions.find(&client.user.principal, &id).await?;
        tokio::select! {
            started = sessions.pid(&session, run) => pid = started?,
            () = sessions.held_up(run), if wait.is_some() => {}
        }
        deadline = wait.map_or_else(Instant::now, |_| deadline);
    }

    let details = sessions.wait(run, deadline).await?;
    let status = match details.job.state {
        JobState::Finished => StatusCode::OK,
        JobState::Queued | JobState::Running => StatusCode::ACCEPTED,
    };
    let mut rendered = render_run(sessions, run, &details).await?;
    rendered.pid = rendered.pid.or(pid);
    Ok((status, Json(rendered)).into_response())
}

/// Get a run
#[utoipa::path(
    get, path = "/v1/sessions/{id}/runs/{run}", operation_id = "get_session_run", tag = "sessions",
    description = "Returns the run's current state without waiting. `source` has its code or command.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("run" = u32, Path, description = "Number of the run"),
        ("wake" = Option<bool>, Query, description = "With `false`, the request neither restores the session nor counts as a use of it"),
    ),
    responses((status = 200, description = "The run", body = SessionRun, example = json!(example_of_run()))),
    extensions(("x-problems" = json!(["invalid-request", "unknown-session", "no-quorum", "node-failing"]))),
)]
pub async fn get_run(client: SessionClient, of: Parts) -> Result<Json<SessionRun>, ApiError> {
    let sessions = &client.sessions;
    let run = named_run(&client, of).await?;
    let mut rendered = render_run(sessions, run, &sessions.details(run).await?).await?;
    let Source {
        language,
        spec,
        text,
    } = sessions.source(run).await?;
    rendered.job.language = language;
    rendered.job.source = match spec.action {
        Action::Command(Command {
            program: Program::Argv(_),
            ..
        }) => command_line(&text),
        Action::Command(_) | Action::Code(_) => Some(text),
        Action::Files | Action::Wake | Action::Reset(_) => None,
    };
    Ok(Json(rendered))
}

/// Returns the run that a path names.
pub(super) async fn named_run(client: &SessionClient, of: Parts) -> Result<Run, ApiError> {
    let (id, run) = parts(of)?;
    let session = client.session(&id).await?;
    let number = run.parse::<u32>();
    let number = number.map_err(|_| ApiError::no_such("run", &run, "the number of a run"))?;
    Ok(client.sessions.run_of(&session, "run", number).await?)
}

/// Returns a program with its arguments as a command for Bash.
fn command_line(argv: &str) -> Option<String> {
    let words: Vec<&str> = argv.split('\0').collect();
    match words[..] {
        // E2B's clients wrap each command in this way.
        ["/bin/bash", "-l", "-c", command] => Some(command.to_owned()),
        _ => shlex::Quoter::new().allow_nul(true).join(words).ok(),
    }
}
