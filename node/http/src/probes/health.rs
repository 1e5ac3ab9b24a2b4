//! `/healthz` shows that the process runs; `/readyz` shows whether this node takes work, or
//! whether it can answer requests.

use axum::extract::{Request, State};
use http::{Method, StatusCode};
use quorun_engine::cluster::health::Cause;
use quorun_engine::cluster::membership::Membership;
use quorun_engine::cluster::{Cluster, Purpose};
use quorun_engine::languages::Catalogue;
use quorun_engine::tokens::OpeningGuard;
use serde::Serialize;
use utoipa::ToSchema;

use crate::error::{ApiError, ErrorType};
use crate::middleware::opening;
use crate::render::json::Json;
use crate::request::query::{Parameters, RawQuery};

/// Readiness of a node.
#[derive(Debug, Serialize, ToSchema)]
pub struct Readiness {
    /// True if the node accepts requests and, unless `for` is `requests`, executes jobs.
    ready: bool,
    /// Reasons why the node is not ready.
    reasons: Vec<String>,
    /// ID of this node.
    node: u64,
    /// ID of the leader; null if there is none or this node has lost contact with it.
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
    description = "Readiness probe. It succeeds if this node has a leader, has caught up, and executes jobs. Otherwise the response names the cause. Load balancers should send `for=requests`.",
    params(
        ("for" = Option<String>, Query, pattern = "^(work|requests)$", description = "`work` (the default) or `requests`. With `requests`, the probe fails only if this node has no leader, is behind, drains, or refuses clients. A full disk or a stopped container engine does not fail it."),
        ("image" = Option<bool>, Query, description = "With `true`, the node must also have the standard sandbox image."),
    ),
    responses(
        (status = 200, description = "It can", body = Readiness,
            example = json!({ "ready": true, "reasons": [], "node": 1, "leader": 2, "applied_index": 117 })),
        (status = 503, description = "It cannot", body = Readiness, example = json!({
            "ready": false, "reasons": ["the cluster has not formed yet"], "node": 1, "leader": null, "applied_index": 0,
        })),
    ),
)]
pub async fn readyz(
    State(cluster): State<Cluster>,
    State(membership): State<Membership>,
    State(catalogue): State<Catalogue>,
    State(guard): State<Option<OpeningGuard>>,
    query: RawQuery,
) -> Result<(StatusCode, Json<Readiness>), ApiError> {
    let parameters = Parameters::new(query)?;
    let needs_image = parameters.flag("image")? == Some(true);
    let purpose = match parameters.word("for")?.as_deref() {
        None | Some("work") => Purpose::Work,
        Some("requests") => Purpose::Requests,
        Some(other) => {
            return Err(ApiError::no_such(
                "for",
                other,
                "work (the default) or requests",
            ));
        }
    };

    let readiness = cluster.readiness(purpose).await;
    let mut reasons = readiness.reasons;
    if purpose == Purpose::Requests
        && let Some((_, detail)) = refusal(&membership, false)
    {
        reasons.push(detail);
    }
    // A node that has started still runs jobs, and so counts while the others are restarted.
    if let Some(guard) = guard
        && (purpose == Purpose::Requests || !guard.may_start())
        && reasons.is_empty()
        && guard.is_closed().await.unwrap_or(false)
    {
        reasons.push(opening::CLOSED.to_owned());
    }
    if needs_image && !catalogue.has_standard_image() {
        reasons.push("this node lacks the standard sandbox image".to_owned());
    }
    let code = if reasons.is_empty() {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    let body = Readiness {
        ready: reasons.is_empty(),
        reasons,
        node: readiness.node,
        leader: readiness.leader,
        applied_index: readiness.applied_index,
    };
    Ok((code, Json(body)))
}

/// Returns the error for the request of a client while this node's ledger differs from the others. A
/// node that cannot follow the log rejects it too, so that the client tries another node at once,
/// unless it asks for stale data. `GET /v1/cluster` still works.
pub fn refuses(membership: &Membership, request: &Request) -> Option<ApiError> {
    let path = request.uri().path();
    let is_status = path == "/v1/cluster" && request.method() == Method::GET;
    let is_clients = path.starts_with("/v1/") || path.starts_with("/lang/");
    if !is_clients || is_status {
        return None;
    }

    let query = request.uri().query().unwrap_or_default();
    let is_stale = query.split('&').any(|pair| pair == "consistency=stale");
    let (error, detail) = refusal(membership, is_stale)?;
    Some(ApiError::new(error, detail))
}

/// Returns why this node refuses clients, if it does. `is_stale` is true if stale data will do.
fn refusal(membership: &Membership, is_stale: bool) -> Option<(ErrorType, String)> {
    for ailment in membership.health().ailments {
        let error = match ailment.cause {
            Cause::Diverged => ErrorType::LedgerDiffers,
            Cause::DiskStalled | Cause::Unreachable | Cause::Damaged if !is_stale => {
                ErrorType::NodeFailing
            }
            _ => continue,
        };
        let detail = format!("this node does not serve clients: {}", ailment.message);
        return Some((error, detail));
    }
    None
}
