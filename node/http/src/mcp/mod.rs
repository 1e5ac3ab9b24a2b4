//! `POST /mcp`: tools for language models, by the Model Context Protocol over HTTP.
//!
//! Requests of the revision 2026-07-28 stand alone. Those of earlier revisions begin with a handshake,
//! which leaves no state here either, so every node answers every request.

mod tools;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream;
use http::{HeaderMap, StatusCode, header};
use quorun_api::mcp::{CAPABILITIES, MODERN, VERSION};
use quorun_engine::admission::Permit;
use quorun_ledger::{IdempotencyKey, JobId, JobState};
use serde_json::{Map, Value, json};

use super::app::App;
use super::json::Json;
use super::problem::Problem;
use super::{admission, body, idempotency, values};
use crate::access::Caller;
use crate::guest::Guest;
use tools::{Call, Tool};

/// Revisions with a handshake, the newest first.
const LEGACY: [&str; 3] = ["2025-11-25", "2025-06-18", "2025-03-26"];
/// Extension for calls that go on as tasks.
const TASKS: &str = "io.modelcontextprotocol/tasks";

/// Time for which clients may keep lists, in milliseconds.
const TTL_MS: u64 = 60_000;
/// Interval between two reports of progress.
const PROGRESS: Duration = Duration::from_secs(1);
/// Time after which a call becomes a task, if the client knows tasks.
const TASK_AFTER: Duration = Duration::from_secs(5);

const INSTRUCTIONS: &str = "Runs code in isolated sandboxes without network. Use run_code for a program that stands alone, and a session for several steps that share files and variables.";

/// Error of the protocol.
#[derive(Debug)]
struct Fault {
    status: StatusCode,
    code: i64,
    message: String,
    data: Option<Value>,
}

impl Fault {
    fn new(status: StatusCode, code: i64, message: impl Into<String>) -> Self {
        Self {
            status,
            code,
            message: message.into(),
            data: None,
        }
    }

    /// Error for parameters of the wrong form.
    fn parameters(message: impl Into<String>) -> Self {
        Self::new(StatusCode::OK, -32602, message)
    }

    fn into_message(self, id: &Value) -> Value {
        let mut error = json!({ "code": self.code, "message": self.message });
        if let Some(data) = self.data {
            error["data"] = data;
        }
        json!({ "jsonrpc": "2.0", "id": id, "error": error })
    }

    fn answer(self, id: &Value) -> Response {
        (self.status, Json(self.into_message(id))).into_response()
    }
}

/// A request whose form is valid.
#[derive(Debug)]
struct Request {
    method: String,
    params: Map<String, Value>,
    /// True for the revision whose requests stand alone.
    modern: bool,
}

impl Request {
    /// Validates a message and its headers.
    fn new(message: &Value, headers: &HeaderMap) -> Result<Self, Fault> {
        let bad = |code, text: String| Fault::new(StatusCode::BAD_REQUEST, code, text);
        let method = message.get("method").and_then(Value::as_str);
        let method = method.filter(|_| message["jsonrpc"] == "2.0");
        let method = method.ok_or_else(|| bad(-32600, "not a JSON-RPC request".to_owned()))?;
        let params = message.get("params").and_then(Value::as_object);
        let params = params.cloned().unwrap_or_default();
        let meta = params.get("_meta").and_then(Value::as_object);
        let version = meta
            .and_then(|meta| meta.get(VERSION))
            .and_then(Value::as_str);
        let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let named = header("mcp-protocol-version");
        let request = |modern| Self {
            method: method.to_owned(),
            params: params.clone(),
            modern,
        };
        let Some(version) = version else {
            return match named {
                Some(named) if !LEGACY.contains(&named) && method != "initialize" => {
                    Err(unsupported(named))
                }
                _ => Ok(request(false)),
            };
        };
        if version != MODERN {
            return Err(unsupported(version));
        }
        if !meta.is_some_and(|meta| meta.contains_key(CAPABILITIES)) {
            return Err(bad(-32602, format!("_meta has no {CAPABILITIES}")));
        }
        for (name, expected) in quorun_api::mcp::headers(message) {
            let given = header(name).map(decoded);
            if expected.is_some() && given.as_deref() != expected {
                let text = format!("the header {name} differs from the body, or is missing");
                return Err(bad(-32020, text));
            }
        }
        Ok(request(true))
    }

