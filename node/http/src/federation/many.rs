//! Requests that name several jobs. Every cluster answers for those that it has.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use http::request::Parts;
use http::{Method, StatusCode};
use serde_json::Value;

use super::credentials;
use crate::app::clusters::Federation;
use crate::error::{ApiError, ErrorType};
use crate::render::json::Json;
use crate::request::{Requester, body};
use crate::v1::jobs::cancel::CancelledJobs;
use crate::v1::jobs::ids::MAX_BODY;
use crate::v1::jobs::wait::{Waited, WaitedItem};

/// Waits for jobs or cancels them in all clusters, and merges the answers.
pub async fn ask_all(
    requester: &Requester,
    federation: &Federation,
    head: &Parts,
    body: Body,
) -> Result<Response, ApiError> {
    let _waits = requester.waiting_slot()?;
    let mut request: Value = body::json(&body::read(&head.headers, body, MAX_BODY).await?)?;
    let (path, headers) = (
        head.uri.path_and_query().map_or("/", |path| path.as_str()),
        &credentials(head),
    );
    let is_any = request["until"]
        .as_str()
        .is_some_and(|until| until.eq_ignore_ascii_case("any"));
    let is_finished = |job: &Value| job["state"] == "finished";
    let is_missing = |job: &Value| job["problem"]["status"] == 404;
    let (mut jobs, mut failure): (Vec<Value>, _) = (Vec::new(), None);
    'again: loop {
        let mut asked = FuturesUnordered::new();
        for cluster in federation.others.iter().chain([&federation.own]) {
            let body = request.to_string().into();
            asked.push(async move {
                let answer = cluster
                    .send(&Method::POST, path, headers, body)
                    .await
                    .map_err(ApiError::into_response)?;
                if answer.status() != StatusCode::OK {
                    return Err(answer.map(Body::new));
                }
                let read = quorun_client::read(answer).await;
                Ok(read.map_err(|_| cluster.unreachable().into_response())?.1["jobs"].take())
            });
        }
        while let Some(answer) = asked.next().await {
            match answer {
                Ok(Value::Array(items)) if jobs.is_empty() => jobs = items,
                Ok(Value::Array(items)) => {
                    for (job, item) in jobs
                        .iter_mut()
                        .zip(items)
                        .filter(|(_, item)| !is_missing(item))
                    {
                        *job = item;
                    }
                }
                other => failure = other.err(),
            }
            if !jobs.is_empty() && !jobs.iter().any(is_missing) {
                failure = None;
                break;
            }
            if is_any && jobs.iter().any(is_finished) && request["timeout_s"] != 0 {
                // The other clusters need not wait any longer.
                request["timeout_s"] = 0.into();
                continue 'again;
            }
        }
        break;
    }
    if let Some(failure) = failure {
        return Ok(failure);
    }
    if path.starts_with("/v1/jobs/cancel") {
        let jobs = serde_json::from_value(jobs.into()).map_err(|error| {
            let text = format!("the answer of a cluster cannot be read: {error}");
            ApiError::new(ErrorType::Internal, text)
        })?;
        return Ok(Json(CancelledJobs::of(jobs)).into_response());
    }
    let done = is_any && jobs.iter().any(is_finished)
        || jobs.iter().all(|job| is_finished(job) || is_missing(job));
    let jobs = jobs.into_iter().map(WaitedItem::Forwarded).collect();
    Ok(Json(Waited { done, jobs }).into_response())
}
