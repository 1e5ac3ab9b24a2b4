//! The API of Judge0 1.13.1, under `/judge0` and at the root.

mod about;
mod fields;
mod limits;
mod parameters;
mod statuses;
mod submission;

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::{Path, RawQuery, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Router};
use fields::{NotText, Renderer};
use http::{HeaderMap, StatusCode};
use parameters::Parameters;
use quorun_engine::jobs::{Accepted, Details, Jobs};
use quorun_engine::submission::{Draft, Submissions};
use quorun_http::access::Caller;
use quorun_http::access::tokens::Role;
use quorun_http::app::{App, Options};
use quorun_http::error::{ApiError, ErrorType, Explanation};
use quorun_http::render::json::{Json, text};
use quorun_http::request::Requester;
use quorun_http::request::idempotency::idempotency;
use quorun_http::v1::jobs::Waiter;
use quorun_ledger::JobFilter;
use quorun_model::{Job, JobId, JobState};
use serde_json::{Value, json};
use submission::LANGUAGE_ID;

use crate::{Answer, Api, Refusal};

/// Maximum time to wait for the end of a submission. The client can ask for it later.
const TIMEOUT: Duration = Duration::from_secs(600);
/// Number of submissions that lists and statistics look at.
const MAX_LISTED: usize = 10_000;
/// Number of submissions on a page by default.
const PAGE: usize = 20;

/// Returns the routes, with and without the prefix `/judge0`.
pub fn routes() -> Router<App> {
    let all = || {
        Router::new()
            .route("/submissions", post(create).get(list))
            .route("/submissions/batch", post(create_batch).get(get_batch))
            .route("/submissions/{token}", get(show).delete(remove))
            .route("/authenticate", post(authenticate))
            .route("/authorize", post(authorize))
            .merge(about::routes())
    };
    all()
        .route("/judge0", get(async || StatusCode::OK))
        .nest("/judge0", all())
}

/// Returns an error in the form of Judge0.
pub fn refuse(status: StatusCode, why: &Explanation, accepts_json: bool) -> Response {
    match status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => status.into_response(),
        StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED if accepts_json => {
            let body = json!({ "status": 404, "error": "Not Found" });
            (StatusCode::NOT_FOUND, Json(body)).into_response()
        }
        StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => {
            StatusCode::NOT_FOUND.into_response()
        }
        StatusCode::TOO_MANY_REQUESTS => {
            let body = json!({ "error": "queue is full", "detail": why.detail });
            (StatusCode::SERVICE_UNAVAILABLE, Json(body)).into_response()
        }
        _ if crate::is_validation(status, why) => {
            let errors = invalid(why.field.as_deref(), &why.detail);
            (StatusCode::UNPROCESSABLE_ENTITY, Json(errors)).into_response()
        }
        _ => (status, Json(json!({ "error": why.detail }))).into_response(),
    }
}

/// Returns an error of validation, under the name that the field has in Judge0.
fn invalid(field: Option<&str>, detail: &str) -> Value {
    let name = match field.unwrap_or("base") {
        field if field.starts_with("callback") => "callback_url",
        "language" => LANGUAGE_ID,
        field if field.starts_with("files[0]") => "source_code",
        field if field.starts_with("files") => "additional_files",
        field if field.contains("stdin") => "stdin",
        field if field.contains("expected") => "expected_output",
        field => field,
    };
    json!({ name: [detail] })
}

/// Returns the body of a callback.
pub fn delivered(details: &Details) -> Vec<u8> {
    text(&fields::callback(details)).into_bytes()
}

fn is_admin(caller: &Caller) -> bool {
    matches!(caller, Caller::Bearer(token) if token.grant.role == Role::Admin)
}

async fn authenticate() -> StatusCode {
    StatusCode::OK
}

async fn authorize(Extension(caller): Extension<Caller>) -> StatusCode {
    if is_admin(&caller) {
        StatusCode::OK
    } else {
        StatusCode::FORBIDDEN
    }
}

