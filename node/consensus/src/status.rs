//! Role and progress of this node in the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{Instant as _, RaftMetrics, ServerState};
use quorun_model::NodeId;
use quorun_proto::v1;
use quorun_storage::{Member, failure};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::types::{StoredMembership, TypeConfig, next_index};

/// Addresses of the worker nodes. They are shared, because there may be hundreds.
pub(crate) type WorkerNodes = Arc<BTreeMap<NodeId, Member>>;

/// Role and progress of a node in its cluster. Changes of the three index fields alone do not
/// notify receivers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// Current leader, as far as this node knows.
    pub leader: Option<NodeId>,
    /// True if this node leads.
    pub leading: bool,
    /// Current term of this node.
    pub term: u64,
    /// Index of the last entry in this node's log. Also 0 if there is none.
    pub last_log_index: u64,
    /// Index of the last entry that the local ledger shows. Also 0 if there is none.
    pub applied_index: u64,
    /// Index of the last entry that was purged from this node's log. Also 0 if there is none.
    pub purged_index: u64,
    /// Nodes that vote.
    pub voters: BTreeSet<NodeId>,
    /// True while the voters are being changed. `voters` then contains both the old and the new
    /// ones.
    pub changing: bool,
    /// Nodes that follow without a vote.
    pub learners: BTreeSet<NodeId>,
    /// Addresses of all voters and learners.
    pub members: BTreeMap<NodeId, Member>,
    /// Addresses of the nodes that only execute jobs. They are no members.
    pub worker_nodes: Arc<BTreeMap<NodeId, Member>>,
    /// True if this node has joined a cluster.
    pub initialized: bool,
    /// True if this node leads and a majority has acknowledged it within its lease. It then accepts
    /// proposals.
    pub quorum: bool,
}

impl Status {
    /// Returns the addresses of a member or a worker node.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&Member> {
        self.members.get(&id).or_else(|| self.worker_nodes.get(&id))
    }

    /// Returns all members, then all worker nodes.
    pub fn nodes(&self) -> impl Iterator<Item = (&NodeId, &Member)> {
        self.members.iter().chain(self.worker_nodes.iter())
    }

    /// Returns the part that is the same on all nodes.
    pub(crate) fn to_proto(&self) -> v1::ClusterState {
        let listed = |nodes: &BTreeMap<NodeId, Member>| {
            let nodes = nodes.clone().into_iter();
            let member = |(id, Member { peer, http })| v1::Member { id, peer, http };
            nodes.map(member).collect()
        };
        v1::ClusterState {
            leader: self.leader.unwrap_or(0),
            term: self.term,
            voters: self.voters.iter().copied().collect(),
            changing: self.changing,
            members: listed(&self.members),
            worker_nodes: listed(&self.worker_nodes),
        }
    }

    /// Returns the status of a worker node.
    pub(crate) fn from_proto(cluster: v1::ClusterState) -> Self {
        let by_id = |nodes: Vec<v1::Member>| -> BTreeMap<NodeId, Member> {
            let member = |v1::Member { id, peer, http }| (id, Member { peer, http });
            nodes.into_iter().map(member).collect()
        };
        let (members, voters) = (by_id(cluster.members), BTreeSet::from_iter(cluster.voters));
        let learners = members.keys().filter(|id| !voters.contains(id));
        Self {
            leader: Some(cluster.leader).filter(|leader| *leader != 0),
            term: cluster.term,
            changing: cluster.changing,
            initialized: !voters.is_empty(),
            learners: learners.copied().collect(),
            worker_nodes: Arc::new(by_id(cluster.worker_nodes)),
            voters,
            members,
            ..Self::default()
        }
    }
}

/// Progress of the log, the ledger and the followers. It changes only with entries and snapshots.
/// Raft's own metrics also change with every heartbeat and would wake their receivers each time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// Index after the last entry.
    pub(crate) end: u64,
    /// Index after the last applied entry.
    pub(crate) applied: u64,
    /// Index after the last entry that the newest snapshot covers.
    pub(crate) covered: u64,
    /// Index after the last entry that each node has in its log. Empty unless this node leads.
    pub(crate) matched: BTreeMap<NodeId, u64>,
}

