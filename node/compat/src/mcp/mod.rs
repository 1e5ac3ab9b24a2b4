//! `POST /mcp`: tools for language models, by the Model Context Protocol over HTTP.
//!
//! Requests of the revision 2026-07-28 stand alone. Those of earlier revisions begin with a handshake,
//! which leaves no state here either, so every node answers every request.

mod files;
mod processes;
mod request;
mod results;
mod states;
mod timeouts;
mod tools;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream;
use http::{HeaderMap, StatusCode, header};
use quorun_api::mcp::{MAX_BATCH, MODERN, is_notification};
use quorun_engine::admission::Permit;
use quorun_engine::jobs::Error as JobError;
use quorun_http::access::Caller;
use quorun_http::error::ApiError;
use quorun_http::render::json::Json;
use quorun_http::render::values;
use quorun_http::request::idempotency;
use quorun_http::v1::sessions::SessionClient;
use quorun_model::{IdempotencyKey, JobId, JobState};
use request::{Fault, LEGACY, Request, TASKS};
use serde_json::{Map, Value, json};
use tools::{Call, Services, Tool};

/// Time for which clients may keep lists, in milliseconds.
const TTL_MS: u64 = 60_000;
/// Interval between two reports of progress.
const PROGRESS: Duration = Duration::from_secs(1);
/// Time after which a call becomes a task, if the client knows tasks.
const TASK_AFTER: Duration = Duration::from_secs(5);

const INSTRUCTIONS: &str = "Runs code in isolated sandboxes. Use run_code for a program that stands alone, and a session for several steps that share files, variables and processes.";

/// Handles a message.
pub async fn serve(
    State(services): State<Services>,
    client: SessionClient,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let waits = client.requester.waiting_slot()?;
    let bytes = client.read_bytes(&headers, body, 0).await?;
    let Ok(message) = serde_json::from_slice::<Value>(&bytes) else {
        let fault = Fault::new(StatusCode::BAD_REQUEST, -32700, "the body is not JSON");
        return Ok(fault.answer(&Value::Null));
    };
    drop(bytes);
    if let Value::Array(messages) = message {
        let answers = batch(&services, &client, &headers, messages).await;
        return Ok(answers.unwrap_or_else(|fault| fault.answer(&Value::Null)));
    }
    if is_notification(&message) {
        return Ok(StatusCode::ACCEPTED.into_response());
    }
    let id = message["id"].clone();
    let request = match Request::new(&message, &headers) {
        Ok(request) => request,
        Err(fault) => return Ok(fault.answer(&id)),
    };
    let (mut key, mut token) = (None, None);
    if request.method == "tools/call" {
        key = idempotency::idempotency(&headers, || message["params"].clone())?;
        token = message["params"]["_meta"].get("progressToken").cloned();
    }
    drop(message);
    let result = match begin(services.clone(), client, request, key) {
        Ok(result) => match token {
            Some(token) => return Ok(with_progress(result, id, token, waits)),
            None => result.await,
        },
        Err(fault) => Err(fault),
    };
    Ok(match result {
        Ok(result) => Json(response(&id, &result)).into_response(),
        Err(fault) => fault.answer(&id),
    })
}

/// Result of a request that is under way.
type Pending = BoxFuture<'static, Result<Value, Fault>>;

fn begin(
    services: Services,
    client: SessionClient,
    request: Request,
    key: Option<IdempotencyKey>,
) -> Result<Pending, Fault> {
    if request.method == "tools/call" {
        return call(services, client, request, key);
    }
    Ok(Box::pin(async move {
        let result = answer(&services, &client.requester.caller, &request).await?;
        Ok(request.complete(result))
    }))
}

/// Handles the messages of a batch one after the other. Only the oldest revision has batches.
async fn batch(
    services: &Services,
    client: &SessionClient,
    headers: &HeaderMap,
    messages: Vec<Value>,
) -> Result<Response, Fault> {
    let invalid = |text: String| Err(Fault::new(StatusCode::BAD_REQUEST, -32600, text));
    let [.., oldest] = LEGACY;
    if headers
        .get("mcp-protocol-version")
        .is_some_and(|named| named != oldest)
    {
        return invalid(format!("only the revision {oldest} has batches"));
    }
    if !(1..=MAX_BATCH).contains(&messages.len()) {
        return invalid(format!("a batch should have 1 to {MAX_BATCH} messages"));
    }
    if headers.contains_key("idempotency-key") {
        return invalid("a batch cannot have an Idempotency-Key; send each call alone".to_owned());
    }
    let mut answers = Vec::new();
    for message in messages.iter().filter(|message| !is_notification(message)) {
        let result = async {
            begin(
                services.clone(),
                client.clone(),
                Request::new(message, headers)?,
                None,
            )?
            .await
        };
        answers.push(match result.await {
            Ok(result) => response(&message["id"], &result),
            Err(fault) => fault.into_message(&message["id"]),
        });
    }
    if answers.is_empty() {
        return Ok(StatusCode::ACCEPTED.into_response());
    }
    Ok(Json(answers).into_response())
}

fn response(id: &Value, result: &Value) -> Value {
    json!({ "jsonrpc": "2.0", "id": id, "result": result })
}

fn server_info() -> Value {
    json!({ "name": "quorun", "title": "Quorun", "version": env!("CARGO_PKG_VERSION") })
}

