//! `POST /v1/jobs/wait`: waits until several jobs have finished, or any of them.

use std::borrow::Cow;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::State;
use http::HeaderMap;
use quorun_api::bounded::BoundedVec;
use quorun_api::job::{Job, JobSummary};
use quorun_api::problem;
use quorun_engine::jobs::{Error, WaitUntil};
use quorun_model as model;
use quorun_model::JobId;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::openapi::schema::AnyOfBuilder;
use utoipa::openapi::{Ref, RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use super::Waiter;
use super::ids::{self, MAX_BODY, MAX_IDS};
use super::include::{Include, JobRenderer};
use crate::error::ApiError;
use crate::render;
use crate::render::json::Json;
use crate::request::query::{MAX_WAIT_S, Parameters, RawQuery};
use crate::request::{Requester, body, schemas};

/// Jobs to wait for.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = WaitForJobs)]
struct WaitRequest {
    /// Job IDs.
    #[schema(value_type = Vec<uuid::Uuid>, min_items = 1, max_items = 1000)]
    ids: BoundedVec<String, MAX_IDS>,
    #[serde(default)]
    #[schema(value_type = Option<schemas::Until>)]
    until: Option<String>,
    /// Maximum time to wait, in seconds; 300 is the default and the maximum.
    #[serde(default)]
    #[schema(minimum = 0)]
    timeout_s: Option<f64>,
}

impl WaitRequest {
    /// Validates the request. Returns the jobs, the condition and the maximum time of the wait.
    fn check(&self) -> Result<(Vec<JobId>, WaitUntil, Duration), ApiError> {
        let ids = ids::parse(&self.ids.0)?;
        let seconds = self.timeout_s.unwrap_or(MAX_WAIT_S as f64);
        if !seconds.is_finite() || seconds < 0.0 {
            return Err(ApiError::invalid(
                "timeout_s",
                format!(
                    "timeout_s is {seconds}; it should be a number of seconds, not less than 0"
                ),
            )
            .with("value", seconds)
            .with("limit", 0));
        }
        let timeout = Duration::from_secs_f64(seconds.min(MAX_WAIT_S as f64));
        let until = self.until.as_ref().map(|until| until.to_ascii_lowercase());
        let until = match until.as_deref() {
            None | Some("all") => WaitUntil::All,
            Some("any") => WaitUntil::Any,
            Some(other) => {
                return Err(ApiError::no_such(
                    "until",
                    other,
                    "all (the default) or any",
                ));
            }
        };
        Ok((ids, until, timeout))
    }
}

/// State of the jobs after a wait.
#[derive(Debug, Serialize, ToSchema)]
pub struct Waited {
    /// True if the condition of `until` is met.
    pub(crate) done: bool,
    /// Jobs in the order of the request, as in lists.
    pub(crate) jobs: Vec<WaitedItem>,
}

/// A job, or the reason why there is none.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum WaitedItem {
    Job(Box<Job>),
    Missing(MissingJob),
    /// One of the two, as another cluster has sent it.
    Forwarded(serde_json::Value),
}

impl PartialSchema for WaitedItem {
    fn schema() -> RefOr<Schema> {
        AnyOfBuilder::new()
            .item(Ref::from_schema_name(Job::name()))
            .item(Ref::from_schema_name(JobSummary::name()))
            .item(Ref::from_schema_name(MissingJob::name()))
            .description(Some("A job, or an error if it does not exist"))
            .into()
    }
}

impl ToSchema for WaitedItem {
    fn name() -> Cow<'static, str> {
        "WaitedJob".into()
    }

    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        schemas.push((MissingJob::name().into(), MissingJob::schema()));
        MissingJob::schemas(schemas);
    }
}

/// A job that does not exist.
#[derive(Debug, Serialize, ToSchema)]
pub struct MissingJob {
    /// Job ID.
    #[schema(format = Uuid)]
    id: String,
    /// Error with the type `unknown-job`.
    #[schema(value_type = problem::Problem)]
    problem: Value,
}