    /// Returns whether the client knows tasks.
    fn knows_tasks(&self) -> bool {
        let extensions = &self
            .params
            .get("_meta")
            .map(|meta| &meta[CAPABILITIES]["extensions"]);
        self.modern && extensions.is_some_and(|extensions| extensions.get(TASKS).is_some())
    }

    /// Adds what results of the current revision have.
    fn complete(&self, mut result: Value) -> Value {
        if self.modern {
            result["resultType"] = "complete".into();
        }
        result
    }
}

fn unsupported(version: &str) -> Fault {
    let mut fault = Fault::new(
        StatusCode::BAD_REQUEST,
        -32022,
        "unsupported protocol version",
    );
    fault.data = Some(json!({ "supported": [MODERN], "requested": version }));
    fault
}

/// Decodes a header, whose value may be in base64.
fn decoded(value: &str) -> String {
    let encoded = value
        .strip_prefix("=?base64?")
        .and_then(|rest| rest.strip_suffix("?="));
    let bytes = encoded.and_then(|text| BASE64.decode(text).ok());
    let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
    text.unwrap_or_else(|| value.to_owned())
}

/// Handles a message.
pub async fn serve(guest: Guest, headers: HeaderMap, body: Body) -> Result<Response, Problem> {
    let app = &guest.app;
    let waits = admission::waiting_slot(app, guest.client)?;
    let bytes = body::whole(&headers, body, app.options.ceilings.largest_json()).await?;
    let Ok(message) = serde_json::from_slice::<Value>(&bytes) else {
        let fault = Fault::new(StatusCode::BAD_REQUEST, -32700, "the body is not JSON");
        return Ok(fault.answer(&Value::Null));
    };
    drop(bytes);
    let id = message.get("id").cloned();
    if id.is_none() && message.get("method").is_some() {
        return Ok(StatusCode::ACCEPTED.into_response());
    }
    let id = id.unwrap_or_default();
    let request = match Request::new(&message, &headers) {
        Ok(request) => request,
        Err(fault) => return Ok(fault.answer(&id)),
    };
    let answered = if request.method == "tools/call" {
        let key = idempotency::idempotency(&headers, || message["params"].clone())?;
        call(guest, request, (id.clone(), key), waits).await
    } else {
        let result = answer(app, &guest.caller, &request).await;
        result.map(|result| Json(response(&id, &request.complete(result))).into_response())
    };
    Ok(answered.unwrap_or_else(|fault| fault.answer(&id)))
}

fn response(id: &Value, result: &Value) -> Value {
    json!({ "jsonrpc": "2.0", "id": id, "result": result })
}

fn server_info() -> Value {
    json!({ "name": "quorun", "title": "Quorun", "version": env!("CARGO_PKG_VERSION") })
}

