//! Cancelling of jobs: one job, several by their ids, or all that match a filter. A finished job
//! can be removed.

use axum::Extension;
use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode};
use quorun_api::bounded::BoundedVec;
use quorun_api::job::Job;
use quorun_api::words;
use quorun_engine::jobs::{self, Jobs};
use quorun_engine::problems::grades;
use quorun_engine::submission::{Invalid, Submissions};
use quorun_ledger::JobFilter;
use quorun_model::JobState;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::ids::{self, MAX_BODY, MAX_IDS};
use super::list::{confine, filter, limit};
use crate::access::Caller;
use crate::error::{ApiError, ErrorType};
use crate::render;
use crate::render::json::Json;
use crate::request::idempotency;
use crate::request::path_parameters::{job_id, path};
use crate::request::query::{Parameters, RawQuery};
use crate::request::{body, cursor};
use crate::v1::sessions::SessionClient;

/// Maximum number of jobs that a request with a filter cancels.
pub const MAX_CANCELLED: usize = 1000;

/// Jobs to cancel.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = CancelJobs)]
struct CancelRequest {
    /// Job IDs.
    #[schema(value_type = Vec<uuid::Uuid>, min_items = 1, max_items = 1000)]
    ids: BoundedVec<String, MAX_IDS>,
}

/// Result of cancelling several jobs.
#[derive(Debug, Serialize, ToSchema)]
pub struct CancelledJobs {
    /// Number of cancelled jobs.
    cancelled: u32,
    /// Result for each job, in the order of the request.
    jobs: Vec<CancelledJob>,
}

impl CancelledJobs {
    pub(crate) fn of(jobs: Vec<CancelledJob>) -> Self {
        let cancelled = jobs.iter().filter(|job| job.problem.is_none()).count();
        let cancelled = u32::try_from(cancelled).unwrap_or(u32::MAX);
        Self { cancelled, jobs }
    }
}

/// Result of cancelling one job.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
pub struct CancelledJob {
    /// Job ID.
    #[schema(format = Uuid)]
    id: String,
    /// Status that a request to cancel only this job would have received.
    status: u16,
    /// Reason why the job was not cancelled.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<quorun_api::problem::Problem>, nullable = false)]
    problem: Option<Value>,
}

/// Result of cancelling the jobs that match a filter.
#[derive(Debug, Serialize, ToSchema)]
pub struct CancelledByFilter {
    /// Number of cancelled jobs.
    cancelled: u32,
    /// Number of jobs that finished before they could be cancelled.
    finished_before: u32,
    /// Cursor to continue with; null if there are no more jobs.
    #[schema(required = true)]
    next_cursor: Option<String>,
}

