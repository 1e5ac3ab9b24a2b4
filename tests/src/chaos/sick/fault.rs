//! A node with a lasting fault.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::chaos::caller::Caller;
use crate::chaos::cluster::{AMPLE_MB, ChaosCluster, label_of};
use crate::chaos::history::Invariant;
use crate::chaos::plan::Sickness;
use crate::engine_proxy::EngineState;

/// Time limit for a cured node to become ready. It probes itself at growing intervals.
const RETURN_TIMEOUT: Duration = Duration::from_secs(120);
/// Error of a wrong clock, in milliseconds. It exceeds the time for which jobs and sessions are kept.
const TWO_DAYS_MS: i64 = 2 * 86_400_000;

/// A node that is sick until [`Self::cure`].
#[derive(Debug)]
pub struct SickNode<'a> {
    cluster: &'a ChaosCluster,
    place: u64,
    pub(super) sickness: Sickness,
    pub(super) since: Instant,
    hits_before: u64,
}

impl<'a> SickNode<'a> {
    /// Begins the fault.
    #[must_use]
    pub fn new(cluster: &'a ChaosCluster, place: u64, sickness: Sickness) -> Self {
        let mut node = Self {
            cluster,
            place,
            sickness,
            since: Instant::now(),
            hits_before: 0,
        };
        node.hits_before = node.hits();

        let shim = cluster.shim(place);
        let data = cluster.node(place).data().display().to_string();
        match sickness {
            Sickness::StalledDisk => shim.sync_delay(Duration::MAX),
            Sickness::SlowDisk => shim.sync_delay(Duration::from_secs(1)),
            Sickness::LogEio => {
                shim.only(&format!("{data}/log"));
                shim.fail_writes(true);
            }
            Sickness::FilesEio => {
                shim.only(&format!("{data}/files"));
                shim.fail_writes(true);
            }
            Sickness::NoRoom => {
                // The log lives on the reserve. Without it the node would end, as it does for EIO.
                cluster.set_free_mb(place, 1);
                shim.only(&format!("{data}/files"));
                shim.disk_full(true);
            }
            Sickness::EngineHangs => cluster.engine(place).set(EngineState::Hangs),
            Sickness::EngineRefuses => cluster.engine(place).set(EngineState::Refuses),
            Sickness::CreateHangs => cluster.engine(place).set(EngineState::CreateHangs),
            Sickness::CreateFails => cluster.engine(place).set(EngineState::CreateFails),
            Sickness::BlockedPort => cluster.network.block(place, true),
            Sickness::Deaf | Sickness::Mute => cluster.network.cut(&node.cut_links(), true),
            Sickness::WrongClock => shim.clock_offset_ms(TWO_DAYS_MS),
        }
        node
    }

    fn cut_links(&self) -> Vec<(u64, u64)> {
        let mut links = self.cluster.network.pairs();
        links.retain(|(from, to)| match self.sickness {
            Sickness::Deaf => *to == self.place,
            Sickness::Mute => *from == self.place,
            _ => false,
        });
        links
    }

    /// Returns a count that grows whenever the node meets the fault.
    fn hits(&self) -> u64 {
        let network = &self.cluster.network;
        let shim = self.cluster.shim(self.place);
        match self.sickness {
            Sickness::StalledDisk | Sickness::SlowDisk => shim.delayed_syncs(),
            Sickness::LogEio | Sickness::FilesEio => shim.faults(),
            Sickness::NoRoom => {
                // A node that has noticed it does not try to write.
                let log = self.cluster.node(self.place).log();
                shim.faults() + log.matches("only 1 MiB left").count() as u64
            }
            Sickness::EngineHangs
            | Sickness::EngineRefuses
            | Sickness::CreateHangs
            | Sickness::CreateFails => self.cluster.engine(self.place).hits(),
            Sickness::BlockedPort => network.blocked(self.place),
            Sickness::Deaf | Sickness::Mute => {
                let links = self.cut_links();
                links.iter().map(|(from, to)| network.hit(*from, *to)).sum()
            }
            Sickness::WrongClock => shim.wrong_clock_reads(),
        }
    }

    /// Returns whether the fault has affected anything that the node did.
    #[must_use]
    pub fn has_met_fault(&self) -> bool {
        self.hits() != self.hits_before
    }

    /// Ends the fault, and waits until the node is ready and has run a job. Only a node that could
    /// not write its log may need a restart. Returns `None` after a violation.
    pub async fn cure(self) -> Option<()> {
        let Self { cluster, place, .. } = self;
        let caller = Caller::of_fault(cluster);
        cluster.shim(place).clear();
        cluster.set_free_mb(place, AMPLE_MB);
        cluster.network.block(place, false);
        cluster.network.cut(&self.cut_links(), false);
        if self.sickness.needs_containers() {
            cluster.engine(place).set(EngineState::Works);
        }
        if self.sickness == Sickness::LogEio {
            let mut node = cluster.node(place);
            node.kill();
            node.start();
        }

        if let Err(why) = cluster.until_ready(place, RETURN_TIMEOUT).await {
            let what = format!("node {place} is not back after {}: {why}", self.sickness);
            // The rest of the run needs the node.
            let mut node = cluster.node(place);
            node.kill();
            node.start();
            return caller.violated(Invariant::I10, what);
        }
        let fields = json!({ "source": "true", "requires": [label_of(place)] });
        let job = caller.submit(fields).await?;
        caller.accepted(&job).await.map(drop)
    }
}
