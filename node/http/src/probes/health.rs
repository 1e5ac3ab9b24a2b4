//! `/healthz` shows that the process runs; `/readyz` shows whether this node accepts requests and
//! jobs.

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{Method, StatusCode};
use quorun_engine::ledger;
use serde::Serialize;
use utoipa::ToSchema;

use crate::app::App;
use crate::error::{ApiError, ErrorType};
use crate::render::json::Json;

/// Readiness of a node.
#[derive(Debug, Serialize, ToSchema)]
pub struct Readiness {
    /// True if the node accepts requests and jobs.
    ready: bool,
    /// Reasons why the node is not ready.
    reasons: Vec<String>,
    /// Id of this node.
    node: u64,
    /// Id of the leader; null if there is none or this node has lost contact with it.
    #[schema(required = true)]
    leader: Option<u64>,
    /// Index of the last log entry that this node has applied.
    applied_index: u64,
}

/// Check whether the process runs
#[utoipa::path(
    get, path = "/healthz", operation_id = "get_health", tag = "cluster",
    responses((status = 200, description = "It does", body = String, content_type = "text/plain", example = json!("ok\n"))),
)]
pub async fn healthz() -> &'static str {
    "ok\n"
}

/// Check whether this node is ready
#[utoipa::path(
    get, path = "/readyz", operation_id = "get_readiness", tag = "cluster",
    description = "Whether this node has a leader, has caught up, and executes jobs; and if not, why.",
    responses(
        (status = 200, description = "It can", body = Readiness,
            example = json!({ "ready": true, "reasons": [], "node": 1, "leader": 2, "applied_index": 117 })),
        (status = 503, description = "It cannot", body = Readiness, example = json!({
            "ready": false, "reasons": ["the cluster has not formed yet"], "node": 1, "leader": null, "applied_index": 0,
        })),
    ),
)]
pub async fn readyz(State(app): State<App>) -> (StatusCode, Json<Readiness>) {
    let status = app.consensus.status().borrow().clone();
    let mut reasons = Vec::new();
    if !status.initialized {
        reasons.push("the cluster has not formed yet".to_owned());
    }
    let silent = app.consensus.waits_for();
    if !silent.is_empty() {
        let nodes: Vec<_> = silent.iter().map(ToString::to_string).collect();
        reasons.push(format!(
            "this node waits for an answer of node {}: no cluster is formed before all nodes of --peers have said that they are empty (--form-incomplete)",
            nodes.join(", ")
        ));
    }
    match status.leader {
        // There was no election yet, because the cluster has not formed.
        None if !silent.is_empty() => {}
        None => reasons
            .push("there is no leader: fewer than half of the voters reach each other".to_owned()),
        Some(_) if status.leading && !status.quorum => {
            reasons.push("this node leads, but does not reach a majority".to_owned());
        }
        Some(leader) if !app.liveness.in_touch() => reasons.push(format!(
            "there is no leader that this node reaches; the last one was node {leader}"
        )),
        Some(_) => {}
    }
    if !app.membership.announced() {
        reasons
            .push("this node has not caught up with the ledger, or was declared lost".to_owned());
    }
    let report = app.membership.own_report();
    if !report.ready {
        reasons.push(format!(
            "this node takes no work: {}",
            report.not_ready_reason
        ));
    }
    let id = app.options.id;
    let own = ledger::look(&app.consensus, move |view| view.node(id));
    // Without a leader, an executor node may wait in vain.
    let can_read = !app.consensus.is_executor() || app.liveness.in_touch();
    if can_read && matches!(own.await, Ok(Some(own)) if own.draining) {
        reasons.push("this node takes no work: it was drained by request".to_owned());
    }
    let code = if reasons.is_empty() {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    let body = Readiness {
        ready: reasons.is_empty(),
        reasons,
        node: app.options.id,
        leader: status.leader.filter(|_| app.liveness.in_touch()),
        applied_index: status.applied_index,
    };
    (code, Json(body))
}

/// Middleware that rejects the requests of clients while this node's ledger differs from the
/// others. `GET /v1/cluster` still works.
pub async fn serving(State(app): State<App>, request: Request, next: Next) -> Response {
    let path = request.uri().path();
    let is_status = path == "/v1/cluster" && request.method() == Method::GET;
    let is_clients = path.starts_with("/v1/") || path.starts_with("/lang/");
    match app.membership.diverged() {
        Some(why) if is_clients && !is_status => {
            let detail = format!("this node does not serve clients: {why}");
            ApiError::new(ErrorType::LedgerDiffers, detail).into_response()
        }
        _ => next.run(request).await,
    }
}
