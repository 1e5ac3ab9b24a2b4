//! A storm of short faults, which can overlap and hit all nodes. Nothing has to succeed during it,
//! but nothing may go wrong, and all must finish after it.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use quorun_consensus::simulation;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::client::{Load, Request};
use super::cluster::{Cluster, LATENCY, TICK};
use super::faults::{self, AT_COMMIT, Fault, Planned, Victim};
use super::node::Size;
use super::summary::Summary;

/// Length of the phase with faults.
const FAULTS: Duration = Duration::from_secs(20);
/// Possible maximum durations of a sync. Each run uses one of them. An entry that is acknowledged
/// too early can only be lost if the node crashes during a sync.
const SYNC: [Duration; 3] = [
    Duration::from_millis(4),
    Duration::from_millis(20),
    Duration::from_millis(80),
];

/// Action that ends a fault.
enum Undo {
    Restart(usize),
    Links(Vec<(usize, usize)>),
    Latency,
    Disks,
    /// Transfers the leadership away from this node.
    Away(usize),
    /// Transfers the leadership to this node.
    Back(usize),
    LateBatches,
}

pub(super) struct Storm<'a> {
    pub(super) cluster: Cluster<'a>,
    /// Actions that end the active faults, with their times.
    active: Vec<(Duration, Undo)>,
    down: BTreeSet<usize>,
    /// Nodes that crash when the next entry is committed, and the duration of the crash.
    aimed: Option<(Vec<usize>, Duration)>,
    plan: VecDeque<Planned>,
    sync: Duration,
}

/// Runs a seed to its end. Returns an error that describes the violated invariant.
pub(super) fn run(seed: u64) -> Result<Summary, String> {
    let mut storm = Storm::new(seed, FAULTS, Load::for_storm())?;
    storm.run_until(FAULTS)?;

    let mut cluster = storm.end();
    // Earlier, a fault would take the job from the node anyway.
    cluster.nodes[0].overlooks.set(true);
    cluster.settle()?;
    cluster.compare()?;
    cluster.summary()
}

impl<'a> Storm<'a> {
    /// Starts a cluster with its clients, and plans faults for the time `length`.
    pub(super) fn new(seed: u64, length: Duration, load: Load) -> Result<Self, String> {
        let mut rng = SmallRng::seed_from_u64(seed);
        let sync = SYNC[rng.random_range(0..SYNC.len())];
        let count = if rng.random_ratio(2, 3) { 3 } else { 5 };
        let mut cluster = Cluster::new(rng.random(), &Size::mixed(seed, count), load, TICK)?;
        let plan = faults::plan(&mut rng, count, length).into();

        simulation::slow_disks(sync);
        // One clock is wrong for the whole run, whichever node leads.
        let wrong = seed % count as u64 + 1;
        let hours = if seed.is_multiple_of(2) { 1 } else { -1 };
        simulation::wrong_clock(wrong, hours * 3_600_000);

        cluster.start_clients();
        Ok(Self {
            cluster,
            active: Vec::new(),
            down: BTreeSet::new(),
            aimed: None,
            plan,
            sync,
        })
    }

    pub(super) fn run_until(&mut self, end: Duration) -> Result<(), String> {
        while self.cluster.sim.elapsed() < end {
            let now = self.cluster.sim.elapsed();
            while let Some(planned) = self.plan.pop_front_if(|planned| planned.at <= now) {
                self.begin(&planned);
            }
            self.end_those_that_are_due(self.cluster.sim.elapsed());
            let entries = simulation::entries();
            self.cluster.step()?;
            if simulation::entries() > entries
                && let Some((victims, lasts)) = self.aimed.take()
            {
                tracing::info!(?victims, at = ?self.cluster.sim.elapsed(), "crash at a commit");
                self.cluster.summary.faults[AT_COMMIT] += 1;
                self.crash_all(victims, self.cluster.sim.elapsed() + lasts);
            }
        }
        Ok(())
    }

