//! `quorun bench baseline`: compares the cluster with bare processes, `docker run` and other
//! runners, in turn.

mod http_runner;
mod report;
mod runners;
mod systems;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use clap::Args;
use http::Method;
use http_runner::{HttpRunner, RunnerAddress};
use quorun_api::job::Job;
use quorun_api::language::LanguageList;
use quorun_api::words::Verdict;
use quorun_cli::local::executor_parser;
use quorun_model::Executor;
use report::{Measurement, Round, System, system_json, system_metrics, system_table};
use runners::{BareInterpreter, DockerRun, Interpreter, InterpreterSource, PRINT_INTERPRETER};
use serde_json::{Value, json};
use systems::{RoundSize, Systems};

use super::client::Nodes;
use super::cluster::{LocalArgs, LocalCluster};
use super::job::Finished;
use super::report::{Report, digits, rounds as round_report};
use super::workload::{Expected, JobGenerator, SampleProgram, Workload};
use super::{Interrupt, OutArgs, TargetArgs, run_label};

/// Compare a cluster with bare processes, `docker run` and other runners.
///
/// Each round runs the same Python program in each system, in turn: one at a time for the latency,
/// then with --clients for the throughput. The report has minimum, median and maximum of the
/// differences and ratios within the rounds, which depend less on the host than absolute times.
/// Processor times are those of the whole host, so all systems should run on it, and nothing
/// else.
#[derive(Args, Debug)]
pub struct BaselineArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Start a temporary cluster on this host instead, with this executor
    #[arg(long, value_parser = executor_parser(), value_name = "EXECUTOR")]
    local: Option<Executor>,
    #[command(flatten)]
    cluster: LocalArgs,
    /// Program to run
    #[arg(long, value_enum, default_value = "hello", value_name = "PROGRAM")]
    program: SampleProgram,
    /// Number of rounds
    #[arg(long, default_value_t = 5, value_name = "N")]
    rounds: u32,
    /// Number of sequential runs per round and system; `docker run` gets a tenth
    #[arg(long, default_value_t = 30, value_name = "N")]
    each: u32,
    /// Duration of the throughput measurement per round and system; 0s skips it
    #[arg(long, default_value = "5s", value_parser = humantime::parse_duration, value_name = "TIME")]
    slice: Duration,
    /// Number of concurrent clients for the throughput
    #[arg(long, default_value_t = 4, value_name = "N")]
    clients: usize,
    /// Python interpreter for the runs without a sandbox
    #[arg(long, value_enum, default_value = "auto", value_name = "WHICH")]
    bare: InterpreterSource,
    /// Python interpreter of this host, for --bare and for go-judge
    #[arg(long, default_value = "/usr/bin/python3", value_name = "FILE")]
    python: String,
    /// Image for `docker run` and for the bare interpreter [default: the language's image]
    #[arg(long, value_name = "IMAGE")]
    image: Option<String>,
    /// Skip `docker run`
    #[arg(long)]
    skip_docker_run: bool,
    /// Runner to compare with, such as go-judge=http://127.0.0.1:5050 or
    /// piston=http://127.0.0.1:2000; repeatable
    #[arg(long, value_name = "API=URL")]
    runner: Vec<RunnerAddress>,
    #[command(flatten)]
    pub out: OutArgs,
}

