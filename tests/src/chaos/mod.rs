//! Chaos tests: a seeded plan of faults is injected into a cluster of real processes while clients
//! submit jobs. Everything that the clients see is checked against the invariants.
//!
//! A run has two phases. In the first, faults are injected, at most two at a time. Together they
//! affect at most a minority of the nodes unless the kind of fault needs the whole cluster. In the
//! second phase, all faults are removed and the cluster must converge.
//!
//! - `plan` draws the faults from the seed.
//! - `faults` injects them into the `cluster`.
//! - `sick` has the faults that last, during which the cluster must work.
//! - `workload`, `sessions`, `commands`, `disks` and `mix` contain the clients, and `history`
//!   records what they see.
//! - `invariants` checks the record, and `report` prints the result.
//! - `validate` shows that the harness finds bugs.

pub mod caller;
pub mod cluster;
mod commands;
pub mod disks;
pub mod faults;
pub mod history;
pub mod invariants;
pub mod mix;
pub mod plan;
pub mod report;
pub mod sessions;
pub mod sick;
mod tail;
pub mod validate;
pub mod workload;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use tokio::task::JoinSet;

use self::cluster::{ChaosCluster, PowerLossTargets, Shape};
use self::disks::Disks;
use self::faults::{FaultContext, FaultRecord, inject};
use self::history::{History, Invariant};
use self::invariants::{ExecutionStats, FinalState, PeakUsage};
use self::mix::{Mix, Server};
use self::plan::{FaultPlan, Kind, Reach};
use self::report::Report;
use self::sessions::SessionStats;
use self::sick::Alarms;
use self::workload::Workload;
use crate::node::Executor;
use crate::say;

/// Time limit for the nodes to become ready once the faults are over.
const HEAL_TIMEOUT: Duration = Duration::from_secs(90);
/// Maximum number of concurrent faults.
const MAX_ACTIVE_FAULTS: usize = 2;

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Random seed of the fault plan and the jobs.
    pub seed: u64,
    /// Duration of the fault phase.
    pub length: Duration,
    /// Number of nodes.
    pub nodes: u16,
    /// Executor of the nodes.
    pub executor: Executor,
    /// Kinds of faults. A run without any fails on a false alarm.
    pub kinds: Vec<Kind>,
    /// Average time between two faults.
    pub pause: Duration,
    /// Plain jobs per second.
    pub rate: f64,
    /// Jobs of the mix per second.
    pub mix_rate: f64,
    /// Maximum number of plain jobs.
    pub jobs: u64,
    /// Makes half of the programs and all pauses long.
    pub long: bool,
    /// Time for which nodes keep content that nothing needs, in seconds.
    pub sweep_s: u64,
    /// Folder with the programs of PostgreSQL, which is then among the writers in sessions.
    pub postgres: Option<PathBuf>,
    /// Additional options for every node.
    pub args: Vec<String>,
    /// Additional environment variables for every node.
    pub env: Vec<(String, String)>,
    /// Invariants whose violation ends the run immediately.
    pub until: Vec<String>,
    /// Keeps the folders and logs of the nodes.
    pub keep: bool,
}

/// Counts the faults in progress, to limit how many there are.
#[derive(Default)]
struct FaultSlots {
    all: usize,
    nodes: usize,
    total: usize,
}

impl FaultSlots {
    fn has_room(&self, reach: Reach, minority: usize) -> bool {
        self.all == 0
            && match reach {
                Reach::All => self.total == 0,
                Reach::Node => self.total < MAX_ACTIVE_FAULTS && self.nodes < minority,
                Reach::Soft => self.total < MAX_ACTIVE_FAULTS,
            }
    }

    fn begins(&mut self, reach: Reach) {
        self.total += 1;
        self.all += usize::from(reach == Reach::All);
        self.nodes += usize::from(reach == Reach::Node);
    }

    fn ends(&mut self, reach: Reach) {
        self.total -= 1;
        self.all -= usize::from(reach == Reach::All);
        self.nodes -= usize::from(reach == Reach::Node);
    }
}

