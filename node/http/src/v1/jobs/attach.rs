//! `GET /v1/jobs/{id}/attach`: a WebSocket for the input and output of an interactive job.
//!
//! The subprotocol is `quorun.attach.v1`. Every message is binary, and its first byte is the
//! channel, as in the attach protocol of Kubernetes.
//!
//! Channels from the client:
//!
//! - 0: stdin
//! - 4: size of the terminal (`{"rows", "columns"}`)
//! - 5: signal (`{"signal": "INT"}`)
//! - 255, followed by 0: end of stdin
//!
//! Channels to the client:
//!
//! - 1: stdout
//! - 2: stderr
//! - 3: state of the job (`{"state", …}`, with the whole `job` when it has finished)
//!
//! Input goes to the node that runs the program. If the program does not read it, backpressure
//! reaches the client. Output comes from the same stream as in `events`, so a client that does not
//! read blocks neither the program nor other clients.

use std::time::Duration;

use axum::extract::rejection::PathRejection;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade};
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use bytes::{BufMut, Bytes, BytesMut};
use futures::stream::{SplitSink, SplitStream};
use futures::{FutureExt, SinkExt, Stream, StreamExt};
use http::{HeaderMap, header};
use quorun_api::attach::{
    self, CLOSE, PROTOCOL, SIGNAL, SIZE, STATE, STDERR, STDIN, STDOUT, Signal, Terminal,
};
use quorun_api::event::StateEvent;
use quorun_api::job::Job;
use quorun_api::words::SessionState;
use quorun_engine::jobs::follow::{FollowUntil, JobEvent, StreamEvent};
use quorun_engine::jobs::{Error, Jobs};
use quorun_engine::streams::cursor::StreamCursor;
use quorun_engine::streams::input_channel::InputEvent;
use quorun_engine::streams::input_connection::ConnectionLost;
use quorun_engine::submission::terminal_size;
use quorun_model::{JobId, JobState, NodeId, Verdict};
use quorun_sandbox::Stream as Std;
use tokio::sync::{mpsc, watch};
use tokio_tungstenite::tungstenite;

use super::events;
use crate::access::authenticator::Denial;
use crate::app::Shutdown;
use crate::error::{ApiError, ErrorType};
use crate::render::json::text;
use crate::render::notices::waiting_for_resource;
use crate::render::{self, values};
use crate::request::path_parameters::{job_id, path};
use crate::request::query::RawQuery;
use crate::request::{Requester, body};

/// WebSocket version (RFC 6455).
const VERSION: &str = "13";
/// Maximum length of a client's message, in bytes, including the channel.
const MAX_MESSAGE: usize = (64 << 10) + 1;
/// Number of buffered messages from a client that are not forwarded yet.
const MESSAGES: usize = 16;
/// Interval of pings to the client.
const PING: Duration = Duration::from_secs(15);
/// Time without any message after which a client is considered gone.
const SILENCE: Duration = Duration::from_secs(45);
/// Maximum time for the closing handshake.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Close codes of RFC 6455 and of its IANA registry.
const NORMAL: u16 = 1000;
const UNSUPPORTED: u16 = 1003;
const POLICY: u16 = 1008;
const TOO_BIG: u16 = 1009;
const FAILED: u16 = 1011;
const NODE_ENDS: u16 = 1012;
const TRY_AGAIN: u16 = 1013;

