//! The service `process.Process`. Each command or terminal is a run in the background, because a client
//! does not say whether it will wait.

use std::collections::BTreeMap;
use std::time::Instant;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::{HeaderMap, StatusCode};
use quorun_api::submission::LimitsRequest;
use quorun_engine::limits::LEAST;
use quorun_engine::streams::input_channel::InputEvent;
use quorun_http::error::{ApiError, quoted};
use quorun_http::render::json::Json;
use quorun_http::v1::sessions::SessionClient;
use quorun_ledger::session::Session;
use quorun_model::action::{Action, Command, Mode, Program, RunSpec};
use quorun_model::{Terminal, action};
use quorun_sessions::{Place, RunPlan, RunningCommand, Sessions, Source};
use serde::Deserialize;
use serde_json::{Value, json};

use super::account::Account;
use super::frames::{self, SIGKILL};
use super::output::{Followed, Kind, QUIET, Runs};
use super::state::Found;
use super::{Answer, Failure, connect, inside};
use crate::home::absolute;

const SIGTERM: i32 = 15;
/// Number of a session's last runs among which a process that has ended is found.
const REMEMBERED: usize = 100;
/// Maximum number of rows and of columns.
const MAX_SIZE: u16 = 1000;

/// A process to start, or the choice of one that runs.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Process {
    cmd: String,
    args: Vec<String>,
    envs: BTreeMap<String, String>,
    cwd: Option<String>,
    pid: Option<i32>,
    tag: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Input {
    /// In base64.
    #[serde(alias = "pty")]
    stdin: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Pty {
    size: Size,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Size {
    rows: u16,
    cols: u16,
}

impl Pty {
    fn size(self) -> Result<Terminal, ApiError> {
        let Size {
            rows,
            cols: columns,
        } = self.size;
        if rows.min(columns) == 0 || rows.max(columns) > MAX_SIZE {
            return Err(ApiError::invalid(
                "pty.size",
                format!("pty.size needs rows and cols from 1 to {MAX_SIZE}"),
            ));
        }
        Ok(Terminal { rows, columns })
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Request {
    process: Process,
    pty: Option<Pty>,
    tag: Option<String>,
    stdin: bool,
    input: Input,
    /// Its name or its number.
    signal: Value,
}

pub async fn call(
    State(runs): State<Runs>,
    Extension(account): Extension<Account>,
    client: SessionClient,
    Path(call): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let request: Request = if matches!(call.as_str(), "Start" | "Connect" | "StreamInput") {
        connect::read(&client.read_bytes(&headers, body, connect::HEAD).await?)?
    } else {
        client.read(&headers, body).await?
    };
    let found = inside(&client, &headers).await?;
    let session = &found.session;
    let sessions = &runs.sessions;
    let event = match call.as_str() {
        "Start" => {
            let plan = plan(request, account, connect::timeout_ms(&headers))?;
            return Box::pin(start(&runs, client, &found, plan)).await;
        }
        "Connect" => {
            let RunningCommand { run, pid } = match running(sessions, session, &request.process)
                .await?
            {
                Some(command) => command,
                None => recent(sessions, session, request.process.pid.ok_or_else(ended)?).await?,
            };
            let is_terminal = sessions.has_terminal(run).await?;
            let waits = client.requester.waiting_slot()?;
            let followed = Followed::new(&runs, client, run, Kind::Command, waits);
            return Ok(frames::stream(sessions.clone(), followed, pid, is_terminal));
        }
        "List" => return list(sessions, session).await,
        "SendInput" => {
            let input = request
                .input
                .stdin
                .and_then(|input| BASE64.decode(input).ok());
            let wrong = || ApiError::invalid("input.stdin", "input.stdin is missing or not base64");
            InputEvent::Stdin(input.ok_or_else(wrong)?.into())
        }
        "CloseStdin" => InputEvent::Eof,
        "Update" => InputEvent::Size(request.pty.unwrap_or_default().size()?),
        "SendSignal" => InputEvent::Signal(match &request.signal {
            signal if signal == "SIGNAL_SIGTERM" || signal == SIGTERM => SIGTERM,
            signal if signal == "SIGNAL_SIGKILL" || signal == SIGKILL || signal.is_null() => {
                SIGKILL
            }
            _ => {
                return Err(ApiError::invalid(
                    "signal",
                    "signal should be SIGNAL_SIGTERM or SIGNAL_SIGKILL",
                )
                .into());
            }
        }),
        call => {
            let text = format!("Quorun does not have the call {}", quoted(call));
            return Err(Failure::new(StatusCode::NOT_IMPLEMENTED, text));
        }
    };
    let command = running(sessions, session, &request.process)
        .await?
        .ok_or_else(ended)?;
    match Box::pin(send(&runs, session, command, event)).await? {
        true => Ok(Json(json!({})).into_response()),
        false => Err(ended()),
    }
}

fn ended() -> Failure {
    Failure::new(
        StatusCode::NOT_FOUND,
        "there is no such process; it may have ended",
    )
}

/// Returns the command that a request names, if it is under way.
async fn running(
    sessions: &Sessions,
    session: &Session,
    wanted: &Process,
) -> Result<Option<RunningCommand>, Failure> {
    for command in sessions.commands(session).await? {
        let has_tag = |source: Source| {
            source
                .spec
                .command()
                .is_some_and(|own| own.tag == wanted.tag)
        };
        if wanted.pid == Some(command.pid)
            || wanted.tag.is_some() && has_tag(sessions.source(command.run).await?)
        {
            return Ok(Some(command));
        }
    }
    Ok(None)
}

/// Returns the last command that had a process ID.
async fn recent(
    sessions: &Sessions,
    session: &Session,
    pid: i32,
) -> Result<RunningCommand, Failure> {
    // A run whose process has ended tells its ID only after it has saved.
    let (under_way, deadline) = (sessions.commands(session).await?, Instant::now() + QUIET);
    for number in (1..=session.last_run).rev().take(REMEMBERED) {
        let Ok(run) = sessions.run_of(session, "pid", number).await else {
            continue;
        };
        if under_way.iter().any(|command| command.run.job == run.job) {
            continue;
        }
        let details = sessions.wait(run, deadline).await?;
        if sessions.report(&details).await?.pid == Some(pid) {
            return Ok(RunningCommand { run, pid });
        }
    }
    Err(ended())
}

fn plan(request: Request, account: Account, timeout_ms: Option<u64>) -> Result<RunPlan, ApiError> {
    let Process {
        cmd,
        args,
        envs,
        cwd,
        ..
    } = request.process;
    let argv = [vec![cmd], args].concat();
    if argv[0].is_empty() || argv.iter().any(|word| word.contains('\0')) {
        return Err(ApiError::invalid(
            "process",
            "process.cmd is missing, or the command has a null byte",
        ));
    }
    let command = Command {
        input: match request.pty {
            Some(pty) => action::Input::Terminal(pty.size()?),
            None if request.stdin => action::Input::Pipe,
            None => action::Input::Closed,
        },
        mode: Mode::Unknown,
        tag: request.tag,
        ..Command::argv(&argv)
    };
    Ok(RunPlan {
        run: RunSpec {
            user: account.name(),
            env: envs,
            cwd: cwd.filter(|cwd| !cwd.is_empty()).map(|cwd| absolute(&cwd)),
            ..Action::Command(command).into()
        },
        limits: LimitsRequest {
            wall_ms: timeout_ms
                .filter(|asked| *asked > 0)
                .map(|asked| asked.max(LEAST.wall_ms)),
            ..LimitsRequest::default()
        },
        ..RunPlan::default()
    })
}

async fn start(runs: &Runs, client: SessionClient, found: &Found, plan: RunPlan) -> Answer {
    let session = &found.session;
    let sessions = &runs.sessions;
    let waits = client.requester.waiting_slot()?;
    let cwd = plan.run.cwd.clone();
    let account = plan.run.user.clone();
    let is_terminal = matches!(plan.run.input(), action::Input::Terminal(_));
    let run = sessions
        .run(
            &client.user,
            &session.id.to_string(),
            plan,
            quorun_sessions::deadline(),
        )
        .await?;
    let pid = sessions.pid(session, run).await?;
    // Clients expect an error for a missing directory, and a failed command for any other reason.
    if let (None, Some(path)) = (pid, &cwd) {
        let place = Place {
            user: &client.user,
            session,
            account: account.as_deref(),
            path,
        };
        if let Err(quorun_sessions::Error::Path { reason, .. }) = sessions.stat(place).await {
            return Err(ApiError::invalid("process.cwd", format!("cwd: {reason}")).into());
        }
    }
    let followed = Followed::new(runs, client, run, Kind::Command, waits);
    // No process has this ID. A client that ran `kill 0` would hit its own processes.
    Ok(frames::stream(
        sessions.clone(),
        followed.with_warnings(found).await,
        pid.unwrap_or(i32::MAX),
        is_terminal,
    ))
}

async fn list(sessions: &Sessions, session: &Session) -> Answer {
    let mut processes = Vec::new();
    for RunningCommand { run, pid } in sessions.commands(session).await? {
        let Source { spec, text, .. } = sessions.source(run).await?;
        let Some(command) = spec.command() else {
            continue;
        };
        let words: Vec<&str> = match command.program {
            Program::Argv(_) => text.split('\0').collect(),
            Program::Shell(_) => vec!["/bin/bash", "-l", "-c", &text],
        };
        let config =
            json!({ "cmd": words[0], "args": words[1..], "envs": spec.env, "cwd": spec.cwd });
        processes.push(json!({ "pid": pid, "tag": command.tag, "config": config }));
    }
    Ok(Json(json!({ "processes": processes })).into_response())
}

/// Passes an event to a command. Returns whether that was still under way.
async fn send(
    runs: &Runs,
    session: &Session,
    RunningCommand { run, pid }: RunningCommand,
    event: InputEvent,
) -> Result<bool, Failure> {
    let sessions = &runs.sessions;
    let missing = match event {
        InputEvent::Signal(signal) => {
            let exists = sessions.signal(session, pid, signal, true).await?;
            if exists && signal == SIGKILL {
                // The client's next call must not see the process.
                sessions.wait(run, Instant::now() + QUIET).await?;
            }
            return Ok(exists);
        }
        InputEvent::Size(_) => (!sessions.has_terminal(run).await?).then_some("a terminal"),
        _ => (runs.jobs.is_interactive(run.job).await? != Some(true)).then_some("stdin"),
    };
    if let Some(missing) = missing {
        return Err(Failure::new(
            StatusCode::BAD_REQUEST,
            format!("the command was started without {missing}"),
        ));
    }
    Ok(sessions.send(session, run, event).await?)
}
