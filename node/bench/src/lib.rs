//! `quorun bench`: a load generator that checks every answer and measures the cluster.
//!
//! - [`workload`] generates the jobs and their expected results.
//! - [`submission`] submits one job and follows it to its end.
//! - [`load_generator`] runs many submissions, as a closed or an open loop.
//! - [`record`] collects the measurements.
//! - [`verify`] looks up every accepted job after the load.
//! - [`report`] formats the results.

mod accept;
mod baseline;
mod batch;
mod busy;
mod client;
mod cluster;
mod connections;
mod cpu_usage;
mod etcd;
mod etcd_comparison;
mod failover;
mod figures;
mod histogram;
mod job;
mod languages;
mod load_generator;
mod noop;
mod practice;
mod progress;
mod record;
mod reference;
mod report;
mod run;
mod solution;
mod submission;
mod verify;
mod watch;
mod workload;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clap::{Args, Subcommand};
use futures::future::LocalBoxFuture;
use tokio_util::sync::CancellationToken;

use client::Nodes;
use report::Report;
use workload::Workload;

/// Default of `--mix`.
const DEFAULT_WORKLOAD: &str = "hello=60,lines=10,cpu=10,memory=5,random=10,endless=2,compile=3";

/// Load a cluster, check every answer, and measure.
///
/// Without a subcommand, it sends a mix of programs to the nodes in turn. Each job has an
/// Idempotency-Key, and is sent again to the next node if a connection is lost. Latency is measured
/// from the time at which a job was due until its result has been checked.
///
/// Closed loop (--clients): each client sends its next job when the previous one has ended. Open
/// loop (--rate): jobs are due at a fixed rate, independent of the cluster's speed.
///
/// The exit code is 1 if an answer was wrong or missing, or if an accepted job is lost, duplicated
/// or changed.
///
/// Examples:
///   quorun bench --clients 8 --duration 60s --html report.html
///   quorun bench --url http://a:8080 --url http://b:8080 --rate 40 --duration 10m --verify
///   quorun bench --mix hello=1 --clients 4 --jobs 1000
///   quorun bench --local process --duration 30s
#[derive(Args, Debug)]
#[command(verbatim_doc_comment, args_conflicts_with_subcommands = true)]
pub struct BenchArgs {
    #[command(subcommand)]
    mode: Option<Mode>,
    #[command(flatten)]
    run: run::RunArgs,
}

/// Benchmarks; the arguments of each one describe it.
#[derive(Debug, Subcommand)]
enum Mode {
    Accept(Box<accept::AcceptArgs>),
    Noop(Box<noop::NoopArgs>),
    Failover(Box<failover::FailoverArgs>),
    Baseline(Box<baseline::BaselineArgs>),
    Languages(languages::LanguagesArgs),
    Busy(busy::BusyArgs),
    Practice(practice::PracticeArgs),
}

/// Nodes under load.
#[derive(Args, Clone, Debug)]
pub struct TargetArgs {
    /// URL of a node; repeat it to use several nodes in turn
    #[arg(
        long,
        env = "QUORUN_URL",
        default_value = "http://127.0.0.1:8080",
        value_delimiter = ',',
        value_name = "URL"
    )]
    url: Vec<String>,
}

/// Amount of load.
#[derive(Args, Clone, Debug)]
pub struct LoadArgs {
    /// Duration of the load after the warm-up [default: 30s, unlimited with --jobs]
    #[arg(long, value_parser = humantime::parse_duration, value_name = "TIME")]
    duration: Option<Duration>,
    /// Maximum number of jobs, including the warm-up
    #[arg(long, value_name = "N")]
    jobs: Option<u64>,
    /// Warm-up time. Results are verified but excluded from the statistics
    #[arg(long, default_value = "2s", value_parser = humantime::parse_duration, value_name = "TIME")]
    warmup: Duration,
    /// Random seed. The same seed generates the same jobs
    #[arg(long, default_value_t = 1, value_name = "N")]
    seed: u64,
    /// Timeout for the result of a job, including retries
    #[arg(long = "patience", default_value = "120s", value_parser = humantime::parse_duration, value_name = "TIME")]
    timeout: Duration,
    /// Share this many HTTP/2 connections to each node [default: an HTTP/1.1 connection for each
    /// concurrent request]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1000), value_name = "N")]
    connections: Option<u16>,
}

impl LoadArgs {
    /// Returns a client for the nodes at these URLs, with the connections that `--connections` asks
    /// for.
    fn nodes(&self, urls: &[String]) -> anyhow::Result<Arc<Nodes>> {
        Nodes::sharing(urls, self.connections.map(usize::from))
            .map(Arc::new)
            .map_err(|error| quorun_client::error::usage(&error))
    }

    /// Describes the connections for the report.
    fn describe_connections(&self) -> String {
        match self.connections {
            Some(count) => format!("HTTP/2, {count} to each node"),
            None => "HTTP/1.1, one for each request under way".to_owned(),
        }
    }

