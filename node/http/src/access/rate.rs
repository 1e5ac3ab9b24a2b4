//! Rate limits: each node has a token bucket for each token, and for each of its end users.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use quorun_engine::admission::retry_after::seconds;
use quorun_ledger::token::{EndUserLimits, TokenHash};

use super::tokens::Token;

/// Highest rate and burst.
const MOST: u32 = 1_000_000;
/// Number of buckets below which none is removed.
const FEW_BUCKETS: usize = 1024;

/// The buckets of a node. A full bucket equals a new one, so only those in use take memory.
#[derive(Debug, Default)]
pub struct Rates(Mutex<Buckets>);

#[derive(Debug, Default)]
struct Buckets {
    by_key: HashMap<(TokenHash, Option<String>, Policy), Bucket>,
    /// Number of buckets at which the full ones are removed.
    sweep_at: usize,
}

/// The limit that a request has come closest to, if there is one.
pub type Rate = Option<(Policy, Standing)>;

/// Error for a request that exceeds a rate limit.
#[derive(Clone, Copy, Debug)]
pub struct Exceeded {
    /// True if the limit is that of an end user, and not of the whole token.
    pub is_of_end_user: bool,
    /// The limit.
    pub policy: Policy,
    /// Time until the next request is allowed, in whole seconds.
    pub wait_s: u64,
}

impl Rates {
    /// Counts a request against all limits of its token. Those of the end user come first, so that
    /// its rejected requests take nothing from the others. An end user without a limit has half of its
    /// parent's.
    pub(crate) fn count(&self, token: &Token, now: Instant) -> Result<Rate, Exceeded> {
        let grant = &token.grant;
        let mut rates = [None; 3];
        if let Some(claims) = &token.temporary {
            let mut own = Policy::of_end_user(claims.limits);
            if own.is_none() && grant.end_user_limits.requests_per_s.is_none() {
                own = Policy::new(grant.requests_per_s, grant.burst).map(Policy::half);
            }
            // Equal limits share a bucket.
            if own != Policy::of_end_user(grant.end_user_limits) {
                rates[0] = self.take(token, Some(&claims.end_user), own, now)?;
            }
            rates[1] = self.count_end_user(token, &claims.end_user, now)?;
        }
        rates[2] = self.take(
            token,
            None,
            Policy::new(grant.requests_per_s, grant.burst),
            now,
        )?;
        Ok(rates
            .into_iter()
            .flatten()
            .min_by_key(|(_, standing)| standing.left))
    }

    /// Counts a request against the limit that a token has for each of its end users.
    pub(crate) fn count_end_user(
        &self,
        token: &Token,
        end_user: &str,
        now: Instant,
    ) -> Result<Rate, Exceeded> {
        let policy = Policy::of_end_user(token.grant.end_user_limits);
        self.take(token, Some(end_user), policy, now)
    }

    fn take(
        &self,
        token: &Token,
        end_user: Option<&str>,
        policy: Option<Policy>,
        now: Instant,
    ) -> Result<Rate, Exceeded> {
        let Some(policy) = policy else {
            return Ok(None);
        };
        let mut buckets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if buckets.by_key.len() >= buckets.sweep_at {
            buckets.by_key.retain(|_, bucket| bucket.full_at > now);
            buckets.sweep_at = FEW_BUCKETS.max(2 * buckets.by_key.len());
        }

        let key = (token.hash, end_user.map(str::to_owned), policy);
        let bucket = buckets.by_key.entry(key).or_insert(Bucket {
            policy,
            full_at: now,
        });
        match bucket.take(now) {
            Ok(standing) => Ok(Some((policy, standing))),
            Err(wait) => Err(Exceeded {
                is_of_end_user: end_user.is_some(),
                policy,
                wait_s: seconds(wait),
            }),
        }
    }
}

/// Parameters of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Policy {
    /// Sustained rate, in requests per second.
    pub per_second: u32,
    /// Maximum number of requests at once, after a pause.
    pub burst: u32,
}

impl Policy {
    fn new(per_second: Option<u32>, burst: Option<u32>) -> Option<Self> {
        Some(Self {
            per_second: per_second?.min(MOST),
            burst: burst.or(per_second)?.min(MOST),
        })
    }

    const fn half(self) -> Self {
        Self {
            per_second: self.per_second.div_ceil(2),
            burst: self.burst.div_ceil(2),
        }
    }

    fn of_end_user(limits: EndUserLimits) -> Option<Self> {
        Self::new(limits.requests_per_s, limits.burst)
    }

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
struct Bucket {
    policy: Policy,
    /// Time at which the bucket will be full. It is never later than for an empty bucket.
    full_at: Instant,
}

impl Bucket {
    /// Takes one request from the bucket.
    ///
    /// # Errors
    /// Returns the time until the next request is available if the bucket is empty.
    fn take(&mut self, now: Instant) -> Result<Standing, Duration> {
        let each = Duration::from_secs(1) / self.policy.per_second.max(1);
        let whole = each * self.policy.burst.max(1);
        let missing = self.full_at.saturating_duration_since(now) + each;
        if missing > whole {
            return Err(missing - whole);
        }
        self.full_at = now + missing;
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
    use crate::access::secret::{Source, hash_of};
    use crate::access::temporary::Claims;

    fn full(policy: Policy) -> Bucket {
        Bucket {
            policy,
            full_at: Instant::now(),
        }
    }

    /// Returns a temporary token that may make one request a second, of a parent that may make two.
    fn token_of(end_user: &str) -> Token {
        let limits = EndUserLimits {
            requests_per_s: Some(1),
            ..EndUserLimits::default()
        };
        Token {
            hash: hash_of(b""),
            source: Source::File,
            grant: quorun_ledger::token::Grant {
                requests_per_s: Some(2),
                end_user_limits: limits,
                ..Default::default()
            },
            expires_ms: None,
            temporary: Some(Claims {
                end_user: end_user.to_owned(),
                limits,
                ..Claims::default()
            }),
        }
    }

    #[test]
    fn rejected_end_user_takes_nothing_from_others() {
        let rates = Rates::default();
        let now = Instant::now();
        let count = |name| rates.count(&token_of(name), now);
        assert!(count("ada").is_ok());
        assert!(count("ada").unwrap_err().is_of_end_user);
        assert!(count("bob").is_ok());
        assert!(!count("eve").unwrap_err().is_of_end_user);
    }

    #[test]
    fn only_full_buckets_are_removed() {
        let rates = Rates::default();
        let mut now = Instant::now();
        for n in 0..3 * FEW_BUCKETS {
            let token = token_of(&n.to_string());
            assert!(rates.count(&token, now).is_ok());
            assert!(rates.count(&token, now).is_err());
            now += Duration::from_secs(1);
        }
        assert!(rates.0.lock().unwrap().by_key.len() <= FEW_BUCKETS);
    }

    #[test]
    fn bucket_refills_over_time() {
        let mut bucket = full(Policy {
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
            let mut bucket = full(Policy { per_second, burst });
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