/// Cancel or remove a job
#[utoipa::path(
    delete, path = "/v1/jobs/{id}", operation_id = "cancel_job", tag = "jobs",
    description = "Cancels an unfinished job. With `purge=true`, deletes a finished job with its source, input and output. Deleting a run does not delete its session.",
    params(
        ("id" = String, Path, format = Uuid, description = "The job"),
        ("purge" = Option<bool>, Query, description = "Remove a finished job"),
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "With any key, cancelling a cancelled job is no error"),
    ),
    responses(
        (status = 200, description = "The job is cancelled, or will be as soon as its node has stopped it", body = Job,
            example = json!(render::job::example_of_queued())),
        (status = 204, description = "With `purge`: the job was deleted"),
    ),
    extensions(("x-problems" = json!([
        "unknown-job", "already-finished", "unfinished", "undelivered", "older-nodes", "session-busy", "file-quota", "no-quorum", "unconfirmed", "node-failing",
    ]))),
)]
pub async fn one(
    State(jobs): State<Jobs>,
    client: SessionClient,
    Extension(caller): Extension<Caller>,
    id: Result<Path<String>, PathRejection>,
    query: RawQuery,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let id = job_id(&path(id)?)?;
    if purges(query)? {
        if caller.is_end_user() {
            return Err(Invalid::not_allowed("purge").into());
        }
        let principal = caller.principal();
        let found = jobs
            .get(id, false)
            .await
            .map(|details| principal.may_remove(&details.job));
        let has_expired = matches!(found, Err(jobs::Error::NotFound(_)));
        let may_remove =
            if has_expired && let Some(author) = grades::author(&jobs, &principal, id).await? {
                principal.sees_hidden(&author)
            } else {
                found?
            };
        if !may_remove {
            let detail =
                "only the owner of a shared problem, or an admin, can remove a submission to it";
            let error = ApiError::new(ErrorType::NotAllowed, detail.to_owned());
            return Err(error.with("needed", "admin").with("role", "submit"));
        }
        if has_expired {
            jobs.purge(id).await?;
        } else {
            client.sessions.purge(&client.user, id).await?;
        }
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let may_be_retry = idempotency::has_key(&headers)?;
    let mut details = match jobs.cancel(id).await {
        Err(error @ jobs::Error::AlreadyFinished(_)) if may_be_retry => {
            let details = jobs.get(id, false).await?;
            let verdict = details.job.outcome.as_ref().map(|outcome| outcome.verdict);
            if verdict != Some(quorun_model::Verdict::Cancelled) {
                return Err(error.into());
            }
            details
        }
        cancelled => cancelled?,
    };
    if caller.is_end_user() {
        details.callback = None;
    }
    Ok(Json(render::job::details(&details)).into_response())
}

/// Cancel several jobs
#[utoipa::path(
    post, path = "/v1/jobs/cancel", operation_id = "cancel_jobs", tag = "many",
    request_body(content = CancelRequest, example = json!({ "ids": ["01900000-0000-7000-8000-000000000000"] })),
    responses((status = 200, description = "The result for each job", body = CancelledJobs,
        example = json!({ "cancelled": 1, "jobs": [{ "id": "01900000-0000-7000-8000-000000000000", "status": 200 }] }))),
    extensions(("x-problems" = json!(["no-quorum", "unconfirmed", "node-failing"]))),
)]
pub async fn by_ids(
    State(jobs): State<Jobs>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<CancelledJobs>, ApiError> {
    let bytes = body::read(&headers, body, MAX_BODY).await?;
    let request: CancelRequest = body::json(&bytes)?;
    let ids = ids::parse(&request.ids.0)?;
    let mut items = Vec::with_capacity(ids.len());
    for (id, outcome) in jobs.cancel_all(ids, &caller.principal()).await? {
        let problem = outcome.err().map(ApiError::from);
        items.push(CancelledJob {
            id: id.to_string(),
            status: problem.as_ref().map_or(200, |p| p.status().as_u16()),
            problem: problem.map(|problem| problem.to_json()),
        });
    }
    Ok(Json(CancelledJobs::of(items)))
}

/// Cancel jobs by filter
#[utoipa::path(
    delete, path = "/v1/jobs", operation_id = "cancel_jobs_by_filter", tag = "jobs",
    description = "Cancels up to `limit` queued or running jobs, oldest first. At least one filter is required. If the response has a `next_cursor`, more jobs may match.",
    params(
        ("state" = Option<Vec<words::JobState>>, Query, style = Form, explode = false, description = "Jobs in one of these states"),
        ("language" = Option<Vec<String>>, Query, style = Form, explode = false, description = "Jobs in one of these languages"),
        ("end_user" = Option<String>, Query, min_length = 1, max_length = 128, description = "Jobs of this end user"),
        ("label" = Option<Vec<String>>, Query, max_items = 16, description = "Jobs that have all of these labels"),
        ("node" = Option<Vec<u64>>, Query, style = Form, explode = false, description = "Jobs of one of these nodes"),
        ("priority" = Option<Vec<words::Priority>>, Query, style = Form, explode = false, description = "Jobs of one of these priorities"),
        ("submitted_after" = Option<String>, Query, format = DateTime, description = "Jobs submitted at or after this time"),
        ("submitted_before" = Option<String>, Query, format = DateTime, description = "Jobs submitted before this time"),
        ("limit" = Option<u64>, Query, minimum = 1, maximum = 1000, description = "Maximum number of jobs to cancel; 1000 by default"),
        ("cursor" = Option<String>, Query, description = "`next_cursor` of the previous page"),
    ),
    responses((status = 200, description = "The number of cancelled jobs", body = CancelledByFilter,
        example = json!({ "cancelled": 17, "finished_before": 0, "next_cursor": null }))),
    extensions(("x-problems" = json!(["unknown-language", "no-quorum", "unconfirmed", "node-failing"]))),
)]
pub async fn by_filter(
    State(jobs): State<Jobs>,
    State(submissions): State<Submissions>,
    Extension(caller): Extension<Caller>,
    query: RawQuery,
) -> Result<Json<CancelledByFilter>, ApiError> {
    let parameters = Parameters::new(query)?;
    let mut filter = filter(&submissions.rules(), &parameters)?;
    if filter == JobFilter::default() {
        return Err(ApiError::invalid(
            "query",
            "without a filter every job would be cancelled; name a label, or another of end_user, state, language, node, priority, submitted_after and submitted_before",
        ));
    }
    if filter.states.contains(&JobState::Finished) {
        return Err(ApiError::invalid(
            "state",
            "state is \"finished\"; finished jobs cannot be cancelled, so state should be queued or running",
        )
        .with("value", JobState::Finished.as_str()));
    }
    if filter.states.is_empty() {
        filter.states = [JobState::Queued, JobState::Running].into();
    }
    confine(&mut filter, &caller.principal())?;
    // With the oldest first, the next request continues where this one ends, and not with newer
    // jobs.
    filter.oldest_first = true;
    let limit = limit(&parameters, MAX_CANCELLED, MAX_CANCELLED)?;
    let behind = match parameters.one("cursor")? {
        None => None,
        Some(text) => Some(cursor::read(text, &filter)?),
    };
    let swept = jobs.sweep(filter.clone(), behind, limit).await?;
    Ok(Json(CancelledByFilter {
        cancelled: swept.cancelled,
        finished_before: swept.finished_before,
        next_cursor: swept.next.map(|id| cursor::after(id, &filter)),
    }))
}

