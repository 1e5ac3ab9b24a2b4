//! Progress while a fault lasts, and no false alarm without one.
//!
//! One node falls sick and stays so. Clients use the others, and every job and run must succeed
//! with the product's three attempts. Only then is the node cured, and it must come back.

use std::time::Duration;

use quorun_consensus::simulation::{self, DiskFault, PortFault};
use quorun_sandbox::simulation::EngineFault;
use rand::RngExt as _;

use super::client::Load;
use super::cluster::{Cluster, TICK};
use super::node::Size;
use super::summary::Summary;

/// Time from the start of a fault in which the cluster must have dealt with it.
const RECOVERY: Duration = Duration::from_secs(10);
/// Time limit of a job or a run in a healthy cluster, from its submission to its result.
const USUAL: Duration = Duration::from_secs(3);
/// Number of syncs for which a job or a run may wait, with those of the work ahead of it.
const SYNCS: u32 = 24;
const DAY_MS: i64 = 86_400_000;

/// A lasting fault of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sickness {
    Dead,
    /// All packets from it and to it are lost. To the others, that is the same as a pause.
    CutOff,
    Log(DiskFault),
    /// Every access to its stored files fails.
    FileStore,
    FullDisk,
    Engine(EngineFault),
    Port(PortFault),
    /// All packets from it are lost.
    OutgoingLoss,
    /// All packets to it are lost.
    IncomingLoss,
    /// Its clock is ahead by this number of days.
    Clock(i64),
}

/// Role of the node when it falls sick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Leader,
    Follower,
}

impl Sickness {
    pub(super) const ALL: [Self; 18] = [
        Self::Dead,
        Self::CutOff,
        Self::Log(DiskFault::Bursts),
        Self::Engine(EngineFault::CannotFork),
        Self::Log(DiskFault::Stalled),
        Self::Log(DiskFault::Slow(Duration::from_secs(1))),
        Self::Log(DiskFault::Failing),
        Self::FileStore,
        Self::FullDisk,
        Self::Engine(EngineFault::Hangs),
        Self::Engine(EngineFault::CreationHangs),
        Self::Engine(EngineFault::Refuses),
        Self::Port(PortFault::Blocked),
        Self::Port(PortFault::Deaf),
        Self::OutgoingLoss,
        Self::IncomingLoss,
        Self::Clock(2),
        Self::Clock(-2),
    ];

    pub(super) fn begin(self, cluster: &mut Cluster<'_>, victim: usize) {
        let Cluster { sim, nodes, .. } = cluster;
        let node = &nodes[victim];
        let others = nodes.iter().filter(|other| other.id != node.id);
        tracing::info!(sickness = ?self, node = node.id, at = ?sim.elapsed(), "a node falls sick");
        node.is_sick.set(true);
        match self {
            Self::Dead => cluster.crash(victim),
            Self::CutOff => others.for_each(|other| sim.partition(node.name(), other.name())),
            Self::Log(fault) => {
                node.may_end.set(fault == DiskFault::Failing);
                simulation::disk_fault(&node.data_dir, Some(fault));
            }
            Self::FileStore => {
                let directory = node.files_dir();
                std::fs::rename(&directory, directory.with_extension("away")).unwrap();
                std::fs::write(directory, "").unwrap();
            }
            Self::FullDisk => node.set_disk_full(true),
            Self::Engine(fault) => node.engine.set_fault(Some(fault)),
            Self::Port(fault) => simulation::port_fault(sim.lookup(node.name()), Some(fault)),
            Self::OutgoingLoss => {
                others.for_each(|to| sim.partition_oneway(node.name(), to.name()));
            }
            Self::IncomingLoss => {
                others.for_each(|from| sim.partition_oneway(from.name(), node.name()));
            }
            Self::Clock(days) => simulation::wrong_clock(node.id, days * DAY_MS),
        }
    }

    pub(super) fn cure(self, cluster: &mut Cluster<'_>, victim: usize) {
        let Cluster { sim, nodes, .. } = cluster;
        let node = &nodes[victim];
        tracing::info!(node = node.id, at = ?sim.elapsed(), "the node is cured");
        node.is_sick.set(false);
        match self {
            Self::Dead => {}
            Self::Log(_) => simulation::disk_fault(&node.data_dir, None),
            Self::FileStore => {
                let directory = node.files_dir();
                std::fs::remove_file(&directory).unwrap();
                std::fs::rename(directory.with_extension("away"), directory).unwrap();
            }
            Self::FullDisk => node.set_disk_full(false),
            Self::Engine(_) => node.engine.set_fault(None),
            Self::Port(_) => simulation::port_fault(sim.lookup(node.name()), None),
            Self::CutOff | Self::OutgoingLoss | Self::IncomingLoss => {
                for other in nodes.iter().filter(|other| other.id != node.id) {
                    sim.repair(node.name(), other.name());
                }
            }
            Self::Clock(_) => simulation::wrong_clock(node.id, 0),
        }
        if node.may_end.replace(false) {
            cluster.crash(victim);
        }
        cluster.start_if_down(victim);
    }
}

