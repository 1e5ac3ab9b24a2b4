//! Callback metrics of the node that sends the callbacks.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::Counters;

/// Result of a delivery attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttemptResult {
    /// The receiver has accepted the delivery.
    Delivered,
    /// The attempt has failed and will be repeated.
    Failed,
    /// The last attempt has failed.
    GivenUp,
}

impl AttemptResult {
    const ALL: [Self; 3] = [Self::Delivered, Self::Failed, Self::GivenUp];

    const fn label(self) -> &'static str {
        match self {
            Self::Delivered => "delivered",
            Self::Failed => "failed",
            Self::GivenUp => "given_up",
        }
    }
}

/// Result of a name lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LookupResult {
    /// The name has addresses, which may or may not be allowed.
    Found,
    /// The name has no address.
    Failed,
    /// The lookup has timed out.
    Slow,
}

impl LookupResult {
    const ALL: [Self; 3] = [Self::Found, Self::Failed, Self::Slow];

    const fn label(self) -> &'static str {
        match self {
            Self::Found => "found",
            Self::Failed => "failed",
            Self::Slow => "slow",
        }
    }
}

/// Callback metrics. Cheap to clone.
#[derive(Clone, Debug)]
pub struct CallbackMetrics {
    attempts: Counters,
    sending: Gauge<u64, AtomicU64>,
    lookups: Counters,
    threads: Gauge<u64, AtomicU64>,
}

impl Default for CallbackMetrics {
    fn default() -> Self {
        Self {
            attempts: Counters::new("outcome", AttemptResult::ALL.map(AttemptResult::label)),
            sending: Gauge::default(),
            lookups: Counters::new("outcome", LookupResult::ALL.map(LookupResult::label)),
            threads: Gauge::default(),
        }
    }
}

/// Counts a lookup thread until it is dropped.
#[derive(Debug)]
pub struct LookupGuard(Gauge<u64, AtomicU64>);

impl Drop for LookupGuard {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl CallbackMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register(
            "quorun_callback_attempts",
            "Attempts of this node to deliver a callback: the receiver has it, will be asked again, or was asked for the last time",
            self.attempts.family.clone(),
        );
        registry.register(
            "quorun_callbacks_under_way",
            "Callbacks that this node sends at this moment",
            self.sending.clone(),
        );
        registry.register(
            "quorun_callback_lookups",
            "Names of receivers that this node looked up: there was an address, there was none, or no answer in time",
            self.lookups.family.clone(),
        );
        registry.register(
            "quorun_callback_lookup_threads",
            "Threads of this node that look a name up, also where nobody waits for the answer any more",
            self.threads.clone(),
        );
    }

    /// Counts a delivery attempt that has ended.
    pub fn attempted(&self, attempt: AttemptResult) {
        self.attempts.inc(attempt.label());
    }

    /// Sets the number of deliveries in progress.
    pub fn sending(&self, now: usize) {
        self.sending.set(now as u64);
    }

    /// Counts the result of a lookup, which may be a timeout while its thread is still running.
    pub fn looked_up(&self, lookup: LookupResult) {
        self.lookups.inc(lookup.label());
    }

    /// Counts a running lookup thread until the result is dropped.
    pub fn lookup_thread(&self) -> LookupGuard {
        self.threads.inc();
        LookupGuard(self.threads.clone())
    }

    /// Returns the number of lookups by result.
    #[cfg(test)]
    pub(crate) fn lookups(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let Counters { label, family } = &self.lookups;
        let results = LookupResult::ALL.map(LookupResult::label).into_iter();
        results.map(move |result| (result, family.get_or_create(&[(*label, result)]).get()))
    }

    /// Returns the number of running lookup threads.
    #[cfg(test)]
    pub(crate) fn threads(&self) -> u64 {
        self.threads.get()
    }
}
