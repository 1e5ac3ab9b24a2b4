//! Tables that compare the systems, and the JSON members with the same figures.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::super::cpu_usage::CpuUsage;
use super::super::report::rounds::{self, RoundMetric, RoundMetrics};
use super::super::report::{Table, digits};

/// System that runs the program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum System {
    /// Bare process.
    Bare,
    /// Cluster.
    Cluster,
    /// `docker run`.
    Docker,
    /// Runner with this index that is asked over HTTP.
    Runner(usize),
}

/// Measurements of one system in one round.
#[derive(Clone, Copy, Debug, Default)]
pub struct Measurement {
    /// Median time of a run with one client, in milliseconds.
    pub ms: f64,
    /// Number of runs per second with concurrent clients, if it was measured.
    pub rate: Option<f64>,
    /// Processor use meanwhile.
    pub spent: CpuUsage,
}

impl Measurement {
    /// Processor time of this host per run, in milliseconds.
    fn processor_ms(&self) -> Option<f64> {
        Some(1e3 * self.spent.host? / self.rate?)
    }

    /// Processor time of the nodes per run, in milliseconds.
    fn nodes_processor_ms(&self) -> Option<f64> {
        Some(1e3 * self.spent.nodes? / self.rate?)
    }
}

/// Measurements of one round.
pub type Round = BTreeMap<System, Measurement>;

/// Compares the cluster with bare processes and `docker run`.
pub fn metrics(rounds: &[Round]) -> Vec<RoundMetric> {
    use System::{Bare, Cluster, Docker};
    fn ms(round: &Round, system: System) -> Option<f64> {
        Some(round.get(&system)?.ms)
    }
    fn rate(round: &Round, system: System) -> Option<f64> {
        round.get(&system)?.rate
    }
    let mut metrics = RoundMetrics::new(rounds);
    metrics.add("bare, p50 ms", "bare_p50_ms", |r| ms(r, Bare));
    metrics.add("cluster, p50 ms", "cluster_p50_ms", |r| ms(r, Cluster));
    metrics.add("cluster over bare, ms", "p1_difference_ms", |r| {
        Some(ms(r, Cluster)? - ms(r, Bare)?)
    });
    metrics.add("cluster / bare", "p1_ratio", |r| {
        Some(ms(r, Cluster)? / ms(r, Bare)?)
    });
    metrics.add("docker run, p50 ms", "docker_p50_ms", |r| ms(r, Docker));
    metrics.add("docker run / cluster", "docker_over_cluster", |r| {
        Some(ms(r, Docker)? / ms(r, Cluster)?)
    });
    metrics.add("bare, jobs/s", "bare_per_second", |r| rate(r, Bare));
    metrics.add("cluster, jobs/s", "cluster_per_second", |r| {
        rate(r, Cluster)
    });
    metrics.add("cluster / bare, jobs/s", "p2_ratio", |r| {
        Some(rate(r, Cluster)? / rate(r, Bare)?)
    });
    metrics.add("docker run, jobs/s", "docker_per_second", |r| {
        rate(r, Docker)
    });
    metrics.add(
        "cluster / docker run, jobs/s",
        "cluster_over_docker_rate",
        |r| Some(rate(r, Cluster)? / rate(r, Docker)?),
    );
    metrics.add("bare, processor ms for a job", "bare_processor_ms", |r| {
        r.get(&Bare)?.processor_ms()
    });
    metrics.add(
        "cluster, processor ms for a job",
        "cluster_processor_ms",
        |r| r.get(&Cluster)?.processor_ms(),
    );
    metrics.add("of which the nodes", "nodes_processor_ms", |r| {
        r.get(&Cluster)?.nodes_processor_ms()
    });
    metrics.add("cluster, processors idle %", "cluster_idle_percent", |r| {
        r.get(&Cluster)?.spent.idle_percent
    });
    metrics.all()
}

/// Returns the figures of one system. They are the same for each system, so that they can be
/// compared.
pub fn system_metrics(rounds: &[Round], system: System, cores: usize) -> Vec<RoundMetric> {
    type Figure = fn(&Measurement) -> Option<f64>;
    let of = |figure: Figure| move |round: &Round| figure(round.get(&system)?);
    let ratio = |figure: Figure| {
        move |round: &Round| {
            let ratio = figure(round.get(&system)?)? / figure(round.get(&System::Bare)?)?;
            // A short measurement may take less than a clock tick of processor time.
            Some(ratio).filter(|ratio| ratio.is_finite())
        }
    };
    let rate: Figure = |measured| measured.rate;
    let ms: Figure = |measured| Some(measured.ms);
    let processor: Figure = Measurement::processor_ms;
    let mut metrics = RoundMetrics::new(rounds);
    metrics.add("jobs/s", "per_second", of(rate));
    metrics.add("per core", "per_second_per_core", |round| {
        Some(of(rate)(round)? / cores as f64)
    });
    metrics.add("/ bare", "per_second_ratio", ratio(rate));
    metrics.add("one client, ms", "p50_ms", of(ms));
    metrics.add("/ bare", "p50_ratio", ratio(ms));
    metrics.add("processor ms per job", "processor_ms", of(processor));
    metrics.add("/ bare", "processor_ratio", ratio(processor));
    metrics.all()
}

