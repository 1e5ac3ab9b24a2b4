//! The `quorun mcp` command: the tools for language models, for clients that start a program and
//! talk to it over stdin and stdout.
//!
//! Each line is a message of the Model Context Protocol, which a node answers at `POST /mcp`. Every
//! request carries an idempotency key, so another node continues when one is lost.

use std::borrow::Cow;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use clap::Args;
use futures::future::LocalBoxFuture;
use http::{HeaderName, Method, header};
use http_body_util::BodyExt as _;
use quorun_api::mcp::{CAPABILITIES, MAX_BATCH, MODERN, VERSION, headers, is_notification};
use quorun_client::error::ErrorResponse;
use quorun_client::target::Target;
use quorun_client::{Client, IDEMPOTENCY_KEY, read};
use serde_json::{Value, json};
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};

use super::out;
use super::stream::Reader;

/// Maximum length of a line, in bytes. No cluster accepts this much.
const MAX_LINE: u64 = 256 << 20;
/// Number of requests that are answered at the same time. Others wait.
const AT_ONCE: usize = 64;
/// Number of nodes that may be lost while they answer a request.
const LOSSES: usize = 4;

/// Run a Model Context Protocol (MCP) server on stdin and stdout, for AI agents.
#[derive(Args, Debug)]
pub struct McpArgs {
    #[command(flatten)]
    target: Target,
}

