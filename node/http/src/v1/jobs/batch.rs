//! `POST /v1/jobs/batch`: submission of many jobs in one request, atomically or one by one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::State;
use futures::future::join_all;
use http::{HeaderMap, StatusCode};
use quorun_api::bounded::BoundedVec;
use quorun_api::job::{Job, ListedJob};
use quorun_api::submission::JobRequest;
use quorun_engine::caller::Principal;
use quorun_engine::jobs::{Accepted, Error, Jobs, SubmissionPermit, key_of_item};
use quorun_engine::submission::{Rules, Submissions};
use quorun_model as model;
use quorun_model::{IdempotencyKey, JobSpec};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::Waiter;
use super::include::{self, Include, JobRenderer};
use crate::error::{ApiError, ErrorType};
use crate::render;
use crate::render::json::Json;
use crate::request::admission::Admission;
use crate::request::idempotency::{canonical, idempotency};
use crate::request::query::{Parameters, RawQuery, wait_time};
use crate::request::{Requester, body, draft, schemas};

/// Maximum number of jobs in a batch.
pub const MAX_JOBS: usize = 1000;
/// Maximum total size of the jobs in an atomic batch, in bytes. They form one entry of the Raft log
/// and one message between nodes.
const MAX_ATOMIC_BYTES: u64 = 16 << 20;
/// Maximum number of invalid jobs that an error lists.
const MAX_NAMED: usize = 100;

/// A batch of jobs to run.
// Each job is parsed separately, so that one invalid job does not fail the others.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Batch)]
struct BatchRequest {
    #[schema(value_type = Vec<JobRequest>, min_items = 1, max_items = 1000)]
    jobs: BoundedVec<Box<RawValue>, MAX_JOBS>,
    /// Accept either all jobs or none.
    #[serde(default)]
    atomic: bool,
}

/// Results of a batch.
#[derive(Debug, Serialize, ToSchema)]
pub struct BatchAnswer {
    /// Number of accepted jobs.
    accepted: usize,
    /// Number of rejected jobs.
    refused: usize,
    /// Result for each job, in the order of the request.
    jobs: Vec<BatchItem>,
}

/// Result for one job of a batch: either `job` or `problem`.
#[derive(Debug, Serialize, ToSchema)]
pub struct BatchItem {
    /// Status that a request with only this job would have received.
    status: u16,
    /// Accepted job, as in lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<ListedJob>, nullable = false)]
    job: Option<Job>,
    /// Error of a rejected job. Its `field` begins with `jobs[N]`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<quorun_api::problem::Problem>, nullable = false)]
    problem: Option<Value>,
}

type Item = Result<(JobSpec, Option<IdempotencyKey>), ApiError>;