/// Runs the benchmark.
pub async fn baseline(args: BaselineArgs, interrupt: &Interrupt) -> anyhow::Result<Report> {
    args.out.check()?;
    let usable = || {
        ensure!(
            !matches!(
                args.program,
                SampleProgram::Endless | SampleProgram::Compile
            ),
            "--program {} does not end by itself with an answer; one of hello, lines, cpu, memory, random, modules, numpy",
            args.program.name()
        );
        ensure!(
            (1..=10_000).contains(&args.rounds),
            "--rounds {} is out of range; 1 to 10000",
            args.rounds
        );
        ensure!(
            (1..=100_000).contains(&args.each),
            "--each {} is out of range; 1 to 100000",
            args.each
        );
        ensure!(
            (1..=1000).contains(&args.clients),
            "--clients {} is out of range; 1 to 1000",
            args.clients
        );
        ensure!(
            args.local != Some(Executor::Noop),
            "--local noop executes nothing that could be compared"
        );
        Ok(())
    };
    usable().map_err(|error| quorun_client::error::usage(&error))?;
    let local = match args.local {
        Some(executor) => {
            let start = LocalCluster::start(&args.cluster, executor);
            Some(interrupt.or(start).await??)
        }
        None => None,
    };
    let urls = local
        .as_ref()
        .map_or(args.target.url.clone(), LocalCluster::urls);
    let nodes = Arc::new(Nodes::new(&urls).map_err(|error| quorun_client::error::usage(&error))?);
    let measured = interrupt
        .or(all_rounds(&args, &nodes, &interrupt.stop))
        .await;
    if let Some(local) = local {
        local.end().await;
    }
    let mut report = measured??;
    report
        .settings
        .insert(0, ("nodes".to_owned(), urls.join(", ")));
    Ok(report)
}

async fn all_rounds(
    args: &BaselineArgs,
    nodes: &Arc<Nodes>,
    stop: &tokio_util::sync::CancellationToken,
) -> anyhow::Result<Report> {
    let image = match &args.image {
        Some(image) => image.clone(),
        None => image_of(nodes).await?,
    };
    let cluster = find_interpreter(nodes).await?;
    let jobs = JobGenerator::new(Workload::only(args.program), 1, run_label());
    // All runs use the same program.
    let model = jobs.job(0);
    let body: Value = serde_json::from_slice(&model.body).context("the program")?;
    let program = body["source"].as_str().context("the program")?.to_owned();
    let Expected::Stdout(printed) = &model.expected else {
        bail!("{} prints nothing", args.program.name());
    };
    let bare = {
        let (source, host) = (args.bare, args.python.clone());
        let (cluster, image) = (cluster.clone(), image.clone());
        let find = move || BareInterpreter::find(source, &cluster, &image, &host);
        tokio::task::spawn_blocking(find).await??
    };
    let docker = match args.skip_docker_run {
        true => None,
        false => {
            let image = image.clone();
            let found = tokio::task::spawn_blocking(move || DockerRun::new(&image)).await?;
            match found {
                Ok(docker) => Some(docker),
                Err(error) => {
                    eprintln!("without docker run: {error:#}");
                    None
                }
            }
        }
    };
    let mut runners = Vec::new();
    for address in &args.runner {
        runners.push(HttpRunner::new(address.clone(), &args.python).await?);
    }
    let systems = Arc::new(Systems {
        nodes: Arc::clone(nodes),
        printed: printed.to_string(),
        jobs: Arc::new(jobs.fixed(&model)),
        bare,
        docker,
        runners,
        program,
    });
    systems.warm_up().await?;
    let size = RoundSize {
        each: args.each,
        clients: args.clients,
        slice: args.slice,
    };
    let mut rounds = Vec::new();
    for number in 0..args.rounds {
        if stop.is_cancelled() {
            break;
        }
        let round = systems.round(size, number).await?;
        let describe = |(system, measured): (&System, &Measurement)| {
            let rate = measured.rate.map(|rate| format!(", {}/s", digits(rate)));
            let (name, ms) = (systems.name(*system), digits(measured.ms));
            format!("{name} {ms} ms{}", rate.unwrap_or_default())
        };
        let all: Vec<_> = round.iter().map(describe).collect();
        eprintln!("round {}: {}", number + 1, all.join("; "));
        rounds.push(round);
    }
    ensure!(
        !rounds.is_empty(),
        "interrupted before the first round was over"
    );
    Ok(build_report(args, &systems, &image, &cluster, &rounds))
}

