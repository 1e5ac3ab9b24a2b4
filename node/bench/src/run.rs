//! `quorun bench` without a subcommand: a mix of programs, in a closed or an open loop.

use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use quorun_cli::local::executor_parser;
use quorun_model::Executor;

use super::client::Nodes;
use super::cluster::{LocalArgs, LocalCluster};
use super::figures::Figures;
use super::load_generator::{self, JobSender, Schedule, SendJob, StopCondition};
use super::progress::{self, Goal};
use super::record::Record;
use super::report::Report;
use super::verify::{Depth, verify};
use super::workload::{JobGenerator, Workload};
use super::{
    DEFAULT_WORKLOAD, Interrupt, LoadArgs, OutArgs, TargetArgs, parse_workload, run_label, watch,
};

/// Default time for which jobs are sent.
const DURATION: Duration = Duration::from_secs(30);
/// Maximum of `--clients` and `--max-open`.
const MOST: usize = 100_000;

/// Arguments of `quorun bench` without a subcommand.
#[derive(Args, Debug)]
pub struct RunArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Start a temporary cluster on this host instead, with this executor
    #[arg(long, value_parser = executor_parser(), value_name = "EXECUTOR")]
    local: Option<Executor>,
    #[command(flatten)]
    cluster: LocalArgs,
    #[command(flatten)]
    shape: ShapeArgs,
    #[command(flatten)]
    load: LoadArgs,
    /// Look up every accepted job at the end, to find lost, duplicated and changed ones
    #[arg(long)]
    verify: bool,
    #[command(flatten)]
    pub out: OutArgs,
}

/// Programs and arrival pattern of the jobs.
#[derive(Args, Clone, Debug)]
pub struct ShapeArgs {
    /// Programs and their weights: hello, lines, cpu, memory, random, modules, numpy, endless
    /// (expects time_limit), compile (expects compile_error)
    #[arg(long, default_value = DEFAULT_WORKLOAD, value_parser = parse_workload, value_name = "MIX")]
    pub mix: Workload,
    /// Closed loop: number of clients, each with one job at a time
    #[arg(long, default_value_t = 4, conflicts_with = "rate", value_name = "N")]
    pub clients: usize,
    /// Open loop: jobs per second
    #[arg(long, value_name = "R")]
    pub rate: Option<f64>,
    /// Open loop: maximum number of unfinished jobs; jobs beyond it are skipped and counted
    #[arg(long, default_value_t = 1000, value_name = "N")]
    pub max_open: usize,
}

impl ShapeArgs {
    /// Checks the ranges of the numbers.
    pub fn check(&self) -> anyhow::Result<()> {
        let check = || {
            ensure!(
                (1..=MOST).contains(&self.clients),
                "--clients {} is out of range; 1 to {MOST}",
                self.clients
            );
            ensure!(
                (1..=MOST).contains(&self.max_open),
                "--max-open {} is out of range; 1 to {MOST}",
                self.max_open
            );
            if let Some(rate) = self.rate {
                ensure!(
                    rate.is_finite() && (0.001..=1e6).contains(&rate),
                    "--rate {rate} is out of range; 0.001 to 1000000 jobs a second"
                );
            }
            Ok(())
        };
        check().map_err(|error| quorun_client::error::usage(&error))
    }

    /// Describes the arrival pattern for the report.
    pub fn describe(&self) -> String {
        match self.rate {
            Some(rate) => format!(
                "open loop, {rate} jobs a second, at most {} open",
                self.max_open
            ),
            None => format!("closed loop, {} clients", self.clients),
        }
    }

    /// Sends jobs until `end`.
    pub async fn load(&self, sender: Arc<impl SendJob>, end: &StopCondition, record: &Record) {
        match self.rate {
            Some(rate) => {
                let schedule = Schedule::new(record.begin(), rate);
                load_generator::open_loop(sender, schedule, self.max_open, end, record).await;
            }
            None => load_generator::closed_loop(sender, self.clients, end, record).await,
        }
    }
}

/// Returns the end of a load whose record has just begun.
pub fn stop_condition(
    load: &LoadArgs,
    default: Duration,
    record: &Record,
    interrupt: &Interrupt,
) -> StopCondition {
    StopCondition {
        at: load.time(default).map(|time| record.begin() + time),
        jobs: load.jobs,
        stop: interrupt.stop.clone(),
    }
}

/// Shows the progress and watches the cluster until `work` is done.
pub async fn with_progress<T>(
    nodes: &Arc<Nodes>,
    record: &Record,
    end: &StopCondition,
    work: impl Future<Output = T>,
) -> T {
    let goal = Goal {
        at: end.at,
        jobs: end.jobs,
    };
    tokio::select! {
        done = work => done,
        never = progress::show(record.clone(), goal) => match never {},
        never = watch::watch(Arc::clone(nodes), record.clone()) => match never {},
    }
}

/// Runs a load of mixed programs and returns its measurements.
pub async fn measure(
    nodes: &Arc<Nodes>,
    jobs: &Arc<JobGenerator>,
    shape: &ShapeArgs,
    load: &LoadArgs,
    interrupt: &Interrupt,
) -> anyhow::Result<Figures> {
    let record = Record::new(load.warmup);
    let end = stop_condition(load, DURATION, &record, interrupt);
    let sender = Arc::new(JobSender {
        nodes: Arc::clone(nodes),
        jobs: Arc::clone(jobs),
        end: true,
        timeout: load.timeout,
    });
    let work = shape.load(sender, &end, &record);
    interrupt
        .or(with_progress(nodes, &record, &end, work))
        .await?;
    Ok(record.figures())
}

/// Runs the load and returns its report.
pub async fn run(args: RunArgs, interrupt: &Interrupt) -> anyhow::Result<Report> {
    args.shape.check()?;
    args.out.check()?;
    let local = match args.local {
        Some(executor) => Some(LocalCluster::start(&args.cluster, executor).await?),
        None => None,
    };
    let urls = local.as_ref().map_or(args.target.url, LocalCluster::urls);
    let nodes = args.load.nodes(&urls)?;
    let mut jobs = JobGenerator::new(args.shape.mix.clone(), args.load.seed, run_label());
    if args.local == Some(Executor::Noop) {
        jobs = jobs.not_executed();
    }
    let jobs = Arc::new(jobs);
    // Report a wrong URL once, not for every job.
    let _: serde_json::Value = nodes.get("/v1/cluster").await?;
    let figures = measure(&nodes, &jobs, &args.shape, &args.load, interrupt).await?;
    let verified = match args.verify {
        true => {
            eprintln!("looking {} jobs up", figures.accepted.len());
            let verified = verify(&nodes, jobs.run(), &figures, Depth::Each);
            Some(interrupt.or(verified).await??)
        }
        false => None,
    };
    if let Some(local) = local {
        local.end().await;
    }
    let mut report = Report::new("run", "Load");
    report.set("nodes", urls.join(", "));
    report.set("load", args.shape.describe());
    report.set("connections", args.load.describe_connections());
    report.set("mix", args.shape.mix.to_string());
    report.set("seed", args.load.seed);
    report.set("label of the jobs", jobs.run());
    if args.local == Some(Executor::Noop) {
        report.note("nothing was executed: the nodes have the no-op executor");
    }
    report.load(figures, verified);
    Ok(report)
}
