//! State of the pool and all decisions about it. This module does not use the engine or the clock
//! and never waits. The pool does that.

mod eviction;
mod renewal;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use self::eviction::EvictionRank;
use super::config::PoolConfig;
use super::demand::{Peak, WINDOW};
use super::discard::DiscardReason;
use super::sandbox::{Owner, Sandbox};
use crate::types::{SandboxHandle, SandboxKey};

/// Idle time after which a surplus sandbox is removed.
const IDLE: Duration = Duration::from_secs(60);

/// Idle time after which a sandbox with an isolation key is removed. Only its owner can use it, but
/// is likely to return.
const IDLE_KEYED: Duration = WINDOW;

/// Minimum and maximum pause before the pool retries to create a sandbox in advance. The pause
/// doubles with each failure.
const RETRY_FIRST: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);

/// Numbers of sandboxes and jobs for one key.
#[derive(Debug, Default)]
struct KindState {
    /// Sandboxes that have a job or are being cleaned after one.
    busy: usize,
    /// Busy sandboxes that will not be available to everybody afterwards. Their replacements are
    /// created in the meantime.
    leaving: usize,
    /// Sandboxes that are being created.
    creating: usize,
    /// Jobs that wait for a sandbox and have not ordered one.
    waiting: usize,
    /// Jobs that wait for a sandbox, or have one that was or could have been available to
    /// everybody.
    jobs: usize,
    /// Pending replacements.
    pending_replacements: usize,
    /// Recent peak demand: `jobs`, and ended jobs whose replacement is still pending.
    peak: Peak,
    failing: Option<Backoff>,
}

#[derive(Debug)]
struct Backoff {
    pause: Duration,
    until: Instant,
}

/// Order for a sandbox by a job that waits for it.
#[derive(Debug)]
struct Order {
    key: SandboxKey,
    owner: Owner,
}

/// Next step for a job that needs a sandbox.
#[derive(Debug)]
pub(crate) enum Decision {
    /// The job gets this sandbox.
    Take(Box<Sandbox>),
    /// A sandbox must be created for the job, under this order number.
    Create(u64),
    /// The job waits until something has changed.
    Wait,
}

/// State of the pool. It has the following invariants:
///
/// - The number of sandboxes, including those being created, does not grow beyond the configured
///   `capacity` and `beside_slots`.
/// - A sandbox runs the jobs of only one [`Owner`].
/// - The idle sandboxes are sorted by their last use, the most recent one last.
#[derive(Debug, Default)]
pub(crate) struct PoolState {
    /// Idle sandboxes, in the order of their last use.
    idle: Vec<Sandbox>,
    kinds: BTreeMap<SandboxKey, KindState>,
    orders: BTreeMap<u64, Order>,
    next_order: u64,
    /// Number of jobs that can be without a slot. Each adds one to the capacity.
    pub(super) beside_slots: usize,
    discarded: BTreeMap<DiscardReason, u64>,
    /// Id of the image from which a sandbox was last created, by the image's name.
    images: BTreeMap<String, String>,
}

impl PoolState {
    /// Creates the state of an empty pool. The first kind starts with a peak demand of one sandbox
    /// for every slot, because a fresh node is often started for a burst of jobs.
    pub fn new(config: &PoolConfig, now: Instant) -> Self {
        let mut state = Self::default();
        if let Some(first) = config.kinds.first() {
            let peak = &mut state.kind(first).peak;
            peak.record(now, config.slots);
            peak.record(now, 0);
        }
        state
    }

    fn kind(&mut self, key: &SandboxKey) -> &mut KindState {
        self.kinds.entry(key.clone()).or_default()
    }

    /// Updates the demand for a kind. Must be called after every change of the numbers that it
    /// depends on.
    fn update_demand(&mut self, key: &SandboxKey, now: Instant) {
        let kind = self.kind(key);
        // Pending replacements for jobs that still run are already included in `jobs`.
        let needed = kind.jobs + kind.pending_replacements.saturating_sub(kind.leaving);
        kind.peak.record(now, needed);
    }

    fn total(&self) -> usize {
        let others: usize = self.kinds.values().map(|k| k.busy + k.creating).sum();
        self.idle.len() + others
    }