/// Answers the messages on stdin until it is closed.
pub fn mcp(args: McpArgs) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        let client = args.target.client()?;
        let (sender, mut lines) = mpsc::channel(1);
        tokio::spawn(read_lines(
            BufReader::new(tokio::io::stdin()),
            MAX_LINE,
            sender,
        ));
        let mut calls = JoinSet::new();
        let mut under_way: Vec<(Value, AbortHandle)> = Vec::new();
        loop {
            let line = tokio::select! {
                line = lines.recv(), if calls.len() < AT_ONCE => line,
                Some(ended) = calls.join_next() => {
                    check(ended)?;
                    continue;
                }
            };
            let Some(line) = line else { break };
            match line.and_then(|line| message(&line)) {
                Err(fault) => write(&fault)?,
                Ok(Message::Nothing) => {}
                Ok(Message::Cancel(id)) => {
                    // The node ends a call whose connection is closed.
                    let cancelled = under_way.iter().filter(|(known, _)| *known == id);
                    cancelled.for_each(|(_, call)| call.abort());
                }
                Ok(Message::Request(request)) => {
                    under_way.retain(|(_, call)| !call.is_finished());
                    let id = request["id"].clone();
                    let client = client.clone();
                    let call = calls.spawn(async move { write(&answer(&client, request).await?) });
                    under_way.push((id, call));
                }
                Ok(Message::Batch(messages)) => {
                    calls.spawn(answer_batch(client.clone(), messages));
                }
            }
        }
        while let Some(ended) = calls.join_next().await {
            check(ended)?;
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Returns the error of a call whose answer could not be written.
fn check(ended: Result<anyhow::Result<()>, tokio::task::JoinError>) -> anyhow::Result<()> {
    match ended {
        Ok(written) => written,
        Err(error) if error.is_cancelled() => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn write(message: &Value) -> anyhow::Result<()> {
    out::write(format!("{message}\n").as_bytes())
}

/// Returns an answer that is an error.
fn fault(id: &Value, code: i32, message: &str) -> Value {
    json!({ "jsonrpc": "2.0", "id": id, "error": { "code": code, "message": message } })
}

/// Reads lines, and sends them on. In place of a line of `most` bytes or more, sends the answer to it.
async fn read_lines(
    mut input: impl AsyncBufRead + Unpin,
    most: u64,
    lines: mpsc::Sender<Result<Vec<u8>, Value>>,
) {
    loop {
        let mut line = Vec::new();
        let mut is_long = false;
        while let Ok(1..) = (&mut input).take(most).read_until(b'\n', &mut line).await
            && !line.ends_with(b"\n")
        {
            if line.len() as u64 >= most {
                is_long = true;
                line.clear();
            }
        }
        let line = match (is_long, line.is_empty()) {
            (true, _) => {
                let text = format!("the line is too long; {most} bytes are too many");
                Err(fault(&Value::Null, -32600, &text))
            }
            (false, true) => return,
            (false, false) => Ok(line),
        };
        if lines.send(line).await.is_err() {
            return;
        }
    }
}

/// What a line asks for.
#[derive(Debug, PartialEq)]
enum Message {
    Request(Value),
    /// Several messages, whose answers share a line.
    Batch(Vec<Value>),
    /// The end of the request with this id.
    Cancel(Value),
    /// An empty line, or a notification that no node needs.
    Nothing,
}

/// Reads a line. The error is the answer to it.
fn message(line: &[u8]) -> Result<Message, Value> {
    let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
    let line = line.trim_ascii();
    if line.is_empty() {
        return Ok(Message::Nothing);
    }
    let message: Value = serde_json::from_slice(line).map_err(|error| {
        fault(
            &Value::Null,
            -32700,
            &format!("the line is not JSON: {error}"),
        )
    })?;
    if let Value::Array(messages) = message {
        if !(1..=MAX_BATCH).contains(&messages.len()) {
            let text = format!("a batch should have 1 to {MAX_BATCH} messages");
            return Err(fault(&Value::Null, -32600, &text));
        }
        return Ok(Message::Batch(messages));
    }
    Ok(match message["method"].as_str() {
        Some("notifications/cancelled") => Message::Cancel(message["params"]["requestId"].clone()),
        _ if is_notification(&message) => Message::Nothing,
        _ => Message::Request(message),
    })
}

/// Answers the requests of a batch one after the other. They cannot be cancelled.
async fn answer_batch(client: Client, messages: Vec<Value>) -> anyhow::Result<()> {
    let mut answers = Vec::new();
    for message in messages
        .into_iter()
        .filter(|message| !is_notification(message))
    {
        answers.push(answer(&client, message).await?);
    }
    if answers.is_empty() {
        return Ok(());
    }
    write(&answers.into())
}

/// Returns the answer to a request. The error means that nobody reads its notifications.
async fn answer(client: &Client, mut request: Value) -> anyhow::Result<Value> {
    let is_older = modernize(&mut request).is_some();
    let key = uuid::Uuid::now_v7().to_string();
    let mut losses = 0;
    let mut answered = loop {
        let error = match ask(client, &request, &key).await {
            Ok(answered) => break answered,
            Err(error) if error.is::<out::ReaderGone>() => return Err(error),
            Err(error) => error,
        };
        if !error.is::<Lost>() || losses == LOSSES {
            break fault(&request["id"], -32603, &format!("{error:#}"));
        }
        losses += 1;
        client.next_node();
    };
    if let Some(result) = answered.get_mut("result").and_then(Value::as_object_mut)
        && is_older
    {
        result.remove("resultType");
    }
    Ok(answered)
}

/// Turns a call of an older revision into one of the current revision, because only that ends when
/// its connection is closed. Returns `None` for any other request.
fn modernize(request: &mut Value) -> Option<()> {
    if request["method"] != "tools/call" {
        return None;
    }
    let params = request.get_mut("params")?.as_object_mut()?;
    let meta = params.entry("_meta").or_insert_with(|| json!({}));
    let meta = meta.as_object_mut()?;
    if meta.contains_key(VERSION) {
        return None;
    }
    meta.insert(VERSION.to_owned(), MODERN.into());
    meta.insert(CAPABILITIES.to_owned(), json!({}));
    Some(())
}

/// The node was lost before it had answered.
#[derive(Debug, thiserror::Error)]
#[error("the connection to the node was lost before it answered")]
struct Lost;

/// Sends a request to a node. Writes its notifications, and returns its answer.
async fn ask(client: &Client, request: &Value, key: &str) -> anyhow::Result<Value> {
    let parts = headers(request).map(|(name, part)| (name, part.map(encoded)));
    let mut sent = vec![
        (header::ACCEPT, "application/json, text/event-stream"),
        (IDEMPOTENCY_KEY, key),
    ];
    sent.extend(
        parts
            .iter()
            .filter_map(|(name, part)| Some((HeaderName::from_static(name), part.as_deref()?))),
    );
    let sending = client.send_with(Method::POST, "/mcp", Some(request), &sent);
    let answer = sending.await?;
    let kind = answer.headers().get(header::CONTENT_TYPE);
    if kind.is_none_or(|kind| !kind.as_bytes().starts_with(b"text/event-stream")) {
        let (status, body) = read(answer).await?;
        ensure!(
            body.get("jsonrpc").is_some(),
            ErrorResponse::new(status, body)
        );
        return Ok(body);
    }
    let (mut body, mut reader) = (answer.into_body(), Reader::default());
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame.context(Lost)?.into_data() else {
            continue;
        };
        for event in reader.push(&data)? {
            if event.data.get("method").is_none() {
                return Ok(event.data);
            }
            write(&event.data)?;
        }
    }
    Err(Lost.into())
}

/// Encodes a value for a header, in base64 if it has characters that a header cannot have.
fn encoded(value: &str) -> Cow<'_, str> {
    let is_plain = value.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    if is_plain && value.trim() == value && !value.starts_with("=?base64?") {
        return value.into();
    }
    format!("=?base64?{}?=", BASE64.encode(value)).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn lines_are_read_to_their_end() {
        let input = b"short\n\r\n12345678\n123456789012345678901\n1234567\nend";
        let (sender, mut lines) = mpsc::channel(9);
        read_lines(&input[..], 8, sender).await;
        let mut read = Vec::new();
        while let Some(line) = lines.recv().await {
            read.push(line.map(|line| String::from_utf8(line).unwrap()).ok());
        }
        let expected = [
            Some("short\n"),
            Some("\r\n"),
            None,
            None,
            Some("1234567\n"),
            Some("end"),
        ];
        assert_eq!(read, expected.map(|line| line.map(ToOwned::to_owned)));
    }

    #[test]
    fn bad_lines_have_answers() {
        let ping = json!({ "jsonrpc": "2.0", "id": 1, "method": "ping" });
        let read =
            |line: &str| message(line.as_bytes()).map_err(|fault| fault["error"]["code"].clone());
        for line in [
            format!("{ping}"),
            format!("{ping}\r\n"),
            format!("\u{feff} {ping}\n"),
        ] {
            assert_eq!(read(&line), Ok(Message::Request(ping.clone())), "{line}");
        }
        for line in [
            "",
            "\r\n",
            r#"{"jsonrpc":"2.0","method":"notifications/initialized"}"#,
        ] {
            assert_eq!(read(line), Ok(Message::Nothing), "{line}");
        }
        let cancelled =
            r#"{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":"a"}}"#;
        assert_eq!(read(cancelled), Ok(Message::Cancel("a".into())));
        assert_eq!(read("{\"id\":1"), Err((-32700).into()));
        assert_eq!(read("\u{0}"), Err((-32700).into()));
        assert_eq!(read("[]"), Err((-32600).into()));
        assert_eq!(read(&format!("[{ping}]")), Ok(Message::Batch(vec![ping])));
    }

    #[test]
    fn calls_of_older_revisions_can_be_cancelled() {
        let call = |params: Value| {
            let mut call = json!({ "id": 1, "method": "tools/call", "params": params });
            let is_changed = modernize(&mut call).is_some();
            (is_changed, call["params"]["_meta"].clone())
        };
        let meta = json!({ VERSION: MODERN, CAPABILITIES: {} });
        assert_eq!(call(json!({ "name": "x" })), (true, meta.clone()));
        let token = json!({ VERSION: MODERN, CAPABILITIES: {}, "progressToken": 1 });
        assert_eq!(
            call(json!({ "_meta": { "progressToken": 1 } })),
            (true, token)
        );
        assert_eq!(call(json!({ "_meta": meta })), (false, meta));
        for other in [json!([]), json!(null)] {
            assert!(!call(other).0);
        }
    }

    #[test]
    fn headers_have_any_text() {
        assert_eq!(encoded("run_code"), "run_code");
        assert_eq!(encoded("ä\n"), "=?base64?w6QK?=");
        assert_eq!(encoded(" a"), "=?base64?IGE=?=");
        assert_eq!(
            encoded("=?base64?YQ==?="),
            "=?base64?PT9iYXNlNjQ/WVE9PT89?="
        );
    }
}
