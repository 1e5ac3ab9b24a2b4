//! Values that were measured in several rounds: minimum, median, maximum, and each of them.

use serde_json::{Map, Value, json};

use super::json::round;
use super::{Table, digits};

/// Value that was measured in every round.
#[derive(Clone, Debug)]
pub struct RoundMetric {
    /// Name in tables.
    pub name: &'static str,
    /// Name in the JSON report.
    pub key: &'static str,
    /// Values by round.
    pub values: Vec<f64>,
}

impl RoundMetric {
    /// Minimum of the rounds.
    pub fn min(&self) -> f64 {
        self.values.iter().copied().fold(f64::INFINITY, f64::min)
    }

    /// Median of the rounds.
    pub fn median(&self) -> f64 {
        median(self.values.clone())
    }

    /// Maximum of the rounds.
    pub fn max(&self) -> f64 {
        let values = self.values.iter().copied();
        values.fold(f64::NEG_INFINITY, f64::max)
    }
}

/// Returns the geometric mean of positive values.
pub fn geometric_mean(values: impl ExactSizeIterator<Item = f64>) -> f64 {
    let count = values.len() as f64;
    (values.map(f64::ln).sum::<f64>() / count).exp()
}

/// Builder for the metrics of a table. It omits values that are missing in a round.
#[derive(Debug)]
pub struct RoundMetrics<'a, R> {
    rounds: &'a [R],
    metrics: Vec<RoundMetric>,
}

impl<'a, R> RoundMetrics<'a, R> {
    /// Creates a builder without metrics.
    pub fn new(rounds: &'a [R]) -> Self {
        Self {
            rounds,
            metrics: Vec::new(),
        }
    }

    /// Adds a metric, unless `get` returns `None` for a round.
    pub fn add(&mut self, name: &'static str, key: &'static str, get: impl Fn(&R) -> Option<f64>) {
        let values: Vec<f64> = self.rounds.iter().filter_map(get).collect();
        if values.len() == self.rounds.len() {
            self.metrics.push(RoundMetric { name, key, values });
        }
    }

    /// Returns all metrics.
    pub fn all(self) -> Vec<RoundMetric> {
        self.metrics
    }
}

/// Formats the metrics as a table.
pub fn table(metrics: &[RoundMetric], note: impl Into<String>) -> Table {
    let rounds = metrics.first().map_or(0, |metric| metric.values.len());
    let mut columns = ["", "min", "median", "max"].map(str::to_owned).to_vec();
    columns.extend((1..=rounds).map(|n| format!("round {n}")));
    let row = |metric: &RoundMetric| {
        let mut row = vec![metric.name.to_owned()];
        row.extend([metric.min(), metric.median(), metric.max()].map(digits));
        row.extend(metric.values.iter().copied().map(digits));
        row
    };
    Table {
        title: match rounds {
            1 => "1 round".to_owned(),
            _ => format!("{rounds} rounds"),
        },
        columns,
        rows: metrics.iter().map(row).collect(),
        note: note.into(),
    }
}

/// Formats the metrics as JSON.
pub fn json(metrics: &[RoundMetric]) -> Map<String, Value> {
    let of = |metric: &RoundMetric| {
        let [least, middle, largest] = [metric.min(), metric.median(), metric.max()].map(round);
        let all: Vec<_> = metric.values.iter().copied().map(round).collect();
        json!({ "min": least, "median": middle, "max": largest, "rounds": all })
    };
    metrics
        .iter()
        .map(|metric| (metric.key.to_owned(), of(metric)))
        .collect()
}

/// Returns the median, or 0 if there are no values.
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    match values.len() {
        0 => 0.0,
        n if n % 2 == 1 => values[n / 2],
        n => f64::midpoint(values[n / 2 - 1], values[n / 2]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn medians() {
        assert!((median(vec![3.0, 1.0, 2.0]) - 2.0).abs() < 1e-9);
        assert!((median(vec![4.0, 1.0]) - 2.5).abs() < 1e-9);
        assert!(median(Vec::new()).abs() < 1e-9);
    }

    #[test]
    fn incomplete_metrics_are_omitted() {
        let rounds = [(3.0, Some(1.0)), (1.0, None), (2.5, Some(4.0))];
        let mut metrics = RoundMetrics::new(&rounds);
        metrics.add("first", "first_key", |round| Some(round.0));
        metrics.add("second", "second_key", |round| round.1);
        let metrics = metrics.all();
        let table = table(&metrics, "note");
        assert_eq!(table.title, "3 rounds");
        let columns = ["", "min", "median", "max", "round 1", "round 2", "round 3"];
        assert_eq!(table.columns, columns);
        let row = ["first", "1.00", "2.50", "3.00", "3.00", "1.00", "2.50"];
        assert_eq!(table.rows, [row]);
        let body = Value::Object(json(&metrics));
        let of = json!({ "min": 1.0, "median": 2.5, "max": 3.0, "rounds": [3.0, 1.0, 2.5] });
        assert_eq!(body, json!({ "first_key": of }));
    }
}
