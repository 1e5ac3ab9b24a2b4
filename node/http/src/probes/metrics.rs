//! `GET /metrics`: the metrics of this node, for Prometheus.

use std::time::Instant;

use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderName, HeaderValue, StatusCode, header};
use quorun_engine::jobs::Error;
use quorun_engine::ledger;
use quorun_engine::metrics::Shown;

use crate::app::App;
use crate::error::ApiError;

/// Maximum number of pending callbacks that are counted. Each request counts them again.
const COUNTED: usize = 20_000;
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
pub async fn show(State(app): State<App>) -> Result<Response, ApiError> {
    let id = app.options.id;
    // Deliveries are due by the ledger's time, which is not that of this node's own clock.
    let now = app.consensus.time_ms();
    let read = ledger::read(&app.consensus, move |view| {
        let now = now.max(view.counters()?.time_ms);
        let overdue = view.next_due()?.map_or(0, |at| now.saturating_sub(at));
        let pending = view.due(None, u64::MAX, COUNTED)?.len();
        let storing: usize = view.nodes()?.iter().map(|node| node.storing.len()).sum();
        let waiting = view.counters()?.deferred + storing as u64;
        Ok((
            view.node(id)?,
            pending,
            overdue / 1000,
            view.all_files()?,
            waiting,
        ))
    });
    let (node, pending, overdue_s, ledger_files, waiting_for_storage) =
        read.await.map_err(Error::from)?;
    let counters = ledger::look(&app.consensus, |view| view.counters()).await;
    let shown = Shown {
        rules: counters.map_err(Error::from)?.rules,
        callbacks_pending: pending as u64,
        callbacks_overdue_s: overdue_s,
        files: app.files.figures(),
        ledger_files,
        waiting_for_storage,
        metrics: app.metrics.clone(),
        diverged: app.membership.diverged().is_some(),
        admission: app.admission.clone(),
        node,
        status: app.consensus.status().borrow().clone(),
        consensus: app.consensus.clone(),
        executor: app.executor.clone(),
        id,
    };
    // This reads files of the kernel, which can block.
    let text = tokio::task::spawn_blocking(|| shown.text()).await;
    let text = text.ok().and_then(Result::ok).ok_or(Error::Stopped)?;
    let headers = [
        (header::CONTENT_TYPE, HeaderValue::from_static(TEXT)),
        (
            HeaderName::from_static("x-content-type-options"),
            HeaderValue::from_static("nosniff"),
        ),
    ];
    Ok((StatusCode::OK, headers, text).into_response())
}

/// Name under which the metrics count a response, in place of its route.
#[derive(Clone, Copy, Debug)]
pub struct RouteLabel(pub &'static str);

/// Middleware that counts requests and measures the time until their responses begin.
pub async fn count(State(app): State<App>, request: Request, next: Next) -> Response {
    let began = Instant::now();
    let method = request.method().clone();
    let route = request.extensions().get::<MatchedPath>().cloned();
    let response = next.run(request).await;
    let label = response.extensions().get().map(|RouteLabel(label)| *label);
    let route = route.as_ref().map(|route| label.unwrap_or(route.as_str()));
    app.metrics
        .answered(&method, route, response.status(), began.elapsed());
    response
}
