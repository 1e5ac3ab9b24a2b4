//! Feeds: what a member tells the worker nodes that follow it, and the records that they read.
//!
//! A feed has the following invariants:
//!
//! - It carries every event that concerns its node or a job that the node watches, in log order. A
//!   feed that cannot keep up ends.
//! - The ledger shows an event before a feed carries it.
//! - Changes of other nodes and of the counters are combined into one message per [`TICK`]. It also
//!   has the numbers of the omitted events, so that the node knows the cluster's throughput.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorun_ledger::{Event, Record as _, Store as _, StoreError};
use quorun_model::{JobId, NodeId};
use quorun_proto::v1::read_records_request::Wanted;
use quorun_proto::v1::{self};
use quorun_storage::{LedgerStore, Member, blocking, next_index};
use tokio::sync::{mpsc, watch};
use tokio::time::{MissedTickBehavior, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use crate::status::{Status, WorkerNodes};

/// Interval at which a feed reports the position of the ledger.
pub(crate) const TICK: Duration = Duration::from_secs(1);
/// Time for which a call waits until the ledger has reached the caller's position.
const CATCH_UP: Duration = Duration::from_secs(2);
/// Maximum number of groups of events that wait for one feed.
const BACKLOG: usize = 4_096;
/// Size of the records at which a page ends, in bytes.
const PAGE_BYTES: usize = 256 << 10;

/// Messages to a worker node.
pub(crate) type News = ReceiverStream<Result<v1::FollowReply, tonic::Status>>;

/// The feeds of this member.
#[derive(Debug)]
pub(crate) struct Feeds {
    ledger: LedgerStore,
    feeds: Mutex<BTreeMap<NodeId, Feed>>,
    worker_nodes: watch::Sender<WorkerNodes>,
    /// Number of changes of the nodes' records.
    node_changes: AtomicU64,
    /// `true` if the ledger differs from the others, so that no node may use it.
    is_closed: AtomicBool,
}

#[derive(Debug)]
struct Feed {
    watched: Arc<Mutex<HashSet<JobId>>>,
    omitted: Arc<Mutex<Option<v1::OmittedEvents>>>,
    events: mpsc::Sender<Vec<Bytes>>,
}

/// Returns whether a worker node needs an event at once.
fn concerns(event: &Event, worker_node: NodeId, watched: &HashSet<JobId>) -> bool {
    match event {
        Event::Assigned { job, node, .. } | Event::Revoked { job, node, .. } => {
            *node == worker_node || watched.contains(job)
        }
        Event::Queued { job } | Event::Finished { job } => watched.contains(job),
        Event::NodeChanged { node } => *node == worker_node,
        Event::LanguagesChanged | Event::SettingsChanged => true,
        Event::CallbackDue { .. } | Event::RejudgingChanged | Event::FileChanged { .. } => false,
    }
}

fn unreadable(error: &impl ToString) -> tonic::Status {
    tonic::Status::unavailable(error.to_string())
}

impl Feeds {
    pub(crate) fn new(ledger: LedgerStore) -> Self {
        Self {
            ledger,
            feeds: Mutex::default(),
            worker_nodes: watch::Sender::default(),
            node_changes: AtomicU64::new(0),
            is_closed: AtomicBool::new(false),
        }
    }

    /// Returns a channel with the worker nodes that the ledger has admitted.
    pub(crate) fn worker_nodes(&self) -> watch::Receiver<WorkerNodes> {
        self.worker_nodes.subscribe()
    }

    /// Passes on the events of entries that have just been applied.
    pub(crate) fn publish(&self, events: &[Event]) -> Result<(), StoreError> {
        let is_of_node = |event: &Event| matches!(event, Event::NodeChanged { .. });
        if events.iter().any(is_of_node) {
            self.node_changes.fetch_add(1, Ordering::AcqRel);
            self.read_for_worker_nodes()?;
        }
        self.feeds.lock().retain(|node, feed| {
            let (watched, mut omitted) = (feed.watched.lock(), feed.omitted.lock());
            let mut own: Vec<Bytes> = Vec::new();
            for event in events {
                match event {
                    _ if concerns(event, *node, &watched) => own.push(event.to_record().into()),
                    Event::Assigned { attempt, .. } => {
                        let omitted = omitted.get_or_insert_default();
                        omitted.assigned += 1;
                        omitted.retried += u32::from(*attempt > 1);
                    }
                    Event::Finished { .. } => omitted.get_or_insert_default().finished += 1,
                    _ => {}
                }
            }
            own.is_empty() || feed.events.try_send(own).is_ok()
        });
        Ok(())
    }

    /// Ends all feeds, because the ledger has changed without events.
    pub(crate) fn reset(&self) -> Result<(), StoreError> {
        self.feeds.lock().clear();
        self.read_for_worker_nodes()
    }

    /// Ends all feeds and refuses further calls, or accepts them again.
    pub(crate) fn set_closed(&self, is_closed: bool) {
        self.is_closed.store(is_closed, Ordering::Release);
        if is_closed {
            self.feeds.lock().clear();
        }
    }

    fn read_for_worker_nodes(&self) -> Result<(), StoreError> {
        let admitted = self.ledger.view().admissions()?.into_iter();
        let worker_nodes = admitted.filter(|(_, admission)| admission.worker_node);
        let worker_nodes = worker_nodes.map(|(id, admission)| {
            let (peer, http) = (admission.peer, admission.http);
            (id, Member { peer, http })
        });
        let now: WorkerNodes = Arc::new(worker_nodes.collect());
        self.worker_nodes
            .send_if_modified(|known| std::mem::replace(known, now.clone()) != now);
        Ok(())
    }

    /// Returns the index after the last entry that a read may have shown. The ledger's channel follows
    /// a moment later.
    fn next_index(&self) -> u64 {
        next_index(self.ledger.state().0.as_ref())
    }

    /// Waits until the ledger shows the entries before `next`. An empty one is of no use.
    pub(crate) async fn reach(&self, next: u64) -> Result<(), tonic::Status> {
        if self.ledger.damage().is_some() {
            return Err(unreadable(&"this node's ledger is damaged"));
        }
        if self.is_closed.load(Ordering::Acquire) {
            return Err(unreadable(&"this node's ledger differs from the others"));
        }
        let mut applied = self.ledger.applied();
        match timeout(CATCH_UP, applied.wait_for(|own| *own >= next.max(1))).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(unreadable(&"this node's ledger is behind")),
        }
    }

    /// Reads records for a worker node.
    pub(crate) async fn read(
        &self,
        request: v1::ReadRecordsRequest,
    ) -> Result<v1::ReadRecordsReply, tonic::Status> {
        self.reach(request.next_index).await?;
        let wanted = request.wanted;
        let wanted = wanted.ok_or_else(|| tonic::Status::invalid_argument("no key"))?;
        let ledger = self.ledger.clone();
        let read = blocking(move || read(&ledger, wanted)).await;
        let read = read.map_err(|error| unreadable(&error))?;
        let mut reply = read.map_err(|error| unreadable(&error))?;
        reply.next_index = self.next_index();
        Ok(reply)
    }

    /// Opens the feed of a node. It replaces an earlier one.
    pub(crate) async fn open(
        self: Arc<Self>,
        mut requests: Streaming<v1::FollowRequest>,
        mut status: watch::Receiver<Status>,
    ) -> Result<News, tonic::Status> {
        let first = requests.message().await?;
        let first = first.ok_or_else(|| tonic::Status::invalid_argument("no first message"))?;
        self.reach(first.next_index).await?;
        let (sender, mut events) = mpsc::channel(BACKLOG);
        let watched = Arc::new(Mutex::new(jobs(&first.watch).collect::<HashSet<_>>()));
        let omitted = Arc::new(Mutex::new(None));
        let feed = Feed {
            watched: watched.clone(),
            omitted: omitted.clone(),
            events: sender,
        };
        self.feeds.lock().insert(first.node, feed);
        let mut reported = Reported::default();
        let mut news = self.position(&mut reported)?;
        news.cluster = Some(status.borrow_and_update().to_proto());
        let (replies, stream) = mpsc::channel(1);
        tokio::spawn(async move {
            let mut tick = tokio::time::interval(TICK);
            tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                if news != v1::FollowReply::default() {
                    news.next_index = self.next_index();
                    if replies.send(Ok(news)).await.is_err() {
                        break;
                    }
                }
                news = v1::FollowReply::default();
                tokio::select! {
                    own = events.recv() => match own {
                        Some(own) => news.events = own,
                        None => break,
                    },
                    request = requests.message() => {
                        let Ok(Some(request)) = request else { break };
                        let mut watched = watched.lock();
                        watched.extend(jobs(&request.watch));
                        for job in jobs(&request.unwatch) {
                            watched.remove(&job);
                        }
                        news.watching = request.watch;
                    }
                    changed = status.changed() => match changed {
                        Ok(()) => news.cluster = Some(status.borrow_and_update().to_proto()),
                        Err(_) => break,
                    },
                    _ = tick.tick() => match self.position(&mut reported) {
                        Ok(position) => {
                            news = position;
                            news.omitted = omitted.lock().take();
                        }
                        Err(_) => break,
                    },
                }
            }
            drop(events);
            self.feeds.lock().retain(|_, feed| !feed.events.is_closed());
        });
        Ok(ReceiverStream::new(stream))
    }

    /// Returns what has changed since `reported`, apart from events. It is empty if nothing has.
    fn position(&self, reported: &mut Reported) -> Result<v1::FollowReply, tonic::Status> {
        let now = Reported {
            next: Some(self.next_index()),
            node_changes: self.node_changes.load(Ordering::Acquire),
        };
        let mut news = v1::FollowReply::default();
        if now != *reported {
            let counters = self.ledger.view().counters();
            news.counters = counters.map_err(|e| unreadable(&e))?.encode().into();
            news.nodes_changed = now.node_changes != reported.node_changes;
            *reported = now;
        }
        Ok(news)
    }
}

