//! The API of SandboxFusion: `/run_code`, `/run_jupyter` and `/v1/ping`.
//!
//! Its clients try again only after the status 504, and take any other error for a wrong program. A
//! request that the cluster cannot take at once therefore waits as long as its client does.

mod fields;
mod languages;
mod program;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::Body;
use axum::extract::{FromRef, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use fields::Fields;
use http::{HeaderMap, StatusCode};
use languages::{RUNNERS, Runner};
use quorun_api::submission::LimitsRequest;
use quorun_engine::admission::{AdmissionControl, Permit, Resource};
use quorun_engine::files::Files;
use quorun_engine::jobs::Details;
use quorun_engine::languages::registry::Snapshot;
use quorun_engine::limits::LEAST;
use quorun_engine::submission::{Data, Draft, DraftFile, Submissions};
use quorun_http::app::App;
use quorun_http::error::{ApiError, ErrorType};
use quorun_http::render::json::Json;
use quorun_http::request::admission::Admission;
use quorun_http::request::{Requester, values};
use quorun_http::v1::jobs::Waiter;
use quorun_model::{Content, IdempotencyKey, Limits, StoredContent, Verdict};
use quorun_sandbox::kernel;
use quorun_sandbox::kernel::{REQUEST, RESULT};
use serde_json::{Value, json};

use crate::ended::Ended;
use crate::{Answer, Api, Refusal};

/// Maximum size of the files in an answer, in bytes.
const MAX_FETCHED: u64 = 64 << 20;
/// Time that clients wait in addition to the time limits, less the way of the answer.
const GRACE: Duration = Duration::from_secs(9);
/// Pause before a request that was rejected is tried again.
const PAUSE: Duration = Duration::from_millis(250);
/// Memory of a program without a limit, in KiB.
const MEMORY_KB: u64 = 1 << 20;
/// Time that a notebook has beyond its `total_timeout`, in seconds.
const NOTEBOOK_EXTRA_S: f64 = 10.0;
/// Directory of the program.
const DIRECTORY: &str = "/box/";

/// State of the handlers.
#[derive(Clone)]
struct Services {
    admission: AdmissionControl,
    submissions: Submissions,
    waiter: Waiter,
    files: Files,
}

impl FromRef<App> for Services {
    fn from_ref(app: &App) -> Self {
        Self {
            admission: AdmissionControl::from_ref(app),
            submissions: Submissions::from_ref(app),
            waiter: Waiter::from_ref(app),
            files: Files::from_ref(app),
        }
    }
}

pub fn routes() -> Router<App> {
    Router::new()
        .route("/run_code", post(run_code))
        .route("/run_jupyter", post(run_jupyter))
        .route("/v1/ping", get(async || Json("pong")))
}

/// Returns the path of a file in the directory of the program, or `None` if it is elsewhere.
fn local(name: &str) -> Option<String> {
    let name = name.strip_prefix(DIRECTORY).unwrap_or(name);
    let mut path = Vec::new();
    for part in name.split('/').enumerate() {
        match part {
            (0, "") => return None,
            (_, "" | ".") => {}
            (_, "..") => {
                path.pop()?;
            }
            (_, part) => path.push(part),
        }
    }
    (!path.is_empty()).then(|| path.join("/"))
}

fn limits(seconds: f64, memory_mb: f64, most: &Limits) -> LimitsRequest {
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let (wall_ms, memory_kb) = (
        (seconds.max(0.0) * 1000.0) as u64,
        (memory_mb.max(0.0) * 1024.0) as u64,
    );
    let memory_kb = if memory_mb > 0.0 {
        memory_kb
    } else {
        MEMORY_KB
    };
    LimitsRequest {
        // Only the wall clock counts.
        cpu_ms: Some(most.cpu_ms),
        wall_ms: Some(wall_ms.clamp(LEAST.wall_ms, most.wall_ms)),
        memory_kb: Some(memory_kb.clamp(LEAST.memory_kb, most.memory_kb)),
        processes: Some(most.processes.into()),
        open_files: Some(most.open_files.into()),
        output_kb: Some(1024.clamp(LEAST.output_kb, most.output_kb)),
        ..LimitsRequest::default()
    }
}

async fn run_code(
    State(services): State<Services>,
    requester: Requester,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let began = Instant::now();
    let (_memory, bytes) = read(&services.admission, &requester, &headers, body).await?;
    let mut fields = Fields::read(&bytes)?;
    drop(bytes);
    let compile_seconds = fields.number("compile_timeout", 10.0);
    let seconds = fields.number("run_timeout", 10.0);
    let memory_mb = fields.integer("memory_limit_MB", -1.0);
    let code = fields.text("code", None);
    let stdin = fields.text("stdin", Some(""));
    let name = fields.choice("language", RUNNERS.keys().map(String::as_str));
    let files = fields.files();
    let wanted = fields.list("fetch_files", false);
    fields.check()?;
    let name = name.unwrap_or_default();
    let current = services.submissions.rules().languages;
    let runner = RUNNERS.get(&name);
    let Some((runner, known)) = runner.and_then(|runner| Some((runner, runner.known(&current)?)))
    else {
        return Ok(no_runner(&missing(&name, runner, &current)));
    };
    let ceilings = services.submissions.ceilings();
    let mut draft = Draft {
        stdin: Some(Data::spill(stdin)),
        limits: limits(seconds, memory_mb, &ceilings.limits),
        outputs: outputs(&wanted),
        buffered: true,
        labels: vec![Api::SandboxFusion.name().to_owned()],
        ..program::draft(&name, runner, &known.language, code, files)
    };
    // A memory limit is also that of the stack. The other languages manage their stacks themselves.
    if memory_mb > 0.0 && matches!(name.as_str(), "cpp" | "rust") {
        draft.limits.stack_kb = Some(ceilings.limits.stack_kb);
    }
    let deadline = began + client_timeout(seconds.max(0.0) + compile_seconds.max(0.0));
    let details = match run(&services, &requester, draft, deadline).await {
        Err(Refusal::Error(problem)) if problem.is(ErrorType::LanguageUnavailable) => {
            return Ok(no_runner(problem.detail()));
        }
        details => details?,
    };
    let mut answer = result(&details, runner.compiled);
    fetch(&services.files, &details, &wanted, &mut answer).await?;
    Ok(Json(answer).into_response())
}

/// Returns the answer for a language that no node can run.
fn no_runner(message: &str) -> Response {
    let answer = json!({
        "status": "SandboxError", "message": message, "compile_result": null, "run_result": null,
        "executor_pod_name": null, "files": {},
    });
    Json(answer).into_response()
}

/// Returns why a language has no runner, with the image that has one.
fn missing(name: &str, runner: Option<&Runner>, known: &Snapshot) -> String {
    let language = runner.map_or(name, |runner| &runner.language);
    let error = format!("no runner for {name}: the cluster does not have the language {language}");
    crate::languages::with_remedy(error, language, known)
}

/// Returns the names of the output files for the files that a client wants.
fn outputs(wanted: &[String]) -> Vec<String> {
    let names: BTreeSet<_> = wanted.iter().filter_map(|name| local(name)).collect();
    names.into_iter().collect()
}

/// Reads the body of a request, as soon as the node has the memory for it.
async fn read(
    admission: &AdmissionControl,
    requester: &Requester,
    headers: &HeaderMap,
    body: Body,
) -> Result<(Permit, Bytes), Refusal> {
    let limit = requester.largest_body();
    let size = quorun_http::request::body::length(headers)
        .unwrap_or(u64::MAX)
        .min(limit as u64);
    let deadline = Instant::now() + GRACE;
    let mut memory = loop {
        match admission.acquire(requester.client, Resource::BodyBytes, size) {
            Ok(memory) => break memory,
            Err(_) if Instant::now() < deadline => tokio::time::sleep(PAUSE).await,
            Err(_) => return Err(too_late()),
        }
    };
    let bytes = quorun_http::request::body::whole(headers, body, limit).await?;
    memory.shrink(bytes.len() as u64);

    let parsed = values::check(&bytes, values::MOST)?;
    while memory.grow(parsed).is_err() {
        if Instant::now() >= deadline {
            return Err(too_late());
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok((memory, bytes))
}

fn too_late() -> Refusal {
    Refusal::own(
        StatusCode::GATEWAY_TIMEOUT,
        json!({ "detail": "no result in time" }),
    )
}

/// Returns the time until a client gives up whose program may take so many seconds.
fn client_timeout(seconds: f64) -> Duration {
    const DAY_S: f64 = 86_400.0;
    Duration::try_from_secs_f64(seconds.min(DAY_S)).unwrap_or_default() + GRACE
}

/// Runs a program. What the cluster cannot take now is tried again until the client would give up.
async fn run(
    services: &Services,
    requester: &Requester,
    draft: Draft,
    deadline: Instant,
) -> Result<Details, Refusal> {
    let Services {
        submissions,
        waiter,
        ..
    } = services;
    // A try that was not confirmed may have been accepted.
    let key = IdempotencyKey {
        key: uuid::Uuid::now_v7().to_string(),
        fingerprint: [0; 16],
    };
    let spec = submissions.prepare(&requester.principal(), draft).await?;
    let (mut accepted, _waits) = loop {
        let refusal = match submit(submissions, requester, spec.clone(), key.clone()).await {
            Ok(accepted) => break accepted,
            Err(problem) => problem,
        };
        let busy = [
            StatusCode::TOO_MANY_REQUESTS,
            StatusCode::SERVICE_UNAVAILABLE,
        ];
        if !busy.contains(&refusal.status()) {
            return Err(refusal.into());
        }
        if Instant::now() + PAUSE >= deadline {
            return Err(too_late());
        }
        tokio::time::sleep(PAUSE).await;
    };
    let job = accepted.job;
    let finished = waiter.finish_here(&mut accepted, deadline).await?;
    if let Some(details) = finished {
        return Ok(details);
    }
    let resource = waiter.jobs.awaited(job).await;
    // The client runs the program again, so nobody needs this result.
    let _ = waiter.jobs.cancel(job).await;
    Err(resource.map_or_else(too_late, |resource| {
        let detail = format!("no result in time: the program waits for {resource}");
        Refusal::own(StatusCode::GATEWAY_TIMEOUT, json!({ "detail": detail }))
    }))
}

async fn submit(
    submissions: &Submissions,
    requester: &Requester,
    spec: quorun_model::JobSpec,
    key: IdempotencyKey,
) -> Result<(quorun_engine::jobs::Accepted, Option<Permit>), ApiError> {
    let Admission { place, waits } = requester.admit_without_body(true).await?;
    Ok((submissions.enqueue(place, spec, Some(key)).await?, waits))
}

/// Returns the answer for a program that has ended. With `compiled`, it has the result of the compiler
/// apart from that of the program.
fn result(details: &Details, compiled: bool) -> Value {
    let mut answer = json!({
        "status": "Failed", "message": "", "compile_result": null, "run_result": null,
        "executor_pod_name": null, "files": {},
    });
    let Some(ended) = Ended::of(details) else {
        return answer;
    };
    answer["message"] = ended.with_cuts(ended.limit()).unwrap_or_default().into();
    let failed = ended.verdict == Verdict::CompileError;
    if failed || compiled {
        let step = if compiled {
            "compile_result"
        } else {
            "run_result"
        };
        answer[step] = compile_result(&ended);
    }
    if failed {
        return answer;
    }
    let code = match (ended.exit_code(), ended.outcome.signal) {
        (Some(code), _) => Some(code),
        (None, Some(signal)) => Some(-signal),
        (None, None) => None,
    };
    let (status, code) = match ended.verdict {
        Verdict::TimeLimit => ("TimeLimitExceeded", None),
        Verdict::InternalError | Verdict::Cancelled => ("Error", None),
        Verdict::MemoryLimit => ("Finished", code.or(Some(-9))),
        _ => ("Finished", code),
    };
    let streams = (ended.stdout, ended.stderr);
    answer["run_result"] = step_result(status, code, ended.outcome.wall_us, streams);
    if status == "Error" {
        answer["status"] = "SandboxError".into();
        answer["message"] = ended.with_notices(ended.outcome.message.clone()).into();
    } else if status == "Finished" && code == Some(0) {
        answer["status"] = "Success".into();
    }
    answer
}

/// Returns the result of the compiler, which has no output if its sandbox ran out of memory.
fn compile_result(ended: &Ended<'_>) -> Value {
    let Some(compile) = ended.compile else {
        if ended.verdict != Verdict::CompileError {
            return Value::Null;
        }
        let message = ended.outcome.message.as_deref().unwrap_or_default();
        return step_result("Finished", Some(1), 0, (b"", message.as_bytes()));
    };
    let (status, code) = if ended.is_compiler_late() {
        ("TimeLimitExceeded", None)
    } else {
        let signal = compile.signal.map(|signal| -signal);
        ("Finished", compile.exit_code.or(signal))
    };
    let streams = (&compile.stdout[..], &compile.stderr[..]);
    step_result(status, code, compile.wall_us, streams)
}

fn step_result(
    status: &str,
    code: Option<i32>,
    wall_us: u64,
    (stdout, stderr): (&[u8], &[u8]),
) -> Value {
    #[expect(clippy::cast_precision_loss)]
    let seconds = wall_us as f64 / 1e6;
    json!({
        "status": status,
        "execution_time": seconds,
        "return_code": code,
        "stdout": String::from_utf8_lossy(stdout),
        "stderr": String::from_utf8_lossy(stderr),
    })
}

/// Returns the content of a file that the program has left, or `None` if there is none. It takes
/// its size from `room`.
async fn left(
    store: &Files,
    details: &Details,
    name: &str,
    room: &mut u64,
) -> Result<Option<Bytes>, ApiError> {
    let mut files = details.output.files.iter();
    let file = files.find(|file| file.name == name && file.missing.is_none());
    let Some(file) = file else { return Ok(None) };
    *room = room
        .checked_sub(file.size)
        .ok_or_else(|| ApiError::too_large("fetch_files", MAX_FETCHED))?;
    Ok(match file.stored {
        Some(hash) => {
            let size = file.size;
            Some(
                store
                    .read(&Content::Stored(StoredContent { hash, size }))
                    .await?,
            )
        }
        None => (!file.truncated).then(|| file.content.clone()),
    })
}

/// Adds those of the wanted files that the program has left to an answer, in base64. Its message names
/// those that cannot be returned.
async fn fetch(
    store: &Files,
    details: &Details,
    wanted: &[String],
    answer: &mut Value,
) -> Result<(), ApiError> {
    let mut room = MAX_FETCHED;
    for name in wanted {
        let why = if let Some(local) = local(name) {
            if let Some(content) = left(store, details, &local, &mut room).await? {
                answer["files"][name] = BASE64.encode(&content).into();
            }
            let file = details.output.files.iter().find(|file| file.name == local);
            file.and_then(|file| file.not_stored.as_deref())
        } else {
            Some("it is outside the directory of the program")
        };
        if let (Some(why), Value::String(message)) = (why, &mut answer["message"]) {
            let separator = if message.is_empty() { "" } else { "; " };
            message.extend([separator, name, " is not returned: ", why]);
        }
    }
    Ok(())
}

async fn run_jupyter(
    State(services): State<Services>,
    requester: Requester,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let began = Instant::now();
    let (_memory, bytes) = read(&services.admission, &requester, &headers, body).await?;
    let mut fields = Fields::read(&bytes)?;
    drop(bytes);
    let cells = fields.list("cells", true);
    let seconds = fields.number("total_timeout", 45.0) + NOTEBOOK_EXTRA_S;
    fields.number("cell_timeout", 0.0);
    let memory_mb = fields.integer("memory_limit_MB", -1.0);
    if fields.has("kernel") {
        fields.choice("kernel", ["python3"].into_iter());
    }
    let files = fields.files();
    let wanted = fields.list("fetch_files", false);
    fields.check()?;
    let mut draft = Draft {
        language: "python".to_owned(),
        files: kernel::PROGRAMS
            .map(|(name, text)| DraftFile::spill(name, text))
            .into(),
        limits: limits(seconds, memory_mb, &services.submissions.ceilings().limits),
        outputs: vec![RESULT.to_owned()],
        labels: vec![Api::SandboxFusion.name().to_owned()],
        ..Draft::default()
    };
    draft.files.push(DraftFile::spill(
        REQUEST,
        json!({ "cells": cells }).to_string(),
    ));
    draft.files.extend(files);
    draft.outputs.extend(outputs(&wanted));
    let details = run(
        &services,
        &requester,
        draft,
        began + client_timeout(seconds),
    )
    .await?;
    let mut result = result(&details, false);
    fetch(&services.files, &details, &wanted, &mut result).await?;
    let mut room = MAX_FETCHED;
    let cells = left(&services.files, &details, RESULT, &mut room).await?;
    let cells = cells.and_then(|cells| serde_json::from_slice::<Value>(&cells).ok());
    Ok(Json(json!({
        "status": result["status"],
        "message": result["message"],
        "driver": result["run_result"],
        "cells": cells.filter(|_| result["status"] == "Success").unwrap_or_else(|| json!([])),
        "executor_pod_name": null,
        "files": result["files"],
    }))
    .into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_of_program_are_local() {
        for (name, expected) in [
            ("a/b.txt", Some("a/b.txt")),
            ("./a", Some("a")),
            ("a/../b//c", Some("b/c")),
            ("../a", None),
            ("/box/a", Some("a")),
            ("/etc/passwd", None),
            ("", None),
        ] {
            assert_eq!(local(name).as_deref(), expected, "{name}");
        }
    }
}