    /// Ends all faults.
    pub(super) fn end(mut self) -> Cluster<'a> {
        tracing::info!("all faults end");
        self.end_those_that_are_due(Duration::MAX);
        self.cluster
    }

    fn begin(&mut self, planned: &Planned) {
        let end = self.cluster.sim.elapsed() + planned.lasts;
        let count = self.cluster.nodes.len();
        let all: Vec<usize> = (0..count).collect();
        let leader = self.cluster.leader();
        tracing::info!(fault = ?planned.fault, lasts = ?planned.lasts, leader, at = ?self.cluster.sim.elapsed(), "fault");
        match &planned.fault {
            Fault::Crash(victim) => {
                let victims = self.victims(*victim, leader);
                if victims.is_empty() {
                    return;
                }
                self.crash_all(victims, end);
            }
            Fault::CrashAtCommit(victim) => {
                let victims = self.victims(*victim, leader);
                self.aimed = Some((victims, planned.lasts));
                return; // counted when it happens
            }
            Fault::Partition { order, first } => {
                let (a, b) = order.split_at(*first);
                self.cut(end, a, b);
            }
            Fault::CutLeader => {
                let Some(leader) = leader else { return };
                let others: Vec<usize> = all.into_iter().filter(|n| *n != leader).collect();
                self.cut(end, &[leader], &others);
            }
            Fault::OneWay { from_leader } => {
                let Some(leader) = leader else { return };
                let mut links = Vec::new();
                for other in all.into_iter().filter(|n| *n != leader) {
                    let (from, to) = if *from_leader {
                        (leader, other)
                    } else {
                        (other, leader)
                    };
                    self.cluster.sim.partition_oneway(
                        self.cluster.nodes[from].name(),
                        self.cluster.nodes[to].name(),
                    );
                    links.push((from, to));
                }
                self.active.push((end, Undo::Links(links)));
            }
            Fault::Bridge { order } => {
                let half = (count - 1) / 2;
                let (a, b) = (&order[1..=half], &order[half + 1..]);
                self.cut(end, a, b);
            }
            Fault::Hold { a, b } => {
                self.cluster
                    .sim
                    .hold(self.cluster.nodes[*a].name(), self.cluster.nodes[*b].name());
                self.active.push((end, Undo::Links(vec![(*a, *b)])));
            }
            Fault::Slow { latency } => {
                self.cluster.sim.set_max_message_latency(*latency);
                self.active.push((end, Undo::Latency));
            }
            Fault::SlowDisks { sync } => {
                simulation::slow_disks(*sync);
                self.active.push((end, Undo::Disks));
            }
            Fault::Move => {
                let Some(leader) = leader else { return };
                self.cluster.nodes[leader].ask(Request::Move(None));
            }
            Fault::MoveAndBack { back } => {
                let Some(leader) = leader else { return };
                simulation::late_batches(2);
                // By then the leader has a late batch, which can outlast its term.
                let away = self.cluster.sim.elapsed() + Duration::from_millis(400);
                self.active.push((away, Undo::Away(leader)));
                self.active.push((away + *back, Undo::Back(leader)));
                self.active.push((end, Undo::LateBatches));
            }
        }
        self.cluster.summary.faults[planned.fault.kind()] += 1;
    }

    fn victims(&mut self, victim: Victim, leader: Option<usize>) -> Vec<usize> {
        let count = self.cluster.nodes.len();
        let mut others: Vec<usize> = (0..count).filter(|n| Some(*n) != leader).collect();
        match victim {
            Victim::Leader => leader.into_iter().collect(),
            Victim::Follower => vec![others[self.cluster.rng.random_range(0..others.len())]],
            Victim::Majority => {
                // Include the leader in half of the cases.
                others.truncate(count / 2 + 1);
                if let Some(leader) = leader.filter(|_| self.cluster.rng.random()) {
                    others[0] = leader;
                }
                others
            }
            Victim::All => (0..count).collect(),
        }
    }

    fn crash_all(&mut self, victims: Vec<usize>, end: Duration) {
        for victim in victims {
            if self.down.insert(victim) {
                self.cluster.crash(victim);
                // The nodes do not restart at the same time.
                let late = Duration::from_millis(self.cluster.rng.random_range(0..500));
                self.active.push((end + late, Undo::Restart(victim)));
            }
        }
    }

    fn cut(&mut self, end: Duration, a: &[usize], b: &[usize]) {
        let mut links = Vec::new();
        for a in a {
            for b in b {
                self.cluster
                    .sim
                    .partition(self.cluster.nodes[*a].name(), self.cluster.nodes[*b].name());
                links.push((*a, *b));
            }
        }
        self.active.push((end, Undo::Links(links)));
    }

    fn end_those_that_are_due(&mut self, now: Duration) {
        let (due, active) = std::mem::take(&mut self.active)
            .into_iter()
            .partition(|(end, _)| *end <= now);
        self.active = active;
        for (_, undo) in due {
            match undo {
                Undo::Restart(node) => {
                    self.down.remove(&node);
                    self.cluster.sim.bounce(self.cluster.nodes[node].name());
                }
                Undo::Links(links) => {
                    for (a, b) in links {
                        let (a, b) = (self.cluster.nodes[a].name(), self.cluster.nodes[b].name());
                        self.cluster.sim.release(a.as_str(), b.as_str());
                        self.cluster.sim.repair(a, b);
                    }
                }
                Undo::Latency => self.cluster.sim.set_max_message_latency(LATENCY),
                Undo::Disks => simulation::slow_disks(self.sync),
                Undo::Away(from) => self.cluster.nodes[from].ask(Request::Move(None)),
                Undo::Back(to) => {
                    if let Some(leader) = self.cluster.leader() {
                        let to = self.cluster.nodes[to].id;
                        self.cluster.nodes[leader].ask(Request::Move(Some(to)));
                    }
                }
                Undo::LateBatches => simulation::late_batches(simulation::LATE_BATCHES),
            }
        }
    }
}
