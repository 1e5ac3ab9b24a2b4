//! State of the cluster and of this node, as this node sees them.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::BoxFuture;
use quorun_consensus::Status;
use quorun_ledger::{Counters, Node, StateHash};
use quorun_model::{FileTotals, NodeId};
use quorun_proto::v1::PeerReport;
use uuid::Uuid;

use super::health::Health;
use super::{Cluster, Error};
use crate::cluster::health::Cause;
use crate::{jobs, ledger};

/// State of the cluster.
#[derive(Debug)]
pub struct Overview {
    /// Id of this node.
    pub node: NodeId,
    /// Random identity of the cluster, once the ledger has one.
    pub identity: Option<Uuid>,
    /// The leader, unless this node has lost contact with it.
    pub leader: Option<NodeId>,
    /// Members and term of the Raft group.
    pub status: Status,
    /// Nodes whose answer this node needs before it forms the cluster.
    pub waits_for: BTreeSet<NodeId>,
    /// Records of the nodes in the ledger.
    pub records: BTreeMap<NodeId, Node>,
    /// Latest reports of the nodes.
    pub reports: BTreeMap<NodeId, PeerReport>,
    /// Health of the nodes that are alive.
    pub health: BTreeMap<NodeId, Health>,
    /// Numbers and sizes of the jobs.
    pub counters: Counters,
    /// Number and size of the stored files.
    pub files: FileTotals,
    /// Index of the last log entry that this node has applied.
    pub applied_index: u64,
    /// Hash of the ledger after that entry.
    pub state_hash: StateHash,
}

/// Purpose for which a node can be ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// It has a leader, and does not drain.
    Requests,
    /// It has also caught up, is healthy, and executes jobs.
    Work,
}

/// Whether this node is ready for a [`Purpose`].
#[derive(Debug)]
pub struct Readiness {
    /// Reasons why it is not. Empty if the node is ready.
    pub reasons: Vec<String>,
    /// Id of this node.
    pub node: NodeId,
    /// The leader, unless this node has lost contact with it.
    pub leader: Option<NodeId>,
    /// Index of the last log entry that this node has applied.
    pub applied_index: u64,
}

impl Cluster {
    /// Returns the state of the cluster.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub fn overview(&self) -> BoxFuture<'_, Result<Overview, Error>> {
        Box::pin(async move {
            let inner = &self.inner;
            let read = ledger::read(&inner.consensus, |view| {
                let (nodes, counters) = (view.nodes()?, view.counters()?);
                Ok((nodes, counters, view.all_files()?, view.identity()?))
            });
            let (nodes, counters, files, identity) = read.await?;
            let consensus = inner.consensus.clone();
            let state = tokio::task::spawn_blocking(move || consensus.state()).await;
            let state = state.ok().and_then(Result::ok);
            let (applied_index, state_hash) = state.ok_or(jobs::Error::Stopped)?;
            let status = inner.status();
            let peers = inner.membership.peers().await;
            let alive = peers
                .iter()
                .filter(|peer| peer.alive)
                .filter_map(|peer| peer.report.as_ref());
            let mut health =
                BTreeMap::from_iter(alive.map(|report| (report.id, Health::of(report))));
            health.insert(inner.membership.id(), inner.membership.health());
            let reports = peers
                .into_iter()
                .filter_map(|peer| Some((peer.report.as_ref()?.id, peer)));
            Ok(Overview {
                node: inner.membership.id(),
                identity,
                leader: status.leader.filter(|_| inner.liveness.in_touch()),
                status,
                waits_for: inner.consensus.waits_for(),
                records: nodes.into_iter().map(|node| (node.id, node)).collect(),
                reports: reports.collect(),
                health,
                counters,
                files,
                applied_index,
                state_hash,
            })
        })
    }

    /// Returns whether this node is ready for a purpose.
    pub fn readiness(&self, purpose: Purpose) -> BoxFuture<'_, Readiness> {
        Box::pin(async move {
            let inner = &self.inner;
            let status = inner.status();
            let mut reasons = Vec::new();
            if !status.initialized {
                reasons.push("the cluster has not formed yet".to_owned());
            }
            let silent = inner.consensus.waits_for();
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
                None => reasons.push(
                    "there is no leader: fewer than half of the voters reach each other".to_owned(),
                ),
                Some(_) if status.leading && !status.quorum => {
                    reasons.push("this node leads, but does not reach a majority".to_owned());
                }
                Some(leader) if !inner.liveness.in_touch() => reasons.push(format!(
                    "there is no leader that this node reaches; the last one was node {leader}"
                )),
                Some(_) => {}
            }
            if !inner.membership.announced() {
                reasons.push(
                    "this node has not caught up with the ledger, or was declared lost".to_owned(),
                );
            }
            let health = inner.membership.health();
            if purpose == Purpose::Requests {
                if inner.membership.draining() {
                    reasons.push("this node takes no work: draining".to_owned());
                }
                if health.has(Cause::Stuck) || health.has(Cause::Lagging) {
                    reasons
                        .push("this node's ledger is behind, so its reads would wait".to_owned());
                }
            } else if let Some(reason) = inner.membership.refusal(&health) {
                reasons.push(format!("this node takes no work: {reason}"));
            } else if inner.consensus.metrics().syncs.times().pending > ledger::DEADLINE {
                reasons.push(
                    "the disk does not finish a sync, and no majority does better".to_owned(),
                );
            }
            let id = inner.membership.id();
            let own = ledger::read_few(&inner.consensus, move |view| view.node(id));
            // Without a leader, a worker node may wait in vain. So may a stalled member.
            let can_read = !health.is_stalled()
                && (!inner.consensus.is_worker_node() || inner.liveness.in_touch());
            if can_read && matches!(own.await, Ok(Some(own)) if own.draining) {
                reasons.push("this node takes no work: it was drained by request".to_owned());
            }
            Readiness {
                reasons,
                node: id,
                leader: status.leader.filter(|_| inner.liveness.in_touch()),
                applied_index: status.applied_index,
            }
        })
    }

    /// Returns the advertised HTTP addresses of the nodes, or none if the ledger cannot be read.
    pub fn http_addresses(&self) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async move {
            let nodes = ledger::read_few(&self.inner.consensus, |view| view.nodes()).await;
            let nodes = nodes.unwrap_or_default().into_iter();
            nodes.map(|node| node.http).collect()
        })
    }
}