/// Attach to an interactive job
#[utoipa::path(
    get, path = "/v1/jobs/{id}/attach", operation_id = "attach_to_job", tag = "live",
    description = "A WebSocket with the subprotocol `quorun.attach.v1`, for a job that was submitted with `interactive`. Every message is binary, and its first byte says what the rest is. From the client: 0 stdin, 4 the size of the terminal (`{\"rows\", \"columns\"}`), 5 a signal (`{\"signal\": \"INT\"}`), 255 and then 0 the end of stdin. To the client: 1 stdout, 2 stderr, 3 the state of the job (`{\"state\", …}`, at its end with the whole `job`).",
    params(
        ("id" = String, Path, format = Uuid, description = "The job"),
        ("last_event_id" = Option<String>, Query, description = "ID of the last event received, to resume after it"),
        ("Last-Event-ID" = Option<String>, Header, description = "ID of the last event received, to resume after it"),
    ),
    responses((status = 101, description = "The WebSocket is open")),
    extensions(("x-problems" = json!(["unknown-job", "not-a-websocket", "not-interactive", "no-quorum", "node-failing"]))),
)]
pub async fn attach(
    State(jobs): State<Jobs>,
    State(shutdown): State<Shutdown>,
    requester: Requester,
    id: Result<Path<String>, PathRejection>,
    query: RawQuery,
    headers: HeaderMap,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Result<Response, ApiError> {
    let id = job_id(&path(id)?)?;
    let query = events::read(query)?;
    let last = query.last_event_id(&headers);
    let upgrade = match upgrade {
        Ok(upgrade) => upgrade,
        Err(WebSocketUpgradeRejection::InvalidWebSocketVersionHeader(_)) => {
            let headers = [
                (header::SEC_WEBSOCKET_VERSION, VERSION),
                (header::UPGRADE, "websocket"),
                (header::CONNECTION, "upgrade"),
            ];
            let detail = format!("the WebSocket should have the version {VERSION}");
            let problem = ApiError::new(ErrorType::WebSocketVersion, detail);
            return Ok((headers, problem).into_response());
        }
        Err(error) => return Err(not_a_websocket(&error.body_text())),
    };
    let offered = headers.contains_key(header::SEC_WEBSOCKET_PROTOCOL);
    let upgrade = upgrade
        .protocols([PROTOCOL])
        .max_message_size(MAX_MESSAGE)
        .max_frame_size(MAX_MESSAGE);
    if offered && upgrade.selected_protocol().is_none() {
        return Err(not_a_websocket(&format!(
            "none of the subprotocols that were offered is {PROTOCOL}"
        )));
    }
    jobs.get(id, false).await?;
    if jobs.is_interactive(id).await? == Some(false) {
        return Err(ApiError::new(ErrorType::NotInteractive,
            format!(
                "job {id} was submitted without \"interactive\": true; follow it at /v1/jobs/{id}/events"
            ),
        )
        .with("job", id.to_string()));
    }
    let waits = requester.waiting_slot()?;
    let cursor = StreamCursor::from_id(last.as_deref());
    Ok(upgrade
        .on_upgrade(move |socket| async move {
            serve(&jobs, &shutdown, &requester, id, cursor, socket).await;
            drop(waits);
        })
        .into_response())
}

fn not_a_websocket(reason: &str) -> ApiError {
    ApiError::new(
        ErrorType::NotAWebSocket,
        format!("the request does not open a WebSocket with the subprotocol {PROTOCOL}: {reason}"),
    )
}

/// Close code and reason of a connection.
#[derive(Debug, PartialEq, Eq)]
pub struct End {
    /// Close code of RFC 6455.
    pub code: u16,
    /// Reason for people.
    pub reason: String,
}

impl End {
    fn new(code: u16, reason: impl Into<String>) -> Self {
        let mut reason = reason.into();
        // A close frame has room for a reason of 123 bytes.
        while reason.len() > 120 {
            reason.pop();
        }
        Self { code, reason }
    }
}

async fn serve(
    jobs: &Jobs,
    shutdown: &Shutdown,
    requester: &Requester,
    job: JobId,
    cursor: StreamCursor,
    socket: WebSocket,
) {
    let (mut sink, mut source) = socket.split();
    let (to_program, received) = mpsc::channel(MESSAGES);
    let (runs, place) = watch::channel(None);
    let followed = jobs
        .follow(job, cursor, FollowUntil::End)
        .map(|item| events::visible_part(requester, item));
    // The three tasks depend on each other only through channels, so output is sent while the
    // client is still sending input.
    let end = {
        let mut sending = std::pin::pin!(send_output(&mut sink, Box::pin(followed), &runs).fuse());
        let receiving = receive(&mut source, &to_program);
        let mut forwarding = std::pin::pin!(forward_input(jobs, job, place, received));
        let end = tokio::select! {
            end = &mut sending => end,
            end = receiving => end,
            end = &mut forwarding => Some(end),
            denial = requester.token_ended() => {
                // The node that has opened the terminal may be gone.
                if let Ok(spec) = jobs.submitted(job).await
                    && spec.session.is_some()
                    && spec.terminal.is_some()
                    // An admin who only watches takes nobody's shell along.
                    && spec.owner.as_ref().map(|owner| &owner.name)
                        == requester.caller.owner().map(|owner| owner.name).as_ref()
                {
                    requester.end_terminal_with_token(job);
                }
                let code = if denial == Denial::Unconfirmed { TRY_AGAIN } else { POLICY };
                Some(End::new(code, denial.to_string()))
            }
            () = shutdown.begun() => {
                Some(End::new(NODE_ENDS, "this node is shutting down; attach through another one"))
            }
        };
        if end.is_none() {
            // The client's last input may still wait in the channel, until the job's node is known.
            tokio::select! {
                _ = tokio::time::timeout(CLOSE_TIMEOUT, to_program.reserve_many(MESSAGES)) => {}
                _ = futures::future::join(sending, forwarding) => {}
            }
        }
        end
    };
    // The client has disconnected or has sent a close frame.
    let Some(End { code, reason }) = end else {
        return;
    };
    let close = Message::Close(Some(CloseFrame {
        code,
        reason: reason.into(),
    }));
    let handshake = async {
        let _ = sink.send(close).await;
        // Reading until the client closes the connection keeps its system from discarding data that
        // the client has not read yet.
        while let Some(Ok(_)) = source.next().await {}
        if code == TOO_BIG {
            // The rest of the message cannot be read, so closing now would reset the connection.
            std::future::pending::<()>().await;
        }
    };
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, handshake).await;
}

