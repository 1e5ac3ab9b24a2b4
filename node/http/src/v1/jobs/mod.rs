//! `/v1/jobs`: submission and lookup of single jobs.

pub mod attach;
pub(crate) mod attempts;
pub(crate) mod batch;
pub(crate) mod callback;
pub(crate) mod cancel;
pub(crate) mod events;
pub(crate) mod ids;
pub(crate) mod include;
pub mod list;
pub(crate) mod plain;
pub(crate) mod queue;
pub(crate) mod wait;
mod waiter;

use std::time::Instant;

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use include::{Include, JobRenderer};
use quorun_api::job::Job;
use quorun_api::submission::JobRequest;
use quorun_engine::submission::Submissions;
use quorun_model::{JobId, JobState};
pub use waiter::Waiter;

use crate::error::ApiError;
use crate::render;
use crate::render::json::Json;
use crate::render::values::Encoding;
use crate::request::idempotency::{canonical, idempotency};
use crate::request::path_parameters::{job_id, path};
use crate::request::query::{Parameters, RawQuery, allows_stale, wait_time};
use crate::request::{Requester, body, draft, schemas};

/// Submit a job
#[utoipa::path(
    post, path = "/v1/jobs", operation_id = "submit_job", tag = "jobs",
    description = "Queues a program for execution. After a successful response, the job finishes even if any single node dies. Send an `Idempotency-Key` to make retries safe: the same request with the same key returns the first job, on any node.",
    params(
        ("wait" = Option<f64>, Query, minimum = 0,
            description = "Time to wait for the job to finish, in seconds; capped at 300"),
        ("encoding" = Option<schemas::EncodingWord>, Query, description = "Encoding of output and file contents in the response"),
        ("include" = Option<Vec<schemas::Include>>, Query, style = Form, explode = false, description = "Additional parts of the job to return, such as its source code or test cases"),
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "Unique key, such as a UUID, that makes it safe to retry the request; printable ASCII"),
    ),
    request_body(content = JobRequest, examples(
        ("run" = (summary = "A program with its input", value = json!({
            "language": "python", "source": "print(input()[::-1])", "stdin": "olleh", "limits": { "cpu_ms": 1000 },
            "labels": ["first"],
        }))),
        ("judge" = (summary = "A program with test cases", value = json!({
            "language": "python", "source": "a, b = map(int, input().split())\nprint(a + b)",
            "tests": [
                { "name": "small", "stdin": "1 2\n", "expected": "3\n" },
                { "name": "large", "stdin": "1000000 2000000\n", "expected": "3000000\n", "weight": 3, "hidden": true },
            ],
            "checker": "tokens",
        }))),
        ("files" = (summary = "Several source files and an output file", value = json!({
            "language": "bash",
            "files": [{ "name": "main.sh", "content": ". ./lib.sh\ngreet > out.txt" }, { "name": "lib.sh", "content": "greet() { echo hello; }" }],
            "entrypoint": "main.sh", "outputs": ["out.txt"],
        }))),
    )),
    responses(
        (status = 202, description = "The job was accepted. With `wait`: it did not finish in time", body = Job,
            headers(("Location" = String, description = "URL of the job")), example = json!(render::job::example_of_queued())),
        (status = 200, description = "With `wait`: the job has finished", body = Job,
            headers(("Location" = String, description = "URL of the job")), example = json!(render::job::example())),
    ),
    extensions(("x-problems" = json!([
        "unknown-language", "unknown-file", "unknown-environment", "language-disabled", "language-not-ready", "language-unavailable", "empty-source", "idempotency-conflict", "older-nodes", "owner-busy", "queue-full",
        "disk-full", "cluster-unreachable", "no-quorum", "unconfirmed", "node-failing",
    ]))),
)]
pub async fn submit(
    State(submissions): State<Submissions>,
    State(waiter): State<Waiter>,
    State(renderer): State<JobRenderer>,
    requester: Requester,
    query: RawQuery,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let parameters = Parameters::new(query)?;
    let timeout = wait_time(parameters.one("wait")?)?;
    let encoding = read_encoding(&parameters)?;
    let include = Include::read(&parameters)?.allowed_for(&requester)?;

    // Admission comes before the body is read, so that an overloaded node refuses cheaply.
    let waits = timeout.is_some();
    let (admission, bytes) = requester.admit_json(&headers, body, waits).await?;
    let request: JobRequest = body::json(&bytes)?;
    let key = idempotency(&headers, || {
        canonical(&bytes, &submissions.rules().languages)
    })?;
    // The request may wait for minutes, and should not hold its body meanwhile.
    drop(bytes);

    let draft = draft::job(request)?;
    requester.count_end_user(draft.end_user.as_deref())?;
    let caller = requester.principal();
    let mut accepted = submissions
        .submit(&caller, admission.place, draft, key)
        .await?;

    // The job is committed. If the wait ends without a result, the client gets a 202 and can poll.
    if let Some(timeout) = timeout {
        let finished = waiter.jobs.finish(&mut accepted, Instant::now() + timeout);
        if let Some(details) = waiter.unless_closing(finished).await? {
            let job = renderer
                .one(&requester, &details, encoding, include)
                .await?;
            return Ok(respond_with_job(StatusCode::OK, accepted.job, job));
        }
    }

    let details = waiter.jobs.accepted(&mut accepted).await?;
    let job = renderer
        .one(&requester, &details, encoding, include)
        .await?;
    Ok(respond_with_job(StatusCode::ACCEPTED, accepted.job, job))
}

