//! `quorun bench accept` in rounds. Each round measures a new cluster, and with `--etcd` also a new
//! etcd cluster.
//!
//! Both run on the same host, one after the other, with the same number of clients, size of
//! values and duration. The speed of the disk and other load on the host therefore affect both,
//! and the ratio within a round is more meaningful than its absolute values.

use std::sync::Arc;

use anyhow::ensure;
use serde_json::{Value, json};

use super::accept::{self, AcceptArgs, AcceptResult, DURATION, add_queue_checks};
use super::cpu_usage::process_cpu_seconds;
use super::etcd::puts::Puts;
use super::etcd::{Etcd, LocalEtcd};
use super::figures::{Counts, Figures};
use super::record::Record;
use super::report::rounds::{self, RoundMetric, RoundMetrics};
use super::report::{Report, digits, per_second};
use super::run::{ShapeArgs, stop_condition};
use super::verify::Verified;
use super::{Interrupt, LoadArgs};

/// Measurements of one load.
#[derive(Clone, Copy, Debug, PartialEq)]
struct LoadSummary {
    per_second: f64,
    p50_ms: f64,
    p99_ms: f64,
    /// CPU time of the nodes for each accepted request, in microseconds.
    processor_us: Option<f64>,
}

impl LoadSummary {
    fn new(figures: &Figures, processor: Option<f64>) -> Self {
        // Both the CPU time and this count include the warm-up.
        let accepted = figures.counts.accepted.max(1) as f64;
        Self {
            per_second: per_second(figures),
            p50_ms: figures.total.quantile_ms(0.5),
            p99_ms: figures.total.quantile_ms(0.99),
            processor_us: processor.map(|seconds| 1e6 * seconds / accepted),
        }
    }
}

/// Measurements of one round.
#[derive(Clone, Copy, Debug)]
struct Round {
    cluster: LoadSummary,
    etcd: Option<LoadSummary>,
}

/// Result of one load of puts.
#[derive(Debug)]
struct PutResult {
    figures: Figures,
    /// Number of keys at the end, or `None` if etcd did not answer any more.
    counted: Option<u64>,
    processor: Option<f64>,
}

/// Errors and totals of all rounds.
#[derive(Debug, Default)]
struct Totals {
    verified: Verified,
    executed: u64,
    left: u64,
    refused: u64,
    without_answer: u64,
    /// Errors by kind, with their number and an example.
    errors: Vec<String>,
    puts: PutTotals,
}

/// Errors and totals of the puts.
#[derive(Debug, Default, PartialEq, Eq)]
struct PutTotals {
    acknowledged: u64,
    counted: u64,
    lost: u64,
    failed: u64,
}

impl Totals {
    fn cluster(&mut self, measured: &AcceptResult) {
        self.verified.add(measured.verified.clone());
        self.executed += measured.executed;
        self.left += measured.left;
        self.refused += measured.figures.counts.refused;
        self.without_answer += measured.figures.counts.gave_up;
        if measured.figures.counts.gave_up > 0 {
            self.errors("Quorun", &measured.figures);
        }
    }

    fn etcd(&mut self, measured: &PutResult) {
        let Counts {
            accepted, gave_up, ..
        } = measured.figures.counts;
        self.puts.acknowledged += accepted;
        self.puts.failed += gave_up;
        if let Some(counted) = measured.counted {
            self.puts.counted += counted;
            self.puts.lost += accepted.saturating_sub(counted);
        }
        self.errors("etcd", &measured.figures);
    }

    fn errors(&mut self, who: &str, figures: &Figures) {
        let errors = figures.errors.iter();
        let words = errors.map(|(kind, (count, text))| format!("{who}: {kind}, {count}: {text}"));
        self.errors.extend(words);
    }

    /// Returns whether no job or key was lost and nothing else failed.
    fn holds(&self) -> bool {
        self.verified.holds()
            && self.executed + self.left + self.without_answer == 0
            && self.puts.lost + self.puts.failed == 0
    }
}

