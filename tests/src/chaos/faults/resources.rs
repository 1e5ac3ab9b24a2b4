//! Faults injected by the shim: slow syncs, wrong clocks, full disks and power losses.

use std::time::{Duration, Instant};

use super::{ActiveFault, FaultResult, TRIGGER_TIMEOUT};
use crate::chaos::history::Invariant;

/// Interval at which a fault looks whether it has taken effect.
const PAUSE: Duration = Duration::from_millis(50);

impl ActiveFault<'_> {
    pub(super) async fn slow_sync(&mut self) -> FaultResult {
        let id = self.any()?;
        self.nodes = vec![id];
        let (delay, time) = (self.between(20, 400), self.between(1000, 4000));
        let cluster = self.cluster();
        let shim = cluster.shim(id);
        let before = shim.syncs();
        self.injected_at = Some(Instant::now());
        shim.sync_delay(delay);
        tokio::time::sleep(time).await;
        let deadline = Instant::now() + TRIGGER_TIMEOUT;
        // The counter restarts with each process.
        while shim.syncs() == before && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let seen = shim.syncs() != before;
        shim.sync_delay(Duration::ZERO);
        if seen {
            Ok(format!(
                "every sync of node {id} took {delay:?} more for {time:?}"
            ))
        } else {
            Err(format!("node {id} has synced nothing"))
        }
    }

    pub(super) async fn clock_jump(&mut self) -> FaultResult {
        let id = self.any()?;
        self.nodes = vec![id];
        let time = self.between(1000, 4000);
        let ahead = self.random.bool();
        let cluster = self.cluster();
        let shim = cluster.shim(id);
        let before = shim.wrong_clock_reads();
        self.injected_at = Some(Instant::now());
        shim.clock_offset_ms(if ahead { 3_600_000 } else { -3_600_000 });
        tokio::time::sleep(time).await;
        let deadline = Instant::now() + TRIGGER_TIMEOUT;
        // The counter restarts with each process.
        while shim.wrong_clock_reads() == before && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let seen = shim.wrong_clock_reads() != before;
        shim.clock_offset_ms(0);
        if seen {
            let way = if ahead { "ahead" } else { "back" };
            Ok(format!("the clock of node {id} an hour {way} for {time:?}"))
        } else {
            Err(format!("node {id} has not asked for the time"))
        }
    }

    /// Fills the disk of a node. The node must wait, and recover once there is space.
    pub(super) async fn disk_full(&mut self) -> FaultResult {
        /// Time for which the disk stays full after it has refused a write.
        const FULL_FOR: Duration = Duration::from_secs(2);

        let id = self.any()?;
        let reserved = self.reserve_one(id)?;
        let cluster = self.cluster();
        let shim = cluster.shim(id);
        self.injected_at = Some(Instant::now());
        let room = self.random.u32(..200_000);
        let before = shim.faults();
        shim.disk_full_after(room);
        let deadline = Instant::now() + TRIGGER_TIMEOUT;
        while shim.faults() == before && Instant::now() < deadline {
            tokio::time::sleep(PAUSE).await;
        }
        let last = cluster.until_ended(id, FULL_FOR).await;
        let has_failed = shim.faults() > before;
        shim.clear();
        self.back(&reserved).await?;

        match last {
            Ok(line) => {
                let what = format!("node {id} has ended on a full disk: {line}");
                cluster.history.violated(Invariant::Processes, what.clone());
                Ok(what)
            }
            Err(_) if has_failed => Ok(format!("node {id} without room after {room} bytes")),
            Err(_) => Err(format!("node {id} has not written {room} bytes")),
        }
    }

    /// Makes a node lose all data that it has not synced.
    pub(super) async fn power_loss(&mut self) -> FaultResult {
        let id = self.cluster().tracked();
        let cluster = self.cluster();
        if !cluster.unreserved().contains(&id) {
            return Err(format!("node {id} is not free"));
        }
        let reserved = self.reserve_one(id)?;
        let shim = cluster.shim(id);
        let seed = if self.random.bool() {
            0
        } else {
            self.random.u64(1..1 << 62)
        };
        self.injected_at = Some(Instant::now());
        shim.power_loss_now(seed);
        let ended = cluster.until_ended(id, TRIGGER_TIMEOUT).await;
        let (fired, undone) = (shim.fired(), shim.undone());
        shim.clear();
        if ended.is_err() {
            cluster.node(id).kill();
        }
        let copy = cluster.copy_of(id);
        cluster.node(id).start();
        if let Some(line) = self.refused(id).await {
            let kept = copy.keep();
            let what = format!(
                "node {id} does not start after a power loss (seed {seed}, {undone} undone, files in {}): {line}",
                kept.display()
            );
            cluster.history.violated(Invariant::I1, what.clone());
            return Err(what);
        }
        self.back(&reserved).await?;
        if fired == Some(crate::shim::Fired::PowerLost) {
            Ok(format!(
                "node {id} lost {undone} unsynced sectors and names"
            ))
        } else {
            Err(format!("the power of node {id} did not fail"))
        }
    }

    /// Makes all nodes lose their unsynced data while each of them is in the middle of a sync.
    pub(super) async fn power_loss_all(&mut self) -> FaultResult {
        /// Duration of each sync. The power fails before the first sync ends, so a write that a
        /// node confirms before its sync is lost on all nodes. With shorter syncs, one node's sync
        /// would end while another's begins, and one node would keep the write.
        const SYNC: Duration = Duration::from_millis(2500);
        let cluster = self.cluster();
        let reserved = self.reserve(cluster.ids());
        for id in reserved.ids() {
            cluster.shim(id).sync_delay(SYNC);
        }
        let time = self.between(500, 2000);
        tokio::time::sleep(time).await;
        let injected_at = Instant::now();
        self.injected_at = Some(injected_at);
        for id in reserved.ids() {
            cluster.shim(id).power_loss_now(0);
        }
        let accepted = cluster.history.accepted();
        let last = accepted.iter().map(|(_, answered)| *answered).max();
        let last = last.map_or_else(Duration::default, |last| {
            injected_at.saturating_duration_since(last)
        });
        let (mut lost, mut undone) = (0, 0);
        for id in reserved.ids() {
            if cluster.until_ended(id, TRIGGER_TIMEOUT).await.is_err() {
                cluster.node(id).kill();
            }
            let shim = cluster.shim(id);
            lost += usize::from(shim.fired() == Some(crate::shim::Fired::PowerLost));
            undone += shim.undone();
            shim.clear();
        }
        for id in reserved.ids() {
            cluster.node(id).start();
        }
        self.back(&reserved).await?;
        if lost == cluster.ids().len() {
            Ok(format!(
                "all nodes lost {undone} unsynced sectors and names, {last:?} after the last acknowledgement"
            ))
        } else {
            Err(format!("the power of only {lost} nodes has failed"))
        }
    }
}
