//! `POST /lang/{language}`: runs the program in the body and returns its output.

use std::future::ready;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::{HeaderMap, HeaderName, HeaderValue, header};
use http_body::Frame;
use http_body_util::StreamBody;
use quorun_api::words;
use quorun_engine::admission::Permit;
use quorun_engine::jobs::follow::{FollowUntil, JobEvent};
use quorun_engine::jobs::{Details, Error, Jobs};
use quorun_engine::streams::cursor::StreamCursor;
use quorun_engine::submission::{Data, Draft, SOURCE_SETTING, Submissions, empty_source};
use quorun_model::{JobId, Outcome, Output, Verdict};
use quorun_sandbox::Stream as Std;
use quorun_text as text;

use super::Waiter;
use crate::error::{ApiError, ErrorType};
use crate::render::values::us_to_ms;
use crate::request::admission::Admission;
use crate::request::idempotency::idempotency;
use crate::request::path_parameters::path;
use crate::request::query::{Parameters, RawQuery};
use crate::request::{Requester, body, schemas};

/// Maximum time to wait for the end of the job. The client can look up the job later.
const TIMEOUT: Duration = Duration::from_secs(600);

const JOB_ID: &str = "quorun-job-id";
const VERDICT: &str = "quorun-verdict";
const EXIT_CODE: &str = "quorun-exit-code";
const CPU_MS: &str = "quorun-cpu-ms";
const WALL_MS: &str = "quorun-wall-ms";
const MEMORY_KB: &str = "quorun-memory-kb";
const NODE: &str = "quorun-node";
const NOTICE: &str = "quorun-notice";
const ERROR: &str = "quorun-error";
/// Trailers of a streamed response.
const TRAILERS: &str = "quorun-verdict, quorun-exit-code, quorun-cpu-ms, quorun-wall-ms, quorun-memory-kb, quorun-node, quorun-notice, quorun-error";

/// Query parameters.
#[derive(Debug)]
pub struct Params {
    stdin: Option<String>,
    stream: bool,
    /// True if the response contains only stdout.
    only_stdout: bool,
}

/// Parses the query parameters.
pub fn read(query: RawQuery) -> Result<Params, ApiError> {
    let parameters = Parameters::new(query)?;
    Ok(Params {
        stdin: parameters.one("stdin")?.map(ToOwned::to_owned),
        stream: parameters.flag("stream")?.unwrap_or(false),
        only_stdout: match parameters.word("output")?.as_deref() {
            None | Some("all") => false,
            Some("stdout") => true,
            Some(other) => {
                return Err(ApiError::no_such(
                    "output",
                    other,
                    "all (the default) or stdout",
                ));
            }
        },
    })
}