/// Runs the rounds.
pub async fn run_rounds(
    args: &AcceptArgs,
    shape: &ShapeArgs,
    interrupt: &Interrupt,
) -> anyhow::Result<Report> {
    // Check the etcd program first, so that a wrong path is not reported only after a round with
    // Quorun.
    let etcd = match &args.etcd {
        Some(program) => {
            let etcd = interrupt.or(Etcd::find(program)).await?;
            Some(etcd.map_err(|error| quorun_client::error::usage(&error))?)
        }
        None => None,
    };
    let mut totals = Totals::default();
    let mut rounds = Vec::new();
    for number in 1..=args.rounds() {
        let measured = accept::run_once(args, shape, interrupt).await?;
        totals.cluster(&measured);
        let cluster = LoadSummary::new(&measured.figures, measured.processor);
        let mut complete = is_complete(&measured.figures);
        drop(measured);
        let mut round = Round {
            cluster,
            etcd: None,
        };
        if let Some(etcd) = etcd.as_ref().filter(|_| !interrupt.stop.is_cancelled()) {
            let measured = run_etcd_round(args, shape, etcd, interrupt).await?;
            totals.etcd(&measured);
            complete &= is_complete(&measured.figures);
            round.etcd = Some(LoadSummary::new(&measured.figures, measured.processor));
        }
        // Discard the measurements of a round that was interrupted. Losses in it are reported
        // nevertheless.
        if interrupt.stop.is_cancelled() || !totals.holds() {
            break;
        }
        ensure!(
            complete,
            "nothing was accepted after the warm-up of {:?}; give more --jobs, or a longer --duration",
            args.load.warmup
        );
        eprintln!("round {number}: {}", round.describe());
        rounds.push(round);
    }
    ensure!(
        !rounds.is_empty() || !totals.holds(),
        "interrupted before the first round was over"
    );
    Ok(build_report(args, shape, etcd.as_ref(), &rounds, totals))
}

/// Returns whether a load was measured after its warm-up.
fn is_complete(figures: &Figures) -> bool {
    figures.measured > 0 && !figures.only_warm_up()
}

/// Runs a new etcd cluster for one load of puts.
async fn run_etcd_round(
    args: &AcceptArgs,
    shape: &ShapeArgs,
    etcd: &Etcd,
    interrupt: &Interrupt,
) -> anyhow::Result<PutResult> {
    let start = LocalEtcd::start(etcd, args.cluster.nodes);
    let mut cluster = interrupt.or(start).await??;
    let load = run_puts(args, shape, &mut cluster, interrupt);
    let measured = Box::pin(load).await;
    cluster.end().await;
    measured
}

async fn run_puts(
    args: &AcceptArgs,
    shape: &ShapeArgs,
    cluster: &mut LocalEtcd,
    interrupt: &Interrupt,
) -> anyhow::Result<PutResult> {
    let LoadArgs {
        timeout, warmup, ..
    } = args.load;
    // The first failed put ends the load, too.
    let failed = interrupt.stop.child_token();
    let addresses = cluster.addresses();
    let puts = Puts::connect(
        &addresses,
        args.etcd_connections,
        args.source,
        timeout,
        failed.clone(),
    );
    let puts = Arc::new(interrupt.or(puts).await??);
    let pids = cluster.pids();
    eprintln!("putting");
    let before = process_cpu_seconds(&pids);
    let record = Record::new(warmup);
    let mut until = stop_condition(&args.load, DURATION, &record, interrupt);
    until.stop = failed;
    let load = async {
        tokio::select! {
            biased;
            error = cluster.ended() => Err(error),
            () = shape.load(Arc::clone(&puts), &until, &record) => Ok(()),
        }
    };
    interrupt.or(load).await??;
    let processor = process_cpu_seconds(&pids).zip(before);
    let figures = record.figures();
    let counted = match interrupt.or(puts.count()).await? {
        Ok(counted) => Some(counted),
        // The failed puts have already reported that etcd does not answer.
        Err(_) if figures.counts.gave_up > 0 => None,
        Err(error) => return Err(error),
    };
    Ok(PutResult {
        figures,
        counted,
        processor: processor.map(|(after, before)| after - before),
    })
}

