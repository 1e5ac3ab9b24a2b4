//! Eviction of idle sandboxes whose place is needed for another one.

use std::time::{Duration, Instant};

use super::PoolState;
use crate::pool::config::PoolConfig;
use crate::pool::discard::DiscardReason;
use crate::pool::sandbox::Sandbox;
use crate::types::SandboxHandle;

/// Idle time before which a surplus sandbox does not give way to the past demand for another kind. A
/// busy node needs more sandboxes than slots, because a job can begin while another's is cleaned.
const IN_USE: Duration = Duration::from_secs(10);

/// Eviction order of idle sandboxes. The lowest value is evicted first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum EvictionRank {
    /// Only its owner can use the sandbox.
    Keyed,
    /// The sandbox is retiring, or more sandboxes of this kind are available than were recently
    /// needed.
    Surplus,
    /// The sandbox was recently needed, but its kind is not always kept warm.
    Needed,
    /// The sandbox is of a kind that is always kept warm.
    Kept,
}

impl PoolState {
    /// Makes room for another sandbox by evicting an idle one that ranks at most `most`. Returns
    /// whether there was one.
    pub(super) fn evict(
        &mut self,
        most: EvictionRank,
        config: &PoolConfig,
        now: Instant,
        to_remove: &mut Vec<SandboxHandle>,
    ) -> bool {
        let worth = |(index, sandbox): (usize, &Sandbox)| {
            let worth = if sandbox.is_keyed() {
                EvictionRank::Keyed
            } else if sandbox.retiring {
                EvictionRank::Surplus
            } else if self.available(&sandbox.key) > self.target(&sandbox.key, config, now) {
                match most == EvictionRank::Surplus && now < sandbox.idle_since + IN_USE {
                    true => EvictionRank::Needed,
                    false => EvictionRank::Surplus,
                }
            } else if config.min_available(&sandbox.key) == 0 {
                EvictionRank::Needed
            } else {
                EvictionRank::Kept
            };
            (worth, index)
        };
        // Among sandboxes of the same rank, the one that has been idle longest is evicted.
        match self.idle.iter().enumerate().map(worth).min() {
            Some((worth, index)) if worth <= most => {
                to_remove.push(self.idle.remove(index).handle);
                self.count(DiscardReason::Evicted);
                true
            }
            _ => false,
        }
    }
}