/// Returns the result of a request that calls no tool.
async fn answer(app: &App, caller: &Caller, request: &Request) -> Result<Value, Fault> {
    let params = &request.params;
    match (request.method.as_str(), request.modern) {
        ("initialize", false) => {
            let asked = params.get("protocolVersion").and_then(Value::as_str);
            let known = asked.filter(|asked| LEGACY.contains(asked));
            Ok(json!({
                "protocolVersion": known.unwrap_or(LEGACY[0]),
                "capabilities": { "tools": {} },
                "serverInfo": server_info(),
                "instructions": INSTRUCTIONS,
            }))
        }
        ("ping", false) => Ok(json!({})),
        ("server/discover", true) => Ok(json!({
            "supportedVersions": [MODERN],
            "capabilities": { "tools": {}, "extensions": { TASKS: {} } },
            "instructions": INSTRUCTIONS,
            "_meta": { "io.modelcontextprotocol/serverInfo": server_info() },
            "ttlMs": TTL_MS,
            "cacheScope": "public",
        })),
        ("tools/list", modern) => {
            let mut list = json!({ "tools": tools::list(app) });
            if modern {
                list["ttlMs"] = TTL_MS.into();
                list["cacheScope"] = "public".into();
            }
            Ok(list)
        }
        ("tasks/get" | "tasks/cancel" | "tasks/update", true) => {
            let id = params
                .get("taskId")
                .and_then(Value::as_str)
                .unwrap_or_default();
            let unknown = || Fault::parameters("there is no such task");
            let id: JobId = id.parse().map_err(|_| unknown())?;
            let details = app.jobs.get(id, false).await.map_err(|_| unknown())?;
            if !caller.sees(&details.job) {
                return Err(unknown());
            }
            match request.method.as_str() {
                "tasks/get" => Ok(task(&details)),
                "tasks/cancel" => {
                    // A task that has ended cannot be cancelled, which is no error.
                    let _ = app.jobs.cancel(id).await;
                    Ok(json!({}))
                }
                _ => Ok(json!({})),
            }
        }
        (method, _) => {
            let text = format!("unknown method {method}");
            Err(Fault::new(StatusCode::NOT_FOUND, -32601, text))
        }
    }
}

/// Returns a job as a task.
fn task(details: &quorun_engine::jobs::Details) -> Value {
    let job = &details.job;
    let mut task = json!({
        "taskId": job.id.to_string(),
        "status": "working",
        "createdAt": values::time(job.submitted_ms),
        "lastUpdatedAt": values::time(job.finished_ms.or(job.started_ms).unwrap_or(job.submitted_ms)),
        "ttlMs": job.retention_ms,
        "pollIntervalMs": 500,
    });
    if job.state == JobState::Finished {
        let cancelled = job.outcome.as_ref().map(|outcome| outcome.verdict)
            == Some(quorun_ledger::Verdict::Cancelled);
        task["status"] = if cancelled { "cancelled" } else { "completed" }.into();
        if !cancelled {
            task["result"] = tools::of_job(details);
        }
    }
    task
}

/// Cancels the job of a call whose client has left.
struct Guard {
    app: App,
    job: Arc<Mutex<Option<JobId>>>,
}

impl Drop for Guard {
    fn drop(&mut self) {
        let job = self
            .job
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        if let Some(job) = job {
            let app = self.app.clone();
            tokio::spawn(async move { app.jobs.cancel(job).await.map(drop) });
        }
    }
}

