//! The ledger as openraft's state machine.

use std::io;
use std::mem::take;
use std::sync::Arc;
use std::time::Instant;

use futures::{FutureExt, Stream, StreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, RaftSnapshotBuilder};
use quorun_ledger::Event;
use quorun_metrics::Histogram;
use quorun_model::JobId;
use quorun_storage::{
    Group, LedgerSnapshot, LedgerStore, LogStore, READ_LIMIT, blocking, ends_group, failure,
    is_damage,
};
use tokio::sync::{mpsc, watch};

use crate::clock::Clocks;
use crate::conversions;
use crate::feeds::Feeds;
use crate::metrics::Metrics;
use crate::types::{Entry, LogId, Replies, Snapshot, SnapshotMeta, StoredMembership, TypeConfig};

/// Maximum number of entries in one transaction.
const MAX_ENTRIES: usize = 512;
/// Total size of the batches at which a transaction ends, in bytes. It bounds how long reads are
/// blocked while the writes are added to the ledger.
const MAX_BYTES: usize = 1 << 20;
/// Number of queued jobs above which no entry is applied on Raft's own threads.
const QUICK_QUEUE: u64 = 32;

/// openraft with the stores of this crate.
pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// Change of the local ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LedgerChange {
    /// Events in log order, and the moment since which the ledger shows them.
    Events(Vec<Event>, Instant),
    /// A snapshot replaced the ledger. Receivers must rebuild all state that they derived from it.
    Reset,
    /// Events were not reported: those of the entries that are applied again at startup, or those
    /// before a worker node's new feed. Receivers must check all state that they derived from the
    /// ledger.
    Resumed,
    /// Records of other nodes have changed. Only worker nodes get this, in place of the events.
    Nodes,
    /// A worker node gets the events of these jobs from now on. It may have missed earlier ones.
    Watching(Vec<JobId>),
    /// Numbers of further events that a worker node has not got, because they concern others.
    Omitted(quorun_proto::v1::OmittedEvents),
}

/// The state machine that openraft drives.
#[derive(Debug)]
pub(crate) struct StateMachine {
    store: LedgerStore,
    /// Index after the last entry that the log has on disk.
    durable: watch::Receiver<u64>,
    notices: mpsc::UnboundedSender<LedgerChange>,
    /// Receives the first failure. openraft itself may report only that its state machine is gone.
    failure: watch::Sender<Option<String>>,
    metrics: Arc<Metrics>,
    pub(crate) feeds: Arc<Feeds>,
    /// Index after the last entry that a damaged ledger has not applied. The log has all entries
    /// before it on disk, and they are committed.
    pub(crate) skipped: watch::Sender<u64>,
}

impl StateMachine {
    pub(crate) fn new(
        store: LedgerStore,
        durable: watch::Receiver<u64>,
        notices: mpsc::UnboundedSender<LedgerChange>,
    ) -> Self {
        Self {
            feeds: Arc::new(Feeds::new(store.clone())),
            skipped: watch::Sender::new(0),
            store,
            durable,
            notices,
            failure: watch::channel(None).0,
            metrics: Arc::new(Metrics::new(
                Arc::new(Histogram::of_times()),
                Arc::new(Clocks::new(0)),
            )),
        }
    }

    /// Returns the state machine with another channel for its first failure.
    pub(crate) fn with_failure_sender(self, failure: watch::Sender<Option<String>>) -> Self {
        Self { failure, ..self }
    }

    /// Returns the state machine with other metrics to update.
    pub(crate) fn with_metrics(self, metrics: Arc<Metrics>) -> Self {
        Self { metrics, ..self }
    }

    fn report_failure(&self, error: &io::Error) {
        failure::report(&self.failure, || {
            format!("the ledger cannot be written: {error}")
        });
    }

    /// Returns whether the ledger is damaged, and then leaves the entries up to `last` to its repair.
    /// Their proposers get no reply, and propose again.
    fn skip_if_damaged(&self, last: u64) -> bool {
        let is_damaged = self.store.damage().is_some();
        if is_damaged {
            self.skipped
                .send_modify(|next| *next = (last + 1).max(*next));
        }
        is_damaged
    }

    /// Makes a damaged ledger intact by calling `mend`, and applies the skipped entries. `mend` must
    /// not move the ledger backwards, or beyond these entries.
    pub(crate) async fn repair(
        &mut self,
        mend: impl FnOnce(&LedgerStore) -> io::Result<()> + Send + 'static,
        log: LogStore,
    ) -> io::Result<()> {
        // The leader may have sent a snapshot meanwhile.
        if self.store.damage().is_none() {
            return Ok(());
        }

        let replaced = self.replace_ledger(mend).await;
        if self.store.damage().is_some() {
            return replaced;
        }

        // Raft passes no entry twice, so an intact ledger must not go on without the skipped ones.
        let caught_up = replaced.and(self.apply_skipped(&log).await);
        caught_up.inspect_err(|error| {
            self.report_failure(error);
            self.store.abandon();
        })
    }