/// Get a job
#[utoipa::path(
    get, path = "/v1/jobs/{id}", operation_id = "get_job", tag = "jobs",
    description = "Returns the job's state and result. With `wait`, the request blocks until the job finishes or the time is up (long polling). It also returns if the node shuts down; repeat it on another node then.",
    params(
        ("id" = String, Path, format = Uuid, description = "The job"),
        ("consistency" = Option<schemas::Consistency>, Query, description = "Consistency of the read"),
        ("wait" = Option<f64>, Query, minimum = 0,
            description = "Time to wait for the job to finish, in seconds; capped at 300"),
        ("encoding" = Option<schemas::EncodingWord>, Query, description = "Encoding of output and file contents in the response"),
        ("include" = Option<Vec<schemas::Include>>, Query, style = Form, explode = false, description = "Additional parts of the job to return, such as its source code or test cases"),
    ),
    responses((status = 200, description = "The job", body = Job, example = json!(render::job::example()))),
    extensions(("x-problems" = json!(["unknown-job", "no-quorum", "node-failing"]))),
)]
pub async fn get(
    State(waiter): State<Waiter>,
    State(renderer): State<JobRenderer>,
    requester: Requester,
    id: Result<Path<String>, PathRejection>,
    query: RawQuery,
) -> Result<Response, ApiError> {
    let parameters = Parameters::new(query)?;
    let id = job_id(&path(id)?)?;
    let stale = allows_stale(&parameters)?;
    let timeout = wait_time(parameters.one("wait")?)?;
    let encoding = read_encoding(&parameters)?;
    let include = Include::read(&parameters)?.allowed_for(&requester)?;

    let mut details = waiter.jobs.get(id, stale).await?;
    if let Some(timeout) = timeout
        && details.job.state != JobState::Finished
    {
        let _waiting_slot = requester.waiting_slot()?;
        let finished = waiter.jobs.wait(id, Instant::now() + timeout);
        details = match waiter.unless_closing(finished).await? {
            Some(details) => details,
            None => waiter.jobs.get(id, stale).await?,
        };
    }

    let job = renderer
        .one(&requester, &details, encoding, include)
        .await?;
    Ok(Json(job).into_response())
}

fn respond_with_job(status: StatusCode, id: JobId, job: Job) -> Response {
    let mut response = (status, Json(job)).into_response();
    if let Ok(location) = HeaderValue::from_str(&format!("/v1/jobs/{id}")) {
        response.headers_mut().insert(header::LOCATION, location);
    }
    response
}

fn read_encoding(parameters: &Parameters) -> Result<Encoding, ApiError> {
    match parameters.word("encoding")?.as_deref() {
        None | Some("text") => Ok(Encoding::Text),
        Some("base64") => Ok(Encoding::Base64),
        Some(other) => Err(ApiError::no_such(
            "encoding",
            other,
            "text (the default) or base64",
        )),
    }
}

#[cfg(test)]
mod tests {
    use axum::extract::Query;
    use proptest::prelude::*;

    use super::{events, plain, *};
    use crate::fuzz;

    fn submission(query: &http::Uri) -> Result<(), ApiError> {
        let parameters = Parameters::new(Query::try_from_uri(query))?;
        wait_time(parameters.one("wait")?)?;
        read_encoding(&parameters)?;
        Include::read(&parameters).map(drop)
    }

    fn lookup(query: &http::Uri) -> Result<(), ApiError> {
        let parameters = Parameters::new(Query::try_from_uri(query))?;
        allows_stale(&parameters)?;
        wait_time(parameters.one("wait")?)?;
        read_encoding(&parameters)?;
        Include::read(&parameters).map(drop)
    }

    proptest! {
        #[test]
        fn any_query_is_accepted_or_explained(
            query in fuzz::queries(&["wait", "encoding", "consistency", "include", "stdin", "stream", "last_event_id", "follow"]),
            headers in fuzz::headers(&["last-event-id"]),
        ) {
            let last = events::read(Query::try_from_uri(&query)).map(|query| query.last_event_id(&headers));
            if let Ok(last) = &last {
                // Any event id, valid or not, must give a position to start the stream from.
                let _ = quorun_engine::streams::cursor::StreamCursor::from_id(last.as_deref());
            }
            let read = [
                submission(&query),
                lookup(&query),
                plain::read(Query::try_from_uri(&query)).map(drop),
                last.map(drop),
            ];
            for problem in read.into_iter().filter_map(Result::err) {
                fuzz::assert_actionable(&problem);
            }
        }
    }
}
