//! `/api/v2/connect`: a WebSocket to a program that runs.

use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::extract::ws::{WebSocketUpgrade, close_code};
use axum::response::Response;
use futures::StreamExt as _;
use http::{HeaderMap, StatusCode};
use hyper::upgrade::OnUpgrade;
use quorun_api::submission::LimitsRequest;
use quorun_engine::admission::Resource;
use quorun_engine::jobs::follow::{FollowUntil, JobEvent};
use quorun_engine::jobs::{Details, Jobs};
use quorun_engine::languages::Catalogue;
use quorun_engine::streams::cursor::StreamCursor;
use quorun_engine::streams::input_channel::InputEvent;
use quorun_engine::submission::{Draft, Submissions};
use quorun_http::error::ApiError;
use quorun_http::request::Requester;
use quorun_http::request::admission::Admission;
use quorun_http::v1::jobs::attach;
use quorun_model::{Commands, JobId, JobState, NodeId, Verdict};
use quorun_sandbox::Stream as Std;
use serde_json::{Map, Value, json};
use tokio::sync::{mpsc, watch};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::CloseFrame;

use super::request::Request;
use super::socket::{self, Socket};
use super::{Runtime, TIMEOUT, runtimes};
use crate::Refusal;
use crate::ended::{Ended, signal_name, signal_number};

/// Time for the first message to arrive.
const INIT: Duration = Duration::from_secs(1);
/// Number of messages from the client that are not forwarded yet.
const MESSAGES: usize = 16;

/// Close codes of Piston.
const ALREADY_INITIALIZED: u16 = 4000;
const INIT_TIMEOUT: u16 = 4001;
const NOTIFIED_ERROR: u16 = 4002;
const NOT_INITIALIZED: u16 = 4003;
const ONLY_STDIN: u16 = 4004;
const INVALID_SIGNAL: u16 = 4005;
const COMPLETED: u16 = 4999;

/// The client of a connection, with the services that run its program.
struct Connection {
    requester: Requester,
    catalogue: Catalogue,
    submissions: Submissions,
    jobs: Jobs,
}

pub async fn connect(
    State(catalogue): State<Catalogue>,
    State(submissions): State<Submissions>,
    State(jobs): State<Jobs>,
    requester: Requester,
    headers: HeaderMap,
    upgrade: Option<Extension<OnUpgrade>>,
    _is_valid: WebSocketUpgrade,
) -> Result<Response, Refusal> {
    let limit = requester.largest_body();
    let memory = requester
        .acquire(Resource::BodyBytes, 0)
        .map_err(ApiError::from)?;
    let connection = Connection {
        requester,
        catalogue,
        submissions,
        jobs,
    };
    tokio::spawn(async move {
        let Some(Extension(upgrade)) = upgrade else {
            return;
        };
        let Ok(upgraded) = upgrade.await else {
            return;
        };
        let mut socket = Socket::new(upgraded, limit, memory).await;
        let served = tokio::select! {
            served = serve(&connection, &mut socket) => served,
            _ = connection.requester.token_ended() => Ok((close_code::POLICY, "Invalid Token")),
        };
        let (code, reason) = match served {
            Ok(end) => end,
            Err(Stopped::Gone) => return,
            Err(Stopped::Refused(refusal)) => {
                let message = match refusal {
                    Refusal::Error(problem) => problem.detail().into(),
                    Refusal::Own(_, body) => body["message"].clone(),
                };
                let _ = send(&mut socket, &json!({ "type": "error", "message": message })).await;
                (NOTIFIED_ERROR, "Notified Error")
            }
        };
        let frame = CloseFrame {
            code: code.into(),
            reason: reason.into(),
        };
        socket.send(Message::Close(Some(frame))).await;
        let _ = tokio::time::timeout(INIT, socket.drain()).await;
    });
    Ok(socket::accept(&headers))
}

/// Reason why a connection ends early.
enum Stopped {
    /// The client has left.
    Gone,
    Refused(Refusal),
}

impl<E: Into<Refusal>> From<E> for Stopped {
    fn from(error: E) -> Self {
        Self::Refused(error.into())
    }
}

