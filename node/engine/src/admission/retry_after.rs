//! Retry-after estimator: computes the `Retry-After` value for requests that are rejected because a
//! resource is full.
//!
//! A constant value would bring all rejected clients back at once. Each client therefore gets its
//! own time. Clients that were rejected earlier come first, and the spacing follows the rate at
//! which capacity was freed recently. The value is an estimate; no capacity is reserved.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Rounds up to whole seconds, the unit of `Retry-After`. The result is at least one.
#[must_use]
pub fn seconds(time: Duration) -> u64 {
    (time.as_secs() + u64::from(time.subsec_nanos() > 0)).max(1)
}

/// Time over which freed places are counted before the rate is updated.
const WINDOW: Duration = Duration::from_secs(2);
/// Upper bound of an estimate. A resource that is full now may soon have room.
const MAX_RETRY: Duration = Duration::from_secs(30);
/// Initial rate, in places per second.
const INITIAL_RATE: f64 = 50.0;
/// Lower bound of the rate, in places per second.
const MIN_RATE: f64 = 0.2;

#[derive(Debug)]
struct State {
    /// Start of the current window. `freed` is the total number of freed places at that time.
    since: Instant,
    freed: u64,
    /// Estimated rate, in places per second.
    rate: f64,
    /// Retry time given to the most recently rejected client.
    last: Instant,
}

/// Rate at which a resource is freed, and the latest retry time that was given out.
#[derive(Debug)]
pub struct RetryEstimator(Mutex<State>);

impl Default for RetryEstimator {
    fn default() -> Self {
        let now = Instant::now();
        Self(Mutex::new(State {
            since: now,
            freed: 0,
            rate: INITIAL_RATE,
            last: now,
        }))
    }
}

impl RetryEstimator {
    /// Returns the number of whole seconds after which a client that is rejected now should retry.
    /// `freed` is the number of places that were freed since the node started.
    pub fn retry_s(&self, freed: u64, now: Instant) -> u64 {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let counted = now.saturating_duration_since(state.since);
        if counted >= WINDOW {
            let seen = freed.saturating_sub(state.freed) as f64 / counted.as_secs_f64();
            // Average with the previous rate, so that a single window does not dominate.
            state.rate = f64::midpoint(state.rate, seen).max(MIN_RATE);
            state.since = now;
            state.freed = freed;
        }
        let each = Duration::from_secs_f64(1.0 / state.rate);
        let next = (state.last.max(now) + each).min(now + MAX_RETRY);
        state.last = next;
        seconds(next - now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn rejected_clients_are_spread_out() {
        let estimator = RetryEstimator::default();
        let now = Instant::now();
        assert_eq!(estimator.retry_s(0, now), 1);
        let waits: Vec<u64> = (0..200).map(|_| estimator.retry_s(0, now)).collect();
        assert!(waits.is_sorted());
        assert_eq!((waits[0], waits[199]), (1, 5), "fifty a second");
    }

    #[test]
    fn slow_resource_means_later_retry() {
        let (mut fast, mut slow) = (0, 0);
        let (quick, lame) = (RetryEstimator::default(), RetryEstimator::default());
        let mut now = Instant::now();
        let mut freed = 0;
        for _ in 0..10 {
            now += 3 * SECOND;
            freed += 300;
            fast = quick.retry_s(freed, now);
            slow = lame.retry_s(0, now);
        }
        assert_eq!(fast, 1);
        assert!((5..=30).contains(&slow), "{slow}");
    }

    #[test]
    fn retry_time_is_bounded() {
        let estimator = RetryEstimator::default();
        let mut now = Instant::now();
        for _ in 0..10_000 {
            assert!(estimator.retry_s(0, now) <= MAX_RETRY.as_secs());
        }
        now += MAX_RETRY;
        assert!(estimator.retry_s(0, now) <= 5, "what is past is past");
    }
}
