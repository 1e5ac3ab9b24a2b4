//! The API of E2B, under `/e2b`: sandboxes that keep files and variables.
//!
//! A sandbox is a session whose settings hold a [`Sandbox`](state::Sandbox). Cells, commands and
//! changes of files are runs of the session, and the other calls change its record. Any node therefore
//! takes the next call.
//!
//! - `sandbox` creates and ends sandboxes, `state` has their data and finds them, and `list` lists them.
//! - `templates` names templates, `builds` builds them, and `snapshots` takes them of sandboxes.
//! - `code` runs cells in their contexts.
//! - `files` and `process` are the two services inside of a sandbox. They speak Connect, see `connect`.
//! - `transfer` moves the content of files, and `gzip` decodes uploads. `watch` reports changes.
//! - `disk` makes calls about files for an `account`, and `entry` describes files.
//! - `network` chooses the hosts of a sandbox, and `metrics` measures it.
//! - `ignored` names the fields of requests that have no effect.
//! - `output` follows what a run prints, and `frames` sends that of a process.

mod account;
mod builds;
mod code;
mod connect;
mod disk;
mod entry;
mod files;
mod frames;
mod gzip;
mod ignored;
mod list;
mod metrics;
mod network;
mod output;
pub mod ports;
mod process;
mod sandbox;
mod snapshots;
mod state;
mod templates;
mod transfer;
mod watch;

use axum::Router;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use axum::routing::{any, delete, get, post, put};
use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use serde_json::json;

use crate::Form;
use quorun_http::app::App;
use quorun_http::error::{ApiError, ErrorType, Explanation};
use quorun_http::render::json::Json;
use quorun_http::v1::sessions::SessionClient;
use state::Found;

pub use account::Account;

/// Lifetime of a sandbox without a timeout, in seconds. The first version of the call has a shorter one.
const LIFETIME_S: u64 = 300;
const FIRST_LIFETIME_S: u64 = 15;

pub fn routes() -> Router<App> {
    let create = |lifetime| {
        post(
            move |client: SessionClient, headers: HeaderMap, body: Body| {
                sandbox::create(client, headers, body, lifetime)
            },
        )
        .get(list::list)
    };
    let all = Router::new()
        .route("/sandboxes", create(FIRST_LIFETIME_S))
        .route("/v2/sandboxes", create(LIFETIME_S))
        .route(
            "/sandboxes/{id}",
            get(sandbox::show).delete(sandbox::remove),
        )
        .route("/sandboxes/{id}/connect", post(sandbox::connect))
        .route("/sandboxes/{id}/resume", post(sandbox::connect))
        .route("/v2/sandboxes/{id}/connect", post(sandbox::connect))
        .route("/sandboxes/{id}/timeout", post(sandbox::set_timeout))
        .route("/sandboxes/{id}/network", put(sandbox::set_network))
        .route("/sandboxes/{id}/metrics", get(metrics::show))
        .route("/sandboxes/{id}/pause", post(sandbox::pause))
        .route("/sandboxes/{id}/fork", post(sandbox::fork))
        .route("/sandboxes/{id}/snapshots", post(snapshots::create))
        .route("/snapshots", get(snapshots::list))
        .merge(templates::routes())
        .merge(builds::routes())
        .route("/sandboxes/{id}/{call}", any(missing))
        .route("/health", get(health))
        .route("/execute", post(code::execute))
        .route("/contexts", get(code::contexts).post(code::create_context))
        .route("/contexts/{id}", delete(code::remove_context))
        .route("/contexts/{id}/restart", post(code::restart_context))
        .route("/files", get(transfer::read).post(transfer::write))
        .route("/filesystem.Filesystem/{call}", post(files::call))
        .route("/process.Process/{call}", post(process::call));
    // The URLs of files that clients hand on have lost the prefix.
    Router::new()
        .route("/files", get(transfer::read).post(transfer::write))
        .nest("/e2b", all)
}

/// Reason why a call fails. [`adapt`](crate::adapt) gives it the form that the client knows.
#[derive(Debug)]
enum Failure {
    Error(Box<ApiError>),
    /// An error with a status that no error of Quorun has.
    Other(StatusCode, String),
}

impl Failure {
    fn new(status: StatusCode, detail: impl Into<String>) -> Self {
        Self::Other(status, detail.into())
    }

    /// Returns its status and its text.
    fn into_parts(self) -> (StatusCode, String) {
        let mut response = self.into_response();
        let why = response.extensions_mut().remove::<Explanation>();
        (
            response.status(),
            why.map(|why| why.detail).unwrap_or_default(),
        )
    }

    /// Returns it as the end of a stream that has begun.
    fn into_frame(self) -> Bytes {
        let (status, text) = self.into_parts();
        connect::end(Some((status, &text)))
    }
}

impl<E: Into<ApiError>> From<E> for Failure {
    fn from(error: E) -> Self {
        let mut error = error.into();
        // Clients take the status 409 to mean that a directory exists, or that a sandbox is paused.
        if error.is(ErrorType::SessionBusy) {
            error = ApiError::new(ErrorType::ClientBusy, error.detail()).retry();
        }
        Self::Error(Box::new(error))
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        match self {
            Self::Error(problem) => problem.into_response(),
            Self::Other(status, detail) => {
                let mut response = status.into_response();
                let field = None;
                response
                    .extensions_mut()
                    .insert(Explanation { field, detail });
                response
            }
        }
    }
}

type Answer = Result<Response, Failure>;

/// Returns an error in the form of E2B.
pub fn refuse(status: StatusCode, why: &Explanation, form: Form<'_>) -> Response {
    let status = match status {
        StatusCode::UNPROCESSABLE_ENTITY => StatusCode::BAD_REQUEST,
        status => status,
    };
    if form.is_stream {
        return connect::failed(status, &why.detail);
    }
    let is_call =
        form.path.starts_with("/e2b/filesystem.") || form.path.starts_with("/e2b/process.");
    let code = if is_call {
        json!(connect::code(status))
    } else {
        json!(status.as_u16())
    };
    (status, Json(json!({ "code": code, "message": why.detail }))).into_response()
}

async fn missing() -> Failure {
    Failure::new(
        StatusCode::NOT_IMPLEMENTED,
        "Quorun does not have this call of E2B",
    )
}

/// Returns the sandbox that a request is sent to.
async fn inside(client: &SessionClient, headers: &HeaderMap) -> Result<Found, Failure> {
    let id = headers.get("e2b-sandbox-id");
    let id = id.and_then(|id| id.to_str().ok()).ok_or_else(|| {
        let text = "the header E2b-Sandbox-Id is missing; set E2B_SANDBOX_URL";
        Failure::new(StatusCode::BAD_REQUEST, text)
    })?;
    state::running(client, id).await
}

async fn health(client: SessionClient, headers: HeaderMap) -> Answer {
    inside(&client, &headers).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