/// Submit many jobs
#[utoipa::path(
    post, path = "/v1/jobs/batch", operation_id = "submit_batch", tag = "many",
    description = "Submits a batch. Each item has the format of `POST /v1/jobs`. With `atomic`, either all jobs are accepted, or the request fails and none is.",
    params(
        ("wait" = Option<f64>, Query, minimum = 0,
            description = "Time to wait for the jobs to finish, in seconds; capped at 300"),
        ("include" = Option<Vec<schemas::Include>>, Query, style = Form, explode = false, description = "Additional parts of each job to return, such as its output, source code or test cases"),
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "Unique key, such as a UUID, that makes it safe to retry the whole batch; printable ASCII"),
    ),
    request_body(content = BatchRequest, example = json!({
        "jobs": [{ "language": "python", "source": "print(1)" }, { "language": "bash", "source": "echo 2" }], "atomic": false,
    })),
    responses((status = 200, description = "The result for each job", body = BatchAnswer, example = json!({
        "accepted": 1, "refused": 0, "jobs": [{ "status": 202, "job": render::job::example_in_list() }],
    }))),
    extensions(("x-problems" = json!([
        "invalid-batch", "idempotency-conflict", "older-nodes", "owner-busy", "queue-full", "language-not-ready", "language-unavailable", "language-disabled", "disk-full",
        "no-quorum", "unconfirmed", "node-failing",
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
) -> Result<Json<BatchAnswer>, ApiError> {
    let parameters = Parameters::new(query)?;
    let timeout = wait_time(parameters.one("wait")?)?;
    let include = Include::read(&parameters)?.allowed_for(&requester)?;
    let waits = timeout.is_some();
    let (admission, bytes) = requester.admit_json(&headers, body, waits).await?;
    let Admission {
        mut place,
        waits: _waits,
    } = admission;
    let caller = requester.principal();
    let rules = submissions
        .rules_with_problems(&caller, problem_names(&bytes))
        .await?;
    let (mut items, atomic) = read(&rules, &caller, &headers, &bytes)?;
    drop(bytes);
    let end_users = items
        .iter()
        .flatten()
        .map(|(spec, _)| spec.end_user.as_deref());
    for end_user in BTreeSet::from_iter(end_users) {
        requester.count_end_user(end_user)?;
    }
    resolve(&submissions, &caller, &mut items).await;
    place.set_job_count(items.len() as u64);
    let submitted = if atomic {
        let jobs = all_valid(items)?;
        match waiter.jobs.submit_all(place, jobs).await {
            Ok(jobs) => jobs.into_iter().map(Ok).collect(),
            Err(error) => return Err(submissions.explain(error).await.into()),
        }
    } else {
        submit_each(&submissions, &waiter.jobs, place, items).await?
    };
    let timeout = timeout.unwrap_or_default();
    let states = submitted
        .into_iter()
        .map(|item| wait_for_job(&waiter, item, timeout));
    let states = join_all(states).await;
    let jobs: Vec<model::Job> = states
        .iter()
        .flatten()
        .map(|(_, job)| job.clone())
        .collect();
    // Accepted jobs are always reported, without the requested parts if there is no memory for
    // them.
    let rendered = match renderer.many(&requester, include, &jobs).await {
        Ok(rendered) => rendered,
        Err(_) => jobs.iter().map(include::left_out).collect(),
    };
    let (accepted, refused) = (jobs.len(), states.len() - jobs.len());
    let mut rendered = rendered.into_iter();
    let jobs = states.into_iter().map(|item| match item {
        Ok((status, _)) => BatchItem {
            status: status.as_u16(),
            job: rendered.next(),
            problem: None,
        },
        Err(problem) => BatchItem {
            status: problem.status().as_u16(),
            job: None,
            problem: Some(problem.to_json()),
        },
    });
    Ok(Json(BatchAnswer {
        accepted,
        refused,
        jobs: jobs.collect(),
    }))
}

/// Completes the valid jobs of a batch. Those that name the same environment share one lookup.
async fn resolve(submissions: &Submissions, caller: &Principal, items: &mut [Item]) {
    let mut environments = BTreeMap::new();
    for (n, item) in items.iter_mut().enumerate() {
        let Ok((spec, key)) = item else { continue };
        let asked = spec
            .environment
            .as_ref()
            .map(|own| (own.owner.clone(), own.name.clone()));
        if let Some(found) = environments.get(&asked) {
            spec.environment.clone_from(found);
        }
        match submissions.resolve(caller, spec, key.as_ref()).await {
            Ok(()) => {
                environments.insert(asked, spec.environment.clone());
            }
            Err(error) => *item = Err(ApiError::from(error).of_part(&format!("jobs[{n}]"))),
        }
    }
}

/// Returns the names of the problems that the jobs of a batch name. Errors are found later.
fn problem_names(bytes: &[u8]) -> BTreeSet<String> {
    #[derive(Deserialize)]
    struct Names {
        problem: Option<String>,
    }
    #[derive(Deserialize)]
    struct Jobs {
        jobs: BoundedVec<Names, MAX_JOBS>,
    }
    let text = std::str::from_utf8(bytes).unwrap_or_default();
    if !text.contains("\"problem\"") {
        return BTreeSet::new();
    }
    let jobs = serde_json::from_str::<Jobs>(text).map_or_else(|_| Vec::new(), |jobs| jobs.jobs.0);
    jobs.into_iter().filter_map(|job| job.problem).collect()
}

/// Returns the jobs of a batch, and whether the batch is atomic.
fn read(
    rules: &Rules<'_>,
    caller: &Principal,
    headers: &HeaderMap,
    bytes: &[u8],
) -> Result<(Vec<Item>, bool), ApiError> {
    let request: BatchRequest = body::json(bytes)?;
    let BoundedVec(jobs) = request.jobs;
    if jobs.is_empty() {
        let problem = ApiError::invalid("jobs", "jobs is empty; send at least one job");
        return Err(problem.with("value", 0).with("limit", 1));
    }
    Ok((items(rules, caller, headers, jobs)?, request.atomic))
}

/// Validates each job, and derives its idempotency key from the key of the batch.
fn items(
    rules: &Rules<'_>,
    caller: &Principal,
    headers: &HeaderMap,
    jobs: Vec<Box<RawValue>>,
) -> Result<Vec<Item>, ApiError> {
    // An invalid key fails the whole batch, whatever its jobs are.
    idempotency(headers, || Value::Null)?;
    // Digest of the whole batch. It is part of each fingerprint, so that reusing the key for
    // another batch is a conflict even if some jobs are the same.
    let mut whole = blake3::Hasher::new();
    let mut items: Vec<Item> = Vec::with_capacity(jobs.len());
    for (n, raw) in jobs.into_iter().enumerate() {
        let place = format!("jobs[{n}]");
        let item = body::json::<JobRequest>(raw.get().as_bytes())
            .and_then(|request| Ok(rules.check_for(caller, draft::job(request)?)?))
            .and_then(|spec| {
                let key = idempotency(headers, || {
                    canonical(raw.get().as_bytes(), &rules.languages)
                })?;
                Ok((spec, key))
            });
        match &item {
            Ok((_, Some(key))) => whole.update(&key.fingerprint),
            Ok((_, None)) => &mut whole,
            Err(_) => whole.update(raw.get().as_bytes()),
        };
        items.push(item.map_err(|problem| problem.of_part(&place)));
    }
    let whole = whole.finalize();
    for (n, item) in items.iter_mut().enumerate() {
        if let Ok((_, Some(key))) = item {
            key.key = key_of_item(&key.key, n);
            let mut own = blake3::Hasher::new();
            own.update(&key.fingerprint);
            own.update(whole.as_bytes());
            key.fingerprint
                .copy_from_slice(&own.finalize().as_bytes()[..16]);
        }
    }
    Ok(items)
}

/// Returns the jobs of an atomic batch, or an error if one of them is invalid.
fn all_valid(items: Vec<Item>) -> Result<Vec<(JobSpec, Option<IdempotencyKey>)>, ApiError> {
    let mut jobs = Vec::with_capacity(items.len());
    let mut wrong = Vec::new();
    for item in items {
        match item {
            Ok(job) => jobs.push(job),
            Err(problem) => wrong.push(problem),
        }
    }
    if !wrong.is_empty() {
        let count = wrong.len();
        let all = count + jobs.len();
        let named: Vec<Value> = wrong
            .iter()
            .take(MAX_NAMED)
            .map(ApiError::to_json)
            .collect();
        return Err(ApiError::new(ErrorType::InvalidBatch,
            format!("{count} of {all} jobs are not valid, so none was accepted; errors says what is wrong with each (the first {MAX_NAMED})"),
        )
        .with("field", "jobs")
        .with("value", count)
        .with("errors", named));
    }
    let bytes: u64 = jobs.iter().map(|(spec, _)| spec.payload_size()).sum();
    if bytes > MAX_ATOMIC_BYTES {
        return Err(ApiError::too_large("batch", MAX_ATOMIC_BYTES).with("value", bytes));
    }
    Ok(jobs)
}

/// Submits each valid job separately.
async fn submit_each(
    submissions: &Submissions,
    jobs: &Jobs,
    place: SubmissionPermit,
    items: Vec<Item>,
) -> Result<Vec<Result<Accepted, ApiError>>, ApiError> {
    let mut sound = Vec::with_capacity(items.len());
    let mut wrong: Vec<Option<ApiError>> = Vec::with_capacity(items.len());
    for item in items {
        match item {
            Ok(job) => {
                sound.push(job);
                wrong.push(None);
            }
            Err(problem) => wrong.push(Some(problem)),
        }
    }
    let mut submitted = jobs.submit_each(place, sound).await?.into_iter();
    let mut all = Vec::with_capacity(wrong.len());
    for (n, problem) in wrong.into_iter().enumerate() {
        all.push(match problem {
            Some(problem) => Err(problem),
            None => match submitted.next().unwrap_or(Err(Error::Stopped)) {
                Ok(accepted) => Ok(accepted),
                Err(error) => {
                    let problem = ApiError::from(submissions.explain(error).await);
                    Err(problem.of_part(&format!("jobs[{n}]")))
                }
            },
        });
    }
    Ok(all)
}

/// Returns the status and the current state of one submitted job, after waiting for its end.
async fn wait_for_job(
    waiter: &Waiter,
    item: Result<Accepted, ApiError>,
    timeout: Duration,
) -> Result<(StatusCode, model::Job), ApiError> {
    let mut accepted = item?;
    if !timeout.is_zero() {
        let finished = waiter.jobs.finish(&mut accepted, Instant::now() + timeout);
        if let Some(details) = waiter.unless_closing(finished).await? {
            return Ok((StatusCode::OK, details.job));
        }
    }
    let job = waiter.jobs.accepted(&mut accepted).await?.job;
    Ok((StatusCode::ACCEPTED, job))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::fuzz;

    fn sound() -> Value {
        json!({ "jobs": [fuzz::submission(), { "language": "bash", "source": "1" }], "atomic": true })
    }

    #[test]
    fn invalid_batches_are_named() {
        let job = json!({ "language": "bash", "source": "true" });
        let mut headers = HeaderMap::new();
        for (batch, field) in [
            (json!({ "jobs": [] }), "jobs"),
            (json!({ "jobs": vec![job.clone(); MAX_JOBS + 1] }), "jobs"),
            (json!({ "jobs": job }), "jobs"),
            (json!({}), "jobs"),
            (json!({ "jobs": [], "atomic": "yes" }), "atomic"),
            (json!({ "jobs": [], "colour": 1 }), "colour"),
        ] {
            let read = read(
                &fuzz::rules(),
                &Principal::ANYBODY,
                &headers,
                batch.to_string().as_bytes(),
            );
            fuzz::assert_names(read.map(drop), field, &batch);
        }
        for text in ["", "{", "{\"jobs\":[}", "[]", "{\"jobs\":[{]}"] {
            let read = read(
                &fuzz::rules(),
                &Principal::ANYBODY,
                &headers,
                text.as_bytes(),
            );
            fuzz::assert_names(read.map(drop), "body", &text);
        }
        headers.insert("idempotency-key", "k".repeat(256).parse().unwrap());
        let batch = json!({ "jobs": [job] });
        let read = read(
            &fuzz::rules(),
            &Principal::ANYBODY,
            &headers,
            batch.to_string().as_bytes(),
        );
        fuzz::assert_names(read.map(drop), "Idempotency-Key", &batch);
    }

    proptest! {
        #[test]
        fn any_batch_is_accepted_or_explained(
            bytes in fuzz::bodies(&sound(), fuzz::NAMES),
            headers in fuzz::headers(&["idempotency-key"]),
        ) {
            match read(&fuzz::rules(), &Principal::ANYBODY, &headers, &bytes) {
                Ok((items, _)) => {
                    prop_assert!((1..=MAX_JOBS).contains(&items.len()));
                    for problem in items.iter().filter_map(|item| item.as_ref().err()) {
                        fuzz::assert_actionable(problem);
                        let field = problem.to_json()["field"].clone();
                        prop_assert!(field.as_str().is_some_and(|f| f.starts_with("jobs[")), "{field}");
                    }
                    if let Err(problem) = all_valid(items) {
                        prop_assert!(problem.status().is_client_error());
                    }
                }
                Err(problem) => fuzz::assert_actionable(&problem),
            }
        }
    }
}
