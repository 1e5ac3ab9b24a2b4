//! Clusters on slow disks and networks, with the timeouts that are shipped.

use std::ops::RangeInclusive;
use std::time::Duration;

use quorun_consensus::simulation;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::client::Load;
use super::cluster::Cluster;
use super::node::Size;
use super::summary::Summary;

const MAX_SYNC_MS: u64 = 500;
const MAX_ROUND_TRIP_MS: u64 = 300;
/// These runs last for minutes, and their cost grows with the number of ticks.
const TICK: Duration = Duration::from_millis(10);
/// Time limit from the leader's death to the next accepted submission. It allows for split votes.
const FAILOVER: Duration = Duration::from_secs(20);

/// Conditions that hold for a whole run. None of them is a fault.
#[derive(Clone, Copy, Debug)]
pub(super) struct Background {
    pub(super) nodes: usize,
    sync: Duration,
    round_trip: Duration,
}

impl Background {
    pub(super) fn draw(rng: &mut SmallRng, nodes: RangeInclusive<usize>) -> Self {
        // Each end of a range gets a quarter of the runs.
        let mut up_to = |max_ms: u64| {
            let drawn = rng.random_range(0..=2 * max_ms);
            Duration::from_millis(drawn.saturating_sub(max_ms / 2).min(max_ms))
        };
        Self {
            sync: up_to(MAX_SYNC_MS),
            round_trip: up_to(MAX_ROUND_TRIP_MS),
            nodes: rng.random_range(nodes),
        }
    }

    /// Forms a cluster under these conditions, and lets its clients begin.
    pub(super) fn start<'a>(self, seed: u64, load: Load) -> Result<Cluster<'a>, String> {
        let mut cluster = Cluster::new(seed, &Size::mixed(seed, self.nodes), load, TICK)?;
        simulation::late_batches(u32::MAX);
        simulation::sync_times(self.sync * 3 / 4..=self.sync * 5 / 4);
        for (index, from) in cluster.nodes.iter().enumerate() {
            for to in &cluster.nodes[..index] {
                let latency = self.round_trip / 2;
                cluster
                    .sim
                    .set_link_latency(from.name(), to.name(), latency);
            }
        }

        cluster.wait_until_quiet()?;
        cluster.start_clients();
        cluster.run_for(Duration::from_secs(3))?;
        Ok(cluster)
    }
}

/// Kills the leader of a cluster. The others must accept work while it is dead.
pub(super) fn failover(seed: u64) -> Result<Summary, String> {
    let background = Background::draw(&mut SmallRng::seed_from_u64(seed), 3..=5);
    let run = || {
        let mut cluster = background.start(seed, Load::ordinary())?;
        let leader = cluster.leader().ok_or("a healthy cluster has no leader")?;
        cluster.crash(leader);
        let death = cluster.sim.elapsed();

        let key = "next";
        cluster.submit_one(key);
        while !cluster.history.lock().unwrap().jobs.contains_key(key) {
            cluster.step()?;
            if cluster.sim.elapsed() > death + FAILOVER {
                let state = cluster.describe(None);
                return Err(format!("{FAILOVER:?} after the leader's death, {state}"));
            }
        }
        cluster.summary.longest_failover = cluster.sim.elapsed() - death;

        cluster.start_if_down(leader);
        cluster.settle()?;
        cluster.compare()?;
        cluster.summary()
    };
    run().map_err(|wrong| format!("{wrong}; {background:?}"))
}