/// Returns the Python image that the cluster uses.
pub async fn image_of(nodes: &Nodes) -> anyhow::Result<String> {
    let list: LanguageList = nodes.get("/v1/languages").await?;
    let mut languages = list.languages.into_iter();
    let python = languages.find(|language| language.name == "python");
    python
        .map(|language| language.image)
        .context("the cluster has no language python")
}

/// Asks the cluster for its Python interpreter by running a job.
async fn find_interpreter(nodes: &Nodes) -> anyhow::Result<Interpreter> {
    let body = json!({ "language": "python", "source": PRINT_INTERPRETER }).to_string();
    let job: Job = nodes
        .ask(Method::POST, "/v1/jobs?wait=60", Bytes::from(body))
        .await?;
    let finished = Finished::of(job).context("the cluster does not run a job within a minute")?;
    ensure!(
        finished.verdict == Verdict::Accepted,
        "a first job got {}: {}",
        finished.verdict,
        finished.message.unwrap_or_default()
    );
    Interpreter::parse(&finished.stdout).context("the cluster's python")
}

fn build_report(
    args: &BaselineArgs,
    systems: &Systems,
    image: &str,
    cluster: &Interpreter,
    rounds: &[Round],
) -> Report {
    let mut report = Report::new("baseline", "The cluster beside other systems");
    let bare = &systems.bare;
    report.set("program", args.program.name());
    report.set(
        "the cluster's python",
        format!("{} at {}", cluster.version, cluster.path),
    );
    report.set(
        "bare",
        format!("{}, version {}", bare.words, bare.who.version),
    );
    if systems.docker.is_some() {
        report.set("docker run", image);
    }
    for runner in &systems.runners {
        let Interpreter { path, version } = &runner.interpreter;
        report.set(
            &runner.address.to_string(),
            format!("python {version} at {path}"),
        );
    }
    report.set(
        "rounds",
        format!(
            "{}, each {} jobs one at a time, then {} at a time for {:?}",
            rounds.len(),
            args.each,
            args.clients,
            args.slice
        ),
    );
    let runners = systems.runners.iter();
    let runners = runners.map(|runner| (runner.address.to_string(), &runner.interpreter));
    let bare_interpreter = ("the bare interpreter".to_owned(), &bare.who);
    for (name, interpreter) in std::iter::once(bare_interpreter).chain(runners) {
        if interpreter.version != cluster.version {
            report.note(format!(
                "{name} ({}) is NOT of the cluster's version ({}): the ratios compare different programs",
                interpreter.version, cluster.version
            ));
        }
    }
    if let Some(costs) = bare.root_costs {
        report.note(format!(
            "chroot is in the bare times; by itself it takes {} ms here",
            digits(costs.as_secs_f64() * 1e3)
        ));
    }
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let compared = systems.all().into_iter().map(|system| {
        let metrics = system_metrics(rounds, system, cores);
        (systems.name(system), metrics)
    });
    let compared: Vec<_> = compared.collect();
    let table = system_table(&compared, args.program.name(), cores);
    report.tables.push(table);
    let metrics = report::metrics(rounds);
    let note = "least, median and largest of the rounds; a ratio is of two figures of the same round. \
         Processor time is of all that ran on this host while as many as --clients were at work";
    report.tables.push(round_report::table(&metrics, note));
    for metric in &metrics {
        let label = match metric.key {
            "p1_difference_ms" => "one at a time, over bare",
            "p1_ratio" => "one at a time, cluster / bare",
            "p2_ratio" => "jobs per second, cluster / bare",
            "docker_over_cluster" => "one at a time, docker run / cluster",
            _ => continue,
        };
        let unit = if metric.key == "p1_difference_ms" {
            " ms"
        } else {
            ""
        };
        report.headline(label, format!("{}{unit}", digits(metric.median())), None);
    }
    let figures = round_report::json(&metrics);
    report.extra.insert("baseline".to_owned(), figures.into());
    let figures = system_json(&compared);
    report.extra.insert("systems".to_owned(), figures);
    report
}