/// Calls a tool. With an idempotency key, the client can repeat the call at another node.
async fn call(
    guest: Guest,
    request: Request,
    (id, key): (Value, Option<IdempotencyKey>),
    waits: Permit,
) -> Result<Response, Fault> {
    let name = request
        .params
        .get("name")
        .and_then(Value::as_str)
        .unwrap_or_default();
    let tool =
        Tool::named(name).ok_or_else(|| Fault::parameters(format!("unknown tool {name}")))?;
    let arguments = request
        .params
        .get("arguments")
        .cloned()
        .unwrap_or_else(|| json!({}));
    let started = Arc::<Mutex<Option<JobId>>>::default();
    // Only in this revision does a closed connection mean that the call is to end.
    let guard = request.modern.then(|| Guard {
        app: guest.app.clone(),
        job: Arc::clone(&started),
    });
    let app = guest.app.clone();
    let call = Call {
        guest,
        key,
        started: Arc::clone(&started),
        until: request.knows_tasks().then(|| Instant::now() + TASK_AFTER),
    };
    let token = request
        .params
        .get("_meta")
        .and_then(|meta| meta.get("progressToken"))
        .cloned();
    let call_id = id.clone();
    let called: BoxFuture<'static, Result<Value, Fault>> = Box::pin(async move {
        let result = tokio::select! {
            biased;
            () = app.closing.cancelled() => None,
            result = call.run(tool, arguments) => Some(result),
        };
        // What has ended, or goes on without this node, is not cancelled.
        started
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        drop(guard);
        let result = result.ok_or_else(|| {
            let text = "the node is shutting down; repeat the call";
            Fault::new(StatusCode::SERVICE_UNAVAILABLE, -32603, text)
        })?;
        let result = match result.map_err(Fault::parameters)? {
            tools::Answer::Result(result) => request.complete(result),
            tools::Answer::Task(details) => {
                let mut task = task(&details);
                task["resultType"] = "task".into();
                task
            }
        };
        Ok(response(&call_id, &result))
    });
    let Some(token) = token else {
        let answered = called.await?;
        drop(waits);
        return Ok(Json(answered).into_response());
    };
    let event = |message: &Value| Bytes::from(format!("event: message\ndata: {message}\n\n"));
    let events = stream::unfold(Some((called, 0_u64, waits)), move |state| {
        let (token, id) = (token.clone(), id.clone());
        async move {
            let (mut called, seconds, waits) = state?;
            let text = tokio::select! {
                answered = &mut called => {
                    let answered = match answered {
                        // Without an answer, the client asks another node.
                        Err(fault) if fault.status == StatusCode::SERVICE_UNAVAILABLE => return None,
                        answered => answered.unwrap_or_else(|fault| fault.into_message(&id)),
                    };
                    return Some((Ok::<_, std::convert::Infallible>(event(&answered)), None));
                }
                () = tokio::time::sleep(PROGRESS) => json!({
                    "jsonrpc": "2.0", "method": "notifications/progress",
                    "params": { "progressToken": token, "progress": seconds + 1, "message": format!("running for {} s", seconds + 1) },
                }),
            };
            Some((Ok(event(&text)), Some((called, seconds + 1, waits))))
        }
    });
    let headers = [
        (header::CONTENT_TYPE, "text/event-stream"),
        (header::CACHE_CONTROL, "no-cache"),
        (http::HeaderName::from_static("x-accel-buffering"), "no"),
    ];
    Ok((headers, Body::from_stream(events)).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        let pairs = pairs
            .iter()
            .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        pairs
            .collect::<Vec<(http::HeaderName, http::HeaderValue)>>()
            .into_iter()
            .collect()
    }

    #[test]
    fn headers_agree_with_body() {
        let message = |version: &str| {
            json!({
                "jsonrpc": "2.0", "id": 1, "method": "tools/call",
                "params": { "name": "run_code", "_meta": { VERSION: version, CAPABILITIES: { "extensions": { TASKS: {} } } } },
            })
        };
        let code = |message: &Value, pairs: &[(&'static str, &str)]| {
            Request::new(message, &headers(pairs))
                .map(|request| request.knows_tasks())
                .map_err(|fault| fault.code)
        };
        let version = ("mcp-protocol-version", MODERN);
        let (method, name) = (("mcp-method", "tools/call"), ("mcp-name", "run_code"));
        assert_eq!(code(&message(MODERN), &[version, method, name]), Ok(true));
        let encoded = ("mcp-name", "=?base64?cnVuX2NvZGU=?=");
        assert_eq!(
            code(&message(MODERN), &[version, method, encoded]),
            Ok(true)
        );
        assert_eq!(code(&message(MODERN), &[version, method]), Err(-32020));
        assert_eq!(
            code(&message(MODERN), &[version, name, ("mcp-method", "ping")]),
            Err(-32020)
        );
        assert_eq!(
            code(&message("2027-01-01"), &[version, method, name]),
            Err(-32022)
        );
        let legacy = json!({ "jsonrpc": "2.0", "id": 1, "method": "ping" });
        assert_eq!(code(&legacy, &[]), Ok(false));
        assert_eq!(
            code(&legacy, &[("mcp-protocol-version", "2025-06-18")]),
            Ok(false)
        );
        assert_eq!(code(&legacy, &[("mcp-protocol-version", "1")]), Err(-32022));
        assert_eq!(code(&json!({ "method": "ping" }), &[]), Err(-32600));
        assert_eq!(code(&json!([]), &[]), Err(-32600));
    }
}
