//! The benchmark's figures as Markdown and as JSON.
//!
//! All means are geometric, so a wall time ratio is also the inverse ratio of two throughputs.

use std::slice;

use serde_json::{Value, json};

use crate::batch::timing::Cost;
use crate::report::json::round;
use crate::report::rounds::geometric_mean;

/// Names of the systems, in the order of their turns.
const SYSTEMS: [&str; 3] = ["quorun", "plain", "isolate"];
/// Index of the cluster among them.
const CLUSTER: usize = 0;

pub(super) struct MeasuredRow {
    pub(super) name: &'static str,
    /// Number of submissions per core in one batch.
    pub(super) per_core: usize,
    /// Costs by round and system.
    pub(super) rounds: Vec<Vec<Cost>>,
}

pub(super) struct Table {
    pub(super) cores: usize,
    /// Number of systems other than the cluster.
    pub(super) references: usize,
    pub(super) rows: Vec<MeasuredRow>,
}

/// Means of one system over some rows.
struct Summary {
    /// Submissions per minute and core.
    per_core_minute: f64,
    /// The cluster's wall time divided by this system's.
    wall_ratio: f64,
    /// The same for CPU time.
    cpu_ratio: f64,
}

impl Summary {
    fn of(rows: &[MeasuredRow], system: usize) -> Self {
        let mean = |figure: &dyn Fn(&MeasuredRow, &[Cost]) -> f64| {
            let of_row = |row: &MeasuredRow| {
                geometric_mean(row.rounds.iter().map(|costs| figure(row, costs)))
            };
            geometric_mean(rows.iter().map(of_row))
        };
        Self {
            per_core_minute: mean(&|row, costs| 60.0 * row.per_core as f64 / costs[system].wall_s),
            wall_ratio: mean(&|_, costs| costs[CLUSTER].wall_s / costs[system].wall_s),
            cpu_ratio: mean(&|_, costs| costs[CLUSTER].cpu_s / costs[system].cpu_s),
        }
    }
}

impl Table {
    fn systems(&self) -> &[&str] {
        &SYSTEMS[..=self.references]
    }

    pub(super) fn markdown(&self) -> String {
        let mut text = "| submissions per minute and core | Quorun |".to_owned();
        for reference in &self.systems()[1..] {
            text += &format!(" {reference} | wall ratio | CPU ratio |");
        }
        text += &format!("\n| --- |{}\n", " --: |".repeat(1 + 3 * self.references));
        for row in &self.rows {
            text += &self.line(row.name, slice::from_ref(row));
        }
        text += &self.line("geometric mean", &self.rows);
        text += &format!(
            "\nCores: {}. A ratio is Quorun's time divided by the reference's.\n",
            self.cores
        );

        let costs = self.rows.iter().flat_map(|row| &row.rounds).flatten();
        let disturbed = costs.filter(|cost| !cost.settled).count();
        if disturbed > 0 {
            text +=
                &format!("Unreliable: the host stayed busy after {disturbed} of the batches.\n");
        }
        text
    }

    fn line(&self, name: &str, rows: &[MeasuredRow]) -> String {
        let mut line = format!("| {name} |");
        for system in 0..=self.references {
            let summary = Summary::of(rows, system);
            line += &format!(" {:.1} |", summary.per_core_minute);
            if system != CLUSTER {
                line += &format!(" {:.2} | {:.2} |", summary.wall_ratio, summary.cpu_ratio);
            }
        }
        line + "\n"
    }

    pub(super) fn json(&self) -> Value {
        let mut rows = json!({});
        for row in &self.rows {
            let mut figures = self.summaries(slice::from_ref(row));
            figures["submissions"] = json!(row.per_core * self.cores);
            for (system, name) in self.systems().iter().enumerate() {
                let costs = row.rounds.iter().map(|costs| json!(costs[system]));
                figures[name]["rounds"] = costs.collect();
            }
            rows[row.name] = figures;
        }
        json!({ "cores": self.cores, "rows": rows, "geometric_mean": self.summaries(&self.rows) })
    }

    fn summaries(&self, rows: &[MeasuredRow]) -> Value {
        let mut figures = json!({});
        for (system, name) in self.systems().iter().enumerate() {
            let summary = Summary::of(rows, system);
            figures[name]["per_core_minute"] = round(summary.per_core_minute);
            if system != CLUSTER {
                figures[name]["wall_ratio"] = round(summary.wall_ratio);
                figures[name]["cpu_ratio"] = round(summary.cpu_ratio);
            }
        }
        figures
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(references: usize) -> Table {
        // The host is four times slower in the second round.
        let row = |name, per_core, seconds: [(f64, f64); 3]| {
            let costs = |factor: f64| {
                let cost = |&(wall, cpu): &(f64, f64)| Cost {
                    wall_s: wall * factor,
                    cpu_s: cpu * factor,
                    settled: true,
                };
                seconds[..=references].iter().map(cost).collect()
            };
            MeasuredRow {
                name,
                per_core,
                rounds: vec![costs(0.5), costs(2.0)],
            }
        };
        let rows = vec![
            row("a", 4, [(1.0, 2.0), (4.0, 5.0), (5.0, 10.0)]),
            row("b", 1, [(4.0, 8.0), (4.0, 5.0), (5.0, 10.0)]),
        ];
        Table {
            cores: 2,
            references,
            rows,
        }
    }

    #[test]
    fn markdown_has_throughputs_and_ratios() {
        let expected = "\
| submissions per minute and core | Quorun | plain | wall ratio | CPU ratio | isolate | wall ratio | CPU ratio |
| --- | --: | --: | --: | --: | --: | --: | --: |
| a | 240.0 | 60.0 | 0.25 | 0.40 | 48.0 | 0.20 | 0.20 |
| b | 15.0 | 15.0 | 1.00 | 1.60 | 12.0 | 0.80 | 0.80 |
| geometric mean | 60.0 | 30.0 | 0.50 | 0.80 | 24.0 | 0.40 | 0.40 |

Cores: 2. A ratio is Quorun's time divided by the reference's.
";
        assert_eq!(table(2).markdown(), expected);
    }

    #[test]
    fn json_has_means_and_rounds() {
        let report = table(1).json();
        let means = json!({
            "quorun": { "per_core_minute": 60.0 },
            "plain": { "per_core_minute": 30.0, "wall_ratio": 0.5, "cpu_ratio": 0.8 },
        });
        assert_eq!(report["geometric_mean"], means);
        assert_eq!(report["rows"]["a"]["submissions"], 8);
        assert_eq!(report["rows"]["a"]["plain"]["rounds"][1]["cpu_s"], 10.0);
    }

    #[test]
    fn busy_host_is_reported() {
        let mut table = table(1);
        table.rows[1].rounds[0][1].settled = false;
        assert!(table.markdown().contains("stayed busy after 1 of"));
    }
}