/// Run a program
#[utoipa::path(
    post, path = "/lang/{language}", operation_id = "run_program", tag = "run",
    description = "Runs the request body as a program (UTF-8, or UTF-16 with a byte-order mark) and returns its stdout, or its stderr if stdout is empty. If the program fails, the response has stdout, then stderr, then one line with the reason. The status is 200 in either case, and the response headers have the verdict.\n\nWith `stream=true`, output is streamed as it is printed, and all headers except `Quorun-Job-Id` arrive as trailers (send `TE: trailers`). A `Quorun-Error` trailer instead of `Quorun-Verdict` means that the output is incomplete, because the job was retried on another node.",
    params(
        ("language" = String, Path, description = "Name or alias of the language"),
        ("stdin" = Option<String>, Query, description = "Standard input of the program"),
        ("stream" = Option<bool>, Query, description = "Stream the output while the program runs"),
        ("output" = Option<schemas::Shown>, Query, description = "With `stdout`, the response contains only the program's standard output"),
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "Unique key, such as a UUID, that makes it safe to retry the request; printable ASCII"),
    ),
    request_body(description = "The program", content(
        (String = "text/plain", example = json!("print(6 * 7)")),
        (schemas::Program = "application/octet-stream", example = json!("print(6 * 7)")),
    )),
    responses((status = 200, description = "Output of the program", body = String, content_type = "text/plain",
        headers(
                ("Quorun-Job-Id" = uuid::Uuid, description = "The job"),
                ("Quorun-Verdict" = Option<words::Verdict>, description = "Verdict of the job"),
                ("Quorun-Exit-Code" = Option<i32>, description = "The program's exit code; absent when a signal ended it"),
                ("Quorun-Cpu-Ms" = Option<u64>, description = "CPU time of the run"),
                ("Quorun-Wall-Ms" = Option<u64>, description = "Wall-clock time of the run"),
                ("Quorun-Memory-Kb" = Option<u64>, description = "Memory of the run"),
                ("Quorun-Node" = Option<u64>, description = "The node that ran it"),
                ("Quorun-Notice" = Option<String>, description = "Texts of the job's notices, if it has any"),
            ), example = json!("42\n"))),
    extensions(("x-problems" = json!([
        "unknown-language", "empty-source", "not-utf8", "language-disabled", "language-not-ready", "language-unavailable", "idempotency-conflict",
        "owner-busy", "queue-full", "disk-full", "no-quorum", "unconfirmed", "node-failing", "node-ending", "not-finished",
    ]))),
)]
pub async fn run(
    State(submissions): State<Submissions>,
    State(waiter): State<Waiter>,
    requester: Requester,
    language: Result<Path<String>, PathRejection>,
    query: RawQuery,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let params = read(query)?;
    let language = path(language)?;
    let name = submissions.rules().language(&language)?.name.clone();
    let limit = submissions.ceilings().source_bytes;
    let (admission, body) = requester.admit(&headers, body, limit, true).await?;
    let Admission { mut place, waits } = admission;
    let bytes = body::raw(&headers, body, limit)
        .await
        .map_err(|problem| problem.set_by(SOURCE_SETTING))?;
    place.memory().shrink(bytes.len() as u64);
    if bytes.is_empty() {
        return Err(empty_source().into());
    }
    let source = text::decode(&bytes, None).map_err(|error| {
        let reason = body::why_not_text(&headers, &error);
        let detail =
            format!("the source {reason}; send binary data as files[].content_base64 to /v1/jobs");
        let problem = ApiError::new(ErrorType::NotUtf8, detail);
        let problem = problem.with("field", "source");
        match error.place() {
            Some(place) => problem.with("value", place),
            None => problem,
        }
    })?;
    let source = source.into_owned();
    drop(bytes);
    let key = idempotency(&headers, || {
        let mut asked = serde_json::json!({ "language": name, "source": source });
        if let Some(stdin) = &params.stdin {
            asked["stdin"] = stdin.as_str().into();
        }
        asked
    })?;
    let draft = Draft {
        language,
        source: Some(source),
        stdin: params.stdin.map(Data::Text),
        ..Draft::default()
    };
    let caller = requester.principal();
    let mut accepted = submissions.submit(&caller, place, draft, key).await?;
    let job = accepted.job;
    if params.stream {
        return Ok(streamed(&waiter.jobs, job, waits, params.only_stdout));
    }
    let waited = tokio::select! {
        waited = waiter.jobs.finish(&mut accepted, Instant::now() + TIMEOUT) => waited?,
        () = waiter.shutdown.grace_over() => {
            return Err(ApiError::new(ErrorType::NodeEnding,
                format!("job {job} was accepted and continues; fetch its result from another node at /v1/jobs/{job}"),
            )
            .with("job", job.to_string())
            .retry());
        }
    };
    match waited {
        Some(details) => Ok(answer(&details, params.only_stdout)),
        None => {
            let resource = waiter.jobs.awaited(job).await;
            let why = resource
                .map(|resource| format!(", because it waits for {resource}"))
                .unwrap_or_default();
            let detail = format!(
                "job {job} was accepted but has not finished in {TIMEOUT:?}{why}; fetch its result later at /v1/jobs/{job}"
            );
            Err(ApiError::new(ErrorType::NotFinished, detail).with("job", job.to_string()))
        }
    }
}