/// Returns whether the query asks to remove a finished job.
fn purges(query: RawQuery) -> Result<bool, ApiError> {
    let query = Parameters::new(query)?;
    match query.one("purge")? {
        None | Some("false") => Ok(false),
        Some("true") => Ok(true),
        Some(other) => Err(ApiError::no_such(
            "purge",
            other,
            "true, or false (the default)",
        )),
    }
}

#[cfg(test)]
mod tests {
    use axum::extract::Query;
    use proptest::prelude::*;

    use super::*;
    use crate::fuzz;

    fn read(query: &str) -> Result<bool, ApiError> {
        let uri: http::Uri = format!("/?{query}").parse().unwrap();
        purges(Query::try_from_uri(&uri))
    }

    #[test]
    fn purge_needs_true() {
        assert!(!read("").unwrap());
        assert!(!read("purge=false").unwrap());
        assert!(read("purge=true").unwrap());
        for query in ["purge", "purge=1", "purge=true&purge=true"] {
            fuzz::assert_actionable(&read(query).unwrap_err());
        }
    }

    const ID: &str = "01900000-0000-7000-8000-000000000000";

    #[test]
    fn invalid_ids_are_named() {
        for (request, field) in [
            (serde_json::json!({ "ids": [] }), "ids"),
            (serde_json::json!({ "ids": ["x"] }), "ids[0]"),
            (serde_json::json!({ "labels": ["x"] }), "labels"),
        ] {
            let read = body::json::<CancelRequest>(request.to_string().as_bytes());
            let ids = read.and_then(|request| ids::parse(&request.ids.0));
            fuzz::assert_names(ids, field, &request);
        }
    }

    proptest! {
        #[test]
        fn any_ids_are_accepted_or_explained(
            cancel in fuzz::bodies(&serde_json::json!({ "ids": [ID] }), fuzz::NAMES),
        ) {
            let request = body::json::<CancelRequest>(&cancel);
            match request.and_then(|request| ids::parse(&request.ids.0)) {
                Ok(ids) => prop_assert!((1..=MAX_IDS).contains(&ids.len())),
                Err(problem) => fuzz::assert_actionable(&problem),
            }
        }

        #[test]
        fn any_query_is_accepted_or_explained(query in fuzz::queries(&["purge", "consistency"])) {
            if let Err(problem) = purges(Query::try_from_uri(&query)) {
                fuzz::assert_actionable(&problem);
            }
        }
    }
}
