//! The stream of a process: its start, its output and its end.

use axum::body::Body;
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::StatusCode;
use quorun_engine::jobs::Details;
use quorun_model::Verdict;
use quorun_sandbox::Stream as Std;
use quorun_sessions::Sessions;
use serde_json::{Value, json};

use super::connect;
use super::output::{Event, Followed, GONE, QUIET, note};
use crate::ended::Ended;
use crate::losses;

pub const SIGKILL: i32 = 9;

/// Answers with what a command prints. It goes on if the client leaves.
pub fn stream(sessions: Sessions, followed: Followed, pid: i32, is_terminal: bool) -> Response {
    let frames = stream::unfold(Some((followed, sessions)), move |state| async move {
        let (mut followed, sessions) = state?;
        let failed = |why: &str| {
            Some((
                connect::end(Some((StatusCode::SERVICE_UNAVAILABLE, why))),
                None,
            ))
        };
        let frame = match followed.next(QUIET).await {
            Event::Output(stream, bytes) => data(stream, &bytes, is_terminal),
            Event::Quiet => event(&json!({ "keepalive": {} })),
            Event::Lost(why) => return failed(&why),
            Event::Gone => return failed(GONE),
            Event::Ended(details) => {
                let notes = notes(&sessions, &details).await;
                let notes = notes
                    .iter()
                    .map(|text| data(Std::Stderr, note(text).as_bytes(), is_terminal));
                return Some((
                    Vec::from_iter(notes.chain([end(&details)])).concat().into(),
                    None,
                ));
            }
        };
        Some((frame, Some((followed, sessions))))
    });
    let begun = event(&json!({ "start": { "pid": pid } }));
    let frames = stream::iter([begun]).chain(frames).map(Ok::<_, !>);
    connect::stream(Body::from_stream(frames))
}

fn event(event: &Value) -> Bytes {
    connect::message(&json!({ "event": event }))
}

fn data(stream: Std, bytes: &[u8], is_terminal: bool) -> Bytes {
    let name = match stream {
        _ if is_terminal => "pty",
        Std::Stdout => "stdout",
        Std::Stderr => "stderr",
    };
    event(&json!({ "data": { name: BASE64.encode(bytes) } }))
}

/// Returns what a command has lost.
async fn notes(sessions: &Sessions, details: &Details) -> Vec<String> {
    match sessions.report(details).await {
        Ok(report) => losses::of(&report, details),
        Err(error) => vec![format!(
            "it is not known whether the files were saved: {error}"
        )],
    }
}

/// Returns the last frames of a command.
fn end(details: &Details) -> Bytes {
    let Some(ended) = Ended::of(details) else {
        return connect::end(None);
    };
    let message = ended.outcome.message.as_deref();
    if ended.verdict == Verdict::TimeLimit {
        let text = format!(
            "the command was ended with the processes that it has started: {}; for a server, pass timeout=0 (timeoutMs: 0 in JavaScript)",
            message.unwrap_or("time limit")
        );
        return connect::end(Some((StatusCode::GATEWAY_TIMEOUT, &text)));
    }
    if ended.verdict == Verdict::InternalError {
        let text = message.unwrap_or_default();
        return connect::end(Some((StatusCode::INTERNAL_SERVER_ERROR, text)));
    }
    let code = ended.exit_code();
    let (number, status) = match (code, ended.outcome.signal) {
        (Some(code), _) => (code, format!("exit status {code}")),
        (None, None | Some(SIGKILL)) => (-1, "signal: killed".to_owned()),
        // Clients have no other field for the signal, so this is the code that a shell reports.
        (None, Some(signal)) => (128 + signal, format!("signal: {signal}")),
    };
    let mut end = json!({ "exitCode": number, "exited": code.is_some(), "status": status });
    if code != Some(0) {
        end["error"] = message.unwrap_or(&status).into();
    }
    let last = event(&json!({ "end": end }));
    [last, connect::end(None)].concat().into()
}
