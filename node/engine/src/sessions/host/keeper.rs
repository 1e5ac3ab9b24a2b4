//! Care of machines between runs: checkpoints on a timer, parking, and the node's memory.
//!
//! A machine is removed only after the ledger has parked its session. A run that is assigned meanwhile
//! therefore either keeps the machine, or gets a new one with the last checkpoint.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Result;
use futures::future::BoxFuture;
use quorun_ledger::checkpoint::Checkpoint;
use quorun_ledger::session::Session;
use quorun_ledger::{Command, JobResult, RULES_KEEPING, Reply};
use tracing::{debug, info};

use super::{Host, Hosted};
use crate::jobs::DEADLINE;
use crate::ledger;
use crate::network::JobNetwork;
use crate::worker::NotRun;

/// Interval at which a machine is compared with the ledger, and saved if processes run in it.
const CHECK_EVERY: Duration = Duration::from_secs(5);
/// Time that runs in the background have to end on a node that is drained.
const DRAIN_GRACE: Duration = Duration::from_secs(10);
/// Time for which the segments of a checkpoint are offered to a storage that fails.
const STORE_TIMEOUT: Duration = Duration::from_secs(30);
/// Memory that a container takes outside its own limit, in bytes.
const OVERHEAD: u64 = 12 << 20;
pub(super) const GIVEN_UP: &str = "the session was removed, rewound, paused or moved";

/// State of a machine's keeper between two checks.
#[derive(Default)]
struct Memory {
    /// Start of the last checkpoint that is known to be committed.
    saved: Option<Instant>,
    draining_since: Option<Instant>,
}

