//! Membership and settings of the cluster: calls that admit, remove and drain nodes, transfer the
//! leadership and change the settings.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use http::{HeaderMap, StatusCode};
use quorun_api::cluster::{
    Admission, Admitted, ClusterSettings, Drain, Drained, EffectiveSettings, Leader, MoveLeader,
    Removed, Settings,
};
use quorun_consensus::{Member, ProposeError, Status};
use quorun_engine::jobs::Error;
use quorun_engine::ledger::{has_rules, read};
use quorun_engine::limits::{KEPT_MB, LONGEST_S, split_host_port};
use quorun_engine::reconciler::has_majority;
use quorun_ledger::{self as ledger, Command, NodeId, RULES_FILES, Rejection, Reply};
use quorun_proto::v1::MoveLeaderRequest;
use serde::de::DeserializeOwned;
use tonic::Code;
use tracing::info;

use crate::app::App;
use crate::error::{ApiError, ErrorType, quoted};
use crate::render::json::Json;
use crate::request::body;
use crate::request::path_parameters::path;

/// Maximum time for a proposal before the client is told to try again.
const DEADLINE: Duration = Duration::from_secs(10);
/// Maximum time for which a response waits until a change of the membership is complete.
const COMPLETE: Duration = Duration::from_secs(15);
/// Maximum size of a request body, in bytes.
const MAX_BODY: usize = 16 * 1024;

