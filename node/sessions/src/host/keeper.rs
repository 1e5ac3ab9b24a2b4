//! Care of containers between runs: checkpoints on a timer, parking, and the orderly stop.
//!
//! A container is removed only after the ledger has parked its session. A run that is assigned meanwhile
//! therefore either keeps the container, or gets a new one with the last checkpoint. If the processes have
//! been told to end, it waits for that checkpoint.
//!
//! This file observes and acts. [`decisions`] says what follows from an observation.

mod decisions;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use anyhow::Result;
use futures::future::BoxFuture;
use quorun_engine::jobs::DEADLINE;
use quorun_engine::ledger;
use quorun_ledger::session::Session;
use quorun_ledger::{Command, Reply, View};
use quorun_model::checkpoint::Checkpoint;
use tokio::time::{Instant, sleep};
use tracing::{debug, info};

use self::decisions::{Decision, KeeperState, Observation, is_final_state, is_overtaken};
use super::Host;
use super::hosted::Hosted;
use crate::containers::EndReason;

/// Interval at which a container is compared with the ledger, and saved if processes run in it.
const CHECK_EVERY: Duration = Duration::from_secs(5);
/// Interval at which the memory of a container with processes is measured, and the node's bounds are checked.
const MEASURE_EVERY: Duration = Duration::from_millis(500);
/// Time that processes have to end after SIGTERM.
pub(super) const STOP_GRACE: Duration = Duration::from_secs(3);
/// Time for which the segments of a checkpoint are offered to a storage that fails.
const STORE_TIMEOUT: Duration = Duration::from_secs(30);