impl Host {
    /// Looks after a machine until it ends.
    pub(super) async fn keep(self, hosted: Arc<Hosted>) {
        let (mut memory, ended) = (Memory::default(), hosted.machine.ended());
        let keeping = async {
            loop {
                let pause = hosted
                    .activity()
                    .idle
                    .clamp(Duration::from_secs(1), CHECK_EVERY);
                let _ = tokio::time::timeout(pause, hosted.news.notified()).await;
                if let Err(error) = self.check(&hosted, &mut memory).await {
                    debug!(session = %hosted.id, %error, "a machine was not checked");
                }
            }
        };
        ended.run_until_cancelled(keeping).await;
        self.0
            .hosted
            .send_modify(|all| all.retain(|_, known| !Arc::ptr_eq(known, &hosted)));
        // The ledger must not count on the machine. A run that is under way reports its end, or replaces it.
        loop {
            let turn = self.0.starting.acquire(hosted.id, 1).await;
            match self.record(&hosted).await {
                _ if self.find(hosted.id).is_some() => return,
                Ok(None) => return,
                Ok(Some(session)) if session.active.is_empty() => drop(
                    self.commit(&hosted, Err("its machine has ended".to_owned()), true)
                        .await,
                ),
                _ => {}
            }
            drop(turn);
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    /// Returns the record of a machine's session, unless the ledger has given the machine up.
    async fn record(&self, hosted: &Hosted) -> Result<Option<Session>> {
        let (id, epoch, node) = (hosted.id, hosted.epoch, self.0.node.node);
        let read = ledger::read_few(&self.0.node.consensus, move |view| {
            let Some(session) = view.session(id)? else {
                return Ok(None);
            };
            Ok((session.epoch == epoch && view.home(&session)? == Some(node)).then_some(session))
        });
        Ok(read.await?)
    }

    /// Ends a machine that the ledger has given up, or else gives it the session's hosts.
    pub(super) async fn follow_ledger(&self, hosted: &Hosted) -> Result<Option<Session>> {
        let session = self.record(hosted).await?;
        match &session {
            None => hosted.machine.end(GIVEN_UP),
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
        Ok(session)
    }

    async fn check(&self, hosted: &Hosted, memory: &mut Memory) -> Result<()> {
        let (node, machine) = (&self.0.node, &hosted.machine);
        let status = machine
            .status()
            .await
            .inspect_err(|_| machine.ended().cancel())?;
        let activity = {
            let mut activity = hosted.activity();
            activity.memory_bytes = status.memory_bytes;
            activity.clone()
        };
        let is_unused = activity.users == 0 && activity.used.elapsed() >= activity.idle;
        if hosted.epoch == 0 {
            return if is_unused {
                self.park(hosted).await
            } else {
                Ok(())
            };
        }
        let Some(session) = self.follow_ledger(hosted).await? else {
            return Ok(());
        };
        hosted.activity().idle = Duration::from_secs(session.settings.idle_s.into());
        let id = node.node;
        let own = ledger::read_few(&node.consensus, move |view| view.node(id)).await?;
        let is_draining = node.membership.draining() || own.is_some_and(|own| own.draining);
        memory.draining_since =
            is_draining.then(|| memory.draining_since.unwrap_or_else(Instant::now));
        let is_awaited = |session: &Session| session.active.values().any(Option::is_some);
        let (now_ms, is_quiet) = (node.consensus.time_ms(), session.active.is_empty());
        if session
            .settings
            .until_ms
            .is_some_and(|until| until <= now_ms)
        {
            return self.evict(hosted, "the session's time is over").await;
        } else if is_awaited(&session) {
            // A run that is repeated must begin with the files that it had the first time.
            return Ok(());
        } else if memory
            .draining_since
            .is_some_and(|since| is_quiet || since.elapsed() >= DRAIN_GRACE)
        {
            return self.evict(hosted, "the session's node is drained").await;
        } else if !is_quiet
            && now_ms
                > session
                    .used_ms
                    .saturating_add(session.settings.retention_ms)
        {
            return self
                .evict(hosted, "the session was not used for its ttl_s")
                .await;
        } else if is_unused && status.processes.is_empty() {
            return self.park(hosted).await;
        }
        // Threads of the kernel count among the variables that a restore loses.
        if !status.processes.is_empty()
            || activity.loses != (false, false)
            || memory.saved < Some(activity.used)
        {
            let (id, began, checkpoint) = (hosted.id, Instant::now(), hosted.save().await);
            let current =
                ledger::read_few(&node.consensus, move |view| view.checkpoint(id)).await?;
            let is_new = checkpoint.as_ref().ok().map(|new| new.version)
                != current.map(|current| current.version);
            memory.saved = None;
            if is_new
                && self
                    .record(hosted)
                    .await?
                    .is_some_and(|session| !is_awaited(&session))
            {
                self.commit(hosted, checkpoint, false).await?;
            }
            memory.saved = Some(began);
        }
        Ok(())
    }

    /// Commits a checkpoint, or stops the session for the lack of one.
    pub(super) async fn commit(
        &self,
        hosted: &Hosted,
        checkpoint: Result<Checkpoint, String>,
        parks: bool,
    ) -> Result<()> {
        let node = &self.0.node;
        let (saved, new) = self.to_commit(hosted, checkpoint, parks).await?;
        let mut carrier = JobResult::internal_error("");
        carrier.output.files = new;
        let max_bytes = node
            .files
            .store_outputs(&mut carrier, STORE_TIMEOUT)
            .await?;
        let new = carrier.output.files.into_iter().map(|file| {
            file.stored
                .ok_or_else(|| anyhow::Error::msg(file.not_stored.unwrap_or_default()))
        });
        let reason = saved.failure.clone();
        let command = Command::SaveSession {
            id: hosted.id,
            epoch: hosted.epoch,
            saved: Box::new(saved),
            new: new.collect::<Result<_>>()?,
            max_bytes,
        };
        if node
            .consensus
            .propose(command, (Instant::now() + DEADLINE).into())
            .await?
            != (Reply::Session { more: true })
        {
            info!(session = %hosted.id, reason, "session parked");
            hosted.machine.end(reason.as_deref().unwrap_or(GIVEN_UP));
            anyhow::ensure!(
                parks,
                reason.unwrap_or_else(|| {
                    "the checkpoint was refused, for example for the owner's quota".to_owned()
                })
            );
        }
        Ok(())
    }

    /// Parks a session, unless a run is under way.
    async fn park(&self, hosted: &Hosted) -> Result<()> {
        if hosted.epoch == 0 {
            hosted.machine.ended().cancel();
            return Ok(());
        }
        self.commit(hosted, hosted.save().await, true).await
    }

    /// Saves a session and ends its machine with all runs.
    async fn evict(&self, hosted: &Hosted, reason: &str) -> Result<()> {
        let parked = self.park(hosted).await;
        hosted.machine.end(reason);
        parked
    }

    fn live(&self) -> Vec<Arc<Hosted>> {
        self.0
            .hosted
            .borrow()
            .values()
            .filter(|hosted| !hosted.machine.ended().is_cancelled())
            .cloned()
            .collect()
    }

    /// Parks idle sessions until there is room for `more` machines, those with the least to lose first.
    /// Returns whether there is enough memory then.
    async fn shrink(&self, more: usize) -> bool {
        let node = &self.0.node;
        let fits = |live: &[Arc<Hosted>]| {
            live.iter()
                .map(|hosted| hosted.activity().memory_bytes + OVERHEAD)
                .sum::<u64>()
                + more as u64 * OVERHEAD
                <= node.memory_bytes
        };
        let mut idle = self.live();
        idle.sort_by_cached_key(|hosted| {
            let activity = hosted.activity();
            (activity.loses, activity.used)
        });
        for hosted in idle {
            let live = self.live();
            if fits(&live) && live.len() + more <= node.max_machines {
                break;
            }
            if hosted.activity().users == 0
                && let Err(error) = self.park(&hosted).await
            {
                debug!(session = %hosted.id, %error, "a session was not parked");
                break;
            }
        }
        fits(&self.live())
    }

    pub(super) async fn make_room(&self) -> Result<(), NotRun> {
        let full = || {
            NotRun::Node("its memory for sessions is used up by others that are running (--session-memory-mb)".to_owned())
        };
        self.shrink(1).await.then_some(()).ok_or_else(full)
    }

    /// Keeps the machines within the node's bounds, and tells the ledger what the node offers.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut offered = None;
            loop {
                tokio::time::sleep(Duration::from_millis(500)).await;
                let cached = BTreeSet::from_iter(
                    self.0
                        .cached
                        .lock()
                        .unwrap_or_else(PoisonError::into_inner)
                        .clone(),
                );
                // A cluster without sessions needs no such entry.
                if offered.as_ref() != Some(&cached)
                    && !self.live().is_empty()
                    && self.offer(cached.clone()).await.unwrap_or(false)
                {
                    offered = Some(cached);
                }
                if self.0.node.membership.draining() {
                    self.live()
                        .iter()
                        .for_each(|hosted| hosted.news.notify_one());
                }
                if !self.shrink(0).await
                    && let Some(largest) = self
                        .live()
                        .into_iter()
                        .max_by_key(|hosted| hosted.activity().memory_bytes)
                {
                    let _ = self
                        .evict(
                            &largest,
                            "the node's memory for sessions is used up (--session-memory-mb)",
                        )
                        .await;
                }
            }
        })
    }

    async fn offer(&self, cached: BTreeSet<u32>) -> Result<bool> {
        let node = &self.0.node;
        if ledger::read_few(&node.consensus, |view| view.counters())
            .await?
            .rules
            < RULES_KEEPING
        {
            return Ok(false);
        }
        let command = Command::OfferMachines {
            node: node.node,
            memory_mb: node.memory_bytes >> 20,
            cached,
        };
        Ok(matches!(
            node.consensus
                .propose(command, (Instant::now() + DEADLINE).into())
                .await?,
            Reply::Node { .. }
        ))
    }
}

impl Hosted {
    pub(super) async fn save(&self) -> Result<Checkpoint, String> {
        let checkpoint = self
            .machine
            .save()
            .await
            .map_err(|error| error.to_string())?;
        self.activity().loses = (!checkpoint.processes.is_empty(), checkpoint.inexact);
        Ok(checkpoint)
    }
}