/// State of the ledger at the last report of a feed.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Reported {
    next: Option<u64>,
    node_changes: u64,
}

/// Returns the valid ones of the job ids in a message.
pub(crate) fn jobs(ids: &[Bytes]) -> impl Iterator<Item = JobId> {
    ids.iter().filter_map(|id| JobId::from_slice(id))
}

fn read(ledger: &LedgerStore, wanted: Wanted) -> Result<v1::ReadRecordsReply, StoreError> {
    let mut reply = v1::ReadRecordsReply::default();
    let mut found = Vec::new();
    match wanted {
        Wanted::Key(key) => found.extend(ledger.get(&key)?.map(|value| (key, value))),
        Wanted::Last(range) => found.extend(ledger.last(&range.from, &range.to)?),
        Wanted::First(range) => {
            let (mut from, mut bytes) = (range.from.to_vec(), 0);
            while let Some((key, value)) = ledger.first(&from, &range.to)? {
                bytes += key.len() + value.len();
                from = [&key[..], &[0]].concat();
                found.push((key, value));
                reply.more = found.len() >= range.limit as usize || bytes >= PAGE_BYTES;
                if reply.more {
                    break;
                }
            }
        }
    }
    let record = |(key, value)| v1::Record { key, value };
    reply.records = found.into_iter().map(record).collect();
    Ok(reply)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worker_node_hears_only_of_its_own_and_watched_jobs() {
        let [own, watched, other] = [1, 2, 3].map(|n| JobId::from_slice(&[n; 16]).unwrap());
        let assigned = |job, node| Event::Assigned {
            job,
            attempt: 1,
            node,
            incarnation: 1,
        };
        let revoked = |job, node| Event::Revoked {
            job,
            attempt: 1,
            node,
        };
        for (event, expected) in [
            (assigned(own, 7), true),
            (revoked(own, 7), true),
            (Event::NodeChanged { node: 7 }, true),
            (assigned(watched, 8), true),
            (Event::Finished { job: watched }, true),
            (Event::LanguagesChanged, true),
            (assigned(other, 8), false),
            (revoked(other, 8), false),
            (Event::Queued { job: other }, false),
            (Event::Finished { job: own }, false),
            (Event::NodeChanged { node: 8 }, false),
        ] {
            let is_concerned = concerns(&event, 7, &HashSet::from([watched]));
            assert_eq!(is_concerned, expected, "{event:?}");
        }
    }
}