impl Progress {
    pub(crate) fn of(metrics: &RaftMetrics<TypeConfig>) -> Self {
        let matched = metrics.replication.iter().flatten();
        Self {
            end: metrics.last_log_index.map_or(0, |index| index + 1),
            applied: next_index(metrics.last_applied.as_ref()),
            covered: next_index(metrics.snapshot.as_ref()),
            matched: matched
                .map(|(id, matched)| (*id, next_index(matched.as_ref())))
                .collect(),
        }
    }
}

/// Keeps the status and the progress up to date, and reports when Raft has ended.
pub(crate) async fn run(
    mut metrics: WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>,
    mut applied: watch::Receiver<u64>,
    mut worker_nodes: watch::Receiver<WorkerNodes>,
    lease: Duration,
    status: watch::Sender<Status>,
    progress: watch::Sender<Progress>,
    fatal: watch::Sender<Option<String>>,
) {
    let mut now = Status::default();
    let mut membership = Arc::default();
    loop {
        let (lapse, ended) = {
            let metrics = metrics.borrow_and_update();
            let far = Progress::of(&metrics);
            progress.send_if_modified(|current| {
                let changed = *current != far;
                if changed {
                    *current = far;
                }
                changed
            });
            let applied = *applied.borrow_and_update();
            let worker_nodes = worker_nodes.borrow_and_update().clone();
            // The members are copied only when they change.
            if !Arc::ptr_eq(&membership, &metrics.membership_config) {
                membership = Arc::clone(&metrics.membership_config);
                set_members(&mut now, &membership);
            }
            now.worker_nodes = worker_nodes;
            let lapse = set_role(&mut now, &metrics, applied, lease);
            let ended = metrics
                .running_state
                .as_ref()
                .err()
                .map(ToString::to_string);
            (lapse, ended)
        };
        status.send_if_modified(|current| {
            // These fields change with every entry and do not wake receivers.
            current.last_log_index = now.last_log_index;
            current.applied_index = now.applied_index;
            current.purged_index = now.purged_index;
            let changed = *current != now;
            if changed {
                current.clone_from(&now);
            }
            changed
        });
        if let Some(ended) = ended {
            failure::report(&fatal, || ended);
            return;
        }
        let lapsed = async {
            match lapse {
                Some(at) => tokio::time::sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            changed = metrics.changed() => if changed.is_err() {
                // Raft reports why it ends unless it panicked. Without this, the node would still
                // seem to be alive.
                failure::report(&fatal, || "raft has ended without saying why".to_owned());
                return;
            },
            changed = applied.changed() => if changed.is_err() { return },
            Ok(()) = worker_nodes.changed() => {}
            () = lapsed => {}
        }
    }
}

/// Sets the fields of a status that depend only on the membership.
fn set_members(status: &mut Status, stored: &StoredMembership) {
    let membership = stored.membership();
    status.voters = membership.voter_ids().collect();
    status.initialized = !status.voters.is_empty();
    status.changing = membership.get_joint_config().len() > 1;
    status.learners = membership.non_write_voter_ids().collect();
    let members = membership.nodes().map(|(id, member)| (*id, member.clone()));
    status.members = members.collect();
}

/// Sets this node's role and progress in a status that has the members. Returns the time at which a
/// leader loses its quorum unless it hears from its followers.
fn set_role(
    status: &mut Status,
    metrics: &RaftMetrics<TypeConfig>,
    applied: u64,
    lease: Duration,
) -> Option<Instant> {
    let leading =
        metrics.state == ServerState::Leader && metrics.current_leader == Some(metrics.id);
    let alone = status.voters.len() == 1 && status.voters.contains(&metrics.id);
    let acknowledged = metrics.last_quorum_acked.as_ref().map(|at| at.elapsed());
    let left = acknowledged.and_then(|age| lease.checked_sub(age));

    status.leader = metrics.current_leader;
    status.leading = leading;
    status.term = metrics.current_term;
    status.quorum = leading && (alone || left.is_some());
    status.last_log_index = metrics.last_log_index.unwrap_or(0);
    status.applied_index = next_index(metrics.last_applied.as_ref())
        .max(applied)
        .saturating_sub(1);
    status.purged_index = metrics.purged.as_ref().map_or(0, |id| id.index);

    left.filter(|_| leading && !alone)
        .map(|left| Instant::now() + left + Duration::from_millis(1))
}