    /// Returns the time for which jobs are sent, warm-up included, or `None` if only `--jobs` ends
    /// the load.
    fn time(&self, default: Duration) -> Option<Duration> {
        let measured = match (self.duration, self.jobs) {
            (Some(duration), _) => duration,
            (None, Some(_)) => return None,
            (None, None) => default,
        };
        Some(self.warmup + measured)
    }
}

/// Report files.
#[derive(Args, Clone, Debug)]
pub struct OutArgs {
    /// Write all figures to this file, as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Write a self-contained HTML report with graphs to this file
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

impl OutArgs {
    /// Opens the report files, so that a wrong path is reported before the benchmark runs.
    fn check(&self) -> anyhow::Result<()> {
        for path in [&self.json, &self.html].into_iter().flatten() {
            check_writable(path)?;
        }
        Ok(())
    }

    fn write(&self, report: &Report) -> anyhow::Result<()> {
        print!("{}", report::text::text(report));
        if let Some(path) = &self.json {
            let text = format!("{:#}\n", report::json::json(report));
            std::fs::write(path, text).with_context(|| format!("write {}", path.display()))?;
            eprintln!("figures: {}", path.display());
        }
        if let Some(path) = &self.html {
            let text = report::html::html(report);
            std::fs::write(path, text).with_context(|| format!("write {}", path.display()))?;
            eprintln!("page: {}", path.display());
        }
        Ok(())
    }
}

/// Returns a usage error if a report cannot be written to this path.
fn check_writable(path: &Path) -> anyhow::Result<()> {
    let file = std::fs::OpenOptions::new()
        .create(true)
        .append(true)
        .open(path);
    file.with_context(|| format!("write {}", path.display()))
        .map_err(|error| quorun_client::error::usage(&error))?;
    Ok(())
}

/// Handler of SIGINT and SIGTERM. The first signal stops the load but lets open jobs finish. The
/// second one ends the benchmark immediately.
#[derive(Clone, Debug, Default)]
pub struct Interrupt {
    /// Cancelled at the first signal: no new jobs are sent.
    stop: CancellationToken,
    /// Cancelled at the second signal: the benchmark ends immediately.
    abort: CancellationToken,
}

impl Interrupt {
    fn listen() -> anyhow::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        let interrupt = Self::default();
        let mut int = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
        let mut term = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
        let tokens = interrupt.clone();
        tokio::spawn(async move {
            for token in [tokens.stop, tokens.abort] {
                tokio::select! {
                    _ = int.recv() => {}
                    _ = term.recv() => {}
                }
                if !token.is_cancelled() {
                    eprintln!("finishing the current jobs; interrupt again to exit immediately");
                }
                token.cancel();
            }
        });
        Ok(interrupt)
    }

    /// Runs `work` to its end. Returns an error if the second signal arrives before that.
    async fn or<T>(&self, work: impl Future<Output = T>) -> anyhow::Result<T> {
        tokio::select! {
            done = work => Ok(done),
            () = self.abort.cancelled() => anyhow::bail!("interrupted"),
        }
    }
}

/// Returns a label for the jobs of this run that no other run uses.
fn run_label() -> String {
    let id = uuid::Uuid::now_v7().simple().to_string();
    format!("bench-{id}")
}

/// Runs a benchmark and writes its report.
pub fn bench(args: BenchArgs) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        let interrupt = Interrupt::listen()?;
        let (out, report) = match args.mode {
            None => (
                args.run.out.clone(),
                Box::pin(run::run(args.run, &interrupt)).await?,
            ),
            Some(Mode::Accept(args)) => {
                let shape = args.shape()?;
                let report = if args.compares() {
                    Box::pin(etcd_comparison::run_rounds(&args, &shape, &interrupt)).await?
                } else {
                    Box::pin(accept::accept(&args, &shape, &interrupt)).await?
                };
                (args.out.clone(), report)
            }
            Some(Mode::Noop(args)) => (
                args.out.clone(),
                Box::pin(noop::noop(*args, &interrupt)).await?,
            ),
            Some(Mode::Failover(args)) => (
                args.out.clone(),
                Box::pin(failover::failover(*args, &interrupt)).await?,
            ),
            Some(Mode::Languages(args)) => {
                let compared = interrupt
                    .stop
                    .run_until_cancelled(Box::pin(languages::languages(&args)));
                return compared
                    .await
                    .context("interrupted")?
                    .map(|()| ExitCode::SUCCESS);
            }
            Some(Mode::Busy(args)) => {
                interrupt
                    .or(Box::pin(busy::busy(&args, &interrupt.stop)))
                    .await??;
                return Ok(ExitCode::SUCCESS);
            }
            Some(Mode::Practice(args)) => {
                interrupt
                    .or(Box::pin(practice::practice(&args, &interrupt.stop)))
                    .await??;
                return Ok(ExitCode::SUCCESS);
            }
            Some(Mode::Baseline(args)) => (
                args.out.clone(),
                Box::pin(baseline::baseline(*args, &interrupt)).await?,
            ),
        };
        out.write(&report)?;
        Ok(if report.passed() {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        })
    })
}

/// Parses the value of `--mix`.
fn parse_workload(text: &str) -> Result<Workload, String> {
    text.parse()
}
