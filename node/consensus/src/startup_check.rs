//! Startup loss check: before a node takes part, it asks its peers what they know about it.
//!
//! A disk can lose data without leaving a trace, for example if an old copy of the whole data
//! folder is restored, or if a node with a known id starts with an empty folder. Everything in such
//! a folder is consistent, including the watermark. But the node may have cast votes or
//! acknowledged entries that it no longer knows of, and could then be counted twice towards a
//! majority. Its peers still know: the ledger holds the number of the node's last start, the leader
//! knows how far its log reached, and every node knows the progress that the leader has reported
//! for all others. A node therefore asks before it votes, and does not take part if a peer knows
//! more about it than it does itself.
//!
//! A node with an empty folder waits until every member on its list has answered. It forms a
//! cluster only if all of them are empty too, because a silent one may hold the jobs of a cluster
//! whose other disks were lost. If a cluster exists, answers from most members are enough: at least
//! one of them has seen any decision that the node's vote contributed to. Any other node asks once
//! and continues without the silent ones, because a cluster must be able to start after all nodes
//! were down.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver as _;
use parking_lot::Mutex;
use quorun_ledger::{NodeId, StoreError};
use quorun_proto::v1::{RecallReply, RecallRequest, Standing};
use quorun_storage::{Member, blocking};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::error::Error;
use crate::history_guard::{HistoryGuard, different};
use crate::network::Peers;
use crate::state_machine::Raft;
use crate::types::next_index;

/// Time limit for the answer of one peer.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Delay before silent peers are asked again.
const RETRY: Duration = Duration::from_millis(200);

/// Peer progress: how far each node has applied the log, as far as it has reported. Kept in memory
/// only.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerProgress(Arc<Mutex<BTreeMap<NodeId, u64>>>);

impl PeerProgress {
    /// Records that a node has applied the entries below `next`, and thus had them on its disk.
    pub(crate) fn record(&self, node: NodeId, next: u64) {
        let mut progress = self.0.lock();
        let known = progress.entry(node).or_default();
        *known = next.max(*known);
    }

    fn next_index(&self, node: NodeId) -> u64 {
        self.0.lock().get(&node).copied().unwrap_or(0)
    }
}

/// Decision whether this node forms a new cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Formation {
    /// Undecided: these nodes have not reported yet whether they belong to a cluster.
    WaitsFor(BTreeSet<NodeId>),
    /// No cluster exists, and this node forms one.
    New,
    /// A cluster exists, or other nodes form it.
    Exists,
}

impl Formation {
    pub(crate) fn at_start(
        guard: &HistoryGuard,
        id: NodeId,
        members: &BTreeMap<NodeId, Member>,
    ) -> Self {
        if standing(guard) == Standing::Member {
            return Self::Exists;
        }
        let others = members.keys().copied().filter(|other| *other != id);
        Self::WaitsFor(others.collect())
    }
}

/// Returns what this node knows about another one, and its own state.
pub(crate) async fn answer(
    node: NodeId,
    raft: &Raft,
    guard: &HistoryGuard,
    peer_progress: &PeerProgress,
) -> Result<RecallReply, StoreError> {
    let view = guard.ledger.view();
    let record = blocking(move || view.node(node))
        .await
        .map_err(|error| StoreError::Io(error.to_string()))??;
    let metrics = raft.metrics();
    let replication = metrics.borrow_watched().replication.clone();
    let matched = replication.and_then(|progress| progress.get(&node).copied().flatten());
    // Must be read before the history, so that the history covers everything that is committed.
    let settled = guard.settled();
    Ok(RecallReply {
        incarnation: record.map_or(0, |record| record.incarnation),
        next_index: peer_progress
            .next_index(node)
            .max(next_index(matched.as_ref())),
        standing: standing(guard).into(),
        history: guard.log.history().terms(),
        settled,
    })
}

fn standing(guard: &HistoryGuard) -> Standing {
    let log = guard.log.range();
    if log.voted || log.last.is_some() {
        Standing::Member
    } else {
        Standing::Empty
    }
}

