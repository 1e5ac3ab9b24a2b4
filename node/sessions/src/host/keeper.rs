//! Care of machines between runs: checkpoints on a timer, parking, and the orderly stop.
//!
//! A machine is removed only after the ledger has parked its session. A run that is assigned meanwhile
//! therefore either keeps the machine, or gets a new one with the last checkpoint. If the processes have
//! been told to end, it waits for that checkpoint.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use anyhow::Result;
use futures::future::BoxFuture;
use quorun_engine::jobs::DEADLINE;
use quorun_engine::ledger;
use quorun_engine::network::JobNetwork;
use quorun_executor::machines::EndReason;
use quorun_executor::machines::protocol::Status;
use quorun_ledger::checkpoint::Checkpoint;
use quorun_ledger::session::Session;
use quorun_ledger::{Command, Reply, View};
use tokio::time::{Instant, sleep};
use tracing::{debug, info};

use super::Host;
use super::hosted::{Hosted, Losses};

/// Interval at which a machine is compared with the ledger, and saved if processes run in it.
const CHECK_EVERY: Duration = Duration::from_secs(5);
/// Interval at which the memory of a machine with processes is measured, and the node's bounds are checked.
const MEASURE_EVERY: Duration = Duration::from_millis(500);
/// Time that runs have to end by themselves on a node that is drained.
const DRAIN_GRACE: Duration = Duration::from_secs(8);
/// Time that processes have to end after SIGTERM.
pub(super) const STOP_GRACE: Duration = Duration::from_secs(3);
/// Time for which the segments of a checkpoint are offered to a storage that fails.
const STORE_TIMEOUT: Duration = Duration::from_secs(30);

/// State of a machine's keeper between two checks.
#[derive(Default)]
struct KeeperState {
    /// Start of the last checkpoint that is known to be committed.
    saved: Option<Instant>,
    draining_since: Option<Instant>,
}

