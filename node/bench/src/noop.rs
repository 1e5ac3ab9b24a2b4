//! `quorun bench noop`: throughput of a cluster that accepts, assigns and completes jobs without
//! executing them.

use std::sync::Arc;

use clap::Args;
use quorun_model::Executor;
use serde_json::json;

use super::cluster::{LocalArgs, LocalCluster};
use super::report::json::round;
use super::report::{Report, Table};
use super::run::{ShapeArgs, measure};
use super::verify::{Depth, verify};
use super::workload::{JobGenerator, SampleProgram, Workload};
use super::{Interrupt, LoadArgs, OutArgs, run_label};

/// Default number of jobs that each node runs at once. It is high, because no job uses a processor.
const SLOTS: u32 = 256;
/// Limit for the stored results of finished jobs, in MiB. The jobs are looked up at the end, so
/// none may be removed before.
const RETENTION_MB: u64 = 64 << 10;

/// Measure the throughput of a cluster that executes nothing.
///
/// Starts a temporary cluster whose executor ends every attempt immediately. Each job must be
/// accepted, assigned and completed. At the end, the list of all jobs is compared with the accepted
/// ones.
#[derive(Args, Debug)]
pub struct NoopArgs {
    #[command(flatten)]
    cluster: LocalArgs,
    /// Closed loop: number of clients, each with one job at a time
    #[arg(long, default_value_t = 256, conflicts_with = "rate", value_name = "N")]
    clients: usize,
    /// Open loop: jobs per second
    #[arg(long, value_name = "R")]
    rate: Option<f64>,
    /// Open loop: maximum number of unfinished jobs; jobs beyond it are skipped and counted
    #[arg(long, default_value_t = 10_000, value_name = "N")]
    max_open: usize,
    /// Minimum size of each source in bytes
    #[arg(long, default_value_t = 0, value_name = "BYTES")]
    source: usize,
    #[command(flatten)]
    load: LoadArgs,
    /// Also look up every job by its id at the end
    #[arg(long)]
    verify: bool,
    #[command(flatten)]
    pub out: OutArgs,
}

/// Runs the benchmark.
pub async fn noop(args: NoopArgs, interrupt: &Interrupt) -> anyhow::Result<Report> {
    let shape = ShapeArgs {
        mix: Workload::only(SampleProgram::Hello),
        clients: args.clients,
        rate: args.rate,
        max_open: args.max_open,
    };
    shape.check()?;
    args.out.check()?;
    let mut cluster = args.cluster;
    cluster.slots.get_or_insert(SLOTS);
    let retention = "--retention-mb";
    if !cluster.node_option.iter().any(|o| o.starts_with(retention)) {
        // With the default limit, the nodes would remove the oldest jobs of a long run before the
        // lookup.
        cluster
            .node_option
            .push(format!("{retention}={RETENTION_MB}"));
    }
    let local = interrupt
        .or(LocalCluster::start(&cluster, Executor::Noop))
        .await??;
    let nodes = args.load.nodes(&local.urls())?;
    let jobs = JobGenerator::new(shape.mix.clone(), args.load.seed, run_label());
    let jobs = Arc::new(jobs.not_executed().padded(args.source));
    let figures = measure(&nodes, &jobs, &shape, &args.load, interrupt).await?;
    let depth = if args.verify {
        Depth::Each
    } else {
        Depth::List
    };
    eprintln!(
        "comparing {} jobs with the cluster's list",
        figures.accepted.len()
    );
    let verified = interrupt
        .or(verify(&nodes, jobs.run(), &figures, depth))
        .await??;
    let memory = local.memory_mib();
    local.end().await;

    let mut report = Report::new("noop", "Jobs through the cluster, without their execution");
    report.note(
        "NOTHING was executed: the nodes have the no-op executor, which accepts every job at once",
    );
    report.set("nodes", u64::from(cluster.nodes));
    report.set(
        "slots of each node",
        u64::from(cluster.slots.unwrap_or(SLOTS)),
    );
    report.set("load", shape.describe());
    report.set("connections", args.load.describe_connections());
    report.set("least source", format!("{} bytes", args.source));
    report.load(figures, Some(verified));
    add_memory(&mut report, &memory);
    Ok(report)
}

/// Adds a table with the memory of each node to the report: its id, and its current and its highest
/// memory in MiB.
pub fn add_memory(report: &mut Report, memory: &[(u16, f64, f64)]) {
    report.more_tables.push(Table {
        title: "Memory of the nodes, MiB".to_owned(),
        columns: ["", "at the end", "at most"].map(str::to_owned).to_vec(),
        rows: memory
            .iter()
            .map(|(id, now, most)| {
                vec![
                    format!("node {id}"),
                    format!("{now:.0}"),
                    format!("{most:.0}"),
                ]
            })
            .collect(),
        note: "resident, with what jobs are kept".to_owned(),
    });
    let nodes: Vec<_> = memory
        .iter()
        .map(|(id, now, most)| json!({ "node": id, "now": round(*now), "most": round(*most) }))
        .collect();
    report.extra.insert("memory_mib".to_owned(), nodes.into());
}