fn error(status: StatusCode, error: &str) -> Refusal {
    Refusal::own(status, json!({ "error": error }))
}

fn bad_request(text: &str) -> Refusal {
    error(StatusCode::BAD_REQUEST, text)
}

const NOT_TEXT: &str = "some attributes for this submission cannot be converted to UTF-8, use base64_encoded=true query parameter";
const SOME_NOT_TEXT: &str = "some attributes for one or more submissions cannot be converted to UTF-8, use base64_encoded=true query parameter";

async fn create(
    State(submissions): State<Submissions>,
    State(waiter): State<Waiter>,
    State(renderer): State<Renderer>,
    requester: Requester,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let (admission, bytes) = requester.admit_bytes(&headers, body, false).await?;
    let parameters = Parameters::read(query.as_deref(), &bytes)?;
    drop(bytes);
    let fields = fields::wanted(parameters.text("fields"))?;
    let base64 = parameters.is_true("base64_encoded");
    let waits = parameters.is_true("wait");
    let waits = waits.then(|| requester.waiting_slot());
    let waits = waits.transpose()?;
    let draft = draft(&submissions, &parameters, base64)
        .map_err(|errors| Refusal::own(StatusCode::UNPROCESSABLE_ENTITY, errors))?;
    let key = idempotency(&headers, || parameters.into_value())?;
    let caller = requester.principal();
    let mut accepted = submissions
        .submit(&caller, admission.place, draft, key)
        .await?;
    let token = accepted.job.to_string();
    if waits.is_none() {
        return Ok((StatusCode::CREATED, Json(json!({ "token": token }))).into_response());
    }
    let details = waiter
        .finish_here(&mut accepted, Instant::now() + TIMEOUT)
        .await?;
    let details = match details {
        Some(details) => details,
        None => waiter.jobs.get(accepted.job, true).await?,
    };
    let rendered = match renderer.render(&details, &fields, base64).await? {
        Ok(rendered) => rendered,
        Err(NotText) => json!({ "error": NOT_TEXT, "token": token }),
    };
    Ok((StatusCode::CREATED, Json(rendered)).into_response())
}

fn draft(submissions: &Submissions, parameters: &Parameters, base64: bool) -> Result<Draft, Value> {
    let rules = submissions.rules();
    submission::read(parameters, base64, &rules.languages, &rules.ceilings.limits)
        .map_err(Value::Object)
}

async fn create_batch(
    State(options): State<Arc<Options>>,
    State(service): State<Submissions>,
    State(queue): State<Jobs>,
    requester: Requester,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let (mut admission, bytes) = requester.admit_bytes(&headers, body, false).await?;
    let parameters = Parameters::read(query.as_deref(), &bytes)?;
    drop(bytes);
    let base64 = parameters.is_true("base64_encoded");
    let submissions = parameters.get("submissions").and_then(Value::as_array);
    let submissions = submissions.map_or(&[][..], Vec::as_slice);
    check_size(submissions.len(), options.judge0_max_batch)?;
    let mut answers = Vec::with_capacity(submissions.len());
    let (caller, mut jobs) = (requester.principal(), Vec::new());
    for submission in submissions {
        let draft = draft(&service, &Parameters::of(submission), base64);
        let answer = match draft {
            Err(errors) => Some(errors),
            Ok(draft) => match service.prepare(&caller, draft).await {
                Ok(job) => {
                    jobs.push((job, None));
                    None
                }
                Err(error) => {
                    let error = ApiError::from(error);
                    let field = error.to_json()["field"].as_str().map(str::to_owned);
                    Some(invalid(field.as_deref(), error.detail()))
                }
            },
        };
        answers.push(answer);
    }
    let status = if jobs.is_empty() {
        StatusCode::UNPROCESSABLE_ENTITY
    } else {
        StatusCode::CREATED
    };
    admission.place.set_job_count(jobs.len() as u64);
    let mut accepted = if jobs.is_empty() {
        Vec::new()
    } else {
        queue.submit_all(admission.place, jobs).await?
    }
    .into_iter();
    let token = |accepted: Accepted| json!({ "token": accepted.job.to_string() });
    let answers = answers.into_iter();
    let answers = answers.map(|answer| answer.or_else(|| accepted.next().map(token)));
    let answers: Vec<Value> = answers.flatten().collect();
    Ok((status, Json(answers)).into_response())
}

