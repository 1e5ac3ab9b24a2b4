//! Measures how long a cluster of three local nodes takes to recover from failures and restarts.
//!
//! ```text
//! cargo run --release -p quorun-tests --bin failover -- --rounds 50
//! cargo run --release -p quorun-tests --bin failover -- --what kill,calm --times 50/150,100/300 --busy 0,2 --json F
//! ```
//!
//! Every figure is measured under load. Each client submits jobs one after the other, first to its
//! own node, then to the next. At the end the accepted jobs are counted: none may be lost or exist
//! twice.

mod load;
mod rounds;

use std::io::Read as _;
use std::path::PathBuf;
use std::process::{Child, ExitCode, Stdio};
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::{Parser, ValueEnum};
use quorun_tests::shim::Shim;
use quorun_tests::{Cluster, Executor, Plan};
use serde_json::{Value, json};

use load::Load;
use rounds::Figures;

/// Measure how long a cluster of three local nodes takes to recover from failures and restarts
#[derive(Debug, Parser)]
struct Args {
    /// Number of rounds of each scenario
    #[arg(long, default_value_t = 50)]
    rounds: usize,
    /// Scenarios to measure (comma-separated)
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "kill,worker,move,stop,restart"
    )]
    what: Vec<What>,
    /// Heartbeat interval and election timeout in milliseconds; several pairs are compared (comma-separated)
    #[arg(long, value_delimiter = ',', default_value = "100/300")]
    times: Vec<Times>,
    /// Number of processes that keep the machine busy; several numbers are compared (comma-separated)
    #[arg(long, value_delimiter = ',', default_value = "0")]
    busy: Vec<u32>,
    /// Number of clients
    #[arg(long, default_value_t = 6)]
    clients: usize,
    /// Pause of a client between two submissions, in milliseconds
    #[arg(long, default_value_t = 20)]
    pause_ms: u64,
    /// The same for the short scenarios `move` and `stop`
    #[arg(long, default_value_t = 2)]
    short_pause_ms: u64,
    /// Duration of the scenario `calm`, in seconds
    #[arg(long, default_value_t = 60)]
    calm_seconds: u64,
    /// Time by which each sync of every node is delayed, in milliseconds
    #[arg(long, default_value_t = 0)]
    sync_ms: u64,
    /// Write all figures to this file, as JSON
    #[arg(long)]
    json: Option<PathBuf>,
    /// Keep a processor busy until stdin is closed
    #[arg(long, hide = true)]
    spin: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum What {
    /// Kill the leader with SIGKILL
    Kill,
    /// Kill a follower that executes jobs with SIGKILL
    Worker,
    /// Transfer the leadership to another node
    Move,
    /// Restart the leader, with SIGTERM
    Stop,
    /// Restart a follower, with SIGTERM
    Restart,
    /// Do nothing, and count unexpected elections
    Calm,
}

#[derive(Clone, Copy, Debug)]
struct Times {
    heartbeat_ms: u64,
    election_ms: u64,
}

impl FromStr for Times {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let numbers = text.split_once('/').and_then(|(heartbeat, election)| {
            Some((heartbeat.parse().ok()?, election.parse().ok()?))
        });
        let (heartbeat_ms, election_ms) = numbers.ok_or("two numbers as in 100/300")?;
        Ok(Self {
            heartbeat_ms,
            election_ms,
        })
    }
}

