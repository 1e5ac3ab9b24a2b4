//! Histograms with the buckets that all of Quorun's metrics share.
//!
//! The crates that measure do not depend on the one that exports: the engine's module `metrics`
//! gives their histograms names. An observation does not allocate.
//!
//! `pace` measures operations that have not ended yet, which a histogram cannot show.

mod pace;

use std::fmt;
use std::time::{Duration, Instant};

use prometheus_client::encoding::{EncodeMetric, MetricEncoder};
use prometheus_client::metrics::{MetricType, TypedMetric, histogram};

pub use pace::{Operation, Pace, Times};

/// Upper bounds of the time buckets, in nanoseconds: 1, 2.5 and 5 times each power of ten, from 10
/// µs to 100 s.
const TIMES: &[u64] = &[
    10_000,
    25_000,
    50_000,
    100_000,
    250_000,
    500_000,
    1_000_000,
    2_500_000,
    5_000_000,
    10_000_000,
    25_000_000,
    50_000_000,
    100_000_000,
    250_000_000,
    500_000_000,
    1_000_000_000,
    2_500_000_000,
    5_000_000_000,
    10_000_000_000,
    25_000_000_000,
    50_000_000_000,
    100_000_000_000,
];

/// Upper bounds of the buckets for counts and sizes: powers of four.
const AMOUNTS: &[u64] = &[
    1, 4, 16, 64, 256, 1_024, 4_096, 16_384, 65_536, 262_144, 1_048_576, 4_194_304, 16_777_216,
];

const NANOS_PER_SECOND: f64 = 1e9;

/// A histogram that any thread can update. Clones share their counts.
#[derive(Clone, Debug)]
pub struct Histogram(histogram::Histogram);

impl Histogram {
    /// Creates a histogram of times, exported in seconds.
    #[must_use]
    pub fn of_times() -> Self {
        let ends = TIMES.iter().map(|nanos| *nanos as f64 / NANOS_PER_SECOND);
        Self(histogram::Histogram::new(ends))
    }

    /// Creates a histogram of counts, or of sizes in bytes.
    #[must_use]
    pub fn of_amounts() -> Self {
        let ends = AMOUNTS.iter().map(|amount| *amount as f64);
        Self(histogram::Histogram::new(ends))
    }

    /// Records a count or a size.
    pub fn add(&self, value: u64) {
        self.0.observe(value as f64);
    }

    /// Records a duration.
    pub fn took(&self, time: Duration) {
        self.0.observe(time.as_secs_f64());
    }

    /// Records the time since `start`.
    pub fn since(&self, start: Instant) {
        self.took(start.elapsed());
    }
}

impl TypedMetric for Histogram {
    const TYPE: MetricType = MetricType::Histogram;
}

impl EncodeMetric for Histogram {
    fn encode(&self, encoder: MetricEncoder<'_>) -> fmt::Result {
        self.0.encode(encoder)
    }

    fn metric_type(&self) -> MetricType {
        Self::TYPE
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::prometheus_text;
    use prometheus_client::registry::Registry;

    use super::*;

    /// Returns the value of a series of the histogram, which is exported as `h`.
    fn exported(histogram: &Histogram, series: &str) -> f64 {
        let mut registry = Registry::default();
        registry.register("h", "", histogram.clone());
        let mut text = String::new();
        prometheus_text::encode(&mut text, &registry).unwrap();
        let value = text.lines().find_map(|line| line.strip_prefix(series));
        value.expect(&text).trim().parse().unwrap()
    }

    #[test]
    fn ends_grow() {
        for ends in [TIMES, AMOUNTS] {
            assert!(ends.is_sorted_by(|a, b| a < b));
        }
    }

    #[test]
    fn a_value_lies_at_or_below_its_end() {
        let histogram = Histogram::of_times();
        histogram.took(Duration::ZERO);
        histogram.took(Duration::from_micros(10));
        histogram.took(Duration::from_nanos(10_001));
        histogram.took(Duration::from_secs(1_000));
        for (series, value) in [
            ("h_count", 4.0),
            ("h_sum", 1_000.000_020_001),
            (r#"h_bucket{le="1e-05"}"#, 2.0),
            (r#"h_bucket{le="2.5e-05"}"#, 3.0),
            (r#"h_bucket{le="100"}"#, 3.0),
            (r#"h_bucket{le="+Inf"}"#, 4.0),
        ] {
            let found = exported(&histogram, series);
            assert!((found - value).abs() < 1e-9, "{series} {found}");
        }
    }

    #[test]
    fn nothing_is_lost_between_threads() {
        let histogram = Histogram::of_amounts();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..10_000).for_each(|n| histogram.add(n)));
            }
        });
        assert!((exported(&histogram, "h_count") - 40_000.0).abs() < 0.5);
        assert!((exported(&histogram, "h_sum") - 4.0 * 49_995_000.0).abs() < 0.5);
    }
}