/// Runs a chaos test.
///
/// # Panics
/// Panics if the cluster does not start, or if a client panics.
pub async fn run(settings: &Settings) -> Report {
    let plan = FaultPlan::new(
        settings.seed,
        &settings.kinds,
        settings.nodes,
        settings.length,
        settings.pause,
    );
    let history = Arc::new(History::default());
    let server = Server::start().await;
    let sweep = [format!("--file-sweep-s={}", settings.sweep_s)];
    let shape = Shape {
        nodes: settings.nodes,
        slots: 2,
        executor: settings.executor,
        power_loss: match &settings.kinds {
            kinds if kinds.contains(&Kind::PowerLossAll) => PowerLossTargets::All,
            kinds if kinds.contains(&Kind::PowerLoss) => PowerLossTargets::One,
            _ => PowerLossTargets::None,
        },
        args: [&server.node_options()[..], &sweep, &settings.args].concat(),
        env: settings.env.clone(),
    };
    let cluster = ChaosCluster::start(&shape, Arc::clone(&history)).await;
    say(&format!(
        "{:8.2}s the cluster is ready",
        history.now().as_secs_f64()
    ));
    let execution_log = if cluster.has_containers() {
        PathBuf::from("/dev/null")
    } else {
        cluster.folder().join("executions")
    };
    std::fs::write(&execution_log, "").expect("the file that programs write to");
    let workload = Workload {
        seed: settings.seed,
        rate: settings.rate,
        jobs: settings.jobs,
        long: settings.long,
        execution_log: execution_log.clone(),
    };
    let disks = Arc::new(Disks::new(settings));
    let context = Arc::new(FaultContext {
        disks: Arc::clone(&disks),
        cluster: Arc::clone(&cluster),
        execution_log: execution_log.clone(),
        long: settings.long,
    });
    let usage = Arc::new(PeakUsage::default());
    let stop = Arc::new(AtomicBool::new(false));
    let mut watching = JoinSet::new();
    watching.spawn(Arc::clone(&cluster).supervise());
    watching.spawn(invariants::monitor(
        Arc::clone(&cluster),
        Arc::clone(&usage),
    ));
    let (end_of_run, end) = oneshot::channel();
    let aborts = tokio::spawn(invariants::watch_aborts(Arc::clone(&cluster), end));
    let mix = Arc::new(Mix::new(settings.seed, settings.mix_rate, server));
    let clients = {
        let mix = Arc::clone(&mix);
        let (workload, cluster, stop) = (workload.clone(), Arc::clone(&cluster), Arc::clone(&stop));
        tokio::spawn(async move {
            let sessions = sessions::run(&cluster, workload.seed, &stop);
            let mix = mix.run(&cluster, &stop);
            let disks = Box::pin(disks.run(&cluster, &stop));
            tokio::join!(workload.run(&cluster, &stop), sessions, mix, disks)
        })
    };

    let began = Instant::now();
    let (faults, found) = tokio::select! {
        faults = harm(&context, &plan, settings.length) => (faults, false),
        () = found(&history, &settings.until) => (Vec::new(), true),
    };
    let harmed = began.elapsed();
    stop.store(true, Ordering::Relaxed);
    say(&format!(
        "{:8.2}s the faults are over",
        history.now().as_secs_f64()
    ));
    let (mut jobs, mut sessions, mut settled) = (0, SessionStats::default(), FinalState::default());
    if found {
        clients.abort();
    } else {
        cluster.heal(HEAL_TIMEOUT).await;
        (jobs, sessions, (), ()) = clients.await.expect("the clients");
        settled = invariants::check_final_state(&cluster, &workload).await;
        invariants::check_slots(&cluster).await;
    }
    drop(end_of_run);
    aborts.await.expect("the reader of the logs");
    watching.shutdown().await;

    let mut executed = ExecutionStats::default();
    if !cluster.has_containers() {
        let text = std::fs::read_to_string(&execution_log).unwrap_or_default();
        let names = cluster.node_ids_by_place();
        executed = invariants::check_executions(&history, &text, &settled, &faults, &names);
    }
    let mut loud = BTreeMap::new();
    for id in cluster.ids() {
        let log = cluster.node(id).log();
        for (what, count) in invariants::check_logs(&history, id, &log) {
            *loud.entry(what).or_default() += count;
        }
    }
    for kind in plan.kinds() {
        let mut of_it = faults.iter().filter(|done| done.step.kind == kind);
        // A run that ended early because of a violation does not get to all planned faults.
        if !found && !of_it.any(|done| done.seen.is_ok()) {
            let what = format!("{} was planned and never seen to happen", kind.name());
            history.violated(Invariant::Faults, what);
        }
    }
    let report = Report {
        settings: settings.clone(),
        harmed,
        jobs,
        acknowledged: history.acknowledgements(),
        tally: history.figures(),
        samples: history.samples(),
        gaps: report::gaps(&faults, &history.accepted()),
        faults,
        settled,
        executed,
        sessions,
        checks: history.checks(),
        mix: mix.stats().clone(),
        rss_kb: usage.rss_kb.load(Ordering::Relaxed),
        disk_kb: usage.disk_kb.load(Ordering::Relaxed),
        loud,
        violations: history.violations(),
    };
    // A violation may not come again, so its evidence stays.
    if settings.keep || !report.violations.is_empty() {
        cluster.keep();
    }
    report
}