/// Validates the addresses. Returns those for nodes and for clients; the latter may be empty.
fn addresses(request: Admission) -> Result<(String, String), ApiError> {
    address("peer", &request.peer)?;
    let http = request.http.unwrap_or_default();
    if !http.is_empty() {
        address("http", &http)?;
    }
    Ok((request.peer, http))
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

fn check_settings(request: &Settings) -> Result<ledger::Settings, ApiError> {
    let retention_s = within("retention_s", request.retention_s, &(0..=LONGEST_S))?;
    let retention_mb = within("retention_mb", request.retention_mb, &KEPT_MB)?;
    let replace_voter_s = within("replace_voter_s", request.replace_voter_s, &(1..=LONGEST_S))?;
    Ok(ledger::Settings {
        retention_ms: retention_s.map(|s| s * 1000),
        retention_bytes: retention_mb.map(|mb| mb << 20),
        replace_voter_ms: replace_voter_s.map(|s| s * 1000),
    })
}

fn unknown_node(id: NodeId, status: &Status) -> ApiError {
    let ids: Vec<_> = status.nodes().map(|(id, _)| id.to_string()).collect();
    ApiError::new(
        ErrorType::UnknownNode,
        format!(
            "node {id} does not belong to this cluster; its nodes are {}",
            ids.join(", ")
        ),
    )
    .with("node", id)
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

fn address(field: &'static str, text: &str) -> Result<(), ApiError> {
    split_host_port(text).map(drop).map_err(|_| {
        let should = "HOST:PORT, as the other nodes reach this one";
        ApiError::no_such(field, text, should)
    })
}

async fn propose(app: &App, command: Command) -> Result<Reply, ApiError> {
    let deadline = Instant::now() + DEADLINE;
    let proposed = app.consensus.propose(command, deadline.into()).await;
    proposed.map_err(|error| match error {
        ProposeError::Unavailable => Error::NoLeader.into(),
        ProposeError::Stopped => Error::Stopped.into(),
        ProposeError::Unknown => ApiError::new(
            ErrorType::Unconfirmed,
            "whether the request was taken is not known; sending it again is harmless",
        )
        .retry(),
    })
}

/// Waits until the membership meets a condition. Returns whether it does.
async fn until(app: &App, condition: impl FnMut(&Status) -> bool) -> bool {
    let mut status = app.consensus.status();
    let waited = tokio::time::timeout(COMPLETE, status.wait_for(condition)).await;
    matches!(waited, Ok(Ok(_)))
}

/// Admit a node
#[utoipa::path(
    post, path = "/v1/cluster/nodes", operation_id = "admit_node", tag = "cluster",
    description = "Unless it is an executor, it becomes a learner, and a voter when one is needed. This is what `quorun serve --join` does for itself. The same address gets the same id until the node has come.",
    request_body(content = Admission, example = json!({ "peer": "10.0.0.4:7000", "http": "10.0.0.4:8080" })),
    responses((status = 201, description = "It has an id", body = Admitted, example = json!({
        "id": 4, "cluster_id": "01900000-0000-7000-8000-000000000000", "peer": "10.0.0.4:7000", "http": "10.0.0.4:8080",
    }))),
    extensions(("x-problems" = json!(["node-alive", "older-nodes", "no-majority-left", "no-quorum", "unconfirmed", "node-failing"]))),
)]
pub async fn admit(
    State(app): State<App>,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<Admitted>), ApiError> {
    let bytes = body::read(&headers, body, MAX_BODY).await?;
    let request: Admission = body::json(&bytes)?;
    let executor = request.executor;
    let (peer, http) = addresses(request)?;
    if executor
        && !has_rules(&app.consensus, RULES_FILES)
            .await
            .map_err(Error::from)?
    {
        return Err(Error::OlderNodes.into());
    }
    let status = app.consensus.status().borrow().clone();
    let same = |(_, member): &(&NodeId, &Member)| member.peer == peer;
    if let Some((id, _)) = status.nodes().find(same) {
        let id = *id;
        catch_up(&app).await?;
        let known = read(&app.consensus, move |view| {
            let admitted = view.admissions()?.iter().any(|(known, _)| *known == id);
            Ok((admitted, view.is_removed(id)?, view.node(id)?))
        });
        let (admitted, removed, record) = known.await.map_err(Error::from)?;
        // A node that was admitted but has not joined yet is the one that asks now. A node that was
        // removed may still be a member for a moment, but has no claim to the address.
        let waits = admitted && record.is_none();
        let is_same_role = status.executors.contains_key(&id) == executor;
        if !(removed || waits && is_same_role) {
            // The node with this address is replaced only if the leader has declared it lost. A
            // missing record does not prove that: the node may have joined a moment ago, or be the
            // leader.
            if !waits && !record.is_some_and(|record| record.lost) {
                return Err(ApiError::new(ErrorType::NodeAlive,
                    format!(
                        "node {id} has the address {peer} and was not declared lost; a new node needs an address of its own, or node {id} has to be removed first"
                    ),
                )
                .with("node", id));
            }
            info!(node = id, peer = peer, "replaced by a new node");
            remove_node(&app, id, &status).await?;
        }
    }
    // Before the cluster has formed, this node does not know which ids are taken.
    let floor = status
        .members
        .keys()
        .copied()
        .max()
        .ok_or(quorun_engine::jobs::Error::NoLeader)?;
    let command = Command::Admit {
        peer: peer.clone(),
        http: http.clone(),
        floor,
        executor,
    };
    match propose(&app, command).await? {
        Reply::Admitted { node } => {
            info!(node, peer = peer, "node admitted");
            let body = Admitted {
                id: node,
                cluster_id: app.options.cluster.to_string(),
                peer,
                http,
            };
            Ok((StatusCode::CREATED, Json(body)))
        }
        other => Err(unexpected(&other)),
    }
}

fn unexpected(reply: &Reply) -> ApiError {
    ApiError::new(
        ErrorType::Internal,
        format!("the ledger answered with {reply:?}"),
    )
}

async fn remove_node(app: &App, id: NodeId, status: &Status) -> Result<u32, ApiError> {
    let staying: BTreeSet<_> = status.voters.iter().copied().filter(|v| *v != id).collect();
    let is_safe = |alive: &BTreeSet<NodeId>| {
        !status.voters.contains(&id) || has_majority(&staying, |id| alive.contains(&id))
    };
    let alive = app.membership.alive(is_safe).await;
    if !is_safe(&alive) {
        let living = staying.iter().filter(|id| alive.contains(id)).count();
        return Err(ApiError::new(ErrorType::NoMajorityLeft,
            format!(
                "without node {id}, {living} of {} voters would be alive, which is no majority; bring nodes back or add some first",
                staying.len()
            ),
        )
        .with("node", id));
    }
    match propose(app, Command::Remove { node: id }).await? {
        Reply::Node { requeued } => Ok(requeued),
        other => Err(unexpected(&other)),
    }
}

/// Waits until this node's ledger includes the membership changes made through other nodes before
/// now.
async fn catch_up(app: &App) -> Result<(), ApiError> {
    let deadline = Instant::now() + DEADLINE;
    let caught_up = app.consensus.linearize(deadline.into()).await;
    Ok(caught_up.map_err(|_| Error::NoLeader)?)
}

