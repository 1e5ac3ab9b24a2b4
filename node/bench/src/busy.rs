//! `quorun bench busy`: compares the throughput of the cluster, a plain judge and isolate while
//! every core is busy.

mod cluster;
mod rows;
mod table;

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context, ensure};
use clap::Args;
use clap::builder::PossibleValuesParser;
use quorun_cli::out;
use tokio_util::sync::CancellationToken;

use self::cluster::ClusterJudge;
use self::rows::{ROWS, Row};
use self::table::{MeasuredRow, Table};
use super::baseline::image_of;
use super::batch::judge::ReferenceJudge;
use super::batch::timing::{measure, settle};
use super::client::Nodes;
use super::{TargetArgs, check_writable};

/// Compare the throughput of a cluster with a plain judge and isolate, with all cores busy.
///
/// Each system in turn judges a batch of unique submissions, with one client or worker per core.
/// The problem "tiny" has 50 cases of 5 lines; "contest" has 16 cases of up to 100,000 lines. The
/// plain judge has no sandbox, queue or storage, and uses the cluster's image. Every result is
/// verified. The problems are stored under unique names, and removed at the end.
///
/// The table shows submissions per minute and core, and the cluster's wall time and CPU time divided
/// by those of each reference. CPU time is that of the whole host, and includes work that
/// continues after the last result. Run the cluster on this host, and nothing else.
#[derive(Args, Debug)]
pub struct BusyArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Number of rounds. The table shows their geometric means
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..), value_name = "N")]
    rounds: u16,
    /// Rows to measure (comma-separated) [default: all]
    #[arg(long, value_delimiter = ',', value_name = "NAME", value_parser = PossibleValuesParser::new(ROWS.iter().map(|row| row.name)))]
    only: Vec<String>,
    /// Also compare with this isolate 1.x executable. It needs cgroup v1, and its container gets
    /// CAP_SYS_ADMIN
    #[arg(long, value_name = "FILE")]
    isolate: Option<PathBuf>,
    /// Write all figures to this file, as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

/// Runs the benchmark, and prints its table as Markdown. `stop` ends it after the current round.
pub async fn busy(args: &BusyArgs, stop: &CancellationToken) -> anyhow::Result<()> {
    if let Some(path) = &args.json {
        check_writable(path)?;
    }
    let nodes =
        Nodes::new(&args.target.url).map_err(|error| quorun_client::error::usage(&error))?;
    let cores = std::thread::available_parallelism()
        .context("count the cores")?
        .get();
    let image = image_of(&nodes).await?;
    let mut references = vec![ReferenceJudge::start(&image, None, cores)?];
    if let Some(isolate) = &args.isolate {
        references.push(ReferenceJudge::start(&image, Some(isolate), cores)?);
    }
    let mut comparison = Comparison {
        cluster: ClusterJudge::new(nodes),
        references,
        cores,
        stop,
    };

    let table = comparison.run(args).await;
    comparison.cluster.remove_stored().await;
    let table = table?;

    out::write(table.markdown().as_bytes())?;
    if let Some(path) = &args.json {
        let text = format!("{:#}\n", table.json());
        std::fs::write(path, text).with_context(|| format!("write {}", path.display()))?;
    }
    Ok(())
}

/// The systems that take turns.
struct Comparison<'a> {
    cluster: ClusterJudge,
    references: Vec<ReferenceJudge>,
    cores: usize,
    stop: &'a CancellationToken,
}

impl Comparison<'_> {
    async fn run(&mut self, args: &BusyArgs) -> anyhow::Result<Table> {
        let is_wanted =
            |row: &&Row| args.only.is_empty() || args.only.iter().any(|name| name == row.name);
        let rows: Vec<&Row> = ROWS.iter().filter(is_wanted).collect();
        let problems: BTreeSet<_> = rows.iter().map(|row| row.problem).collect();
        for problem in problems {
            let cases = problem.generate();
            for reference in &mut self.references {
                reference.store(problem.name(), &cases).await?;
            }
            self.cluster.store(problem, cases).await?;
        }

        let mut table = Table {
            cores: self.cores,
            references: self.references.len(),
            rows: Vec::new(),
        };
        for row in rows {
            ensure!(!self.stop.is_cancelled(), "interrupted");
            out::write_to_stderr(format!("measuring {}\n", row.name).as_bytes())?;
            table.rows.push(self.measure_row(row, args.rounds).await?);
        }
        Ok(table)
    }

    async fn measure_row(&mut self, row: &Row, rounds: u16) -> anyhow::Result<MeasuredRow> {
        let problem = row.problem.name();
        let cases = row.problem.case_lines().len();
        for reference in &mut self.references {
            reference.warm_up(problem, &row.solution).await?;
        }
        self.cluster.warm_up(row).await?;
        settle().await?;

        let count = row.per_core * self.cores;
        let mut measured = MeasuredRow {
            name: row.name,
            per_core: row.per_core,
            rounds: Vec::new(),
        };
        for _ in 0..rounds {
            ensure!(!self.stop.is_cancelled(), "interrupted");
            let mut round = vec![measure(self.cluster.judge(row, count, self.cores)).await?];
            for reference in &mut self.references {
                round.push(measure(reference.judge(problem, &row.solution, count, cases)).await?);
            }
            measured.rounds.push(round);
        }
        Ok(measured)
    }
}
