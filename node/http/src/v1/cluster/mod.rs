//! `GET /v1/cluster`: the nodes, the queue, and the state of this node's copy of the ledger.

pub(crate) mod backup;
pub(crate) mod history;
pub(crate) mod members;

use std::collections::{BTreeMap, HashMap};

use axum::extract::State;
use quorun_api::cluster::{
    Ailment, Cluster, ClusterNode, FilesHeld, JobsHeld, NodeHealth, Sandboxes,
};
use quorun_api::words::Role;
use quorun_engine::cluster::health::Health;
use quorun_engine::cluster::{self, Overview};
use quorun_model::NodeId;
use quorun_model::requirement::format_label;

use crate::error::ApiError;
use crate::render::json::Json;

// The command line knows the engine's limit through the API's crate.
const _: () =
    assert!(quorun_api::cluster::MAX_VOTERS == quorun_engine::cluster::reconciler::MAX_VOTERS);

/// Get the state of the cluster
#[utoipa::path(
    get, path = "/v1/cluster", operation_id = "get_cluster", tag = "cluster",
    description = "Returns the nodes, the leader, the queue, and this node's replication progress.",
    responses((status = 200, description = "The cluster", body = Cluster, example = json!({
        "cluster_id": "01900000-0000-7000-8000-000000000000", "node": 1, "leader": 1, "term": 3, "waits_for": [], "voters_changing": false,
        "identity": "5f0c2a9e-71d4-4b86-9c35-e2a7d80b6f13",
        "nodes": [{
            "id": 1, "http": "127.0.0.1:8080", "peer": "127.0.0.1:7000", "role": "voter", "alive": true, "ready": true,
            "reason": null, "draining": false, "lost": false, "labels": ["gpu", "memory=64g"], "slots": 2, "busy": 0,
            "health": { "can_lead": true, "can_run_jobs": true, "can_host_sessions": true, "ailments": [] },
            "sandboxes": { "warm": 2, "busy": 0, "starting": 0, "discarded": 3, "discarded_by": { "worn": 3 } },
            "disk_free_mb": 51_200, "disk_short": false, "files": { "files": 3, "bytes": 52_428_800 }, "applied_index": 117, "version": "0.3.0",
        }],
        "queue": { "jobs": 0, "bytes": 0 }, "running": 0, "finished": { "jobs": 12, "bytes": 9120 },
        "files": { "files": 3, "bytes": 52_428_800 }, "fenced": 0,
        "applied_index": 117, "state_hash": "6f1ed002ab5595859014ebf0951522d9",
    }))),
    extensions(("x-problems" = json!(["no-quorum", "node-failing"]))),
)]
pub async fn status(State(cluster): State<cluster::Cluster>) -> Result<Json<Cluster>, ApiError> {
    let overview = cluster.overview().await?;
    let (status, counters, files) = (&overview.status, &overview.counters, &overview.files);
    let members = BTreeMap::from_iter(status.nodes()).into_iter();
    let nodes = members.map(|(id, member)| render_node(&overview, *id, &member.peer));
    Ok(Json(Cluster {
        cluster_id: cluster.id().to_string(),
        identity: overview.identity.map(|identity| identity.to_string()),
        node: overview.node,
        leader: overview.leader,
        term: status.term,
        waits_for: overview.waits_for.iter().copied().collect(),
        voters_changing: status.changing,
        nodes: nodes.collect(),
        queue: JobsHeld {
            jobs: counters.queued,
            bytes: counters.queued_bytes,
        },
        running: counters.running,
        finished: JobsHeld {
            jobs: counters.finished,
            bytes: counters.finished_bytes,
        },
        files: FilesHeld {
            files: files.files,
            bytes: files.bytes,
        },
        fenced: counters.fenced,
        applied_index: overview.applied_index,
        state_hash: overview.state_hash.to_string(),
    }))
}

/// Renders the node with this id and peer address.
fn render_node(overview: &Overview, id: NodeId, address: &str) -> ClusterNode {
    let status = &overview.status;
    let node = overview.records.get(&id);
    let peer = overview.reports.get(&id);
    let report = peer.and_then(|p| p.report.as_ref());
    ClusterNode {
        id,
        http: node.map(|n| n.http.clone()),
        peer: address.to_owned(),
        role: if status.voters.contains(&id) {
            Role::Voter
        } else if status.worker_nodes.contains_key(&id) {
            Role::Executor
        } else {
            Role::Learner
        },
        alive: id == overview.node || peer.is_some_and(|p| p.alive),
        ready: report.is_some_and(|r| r.ready),
        reason: report
            .map(|r| r.not_ready_reason.clone())
            .filter(|r| !r.is_empty()),
        health: overview.health.get(&id).map(render_health),
        draining: node.is_some_and(|n| n.draining),
        lost: node.is_some_and(|n| n.lost),
        labels: node
            .iter()
            .flat_map(|n| &n.labels)
            .map(|(name, value)| format_label(name, value))
            .collect(),
        slots: node.map(|n| n.slots),
        busy: node.map(|n| n.busy),
        storing: node.map(|n| n.storing.len() as u64).filter(|n| *n > 0),
        sandboxes: report.map(|r| sandboxes(&r.sandboxes)),
        disk_free_mb: report.map(|r| r.disk_free_mib).filter(|free| *free > 0),
        disk_short: report.is_some_and(|r| r.disk_short || r.disk_low),
        unreadable_files: report
            .and_then(|r| Some(r.files.as_ref()?.unreadable))
            .filter(|count| *count > 0),
        files: report.and_then(|r| r.files.as_ref()).map(|held| FilesHeld {
            files: held.files,
            bytes: held.bytes,
        }),
        applied_index: report.map(|r| r.applied_index),
        version: node.map(|n| n.version.clone()),
    }
}

fn render_health(health: &Health) -> NodeHealth {
    let ailments = health.ailments.iter().map(|ailment| Ailment {
        cause: ailment.cause.as_str().to_owned(),
        message: ailment.message.clone(),
    });
    NodeHealth {
        can_lead: health.can_lead(),
        can_run_jobs: health.is_well(),
        can_host_sessions: health.can_host_sessions(),
        ailments: ailments.collect(),
    }
}

/// Returns the counts of a report, with each `discarded.REASON` in `discarded_by`.
fn sandboxes(counts: &HashMap<String, u64>) -> Sandboxes {
    let count = |name: &str| counts.get(name).copied();
    let reasons = counts.iter().filter_map(|(name, count)| {
        let reason = name.strip_prefix("discarded.")?;
        Some((reason.to_owned(), *count))
    });
    Sandboxes {
        busy: count("busy"),
        discarded: count("discarded"),
        discarded_by: reasons.collect(),
        forks: count("forks"),
        sessions: count("sessions"),
        starting: count("starting"),
        warm: count("warm"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn reasons_are_listed_after_total() {
        let counts = [("warm", 2), ("discarded", 3), ("discarded.worn", 3)];
        let counts = counts.map(|(name, count)| (name.to_owned(), count));
        let rendered = sandboxes(&HashMap::from(counts));
        let expected = json!({ "warm": 2, "discarded": 3, "discarded_by": { "worn": 3 } });
        assert_eq!(json!(rendered), expected);
    }
}