/// Returns the result of a request that calls no tool.
async fn answer(services: &Services, caller: &Caller, request: &Request) -> Result<Value, Fault> {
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
            let mut list = json!({ "tools": tools::list(services) });
            if modern {
                list["ttlMs"] = TTL_MS.into();
                list["cacheScope"] = "public".into();
            }
            Ok(list)
        }
        ("tasks/get" | "tasks/cancel" | "tasks/update", true) => {
            if !request.knows_tasks() {
                return Err(Fault::needs_tasks());
            }
            let id = params.get("taskId").and_then(Value::as_str);
            let id: JobId = id.and_then(|id| id.parse().ok()).ok_or_else(unknown_task)?;
            let details = services.jobs.get(id, false).await.map_err(task_fault)?;
            if !caller.sees(&details.job) {
                return Err(unknown_task());
            }
            match request.method.as_str() {
                "tasks/get" => Ok(task(&details, services.maxima())),
                "tasks/cancel" => match services.jobs.cancel(id).await {
                    Ok(_) | Err(JobError::AlreadyFinished(_)) => Ok(json!({})),
                    Err(error) => Err(task_fault(error)),
                },
                _ => Ok(json!({})),
            }
        }
        (method, modern) => {
            // In the older revisions, 404 means that the client's session has ended.
            let status = if modern {
                StatusCode::NOT_FOUND
            } else {
                StatusCode::OK
            };
            Err(Fault::new(
                status,
                -32601,
                format!("unknown method {method}"),
            ))
        }
    }
}

fn unknown_task() -> Fault {
    Fault::parameters("there is no such task")
}

/// Returns the error for a task that could not be read or cancelled.
fn task_fault(error: JobError) -> Fault {
    if matches!(error, JobError::NotFound(_)) {
        return unknown_task();
    }
    let problem = ApiError::from(error);
    Fault::new(problem.status(), -32603, problem.detail())
}

/// Returns a job as a task.
fn task(details: &quorun_engine::jobs::Details, maxima: &quorun_model::Limits) -> Value {
    let job = &details.job;
    let mut task = json!({
        "taskId": job.id.to_string(),
        "status": "working",
        "createdAt": values::time(job.submitted_ms),
        "lastUpdatedAt": values::time(job.finished_ms.or(job.started_ms).unwrap_or(job.submitted_ms)),
        "ttlMs": job.retention_ms,
        "pollIntervalMs": 500,
    });
    if let Some(resource) = &details.awaited {
        task["statusMessage"] = format!("it waits for {resource}").into();
    }
    if job.state == JobState::Finished {
        let cancelled = job.outcome.as_ref().map(|outcome| outcome.verdict)
            == Some(quorun_model::Verdict::Cancelled);
        task["status"] = if cancelled { "cancelled" } else { "completed" }.into();
        if !cancelled {
            let note = timeouts::note_of_job(details, None, maxima);
            task["result"] = results::of_job(details, note);
        }
    }
    task
}

/// Cancels the job of a call whose client has left.
struct Guard {
    services: Services,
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
            let services = self.services.clone();
            tokio::spawn(async move { services.jobs.cancel(job).await.map(drop) });
        }
    }
}

/// Calls a tool. With an idempotency key, the client can repeat the call at another node.
fn call(
    services: Services,
    client: SessionClient,
    mut request: Request,
    key: Option<IdempotencyKey>,
) -> Result<Pending, Fault> {
    let name = request
        .params
        .get("name")
        .and_then(Value::as_str)
        .unwrap_or_default();
    let tool =
        Tool::named(name).ok_or_else(|| Fault::parameters(format!("unknown tool {name}")))?;
    let arguments = match request.params.remove("arguments") {
        None | Some(Value::Null) => Map::new(),
        Some(Value::Object(arguments)) => arguments,
        Some(_) => return Err(Fault::parameters("arguments should be an object")),
    };
    let started = Arc::<Mutex<Option<JobId>>>::default();
    // Only in this revision does a closed connection mean that the call is to end.
    let guard = request.modern.then(|| Guard {
        services: services.clone(),
        job: Arc::clone(&started),
    });
    let call = Call {
        services: services.clone(),
        client,
        key,
        started: Arc::clone(&started),
        until: request.knows_tasks().then(|| Instant::now() + TASK_AFTER),
    };
    Ok(Box::pin(async move {
        let result = tokio::select! {
            biased;
            () = services.shutdown.begun() => None,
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
        Ok(match result {
            tools::Answer::Result(result) => request.complete(result),
            tools::Answer::Task(details) => {
                let mut task = task(&details, services.maxima());
                task["resultType"] = "task".into();
                task
            }
        })
    }))
}

/// Returns a stream of events with the progress of a call, and then its answer.
fn with_progress(called: Pending, id: Value, token: Value, waits: Permit) -> Response {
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
                        Err(fault) => fault.into_message(&id),
                        Ok(result) => response(&id, &result),
                    };
                    return Some((Ok::<_, !>(event(&answered)), None));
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
    (headers, Body::from_stream(events)).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_leader_is_not_an_unknown_task() {
        let fault = task_fault(JobError::NoLeader);
        assert_eq!(fault.status, StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(fault.into_message(&Value::Null)["error"]["code"], -32603);
    }
}