fn check_size(submissions: usize, most: usize) -> Result<(), Refusal> {
    match submissions {
        0 => Err(bad_request(
            "there should be at least one submission in a batch",
        )),
        _ if submissions <= most => Ok(()),
        _ => Err(bad_request(&format!(
            "number of submissions in a batch should be less than or equal to {most}"
        ))),
    }
}

/// Returns a submission, or an error if the client cannot see it.
async fn find(jobs: &Jobs, caller: &Caller, token: &str) -> Result<Details, ApiError> {
    let unknown = || ApiError::new(ErrorType::UnknownJob, "there is no such submission");
    let id: JobId = token.trim().parse().map_err(|_| unknown())?;
    let details = jobs.get(id, false).await?;
    if !caller.sees(&details.job) || !is_submission(&details.job) {
        return Err(unknown());
    }
    Ok(details)
}

fn is_submission(job: &Job) -> bool {
    // Any client can set the label, and this API shows the output of hidden cases.
    job.sharer().is_none()
        && job.run.is_none()
        && job.labels.iter().any(|label| label == Api::Judge0.name())
}

async fn show(
    State(jobs): State<Jobs>,
    State(renderer): State<Renderer>,
    Extension(caller): Extension<Caller>,
    Path(token): Path<String>,
    RawQuery(query): RawQuery,
) -> Answer {
    let parameters = Parameters::read(query.as_deref(), b"")?;
    let fields = fields::wanted(parameters.text("fields"))?;
    let details = find(&jobs, &caller, &token).await?;
    let base64 = parameters.is_true("base64_encoded");
    match renderer.render(&details, &fields, base64).await? {
        Ok(rendered) => Ok(Json(rendered).into_response()),
        Err(NotText) => Err(bad_request(NOT_TEXT)),
    }
}

async fn get_batch(
    State(options): State<Arc<Options>>,
    State(jobs): State<Jobs>,
    State(renderer): State<Renderer>,
    Extension(caller): Extension<Caller>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    let parameters = Parameters::read(query.as_deref(), b"")?;
    let fields = fields::wanted(parameters.text("fields"))?;
    let named = headers
        .get("tokens")
        .and_then(|tokens| tokens.to_str().ok());
    let named = named
        .map(str::to_owned)
        .or_else(|| parameters.text("tokens"));
    let named = named.unwrap_or_default();
    let tokens = named
        .split(',')
        .map(str::trim)
        .filter(|token| !token.is_empty());
    let tokens: Vec<&str> = tokens.collect();
    check_size(tokens.len(), options.judge0_max_batch)?;
    let mut submissions = Vec::with_capacity(tokens.len());
    for token in tokens {
        submissions.push(match find(&jobs, &caller, token).await {
            Ok(details) => list_item(&renderer, &details, &fields, &parameters).await?,
            Err(problem) if problem.is(ErrorType::UnknownJob) => Value::Null,
            Err(problem) => return Err(problem.into()),
        });
    }
    Ok(Json(json!({ "submissions": submissions })).into_response())
}

async fn list_item(
    renderer: &Renderer,
    details: &Details,
    fields: &[&str],
    parameters: &Parameters,
) -> Result<Value, Refusal> {
    let base64 = parameters.is_true("base64_encoded");
    let rendered = renderer.render(details, fields, base64).await?;
    rendered.map_err(|NotText| bad_request(SOME_NOT_TEXT))
}

/// Returns the newest submissions, without their output.
async fn all(jobs: &Jobs, caller: &Caller) -> Result<Vec<Job>, ApiError> {
    let filter = JobFilter {
        owner: caller.only().map(str::to_owned),
        labels: [Api::Judge0.name().to_owned()].into(),
        ..JobFilter::default()
    };
    let page = jobs.list(filter, None, MAX_LISTED, true).await?;
    Ok(page.jobs)
}