    fn ordered(&self, key: &SandboxKey) -> usize {
        self.orders.values().filter(|o| o.key == *key).count()
    }

    /// Returns the number of sandboxes that are being created in advance, without an order.
    fn creating_in_advance(&self, key: &SandboxKey) -> usize {
        let creating = self.kinds.get(key).map_or(0, |kind| kind.creating);
        creating.saturating_sub(self.ordered(key))
    }

    /// Returns how many sandboxes of a kind are available to everybody, or will be once the current
    /// jobs have ended.
    fn available(&self, key: &SandboxKey) -> usize {
        let idle = self.idle.iter();
        let idle = idle.filter(|s| s.key == *key && !s.is_keyed() && !s.retiring);
        let keyed = self.orders.values();
        let keyed = keyed.filter(|o| o.key == *key && o.owner.is_keyed());
        let (others, lost) = self.kinds.get(key).map_or((0, 0), |kind| {
            (kind.busy + kind.creating, kind.leaving + keyed.count())
        });
        (idle.count() + others).saturating_sub(lost)
    }

    /// Returns how many sandboxes of a kind should be available.
    fn target(&self, key: &SandboxKey, config: &PoolConfig, now: Instant) -> usize {
        let peak = self.kinds.get(key).map_or(0, |kind| kind.peak.get(now));
        peak.min(config.slots).max(config.min_available(key))
    }

    /// Registers a job that needs a sandbox. The job calls [`decide`](Self::decide) until it has
    /// one, and then [`unregister`](Self::unregister).
    pub(crate) fn register(&mut self, key: &SandboxKey, now: Instant) {
        let kind = self.kind(key);
        kind.waiting += 1;
        kind.jobs += 1;
        self.update_demand(key, now);
    }

    /// Decides on the next step of a registered job. Sandboxes that were evicted for it or that
    /// have ended are added to `to_remove`.
    pub(crate) fn decide(
        &mut self,
        key: &SandboxKey,
        owner: &Owner,
        ordered: bool,
        config: &PoolConfig,
        now: Instant,
        to_remove: &mut Vec<SandboxHandle>,
    ) -> Decision {
        while let Some(index) = self.best(key, owner) {
            let mut sandbox = self.idle.remove(index);
            if !sandbox.handle.link.is_alive() {
                self.count(DiscardReason::Ended);
                to_remove.push(sandbox.handle);
                continue;
            }
            let was_for_all = !sandbox.is_keyed();
            self.assign(&mut sandbox, owner);
            sandbox.counted = was_for_all;
            let kind = self.kind(key);
            if sandbox.leaving && was_for_all {
                kind.pending_replacements += 1;
            }
            return Decision::Take(Box::new(sandbox));
        }
        let waiting = self.kinds.get(key).map_or(0, |kind| kind.waiting);
        if ordered || self.creating_in_advance(key) >= waiting {
            return Decision::Wait;
        }
        if self.total() >= config.capacity + self.beside_slots
            && !self.evict(EvictionRank::Kept, config, now, to_remove)
        {
            return Decision::Wait;
        }
        let order = self.next_order;
        self.next_order += 1;
        self.orders.insert(
            order,
            Order {
                key: key.clone(),
                owner: owner.clone(),
            },
        );
        let kind = self.kind(key);
        kind.creating += 1;
        kind.waiting = kind.waiting.saturating_sub(1);
        Decision::Create(order)
    }

    /// Returns the index of the idle sandbox that suits a job best. Retiring sandboxes come last,
    /// and the owner's own sandboxes take precedence over fresh ones. Among those, the last used
    /// one is chosen, because its memory is most likely to be in the processor's caches.
    fn best(&self, key: &SandboxKey, owner: &Owner) -> Option<usize> {
        let suits = |s: &Sandbox| s.key == *key && s.owner.as_ref().is_none_or(|o| o == owner);
        let idle = self.idle.iter().enumerate();
        idle.filter(|(_, sandbox)| suits(sandbox))
            .max_by_key(|(index, s)| (!s.retiring, s.owner.is_some(), *index))
            .map(|(index, _)| index)
    }

