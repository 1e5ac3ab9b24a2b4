//! Consensus on a worker node, which is no member of the Raft group and has neither log nor
//! ledger.
//!
//! The node follows the [feed](crate::feeds) of one member, its upstream, and reads each record from
//! there (`records`). It sends proposals and asks for read indexes like any follower. It has the
//! following invariants:
//!
//! - No read shows an older ledger than an earlier read or event did, whichever member answers it.
//! - Events that may have been missed between two feeds are followed by [`LedgerChange::Resumed`].
//! - The node leaves an upstream that has not kept up with the leader for [`TIMEOUT`].
//! - It returns to the member that its id names once that one answers.

mod records;

use std::collections::{BTreeSet, HashSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorun_ledger::{Counters, Event, Record as _, StateHash, keys};
use quorun_model::{JobId, NodeId};
use quorun_proto::v1::read_records_request::Wanted;
use quorun_proto::v1::{self};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;

pub use self::records::Records;
use crate::feeds::{self, TICK};
use crate::metrics::Metrics;
use crate::network::{ConsensusClient, Peers};
use crate::state_machine::LedgerChange;
use crate::status::Status;

/// Time in which an upstream must show what the leader has applied.
const TIMEOUT: Duration = TICK.saturating_mul(3);
/// Maximum interval between two reports of a worker node, whose answers show whether its upstream
/// keeps up.
pub const WORKER_NODE_REPORTS_EVERY: Duration = TICK;
/// Time in which a worker node learns of a new leader, although two members hang.
pub const WORKER_NODE_FINDS_LEADER: Duration = TIMEOUT.saturating_mul(2);
/// Interval at which a node that follows a substitute asks whether its own member is back.
const RETURN_EVERY: Duration = Duration::from_secs(30);
/// Pause before another member is asked for a feed.
const PAUSE: Duration = Duration::from_millis(100);

/// Jobs whose events a worker node receives in addition to its own. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Subscriptions(mpsc::UnboundedSender<(JobId, bool)>);

impl Subscriptions {
    /// Begins or ends the events of a job. [`LedgerChange::Watching`] confirms the beginning.
    pub fn set(&self, job: JobId, is_watched: bool) {
        // Consensus may have ended.
        let _ = self.0.send((job, is_watched));
    }
}

/// Connection of a worker node to the ledger.
#[derive(Debug)]
pub(crate) struct Upstream {
    pub(crate) subscriptions: Subscriptions,
    /// Index after the last entry that every read must show.
    pub(crate) next: watch::Sender<u64>,
    /// Index of the last entry that the leader has applied, from its last answer to a report.
    pub(crate) leader_index: watch::Sender<u64>,
    /// Index of an entry, and the state hash that an upstream had about then.
    pub(crate) state: Mutex<(u64, StateHash)>,
    /// Client of the member. `None` between two feeds.
    client: watch::Sender<Option<ConsensusClient>>,
    runtime: tokio::runtime::Handle,
    metrics: Arc<Metrics>,
}

impl Upstream {
    /// Makes later reads show the entries before `next`.
    pub(crate) fn advance(&self, next: u64) {
        self.next.send_if_modified(|known| {
            let is_later = next > *known;
            *known = next.max(*known);
            is_later
        });
    }
}

/// Dependencies of the loop that follows the feeds.
pub(crate) struct Dependencies {
    pub(crate) id: NodeId,
    pub(crate) peers: Arc<Peers>,
    pub(crate) metrics: Arc<Metrics>,
    /// Initially it has the members that are asked first.
    pub(crate) status: watch::Sender<Status>,
    pub(crate) notices: mpsc::UnboundedSender<LedgerChange>,
}

/// Creates the connection and the future that drives it.
pub(crate) fn upstream(parts: Dependencies) -> (Arc<Upstream>, impl Future<Output = ()> + Send) {
    let (subscriptions, changes) = mpsc::unbounded_channel();
    let upstream = Arc::new(Upstream {
        subscriptions: Subscriptions(subscriptions),
        next: watch::Sender::new(0),
        leader_index: watch::Sender::new(0),
        state: Mutex::default(),
        client: watch::Sender::new(None),
        runtime: tokio::runtime::Handle::current(),
        metrics: parts.metrics.clone(),
    });
    let follower = Follower {
        parts,
        upstream: upstream.clone(),
        changes,
        watched: HashSet::new(),
        failed: BTreeSet::new(),
    };
    (upstream, follower.run())
}

struct Follower {
    parts: Dependencies,
    upstream: Arc<Upstream>,
    changes: mpsc::UnboundedReceiver<(JobId, bool)>,
    watched: HashSet<JobId>,
    /// Members whose feeds have failed since one last kept up with the leader.
    failed: BTreeSet<NodeId>,
}

/// Chooses the upstream of node `id`. The nodes spread evenly over the members, and spare the leader.
/// An election or a failure moves only those whose member it concerns.
fn choose(id: NodeId, status: &Status, failed: &BTreeSet<NodeId>) -> Option<NodeId> {
    let pick = |number: u64, nodes: &[NodeId]| {
        let place = number.checked_rem(nodes.len() as u64)?;
        nodes.get(usize::try_from(place).ok()?).copied()
    };
    let all = Vec::from_iter(status.members.keys().copied());
    let left = all.iter().filter(|node| !failed.contains(node));
    let (leader, others): (Vec<NodeId>, Vec<NodeId>) =
        left.partition(|node| Some(**node) == status.leader);
    let own = pick(id, &all).filter(|own| others.contains(own));
    own.or_else(|| pick(id.checked_div(all.len() as u64)?, &others))
        .or(leader.first().copied())
}

/// Waits until node `id` should follow another member than `upstream`, and that member answers.
async fn better_upstream(
    id: NodeId,
    upstream: NodeId,
    mut status: watch::Receiver<Status>,
    peers: Arc<Peers>,
) {
    loop {
        let now = status.borrow_and_update().clone();
        if let Some(better) = choose(id, &now, &BTreeSet::new()).filter(|node| *node != upstream)
            && let Ok(mut client) = peers.ledger(better, &now.members[&better].peer)
        {
            let request = v1::ReadRecordsRequest {
                next_index: now.applied_index + 1,
                wanted: Some(Wanted::Key(Bytes::from_static(keys::COUNTERS))),
            };
            if let Ok(Ok(_)) = timeout(TICK, client.read_records(request)).await {
                return;
            }
        }
        let elected = status.wait_for(|later| later.leader != now.leader);
        let _ = timeout(RETURN_EVERY, elected).await;
    }
}

fn to_bytes(job: JobId) -> Bytes {
    Bytes::copy_from_slice(job.as_bytes())
}

impl Follower {
    async fn run(mut self) {
        let mut last_reason = String::new();
        loop {
            let status = self.parts.status.borrow().clone();
            let Some(node) = choose(self.parts.id, &status, &self.failed) else {
                tracing::warn!(last_reason, "this node can follow no member of the cluster");
                self.failed.clear();
                tokio::time::sleep(TICK).await;
                continue;
            };
            let ended = self.follow(node, &status.members[&node].peer).await;
            self.upstream.client.send_replace(None);
            match ended {
                Ok(()) => self.failed.clear(),
                Err(reason) => {
                    tracing::info!(upstream = node, reason, "the feed of the ledger has ended");
                    last_reason = reason;
                    self.failed.insert(node);
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    /// Follows one member until there is a better one. The error says why its feed has ended.
    async fn follow(&mut self, node: NodeId, address: &str) -> Result<(), String> {
        let client = self.parts.peers.ledger(node, address);
        let mut client = client.map_err(|error| error.to_string())?;
        while let Ok((job, is_watched)) = self.changes.try_recv() {
            self.note(job, is_watched);
        }
        let (requests, outgoing) = mpsc::unbounded_channel();
        // The receiver exists.
        let _ = requests.send(v1::FollowRequest {
            node: self.parts.id,
            next_index: *self.upstream.next.borrow(),
            watch: self.watched.iter().copied().map(to_bytes).collect(),
            unwatch: Vec::new(),
        });
        let call = client.follow(UnboundedReceiverStream::new(outgoing));
        let opened = timeout(TIMEOUT, call).await.map_err(|_| "no answer")?;
        let mut feed = opened.map_err(|e| e.message().to_owned())?.into_inner();
        let mut leader_index = self.upstream.leader_index.subscribe();
        let mut deadline = Instant::now() + TIMEOUT;
        let (status, peers) = (self.parts.status.subscribe(), self.parts.peers.clone());
        let mut better = pin!(better_upstream(self.parts.id, node, status, peers));
        // Position of the feed, and an index of the leader that it has yet to pass.
        let (mut next, mut awaited) = (None, None);
        loop {
            tokio::select! {
                biased;
                news = feed.message() => {
                    let news = news.map_err(|error| error.message().to_owned())?;
                    let news = news.ok_or("the member has closed it")?;
                    let is_first = next.replace(news.next_index).is_none();
                    self.take(news).map_err(|error| error.to_string())?;
                    if is_first {
                        tracing::info!(upstream = node, "following the ledger");
                        self.upstream.client.send_replace(Some(client.clone()));
                        self.notify(LedgerChange::Resumed);
                    }
                }
                Ok(()) = leader_index.changed() => {
                    awaited = awaited.or(Some(*leader_index.borrow_and_update()));
                }
                Some((job, is_watched)) = self.changes.recv() => {
                    // If the call has ended, so will the feed.
                    let _ = requests.send(self.note(job, is_watched));
                }
                () = &mut better, if next.is_some() => return Ok(()),
                () = sleep_until(deadline) => {
                    return Err("it does not keep up with a leader".to_owned());
                }
            }
            if awaited.take_if(|index| next > Some(*index)).is_some() {
                deadline = Instant::now() + TIMEOUT;
                self.failed.clear();
            }
        }
    }

    /// Records a change of the watched jobs, and returns its message.
    fn note(&mut self, job: JobId, is_watched: bool) -> v1::FollowRequest {
        let mut request = v1::FollowRequest::default();
        if is_watched {
            self.watched.insert(job);
            request.watch.push(to_bytes(job));
        } else {
            self.watched.remove(&job);
            request.unwatch.push(to_bytes(job));
        }
        request
    }

    fn take(&self, news: v1::FollowReply) -> Result<(), quorun_model::codec::DecodeError> {
        self.upstream.advance(news.next_index);
        let applied = news.next_index.saturating_sub(1);
        self.parts.status.send_if_modified(|status| {
            let is_news = news.cluster.is_some();
            // Without members, this node would have nobody left to ask.
            if let Some(cluster) = news.cluster.filter(|cluster| !cluster.members.is_empty()) {
                *status = Status::from_proto(cluster);
            }
            status.applied_index = applied;
            is_news
        });
        if !news.counters.is_empty() {
            let counters = Counters::decode(&news.counters)?;
            *self.upstream.state.lock() = (applied, counters.hash);
            self.parts.metrics.show(&counters);
        }
        if !news.events.is_empty() {
            let events = news.events.iter().map(|event| Event::from_record(event));
            let events = events.collect::<Result<_, _>>()?;
            self.notify(LedgerChange::Events(events, std::time::Instant::now()));
        }
        if !news.watching.is_empty() {
            self.notify(LedgerChange::Watching(
                feeds::jobs(&news.watching).collect(),
            ));
        }
        if let Some(omitted) = news.omitted {
            self.notify(LedgerChange::Omitted(omitted));
        }
        if news.nodes_changed {
            self.notify(LedgerChange::Nodes);
        }
        Ok(())
    }

    fn notify(&self, notice: LedgerChange) {
        // There may be no receiver.
        let _ = self.parts.notices.send(notice);
    }
}

#[cfg(test)]
mod tests {
    use quorun_storage::Member;

    use super::*;

    #[test]
    fn nodes_spread_over_followers_and_take_the_leader_last() {
        let status = Status {
            leader: Some(2),
            members: (1..=3).map(|id| (id, Member::default())).collect(),
            ..Status::default()
        };
        let chosen = |failed: &[NodeId]| {
            let failed = failed.iter().copied().collect();
            [6, 7, 8, 10].map(|id| choose(id, &status, &failed))
        };
        assert_eq!(chosen(&[]), [1, 1, 3, 3].map(Some));
        assert_eq!(chosen(&[1]), [Some(3); 4]);
        assert_eq!(chosen(&[1, 3]), [Some(2); 4]);
        assert_eq!(chosen(&[1, 2, 3]), [None; 4]);
    }
}
