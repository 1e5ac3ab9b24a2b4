//! `quorun bench accept`: rate at which submissions are accepted while nothing is executed.
//! [`etcd_comparison`](super::etcd_comparison) runs it in rounds, in turn with etcd.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use clap::Args;
use futures::stream::{self, StreamExt};
use http::{Method, StatusCode};
use quorun_api::cluster::{Cluster, Drain, Drained};
use quorun_api::job::Job;
use quorun_api::words::JobState;
use quorun_model::Executor;
use serde_json::json;

use super::client::Nodes;
use super::cluster::{LocalArgs, LocalCluster};
use super::cpu_usage::process_cpu_seconds;
use super::etcd::puts::CONNECTIONS;
use super::figures::Figures;
use super::load_generator::JobSender;
use super::record::Record;
use super::report::Report;
use super::run::{ShapeArgs, stop_condition, with_progress};
use super::verify::{Depth, Verified, list_jobs, verify};
use super::workload::{JobGenerator, SampleProgram, Workload};
use super::{Interrupt, LoadArgs, OutArgs, TargetArgs, run_label};

/// Default time for which submissions are sent. A fast cluster needs about this time to fill its
/// queue of 100,000 jobs, the default limit.
pub const DURATION: Duration = Duration::from_secs(5);
/// Number of concurrent cancellations.
const AT_ONCE: usize = 256;
/// Timeout of a request that cancels a job.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Queue limit of a temporary cluster, in jobs.
const QUEUE: u64 = 10_000_000;
/// Default number of rounds with `--etcd`.
const ROUNDS: u32 = 5;

/// Measure how fast submissions are accepted while nothing is executed.
///
/// All nodes are drained, so that accepted jobs stay queued. At the end, also after Ctrl-C, every
/// job is looked up and cancelled, and the nodes get jobs again. Do not use it on a cluster that
/// has other users: their jobs would wait.
///
/// With --etcd, each round also measures puts to an etcd cluster: the same number of nodes and
/// clients, values of the same size, for the same time. The report has minimum, median and maximum
/// of the rounds, and of the ratios within each.
#[derive(Args, Debug)]
pub struct AcceptArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Start a temporary cluster on this host instead
    #[arg(long)]
    local: bool,
    #[command(flatten)]
    pub cluster: LocalArgs,
    /// Closed loop: number of clients, each with one submission at a time
    #[arg(long, default_value_t = 256, conflicts_with = "rate", value_name = "N")]
    clients: usize,
    /// Open loop: submissions per second
    #[arg(long, value_name = "R")]
    rate: Option<f64>,
    /// Open loop: maximum number of unanswered submissions; submissions beyond it are skipped and
    /// counted
    #[arg(long, default_value_t = 10_000, value_name = "N")]
    max_open: usize,
    /// Size of each source in bytes
    #[arg(long, default_value_t = 1024, value_name = "BYTES")]
    pub source: usize,
    #[command(flatten)]
    pub load: LoadArgs,
    /// Run even if the cluster has queued or running jobs
    #[arg(long)]
    force: bool,
    /// Compare with this etcd executable, version 3.4 or newer; needs --local
    #[arg(long, value_name = "PROGRAM")]
    pub etcd: Option<PathBuf>,
    /// Number of connections to each etcd node, shared by all clients
    #[arg(long, requires = "etcd", default_value_t = CONNECTIONS, value_name = "N")]
    pub etcd_connections: usize,
    /// Number of rounds, each with a new cluster; more than one needs --local [default: 1, with
    /// --etcd 5]
    #[arg(long, value_name = "N")]
    rounds: Option<u32>,
    #[command(flatten)]
    pub out: OutArgs,
}

impl AcceptArgs {
    /// Number of rounds.
    pub fn rounds(&self) -> u32 {
        self.rounds
            .unwrap_or(if self.etcd.is_some() { ROUNDS } else { 1 })
    }

    /// Returns whether a report compares several loads: rounds, or etcd.
    pub fn compares(&self) -> bool {
        self.etcd.is_some() || self.rounds() > 1
    }

    /// Checks the arguments and returns the arrival pattern of the load.
    pub fn shape(&self) -> anyhow::Result<ShapeArgs> {
        let shape = ShapeArgs {
            mix: Workload::only(SampleProgram::Hello),
            clients: self.clients,
            rate: self.rate,
            max_open: self.max_open,
        };
        shape.check()?;
        self.check()?;
        self.out.check()?;
        Ok(shape)
    }

    fn check(&self) -> anyhow::Result<()> {
        let check = || {
            if let Some(etcd) = &self.etcd {
                ensure!(
                    self.local,
                    "--etcd {} needs --local: both are started on this host, in turn",
                    etcd.display()
                );
                ensure!(
                    self.rate.is_none(),
                    "--rate says how fast submissions come; --etcd is for --clients, which go as fast as they are answered"
                );
            }
            ensure!(
                (1..=1000).contains(&self.etcd_connections),
                "--etcd-connections {} is out of range; 1 to 1000",
                self.etcd_connections
            );
            let rounds = self.rounds();
            ensure!(
                (1..=10_000).contains(&rounds),
                "--rounds {rounds} is out of range; 1 to 10000"
            );
            ensure!(
                rounds == 1 || self.local,
                "--rounds {rounds} needs --local: each round has a new cluster"
            );
            Ok(())
        };
        check().map_err(|error| quorun_client::error::usage(&error))
    }
}