/// Returns whether a node was admitted and not removed. It need not have joined, nor be a member on
/// this node yet.
async fn is_admitted(app: &App, id: NodeId) -> Result<bool, ApiError> {
    catch_up(app).await?;
    let admissions = read(&app.consensus, |view| view.admissions());
    let admissions = admissions.await.map_err(Error::from)?;
    Ok(admissions.iter().any(|(known, _)| *known == id))
}

/// Remove a node permanently
#[utoipa::path(
    delete, path = "/v1/cluster/nodes/{id}", operation_id = "remove_node", tag = "cluster",
    description = "What it was running goes to others. A node that was let in and has not come can be removed as well.",
    params(("id" = u64, Path, minimum = 1, description = "The node")),
    responses(
        (status = 200, description = "It no longer belongs to the cluster", body = Removed,
            example = json!({ "id": 3, "removed": true, "requeued": 2 })),
        (status = 202, description = "It is being removed", body = Removed,
            example = json!({ "id": 3, "removed": false, "requeued": 2 })),
    ),
    extensions(("x-problems" = json!(["unknown-node", "no-majority-left", "no-quorum", "unconfirmed", "node-failing"]))),
)]
pub async fn remove(
    State(app): State<App>,
    id: Result<Path<String>, PathRejection>,
) -> Result<(StatusCode, Json<Removed>), ApiError> {
    let id = node_id(id)?;
    let is_known = app.consensus.status().borrow().node(id).is_some();
    let is_admitted = !is_known && is_admitted(&app, id).await?;
    // Read after that wait, because a node that has just started knows no members before it.
    let status = app.consensus.status().borrow().clone();
    if status.node(id).is_none() && !is_admitted {
        return Err(unknown_node(id, &status));
    }
    let requeued = remove_node(&app, id, &status).await?;
    let complete = until(&app, |now| now.node(id).is_none()).await;
    let code = if complete {
        StatusCode::OK
    } else {
        StatusCode::ACCEPTED
    };
    let body = Removed {
        id,
        removed: complete,
        requeued,
    };
    Ok((code, Json(body)))
}

