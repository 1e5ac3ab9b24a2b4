//! Membership and settings of the cluster: calls that admit, remove and drain nodes, transfer the
//! leadership and change the settings.

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use http::{HeaderMap, StatusCode};
use quorun_api::cluster::{
    Admission, Admitted, ClusterSettings, Drain, Drained, EffectiveSettings, Leader, MoveLeader,
    Removed, Settings,
};
use quorun_engine::cluster::settings::NewSettings;
use quorun_engine::cluster::{Candidate, Cluster};
use quorun_model::NodeId;
use serde::de::DeserializeOwned;

use crate::error::{ApiError, ErrorType, quoted};
use crate::render::json::Json;
use crate::request::body;
use crate::request::path_parameters::path;

/// Maximum size of a request body, in bytes.
const MAX_BODY: usize = 16 * 1024;

fn read_candidate(bytes: &[u8]) -> Result<Candidate, ApiError> {
    let request: Admission = body::json(bytes)?;
    Ok(Candidate {
        peer: request.peer,
        http: request.http.unwrap_or_default(),
        worker_node: request.worker_node,
    })
}

/// Parses a request body that may be empty.
fn read_or<T: DeserializeOwned>(bytes: &[u8], empty: T) -> Result<T, ApiError> {
    if bytes.is_empty() {
        return Ok(empty);
    }
    body::json(bytes)
}

fn read_drain(bytes: &[u8]) -> Result<Drain, ApiError> {
    read_or(bytes, Drain { draining: true })
}

fn read_settings(bytes: &[u8]) -> Result<NewSettings, ApiError> {
    let request: Settings = body::json(bytes)?;
    Ok(NewSettings {
        retention_s: request.retention_s,
        retention_mb: request.retention_mb,
        replace_voter_s: request.replace_voter_s,
    })
}

/// Parses the node id in a path.
fn node_id(part: Result<Path<String>, PathRejection>) -> Result<NodeId, ApiError> {
    let text = path(part)?;
    text.parse().ok().filter(|id| *id > 0).ok_or_else(|| {
        ApiError::new(
            ErrorType::UnknownNode,
            format!(
                "{} is not the id of a node; ids are numbers from 1",
                quoted(&text)
            ),
        )
        .with("node", text.clone())
    })
}

/// Admit a node
#[utoipa::path(
    post, path = "/v1/cluster/nodes", operation_id = "admit_node", tag = "cluster",
    description = "Reserves an id for a new node; `quorun serve --join` makes this request. Unless it is a worker node, it joins as a learner, and becomes a voter when one is needed. Until it has joined, the same address gets the same id.",
    request_body(content = Admission, example = json!({ "peer": "10.0.0.4:7000", "http": "10.0.0.4:8080" })),
    responses((status = 201, description = "The node was assigned an ID", body = Admitted, example = json!({
        "id": 4, "cluster_id": "01900000-0000-7000-8000-000000000000", "peer": "10.0.0.4:7000", "http": "10.0.0.4:8080",
    }))),
    extensions(("x-problems" = json!(["node-alive", "older-nodes", "no-majority-left", "no-quorum", "unconfirmed", "node-failing"]))),
)]
pub async fn admit(
    State(cluster): State<Cluster>,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<Admitted>), ApiError> {
    let bytes = body::read(&headers, body, MAX_BODY).await?;
    let candidate = read_candidate(&bytes)?;
    let id = cluster.admit(&candidate).await?;
    let body = Admitted {
        id,
        cluster_id: cluster.id().to_string(),
        peer: candidate.peer,
        http: candidate.http,
    };
    Ok((StatusCode::CREATED, Json(body)))
}

/// Remove a node permanently
#[utoipa::path(
    delete, path = "/v1/cluster/nodes/{id}", operation_id = "remove_node", tag = "cluster",
    description = "Its running jobs move to other nodes. This also works for a node that was admitted but has never joined.",
    params(("id" = u64, Path, minimum = 1, description = "The node")),
    responses(
        (status = 200, description = "The node was removed", body = Removed,
            example = json!({ "id": 3, "removed": true, "requeued": 2 })),
        (status = 202, description = "The node is being removed", body = Removed,
            example = json!({ "id": 3, "removed": false, "requeued": 2 })),
    ),
    extensions(("x-problems" = json!(["unknown-node", "no-majority-left", "no-quorum", "unconfirmed", "node-failing"]))),
)]
pub async fn remove(
    State(cluster): State<Cluster>,
    id: Result<Path<String>, PathRejection>,
) -> Result<(StatusCode, Json<Removed>), ApiError> {
    let id = node_id(id)?;
    let removal = cluster.remove(id).await?;
    let code = if removal.is_complete {
        StatusCode::OK
    } else {
        StatusCode::ACCEPTED
    };
    let body = Removed {
        id,
        removed: removal.is_complete,
        requeued: removal.requeued,
    };
    Ok((code, Json(body)))
}