/// Startup loss check of this node.
pub(crate) struct StartupCheck {
    pub(crate) id: NodeId,
    /// Number of this start.
    pub(crate) incarnation: u64,
    pub(crate) guard: HistoryGuard,
    /// Nodes to ask.
    pub(crate) members: BTreeMap<NodeId, Member>,
    /// See [`Options::form_incomplete`](crate::Options::form_incomplete).
    pub(crate) form_incomplete: bool,
    pub(crate) peers: Arc<Peers>,
    pub(crate) formation: watch::Sender<Formation>,
}

impl StartupCheck {
    /// Runs the check. Returns once this node may take part.
    pub(crate) async fn run(mut self) -> Result<(), Error> {
        self.members.remove(&self.id);
        let exists = *self.formation.borrow() == Formation::Exists;
        let mut logged = None;
        loop {
            let asked = self
                .members
                .iter()
                .map(|(id, member)| self.ask(*id, member));
            let answers: BTreeMap<_, _> = join_all(asked).await.into_iter().flatten().collect();
            for (id, reply) in &answers {
                self.compare(*id, reply)?;
            }
            self.compare_histories(&answers)?;
            if exists {
                return Ok(());
            }
            let formation = self.formation(&answers);
            self.formation.send_replace(formation.clone());
            let Formation::WaitsFor(nodes) = formation else {
                return Ok(());
            };
            if logged.as_ref() != Some(&nodes) {
                tracing::info!(
                    ?nodes,
                    "waiting for the answers of these nodes: no cluster is formed before every node of the list has said that it is empty"
                );
                logged = Some(nodes);
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Decides from the answers whether an empty node may form a cluster.
    fn formation(&self, answers: &BTreeMap<NodeId, RecallReply>) -> Formation {
        let all_empty = answers
            .values()
            .all(|answer| answer.standing() == Standing::Empty);
        let silent: BTreeSet<NodeId> = self
            .members
            .keys()
            .filter(|id| !answers.contains_key(id))
            .copied()
            .collect();
        let most = answers.len() >= self.members.len().div_ceil(2);
        let exists = answers
            .values()
            .any(|answer| answer.standing() == Standing::Member);
        if !silent.is_empty() && !(most && (exists || self.form_incomplete)) {
            return Formation::WaitsFor(silent);
        }
        if all_empty {
            Formation::New
        } else {
            Formation::Exists
        }
    }

    async fn ask(&self, id: NodeId, member: &Member) -> Option<(NodeId, RecallReply)> {
        let mut client = self.peers.consensus(id, &member.peer).ok()?;
        let request = RecallRequest { node: self.id };
        let reply = timeout(TIMEOUT, client.recall(request)).await.ok()?.ok()?;
        Some((id, reply.into_inner()))
    }

    fn compare(&self, peer: NodeId, known: &RecallReply) -> Result<(), Error> {
        let next = quorun_storage::next_index(self.guard.log.range().last.as_ref());
        let what = if known.incarnation >= self.incarnation {
            format!(
                "node {peer} knows of start {} of this node, but to its data folder this is start {}",
                known.incarnation, self.incarnation
            )
        } else if known.next_index > next {
            format!(
                "node {peer} knows that this node had {} entries, but its log ends after {next}",
                known.next_index
            )
        } else {
            return Ok(());
        };
        Err(Error::Storage(quorun_storage::Error::Damaged {
            path: self.guard.data_dir.clone(),
            what,
        }))
    }

    /// Returns an error if most nodes have applied different entries than this one. If fewer
    /// differ, the comparison with the leader's log decides later which nodes are wrong.
    fn compare_histories(&self, answers: &BTreeMap<NodeId, RecallReply>) -> Result<(), Error> {
        let (own, settled) = (self.guard.log.history(), self.guard.settled());
        let differ = answers.iter().filter_map(|(id, answer)| {
            let settled = settled.min(answer.settled);
            Some((id, own.conflict(&answer.history, u64::MAX, settled)?))
        });
        let differ: Vec<_> = differ.collect();
        let nodes = self.members.len() + 1;
        match differ.first() {
            Some((id, difference)) if 2 * differ.len() > nodes => {
                let others = format!("node {id}");
                let why = different(&others, *difference, &self.guard.data_dir);
                Err(Error::Diverged(why))
            }
            _ => Ok(()),
        }
    }
}