/// Drain a node, or end its draining
#[utoipa::path(
    post, path = "/v1/cluster/nodes/{id}/drain", operation_id = "drain_node", tag = "cluster",
    description = "Without a body it is given no more. A leader that drains hands over. A restart of the node ends it.",
    params(("id" = u64, Path, minimum = 1, description = "The node")),
    request_body(content = Option<Drain>, example = json!({ "draining": true })),
    responses((status = 200, description = "So it is", body = Drained, example = json!({ "id": 3, "draining": true }))),
    extensions(("x-problems" = json!(["unknown-node", "no-quorum", "unconfirmed"]))),
)]
pub async fn drain(
    State(app): State<App>,
    id: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Drained>, ApiError> {
    let id = node_id(id)?;
    let bytes = body::read(&headers, body, MAX_BODY).await?;
    let draining = read_drain(&bytes)?.draining;
    let command = Command::Drain { node: id, draining };
    match propose(&app, command).await? {
        Reply::Node { .. } => Ok(Json(Drained { id, draining })),
        Reply::Rejected(Rejection::UnknownNode) => {
            let status = app.consensus.status().borrow().clone();
            Err(unknown_node(id, &status))
        }
        other => Err(unexpected(&other)),
    }
}

/// Transfer the leadership
#[utoipa::path(
    post, path = "/v1/cluster/leader", operation_id = "move_leader", tag = "cluster",
    description = "To a named voter, or to whoever is best placed; answers once that one leads.",
    request_body(content = Option<MoveLeader>, example = json!({ "node": 2 })),
    responses((status = 200, description = "It leads", body = Leader, example = json!({ "leader": 2 }))),
    extensions(("x-problems" = json!(["unknown-node", "not-a-voter", "leader-not-moved", "no-quorum"]))),
)]
pub async fn move_leader(
    State(app): State<App>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Leader>, ApiError> {
    let bytes = body::read(&headers, body, MAX_BODY).await?;
    let request = read_or(&bytes, MoveLeader::default())?;
    let status = app.consensus.status().borrow().clone();
    if let Some(node) = request.node {
        if status.node(node).is_none() {
            return Err(unknown_node(node, &status));
        }
        if !status.voters.contains(&node) {
            return Err(ApiError::new(
                ErrorType::NotAVoter,
                format!("node {node} has no vote; only voters lead"),
            )
            .with("node", node));
        }
        if status.leader == Some(node) {
            return Ok(Json(Leader { leader: node }));
        }
    }
    let client = status.leader.and_then(|leader| app.consensus.peer(leader));
    let mut client = client.ok_or(Error::NoLeader)?;
    let request = MoveLeaderRequest {
        to: request.node.unwrap_or(0),
    };
    match tokio::time::timeout(DEADLINE, client.move_leader(request)).await {
        Ok(Ok(reply)) => Ok(Json(Leader {
            leader: reply.into_inner().leader,
        })),
        Ok(Err(status)) if status.code() == Code::FailedPrecondition => Err(ApiError::new(
            ErrorType::LeaderNotMoved,
            status.message().to_owned(),
        )),
        Ok(Err(_)) | Err(_) => Err(Error::NoLeader.into()),
    }
}

/// Get the cluster's settings
#[utoipa::path(
    get, path = "/v1/cluster/settings", operation_id = "get_settings", tag = "cluster",
    responses((status = 200, description = "The settings", body = ClusterSettings, example = json!({
        "set": { "retention_s": 3600, "retention_mb": null, "replace_voter_s": null },
        "effective": { "retention_s": 3600, "retention_mb": 1024, "replace_voter_s": 30 },
    }))),
)]
pub async fn settings(State(app): State<App>) -> Json<ClusterSettings> {
    let (set, now) = (app.settings.set(), app.settings.current());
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

fn within(
    field: &'static str,
    value: Option<u64>,
    range: &std::ops::RangeInclusive<u64>,
) -> Result<Option<u64>, ApiError> {
    match value {
        Some(value) if !range.contains(&value) => Err(ApiError::invalid(
            field,
            format!(
                "{field} is {value}; it should be {} to {}",
                range.start(),
                range.end()
            ),
        )
        .with("value", value)
        .with(
            "limit",
            if value < *range.start() {
                *range.start()
            } else {
                *range.end()
            },
        )),
        value => Ok(value),
    }
}

/// Replace the cluster's settings
#[utoipa::path(
    put, path = "/v1/cluster/settings", operation_id = "put_settings", tag = "cluster",
    request_body(content = Settings, example = json!({ "retention_s": 3600 })),
    responses((status = 200, description = "The settings as they are now", body = ClusterSettings, example = json!({
        "set": { "retention_s": 3600, "retention_mb": null, "replace_voter_s": null },
        "effective": { "retention_s": 3600, "retention_mb": 1024, "replace_voter_s": 30 },
    }))),
    extensions(("x-problems" = json!(["no-quorum", "unconfirmed", "node-failing"]))),
)]
pub async fn configure(
    State(app): State<App>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<ClusterSettings>, ApiError> {
    let bytes = body::read(&headers, body, MAX_BODY).await?;
    let settings = check_settings(&body::json(&bytes)?)?;
    match propose(&app, Command::Configure { settings }).await? {
        Reply::Configured => {
            // The response and the next request to this node must see the change.
            catch_up(&app).await?;
            app.settings
                .changed(&app.consensus)
                .await
                .map_err(Error::from)?;
            Ok(self::settings(State(app)).await)
        }
        other => Err(unexpected(&other)),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::fuzz;

    #[test]
    fn unexpected_reply_is_an_internal_error() {
        let problem = unexpected(&Reply::Configured).to_json();
        assert_eq!(problem["type"], "urn:quorun:error:internal");
        assert_eq!(problem["status"], 500);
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
            let read = body::json(settings.to_string().as_bytes());
            fuzz::assert_names(
                read.and_then(|read| check_settings(&read)),
                field,
                &settings,
            );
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
                body::json(&admit).and_then(addresses).map(drop),
                read_drain(&drain).map(drop),
                read_or(&leader, MoveLeader::default()).map(drop),
                body::json(&settings).and_then(|request| check_settings(&request)).map(drop),
            ];
            for problem in read.into_iter().filter_map(Result::err) {
                fuzz::assert_actionable(&problem);
            }
        }
    }
}