type Sink = SplitSink<WebSocket, Message>;

/// Sends the state and the output of the job to the client until the job has finished. Returns
/// `None` if the client has disconnected.
async fn send_output(
    sink: &mut Sink,
    mut followed: impl Stream<Item = Result<StreamEvent, Error>> + Unpin,
    runs: &watch::Sender<Option<(NodeId, u32)>>,
) -> Option<End> {
    let mut ping = tokio::time::interval(PING);
    loop {
        let next = tokio::select! {
            next = followed.next() => next,
            _ = ping.tick() => {
                sink.send(Message::Ping(Bytes::new())).await.ok()?;
                continue;
            }
        };
        let followed = match next {
            Some(Ok((followed, _))) => followed,
            Some(Err(error)) => return Some(End::new(TRY_AGAIN, error.to_string())),
            None => return Some(End::new(FAILED, "the connection to the job was lost")),
        };
        match followed {
            JobEvent::State {
                state,
                attempt,
                node,
                awaited,
            } => {
                if let (JobState::Running, Some(node)) = (state, node) {
                    // A repeated state of the same attempt must not interrupt the client's input.
                    runs.send_if_modified(|known| {
                        let before = known.replace((node, attempt));
                        before != *known
                    });
                }
                // The final state is sent with the whole job.
                if state != JobState::Finished {
                    let message = StateEvent {
                        attempt,
                        node,
                        state: values::state(state),
                        waiting: awaited.as_ref().map(waiting_for_resource),
                        waiting_for: awaited.map(|resource| resource.to_string()),
                    };
                    sink.send(frame(STATE, text(&message).as_bytes()))
                        .await
                        .ok()?;
                }
            }
            JobEvent::Output { stream, data, .. } => {
                let channel = match stream {
                    Std::Stdout => STDOUT,
                    Std::Stderr => STDERR,
                };
                sink.send(frame(channel, &data)).await.ok()?;
            }
            JobEvent::Replaced(replaced) => {
                let message = attach::State {
                    attempt: Some(replaced.attempt),
                    by: Some(replaced.by),
                    state: SessionState::Replaced,
                    ..attach::State::default()
                };
                sink.send(frame(STATE, text(&message).as_bytes()))
                    .await
                    .ok()?;
            }
            JobEvent::Case { .. } | JobEvent::Shown { .. } => {}
            JobEvent::Finished(details) => {
                let verdict = details.job.outcome.as_ref().map(|outcome| outcome.verdict);
                let message = finished(render::job::details(&details));
                sink.send(frame(STATE, text(&message).as_bytes()))
                    .await
                    .ok()?;
                return Some(match verdict {
                    Some(Verdict::InternalError) => {
                        End::new(FAILED, "the program could not be run to its end")
                    }
                    _ => End::new(NORMAL, "the program has ended"),
                });
            }
        }
    }
}