impl Round {
    fn describe(&self) -> String {
        let LoadSummary {
            per_second: rate,
            p99_ms,
            ..
        } = self.cluster;
        match self.etcd {
            None => format!("{} a second, p99 {} ms", digits(rate), digits(p99_ms)),
            Some(etcd) => format!(
                "{} submissions and {} puts a second, x {}; p99 {} and {} ms",
                digits(rate),
                digits(etcd.per_second),
                digits(rate / etcd.per_second),
                digits(p99_ms),
                digits(etcd.p99_ms)
            ),
        }
    }
}

fn metrics(rounds: &[Round]) -> Vec<RoundMetric> {
    let mut metrics = RoundMetrics::new(rounds);
    let (c, e) = (|r: &Round| r.cluster, |r: &Round| r.etcd);
    metrics.add("accepted per second", "per_second", |r| {
        Some(c(r).per_second)
    });
    metrics.add("etcd, puts per second", "etcd_per_second", |r| {
        Some(e(r)?.per_second)
    });
    metrics.add("accepted / puts", "p3_ratio", |r| {
        Some(c(r).per_second / e(r)?.per_second)
    });
    metrics.add("p50 ms", "p50_ms", |r| Some(c(r).p50_ms));
    metrics.add("etcd, p50 ms", "etcd_p50_ms", |r| Some(e(r)?.p50_ms));
    metrics.add("p99 ms", "p99_ms", |r| Some(c(r).p99_ms));
    metrics.add("etcd, p99 ms", "etcd_p99_ms", |r| Some(e(r)?.p99_ms));
    metrics.add(
        "nodes, processor µs for a submission",
        "processor_us",
        |r| c(r).processor_us,
    );
    metrics.add("etcd, processor µs for a put", "etcd_processor_us", |r| {
        e(r)?.processor_us
    });
    metrics.all()
}

fn build_report(
    args: &AcceptArgs,
    shape: &ShapeArgs,
    etcd: Option<&Etcd>,
    rounds: &[Round],
    totals: Totals,
) -> Report {
    let title = match etcd {
        Some(_) => "Submissions accepted, nothing executed, beside etcd's puts",
        None => "Submissions accepted, nothing executed, in rounds",
    };
    let mut report = Report::new("accept", title);
    report.set("nodes", u64::from(args.cluster.nodes));
    if let Some(etcd) = etcd {
        let (nodes, each) = (args.cluster.nodes, args.etcd_connections);
        let words = format!(
            "version {}, {nodes} nodes, connections to each: {each}",
            etcd.version
        );
        report.set("etcd", words);
    }
    report.set("load", shape.describe());
    report.set("connections", args.load.describe_connections());
    report.set("source", format!("{} bytes", args.source));
    report.set("rounds", format!("{}, new nodes in each", rounds.len()));
    let metrics = metrics(rounds);
    if !rounds.is_empty() {
        for metric in &metrics {
            let (name, unit) = match metric.key {
                "p3_ratio" | "per_second" | "etcd_per_second" => (metric.name, ""),
                "p99_ms" => ("p99", " ms"),
                "etcd_p99_ms" => ("etcd, p99", " ms"),
                _ => continue,
            };
            let [least, middle, largest] =
                [metric.min(), metric.median(), metric.max()].map(digits);
            let value = format!("{middle}{unit} ({least} to {largest})");
            report.headline(name, value, None);
        }
        let note = "least, median and largest of the rounds; a ratio is of two figures of the same round. \
             Processor time is that of the nodes alone, from the beginning of the warm-up to the last answer, for all that were accepted meanwhile";
        report.tables.push(rounds::table(&metrics, note));
    }
    let Verified {
        lost,
        twice,
        changed,
        ..
    } = totals.verified;
    report.headline(
        "lost / twice / changed",
        format!("{lost} / {twice} / {changed}"),
        Some(totals.verified.holds()),
    );
    if totals.without_answer > 0 {
        report.headline(
            "without an answer",
            totals.without_answer.to_string(),
            Some(false),
        );
    }
    add_queue_checks(&mut report, totals.executed, totals.left, totals.refused);
    let mut figures = rounds::json(&metrics);
    if rounds.is_empty() {
        figures.clear();
    }
    report.extra.insert("accept".to_owned(), figures.into());
    if let Some(etcd) = etcd {
        add_put_totals(&mut report, etcd, &totals.puts);
    }
    for error in totals.errors {
        report.note(error);
    }
    report.verified = Some(totals.verified);
    report
}

