//! `quorun bench practice`: measures what a clean state for each of many small cases costs.

mod programs;
mod table;

use std::path::PathBuf;

use anyhow::{Context, ensure};
use clap::Args;
use clap::builder::PossibleValuesParser;
use futures::future::try_join_all;
use quorun_cli::out;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use self::programs::{PROGRAMS, Program};
use self::table::Row;
use crate::TargetArgs;
use crate::baseline::image_of;
use crate::batch::judge::ReferenceJudge;
use crate::batch::timing::{Cost, measure, settle};
use crate::batch::{self, Case};
use crate::client::Nodes;

const CASES: usize = 100;
const VISIBLE_CASES: usize = 3;

/// Name under which the reference stores the cases.
const PROBLEM: &str = "practice";

/// Compare the ways to judge a function with 100 small test cases.
///
/// In turns, the cluster judges a unique submission with reuse_runtime, with share_process, and with
/// a process for each case. Then a reference on this host starts a process for each case, in the
/// cluster's image. The function counts its calls, so each result proves that its state was clean,
/// or shared.
///
/// A ratio is the time with reuse_runtime, divided by the time before the ratio. CPU time is that of
/// the whole host. Run the cluster on this host, and nothing else.
#[derive(Args, Debug)]
pub struct PracticeArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Number of rounds. The table shows their geometric means
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..), value_name = "N")]
    rounds: u16,
    /// Keep all cores busy, with one submission for each at the same time
    #[arg(long)]
    busy: bool,
    /// Languages to measure (comma-separated) [default: all]
    #[arg(long, value_delimiter = ',', value_name = "NAME", value_parser = PossibleValuesParser::new(PROGRAMS.iter().map(|program| program.function.name)))]
    only: Vec<String>,
    /// Run the reference in this isolate 1.x executable, instead of without a sandbox. It needs
    /// cgroup v1, and its container gets CAP_SYS_ADMIN
    #[arg(long, value_name = "FILE")]
    isolate: Option<PathBuf>,
}

/// Part that the cases of a job share.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sharing {
    Runtime,
    Process,
    Nothing,
}

impl Sharing {
    const ALL: [Self; 3] = [Self::Runtime, Self::Process, Self::Nothing];

    /// Returns the field of a job that asks for it.
    const fn field(self) -> Option<&'static str> {
        match self {
            Self::Runtime => Some("reuse_runtime"),
            Self::Process => Some("share_process"),
            Self::Nothing => None,
        }
    }

    /// Returns the right result of the case `n`.
    const fn expected(self, n: usize) -> usize {
        // Hidden cases never share a process with visible ones.
        let earlier_calls = match self {
            Self::Process if n < VISIBLE_CASES => n,
            Self::Process => n - VISIBLE_CASES,
            Self::Runtime | Self::Nothing => 0,
        };
        n + earlier_calls + 1
    }

    fn job(self, program: &Program) -> Value {
        let case = |n| json!({ "arguments": [n], "returns": self.expected(n), "hidden": n >= VISIBLE_CASES });
        let mut job = json!({
            "language": program.function.name,
            "source": program.function.unseen(),
            "signature": { "name": "bump", "returns": "int", "parameters": [{ "name": "n", "type": "int" }] },
            "tests": Vec::from_iter((0..CASES).map(case)),
        });
        if let Some(field) = self.field() {
            job[field] = true.into();
        }
        job
    }
}

/// Runs the benchmark, and prints its table as Markdown. `stop` ends it after the current round.
pub async fn practice(args: &PracticeArgs, stop: &CancellationToken) -> anyhow::Result<()> {
    let mut comparison = Comparison::start(args).await?;
    let mut rows = Vec::new();
    for program in PROGRAMS {
        let language = program.function.name;
        if !args.only.is_empty() && !args.only.iter().any(|name| name == language) {
            continue;
        }
        out::write_to_stderr(format!("measuring {language}\n").as_bytes())?;
        comparison.warm_up(program).await?;

        let mut rounds = Vec::new();
        for _ in 0..args.rounds {
            ensure!(!stop.is_cancelled(), "interrupted");
            rounds.push(comparison.measure_round(program).await?);
        }
        rows.push(Row { language, rounds });
    }

    let mut columns = Vec::from(Sharing::ALL.map(|sharing| sharing.field().unwrap_or("default")));
    columns.push(if args.isolate.is_some() {
        "isolate"
    } else {
        "plain"
    });
    out::write(table::markdown(&columns, &rows).as_bytes())
}

/// The systems that take turns.
struct Comparison {
    nodes: Nodes,
    reference: ReferenceJudge,
    /// Number of submissions in a batch, which all run at the same time.
    clients: usize,
}

impl Comparison {
    async fn start(args: &PracticeArgs) -> anyhow::Result<Self> {
        let nodes =
            Nodes::new(&args.target.url).map_err(|error| quorun_client::error::usage(&error))?;
        let cores = std::thread::available_parallelism().context("count the cores")?;
        let clients = if args.busy { cores.get() } else { 1 };

        let image = image_of(&nodes).await?;
        let mut reference = ReferenceJudge::start(&image, args.isolate.as_deref(), clients)?;
        let case = |n| Case {
            input: format!("{n}\n"),
            expected: format!("{}\n", Sharing::Nothing.expected(n)),
        };
        reference
            .store(PROBLEM, &Vec::from_iter((0..CASES).map(case)))
            .await?;
        Ok(Self {
            nodes,
            reference,
            clients,
        })
    }

    async fn warm_up(&mut self, program: &Program) -> anyhow::Result<()> {
        self.reference.warm_up(PROBLEM, &program.whole).await?;
        for sharing in [Sharing::Runtime, Sharing::Process] {
            self.judge_in_cluster(program, sharing, self.nodes.len().max(self.clients))
                .await?;
        }
        settle().await.map(drop)
    }

    async fn measure_round(&mut self, program: &Program) -> anyhow::Result<Vec<Cost>> {
        let mut costs = Vec::new();
        for sharing in Sharing::ALL {
            costs.push(measure(self.judge_in_cluster(program, sharing, self.clients)).await?);
        }
        let batch = self
            .reference
            .judge(PROBLEM, &program.whole, self.clients, CASES);
        costs.push(measure(batch).await?);
        Ok(costs)
    }

    async fn judge_in_cluster(
        &self,
        program: &Program,
        sharing: Sharing,
        count: usize,
    ) -> anyhow::Result<()> {
        let submit =
            async |turn| batch::submit(&self.nodes, turn, &sharing.job(program), CASES).await;
        let judged = try_join_all((0..count).map(submit)).await.map(drop);
        judged.with_context(|| format!("the cluster has failed for {}", program.function.name))
    }
}
