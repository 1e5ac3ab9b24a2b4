//! Startup loss check: before a node takes part, it asks its peers what they know about it.
//!
//! A disk can lose data without leaving a trace, for example if an old copy of the whole data
//! directory is restored, or if a node with a known id starts with an empty directory. Everything in such
//! a directory is consistent, including the watermark. But the node may have cast votes or
//! acknowledged entries that it no longer knows of, and could then be counted twice towards a
//! majority. Its peers still know: the ledger holds the number of the node's last start, the leader
//! knows how far its log reached, and every node knows the progress that the leader has reported
//! for all others. A node therefore asks before it votes, and does not take part if a peer knows
//! more about it than it does itself.
//!
//! A node with an empty directory waits until every member on its list has answered. It forms a
//! cluster only if all of them are empty too, because a silent one may hold the jobs of a cluster
//! whose other disks were lost. If a cluster exists, answers from most members are enough: at least
//! one of them has seen any decision that the node's vote contributed to. Any other node needs one
//! answer and continues without the silent ones, because a cluster must be able to start after all
//! nodes were down. Until that answer it is in quarantine, however late the network comes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;
use parking_lot::Mutex;
use quorun_ledger::StoreError;
use quorun_model::NodeId;
use quorun_proto::v1::{RecallReply, RecallRequest, Standing};
use quorun_storage::{Member, blocking};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::error::Error;
use crate::history_guard::{HistoryGuard, different};
use crate::network::Peers;
use crate::state_machine::Raft;
use crate::types::next_index;

/// Time limit for the answer of one peer.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Delay before silent peers are asked again.
const RETRY: Duration = Duration::from_millis(200);
/// Time after which a member stops waiting for its former peers, if it is in touch with nodes that are
/// empty or that it does not know.
const PEERS_GONE: Duration = Duration::from_secs(60);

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
        .map_err(|error| StoreError::Io(error.to_string()))?;
    // The repair of a damaged ledger can need the caller's vote, which needs this answer.
    let record = match record {
        Err(_) if guard.ledger.damage().is_some() => None,
        record => record?,
    };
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
    /// Runs the check, and starts Raft. Returns once this node takes part.
    pub(crate) async fn run(mut self, raft: &Raft) -> Result<(), Error> {
        self.members.remove(&self.id);
        if *self.formation.borrow() == Formation::Exists {
            self.check_member(raft).await?;
        } else {
            self.check_empty_node().await?;
        }
        self.peers.quarantine.set(false);
        raft.run();
        Ok(())
    }

    async fn check_member(&self, raft: &Raft) -> Result<(), Error> {
        let began = Instant::now();
        let mut is_running = false;
        loop {
            let answers = self.ask_all().await;
            self.compare_all(&answers)?;
            let knows_nothing = |answer: &RecallReply| answer.standing() == Standing::Empty;
            if !answers.values().all(knows_nothing) || answers.len() == self.members.len() {
                return Ok(());
            }

            // The network works, so the silent peers may be gone for good.
            let mut callers = self.peers.quarantine.callers().into_iter();
            let has_stranger = callers.any(|caller| !self.members.contains_key(&caller));
            if (has_stranger || !answers.is_empty()) && began.elapsed() > PEERS_GONE {
                return Ok(());
            }

            if !std::mem::replace(&mut is_running, true) {
                let nodes: Vec<_> = self.members.keys().collect();
                tracing::info!(
                    ?nodes,
                    "this node takes part once it reaches one of these nodes"
                );
                self.peers.quarantine.set(true);
                raft.run();
            }
            tokio::time::sleep(RETRY).await;
            // Only a single voter can be elected in quarantine.
            if raft.metrics().borrow_watched().state == ServerState::Leader {
                return Ok(());
            }
        }
    }

    async fn check_empty_node(&self) -> Result<(), Error> {
        let mut logged = None;
        loop {
            let answers = self.ask_all().await;
            self.compare_all(&answers)?;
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

    async fn ask_all(&self) -> BTreeMap<NodeId, RecallReply> {
        let asked = self.members.iter();
        let asked = asked.map(|(id, member)| self.ask(*id, member));
        join_all(asked).await.into_iter().flatten().collect()
    }

    fn compare_all(&self, answers: &BTreeMap<NodeId, RecallReply>) -> Result<(), Error> {
        for (id, reply) in answers {
            self.compare(*id, reply)?;
        }
        self.compare_histories(answers)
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
        let mut client = self.peers.recall(id, &member.peer).ok()?;
        let request = RecallRequest { node: self.id };
        let reply = timeout(TIMEOUT, client.recall(request)).await.ok()?.ok()?;
        Some((id, reply.into_inner()))
    }

    fn compare(&self, peer: NodeId, known: &RecallReply) -> Result<(), Error> {
        let next = quorun_storage::next_index(self.guard.log.range().last.as_ref());
        let what = if known.incarnation >= self.incarnation {
            format!(
                "node {peer} knows of start {} of this node, but to its data directory this is start {}",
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
