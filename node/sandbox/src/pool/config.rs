//! Configuration of the pool.

use crate::types::SandboxKey;

/// Configuration of the pool.
#[derive(Debug)]
pub struct PoolConfig {
    /// Maximum number of sandboxes.
    pub capacity: usize,
    /// Maximum number of concurrent jobs, which is also the maximum number of sandboxes of one kind
    /// that are kept warm.
    pub slots: usize,
    /// Maximum number of jobs that a sandbox serves.
    pub max_jobs: u32,
    /// Number of jobs after which a sandbox is replaced when the node is idle.
    pub renew_after: u32,
    /// Maximum number of sandboxes that are created in advance at the same time.
    pub makers: usize,
    /// Kinds of which at least one sandbox is always kept warm, in order of priority.
    pub kinds: Vec<SandboxKey>,
}

impl PoolConfig {
    /// Returns the maximum number of sandboxes for this many concurrent jobs and kinds that are
    /// kept warm. In addition to the sandboxes in use, there is room for as many as all slots can
    /// need of another kind.
    pub fn capacity(slots: usize, kinds: usize) -> usize {
        slots + slots.max(kinds)
    }

    /// Returns the minimum number of available sandboxes of a kind, regardless of demand.
    pub(super) fn min_available(&self, key: &SandboxKey) -> usize {
        usize::from(self.kinds.contains(key))
    }
}