impl Host {
    /// Looks after a machine until it ends.
    pub(super) async fn keep(self, hosted: Arc<Hosted>) {
        let keeping = async {
            let mut state = KeeperState::default();
            loop {
                let idle = hosted.activity().idle;
                let pause = idle.clamp(Duration::from_secs(1), CHECK_EVERY);
                let _ = tokio::time::timeout(pause, hosted.news.notified()).await;
                if let Err(error) = self.check(&hosted, &mut state).await {
                    debug!(session = %hosted.id, %error, "a machine was not checked");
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
        Box::pin(hosted.machine.ended().run_until_cancelled(both)).await;

        self.0
            .hosted
            .send_modify(|all| all.retain(|_, known| !Arc::ptr_eq(known, &hosted)));

        // The ledger must not count on the machine. A run that is under way reports its end, or replaces it.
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

    /// Returns the state of a machine that has ended, if nothing can have changed it since its last
    /// checkpoint was committed.
    async fn last_state(&self, hosted: &Hosted) -> Result<Checkpoint, String> {
        if let Some(last) = hosted.machine.saved_at_stop() {
            return Ok(last);
        }
        let last = hosted.machine.last_checkpoint();
        let id = hosted.id;
        let committed = ledger::read_few(&self.0.node.consensus, move |view| view.checkpoint(id));
        let committed = committed.await.ok().flatten();
        let is_committed = committed.is_some_and(|committed| committed.segments == last.segments);
        if is_committed && hosted.activity().loses == Losses::default() {
            Ok(last)
        } else {
            Err(EndReason::Unexpected.to_string())
        }
    }

    /// Returns the record of a machine's session, unless the ledger has given the machine up. On a draining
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
            Ok((session.epoch == epoch && session.has_machine_on(&node_record)).then_some(session))
        });
        Ok(read.await?)
    }

    /// Ends a machine that the ledger has given up, or else gives it the session's settings.
    pub(super) async fn follow_ledger(&self, hosted: &Hosted) -> Result<Option<Session>> {
        let session = self.record(hosted).await?;
        match &session {
            None => hosted.machine.end(EndReason::GivenUp),
            Some(Session {
                settings, owner, ..
            }) if !hosted.machine.reaches(&settings.network) => {
                let network = self.0.node.proxy.of(&settings.network, owner.as_deref());
                hosted.machine.set_network(
                    &settings.network,
                    network.as_ref().map(JobNetwork::for_executor),
                );
            }
            Some(_) => {}
        }

        if let Some(Session {
            version, settings, ..
        }) = &session
        {
            hosted.machine.configure(*version, settings).await?;
        }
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

    /// Makes all keepers look at their machines.
    fn alert(&self) {
        for hosted in self.live() {
            hosted.news.notify_one();
        }
    }

    async fn check(&self, hosted: &Hosted, state: &mut KeeperState) -> Result<()> {
        // This comes first, because it can wait.
        let must_leave = self.must_leave(hosted).await;
        let status = hosted.status().await;
        let status = status.inspect_err(|_| hosted.machine.ended().cancel())?;
        let Some(session) = self.follow_ledger(hosted).await? else {
            return Ok(());
        };
        let activity = {
            let mut activity = hosted.activity();
            activity.idle = Duration::from_secs(session.settings.idle_s.into());
            activity.clone()
        };

        let is_draining = must_leave || self.is_draining().await;
        if is_draining {
            state.draining_since.get_or_insert_with(Instant::now);
        } else {
            state.draining_since = None;
        }
        if let Some(reason) = self.reason_to_stop(hosted, &session, &status, state) {
            return self.evict(hosted, reason, STOP_GRACE).await;
        }

        // A run that is repeated must begin with the files that it had the first time.
        let may_be_awaited = activity.may_be_awaited.is_some_and(|(job, until)| {
            let is_alone = session.active.keys().eq([&job]);
            is_alone && !session.partly_saved.contains(&job) && Instant::now() < until
        });
        if session.has_awaited_run() || may_be_awaited {
            return Ok(());
        }

        // The ledger has the requests that other nodes have answered.
        let unasked_ms = self
            .0
            .node
            .consensus
            .steady_ms()
            .saturating_sub(session.used_ms);
        let unused_for = activity
            .used
            .elapsed()
            .min(Duration::from_millis(unasked_ms));
        let is_unused = activity.users == 0 && unused_for >= activity.idle;
        if is_unused && status.processes.is_empty() {
            return self.park_unless_postponed(hosted).await;
        }

        // Threads of the kernel count among the variables that a restore loses.
        if !status.processes.is_empty()
            || activity.loses != Losses::default()
            || state.saved < Some(activity.used)
        {
            let began = Instant::now();
            state.saved = None;
            self.save_between_runs(hosted, &session).await?;
            state.saved = Some(began);
        }
        Ok(())
    }

    /// Returns why the processes of a session must end now, if they must.
    fn reason_to_stop(
        &self,
        hosted: &Hosted,
        session: &Session,
        status: &Status,
        state: &KeeperState,
    ) -> Option<EndReason> {
        let node = &self.0.node;
        let now_ms = node.consensus.steady_ms();
        let is_quiet = session.active.is_empty();
        let drained_for = state.draining_since.map(|since| since.elapsed());
        let is_overdue = drained_for.is_some_and(|time| is_quiet || time >= DRAIN_GRACE);
        let expires_ms = session
            .used_ms
            .saturating_add(session.settings.retention_ms);

        if session.settings.until_ms.is_some_and(|end| end <= now_ms) {
            Some(EndReason::TimeOver)
        } else if session.has_awaited_run() {
            // A node that ends gives such runs back, and another one repeats them from the last
            // checkpoint. That would lose the writes of other processes, and of runs that are not repeated.
            let activity = hosted.activity();
            let loses_work = session.has_background_run()
                || !activity.only_once.is_empty()
                || !session.partly_saved.is_empty()
                || activity.loses.processes && !status.processes.is_empty();
            (is_overdue && loses_work && node.membership.draining())
                .then_some(EndReason::NodeLeaves)
        } else if is_overdue {
            Some(EndReason::NodeLeaves)
        } else if !is_quiet && now_ms > expires_ms {
            Some(EndReason::Expired)
        } else {
            None
        }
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
        let is_overtaken = |now: &Session| {
            let may_be_awaited = hosted.activity().may_be_awaited;
            now.has_awaited_run()
                || may_be_awaited.is_some_and(|(job, _)| {
                    now.active.keys().eq([&job]) && !session.active.contains_key(&job)
                })
        };
        if is_new && now.is_some_and(|now| !is_overtaken(&now)) {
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
            hosted.machine.end(end_reason);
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

    /// Ends the processes of a session in order, saves it, and ends its machine with all runs.
    pub(super) async fn evict(
        &self,
        hosted: &Hosted,
        reason: EndReason,
        grace: Duration,
    ) -> Result<()> {
        // If the machine does not answer, the checkpoint says so.
        let _ = hosted.machine.stop_processes(grace).await;
        let parked = self.park(hosted).await;
        // While runs are under way, a commit ends the machine only if the checkpoint is refused. So a
        // machine that still lives has saved the state with which these runs end.
        if parked.is_ok() && !hosted.machine.ended().is_cancelled() {
            hosted.machine.confirm_stop();
        }
        hosted.machine.end(reason);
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

    /// Keeps the machines within the node's bounds, and tells the ledger what the node offers.
    pub fn run(self) -> BoxFuture<'static, ()> {
        let standing_by = self.clone().stand_by();
        let guard = self.clone();
        let guarding = async move {
            loop {
                sleep(MEASURE_EVERY).await;
                guard.shed(None);
                for hosted in guard.live() {
                    // The ledger may not know the last checkpoint, for example that of a cancelled run.
                    hosted.segments.keep(&hosted.machine.last_files());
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
        let offer = Command::OfferMachines {
            node: node.node,
            memory_mb: node.memory_bytes >> 20,
            millicpus: 1000 * u64::from(node.processors),
            cached,
        };

        Ok(matches!(self.propose(offer).await?, Reply::Node { .. }))
    }
}
