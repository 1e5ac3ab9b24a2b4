//! Fault injection. Every fault verifies that it took effect, and cleans up after itself.

mod accidents;
mod backup;
mod files;
mod hosts;
mod network;
mod operations;
mod processes;
mod resources;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::cluster::{ChaosCluster, Reservation};
use super::disks::Disks;
use super::history::Invariant;
use super::plan::{Kind, Sickness, Step};
use super::sick::{self, Recovery, Role};

/// Time limit for a node to become ready again on a busy host.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for an election while at most a minority is lost.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit for the condition that a fault waits for.
const TRIGGER_TIMEOUT: Duration = Duration::from_secs(20);

/// Context that all faults share.
#[derive(Debug)]
pub struct FaultContext {
    /// The cluster.
    pub cluster: Arc<ChaosCluster>,
    /// File in which programs record their executions.
    pub execution_log: PathBuf,
    /// The clients that write to the disks of sessions.
    pub disks: Arc<Disks>,
    /// Uses long pauses.
    pub long: bool,
}

/// Record of an injected fault.
#[derive(Clone, Debug)]
pub struct FaultRecord {
    /// Step of the plan.
    pub step: Step,
    /// Start time.
    pub began: Instant,
    /// Time of the actual failure, such as the kill.
    pub injected_at: Option<Instant>,
    /// Time at which everything was restored.
    pub ended: Instant,
    /// Affected nodes.
    pub nodes: Vec<u64>,
    /// Evidence that the fault took effect, or the reason why it did not.
    pub seen: Result<String, String>,
    /// Measured times of a lasting fault.
    pub recovery: Option<Recovery>,
}

/// A fault in progress.
struct ActiveFault<'a> {
    context: &'a FaultContext,
    random: fastrand::Rng,
    injected_at: Option<Instant>,
    nodes: Vec<u64>,
    recovery: Option<Recovery>,
}

type FaultResult = Result<String, String>;

/// Injects the fault of one step.
pub async fn inject(context: &FaultContext, step: Step) -> FaultRecord {
    let began = Instant::now();
    let mut fault = ActiveFault {
        context,
        random: fastrand::Rng::with_seed(step.seed),
        injected_at: None,
        nodes: Vec::new(),
        recovery: None,
    };
    context.cluster.history.fault_begins();
    let seen = Box::pin(fault.run(step.kind)).await;
    context.cluster.history.fault_ends();
    FaultRecord {
        step,
        began,
        injected_at: fault.injected_at,
        ended: Instant::now(),
        nodes: fault.nodes,
        recovery: fault.recovery,
        seen,
    }
}

