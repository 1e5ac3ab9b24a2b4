//! Refusal of the clients of a node without tokens, once its cluster has owners.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::Method;
use quorun_engine::jobs;
use quorun_engine::tokens::OpeningGuard;

use crate::error::{ApiError, ErrorType};

/// Why the node refuses them.
pub const CLOSED: &str = "this node does not serve clients: its cluster has tokens, and it has none; use another node, and restart this one with --tokens FILE, or with --open to give everybody full access";

/// Serves a request unless the guard is closed. An operator can always see the state of the node.
pub(super) async fn serve(guard: &OpeningGuard, request: Request, next: Next) -> Response {
    let is_status = matches!(request.uri().path(), "/metrics" | "/v1/cluster");
    if is_status && request.method() == Method::GET {
        return next.run(request).await;
    }
    // Submissions are most of all requests, and read the ledger as little as they can.
    let path = request.uri().path();
    let submits =
        request.method() == Method::POST && (path == "/v1/jobs" || path.starts_with("/lang/"));
    if submits && guard.had_no_tokens_lately() {
        return next.run(request).await;
    }
    if let Err(error) = check(guard).await {
        let (parts, body) = request.into_parts();
        let rejected = crate::request::body::reject(error, &parts.headers, body);
        return rejected.await.into_response();
    }

    // The handler may have brought the ledger up to date, and so have read the data of the first owner.
    let response = next.run(request).await;
    if !response.status().is_server_error()
        && let Err(error) = check(guard).await
    {
        return error.into_response();
    }
    response
}

async fn check(guard: &OpeningGuard) -> Result<(), ApiError> {
    if guard.is_closed().await.map_err(jobs::Error::from)? {
        return Err(ApiError::new(ErrorType::NodeFailing, CLOSED));
    }
    Ok(())
}