/// Result of one load of submissions.
#[derive(Debug)]
pub struct AcceptResult {
    /// URLs of the nodes.
    pub urls: Vec<String>,
    /// Measurements of the load.
    pub figures: Figures,
    /// Result of the verification.
    pub verified: Verified,
    /// Number of jobs that were no longer queued at the end.
    pub executed: u64,
    /// Number of jobs that could not be cancelled.
    pub left: u64,
    /// CPU time of the nodes during the load in seconds, or `None` if they are not processes of
    /// this benchmark.
    pub processor: Option<f64>,
}

/// Measures one load.
pub async fn accept(
    args: &AcceptArgs,
    shape: &ShapeArgs,
    interrupt: &Interrupt,
) -> anyhow::Result<Report> {
    let measured = run_once(args, shape, interrupt).await?;
    Ok(build_report(args, shape, measured))
}

/// Runs one load, on a new temporary cluster with `--local`, otherwise on the cluster at `--url`.
pub async fn run_once(
    args: &AcceptArgs,
    shape: &ShapeArgs,
    interrupt: &Interrupt,
) -> anyhow::Result<AcceptResult> {
    let local = match args.local {
        true => {
            let mut cluster = args.cluster.clone();
            cluster.node_option.push(format!("--max-queue={QUEUE}"));
            let start = LocalCluster::start(&cluster, Executor::Noop);
            Some(interrupt.or(start).await??)
        }
        false => None,
    };
    let urls = local
        .as_ref()
        .map_or(args.target.url.clone(), LocalCluster::urls);
    let nodes = args.load.nodes(&urls)?;
    let before: Cluster = nodes.get("/v1/cluster").await?;
    ensure!(
        args.force || before.queue.jobs + before.running == 0,
        "{} jobs wait and {} run on this cluster; they would be held up. Wait, or give --force",
        before.queue.jobs,
        before.running
    );
    let drained = drain(&nodes, &before).await;
    let measured = match &drained {
        Ok(_) => {
            let pids = local.as_ref().map(LocalCluster::pids).unwrap_or_default();
            run_load(args, shape, &nodes, &pids, interrupt).await
        }
        Err(error) => Err(anyhow::anyhow!("{error:#}")),
    };
    // Always undo the draining, even after an error or the second Ctrl-C. Otherwise these nodes
    // would get no more jobs.
    let restored = restore(&nodes, &before).await;
    if let Some(local) = local {
        local.end().await;
    }
    let measured = measured?;
    restored?;
    Ok(AcceptResult { urls, ..measured })
}

fn build_report(args: &AcceptArgs, shape: &ShapeArgs, measured: AcceptResult) -> Report {
    let AcceptResult { executed, left, .. } = measured;
    let mut report = Report::new("accept", "Submissions accepted, nothing executed");
    report.set("nodes", measured.urls.join(", "));
    report.set("load", shape.describe());
    report.set("connections", args.load.describe_connections());
    report.set("source", format!("{} bytes", args.source));
    let refused = measured.figures.counts.refused;
    report.load(measured.figures, Some(measured.verified));
    add_queue_checks(&mut report, executed, left, refused);
    report
}

/// Adds to the report whether all jobs stayed queued and were then cancelled.
pub fn add_queue_checks(report: &mut Report, executed: u64, left: u64, refused: u64) {
    report.headline(
        "executed meanwhile",
        executed.to_string(),
        Some(executed == 0),
    );
    report.headline("not cancelled", left.to_string(), Some(left == 0));
    if refused > 0 {
        report.note("the queue was full, and the load was ended there; give fewer --jobs, or the nodes a larger --max-queue");
    }
    report.extra.insert("executed".to_owned(), executed.into());
    report.extra.insert("not_cancelled".to_owned(), left.into());
}

/// Drains all nodes. The leader is the last one, so that no other node is left to take over the
/// leadership.
async fn drain(nodes: &Nodes, before: &Cluster) -> anyhow::Result<()> {
    let ids: Vec<_> = before
        .nodes
        .iter()
        .map(|node| node.id.to_string())
        .collect();
    eprintln!(
        "draining nodes {}; should this program be killed: quorun cluster drain ID --undo --url {}",
        ids.join(", "),
        nodes.url(0)
    );
    let leader = before.leader.context("the cluster has no leader")?;
    let others = before.nodes.iter().filter(|node| node.id != leader);
    for id in others.map(|node| node.id).chain([leader]) {
        set_draining(nodes, id, true).await?;
    }
    Ok(())
}