    async fn apply_skipped(&mut self, log: &LogStore) -> io::Result<()> {
        let end = *self.skipped.borrow();
        let mut next = *self.store.applied().borrow();
        while next < end {
            let entries = log.read(next..end, READ_LIMIT).await?;
            if entries.first().is_none_or(|entry| entry.id.index != next) {
                return Err(io::Error::other(format!("the log lacks entry {next}")));
            }
            next += entries.len() as u64;

            let mut items = Vec::new();
            for entry in entries {
                items.push(Ok((conversions::entry_from_stored(entry)?, None)));
            }
            self.apply(futures::stream::iter(items)).await?;
        }
        Ok(())
    }

    /// Replaces the ledger by calling `install`, and tells those who follow it.
    async fn replace_ledger(
        &self,
        install: impl FnOnce(&LedgerStore) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let store = self.store.clone();
        let metrics = self.metrics.clone();
        let notices = self.notices.clone();
        let feeds = self.feeds.clone();
        blocking(move || {
            install(&store)?;
            feeds.reset().map_err(io::Error::other)?;
            // There may be no receiver. The notice is sent here because consensus may be stopped as
            // soon as the ledger shows its new state.
            let _ = notices.send(LedgerChange::Reset);
            metrics.follow(&store).map_err(io::Error::other)
        })
        .await?
    }

    /// Applies committed entries in one transaction, replies to their proposers, and publishes the
    /// events.
    async fn apply_group(
        &mut self,
        entries: Vec<Entry>,
        responders: Vec<Option<ApplyResponder<TypeConfig>>>,
    ) -> io::Result<()> {
        let Some(last) = entries.last().map(|entry| entry.log_id.index) else {
            return Ok(());
        };

        // Other nodes can commit an entry before this one has synced it. The ledger waits, so that
        // it is never ahead of the log after a crash.
        self.durable
            .wait_for(|next| *next > last)
            .await
            .map_err(|_| io::Error::other("the log is closed"))?;
        if self.skip_if_damaged(last) {
            return Ok(());
        }

        let store = self.store.clone();
        let metrics = self.metrics.clone();
        let feeds = self.feeds.clone();
        #[cfg(any(feature = "simulation", feature = "bugs"))]
        observe(&entries);
        let count = entries.len();
        let entries = entries.into_iter().map(conversions::entry_to_stored);
        let mut group = Group::from(entries.collect::<Vec<_>>());

        // A small group is applied in place, which saves the switch to another thread. The queue
        // must be short too, because any entry may assign all of it.
        let is_quick = metrics.figures.queued() <= QUICK_QUEUE && store.is_quick(&mut group);
        let apply = move || {
            let started = Instant::now();
            let (replies, events) = store.apply(group)?;
            feeds.publish(&events).map_err(io::Error::other)?;
            metrics.follow(&store).map_err(io::Error::other)?;
            metrics.apply.since(started);
            metrics.apply_entries.add(count as u64);
            Ok((replies, events))
        };
        let applied = if is_quick {
            apply()
        } else {
            blocking(apply).await.and_then(|applied| applied)
        };
        if applied.is_err() && self.skip_if_damaged(last) {
            return Ok(());
        }

        let (replies, events) = applied.inspect_err(|error| self.report_failure(error))?;
        for (responder, replies) in responders.into_iter().zip(replies) {
            if let Some(responder) = responder {
                responder.send(Replies(replies));
            }
        }
        if !events.is_empty() {
            // There may be no receiver.
            let _ = self
                .notices
                .send(LedgerChange::Events(events, Instant::now()));
        }
        Ok(())
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = LedgerSnapshot;
    type SnapshotBuilder = LedgerSnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let meta = conversions::meta_from_stored(self.store.meta())?;
        Ok((meta.last_log_id, meta.last_membership))
    }

    async fn apply<Strm>(&mut self, mut stream: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        let mut entries = Vec::new();
        let mut responders = Vec::new();
        let mut bytes = 0;
        loop {
            // A group has the entries that are ready, and waits for no others.
            let ready = stream.next().now_or_never();
            let is_full = bytes >= MAX_BYTES || entries.len() >= MAX_ENTRIES;
            let is_ended = entries
                .last()
                .is_some_and(|last: &Entry| ends_group(last.log_id.index));
            if is_full || is_ended || !matches!(ready, Some(Some(_))) {
                bytes = 0;
                self.apply_group(take(&mut entries), take(&mut responders))
                    .await?;
            }

            let next = match ready {
                Some(next) => next,
                None => stream.next().await,
            };
            let Some((entry, responder)) = next.transpose()? else {
                return Ok(());
            };
            if let EntryPayload::Normal(batch) = &entry.payload {
                bytes += batch.0.len();
            }
            entries.push(entry);
            responders.push(responder);
        }
    }