impl Host {
    /// Looks after a container until it ends.
    pub(super) async fn keep(self, hosted: Arc<Hosted>) {
        let keeping = async {
            let mut state = KeeperState::default();
            loop {
                let idle = hosted.activity().idle;
                let pause = idle.clamp(Duration::from_secs(1), CHECK_EVERY);
                let _ = tokio::time::timeout(pause, hosted.news.notified()).await;
                if let Err(error) = self.check(&hosted, &mut state).await {
                    debug!(session = %hosted.id, %error, "a container was not checked");
                }
            }
        };
        let measuring = async {
            loop {
                sleep(2 * MEASURE_EVERY).await;
                if hosted.is_active() {
                    let _ = hosted.status().await;
                }
            }
        };
        let both = futures::future::join(keeping, measuring);
        Box::pin(hosted.container.ended().run_until_cancelled(both)).await;

        self.0
            .hosted
            .send_modify(|all| all.retain(|_, known| !Arc::ptr_eq(known, &hosted)));

        // The ledger must not count on the container. A run that is under way reports its end, or replaces it.
        loop {
            let turn = self.0.starting.acquire(hosted.id, 1).await;
            match self.record(&hosted).await {
                _ if self.find(hosted.id).is_some() => return,
                Ok(None) => return,
                Ok(Some(session)) if session.active.is_empty() => {
                    let last = self.last_state(&hosted).await;
                    let _ = self.commit(&hosted, last, true).await;
                }
                _ => {}
            }
            drop(turn);
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Returns the state of a container that has ended, if nothing can have changed it since its last
    /// checkpoint was committed.
    async fn last_state(&self, hosted: &Hosted) -> Result<Checkpoint, String> {
        if let Some(last) = hosted.container.saved_at_stop() {
            return Ok(last);
        }
        let last = hosted.container.last_checkpoint();
        let id = hosted.id;
        let committed = ledger::read_few(&self.0.node.consensus, move |view| view.checkpoint(id));
        let committed = committed.await.ok().flatten();
        if is_final_state(&last, committed.as_ref(), hosted.activity().loses) {
            Ok(last)
        } else {
            Err(EndReason::Unexpected.to_string())
        }
    }

    /// Returns the record of a container's session, unless the ledger has given the container up. On a draining
    /// node it lacks the queued runs, which wait until the session is parked.
    pub(super) async fn record(&self, hosted: &Hosted) -> Result<Option<Session>> {
        let Hosted { id, epoch, .. } = *hosted;
        let node = self.0.node.node;
        let read = ledger::read_few(&self.0.node.consensus, move |view| {
            let Some((mut session, node_record)) = view.session(id)?.zip(view.node(node)?) else {
                return Ok(None);
            };
            if node_record.draining {
                session
                    .active
                    .retain(|job, _| node_record.hosting.runs.contains(job));
            }
            Ok(
                (session.epoch == epoch && session.has_container_on(&node_record))
                    .then_some(session),
            )
        });
        Ok(read.await?)
    }

    /// Ends a container that the ledger has given up, or else gives it the session's settings.
    pub(super) async fn follow_ledger(&self, hosted: &Hosted) -> Result<Option<Session>> {
        let session = self.record(hosted).await?;
        let Some(Session {
            version, settings, ..
        }) = &session
        else {
            hosted.container.end(EndReason::GivenUp);
            return Ok(None);
        };

        if !hosted.container.has_network_of(settings) {
            self.set_network(hosted, settings);
        }
        hosted.container.configure(*version, settings).await?;
        Ok(session)
    }

    pub(super) async fn is_draining(&self) -> bool {
        let node = &self.0.node;
        let id = node.node;
        let node_record = ledger::read_few(&node.consensus, move |view| view.node(id)).await;
        node.membership.draining()
            || node_record
                .ok()
                .flatten()
                .is_some_and(|node_record| node_record.draining)
    }

    /// Makes all keepers look at their containers.
    fn alert(&self) {
        for hosted in self.live() {
            hosted.news.notify_one();
        }
    }

    /// Looks at a container once, and saves, parks or evicts it.
    async fn check(&self, hosted: &Hosted, state: &mut KeeperState) -> Result<()> {
        let Some(seen) = self.observe(hosted).await? else {
            return Ok(());
        };

        match state.decide(&seen) {
            Decision::Wait => Ok(()),
            Decision::Save => {
                let began = Instant::now();
                state.saved = None;
                self.save_between_runs(hosted, &seen.session).await?;
                state.saved = Some(began);
                Ok(())
            }
            Decision::Park => self.park_unless_postponed(hosted).await,
            Decision::Evict(reason) => self.evict(hosted, reason, STOP_GRACE).await,
        }
    }

    /// Collects the facts for a decision. Returns `None` if the ledger has given the container up.
    async fn observe(&self, hosted: &Hosted) -> Result<Option<Observation>> {
        let node = &self.0.node;
        // This comes first, because it can wait.
        let must_leave = self.must_leave(hosted).await;
        let status = hosted.status().await;
        let status = status.inspect_err(|_| hosted.container.ended().cancel())?;
        let Some(session) = self.follow_ledger(hosted).await? else {
            return Ok(None);
        };
        hosted.activity().idle = Duration::from_secs(session.settings.idle_s.into());

        let is_draining = must_leave || self.is_draining().await;
        let activity = hosted.activity().clone();
        Ok(Some(Observation {
            session,
            activity,
            has_processes: !status.processes.is_empty(),
            is_draining,
            node_ends: node.membership.draining(),
            now: Instant::now(),
            steady_ms: node.consensus.steady_ms(),
        }))
    }

    /// Commits a checkpoint if something has changed, unless a run has begun since `session` was read.
    /// That run would find its own writes in it.
    async fn save_between_runs(&self, hosted: &Hosted, session: &Session) -> Result<()> {
        let id = hosted.id;
        let checkpoint = hosted.save_or_postpone().await?;

        let current = ledger::read_few(&self.0.node.consensus, move |view| view.checkpoint(id));
        let current = current.await?.map(|current| current.version);
        let is_new = checkpoint.as_ref().ok().map(|new| new.version) != current;

        let now = self.record(hosted).await?;
        if is_new && now.is_some_and(|now| !is_overtaken(session, &now, &hosted.activity())) {
            self.commit(hosted, checkpoint, false).await?;
        }
        Ok(())
    }

    /// Parks a session. One whose state cannot be saved at this moment stays.
    pub(super) async fn park_unless_postponed(&self, hosted: &Hosted) -> Result<()> {
        let checkpoint = hosted.save_or_postpone().await?;
        self.commit(hosted, checkpoint, true).await
    }

    /// Commits a checkpoint that a client has asked for.
    pub(super) async fn save_now(&self, hosted: &Hosted) -> Result<()> {
        let checkpoint = hosted.save_or_postpone().await?;
        self.commit(hosted, checkpoint, false).await
    }

    /// Commits a checkpoint, or stops the session for the lack of one.
    pub(super) async fn commit(
        &self,
        hosted: &Hosted,
        checkpoint: Result<Checkpoint, String>,
        parks: bool,
    ) -> Result<()> {
        let node = &self.0.node;
        let (saved, mut segments) = self.to_commit(hosted, checkpoint, parks).await?;
        let failures = node.files.store_files(&mut segments, STORE_TIMEOUT).await?;
        if let Some(reason) = failures.into_values().next() {
            node.metrics.checkpoint_failed();
            anyhow::bail!(reason);
        }

        let reason = saved.failure.clone();
        let command = Command::SaveSession {
            id: hosted.id,
            epoch: hosted.epoch,
            saved: Box::new(saved),
            new: segments.iter().filter_map(|file| file.stored).collect(),
            max_bytes: node.files.limits().owner_bytes,
        };

        if !self.propose(command).await?.keeps_container() {
            info!(session = %hosted.id, reason, "session parked");
            let end_reason = reason
                .clone()
                .map_or(EndReason::GivenUp, EndReason::NotSaved);
            hosted.container.end(end_reason);
            anyhow::ensure!(
                parks,
                reason.unwrap_or_else(|| {
                    "the checkpoint was refused, for example for the owner's quota".to_owned()
                })
            );
        }
        Ok(())
    }

    pub(super) async fn propose(&self, command: Command) -> Result<Reply> {
        let deadline = Instant::now() + DEADLINE;
        Ok(self.0.node.consensus.propose(command, deadline).await?)
    }

    /// Parks a session, unless a run is under way.
    pub(super) async fn park(&self, hosted: &Hosted) -> Result<()> {
        self.commit(hosted, hosted.save().await, true).await
    }

    /// Ends the processes of a session in order, saves it, and ends its container with all runs.
    pub(super) async fn evict(
        &self,
        hosted: &Hosted,
        reason: EndReason,
        grace: Duration,
    ) -> Result<()> {
        // If the container does not answer, the checkpoint says so.
        let _ = hosted.container.stop_processes(grace).await;
        let parked = self.park(hosted).await;
        // While runs are under way, a commit ends the container only if the checkpoint is refused. So a
        // container that still lives has saved the state with which these runs end.
        if parked.is_ok() && !hosted.container.ended().is_cancelled() {
            hosted.container.confirm_stop();
        }
        hosted.container.end(reason);
        parked
    }

    /// Returns when the sessions of this node, which is draining, are parked. Nodes that end at the same
    /// time need its vote for their last checkpoints, so it waits for their sessions too.
    pub fn emptied(&self) -> BoxFuture<'_, ()> {
        /// Time in which nodes that are told to end together have all said so.
        const TOGETHER: Duration = Duration::from_millis(100);
        Box::pin(async move {
            let node = &self.0.node;
            let began = Instant::now();
            self.alert();
            loop {
                let nodes = ledger::read(&node.consensus, View::nodes).await;
                let is_needed = nodes.into_iter().flatten().any(|other| {
                    let has_sessions = !other.lost && other.hosting.reserved_mb > 0;
                    let may_end = other.draining || began.elapsed() < TOGETHER;
                    other.id != node.node && has_sessions && may_end
                });
                if self.live().is_empty() && !is_needed {
                    return;
                }
                sleep(TOGETHER).await;
            }
        })
    }

    /// Keeps the containers within the node's bounds, and tells the ledger what the node offers.
    pub fn run(self) -> BoxFuture<'static, ()> {
        let standing_by = self.clone().stand_by();
        let guard = self.clone();
        let guarding = async move {
            loop {
                sleep(MEASURE_EVERY).await;
                guard.shed(None);
                for hosted in guard.live() {
                    // The ledger may not know the last checkpoint, for example that of a cancelled run.
                    hosted.segments.keep(&hosted.container.last_files());
                }
            }
        };

        let offering = async move {
            let mut offered = None;
            self.0.node.membership.until_announced().await;
            loop {
                if !self.live().is_empty() && self.is_draining().await {
                    self.alert();
                }
                let cached = self.cached();
                if offered.as_ref() != Some(&cached)
                    && matches!(self.offer(cached.clone()).await, Ok(true))
                {
                    offered = Some(cached);
                }
                sleep(MEASURE_EVERY).await;
            }
        };
        Box::pin(async move {
            tokio::join!(guarding, offering, standing_by);
        })
    }

    fn cached(&self) -> BTreeSet<u32> {
        let cached = self.0.cached.lock().unwrap_or_else(PoisonError::into_inner);
        cached.iter().copied().collect()
    }

    /// Tells the ledger what the node offers. Returns whether that is recorded.
    async fn offer(&self, cached: BTreeSet<u32>) -> Result<bool> {
        let node = &self.0.node;
        let offer = Command::OfferContainers {
            node: node.node,
            memory_mb: node.memory_bytes >> 20,
            millicpus: 1000 * u64::from(node.processors),
            cached,
        };

        Ok(matches!(self.propose(offer).await?, Reply::Node { .. }))
    }
}
