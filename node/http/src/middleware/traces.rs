//! Spans of requests. Those of their jobs follow below them.

use std::sync::Arc;

use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use http::{HeaderValue, Method};
use quorun_engine::traces::{Context, REQUEST};

use crate::app::Options;

const TRACEPARENT: &str = "traceparent";

/// Middleware that continues the trace of a client, or begins one for a POST.
pub async fn trace(
    State(options): State<Arc<Options>>,
    mut request: Request,
    next: Next,
) -> Response {
    let given = request
        .headers()
        .get(TRACEPARENT)
        .and_then(|value| Context::parse(value.to_str().ok()?));
    let percent = options
        .trace_percent
        .filter(|_| request.method() == Method::POST);
    let parent = given
        .or_else(|| percent.map(Context::root))
        .filter(|parent| parent.sampled);
    let Some((parent, route)) = parent.zip(request.extensions().get::<MatchedPath>()) else {
        return next.run(request).await;
    };
    let mut span = parent.span(format!("{} {}", request.method(), route.as_str()));
    span.is_server = true;
    span.set("http.request.method", request.method().as_str());
    span.set("http.route", route.as_str());
    // The request may go on to another cluster.
    if let Ok(own) = HeaderValue::try_from(span.context.to_string()) {
        request.headers_mut().insert(TRACEPARENT, own);
    }
    let response = REQUEST.scope(span.context, next.run(request)).await;
    span.set("http.response.status_code", response.status().as_u16());
    span.has_failed = response.status().is_server_error();
    response
}