/// Returns a cluster that has worked without a fault for a few seconds.
fn healthy<'a>(seed: u64, sizes: &[Size]) -> Result<Cluster<'a>, String> {
    let mut cluster = Cluster::new(seed, sizes, Load::ordinary(), TICK)?;
    simulation::late_batches(u32::MAX);
    cluster.wait_until_quiet()?;
    // The nodes offer their sizes meanwhile.
    cluster.run_for(Duration::from_secs(1))?;
    cluster.history.lock().unwrap().upsets.clear();

    cluster.start_clients();
    let warm_up = cluster.rng.random_range(1_500..3_000);
    cluster.run_for(Duration::from_millis(warm_up))?;
    Ok(cluster)
}

/// Lets the clients work for `lasts`, and then finish. Each job and run has the time `limit`, which
/// does not begin before `grace` is over.
fn demand_progress(
    cluster: &mut Cluster<'_>,
    lasts: Duration,
    grace: Duration,
    limit: Duration,
) -> Result<(), String> {
    let onset = cluster.sim.elapsed();
    while !cluster.step()? {
        let now = cluster.sim.elapsed();
        cluster.load.is_over.set(now >= onset + lasts);

        let history = cluster.history.lock().unwrap();
        for (key, began) in &history.awaited {
            if now > limit + (onset + grace).max(*began) {
                let state = cluster.describe(history.jobs.get(key).copied());
                return Err(format!(
                    "no progress {:?} into the fault: {key} has waited for {:?}; {state}",
                    now - onset,
                    now - *began
                ));
            }
        }
    }
    Ok(())
}

/// Runs a cluster in which one node is sick for the time `lasts`.
pub(super) fn one_sick(
    seed: u64,
    sickness: Sickness,
    role: Role,
    lasts: Duration,
) -> Result<Summary, String> {
    let count = if seed % 3 == 2 { 5 } else { 3 };
    let mut cluster = healthy(seed, &Size::mixed(seed, count))?;
    let leader = cluster.leader().ok_or("a healthy cluster has no leader")?;
    let victim = match role {
        Role::Leader => leader,
        Role::Follower => follower_with_sessions(&cluster, leader),
    };
    let id = cluster.nodes[victim].id;

    sickness.begin(&mut cluster, victim);
    demand_progress(&mut cluster, lasts, RECOVERY, USUAL)
        .map_err(|wrong| format!("node {id} is sick: {wrong}"))?;

    sickness.cure(&mut cluster, victim);
    cluster.settle()?;
    cluster.compare()?;
    cluster.summary()
}

/// Returns the follower that has given most memory to sessions.
fn follower_with_sessions(cluster: &Cluster<'_>, leader: usize) -> usize {
    let handle = cluster.nodes[leader].handle.borrow().clone().unwrap();
    let reserved_mb = |index: &usize| {
        let record = handle.view().node(cluster.nodes[*index].id).unwrap();
        record.map(|record| record.hosting.reserved_mb)
    };
    let followers = (0..cluster.nodes.len()).filter(|index| *index != leader);
    followers.max_by_key(reserved_mb).unwrap()
}

/// Runs a cluster in which every sync of every node takes about the time `sync`. It must keep its
/// leader and its nodes, repeat nothing, and give large sessions to its only large node.
pub(super) fn all_slow(seed: u64, sync: Duration, lasts: Duration) -> Result<Summary, String> {
    let mut sizes = [Size::SMALL; 3];
    sizes[seed as usize % 3] = Size::LARGE;
    let mut cluster = healthy(seed, &sizes)?;

    for node in cluster.nodes.iter() {
        simulation::disk_fault(&node.data_dir, Some(DiskFault::Slow(sync)));
    }
    let progress = demand_progress(&mut cluster, lasts, Duration::ZERO, USUAL + SYNCS * sync);
    let upsets = cluster.history.lock().unwrap().upsets.join("; ");
    if !upsets.is_empty() {
        return Err(format!("no node is sick, but {upsets}"));
    }
    progress?;

    cluster.settle()?;
    cluster.compare()?;
    cluster.summary()
}
