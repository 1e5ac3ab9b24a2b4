//! Chaos test: injects faults into a cluster of real processes while clients submit jobs, and
//! checks the invariants.
//!
//! ```text
//! cargo run -p quorun-tests --bin chaos -- --seed 7 --minutes 2 --nodes 3
//! cargo run -p quorun-tests --bin chaos -- --validate
//! cargo run -p quorun-tests --bin chaos -- --recovery --containers
//! ```
//!
//! The second command validates the harness: it enables known bugs and expects each of them to be
//! found. The third measures how soon the cluster works around each lasting fault.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Parser;
use quorun_tests::chaos::plan::{FaultPlan, Kind};
use quorun_tests::chaos::{self, Settings, sick, validate};
use quorun_tests::{Executor, say};

/// Inject faults into a cluster of local nodes while clients submit jobs, and check the invariants
#[derive(Debug, Parser)]
struct Args {
    /// Random seed of the fault plan and the jobs [default: from the clock]
    #[arg(long)]
    seed: Option<u64>,
    /// Duration of the fault injection, in minutes
    #[arg(long, default_value_t = 2.0)]
    minutes: f64,
    /// Go on beyond --minutes until every kind of fault has occurred
    #[arg(long)]
    all_faults: bool,
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(3..=5))]
    nodes: u16,
    /// Faults by name (comma-separated); start with + to add to the usual ones; with `none`, the run fails on a false alarm [default: the usual ones]
    #[arg(long, value_delimiter = ',')]
    faults: Vec<String>,
    /// Run programs in containers, and add the faults of the container engine
    #[arg(long)]
    containers: bool,
    /// Run programs in native sandboxes
    #[arg(long, conflicts_with_all = ["containers", "postgres"])]
    native: bool,
    /// Only give each lasting fault to a leader and a follower, and print the times to recovery
    #[arg(long, conflicts_with_all = ["validate", "plan", "json", "minutes"])]
    recovery: bool,
    /// Maximum number of plain jobs
    #[arg(long, default_value_t = u64::MAX)]
    jobs: u64,
    /// Number of plain jobs submitted per second
    #[arg(long, default_value_t = 50.0)]
    rate: f64,
    /// Number of jobs of all other kinds per second, with programs and judges that misbehave; 0 for none
    #[arg(long, default_value_t = 4.0)]
    mix_rate: f64,
    /// Average time between two faults, in milliseconds
    #[arg(long, default_value_t = 1500)]
    pause_ms: u64,
    /// Make half of the programs and all pauses long
    #[arg(long)]
    long: bool,
    /// Time for which nodes keep content that nothing needs, in seconds; commands outlast it if it is at most four times the pause
    #[arg(long, default_value_t = 30)]
    sweep_s: u64,
    /// Add PostgreSQL under pgbench to the writers in sessions, from this directory of its programs
    #[arg(long, value_name = "DIR", conflicts_with = "containers")]
    postgres: Option<PathBuf>,
    /// Additional option for every node (repeatable)
    #[arg(long, allow_hyphen_values = true)]
    arg: Vec<String>,
    /// Additional environment variable for every node, as NAME=VALUE (repeatable)
    #[arg(long)]
    env: Vec<String>,
    /// Stop when one of these invariants is violated, such as I12 (comma-separated)
    #[arg(long, value_delimiter = ',')]
    until: Vec<String>,
    /// Write the report to this file, as JSON
    #[arg(long)]
    json: Option<PathBuf>,
    /// Keep the data directories and logs of the nodes
    #[arg(long)]
    keep: bool,
    /// Print the fault plan and exit
    #[arg(long)]
    plan: bool,
    /// Build the program with known bugs, and check that a run detects each of them
    #[arg(long)]
    validate: bool,
    /// Check only this bug
    #[arg(long, requires = "validate")]
    bug: Option<String>,
}