/// Returns the final state of the job, without the output that was already sent.
fn finished(job: Job) -> attach::State {
    attach::State {
        exit_code: Some(job.exit_code),
        message: Some(job.message.clone()),
        signal: Some(job.signal),
        state: SessionState::Finished,
        verdict: Some(job.verdict),
        job: Some(Box::new(Job {
            stderr: None,
            stderr_base64: None,
            stdout: None,
            stdout_base64: None,
            ..job
        })),
        ..attach::State::default()
    }
}

fn frame(channel: u8, data: &[u8]) -> Message {
    let mut bytes = BytesMut::with_capacity(1 + data.len());
    bytes.put_u8(channel);
    bytes.put_slice(data);
    Message::Binary(bytes.freeze())
}

/// Receives the client's messages. Returns `None` if the client has disconnected.
async fn receive(
    source: &mut SplitStream<WebSocket>,
    to_program: &mpsc::Sender<InputEvent>,
) -> Option<End> {
    loop {
        let Ok(message) = tokio::time::timeout(SILENCE, source.next()).await else {
            return Some(End::new(POLICY, "the client did not respond to a ping"));
        };
        let message = match message? {
            Ok(message) => message,
            Err(error) => return wrong(error),
        };
        match message {
            Message::Binary(data) => match parse(data) {
                Ok(Some(event)) => to_program.send(event).await.ok()?,
                Ok(None) => {}
                Err(end) => return Some(end),
            },
            Message::Text(_) => {
                return Some(End::new(
                    UNSUPPORTED,
                    "a text message; all messages are binary, and their first byte says what they are",
                ));
            }
            Message::Ping(_) | Message::Pong(_) => {}
            Message::Close(_) => return None,
        }
    }
}

/// Returns the close frame for a message that cannot be read, or `None` if the connection is
/// broken.
fn wrong(error: axum::Error) -> Option<End> {
    match error.into_inner().downcast_ref::<tungstenite::Error>() {
        Some(tungstenite::Error::Capacity(_)) => Some(End::new(
            TOO_BIG,
            format!("a message may have {MAX_MESSAGE} bytes"),
        )),
        Some(tungstenite::Error::Utf8(_)) => Some(End::new(UNSUPPORTED, "text that is not UTF-8")),
        Some(tungstenite::Error::Protocol(error)) => Some(End::new(1002, error.to_string())),
        _ => None,
    }
}

/// Parses a message. Returns `None` for stdin without data.
fn parse(mut message: Bytes) -> Result<Option<InputEvent>, End> {
    let wrong = |reason: String| End::new(POLICY, reason);
    if message.is_empty() {
        return Err(wrong(
            "an empty message; the first byte says what it is".to_owned(),
        ));
    }
    let channel = message.split_to(1)[0];
    let event = match channel {
        STDIN if message.is_empty() => return Ok(None),
        STDIN => InputEvent::Stdin(message),
        SIZE => {
            let asked: Terminal = body::json(&message).map_err(|problem| {
                wrong(format!("the size of the terminal: {}", problem.detail()))
            })?;
            let size = terminal_size("terminal", &asked);
            InputEvent::Size(size.map_err(|_| wrong("rows and columns are 1 to 1000".to_owned()))?)
        }
        SIGNAL => {
            let asked: Signal = body::json(&message)
                .map_err(|problem| wrong(format!("a signal: {}", problem.detail())))?;
            InputEvent::Signal(match asked.signal.to_ascii_uppercase().as_str() {
                "INT" => 2,
                "KILL" => 9,
                "TERM" => 15,
                _ => return Err(wrong("a signal is INT, TERM or KILL".to_owned())),
            })
        }
        CLOSE if *message == [STDIN] => InputEvent::Eof,
        CLOSE => return Err(wrong("only channel 0, stdin, can be closed".to_owned())),
        other => return Err(wrong(format!("nothing is sent on channel {other}"))),
    };
    Ok(Some(event))
}