impl ActiveFault<'_> {
    async fn run(&mut self, kind: Kind) -> FaultResult {
        match kind {
            Kind::KillLeader => {
                let reserved = self.leader().await?;
                self.kill(reserved, 1500).await
            }
            Kind::KillFollower => {
                let reserved = self.follower().await?;
                self.kill(reserved, 4000).await
            }
            Kind::KillAfterRun => self.kill_after_run().await,
            Kind::KillHost => Box::pin(self.kill_host()).await,
            Kind::KillMajority => {
                let mut ids = self.cluster().ids();
                self.random.shuffle(&mut ids);
                ids.truncate(self.cluster().minority() + 1);
                let reserved = self.reserve(ids);
                self.kill(reserved, 3000).await
            }
            Kind::KillAll => {
                let reserved = self.reserve(self.cluster().ids());
                self.kill(reserved, 1000).await
            }
            Kind::PauseLeader => {
                let reserved = self.leader().await?;
                self.pause(reserved).await
            }
            Kind::PauseFollower => {
                let reserved = self.follower().await?;
                self.pause(reserved).await
            }
            Kind::Split => {
                let reserved = self.follower().await?;
                self.isolate(reserved).await
            }
            Kind::IsolateLeader => {
                let reserved = self.leader().await?;
                self.isolate(reserved).await
            }
            Kind::OneWay => self.one_way().await,
            Kind::Bridge => self.bridge().await,
            Kind::Delay => self.degrade_links(true).await,
            Kind::Loss => self.degrade_links(false).await,
            Kind::Damage => self.damage(&["log", "log.watermark"]).await,
            Kind::DamageLedger => self.damage(&["ledger"]).await,
            Kind::StaleLog => self.stale(&["log", "ledger"]).await,
            Kind::StaleDirectory => self.stale(&[]).await,
            Kind::Copies => self.copies().await,
            Kind::LostDisks => self.lost_disks().await,
            Kind::RollingRestart => self.rolling_restart().await,
            Kind::MoveLeader => self.move_leader().await,
            Kind::Drain => self.drain().await,
            Kind::StopHost | Kind::DrainHost => Box::pin(self.leave_host(kind)).await,
            Kind::Backup => Box::pin(self.backup()).await,
            Kind::SlowSync => self.slow_sync().await,
            Kind::ClockJump => self.clock_jump().await,
            Kind::DiskFull => self.disk_full().await,
            Kind::PowerLoss => self.power_loss().await,
            Kind::PowerLossAll => self.power_loss_all().await,
            Kind::Lasting(sickness) => Box::pin(self.lasting(sickness)).await,
            Kind::Replace => {
                let reserved = self.follower().await?;
                self.injected_at = Some(Instant::now());
                self.cluster().node(self.nodes[0]).kill();
                self.replace(reserved).await
            }
        }
    }

    async fn lasting(&mut self, sickness: Sickness) -> FaultResult {
        let id = self.any()?;
        let _reserved = self.reserve_one(id)?;
        let role = if self.random.bool() {
            Role::Leader
        } else {
            Role::Follower
        };

        self.injected_at = Some(Instant::now());
        let recovery = sick::trial(&self.context.cluster, id, role, sickness).await?;
        self.recovery = Some(recovery);
        Ok(format!("node {id} {recovery}"))
    }

    fn cluster(&self) -> Arc<ChaosCluster> {
        Arc::clone(&self.context.cluster)
    }

    fn reserve(&mut self, ids: Vec<u64>) -> Reservation {
        self.nodes.extend(&ids);
        self.context.cluster.reserve(ids)
    }

    /// Reserves a node that was free a moment ago. Other faults run concurrently, so it may no
    /// longer be.
    fn reserve_one(&mut self, id: u64) -> Result<Reservation, String> {
        let reserved = self.context.cluster.try_reserve(id);
        let reserved =
            reserved.ok_or_else(|| format!("another fault has taken node {id} meanwhile"))?;
        self.nodes.push(id);
        Ok(reserved)
    }

    /// Reserves the leader.
    async fn leader(&mut self) -> Result<Reservation, String> {
        let cluster = self.cluster();
        let leader = cluster
            .leader_among(&cluster.unreserved(), LEADER_TIMEOUT)
            .await?;
        self.reserve_one(leader)
    }

    /// Reserves a follower.
    async fn follower(&mut self) -> Result<Reservation, String> {
        let cluster = self.cluster();
        let leader = cluster
            .leader_among(&cluster.unreserved(), LEADER_TIMEOUT)
            .await?;
        let mut others = cluster.unreserved();
        others.retain(|id| *id != leader);
        let other = self.random.choice(&others).copied();
        self.reserve_one(other.ok_or("no follower is free")?)
    }

    fn between(&mut self, least: u64, most: u64) -> Duration {
        Duration::from_millis(self.random.u64(least..=most))
    }

    /// Starts the reserved nodes that are down, and waits until all of them are ready.
    async fn back(&self, reserved: &Reservation) -> Result<(), String> {
        for id in reserved.ids() {
            let cluster = self.cluster();
            let mut node = cluster.node(id);
            if !node.runs() {
                node.start();
            }
        }
        for id in reserved.ids() {
            if let Err(why) = self.cluster().until_ready(id, RECOVERY_TIMEOUT).await {
                let what = format!("node {id} is not back after {RECOVERY_TIMEOUT:?}: {why}");
                self.cluster()
                    .history
                    .violated(Invariant::I10, what.clone());
                // The rest of the run needs this node's ports and directory to be free, whatever the
                // cause.
                self.cluster().node(id).kill();
                self.cluster().node(id).start();
                return Err(what);
            }
        }
        Ok(())
    }

    /// Returns a random free node.
    fn any(&mut self) -> Result<u64, String> {
        let unreserved = self.context.cluster.unreserved();
        let id = *self.random.choice(&unreserved).ok_or("no node is free")?;
        Ok(id)
    }
}