/// Drain a node, or end its draining
#[utoipa::path(
    post, path = "/v1/cluster/nodes/{id}/drain", operation_id = "drain_node", tag = "cluster",
    description = "A draining node gets no new work, and hands over the leadership if it has it. A request without a body starts draining. Restarting the node ends it.",
    params(("id" = u64, Path, minimum = 1, description = "The node")),
    request_body(content = Option<Drain>, example = json!({ "draining": true })),
    responses((status = 200, description = "So it is", body = Drained, example = json!({ "id": 3, "draining": true }))),
    extensions(("x-problems" = json!(["unknown-node", "no-quorum", "unconfirmed"]))),
)]
pub async fn drain(
    State(cluster): State<Cluster>,
    id: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Drained>, ApiError> {
    let id = node_id(id)?;
    let bytes = body::read(&headers, body, MAX_BODY).await?;
    let draining = read_drain(&bytes)?.draining;
    cluster.drain(id, draining).await?;
    Ok(Json(Drained { id, draining }))
}

/// Transfer the leadership
#[utoipa::path(
    post, path = "/v1/cluster/leader", operation_id = "move_leader", tag = "cluster",
    description = "Makes the given voter the leader, or the best candidate if none is given. Returns when that node leads.",
    request_body(content = Option<MoveLeader>, example = json!({ "node": 2 })),
    responses((status = 200, description = "It leads", body = Leader, example = json!({ "leader": 2 }))),
    extensions(("x-problems" = json!(["unknown-node", "not-a-voter", "leader-not-moved", "no-quorum"]))),
)]
pub async fn move_leader(
    State(cluster): State<Cluster>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Leader>, ApiError> {
    let bytes = body::read(&headers, body, MAX_BODY).await?;
    let request = read_or(&bytes, MoveLeader::default())?;
    let leader = cluster.move_leader(request.node).await?;
    Ok(Json(Leader { leader }))
}

/// Get the cluster's settings
#[utoipa::path(
    get, path = "/v1/cluster/settings", operation_id = "get_settings", tag = "cluster",
    responses((status = 200, description = "The settings", body = ClusterSettings, example = json!({
        "set": { "retention_s": 3600, "retention_mb": null, "replace_voter_s": null },
        "effective": { "retention_s": 3600, "retention_mb": 1024, "replace_voter_s": 30 },
    }))),
)]
pub async fn settings(State(cluster): State<Cluster>) -> Json<ClusterSettings> {
    let (set, now) = (cluster.settings().set(), cluster.settings().current());
    Json(ClusterSettings {
        set: Settings {
            retention_s: set.retention_ms.map(|ms| ms / 1000),
            retention_mb: set.retention_bytes.map(|bytes| bytes >> 20),
            replace_voter_s: set.replace_voter_ms.map(|ms| ms / 1000),
        },
        effective: EffectiveSettings {
            retention_s: now.retention.as_secs(),
            retention_mb: now.retention_bytes >> 20,
            replace_voter_s: now.replace_voter.as_secs(),
        },
    })
}

/// Replace the cluster's settings
#[utoipa::path(
    put, path = "/v1/cluster/settings", operation_id = "put_settings", tag = "cluster",
    request_body(content = Settings, example = json!({ "retention_s": 3600 })),
    responses((status = 200, description = "The updated settings", body = ClusterSettings, example = json!({
        "set": { "retention_s": 3600, "retention_mb": null, "replace_voter_s": null },
        "effective": { "retention_s": 3600, "retention_mb": 1024, "replace_voter_s": 30 },
    }))),
    extensions(("x-problems" = json!(["no-quorum", "unconfirmed", "node-failing"]))),
)]
pub async fn configure(
    State(cluster): State<Cluster>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<ClusterSettings>, ApiError> {
    let bytes = body::read(&headers, body, MAX_BODY).await?;
    cluster.configure(read_settings(&bytes)?).await?;
    Ok(settings(State(cluster)).await)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::fuzz;

    fn check_settings(bytes: &[u8]) -> Result<(), ApiError> {
        read_settings(bytes)?.check()?;
        Ok(())
    }

    #[test]
    fn invalid_settings_are_named() {
        for (settings, field) in [
            (json!({ "retention_mb": 0 }), "retention_mb"),
            (json!({ "replace_voter_s": 0 }), "replace_voter_s"),
            (json!({ "retention_s": u64::MAX }), "retention_s"),
            (json!({ "retention_s": -1 }), "retention_s"),
            (json!({ "retention_m": 1 }), "retention_m"),
        ] {
            let checked = check_settings(settings.to_string().as_bytes());
            fuzz::assert_names(checked, field, &settings);
        }
    }

    proptest! {
        #[test]
        fn any_change_is_accepted_or_explained(
            admit in fuzz::bodies(&json!({ "peer": "host:7000", "http": "host:8080" }), fuzz::NAMES),
            drain in fuzz::bodies(&json!({ "draining": true }), fuzz::NAMES),
            leader in fuzz::bodies(&json!({ "node": 2 }), fuzz::NAMES),
            settings in fuzz::bodies(
                &json!({ "retention_s": 60, "retention_mb": 64, "replace_voter_s": 60 }), fuzz::NAMES,
            ),
        ) {
            let read = [
                read_candidate(&admit).and_then(|candidate| Ok(candidate.check()?)),
                read_drain(&drain).map(drop),
                read_or(&leader, MoveLeader::default()).map(drop),
                check_settings(&settings),
            ];
            for problem in read.into_iter().filter_map(Result::err) {
                fuzz::assert_actionable(&problem);
            }
        }
    }
}