    /// Assigns a sandbox to a job.
    fn assign(&mut self, sandbox: &mut Sandbox, owner: &Owner) {
        sandbox.owner = Some(owner.clone());
        sandbox.leaving = owner.is_keyed() || sandbox.retiring;
        let leaving = usize::from(sandbox.leaving);
        let kind = self.kind(&sandbox.key);
        kind.busy += 1;
        kind.leaving += leaving;
    }

    /// Removes a registered job that has a sandbox or was dropped.
    pub(crate) fn unregister(
        &mut self,
        key: &SandboxKey,
        order: Option<u64>,
        counted: bool,
        config: &PoolConfig,
        now: Instant,
    ) {
        match order {
            // The sandbox that is being created for the job becomes available to everybody.
            Some(order) => drop(self.orders.remove(&order)),
            None => {
                let kind = self.kind(key);
                kind.waiting = kind.waiting.saturating_sub(1);
            }
        }
        if counted {
            return self.update_demand(key, now);
        }
        let idle = self.idle.iter().any(|sandbox| sandbox.key == *key);
        let kind = self.kind(key);
        kind.jobs = kind.jobs.saturating_sub(1);
        self.update_demand(key, now);
        let kind = self.kind(key);
        if !idle && kind.busy + kind.creating == 0 && config.min_available(key) == 0 {
            // Otherwise the pool would repeatedly try to create sandboxes of a mistyped image that
            // a job asked for.
            kind.peak.forget();
        }
    }

    /// Adds a sandbox that has been created. Returns it if the job that ordered it still waits.
    pub(crate) fn add_created(
        &mut self,
        key: &SandboxKey,
        order: Option<u64>,
        handle: SandboxHandle,
        now: Instant,
    ) -> Option<Sandbox> {
        let order = order.and_then(|order| self.orders.remove(&order));
        let kind = self.kind(key);
        kind.creating = kind.creating.saturating_sub(1);
        kind.failing = None;
        if let Some(id) = &handle.image_id {
            self.images.insert(key.image.clone(), id.clone());
        }
        let mut sandbox = Sandbox::new(key.clone(), handle, now);
        if let Some(order) = order {
            self.assign(&mut sandbox, &order.owner);
            return Some(sandbox);
        }
        let kind = self.kind(key);
        kind.pending_replacements = kind.pending_replacements.saturating_sub(1);
        self.idle.push(sandbox);
        self.update_demand(key, now);
        None
    }

    /// Records that a sandbox could not be created. Returns whether a job still waits for it and
    /// must be told.
    pub(crate) fn creation_failed(
        &mut self,
        key: &SandboxKey,
        order: Option<u64>,
        now: Instant,
    ) -> bool {
        let ordered = order.and_then(|order| self.orders.remove(&order)).is_some();
        let kind = self.kind(key);
        kind.creating = kind.creating.saturating_sub(1);
        if !ordered {
            kind.pending_replacements = kind.pending_replacements.saturating_sub(1);
            let failing = kind.failing.get_or_insert(Backoff {
                pause: RETRY_FIRST,
                until: now,
            });
            failing.until = now + failing.pause;
            failing.pause = (failing.pause * 2).min(RETRY_MAX);
            self.keep_retiring(key);
        }
        self.update_demand(key, now);
        ordered
    }

    /// Returns whether the last creation of such a sandbox in advance has failed.
    pub(crate) fn is_failing(&self, key: &SandboxKey) -> bool {
        self.kinds.get(key).is_some_and(|k| k.failing.is_some())
    }

    /// Allows immediate retries of everything that failed.
    pub fn reset_backoff(&mut self) {
        for kind in self.kinds.values_mut() {
            kind.failing = None;
        }
    }

    /// Records that a job is about to run in its sandbox.
    pub fn count_job(&mut self, sandbox: &mut Sandbox, config: &PoolConfig, now: Instant) {
        sandbox.jobs += 1;
        sandbox.retiring |= sandbox.jobs >= config.max_jobs || sandbox.key.network;
        if sandbox.retiring && !sandbox.leaving {
            sandbox.leaving = true;
            let kind = self.kind(&sandbox.key);
            kind.leaving += 1;
            kind.pending_replacements += 1;
            self.update_demand(&sandbox.key, now);
        }
    }

