//! Faults that come in pairs and repeat, beside a rolling restart, on a drawn [`Background`].
//!
//! Jobs have the product's three attempts, and some outlast the time for which a stopping node waits.
//! The faults hit at most two nodes. A cluster without a third one gets at most two faults. So no
//! job may be given up, and the [history](super::history) takes each `internal_error` for lost work.

use std::collections::VecDeque;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};

use super::background::Background;
use super::client::Load;
use super::cluster::Cluster;
use super::sickness::Sickness;
use super::summary::Summary;

/// Time limit of a run until its clients have all their results.
const LIMIT: Duration = Duration::from_secs(400);

/// A fault that one node has again and again.
#[derive(Debug)]
struct Series {
    /// Distance of the node from the first leader.
    offset: usize,
    sickness: Sickness,
    /// Durations without the fault and with it, in turns.
    phases: VecDeque<Duration>,
    is_active: bool,
    /// Start of the current phase.
    since: Duration,
}

impl Series {
    fn draw(rng: &mut SmallRng, offset: usize, repetitions: usize) -> Self {
        let sickness = match rng.random_range(0..4) {
            0 => Sickness::Dead,
            1 => Sickness::CutOff,
            _ => *Sickness::ALL.choose(rng).unwrap(),
        };
        let phase = |_| Duration::from_millis(rng.random_range(500..9_000));
        Self {
            offset,
            // Two wrong clocks could be a majority.
            sickness: match sickness {
                Sickness::Clock(_) => Sickness::Dead,
                other => other,
            },
            phases: (0..2 * repetitions).map(phase).collect(),
            is_active: false,
            since: Duration::ZERO,
        }
    }

    /// Begins or ends the fault if that is due at the time `now`.
    fn advance(&mut self, cluster: &mut Cluster<'_>, victim: usize, now: Duration) {
        let is_over = |phase: &mut Duration| now >= self.since + *phase;
        if self.phases.pop_front_if(is_over).is_none() {
            return;
        }
        self.since = now;
        self.is_active = !self.is_active;
        if self.is_active {
            self.sickness.begin(cluster, victim);
            cluster.summary.sicknesses += 1;
        } else {
            self.sickness.cure(cluster, victim);
        }
    }
}

/// A restart of all nodes as the manual describes it: the next one stops when the last is ready.
#[derive(Debug)]
struct RollingRestart {
    waiting: Vec<usize>,
    /// The node whose turn it is, and the incarnation that was told to end.
    current: Option<(usize, u64)>,
}

impl RollingRestart {
    fn advance(&mut self, cluster: &mut Cluster<'_>) {
        if let Some((index, stopped)) = self.current {
            let node = &cluster.nodes[index];
            if node.incarnation.get() > stopped && node.unready.borrow().is_none() {
                self.current = None;
                cluster.summary.restarts += 1;
            } else if !node.is_sick.get() {
                cluster.start_if_down(index);
            }
        } else if let Some(index) = self.waiting.pop() {
            let node = &cluster.nodes[index];
            tracing::info!(node = node.id, at = ?cluster.sim.elapsed(), "a node is told to end");
            node.stop.borrow().cancel();
            self.current = Some((index, node.incarnation.get()));
        }
    }

    const fn is_over(&self) -> bool {
        self.current.is_none() && self.waiting.is_empty()
    }
}

#[derive(Debug)]
struct Plan {
    background: Background,
    series: Vec<Series>,
    restart: RollingRestart,
}

impl Plan {
    fn draw(seed: u64) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        let background = Background::draw(&mut rng, 1..=5);
        let mut order = Vec::from_iter(0..background.nodes);

        order.shuffle(&mut rng);
        let mut series = Vec::new();
        for offset in order.iter().take(2) {
            let repetitions = match background.nodes {
                1 => 2,
                2 => 1,
                _ => rng.random_range(1..=4),
            };
            series.push(Series::draw(&mut rng, *offset, repetitions));
        }

        order.shuffle(&mut rng);
        let restart = RollingRestart {
            waiting: if rng.random() { order } else { Vec::new() },
            current: None,
        };
        Self {
            background,
            series,
            restart,
        }
    }

    fn run(mut self, seed: u64) -> Result<Summary, String> {
        // A checkpoint needs the disks of a majority.
        let can_save =
            |series: &Series| !matches!(series.sickness, Sickness::FileStore | Sickness::FullDisk);
        let load = Load {
            has_long_jobs: true,
            has_sessions: self.series.iter().all(can_save),
            ..Load::ordinary()
        };
        let mut cluster = self.background.start(seed, load)?;
        let leader = cluster.leader().ok_or("a healthy cluster has no leader")?;

        let onset = cluster.sim.elapsed();
        while !cluster.step()? {
            let now = cluster.sim.elapsed() - onset;
            if now > LIMIT {
                let state = cluster.unsettled();
                return Err(format!("no end after {LIMIT:?}: {state:?}"));
            }
            for series in &mut self.series {
                let victim = (leader + series.offset) % cluster.nodes.len();
                series.advance(&mut cluster, victim, now);
            }
            self.restart.advance(&mut cluster);

            let is_cured = self.series.iter().all(|series| series.phases.is_empty());
            cluster.load.is_over.set(is_cured && self.restart.is_over());
        }

        cluster.settle()?;
        cluster.compare()?;
        cluster.summary()
    }
}

/// Runs a seed to its end. Returns an error that describes the violated invariant.
pub(super) fn run(seed: u64) -> Result<Summary, String> {
    let result = Plan::draw(seed).run(seed);
    result.map_err(|wrong| format!("{wrong}; {:?}", Plan::draw(seed)))
}