#[tokio::main]
async fn main() -> ExitCode {
    let args = Args::parse();
    if args.validate {
        return match validate::all(args.bug.as_deref()) {
            Ok(true) => ExitCode::SUCCESS,
            Ok(false) => ExitCode::FAILURE,
            Err(error) => {
                eprintln!("chaos: {error}");
                ExitCode::from(2)
            }
        };
    }
    let settings = match settings(&args) {
        Ok(settings) => settings,
        Err(error) => {
            eprintln!("chaos: {error}");
            return ExitCode::from(2);
        }
    };
    if args.plan {
        let Settings {
            seed,
            length,
            pause,
            ..
        } = settings;
        for step in FaultPlan::new(seed, &settings.kinds, settings.nodes, length, pause).steps {
            println!("{:8.2}s {}", step.at.as_secs_f64(), step.kind.name());
        }
        return ExitCode::SUCCESS;
    }
    if args.recovery {
        return measure_recovery(&settings).await;
    }
    say(&format!("seed {}", settings.seed));
    let report = chaos::run(&settings).await;
    println!("{}", report.table());
    if let Some(path) = &args.json
        && let Err(error) = std::fs::write(path, format!("{:#}\n", report.json()))
    {
        eprintln!("chaos: {}: {error}", path.display());
        return ExitCode::from(2);
    }
    if report.passed() {
        println!("PASSED");
        ExitCode::SUCCESS
    } else {
        println!("FAILED\nSAME SEED: {}", report.reproduce());
        ExitCode::FAILURE
    }
}

async fn measure_recovery(settings: &Settings) -> ExitCode {
    let (recoveries, violations) = sick::measure(settings).await;
    println!("{}", sick::table(&recoveries));
    for violation in &violations {
        println!("{}: {}", violation.invariant, violation.what);
    }

    if violations.is_empty() {
        println!("PASSED");
        ExitCode::SUCCESS
    } else {
        println!("FAILED");
        ExitCode::FAILURE
    }
}

fn settings(args: &Args) -> Result<Settings, String> {
    let executor = if args.containers {
        Executor::Docker
    } else if args.native {
        Executor::Native
    } else {
        Executor::Process
    };
    let mut kinds: Vec<Kind> = Vec::new();
    let mut names = args.faults.iter().map(String::as_str).peekable();
    let added = names.peek().is_none_or(|first| first.starts_with('+'));
    if added {
        kinds = FaultPlan::usual(executor);
    }
    for name in names.filter(|name| *name != "none") {
        let kind: Kind = name.trim_start_matches('+').parse()?;
        if kind == Kind::Bridge && args.nodes < 5 {
            return Err("a bridge needs --nodes 5".to_owned());
        }
        if !kind.suits(executor) {
            let reason = match kind {
                Kind::KillAfterRun => "excludes --containers and --native",
                _ => "needs --containers",
            };
            return Err(format!("{} {reason}", kind.name()));
        }
        if !kinds.contains(&kind) {
            kinds.push(kind);
        }
    }
    let mut env = Vec::new();
    for pair in &args.env {
        let (name, value) = pair.split_once('=').ok_or("--env should be NAME=VALUE")?;
        env.push((name.to_owned(), value.to_owned()));
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    Ok(Settings {
        needs_all_faults: args.all_faults,
        seed: args
            .seed
            .unwrap_or_else(|| now.map_or(0, |now| u64::from(now.subsec_nanos()) ^ now.as_secs())),
        length: Duration::from_secs_f64(args.minutes * 60.0),
        nodes: args.nodes,
        executor,
        kinds,
        pause: Duration::from_millis(args.pause_ms),
        rate: args.rate,
        mix_rate: args.mix_rate,
        jobs: args.jobs,
        long: args.long,
        sweep_s: args.sweep_s,
        postgres: args.postgres.clone(),
        args: args.arg.clone(),
        env,
        until: args.until.clone(),
        keep: args.keep,
    })
}