    /// Takes back a clean sandbox from a job. Returns the sandbox if it must be removed.
    pub fn give_back(&mut self, mut sandbox: Sandbox, now: Instant) -> Option<Sandbox> {
        if sandbox.retiring {
            return Some(sandbox);
        }
        self.returned(&mut sandbox, now);
        if sandbox.jobs == 0 {
            sandbox.owner = None;
        }
        sandbox.idle_since = now;
        self.idle.push(sandbox);
        None
    }

    /// Removes a sandbox that was assigned to a job.
    pub fn discard(
        &mut self,
        mut sandbox: Sandbox,
        reason: DiscardReason,
        now: Instant,
    ) -> SandboxHandle {
        self.returned(&mut sandbox, now);
        self.count(reason);
        sandbox.handle
    }

    fn returned(&mut self, sandbox: &mut Sandbox, now: Instant) {
        let kind = self.kind(&sandbox.key);
        kind.busy = kind.busy.saturating_sub(1);
        if std::mem::take(&mut sandbox.leaving) {
            kind.leaving = kind.leaving.saturating_sub(1);
        }
        if std::mem::take(&mut sandbox.counted) {
            kind.jobs = kind.jobs.saturating_sub(1);
        }
        self.update_demand(&sandbox.key, now);
    }

    fn count(&mut self, reason: DiscardReason) {
        *self.discarded.entry(reason).or_default() += 1;
    }

    /// Removes sandboxes that have ended, are outdated, have been replaced, or have been surplus for
    /// a while.
    pub fn shrink(
        &mut self,
        config: &PoolConfig,
        now: Instant,
        to_remove: &mut Vec<SandboxHandle>,
    ) {
        let mut index = 0;
        // Starts with the sandbox that has been idle longest.
        while index < self.idle.len() {
            let sandbox = &mut self.idle[index];
            let alive = sandbox.handle.link.is_alive();
            let idle = now.saturating_duration_since(sandbox.idle_since);
            let sandbox = &self.idle[index];
            let newest = self.images.get(&sandbox.key.image);
            let outdated = matches!(
                (newest, &sandbox.handle.image_id),
                (Some(newest), Some(image)) if newest != image
            );
            let reason = if !alive {
                Some(DiscardReason::Ended)
            } else if outdated {
                Some(DiscardReason::Outdated)
            } else if sandbox.retiring {
                let replaced = self.is_replaced(&sandbox.key, config, now);
                replaced.then_some(DiscardReason::Worn)
            } else if sandbox.is_keyed() {
                (idle >= IDLE_KEYED).then_some(DiscardReason::Idle)
            } else {
                let surplus =
                    || self.available(&sandbox.key) > self.target(&sandbox.key, config, now);
                (idle >= IDLE && surplus()).then_some(DiscardReason::Idle)
            };
            match reason {
                Some(reason) => {
                    to_remove.push(self.idle.remove(index).handle);
                    self.count(reason);
                }
                None => index += 1,
            }
        }
    }

    /// Returns the next key for which a sandbox is to be created in advance, and counts that
    /// sandbox as being created.
    pub(crate) fn grow(
        &mut self,
        config: &PoolConfig,
        now: Instant,
        to_remove: &mut Vec<SandboxHandle>,
    ) -> Option<SandboxKey> {
        let creating_in_advance: usize = self
            .kinds
            .keys()
            .map(|key| self.creating_in_advance(key))
            .sum();
        if creating_in_advance >= config.makers {
            return None;
        }
        let others = self
            .kinds
            .keys()
            .filter(|key| config.min_available(key) == 0);
        let keys: Vec<&SandboxKey> = config.kinds.iter().chain(others).collect();
        let lacks = |min_available: &dyn Fn(&SandboxKey) -> usize| {
            keys.iter()
                .find(|key| {
                    let kind = self.kinds.get(**key);
                    let failing = kind.and_then(|kind| kind.failing.as_ref());
                    failing.is_none_or(|failing| failing.until <= now)
                        && self.available(key) < min_available(key)
                })
                .map(|key| (*key).clone())
        };
        // Kinds that are always kept warm come first, and may evict sandboxes of other kinds.
        // Recent demand may evict only surplus sandboxes. Otherwise two kinds could compete for one
        // place, and sandboxes would be created for nothing.
        let (key, gives_way) = match lacks(&|key| config.min_available(key)) {
            Some(key) => (key, EvictionRank::Needed),
            None => (
                lacks(&|key| self.target(key, config, now))?,
                EvictionRank::Surplus,
            ),
        };
        if self.total() >= config.capacity + self.beside_slots
            && !self.evict(gives_way, config, now, to_remove)
        {
            return None;
        }
        self.kind(&key).creating += 1;
        Some(key)
    }