    async fn get_snapshot_builder(&mut self) -> LedgerSnapshotBuilder {
        LedgerSnapshotBuilder {
            store: self.store.clone(),
            skipped: *self.skipped.borrow(),
        }
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMeta,
        snapshot: LedgerSnapshot,
    ) -> Result<(), io::Error> {
        let installed = self
            .replace_ledger(move |store| store.install(&snapshot))
            .await;
        installed.inspect_err(|error| self.report_failure(error))
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        let store = self.store.clone();
        let snapshot = blocking(move || store.current_snapshot()).await??;
        snapshot.map(with_meta).transpose()
    }
}

/// Builds snapshots while entries continue to be applied.
#[derive(Debug)]
pub(crate) struct LedgerSnapshotBuilder {
    store: LedgerStore,
    /// Index after the last entry that was skipped before the snapshot was asked for.
    skipped: u64,
}

impl RaftSnapshotBuilder<TypeConfig> for LedgerSnapshotBuilder {
    type SnapshotData = LedgerSnapshot;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        // An error would end Raft, which the repair of a damaged ledger needs.
        let mut damage = self.store.watch_damage();
        loop {
            damage
                .wait_for(Option::is_none)
                .await
                .map_err(io::Error::other)?;
            self.store
                .applied()
                .wait_for(|next| *next >= self.skipped)
                .await
                .map_err(io::Error::other)?;
            let store = self.store.clone();
            match blocking(move || store.build()).await? {
                Err(error) if is_damage(&error) => {}
                built => return with_meta(built?),
            }
        }
    }
}

fn with_meta(snapshot: LedgerSnapshot) -> io::Result<Snapshot> {
    let meta = conversions::meta_from_stored(snapshot.meta().clone())?;
    Ok(Snapshot { meta, snapshot })
}

/// Lets tests check the entries that are about to be applied.
#[cfg(any(feature = "simulation", feature = "bugs"))]
fn observe(entries: &[Entry]) {
    for Entry { log_id, payload } in entries {
        let (index, term) = (log_id.index, log_id.leader_id.term);
        let batch = match payload {
            EntryPayload::Normal(batch) => Some(&batch.0[..]),
            _ => None,
        };
        #[cfg(feature = "simulation")]
        crate::simulation::applied(index, term, batch);
        #[cfg(feature = "bugs")]
        crate::bugs::applied(index, term, batch);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use quorun_ledger::{Batch, Command};

    use super::*;
    use crate::types::EncodedBatch;

    fn id(index: u64) -> LogId {
        LogId::new_term_index(1, index)
    }

    /// Returns an entry that adds a node.
    fn admit(index: u64) -> Entry {
        let command = Command::Admit {
            peer: format!("host{index}:7000"),
            http: String::new(),
            floor: 3,
            worker_node: false,
        };
        let batch = Batch {
            time_ms: 1_000,
            stopwatch: None,
            eligible: BTreeSet::new(),
            queue: None,
            commands: vec![command],
        };
        Entry {
            log_id: id(index),
            payload: EntryPayload::Normal(EncodedBatch::new(&batch)),
        }
    }

    #[tokio::test]
    async fn entries_wait_for_durable_log() {
        let dir = tempfile::tempdir().unwrap();
        let store = LedgerStore::open(dir.path(), None).unwrap();
        let (notify, mut notices) = mpsc::unbounded_channel();
        let (on_disk, durable) = watch::channel(1);
        let mut machine = StateMachine::new(store.clone(), durable, notify);
        let applying = tokio::spawn(async move {
            let items = [0, 1].map(|index| Ok((admit(index), None)));
            machine.apply(futures::stream::iter(items)).await.unwrap();
            machine
        });
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        assert_eq!(store.meta().applied, None);
        on_disk.send_replace(2);
        let mut machine = applying.await.unwrap();
        assert_eq!(machine.applied_state().await.unwrap().0, Some(id(1)));
        let notice = notices.try_recv().unwrap();
        assert!(matches!(notice, LedgerChange::Events(events, _) if events.len() == 2));

        let snapshot = machine.get_current_snapshot().await.unwrap();
        assert!(snapshot.is_none(), "nothing is in an SSTable yet");
        let mut builder = machine.get_snapshot_builder().await;
        let Snapshot { meta, snapshot } = builder.build_snapshot().await.unwrap();
        assert_eq!(meta.last_log_id, Some(id(1)));
        machine.install_snapshot(&meta, snapshot).await.unwrap();
        assert_eq!(notices.try_recv(), Ok(LedgerChange::Reset));
        store.close();
        store.view().counters().unwrap_err();
    }
}