/// Assigns jobs again to the nodes that were not drained before.
async fn restore(nodes: &Nodes, before: &Cluster) -> anyhow::Result<()> {
    let mut result = Ok(());
    for node in before.nodes.iter().filter(|node| !node.draining) {
        let done = set_draining(nodes, node.id, false).await;
        if let Err(error) = &done {
            eprintln!("node {} is still without work: {error:#}", node.id);
        }
        result = result.and(done);
    }
    result
}

async fn set_draining(nodes: &Nodes, id: u64, draining: bool) -> anyhow::Result<()> {
    let path = format!("/v1/cluster/nodes/{id}/drain");
    let body = json!(Drain { draining }).to_string();
    let _: Drained = nodes.ask(Method::POST, &path, body.into()).await?;
    Ok(())
}

async fn run_load(
    args: &AcceptArgs,
    shape: &ShapeArgs,
    nodes: &Arc<Nodes>,
    pids: &[u32],
    interrupt: &Interrupt,
) -> anyhow::Result<AcceptResult> {
    let jobs = JobGenerator::new(shape.mix.clone(), args.load.seed, run_label());
    let jobs = Arc::new(jobs.padded(args.source));
    let record = Record::new(args.load.warmup);
    let mut until = stop_condition(&args.load, DURATION, &record, interrupt);
    let sender = Arc::new(JobSender {
        nodes: Arc::clone(nodes),
        jobs: Arc::clone(&jobs),
        end: false,
        timeout: args.load.timeout,
    });
    // Stop when the queue is full, because rejected submissions would distort the rate.
    let full = until.stop.child_token();
    until.stop = full.clone();
    let work = shape.load(sender, &until, &record);
    let work = async {
        tokio::select! {
            () = work => {}
            () = full_queue(&record, &full) => {}
        }
    };
    let before = process_cpu_seconds(pids);
    let load = interrupt
        .or(with_progress(nodes, &record, &until, work))
        .await;
    let processor = process_cpu_seconds(pids).filter(|_| !pids.is_empty());
    let figures = record.figures();
    let looked = match load {
        Ok(()) => {
            interrupt
                .or(verify_queued(nodes, jobs.run(), &figures))
                .await
        }
        Err(error) => Err(error),
    };
    // Also cancels jobs whose acceptance was not reported to this process.
    let left = cancel_queued(nodes, jobs.run()).await;
    let (verified, executed) = looked??;
    Ok(AcceptResult {
        urls: Vec::new(),
        figures,
        verified,
        executed,
        left: left?,
        processor: processor.zip(before).map(|(after, before)| after - before),
    })
}

/// Ends the load when a submission has been rejected. Never returns.
async fn full_queue(record: &Record, full: &tokio_util::sync::CancellationToken) {
    loop {
        tokio::time::sleep(Duration::from_millis(50)).await;
        if record.refused() > 0 {
            full.cancel();
            return std::future::pending().await;
        }
    }
}

/// Compares the accepted jobs with the cluster's list. Returns the result, and the number of jobs
/// that are no longer queued.
async fn verify_queued(
    nodes: &Arc<Nodes>,
    run: &str,
    figures: &Figures,
) -> anyhow::Result<(Verified, u64)> {
    eprintln!("looking {} jobs up", figures.accepted.len());
    let verified = verify(nodes, run, figures, Depth::List).await?;
    let found = list_jobs(nodes, run).await?;
    let waiting = found
        .values()
        .flatten()
        .filter(|job| is_queued(job))
        .count() as u64;
    Ok((
        verified.clone(),
        verified.listed - waiting.min(verified.listed),
    ))
}

fn is_queued(job: &Job) -> bool {
    job.state == JobState::Queued
}

/// Cancels all queued jobs of the load. Returns the number of jobs that could not be cancelled.
async fn cancel_queued(nodes: &Arc<Nodes>, run: &str) -> anyhow::Result<u64> {
    let found = list_jobs(nodes, run).await?;
    let ids: Vec<_> = found
        .into_values()
        .flatten()
        .filter(is_queued)
        .map(|job| job.id)
        .collect();
    eprintln!("cancelling {} jobs", ids.len());
    let left = AtomicU64::new(0);
    let counted = &left;
    stream::iter(ids.into_iter().enumerate())
        .for_each_concurrent(AT_ONCE, |(place, id)| async move {
            if !cancel_job(nodes, place, id).await {
                counted.fetch_add(1, Ordering::Relaxed);
            }
        })
        .await;
    Ok(left.into_inner())
}

async fn cancel_job(nodes: &Nodes, first: usize, id: uuid::Uuid) -> bool {
    let path = format!("/v1/jobs/{id}");
    for turn in first..first + 3 * nodes.len() {
        let sent = nodes.send(
            turn,
            Method::DELETE,
            &path,
            None,
            Bytes::new(),
            REQUEST_TIMEOUT,
        );
        if let Ok(answer) = sent.await
            // Status 409 means that the job has already finished.
            && (answer.status.is_success() || answer.status == StatusCode::CONFLICT)
        {
            return true;
        }
    }
    false
}