    /// Removes state that is no longer needed. Must be called when [`grow`](Self::grow) returns
    /// nothing.
    pub(crate) fn remove_unused(&mut self, config: &PoolConfig, now: Instant) {
        let keys: Vec<SandboxKey> = self.kinds.keys().cloned().collect();
        for key in keys {
            // A replacement that will not be created is no longer pending.
            let hopeless =
                self.total() >= config.capacity + self.beside_slots || self.is_failing(&key);
            let target = if hopeless {
                0
            } else {
                self.target(&key, config, now)
            };
            let coming =
                self.creating_in_advance(&key) + target.saturating_sub(self.available(&key));
            let kind = self.kind(&key);
            kind.pending_replacements = kind.pending_replacements.min(coming);
            self.update_demand(&key, now);
            let kind = self.kind(&key);
            let unused =
                kind.busy + kind.creating + kind.waiting + kind.jobs + kind.pending_replacements
                    == 0
                    && kind.peak.get(now) == 0;
            if unused && config.min_available(&key) == 0 {
                self.kinds.remove(&key);
            }
        }
        let (kinds, idle) = (&self.kinds, &self.idle);
        self.images.retain(|image, _| {
            let mut keys = kinds.keys().chain(idle.iter().map(|s| &s.key));
            keys.any(|key| key.image == *image)
        });
    }

    /// Stops keeping a kind warm: removes its idle sandboxes and forgets its past demand.
    pub(crate) fn stop_keeping_warm(
        &mut self,
        key: &SandboxKey,
        to_remove: &mut Vec<SandboxHandle>,
    ) {
        if let Some(kind) = self.kinds.get_mut(key) {
            kind.peak.forget();
            kind.failing = None;
        }
        let (idle, kept): (Vec<_>, Vec<_>) = std::mem::take(&mut self.idle)
            .into_iter()
            .partition(|sandbox| sandbox.key == *key);
        self.idle = kept;
        for sandbox in idle {
            self.count(DiscardReason::Evicted);
            to_remove.push(sandbox.handle);
        }
    }

    /// Stops keeping any kind of an image warm.
    pub fn retire(&mut self, image: &str, to_remove: &mut Vec<SandboxHandle>) {
        let keys = self.kinds.keys().filter(|key| key.image == image);
        for key in keys.cloned().collect::<Vec<_>>() {
            self.stop_keeping_warm(&key, to_remove);
        }
    }

    /// Returns all idle sandboxes for removal.
    pub fn clear(&mut self) -> Vec<SandboxHandle> {
        self.idle.drain(..).map(|sandbox| sandbox.handle).collect()
    }

    /// Returns the number of sandboxes by state, and the number discarded since startup, in total
    /// and by reason.
    pub fn counts(&self) -> BTreeMap<String, u64> {
        let sum =
            |count: fn(&KindState) -> usize| self.kinds.values().map(count).sum::<usize>() as u64;
        let mut counts = BTreeMap::from([
            ("warm".to_owned(), self.idle.len() as u64),
            ("busy".to_owned(), sum(|kind| kind.busy)),
            ("starting".to_owned(), sum(|kind| kind.creating)),
            ("discarded".to_owned(), self.discarded.values().sum()),
        ]);
        for reason in DiscardReason::ALL {
            let count = self.discarded.get(&reason).copied().unwrap_or(0);
            counts.insert(format!("discarded.{}", reason.as_str()), count);
        }
        counts
    }
}

#[cfg(test)]
impl PoolState {
    /// Returns whether no job has or waits for a sandbox and none is being created.
    pub(crate) fn is_quiescent(&self) -> bool {
        self.orders.is_empty()
            && self
                .kinds
                .values()
                .all(|k| k.busy + k.leaving + k.creating + k.waiting + k.jobs == 0)
    }
}

#[cfg(test)]
mod tests;