/// Wait for several jobs
#[utoipa::path(
    post, path = "/v1/jobs/wait", operation_id = "wait_for_jobs", tag = "many",
    description = "Blocks until all or any of the jobs have finished, or the time is up. It does not wait for unknown ids.",
    params(
        ("include" = Option<Vec<schemas::Include>>, Query, style = Form, explode = false, description = "Additional parts of each job to return, such as its output, source code or test cases"),
    ),
    request_body(content = WaitRequest, example = json!({
        "ids": ["01900000-0000-7000-8000-000000000000"], "until": "all", "timeout_s": 0.5,
    })),
    responses((status = 200, description = "The current state of the jobs", body = Waited,
        example = json!({ "done": true, "jobs": [render::job::example_in_list()] }))),
    extensions(("x-problems" = json!(["no-quorum", "node-failing"]))),
)]
pub async fn wait(
    State(waiter): State<Waiter>,
    State(renderer): State<JobRenderer>,
    requester: Requester,
    query: RawQuery,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Waited>, ApiError> {
    let include = Include::read(&Parameters::new(query)?)?.allowed_for(&requester)?;
    let _waits = requester.waiting_slot()?;
    let bytes = body::read(&headers, body, MAX_BODY).await?;
    let (ids, until, timeout) = body::json::<WaitRequest>(&bytes)?.check()?;
    let deadline = Instant::now() + timeout;
    let waited = waiter
        .jobs
        .wait_for(
            ids,
            &requester.principal(),
            until,
            deadline,
            waiter.shutdown.begun(),
        )
        .await?;
    let jobs: Vec<model::Job> = waited
        .jobs
        .iter()
        .filter_map(|(_, job)| job.clone())
        .collect();
    let mut jobs = renderer.many(&requester, include, &jobs).await?.into_iter();
    let items = waited.jobs.iter().map(|(id, job)| {
        let found = job.as_ref().and_then(|_| jobs.next());
        match found {
            Some(job) => WaitedItem::Job(Box::new(job)),
            None => WaitedItem::Missing(MissingJob {
                id: id.to_string(),
                problem: ApiError::from(Error::NotFound(*id)).to_json(),
            }),
        }
    });
    Ok(Json(Waited {
        done: waited.done,
        jobs: items.collect(),
    }))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::fuzz;

    const ID: &str = "01900000-0000-7000-8000-000000000000";

    #[test]
    fn invalid_requests_are_named() {
        for (request, field) in [
            (json!({ "ids": [] }), "ids"),
            (json!({ "ids": vec![ID; MAX_IDS + 1] }), "ids"),
            (json!({ "ids": ["x"] }), "ids[0]"),
            (json!({ "ids": [7] }), "ids[0]"),
            (json!({ "ids": ID }), "ids"),
            (json!({}), "ids"),
            (json!({ "ids": [ID], "until": "some" }), "until"),
            (json!({ "ids": [ID], "until": 1 }), "until"),
            (json!({ "ids": [ID], "timeout_s": -1 }), "timeout_s"),
            (json!({ "ids": [ID], "timeout_s": "1" }), "timeout_s"),
            (json!({ "ids": [ID], "colour": 1 }), "colour"),
        ] {
            let read = body::json::<WaitRequest>(request.to_string().as_bytes());
            fuzz::assert_names(read.and_then(|request| request.check()), field, &request);
        }
    }

    proptest! {
        #[test]
        fn any_request_is_accepted_or_explained(
            wait in fuzz::bodies(&json!({ "ids": [ID, ID], "until": "any", "timeout_s": 1.5 }), fuzz::NAMES),
        ) {
            match body::json::<WaitRequest>(&wait).and_then(|request| request.check()) {
                Ok((ids, _, timeout)) => {
                    prop_assert!((1..=MAX_IDS).contains(&ids.len()));
                    prop_assert!(timeout <= Duration::from_secs(MAX_WAIT_S));
                }
                Err(problem) => fuzz::assert_actionable(&problem),
            }
        }
    }
}