/// Forwards the client's input to the program while it runs. Returns only when that is no longer
/// possible.
pub async fn forward_input(
    jobs: &Jobs,
    job: JobId,
    mut place: watch::Receiver<Option<(NodeId, u32)>>,
    mut received: mpsc::Receiver<InputEvent>,
) -> End {
    loop {
        let Some((node, attempt)) = *place.borrow_and_update() else {
            // `serve` holds the sender and drops this future first, so the channel is not closed
            // here.
            let _ = place.changed().await;
            continue;
        };
        let passed = async {
            let mut input = jobs.open_input(node, (job, attempt)).await?;
            loop {
                tokio::select! {
                    what = received.recv() => match what {
                        Some(what) => input.send(what).await?,
                        None => return std::future::pending().await,
                    },
                    over = input.closed() => {
                        over?;
                        return Ok(());
                    }
                }
            }
        };
        let passed: Result<(), ConnectionLost> = tokio::select! {
            passed = passed => passed,
            // Another attempt has replaced this one.
            _ = place.changed() => continue,
        };
        match passed {
            // The program has ended, so further input is discarded.
            Ok(()) => loop {
                tokio::select! {
                    _ = received.recv() => {}
                    _ = place.changed() => break,
                }
            },
            Err(lost) => {
                // If the node has died, the job soon changes its state, which tells the client
                // more.
                tokio::time::sleep(NEWS).await;
                return End::new(TRY_AGAIN, format!("{lost}; attach again"));
            }
        }
    }
}

/// Time to wait for a new state of the job after the connection to its node was lost. It is longer
/// than the detection of a dead node takes.
const NEWS: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::fuzz;

    fn parsed(bytes: &[u8]) -> Result<Option<InputEvent>, u16> {
        parse(Bytes::copy_from_slice(bytes)).map_err(|end| end.code)
    }

    #[test]
    fn parses_messages() {
        assert_eq!(
            parsed(b"\0ls\n"),
            Ok(Some(InputEvent::Stdin("ls\n".into())))
        );
        assert_eq!(parsed(b"\0"), Ok(None));
        assert_eq!(parsed(b"\xff\0"), Ok(Some(InputEvent::Eof)));
        assert_eq!(
            parsed(b"\x05{\"signal\":\"TERM\"}"),
            Ok(Some(InputEvent::Signal(15)))
        );
        assert_eq!(
            parsed(b"\x05{\"signal\":\"int\"}"),
            Ok(Some(InputEvent::Signal(2)))
        );
        assert_eq!(
            parsed(b"\x04{\"rows\":50,\"columns\":120}"),
            Ok(Some(InputEvent::Size(quorun_model::Terminal {
                rows: 50,
                columns: 120
            })))
        );
        for bad in [
            &b""[..],
            b"\x01out",
            b"\x03{}",
            b"\x06",
            b"\xff",
            b"\xff\x01",
            b"\xff\0\0",
            b"\x05{\"signal\":\"HUP\"}",
            b"\x05{\"signal\":9}",
            b"\x05{\"signal\":\"INT\",\"pid\":1}",
            b"\x05INT",
            b"\x04{\"rows\":0,\"columns\":1}",
            b"\x04{\"rows\":1,\"columns\":1001}",
            b"\x04{\"rows\":-1,\"columns\":1}",
            b"\x04{\"rows\":1}",
        ] {
            assert_eq!(parsed(bad), Err(POLICY), "{bad:?}");
        }
    }

    /// Contents of a message after its first byte.
    fn rests() -> impl Strategy<Value = Vec<u8>> {
        prop_oneof![
            any::<Vec<u8>>(),
            "[{}\":a-zA-Z0-9,]{0,60}".prop_map(String::into_bytes),
            fuzz::bodies(&json!({ "rows": 24, "columns": 80 }), fuzz::NAMES),
            fuzz::bodies(&json!({ "signal": "INT" }), fuzz::NAMES),
        ]
    }

    proptest! {
        #[test]
        fn any_message_is_parsed_or_rejected(
            channel in prop_oneof![any::<u8>(), Just(SIZE), Just(SIGNAL), Just(CLOSE)],
            rest in rests(),
        ) {
            let mut message = vec![channel];
            message.extend(&rest);
            match parse(message.into()) {
                Ok(event) => prop_assert!(matches!(channel, STDIN | SIZE | SIGNAL | CLOSE), "{event:?}"),
                Err(end) => prop_assert!(end.code == POLICY && end.reason.len() <= 120),
            }
        }
    }
}
