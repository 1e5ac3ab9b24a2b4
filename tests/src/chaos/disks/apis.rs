//! Commands through E2B's API and MCP, as their clients send them: once, and without a key.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use reqwest::Method;
use serde_json::{Value, json};

use crate::chaos::caller::Caller;
use crate::client::Client;

/// Time after which a client stops waiting. The outcome is then unknown.
const TIMEOUT: Duration = Duration::from_secs(30);

/// What a client has learned of its command.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Reply {
    /// False after a failure, and if the outcome is unknown.
    pub(super) has_succeeded: bool,
    /// What the node has said beside the output.
    pub(super) notes: String,
}

pub(super) async fn e2b(caller: Caller<'_>, id: &str, command: &str) -> Reply {
    let message = json!({ "process": { "cmd": "/bin/bash", "args": ["-c", command] } }).to_string();
    let size = u32::try_from(message.len()).unwrap_or(u32::MAX);
    let client = caller.any_node().1.patience(TIMEOUT);
    let request = client
        .request(Method::POST, "/e2b/process.Process/Start")
        .header("E2b-Sandbox-Id", id)
        .header("Content-Type", "application/connect+json")
        .body([&[0][..], &size.to_be_bytes(), message.as_bytes()].concat());
    let answer = Client::try_send(request).await.ok();
    let answer = answer.filter(|answer| answer.status == 200);
    answer
        .map(|answer| read_frames(&answer.body))
        .unwrap_or_default()
}

/// Reads a stream of the Connect protocol. Each frame has a byte of flags, its size, and JSON.
fn read_frames(mut stream: &[u8]) -> Reply {
    let mut reply = Reply::default();
    while let Some(([_, size @ ..], rest)) = stream.split_first_chunk::<5>()
        && let Some((frame, rest)) = rest.split_at_checked(u32::from_be_bytes(*size) as usize)
    {
        stream = rest;
        let frame: Value = serde_json::from_slice(frame).unwrap_or_default();
        let event = &frame["event"];
        let stderr = BASE64.decode(event["data"]["stderr"].as_str().unwrap_or_default());
        reply.notes += &String::from_utf8_lossy(&stderr.unwrap_or_default());
        reply.has_succeeded |= event["end"]["exitCode"] == 0;
        reply.has_succeeded &= frame["error"].is_null();
    }
    reply
}

pub(super) async fn mcp(caller: Caller<'_>, id: &str, command: &str) -> Reply {
    let arguments = json!({ "session_id": id, "command": command, "timeout_ms": 60_000 });
    let params = json!({ "name": "run_command", "arguments": arguments });
    let call = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params });
    let client = caller.any_node().1.patience(TIMEOUT);
    let Ok(answer) = Client::try_send(client.request(Method::POST, "/mcp").json(&call)).await
    else {
        return Reply::default();
    };
    let result = &answer.json()["result"];
    let notes = result["structuredContent"]["notes"].as_array();
    Reply {
        has_succeeded: result["isError"] == false,
        notes: notes
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .collect(),
    }
}
