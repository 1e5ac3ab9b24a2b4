//! Replacement of sandboxes that have served many jobs, while the node is idle and it delays nobody.
//! The replacement is created first.

use std::time::{Duration, Instant};

use super::PoolState;
use crate::pool::config::PoolConfig;
use crate::types::SandboxKey;

/// Time without jobs after which a node is considered idle. It is also the minimum time between two
/// renewals, because a sandbox that was just created counts as used.
const QUIET: Duration = Duration::from_secs(5);

impl PoolState {
    /// Retires an idle sandbox that has served many jobs, if the node is idle.
    pub(crate) fn renew(&mut self, config: &PoolConfig, now: Instant) {
        let mut kinds = self.kinds.values();
        let is_quiet = kinds.all(|kind| kind.busy + kind.creating + kind.waiting == 0)
            && self.idle.iter().all(|sandbox| {
                let idle = now.saturating_duration_since(sandbox.idle_since);
                idle >= QUIET && !sandbox.retiring
            });
        if !is_quiet {
            return;
        }
        let worn = self.idle.iter().position(|sandbox| {
            let worn = sandbox.jobs >= config.renew_after && !sandbox.is_keyed();
            worn && !self.is_failing(&sandbox.key)
        });
        if let Some(index) = worn {
            self.idle[index].retiring = true;
        }
    }

    /// Returns whether the retiring sandboxes of a kind are no longer needed.
    pub(super) fn is_replaced(&self, key: &SandboxKey, config: &PoolConfig, now: Instant) -> bool {
        let creating = self.kinds.get(key).map_or(0, |kind| kind.creating);
        creating == 0 && self.available(key) >= self.target(key, config, now)
    }

    /// Keeps the retiring sandboxes of a kind in service, because they cannot be replaced now.
    pub(super) fn keep_retiring(&mut self, key: &SandboxKey) {
        for sandbox in self.idle.iter_mut().filter(|s| s.key == *key) {
            sandbox.retiring = false;
        }
    }
}