/// Formats the medians of the systems' figures as a table.
pub fn system_table(systems: &[(String, Vec<RoundMetric>)], program: &str, cores: usize) -> Table {
    // The bare process, which is first, has every figure that was measured.
    let columns = systems.first().map_or(&[][..], |(_, metrics)| metrics);
    let row = |(name, metrics): &(String, Vec<RoundMetric>)| {
        let cell = |column: &RoundMetric| {
            let metric = metrics.iter().find(|metric| metric.key == column.key);
            metric.map_or_else(|| "-".to_owned(), |metric| digits(metric.median()))
        };
        let cells = columns.iter().map(cell);
        std::iter::once(name.clone()).chain(cells).collect()
    };
    let names = columns.iter().map(|column| column.name.to_owned());
    Table {
        title: format!("Systems that run {program}"),
        columns: std::iter::once(String::new()).chain(names).collect(),
        rows: systems.iter().map(row).collect(),
        note: format!(
            "medians of the rounds; \"/ bare\" is the median of the ratios within each round. \
             The host has {cores} cores. Processor time is of all that ran on it"
        ),
    }
}

/// Formats the systems' figures as JSON.
pub fn system_json(systems: &[(String, Vec<RoundMetric>)]) -> Value {
    let of = |(name, metrics): &(String, Vec<RoundMetric>)| {
        let mut members = Map::new();
        members.insert("name".to_owned(), name.clone().into());
        members.extend(rounds::json(metrics));
        Value::Object(members)
    };
    systems.iter().map(of).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measured(ms: f64, rate: f64, host: f64) -> Measurement {
        Measurement {
            ms,
            rate: Some(rate),
            spent: CpuUsage {
                host: Some(host),
                ..CpuUsage::default()
            },
        }
    }

    fn values<'a>(metrics: &'a [RoundMetric], key: &str) -> &'a [f64] {
        let metric = metrics.iter().find(|metric| metric.key == key);
        &metric.unwrap_or_else(|| panic!("no {key}")).values
    }

    /// Two rounds. The host is half as fast in the second one.
    fn rounds() -> [Round; 2] {
        [(1.0, 1.0), (2.0, 0.5)].map(|(slower, faster)| {
            Round::from([
                (System::Bare, measured(10.0 * slower, 50.0 * faster, 1.0)),
                (System::Cluster, measured(5.0 * slower, 100.0 * faster, 2.0)),
                (
                    System::Runner(0),
                    measured(15.0 * slower, 40.0 * faster, 1.6),
                ),
            ])
        })
    }

    fn keys(metrics: &[RoundMetric]) -> Vec<&str> {
        metrics.iter().map(|metric| metric.key).collect()
    }

    #[test]
    fn ratios_compare_within_round() {
        let metrics = metrics(&rounds());
        assert_eq!(values(&metrics, "p1_difference_ms"), [-5.0, -10.0]);
        assert_eq!(values(&metrics, "p1_ratio"), [0.5, 0.5]);
        assert_eq!(values(&metrics, "p2_ratio"), [2.0, 2.0]);
        assert_eq!(values(&metrics, "cluster_processor_ms"), [20.0, 40.0]);
        assert!(!keys(&metrics).iter().any(|key| key.contains("docker")));
    }

    /// Scripts read these members of the JSON report.
    #[test]
    fn all_figures_keep_their_names() {
        let measured = Measurement {
            ms: 10.0,
            rate: Some(50.0),
            spent: CpuUsage {
                host: Some(2.0),
                idle_percent: Some(0.0),
                nodes: Some(1.0),
            },
        };
        let systems = [System::Bare, System::Cluster, System::Docker];
        let round = Round::from(systems.map(|system| (system, measured)));
        let expected = [
            "bare_p50_ms",
            "cluster_p50_ms",
            "p1_difference_ms",
            "p1_ratio",
            "docker_p50_ms",
            "docker_over_cluster",
            "bare_per_second",
            "cluster_per_second",
            "p2_ratio",
            "docker_per_second",
            "cluster_over_docker_rate",
            "bare_processor_ms",
            "cluster_processor_ms",
            "nodes_processor_ms",
            "cluster_idle_percent",
        ];
        assert_eq!(keys(&metrics(&[round])), expected);
    }

    #[test]
    fn systems_are_compared_with_bare() {
        let rounds = rounds();
        let of = |system| system_metrics(&rounds, system, 2);
        let runner = of(System::Runner(0));
        assert_eq!(values(&runner, "per_second"), [40.0, 20.0]);
        assert_eq!(values(&runner, "per_second_per_core"), [20.0, 10.0]);
        assert_eq!(values(&runner, "per_second_ratio"), [0.8, 0.8]);
        assert_eq!(values(&runner, "p50_ratio"), [1.5, 1.5]);
        assert_eq!(values(&runner, "processor_ratio"), [2.0, 2.0]);
        let systems = [
            ("bare".to_owned(), of(System::Bare)),
            ("other".to_owned(), runner),
        ];
        let table = system_table(&systems, "hello", 2);
        let rows = [
            [
                "bare", "37.5", "18.8", "1.00", "15.0", "1.00", "30.0", "1.00",
            ],
            [
                "other", "30.0", "15.0", "0.80", "22.5", "1.50", "60.0", "2.00",
            ],
        ];
        assert_eq!(table.rows, rows);
        let body = system_json(&systems);
        assert_eq!(body[1]["name"], "other");
        assert_eq!(body[1]["p50_ratio"]["median"], 1.5);
    }

    #[test]
    fn unmeasured_throughput_is_omitted() {
        let latency = Measurement {
            ms: 10.0,
            ..Measurement::default()
        };
        let rounds = [Round::from([
            (System::Bare, latency),
            (System::Cluster, latency),
        ])];
        let of_system = system_metrics(&rounds, System::Cluster, 2);
        assert_eq!(keys(&of_system), ["p50_ms", "p50_ratio"]);
        let all = metrics(&rounds);
        let expected = [
            "bare_p50_ms",
            "cluster_p50_ms",
            "p1_difference_ms",
            "p1_ratio",
        ];
        assert_eq!(keys(&all), expected);
    }
}
