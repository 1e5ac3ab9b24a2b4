//! `quorun bench languages`: compares the cluster with the plain toolchain of each language.

mod shell;
mod solutions;
mod table;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use clap::Args;
use clap::builder::PossibleValuesParser;
use http::Method;
use quorun_cli::out;
use serde_json::{Value, json};

use self::solutions::{EXPECTED, SOLUTIONS, input};
use self::table::{Rounds, Table};
use super::TargetArgs;
use super::baseline::image_of;
use super::client::Nodes;
use super::reference::Container;
use super::solution::Solution;

/// Numbers of test cases.
const CASES: [usize; 2] = [1, 20];

/// Number of passes through all solutions. Ratios depend on the host's speed, which can change
/// from one minute to the next, so each figure is spread over the whole run.
const PASSES: u16 = 5;

/// Time after which no further job warms the nodes up. Slower solutions gain little from that.
const WARM_UP: Duration = Duration::from_millis(1500);

/// Time for one solution.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Solutions whose languages also take turns.
const MIX: [&str; 4] = ["python", "ruby", "perl", "php"];

/// Number of jobs of each of them in one round.
const MIX_JOBS: usize = 24;

/// Compare a cluster with the plain toolchain of each language.
///
/// The cluster judges a small solution with 1 and with 20 test cases. Each source is unique, so no
/// compilation is cached. For comparison, the usual commands compile and run it in a container of
/// the same image on this host. The cluster's time covers the whole request; the toolchain's is
/// measured inside the container. If Python, Ruby, Perl and PHP are all selected, a mix of the four
/// is measured too.
#[derive(Args, Debug)]
pub struct LanguagesArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Minimum number of rounds. The table shows their geometric means
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u16).range(1..), value_name = "N")]
    rounds: u16,
    /// Minimum measuring time per figure, in seconds. Fast programs then get more rounds
    #[arg(long, default_value_t = 0, value_name = "N")]
    seconds: u16,
    /// Solutions to compare (comma-separated) [default: all]
    #[arg(long, value_delimiter = ',', value_name = "NAME", value_parser = PossibleValuesParser::new(SOLUTIONS.iter().map(|solution| solution.name)))]
    only: Vec<String>,
    /// Also compare with this isolate 1.x executable. It needs cgroup v1, and its container gets
    /// CAP_SYS_ADMIN
    #[arg(long, value_name = "FILE")]
    isolate: Option<PathBuf>,
}

/// Least number and duration of the rounds that one pass adds to a figure.
#[derive(Clone, Copy)]
struct Quota {
    rounds: u16,
    time: Duration,
}

impl Quota {
    fn is_done(self, rounds: usize, began: Instant) -> bool {
        rounds >= self.rounds.into() && began.elapsed() >= self.time
    }
}

/// Runs the benchmark, and prints its table as Markdown.
pub async fn languages(args: &LanguagesArgs) -> anyhow::Result<()> {
    let nodes =
        Nodes::new(&args.target.url).map_err(|error| quorun_client::error::usage(&error))?;
    let image = image_of(&nodes).await?;
    let mut shells = Container::start_all(&image, args.isolate.as_deref(), &shell::COMMAND)?;
    let is_wanted = |solution: &&Solution| {
        args.only.is_empty() || args.only.iter().any(|name| name == solution.name)
    };
    let wanted: Vec<&Solution> = SOLUTIONS.iter().filter(is_wanted).collect();
    let mut mixed = wanted.clone();
    mixed.retain(|solution| MIX.contains(&solution.name));
    let mut table = Table::default();
    for solution in &wanted {
        table.rows.push((solution.name, Default::default()));
        for shell in &mut shells {
            shell::time(shell, solution, 1).await?;
        }
    }
    let passes = args.rounds.min(PASSES);
    for pass in 1..=passes {
        out::write_to_stderr(format!("pass {pass} of {passes}\n").as_bytes())?;
        let quota = Quota {
            rounds: args.rounds.div_ceil(passes),
            time: Duration::from_secs(args.seconds.into()) / passes.into(),
        };
        for (solution, (_, figures)) in wanted.iter().zip(&mut table.rows) {
            for (cases, figure) in CASES.into_iter().zip(figures) {
                compare(quota, solution, cases, &nodes, &mut shells, figure).await?;
            }
        }
        if mixed.len() == MIX.len() {
            table.mix.extend(mix(quota, &mixed, &nodes).await?);
        }
    }
    out::write(table.markdown(args.isolate.is_some()).as_bytes())
}

/// Adds rounds with the milliseconds of the cluster, and then those of each reference.
async fn compare(
    quota: Quota,
    solution: &Solution,
    cases: usize,
    nodes: &Nodes,
    shells: &mut [Container],
    rounds: &mut Rounds,
) -> anyhow::Result<()> {
    let began = Instant::now();
    for turn in (0..2 * nodes.len()).take_while(|_| began.elapsed() < WARM_UP) {
        in_cluster(solution, nodes, turn, cases).await?;
    }
    let earlier = rounds.len();
    let began = Instant::now();
    while !quota.is_done(rounds.len() - earlier, began) {
        let mut round = vec![in_cluster(solution, nodes, rounds.len(), cases).await?];
        for shell in &mut *shells {
            round.push(shell::time(shell, solution, cases).await?);
        }
        rounds.push(round);
    }
    Ok(())
}

/// Returns rounds with the mean milliseconds of a job if the languages take turns, and if each has
/// its jobs in a row.
async fn mix(quota: Quota, solutions: &[&Solution], nodes: &Nodes) -> anyhow::Result<Rounds> {
    let jobs = MIX_JOBS * solutions.len();
    let measure = async |in_a_row: usize| {
        let mut sum = 0.0;
        for job in 0..jobs {
            let solution = solutions[job / in_a_row % solutions.len()];
            sum += in_cluster(solution, nodes, job, 1).await?;
        }
        anyhow::Ok(sum / jobs as f64)
    };
    // This warms the nodes up.
    measure(MIX_JOBS).await?;
    let mut rounds = Rounds::new();
    let began = Instant::now();
    while !quota.is_done(rounds.len(), began) {
        rounds.push(vec![measure(1).await?, measure(MIX_JOBS).await?]);
    }
    Ok(rounds)
}

/// Returns the milliseconds that the cluster takes. The nodes get the requests by turns.
async fn in_cluster(
    solution: &Solution,
    nodes: &Nodes,
    turn: usize,
    cases: usize,
) -> anyhow::Result<f64> {
    let tests = vec![json!({ "stdin": input(), "expected": EXPECTED }); cases];
    let language = solution.name.split('-').next();
    let body = json!({ "language": language, "source": solution.unseen(), "tests": tests });
    let body = body.to_string().into();
    let path = "/v1/jobs?wait=60";
    let began = Instant::now();
    let answer = nodes.send(turn % nodes.len(), Method::POST, path, None, body, TIMEOUT);
    let answer = answer.await;
    let took = began.elapsed();
    let answer = answer.map_err(|error| anyhow::anyhow!("{}", error.text()))?;
    let job: Value = serde_json::from_slice(&answer.body).context("the answer of the node")?;
    ensure!(
        job["verdict"] == "accepted",
        "{} was not accepted: {:.1000}",
        solution.name,
        job.to_string()
    );
    Ok(took.as_secs_f64() * 1000.0)
}