fn answer(details: &Details, only_stdout: bool) -> Response {
    let stdout = &details.output.stdout;
    let mut response = if only_stdout {
        stdout.clone().into_response()
    } else {
        [&stdout[..], &behind_stdout(details, stdout.last().copied())]
            .concat()
            .into_response()
    };
    let headers = response.headers_mut();
    plain_text(headers, details.job.id);
    headers.extend(figures(details));
    response
}

/// Returns the text that follows stdout, whose last byte is `last`:
///
/// - accepted, with stdout: stderr if it has a PHP diagnostic, because PHP exits with 0 in spite of
///   it
/// - accepted, without stdout: stderr, or the compiler's output if stderr is empty
/// - compile error: the compiler's output and the reason
/// - any other verdict: stderr and the reason
fn behind_stdout(details: &Details, last: Option<u8>) -> Vec<u8> {
    let Output {
        stderr, compile, ..
    } = &details.output;
    let Some(outcome) = &details.job.outcome else {
        return Vec::new();
    };
    let of_compiler = compile.iter().flat_map(|c| [&c.stderr, &c.stdout]);
    let of_compiler = of_compiler.filter(|text| !text.is_empty());
    let mut lines: Vec<&[u8]> = Vec::new();
    let reason = reason(outcome);
    match outcome.verdict {
        Verdict::Accepted if last.is_some() => {
            lines.extend(php_complains(stderr).then_some(&stderr[..]));
        }
        Verdict::Accepted if stderr.is_empty() => {
            lines.extend(of_compiler.take(1).map(|text| &text[..]));
        }
        Verdict::Accepted => lines.push(stderr),
        Verdict::CompileError => {
            lines.extend(of_compiler.map(|text| &text[..]));
            lines.push(reason.as_bytes());
        }
        _ => lines.extend([&stderr[..], reason.as_bytes()]),
    }
    let mut rest = Vec::new();
    let mut last = last;
    for text in lines.into_iter().filter(|text| !text.is_empty()) {
        if last.is_some_and(|last| last != b'\n') {
            rest.push(b'\n');
        }
        rest.extend_from_slice(text);
        last = text.last().copied();
    }
    rest
}

/// Returns the verdict, its reason and the notices in one line.
fn reason(outcome: &Outcome) -> String {
    let verdict = outcome.verdict.as_str().replace('_', " ");
    let why = match (outcome.public_message(), outcome.exit_code) {
        (Some(message), _) => message.replace('\n', " "),
        (None, Some(code)) => format!("exit code {code}"),
        (None, None) => String::new(),
    };

    let mut parts = Vec::from_iter(outcome.notices().iter().map(ToString::to_string));
    if !why.is_empty() && why != verdict {
        parts.insert(0, why);
    }
    if parts.is_empty() {
        return format!("{verdict}\n");
    }
    format!("{verdict}: {}\n", parts.join("; "))
}

/// Returns whether stderr has a warning, notice or deprecation of PHP.
fn php_complains(stderr: &[u8]) -> bool {
    let mut lines = stderr.split(|byte| *byte == b'\n');
    lines.any(|line| {
        let kinds = ["Warning", "Notice", "Deprecated"];
        line.strip_prefix(b"PHP ")
            .is_some_and(|rest| kinds.iter().any(|kind| rest.starts_with(kind.as_bytes())))
    })
}

fn plain_text(headers: &mut HeaderMap, job: JobId) {
    headers.insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static("text/plain; charset=utf-8"),
    );
    headers.insert(
        HeaderName::from_static("x-content-type-options"),
        HeaderValue::from_static("nosniff"),
    );
    put(headers, JOB_ID, &job);
}

