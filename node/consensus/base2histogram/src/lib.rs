//! Histograms for openraft's internal statistics (sizes of batches, times between stages). Replaces
//! the published crate of the same name.
//!
//! The published crate builds tables for sixteen scales on first use, of which openraft needs one.
//! They take 25 MB, half of the memory of an idle node. This crate has only the functions that
//! openraft 0.10.2 calls, and one bucket per power of two. Quorun does not export these
//! statistics; it has its own histograms (`quorun-metrics`).

use std::fmt;
use std::marker::PhantomData;

/// Number of buckets: one for zero, and one for each number of significant bits.
const BUCKETS: usize = 1 + u64::BITS as usize;

/// Histogram with one bucket per power of two.
pub struct Histogram<T = ()> {
    counts: [u64; BUCKETS],
    kind: PhantomData<fn() -> T>,
}

/// Percentiles of the observations. Each is the largest value of its bucket, or 0 if there are no
/// observations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PercentileStats {
    /// Number of observations.
    pub samples: u64,
    /// 0.1th percentile.
    pub p0_1: u64,
    /// 1st percentile.
    pub p1: u64,
    /// 5th percentile.
    pub p5: u64,
    /// 10th percentile.
    pub p10: u64,
    /// Median.
    pub p50: u64,
    /// 90th percentile.
    pub p90: u64,
    /// 99th percentile.
    pub p99: u64,
    /// 99.9th percentile.
    pub p99_9: u64,
}

impl<T> Histogram<T> {
    /// Creates a histogram without observations.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            counts: [0; BUCKETS],
            kind: PhantomData,
        }
    }

    /// Adds an observation.
    pub const fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Adds `times` observations of the same value.
    pub const fn record_n(&mut self, value: u64, times: u64) {
        let bits = u64::BITS - value.leading_zeros();
        self.counts[bits as usize] += times;
    }

    /// Returns the number of observations.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// Returns the percentiles of the observations.
    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        let samples = self.total();
        PercentileStats {
            samples,
            p0_1: self.below(samples, 1),
            p1: self.below(samples, 10),
            p5: self.below(samples, 50),
            p10: self.below(samples, 100),
            p50: self.below(samples, 500),
            p90: self.below(samples, 900),
            p99: self.below(samples, 990),
            p99_9: self.below(samples, 999),
        }
    }

    /// Returns the largest value of the first bucket at which the cumulative count reaches the
    /// given share of all observations, in thousandths.
    fn below(&self, samples: u64, thousandths: u128) -> u64 {
        let wanted = (u128::from(samples) * thousandths).div_ceil(1000);
        let mut seen = 0;
        for (bits, count) in (0_u32..).zip(self.counts) {
            seen += u128::from(count);
            if seen >= wanted && seen > 0 {
                return u64::MAX.checked_shr(u64::BITS - bits).unwrap_or(0);
            }
        }
        0
    }
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            samples,
            p50,
            p99,
            p99_9,
            ..
        } = self;
        write!(f, "{samples} (p50 {p50}, p99 {p99}, p99.9 {p99_9})")
    }
}

// Not derived, because that would require the same traits of `T`.
impl<T> Clone for Histogram<T> {
    fn clone(&self) -> Self {
        Self {
            counts: self.counts,
            kind: PhantomData,
        }
    }
}

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> PartialEq for Histogram<T> {
    fn eq(&self, other: &Self) -> bool {
        self.counts == other.counts
    }
}

impl<T> Eq for Histogram<T> {}

impl<T> fmt::Debug for Histogram<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.percentile_stats(), f)
    }
}

/// Text with one histogram per line.
#[derive(Clone, Debug, Default)]
pub struct AsciiChart {
    lines: Vec<(String, PercentileStats)>,
}

impl AsciiChart {
    /// Creates an empty chart.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a histogram as a line.
    #[must_use]
    #[expect(clippy::needless_pass_by_value, reason = "openraft passes it so")]
    pub fn add<T>(mut self, name: impl Into<String>, histogram: Histogram<T>) -> Self {
        self.lines.push((name.into(), histogram.percentile_stats()));
        self
    }
}

impl fmt::Display for AsciiChart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, stats) in &self.lines {
            writeln!(f, "{name}: {stats}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_match_recorded_values() {
        let mut histogram = Histogram::<()>::new();
        assert_eq!(histogram.percentile_stats(), PercentileStats::default());
        for value in 0..1000 {
            histogram.record(value);
        }
        histogram.record(u64::MAX);
        let stats = histogram.clone().percentile_stats();
        assert_eq!(stats.samples, 1001);
        assert_eq!(stats.p0_1, 1, "0 and 1 are the first two");
        assert_eq!(stats.p1, 15);
        assert_eq!(stats.p50, 511);
        assert_eq!(stats.p99_9, 1023);
        assert_eq!(histogram.below(1001, 1000), u64::MAX);
        let chart = AsciiChart::new().add("stage", histogram);
        assert_eq!(
            chart.to_string(),
            "stage: 1001 (p50 511, p99 1023, p99.9 1023)\n"
        );
    }
}
