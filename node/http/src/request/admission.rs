//! Admission control for requests. It needs only the head of a request, before its body is read.

use std::time::Instant;

use axum::body::Body;
use axum::extract::{ConnectInfo, FromRequestParts};
use bytes::Bytes;
use http::HeaderMap;
use http::request::Parts;
use http_body::Body as _;
use quorun_engine::admission::{Client, LimitExceeded, Permit, Resource};
use quorun_engine::caller::Principal;
use quorun_engine::jobs::SubmissionPermit;
use quorun_engine::submission::check_end_user;

use super::{body, values};
use crate::access::Caller;
use crate::access::authenticator::Denial;
use crate::app::App;
use crate::error::{ApiError, ErrorType};

/// Names of the settings that limit the size of a whole submission.
const JSON_SETTINGS: &str = "--max-source-kb, --max-stdin-kb and --max-tests-kb";

/// Resources that a submission was granted.
pub struct Admission {
    /// Place of the submission on its way to the queue, including the memory for its body.
    pub place: SubmissionPermit,
    /// Slot among the waiting requests, if the client waits for the job.
    pub waits: Option<Permit>,
}

/// Extractor for the sender of a request. A handler reserves the node's resources through it, so
/// that they count for this client.
#[derive(Clone)]
pub struct Requester {
    /// Address of the client.
    pub client: Client,
    /// Token of the client.
    pub caller: Caller,
    pub(super) app: App,
}

impl FromRequestParts<App> for Requester {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, ApiError> {
        let client = parts.extensions.get::<ConnectInfo<Client>>();
        let caller = parts.extensions.get::<Caller>();
        let (Some(ConnectInfo(client)), Some(caller)) = (client, caller) else {
            let text = "the client of the request is not known";
            return Err(ApiError::new(ErrorType::Internal, text));
        };
        Ok(Self {
            client: *client,
            caller: caller.clone(),
            app: app.clone(),
        })
    }
}

impl Requester {
    /// Returns the caller as the engine knows it.
    #[must_use]
    pub fn principal(&self) -> Principal {
        self.caller.principal()
    }

    /// Waits until the client's token is no longer valid. Whoever serves a WebSocket must stop then.
    pub async fn token_ended(&self) -> Denial {
        match self.caller.token() {
            Some(token) => self.app.authenticator.ended(token).await,
            None => std::future::pending().await,
        }
    }

    /// Counts a request against the rate limit of the end user that its body names. With a temporary
    /// token, it has been counted already.
    pub(crate) fn count_end_user(&self, named: Option<&str>) -> Result<(), ApiError> {
        if let Some((token, name)) = self.caller.token().zip(named)
            && token.temporary.is_none()
        {
            check_end_user(name)?;
            self.app
                .authenticator
                .rates
                .count_end_user(token, name, Instant::now())?;
        }
        Ok(())
    }

    /// Returns the maximum size of a submission's body, in bytes.
    #[must_use]
    pub fn largest_body(&self) -> usize {
        self.app.submissions.ceilings().largest_json()
    }

    /// Admits a submission whose body may have `limit` bytes, and returns the body unread. `waits`
    /// says that the client will wait for the job.
    pub async fn admit(
        &self,
        headers: &HeaderMap,
        body: Body,
        limit: usize,
        waits: bool,
    ) -> Result<(Admission, Body), ApiError> {
        match self.reserve(headers, limit, waits).await {
            Ok(admission) => Ok((admission, body)),
            Err(error) => Err(body::reject(error, headers, body).await),
        }
    }

    /// Admits a submission that has no body of its own.
    pub async fn admit_without_body(&self, waits: bool) -> Result<Admission, ApiError> {
        self.reserve(&HeaderMap::new(), 0, waits).await
    }

    /// Admits a submission in JSON and reads its body.
    pub async fn admit_json(
        &self,
        headers: &HeaderMap,
        body: Body,
        waits: bool,
    ) -> Result<(Admission, Bytes), ApiError> {
        let limit = self.largest_body();
        let (mut admission, body) = self.admit(headers, body, limit, waits).await?;
        let read = body::as_utf8(headers, body, limit).await;
        let bytes = self.with_values(admission.place.memory(), read, values::MOST_WITH_TESTS)?;
        Ok((admission, bytes))
    }

