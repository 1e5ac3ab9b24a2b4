//! Commands in a sandbox. Each is a run of the session, whose number serves as its process id.

use std::collections::BTreeMap;
use std::convert::Infallible;

use axum::body::Body;
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use futures::{StreamExt as _, stream};
use http::{HeaderMap, StatusCode};
use quorun_api::submission::LimitsRequest;
use quorun_engine::admission::Permit;
use quorun_engine::jobs::Details;
use quorun_engine::limits::LEAST;
use quorun_engine::streams::input_channel::InputEvent;
use quorun_executor::Stream as Std;
use quorun_ledger::{JobId, JobState, Verdict};
use serde::Deserialize;
use serde_json::{Value, json};

use super::output::{Event, Followed, input};
use super::sandbox::Found;
use super::{Answer, Failure, connect, files, inside};
use crate::ended::Ended;
use quorun_http::app::App;
use quorun_http::error::ApiError;
use quorun_http::render::json::Json;
use quorun_http::request::{admission, body};
use quorun_http::v1::sessions::Guest;
use quorun_http::v1::sessions::chain::{self, Head};
use quorun_http::v1::sessions::run::{self, Settings, Step};
use quorun_http::v1::sessions::{self, patience};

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
    guest: Guest,
    Path(call): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let is_stream = matches!(call.as_str(), "Start" | "Connect");
    let request: Request = if is_stream {
        let limit = guest.app.options.ceilings.largest_json();
        connect::read(&body::whole(&headers, body, limit).await?)?
    } else {
        sessions::read(&guest, &headers, body).await?
    };
    let found = inside(&guest, &headers).await?;
    let waits = || admission::waiting_slot(&guest.app, guest.client);
    match call.as_str() {
        "Start" => start(&guest, &headers, &found, request, waits()?).await,
        "Connect" => {
            let job = job(&guest, found.head, &request).await?;
            let run = request.process.pid.unwrap_or_default();
            Ok(follow(&guest.app, (run, job), false, waits()?))
        }
        "List" => list(&guest, found.head).await,
        "SendInput" => {
            let job = job(&guest, found.head, &request).await?;
            let input = request.input.stdin;
            let input = input.and_then(|input| BASE64.decode(input).ok());
            let wrong = || ApiError::invalid("input.stdin", "input.stdin is missing or not base64");
            let input = input.ok_or_else(wrong)?;
            send(&guest, job, InputEvent::Stdin(input.into())).await
        }
        "CloseStdin" => {
            let job = job(&guest, found.head, &request).await?;
            send(&guest, job, InputEvent::Eof).await
        }
        "SendSignal" => {
            let job = job(&guest, found.head, &request).await?;
            guest.app.jobs.cancel(job).await.map_err(|_| ended())?;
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

/// Returns the job of the process that a request names.
async fn job(guest: &Guest, head: Head, request: &Request) -> Result<JobId, Failure> {
    let pid = request.process.pid.ok_or_else(ended)?;
    chain::job_of(guest, head, "pid", pid)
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
    guest: &Guest,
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
    let most = guest.app.options.ceilings.limits.wall_ms;
    let asked = headers.get("connect-timeout-ms");
    let asked = asked.and_then(|asked| asked.to_str().ok()?.parse::<u64>().ok());
    let wall_ms = asked.map(|asked| asked.clamp(LEAST.wall_ms, most));
    let step = |_: &mut Settings| Step {
        command: Some(command.clone()),
        env: request.process.envs.clone(),
        cwd: files::cwd(request.process.cwd.as_deref()),
        interactive: request.stdin,
        limits: LimitsRequest {
            wall_ms,
            ..LimitsRequest::default()
        },
        ..Step::default()
    };
    let head = run::advance(guest, &found.id(), step, patience()).await?;
    Ok(follow(
        &guest.app,
        (head.run, head.job),
        request.stdin,
        waits,
    ))
}

/// Answers with what a run prints. It goes on if the client leaves.
fn follow(app: &App, (run, job): (u32, JobId), is_interactive: bool, waits: Permit) -> Response {
    let followed = Followed::new(app, job, false, waits);
    let followed = if is_interactive {
        followed.interactive()
    } else {
        followed
    };
    let begun = connect::message(&json!({ "event": { "start": { "pid": run } } }));
    let frames = stream::unfold(Some(followed), |followed| async move {
        let mut followed = followed?;
        let event = followed.next().await;
        let is_over = matches!(event, Event::Ended(_) | Event::Lost(_));
        Some((shown(event), (!is_over).then_some(followed)))
    });
    let frames = stream::iter([begun]).chain(frames).map(Ok::<_, Infallible>);
    connect::stream(Body::from_stream(frames))
}

fn shown(event: Event) -> bytes::Bytes {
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
fn end(details: &Details) -> bytes::Bytes {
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

async fn list(guest: &Guest, head: Head) -> Answer {
    let jobs = &guest.app.jobs;
    let mut processes = Vec::new();
    if jobs.get(head.job, true).await?.job.state != JobState::Finished {
        let spec = jobs.submitted(head.job).await?;
        let command = run::request(guest, &spec).await?.command;
        processes.extend(command.map(|command| {
            let config = json!({ "cmd": "/bin/bash", "args": ["-l", "-c", command] });
            json!({ "pid": head.run, "config": config })
        }));
    }
    Ok(Json(json!({ "processes": processes })).into_response())
}

/// Sends input to a command, once it runs.
async fn send(guest: &Guest, job: JobId, event: InputEvent) -> Answer {
    let jobs = &guest.app.jobs;
    if jobs.is_interactive(job).await? != Some(true) {
        let text = "the command was started without stdin";
        return Err(Failure::new(StatusCode::BAD_REQUEST, text));
    }
    let input = input(&guest.app, job).await;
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
