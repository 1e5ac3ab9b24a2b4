//! Commands in a sandbox. Each is a run of the session, whose number serves as its process id.

use std::collections::BTreeMap;
use std::convert::Infallible;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::{HeaderMap, StatusCode};
use quorun_api::submission::LimitsRequest;
use quorun_engine::admission::Permit;
use quorun_engine::jobs::Details;
use quorun_engine::limits::LEAST;
use quorun_engine::sessions::{self, Run, Sessions, Step};
use quorun_engine::streams::input_channel::InputEvent;
use quorun_executor::Stream as Std;
use quorun_ledger::{JobId, JobState, Verdict};
use serde::Deserialize;
use serde_json::{Value, json};

use super::output::{Event, Followed, Runs, input, note};
use super::sandbox::Found;
use super::{Answer, Failure, connect, files, inside};
use crate::ended::Ended;
use crate::losses::{self, Kind};
use quorun_http::error::ApiError;
use quorun_http::render::json::Json;
use quorun_http::request::body;
use quorun_http::v1::sessions::SessionClient;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Process {
    cmd: String,
    args: Vec<String>,
    envs: BTreeMap<String, String>,
    cwd: Option<String>,
    /// Number of a process that runs.
    pid: Option<u32>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Input {
    /// In base64.
    stdin: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Request {
    process: Process,
    pty: Option<Value>,
    stdin: bool,
    input: Input,
}

/// Answers a call of the service `process.Process`.
pub async fn call(
    State(runs): State<Runs>,
    client: SessionClient,
    Path(call): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let is_stream = matches!(call.as_str(), "Start" | "Connect");
    let request: Request = if is_stream {
        let limit = client.requester.largest_body();
        connect::read(&body::whole(&headers, body, limit).await?)?
    } else {
        client.read(&headers, body).await?
    };
    let found = inside(&client, &headers).await?;
    let waits = || client.requester.waiting_slot();
    match call.as_str() {
        "Start" => start(&runs, &client, &headers, &found, request, waits()?).await,
        "Connect" => {
            let run = run_of(&client, &found, &request).await?;
            Ok(follow(&runs, run, false, waits()?))
        }
        "List" => list(&client.sessions, Run::last_of(&found.session)).await,
        "SendInput" => {
            let job = run_of(&client, &found, &request).await?.job;
            let input = request.input.stdin;
            let input = input.and_then(|input| BASE64.decode(input).ok());
            let wrong = || ApiError::invalid("input.stdin", "input.stdin is missing or not base64");
            let input = input.ok_or_else(wrong)?;
            send(&runs, job, InputEvent::Stdin(input.into())).await
        }
        "CloseStdin" => {
            let job = run_of(&client, &found, &request).await?.job;
            send(&runs, job, InputEvent::Eof).await
        }
        "SendSignal" => {
            let job = run_of(&client, &found, &request).await?.job;
            runs.jobs.cancel(job).await.map_err(|_| ended())?;
            Ok(Json(json!({})).into_response())
        }
        call => {
            let text = format!("Quorun does not have {call}: commands have no terminal");
            Err(Failure::new(StatusCode::NOT_IMPLEMENTED, text))
        }
    }
}

fn ended() -> Failure {
    Failure::new(
        StatusCode::NOT_FOUND,
        "there is no such process; it may have ended",
    )
}

/// Returns the run of the process that a request names.
async fn run_of(client: &SessionClient, found: &Found, request: &Request) -> Result<Run, Failure> {
    let pid = request.process.pid.ok_or_else(ended)?;
    client
        .sessions
        .run_of(&found.session, "pid", pid)
        .await
        .map_err(|_| ended())
}

/// Returns the command line for bash.
fn command(process: &Process) -> Result<String, ApiError> {
    let args: Vec<&str> = process.args.iter().map(String::as_str).collect();
    // This is how clients send a command.
    if let ("/bin/bash", ["-l", "-c", command] | ["-c", command]) = (&*process.cmd, &args[..]) {
        return Ok((*command).to_owned());
    }
    let joined = shlex::try_join([&*process.cmd].into_iter().chain(args));
    joined.map_err(|_| ApiError::invalid("process.args", "process.args has a null byte"))
}

async fn start(
    runs: &Runs,
    client: &SessionClient,
    headers: &HeaderMap,
    found: &Found,
    request: Request,
    waits: Permit,
) -> Answer {
    if request.pty.is_some() {
        let text = "commands have no terminal; run them without pty";
        return Err(Failure::new(StatusCode::NOT_IMPLEMENTED, text));
    }
    let command = command(&request.process)?;
    let most = client.sessions.most_limits().wall_ms;
    let wall_ms = connect::timeout_ms(headers).map(|asked| asked.clamp(LEAST.wall_ms, most));
    let step = Step {
        command: Some(command),
        env: request.process.envs,
        cwd: files::cwd(request.process.cwd.as_deref()),
        interactive: request.stdin,
        limits: LimitsRequest {
            wall_ms,
            ..LimitsRequest::default()
        },
        ..Step::default()
    };
    let run = client
        .sessions
        .run(&client.user, &found.id(), step, sessions::deadline())
        .await?;
    Ok(follow(runs, run, request.stdin, waits))
}

/// Answers with what a run prints. It goes on if the client leaves.
fn follow(runs: &Runs, run: Run, is_interactive: bool, waits: Permit) -> Response {
    let followed = Followed::new(runs, run.job, false, waits);
    let followed = if is_interactive {
        followed.interactive()
    } else {
        followed
    };
    let begun = connect::message(&json!({ "event": { "start": { "pid": run.id.number } } }));
    let frames = stream::unfold(
        Some((followed, runs.sessions.clone())),
        |state| async move {
            let (mut followed, sessions) = state?;
            let event = followed.next().await;
            let (notes, is_over) = match &event {
                Event::Ended(details) => (notes(&sessions, details).await, true),
                event => (Bytes::new(), matches!(event, Event::Lost(_))),
            };
            let frames = Bytes::from([notes, render(event)].concat());
            Some((frames, (!is_over).then_some((followed, sessions))))
        },
    );
    let frames = stream::iter([begun]).chain(frames).map(Ok::<_, Infallible>);
    connect::stream(Body::from_stream(frames))
}

/// Returns the frame that tells what a command has lost, or nothing.
async fn notes(sessions: &Sessions, details: &Details) -> Bytes {
    let notes = match sessions.report(details).await {
        Ok(report) => losses::of(Kind::Command, &report, details),
        Err(error) => vec![format!(
            "it is not known whether the files were saved: {error}"
        )],
    };
    let text: String = notes.iter().map(|text| note(text)).collect();
    match text.is_empty() {
        true => Bytes::new(),
        false => render(Event::Output(Std::Stderr, text.into())),
    }
}

fn render(event: Event) -> Bytes {
    let event = match event {
        Event::Output(stream, data) => {
            let name = match stream {
                Std::Stdout => "stdout",
                Std::Stderr => "stderr",
            };
            json!({ "data": { name: BASE64.encode(data) } })
        }
        Event::Quiet => json!({ "keepalive": {} }),
        Event::Lost(why) => return connect::end(Some((StatusCode::SERVICE_UNAVAILABLE, &why))),
        Event::Ended(details) => return end(&details),
    };
    connect::message(&json!({ "event": event }))
}

/// Returns the last frames of a command.
fn end(details: &Details) -> Bytes {
    let Some(ended) = Ended::of(details) else {
        return connect::end(None);
    };
    let message = ended.outcome.message.as_deref();
    if ended.verdict == Verdict::TimeLimit {
        let text = format!(
            "the command was ended: {}; commands cannot go on in the background",
            message.unwrap_or("time limit")
        );
        return connect::end(Some((StatusCode::GATEWAY_TIMEOUT, &text)));
    }
    if ended.verdict == Verdict::InternalError {
        let text = message.unwrap_or_default();
        return connect::end(Some((StatusCode::INTERNAL_SERVER_ERROR, text)));
    }
    let code = ended.exit_code();
    let status = code.map_or_else(
        || "signal: killed".to_owned(),
        |code| format!("exit status {code}"),
    );
    let mut end =
        json!({ "exitCode": code.unwrap_or(-1), "exited": code.is_some(), "status": status });
    if code != Some(0) {
        end["error"] = message.unwrap_or(&status).into();
    }
    let last = connect::message(&json!({ "event": { "end": end } }));
    [last, connect::end(None)].concat().into()
}

async fn list(sessions: &Sessions, last: Run) -> Answer {
    let mut processes = Vec::new();
    if sessions.details(last).await?.job.state != JobState::Finished {
        let command = sessions.source(last).await?.command;
        processes.extend(command.map(|command| {
            let config = json!({ "cmd": "/bin/bash", "args": ["-l", "-c", command] });
            json!({ "pid": last.id.number, "config": config })
        }));
    }
    Ok(Json(json!({ "processes": processes })).into_response())
}

/// Sends input to a command, once it runs.
async fn send(runs: &Runs, job: JobId, event: InputEvent) -> Answer {
    let jobs = &runs.jobs;
    if jobs.is_interactive(job).await? != Some(true) {
        let text = "the command was started without stdin";
        return Err(Failure::new(StatusCode::BAD_REQUEST, text));
    }
    let input = input(runs, job).await;
    let sent = input.ok_or_else(ended)?.send(event).await;
    sent.map_err(|lost| Failure::new(StatusCode::SERVICE_UNAVAILABLE, lost.to_string()))?;
    Ok(Json(json!({})).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_lines_for_bash() {
        for (cmd, args, expected) in [
            ("/bin/bash", &["-l", "-c", "echo $HOME"][..], "echo $HOME"),
            ("/bin/bash", &["-c", "ls | wc"], "ls | wc"),
            ("/bin/sh", &["-c", "a b"], "/bin/sh -c 'a b'"),
            ("ls", &[], "ls"),
        ] {
            let process = Process {
                cmd: cmd.to_owned(),
                args: args.iter().map(|arg| (*arg).to_owned()).collect(),
                ..Process::default()
            };
            assert_eq!(command(&process).unwrap(), expected);
        }
    }
}