/// Adds the totals of the puts to the report.
fn add_put_totals(report: &mut Report, etcd: &Etcd, puts: &PutTotals) {
    let PutTotals {
        acknowledged,
        counted,
        lost,
        failed,
    } = *puts;
    report.headline("etcd, keys lost", lost.to_string(), Some(lost == 0));
    if failed > 0 {
        report.headline("etcd, puts that failed", failed.to_string(), Some(false));
    }
    let body: Value = json!({
        "version": etcd.version,
        "acknowledged": acknowledged,
        "counted": counted,
        "lost": lost,
        "failed": failed,
    });
    report.extra.insert("etcd".to_owned(), body);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn side(per_second: f64, p99_ms: f64, processor_us: Option<f64>) -> LoadSummary {
        LoadSummary {
            per_second,
            p50_ms: p99_ms / 2.0,
            p99_ms,
            processor_us,
        }
    }

    #[test]
    fn ratios_compare_within_round() {
        let round = |cluster, etcd| Round {
            cluster: side(cluster, 100.0, Some(250.0)),
            etcd: Some(side(etcd, 200.0, None)),
        };
        // These differ from the ratio of the medians and from the ratio of the maxima.
        let rounds = [
            round(4000.0, 1000.0),
            round(3000.0, 2000.0),
            round(2000.0, 1600.0),
        ];
        let metrics = metrics(&rounds);
        let of = |key| metrics.iter().find(|metric| metric.key == key);
        let ratio = of("p3_ratio").unwrap();
        assert_eq!(ratio.values, [4.0, 1.5, 1.25]);
        let three = (ratio.min(), ratio.median(), ratio.max());
        assert_eq!(three, (1.25, 1.5, 4.0));
        assert_eq!(of("processor_us").unwrap().values, [250.0; 3]);
        assert_eq!(of("etcd_p50_ms").unwrap().values, [100.0; 3]);
        // The CPU time of a process that has ended is unknown.
        assert!(of("etcd_processor_us").is_none());
    }

    #[test]
    fn etcd_metrics_are_optional() {
        let rounds = [Round {
            cluster: side(4000.0, 100.0, None),
            etcd: None,
        }];
        let keys: Vec<_> = metrics(&rounds).iter().map(|metric| metric.key).collect();
        assert_eq!(keys, ["per_second", "p50_ms", "p99_ms"]);
    }

    fn put(accepted: u64, counted: Option<u64>, gave_up: u64) -> PutResult {
        let mut figures = Record::new(Duration::ZERO).figures();
        figures.counts.accepted = accepted;
        figures.counts.gave_up = gave_up;
        PutResult {
            figures,
            counted,
            processor: None,
        }
    }

    #[test]
    fn missing_keys_are_counted_per_round() {
        let mut totals = Totals::default();
        totals.etcd(&put(100, Some(100), 0));
        assert!(totals.holds());
        // A surplus key in one round does not compensate for a missing one in another.
        totals.etcd(&put(100, Some(103), 0));
        totals.etcd(&put(100, Some(98), 0));
        assert!(!totals.holds());
        let expected = PutTotals {
            acknowledged: 300,
            counted: 301,
            lost: 2,
            failed: 0,
        };
        assert_eq!(totals.puts, expected);
    }

    #[test]
    fn failed_put_fails_comparison() {
        let mut totals = Totals::default();
        totals.etcd(&put(100, None, 1));
        assert!(!totals.holds());
        assert_eq!((totals.puts.lost, totals.puts.failed), (0, 1));
    }

    #[test]
    fn cpu_time_is_per_accepted_request() {
        let mut figures = Record::new(Duration::ZERO).figures();
        figures.counts.accepted = 4000;
        figures.measured = 3000;
        figures.span = Duration::from_secs(2);
        let side = LoadSummary::new(&figures, Some(1.0));
        assert_eq!((side.per_second, side.processor_us), (1500.0, Some(250.0)));
        assert_eq!(LoadSummary::new(&figures, None).processor_us, None);
    }
}
