//! `GET /metrics`: the metrics of this node, for Prometheus.

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::{HeaderName, HeaderValue, StatusCode, header};
use quorun_engine::monitoring::Exporter;

use crate::app::request_metrics::RequestMetrics;
use crate::error::ApiError;

/// Content type of the Prometheus text format.
const TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Get the metrics of this node
#[utoipa::path(
    get, path = "/metrics", operation_id = "get_metrics", tag = "cluster",
    description = "In the text format of Prometheus. With `--open-metrics` it needs no token.",
    responses((status = 200, description = "All figures", body = String, content_type = "text/plain",
        example = json!("# TYPE quorun_applied_index gauge\nquorun_applied_index 117\n"))),
    extensions(("x-problems" = json!(["no-quorum", "node-failing"]))),
)]
pub async fn show(
    State(exporter): State<Exporter>,
    State(requests): State<RequestMetrics>,
) -> Result<Response, ApiError> {
    let mut text = exporter.text().await?;
    requests.append_to(&mut text);
    let headers = [
        (header::CONTENT_TYPE, HeaderValue::from_static(TEXT)),
        (
            HeaderName::from_static("x-content-type-options"),
            HeaderValue::from_static("nosniff"),
        ),
    ];
    Ok((StatusCode::OK, headers, text).into_response())
}