fn main() -> ExitCode {
    let args = Args::parse();
    if args.spin {
        spin();
        return ExitCode::SUCCESS;
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build();
    let measured = match runtime {
        Ok(runtime) => runtime.block_on(measure(&args)),
        Err(error) => Err(error.to_string()),
    };
    match measured {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("failover: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Keeps one processor busy until the parent process has exited.
fn spin() {
    let ended = Arc::new(AtomicBool::new(false));
    let told = ended.clone();
    let listener = std::thread::spawn(move || {
        let _ = std::io::stdin().read(&mut [0]);
        told.store(true, Ordering::Relaxed);
    });
    while !ended.load(Ordering::Relaxed) {
        std::hint::spin_loop();
    }
    let _ = listener.join();
}

/// Processes that keep the machine busy.
struct Spinners(Vec<Child>);

impl Spinners {
    fn start(count: u32) -> Result<Self, String> {
        let program = std::env::current_exe().map_err(|error| error.to_string())?;
        let mut spinners = Self(Vec::new());
        for _ in 0..count {
            let child = std::process::Command::new(&program)
                .arg("--spin")
                .stdin(Stdio::piped())
                .spawn()
                .map_err(|error| format!("start a spinner: {error}"))?;
            spinners.0.push(child);
        }
        Ok(spinners)
    }
}

impl Drop for Spinners {
    fn drop(&mut self) {
        for child in &mut self.0 {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

async fn measure(args: &Args) -> Result<(), String> {
    let mut all = Vec::new();
    let mut shown = vec![Figures::header()];
    for times in &args.times {
        for busy in &args.busy {
            let setting = format!("{}/{}", times.heartbeat_ms, times.election_ms);
            let spinners = Spinners::start(*busy)?;
            let mut figures = Vec::new();
            for what in &args.what {
                figures.extend(one(args, *times, *what).await?);
            }
            drop(spinners);
            for figures in figures {
                shown.push(figures.line(&setting, *busy));
                let mut value = figures.json();
                value["heartbeat_ms"] = json!(times.heartbeat_ms);
                value["election_ms"] = json!(times.election_ms);
                value["busy"] = json!(busy);
                all.push(value);
            }
        }
    }
    println!();
    for line in shown {
        println!("{line}");
    }
    if let Some(path) = &args.json {
        let text = format!("{:#}\n", Value::from(all));
        std::fs::write(path, text).map_err(|error| format!("{}: {error}", path.display()))?;
    }
    Ok(())
}

/// Measures one scenario in its own cluster.
async fn one(args: &Args, times: Times, what: What) -> Result<Vec<Figures>, String> {
    eprintln!("{what:?} with {times:?}");
    let began = Instant::now();
    let plan = Plan::new(Executor::Process)
        .slots(4)
        .arg(format!("--heartbeat-ms={}", times.heartbeat_ms))
        .arg(format!("--election-ms={}", times.election_ms));
    let mut cluster = Cluster::start(plan).await;
    let _shims = delay_syncs(&mut cluster, Duration::from_millis(args.sync_ms)).await;
    cluster.all_work().await;
    if what == What::Worker {
        return rounds::worker(&mut cluster, args.rounds).await;
    }
    let pause = match what {
        What::Move | What::Stop => args.short_pause_ms,
        _ => args.pause_ms,
    };
    let load = Load::begin(&cluster, args.clients, Duration::from_millis(pause));
    load.wait_for_all(began).await;
    let figures = match what {
        What::Kill => rounds::kill(&mut cluster, &load, args.rounds).await,
        What::Move => rounds::move_leader(&mut cluster, &load, args.rounds).await?,
        What::Stop => rounds::stop(&mut cluster, &load, args.rounds, true).await,
        What::Restart => rounds::stop(&mut cluster, &load, args.rounds, false).await,
        What::Calm | What::Worker => {
            rounds::calm(&cluster, &load, Duration::from_secs(args.calm_seconds)).await
        }
    };
    let jobs = load.settle(&cluster).await?;
    cluster.agree().await;
    eprintln!("{jobs} jobs were accepted, and every one has its result once");
    Ok(figures)
}

/// Restarts all nodes with slow disks, unless the delay is zero.
async fn delay_syncs(cluster: &mut Cluster, delay: Duration) -> Vec<Shim> {
    let mut shims = Vec::new();
    if delay.is_zero() {
        return shims;
    }
    for node in cluster.nodes() {
        let shim = Shim::new(&node.data().with_extension("shim"), node.data());
        node.settings().env.extend(shim.env());
        node.stop().await;
        node.restart().await;
        shims.push(shim);
    }
    for shim in &shims {
        shim.sync_delay(delay);
    }
    shims
}