fn put(headers: &mut HeaderMap, name: &'static str, value: &impl ToString) {
    if let Ok(value) = HeaderValue::from_str(&value.to_string()) {
        headers.insert(HeaderName::from_static(name), value);
    }
}

fn figures(details: &Details) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let Some(outcome) = &details.job.outcome else {
        return headers;
    };
    put(&mut headers, VERDICT, &outcome.verdict.as_str());
    if let Some(code) = outcome.exit_code {
        put(&mut headers, EXIT_CODE, &code);
    }
    put(&mut headers, CPU_MS, &us_to_ms(outcome.cpu_us));
    put(&mut headers, WALL_MS, &us_to_ms(outcome.wall_us));
    put(&mut headers, MEMORY_KB, &outcome.memory_kb);
    if let Some(node) = details.job.node {
        put(&mut headers, NODE, &node);
    }
    let notices = Vec::from_iter(details.notices().iter().map(ToString::to_string));
    if !notices.is_empty() {
        put(&mut headers, NOTICE, &notices.join("; "));
    }
    headers
}

/// Returns the same text as without streaming, but sends stdout as it is printed. The verdict and
/// the measurements follow as trailers.
fn streamed(jobs: &Jobs, job: JobId, waits: Option<Permit>, only_stdout: bool) -> Response {
    let followed = jobs.follow(job, StreamCursor::from_id(None), FollowUntil::End);
    let start = (Printed::Nothing, waits);
    let frames = followed
        .scan(start, move |(printed, _), item| {
            let over = *printed == Printed::All;
            let frames = (!over)
                .then(|| stream::iter(frames(item.map(|(event, _)| event), printed, only_stdout)));
            ready(frames)
        })
        .flatten();
    let mut response = Body::new(StreamBody::new(frames)).into_response();
    let headers = response.headers_mut();
    plain_text(headers, job);
    headers.insert(header::TRAILER, HeaderValue::from_static(TRAILERS));
    response
}

type BodyFrame = Result<Frame<Bytes>, !>;

/// Progress of a streamed body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Printed {
    Nothing,
    /// Some output was sent. The value is its last byte.
    Something(u8),
    /// The trailers were sent.
    All,
}

fn frames(
    item: Result<JobEvent, Error>,
    printed: &mut Printed,
    only_stdout: bool,
) -> Vec<BodyFrame> {
    let mut frames = Vec::new();
    let mut failure = None;
    match item {
        Ok(JobEvent::Output {
            stream: Std::Stdout,
            data,
            ..
        }) => {
            if let Some(last) = data.last() {
                *printed = Printed::Something(*last);
                frames.push(Ok(Frame::data(data)));
            }
        }
        Ok(JobEvent::Finished(details)) => {
            let last = match printed {
                Printed::Something(last) => Some(*last),
                _ => None,
            };
            if !only_stdout {
                frames.push(Ok(Frame::data(behind_stdout(&details, last).into())));
            }
            frames.push(Ok(Frame::trailers(figures(&details))));
            *printed = Printed::All;
        }
        // The client has seen nothing of the lost attempt, so it sees only the next one.
        Ok(JobEvent::Replaced(_)) if *printed == Printed::Nothing => {}
        Ok(JobEvent::Replaced(replaced)) => {
            failure = Some(format!(
                "attempt {} was lost after part of its output was sent; the job goes on as attempt {}",
                replaced.attempt.unwrap_or_default(),
                replaced.by
            ));
        }
        Err(error) => failure = Some(error.to_string()),
        Ok(
            JobEvent::State { .. }
            | JobEvent::Output { .. }
            | JobEvent::Case { .. }
            | JobEvent::Shown { .. },
        ) => {}
    }
    if let Some(message) = failure {
        let mut trailers = HeaderMap::new();
        put(&mut trailers, ERROR, &message);
        frames.push(Ok(Frame::trailers(trailers)));
        *printed = Printed::All;
    }
    frames
}
