//! Unused containers for the sessions of a node that dies.
//!
//! Most of a restore is the start of a container, and an engine starts only a few each second. So each
//! node keeps its share of another node's sessions as containers that have started already.

use std::time::Duration;

use quorun_engine::ledger;
use quorun_ledger::View;

use super::Host;

const CHECK_EVERY: Duration = Duration::from_millis(500);

impl Host {
    /// Keeps containers for this node's share of the sessions of the fullest other node. Never returns.
    pub(super) async fn stand_by(self) {
        let node = &self.0.node;
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            if !node.supply.can_stand_by() || self.is_draining().await {
                continue;
            }
            let Ok(mut others) = ledger::read(&node.consensus, View::nodes).await else {
                continue;
            };

            others.retain(|other| other.id != node.node && !other.lost && other.slots > 0);
            let reserved = others.iter().map(|other| other.hosting.reserved_mb);
            if let Some(most_mb) = reserved.max() {
                // This node takes the place of the dead one among the others.
                let share_mb = most_mb.div_ceil(others.len() as u64);
                let room = node.max_containers.saturating_sub(self.live().len());
                node.supply.stand_by(share_mb, room);
            }
        }
    }
}