/// Returns as soon as one of these invariants is violated.
async fn found(history: &History, until: &[String]) {
    loop {
        let broken = history.violations();
        if broken
            .iter()
            .any(|violation| until.contains(&violation.invariant.to_string()))
        {
            return;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Leaves the cluster alone for some time, and reports its false alarms.
async fn expect_calm(cluster: &ChaosCluster, length: Duration) -> Option<()> {
    let mut alarms = Alarms::watch(cluster).await?;
    tokio::time::sleep(length).await;
    alarms.check_logs();
    alarms.check_losses().await
}

/// Number of retries for a fault that did not take effect, with no other fault in progress, and the
/// pause before each.
const SOLO_RETRIES: u32 = 5;
const SOLO_RETRY_DELAY: Duration = Duration::from_secs(2);

/// Injects the planned faults until the time is up and every kind has been injected.
async fn harm(context: &Arc<FaultContext>, plan: &FaultPlan, length: Duration) -> Vec<FaultRecord> {
    if plan.steps.is_empty() {
        Box::pin(expect_calm(&context.cluster, length)).await;
        return Vec::new();
    }

    let began = Instant::now();
    let minority = context.cluster.minority();
    let mut slots = FaultSlots::default();
    let mut tasks = JoinSet::new();
    let mut all = Vec::new();
    let kinds = plan.kinds();
    for (n, step) in plan.steps.iter().enumerate() {
        if n >= kinds.len() && began.elapsed() >= length {
            break;
        }
        tokio::time::sleep_until((began + step.at).into()).await;
        while !slots.has_room(step.kind.reach(), minority) {
            let Some(done) = tasks.join_next().await else {
                break;
            };
            ended(context, &mut slots, &mut all, done);
        }
        slots.begins(step.kind.reach());
        let (context, step) = (Arc::clone(context), *step);
        tasks.spawn(async move { inject(&context, step).await });
    }
    while let Some(done) = tasks.join_next().await {
        ended(context, &mut slots, &mut all, done);
    }
    // Another fault may have prevented one from taking effect, so it is retried alone.
    let missing = |all: &[FaultRecord], kind| {
        let mut begun = all.iter().filter(|done| done.step.kind == kind).peekable();
        begun.peek().is_some() && !begun.any(|done| done.seen.is_ok())
    };
    for step in plan.steps.iter().filter(|step| kinds.contains(&step.kind)) {
        for _ in 0..SOLO_RETRIES {
            // A run that has failed needs no further evidence.
            if !missing(&all, step.kind) || !context.cluster.history.violations().is_empty() {
                break;
            }
            tokio::time::sleep(SOLO_RETRY_DELAY).await;
            slots.begins(step.kind.reach());
            let (context_of, step) = (Arc::clone(context), *step);
            let done = tokio::spawn(async move { inject(&context_of, step).await }).await;
            ended(context, &mut slots, &mut all, done);
        }
    }
    all
}

fn ended(
    context: &FaultContext,
    slots: &mut FaultSlots,
    all: &mut Vec<FaultRecord>,
    done: Result<FaultRecord, tokio::task::JoinError>,
) {
    let history = &context.cluster.history;
    match done {
        Ok(done) => {
            let kind = done.step.kind;
            slots.ends(kind.reach());
            let at = history.now().as_secs_f64();
            let count = history.acknowledgements();
            match &done.seen {
                Ok(what) => say(&format!(
                    "{at:8.2}s {count:6} jobs  {}: {what}",
                    kind.name()
                )),
                Err(why) => say(&format!(
                    "{at:8.2}s {count:6} jobs  {} NOT SEEN: {why}",
                    kind.name()
                )),
            }
            all.push(done);
        }
        Err(error) => history.violated(Invariant::Faults, format!("a fault has failed: {error}")),
    }
}
