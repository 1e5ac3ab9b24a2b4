//! Admission control for requests. It needs only the head of a request, before its body is read.

use std::time::Instant;

use axum::body::Body;
use bytes::Bytes;
use http::HeaderMap;
use quorun_engine::admission::{Client, Permit, Resource};
use quorun_engine::jobs::SubmissionPermit;

use super::body;
use crate::access::Caller;
use crate::app::App;
use crate::error::ApiError;
use crate::submission::rules::JSON_SETTINGS;

/// Resources that a submission was granted.
pub struct Admission {
    /// Place of the submission on its way to the queue, including the memory for its body.
    pub place: SubmissionPermit,
    /// Slot among the waiting requests, if the client waits for the job.
    pub waits: Option<Permit>,
}

/// Admits a submission whose body may have `limit` bytes, or returns the reason for rejecting it.
pub async fn admit(
    app: &App,
    (client, caller): (Client, &Caller),
    headers: &HeaderMap,
    body: Body,
    limit: usize,
    waits: bool,
) -> Result<(Admission, Body), ApiError> {
    let began = Instant::now();
    match reserve(app, (client, caller), headers, limit, waits, began).await {
        Ok(admission) => Ok((admission, body)),
        Err(problem) => Err(body::reject(problem, headers, body).await),
    }
}

/// Admits a submission in JSON and reads its body.
pub async fn admit_json(
    app: &App,
    client: (Client, &Caller),
    headers: &HeaderMap,
    body: Body,
    waits: bool,
) -> Result<(Admission, Bytes), ApiError> {
    let limit = app.options.ceilings.largest_json();
    let (mut admission, body) = admit(app, client, headers, body, limit, waits).await?;
    let bytes = body::read(headers, body, limit)
        .await
        .map_err(|problem| problem.set_by(JSON_SETTINGS))?;
    admission.place.set_body_size(bytes.len());
    Ok((admission, bytes))
}

async fn reserve(
    app: &App,
    (client, caller): (Client, &Caller),
    headers: &HeaderMap,
    limit: usize,
    waits: bool,
    began: Instant,
) -> Result<Admission, ApiError> {
    let announced = body::length(headers);
    // A body above the limit is rejected later, when it is read.
    let bytes = announced.map_or(limit as u64, |length| length.min(limit as u64));
    let waits = if waits {
        Some(waiting_slot(app, client)?)
    } else {
        None
    };
    let body = app
        .admission
        .acquire(client, Resource::BodyBytes, bytes)
        .inspect_err(|full| app.metrics.refused(full))?;
    let key = headers.get("idempotency-key").and_then(|k| k.to_str().ok());
    let owner = (caller.owner(), caller.max_priority());
    let place = app
        .jobs
        .admit(began, owner, key, announced.map_or(0, |_| bytes), body);
    Ok(Admission {
        place: place.await?,
        waits,
    })
}

/// Reserves a slot for a request that waits for a job or follows one.
pub fn waiting_slot(app: &App, client: Client) -> Result<Permit, ApiError> {
    let held = app.admission.acquire(client, Resource::Waiting, 1);
    Ok(held.inspect_err(|full| app.metrics.refused(full))?)
}
