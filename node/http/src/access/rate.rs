//! Rate limit of a token: a token bucket for each token on each node.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use quorun_engine::admission::retry_after::seconds;

/// Parameters of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// Sustained rate, in requests per second.
    pub per_second: u32,
    /// Maximum number of requests at once, after a pause.
    pub burst: u32,
}

impl Policy {
    /// Returns the time that an empty bucket takes to fill, in whole seconds.
    #[must_use]
    pub fn window_s(&self) -> u64 {
        u64::from(self.burst)
            .div_ceil(u64::from(self.per_second.max(1)))
            .max(1)
    }
}

/// State of a bucket after a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    /// Number of requests that are left.
    pub left: u32,
    /// Time until more requests are available, in whole seconds: until the next one if none is
    /// left, as in `Retry-After`, otherwise until the bucket is full.
    pub more_in_s: u64,
}

/// Token bucket of requests.
#[derive(Debug)]
pub struct Bucket {
    policy: Policy,
    /// Time at which the bucket will be full. It is never later than for an empty bucket.
    full_at: Mutex<Instant>,
}

impl Bucket {
    /// Creates a full bucket.
    #[must_use]
    pub fn new(policy: Policy) -> Self {
        Self {
            policy,
            full_at: Mutex::new(Instant::now()),
        }
    }

    /// Returns the parameters of the bucket.
    #[must_use]
    pub const fn policy(&self) -> Policy {
        self.policy
    }

    /// Takes one request from the bucket.
    ///
    /// # Errors
    /// Returns the time until the next request is available if the bucket is empty.
    pub fn take(&self, now: Instant) -> Result<Standing, Duration> {
        let each = Duration::from_secs(1) / self.policy.per_second.max(1);
        let whole = each * self.policy.burst.max(1);
        let mut full_at = self.full_at.lock().unwrap_or_else(PoisonError::into_inner);
        let missing = full_at.saturating_duration_since(now) + each;
        if missing > whole {
            return Err(missing - whole);
        }
        *full_at = now + missing;
        let left = (whole - missing).as_nanos() / each.as_nanos().max(1);
        let more_in = match left {
            0 => missing + each - whole,
            _ => missing,
        };
        Ok(Standing {
            left: u32::try_from(left).unwrap_or(u32::MAX),
            more_in_s: seconds(more_in),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn bucket_refills_over_time() {
        let bucket = Bucket::new(Policy {
            per_second: 2,
            burst: 3,
        });
        let now = Instant::now();
        let left: Vec<_> = (0..3).map(|_| bucket.take(now).unwrap().left).collect();
        assert_eq!(left, [2, 1, 0]);
        assert_eq!(bucket.take(now).unwrap_err(), Duration::from_millis(500));
        let later = now + Duration::from_millis(500);
        assert_eq!(
            bucket.take(later).unwrap(),
            Standing {
                left: 0,
                more_in_s: 1
            }
        );
        let much_later = now + Duration::from_secs(60);
        assert_eq!(
            bucket.take(much_later).unwrap().left,
            2,
            "not more than full"
        );
    }

    #[test]
    fn wait_is_at_least_one_second() {
        for (time, expected) in [(0, 1), (1, 1), (1000, 1), (1001, 2), (2500, 3)] {
            assert_eq!(seconds(Duration::from_millis(time)), expected);
        }
        let slow = Policy {
            per_second: 3,
            burst: 10,
        };
        assert_eq!(slow.window_s(), 4);
    }

    proptest! {
        /// In any period, at most the burst and the refill pass, whatever the intervals between the
        /// requests.
        #[test]
        fn rate_is_never_exceeded(
            per_second in 1..50_u32,
            burst in 1..50_u32,
            gaps in prop::collection::vec(0..400_u64, 1..200),
        ) {
            let bucket = Bucket::new(Policy { per_second, burst });
            let start = Instant::now();
            let mut now = start;
            let mut passed = 0_u64;
            for gap in gaps {
                now += Duration::from_millis(gap);
                match bucket.take(now) {
                    Ok(standing) => {
                        passed += 1;
                        prop_assert!(standing.left < burst);
                    }
                    Err(wait) => {
                        prop_assert!(bucket.take(now + wait).is_ok(), "the time it says is enough");
                        passed += 1;
                        now += wait;
                    }
                }
                let flowed = (now - start).as_millis() as u64 * u64::from(per_second) / 1000;
                prop_assert!(passed <= u64::from(burst) + flowed + 1);
            }
        }
    }
}