type End = (u16, &'static str);

async fn send(socket: &mut Socket, message: &Value) -> Result<(), Stopped> {
    let sent = socket.send(Message::text(message.to_string())).await;
    if sent { Ok(()) } else { Err(Stopped::Gone) }
}

/// Returns the next message of the client.
async fn receive(socket: &mut Socket) -> Result<Map<String, Value>, Stopped> {
    let message = socket.receive().await?.ok_or(Stopped::Gone)?;
    serde_json::from_slice(&message).map_err(|error| {
        let reason = json!({ "message": format!("a message should be a JSON object: {error}") });
        Refusal::own(StatusCode::BAD_REQUEST, reason).into()
    })
}

/// Returns the first message, or `None` if the client sends input before it.
async fn init(socket: &mut Socket) -> Result<Option<Map<String, Value>>, Stopped> {
    loop {
        let message = receive(socket).await?;
        match message.get("type").and_then(Value::as_str) {
            Some("init") => return Ok(Some(message)),
            Some("data" | "signal") => return Ok(None),
            _ => {}
        }
    }
}

async fn serve(connection: &Connection, socket: &mut Socket) -> Result<End, Stopped> {
    let Ok(first) = tokio::time::timeout(INIT, init(socket)).await else {
        return Ok((INIT_TIMEOUT, "Initialization Timeout"));
    };
    let Some(first) = first? else {
        return Ok((NOT_INITIALIZED, "Not yet initialized"));
    };
    let request = Request::of(first);
    let mut runtimes = runtimes(&connection.catalogue).await;
    // Nobody can talk to a solution that is judged.
    runtimes.retain(|runtime| runtime.contest.is_none());
    let runtime = request.runtime(&runtimes, &connection.submissions.rules().languages)?;
    let limits = &connection.submissions.ceilings().limits;
    let started =
        json!({ "type": "runtime", "language": runtime.name, "version": runtime.version });
    let draft = request.draft(runtime, limits)?;
    send(socket, &started).await?;
    if runtime.compiled && !compile(connection, runtime, draft.clone(), socket).await? {
        return Ok((COMPLETED, "Job Completed"));
    }
    send(socket, &json!({ "type": "stage", "stage": "run" })).await?;
    let draft = Draft {
        interactive: true,
        stdin: None,
        limits: LimitsRequest {
            output_kb: Some(limits.output_kb),
            // The default of an interactive job leaves a person time to type.
            wall_ms: if request.has_timeout() {
                draft.limits.wall_ms
            } else {
                None
            },
            ..draft.limits
        },
        ..draft
    };
    let (job, _waits) = submit(connection, draft).await?;
    talk(&connection.jobs, job, socket).await
}

async fn submit(
    connection: &Connection,
    draft: Draft,
) -> Result<(JobId, Option<quorun_engine::admission::Permit>), ApiError> {
    let Connection {
        requester,
        submissions,
        ..
    } = connection;
    let Admission { place, waits } = requester.admit_without_body(true).await?;
    let accepted = submissions
        .submit(&requester.principal(), place, draft, None)
        .await?;
    Ok((accepted.job, waits))
}

/// Compiles the program in a job of its own, which leaves it in the cache for the run. Returns whether
/// it was compiled.
async fn compile(
    connection: &Connection,
    runtime: &Runtime,
    draft: Draft,
    socket: &mut Socket,
) -> Result<bool, Stopped> {
    send(socket, &json!({ "type": "stage", "stage": "compile" })).await?;
    let language = connection.submissions.rules().languages;
    let known = language.find(&runtime.language);
    let draft = Draft {
        commands: Some(Commands {
            compile: match draft.commands {
                Some(own) => own.compile,
                None => known.and_then(|known| known.language.compile.clone()),
            },
            run: vec!["true".to_owned()],
        }),
        args: Vec::new(),
        ..draft
    };
    let (job, _waits) = submit(connection, draft).await?;
    let deadline = std::time::Instant::now() + TIMEOUT;
    let Some(details) = connection.jobs.wait(job, deadline).await? else {
        return Err(Stopped::Gone);
    };
    let Some(ended) = Ended::of(&details) else {
        return Err(Stopped::Gone);
    };
    let compiled = ended.verdict != Verdict::CompileError;
    for (stream, text) in ended
        .compile
        .iter()
        .flat_map(|c| [("stdout", &c.stdout), ("stderr", &c.stderr)])
    {
        if !text.is_empty() {
            send(socket, &data(stream, text)).await?;
        }
    }
    let code = ended
        .compile
        .map_or(Some(i32::from(!compiled)), |compile| compile.exit_code);
    let signal = ended
        .compile
        .and_then(|compile| compile.signal)
        .map(signal_name);
    let exit = json!({ "type": "exit", "stage": "compile", "code": code, "signal": signal });
    send(socket, &exit).await?;
    Ok(compiled)
}

fn data(stream: &str, text: &[u8]) -> Value {
    json!({ "type": "data", "stream": stream, "data": String::from_utf8_lossy(text) })
}

/// Forwards input and output until the program has ended.
async fn talk(jobs: &Jobs, job: JobId, socket: &mut Socket) -> Result<End, Stopped> {
    let (to_program, from_client) = mpsc::channel(MESSAGES);
    let (runs, place) = watch::channel::<Option<(NodeId, u32)>>(None);
    let mut input = std::pin::pin!(attach::forward_input(jobs, job, place, from_client));
    let followed = jobs.follow(job, StreamCursor::from_id(None), FollowUntil::End);
    let mut followed = std::pin::pin!(followed);
    loop {
        let event = tokio::select! {
            event = followed.next() => event,
            end = &mut input => {
                let reason = json!({ "message": end.reason });
                return Err(Refusal::own(StatusCode::SERVICE_UNAVAILABLE, reason).into());
            }
            message = receive(socket) => {
                if let Err(Stopped::Refused(_)) = &message {
                    jobs.cancel(job).await?;
                }
                match input_event(&message?) {
                    // If the program does not read, it is this message that waits.
                    Ok(Some(event)) => {
                        let _ = to_program.send(event).await;
                    }
                    Ok(None) => {}
                    Err(end) => {
                        jobs.cancel(job).await?;
                        return Ok(end);
                    }
                }
                continue;
            }
        };
        let Some(event) = event else {
            return Err(Stopped::Gone);
        };
        match event?.0 {
            JobEvent::State {
                state: JobState::Running,
                attempt,
                node: Some(node),
                ..
            } => {
                runs.send_if_modified(|known| {
                    known.replace((node, attempt)) != Some((node, attempt))
                });
            }
            JobEvent::Output {
                stream, data: text, ..
            } => {
                let name = match stream {
                    Std::Stdout => "stdout",
                    Std::Stderr => "stderr",
                };
                send(socket, &data(name, &text)).await?;
            }
            JobEvent::Finished(details) => {
                send(socket, &exit(&details)).await?;
                return Ok((COMPLETED, "Job Completed"));
            }
            _ => {}
        }
    }
}

fn exit(details: &Details) -> Value {
    let ended = Ended::of(details);
    let code = ended.and_then(|ended| ended.exit_code());
    let signal = ended
        .and_then(|ended| ended.outcome.signal)
        .map(signal_name);
    json!({ "type": "exit", "stage": "run", "code": code, "signal": signal })
}

/// Converts a message to the program. Returns `None` if its type is unknown, and the close code if it
/// is not valid.
fn input_event(message: &Map<String, Value>) -> Result<Option<InputEvent>, End> {
    let text = |name: &str| {
        message
            .get(name)
            .and_then(Value::as_str)
            .unwrap_or_default()
    };
    Ok(Some(match text("type") {
        "data" if text("stream") == "stdin" => InputEvent::Stdin(text("data").to_owned().into()),
        "data" => return Err((ONLY_STDIN, "Can only write to stdin")),
        "signal" => {
            let signal = signal_number(text("signal"));
            InputEvent::Signal(signal.ok_or((INVALID_SIGNAL, "Invalid signal"))?)
        }
        "init" => return Err((ALREADY_INITIALIZED, "Already Initialized")),
        _ => return Ok(None),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_checked() {
        let input_event = |message: Value| input_event(message.as_object().unwrap());
        let stdin = input_event(json!({ "type": "data", "stream": "stdin", "data": "a\n" }));
        assert_eq!(stdin, Ok(Some(InputEvent::Stdin("a\n".into()))));
        let signal = input_event(json!({ "type": "signal", "signal": "SIGTERM" }));
        assert_eq!(signal, Ok(Some(InputEvent::Signal(15))));
        assert_eq!(input_event(json!({ "type": "other" })), Ok(None));
        for (message, code) in [
            (
                json!({ "type": "data", "stream": "stdout", "data": "" }),
                4004,
            ),
            (json!({ "type": "signal", "signal": "TERM" }), 4005),
            (json!({ "type": "init" }), 4000),
        ] {
            assert_eq!(input_event(message).map_err(|(code, _)| code), Err(code));
        }
    }
}