    /// Admits a submission and reads its body, whatever content type it has.
    pub async fn admit_bytes(
        &self,
        headers: &HeaderMap,
        body: Body,
        waits: bool,
    ) -> Result<(Admission, Bytes), ApiError> {
        let limit = self.largest_body();
        let (mut admission, body) = self.admit(headers, body, limit, waits).await?;
        let read = body::whole(headers, body, limit).await;
        let bytes = self.with_values(admission.place.memory(), read, values::MOST)?;
        Ok((admission, bytes))
    }

    /// Reads a JSON body that may be as large as a submission, but takes no place in the queue.
    /// Returns it with the permit for its memory, which includes up to `most` values.
    pub async fn read_json(
        &self,
        headers: &HeaderMap,
        body: Body,
        most: u64,
    ) -> Result<(Permit, Bytes), ApiError> {
        let (mut memory, body) = self.reserve_body(headers, body).await?;
        let read = body::as_utf8(headers, body, self.largest_body()).await;
        let bytes = self.with_values(&mut memory, read, most)?;
        Ok((memory, bytes))
    }

    /// Does the same as [`read_json`](Self::read_json) for a body of any content type. Returns it as
    /// it is. Its values begin behind `head` bytes.
    pub async fn read_bytes(
        &self,
        headers: &HeaderMap,
        body: Body,
        head: usize,
    ) -> Result<(Permit, Bytes), ApiError> {
        let (mut memory, body) = self.reserve_body(headers, body).await?;
        let bytes = body::whole(headers, body, self.largest_body()).await?;
        let values = bytes.slice(head.min(bytes.len())..);
        self.with_values(&mut memory, Ok(values), values::MOST)?;
        Ok((memory, bytes))
    }

    async fn reserve_body(
        &self,
        headers: &HeaderMap,
        body: Body,
    ) -> Result<(Permit, Body), ApiError> {
        let announced = body.size_hint().upper().unwrap_or(u64::MAX);
        let size = announced.min(expected_size(headers, self.largest_body()));
        match self.acquire(Resource::BodyBytes, size) {
            Ok(memory) => Ok((memory, body)),
            Err(full) => Err(body::reject(full.into(), headers, body).await),
        }
    }

    /// Checks the values of a body that was read, and makes `memory` cover the body with them.
    fn with_values(
        &self,
        memory: &mut Permit,
        read: Result<Bytes, ApiError>,
        most: u64,
    ) -> Result<Bytes, ApiError> {
        let bytes = read.map_err(|error| error.set_by(JSON_SETTINGS))?;
        let parsed = values::check(&bytes, most)?;
        memory.shrink(bytes.len() as u64);
        let grown = memory.grow(parsed);
        grown.inspect_err(|full| self.app.metrics.refused(full))?;
        Ok(bytes)
    }

    /// Reserves a slot for a request that waits for a job or follows one.
    pub fn waiting_slot(&self) -> Result<Permit, ApiError> {
        Ok(self.acquire(Resource::Waiting, 1)?)
    }

    /// Reserves an amount of a resource. The metrics count a refusal.
    pub fn acquire(&self, resource: Resource, amount: u64) -> Result<Permit, LimitExceeded> {
        let held = self.app.admission.acquire(self.client, resource, amount);
        held.inspect_err(|full| self.app.metrics.refused(full))
    }

    /// Reserves the memory for a response of this size. The metrics count a refusal.
    pub fn acquire_response(&self, bytes: u64) -> Result<Permit, LimitExceeded> {
        let held = self.app.admission.acquire_response(self.client, bytes);
        held.inspect_err(|full| self.app.metrics.refused(full))
    }

    async fn reserve(
        &self,
        headers: &HeaderMap,
        limit: usize,
        waits: bool,
    ) -> Result<Admission, ApiError> {
        let began = Instant::now();
        let waits = waits.then(|| self.waiting_slot()).transpose()?;
        let bytes = expected_size(headers, limit);
        let memory = self.acquire(Resource::BodyBytes, bytes)?;
        let announced = body::length(headers).map_or(0, |_| bytes);
        let key = headers.get("idempotency-key").and_then(|k| k.to_str().ok());
        let caller = self.principal();
        let place = self.app.jobs.admit(began, &caller, key, announced, memory);
        Ok(Admission {
            place: place.await?,
            waits,
        })
    }
}

/// Returns the memory to reserve for a body, in bytes. A body above the limit is rejected later, when
/// it is read.
fn expected_size(headers: &HeaderMap, limit: usize) -> u64 {
    body::length(headers).map_or(limit as u64, |length| length.min(limit as u64))
}