async fn list(
    State(jobs): State<Jobs>,
    State(renderer): State<Renderer>,
    Extension(caller): Extension<Caller>,
    RawQuery(query): RawQuery,
) -> Answer {
    if !is_admin(&caller) {
        return Ok(StatusCode::FORBIDDEN.into_response());
    }
    let parameters = Parameters::read(query.as_deref(), b"")?;
    let number = |name: &str, default: usize, least: i64| {
        let Some(text) = parameters.text(name) else {
            return Ok(default);
        };
        // Ruby reads a text without a number as 0.
        let number = text.parse::<i64>().unwrap_or(0);
        let valid = usize::try_from(number).ok().filter(|_| number >= least);
        valid.ok_or_else(|| bad_request(&format!("invalid {name}: {number}")))
    };
    let page = number("page", 1, 1)?;
    let per_page = number("per_page", PAGE, 0)?;
    let fields = fields::wanted(parameters.text("fields"))?;
    let listed = all(&jobs, &caller).await?;
    let pages = listed.len().div_ceil(per_page.max(1)).max(1);
    let mut submissions = Vec::new();
    for job in listed
        .iter()
        .skip((page - 1).saturating_mul(per_page))
        .take(per_page)
    {
        if let Some(details) = jobs.local(job.id).await? {
            submissions.push(list_item(&renderer, &details, &fields, &parameters).await?);
        }
    }
    let meta = json!({
        "current_page": page,
        "next_page": (page < pages).then_some(page + 1),
        "prev_page": (page > 1).then_some(page - 1),
        "total_pages": pages,
        "total_count": listed.len(),
    });
    Ok(Json(json!({ "submissions": submissions, "meta": meta })).into_response())
}

async fn remove(
    State(jobs): State<Jobs>,
    State(renderer): State<Renderer>,
    Extension(caller): Extension<Caller>,
    Path(token): Path<String>,
    RawQuery(query): RawQuery,
) -> Answer {
    if !is_admin(&caller) {
        return Ok(StatusCode::FORBIDDEN.into_response());
    }
    let parameters = Parameters::read(query.as_deref(), b"")?;
    let fields = fields::wanted(parameters.text("fields"))?;
    let details = find(&jobs, &caller, &token).await?;
    if details.job.state != JobState::Finished {
        let (id, name) = statuses::STATUSES[usize::from(details.job.state == JobState::Running)];
        let text = format!("submission cannot be deleted because its status is {id} ({name})");
        return Err(bad_request(&text));
    }
    let rendered = renderer.render(&details, &fields, true).await?;
    jobs.purge(details.job.id).await?;
    Ok(Json(rendered.unwrap_or_default()).into_response())
}

#[cfg(test)]
mod tests {
    use super::fields::DEFAULT;
    use super::*;

    #[test]
    fn default_fields_are_those_of_judge0() {
        let mut names = DEFAULT.to_vec();
        names.sort_unstable();
        let expected = [
            "compile_output",
            "memory",
            "message",
            "status",
            "stderr",
            "stdout",
            "time",
            "token",
        ];
        assert_eq!(names, expected);
    }

    #[test]
    fn errors_have_forms_of_judge0() {
        let why = Explanation {
            field: Some("callback.url".to_owned()),
            detail: "is wrong".to_owned(),
        };
        for (status, expected) in [
            (401, 401),
            (403, 403),
            (404, 404),
            (405, 404),
            (429, 503),
            (413, 422),
            (503, 503),
        ] {
            let answer = refuse(StatusCode::from_u16(status).unwrap(), &why, false);
            assert_eq!(answer.status().as_u16(), expected);
        }
        assert_eq!(
            invalid(why.field.as_deref(), &why.detail),
            json!({ "callback_url": ["is wrong"] })
        );
    }
}
