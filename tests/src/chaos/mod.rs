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
use self::plan::{FaultPlan, Kind, Reach, Step};
use self::report::Report;
use self::sessions::SessionStats;
use self::sick::Alarms;
use self::workload::Workload;
use crate::Executor;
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
    /// Goes on beyond that until every kind of fault has occurred.
    pub needs_all_faults: bool,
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
    /// Directory with the programs of PostgreSQL, which is then among the writers in sessions.
    pub postgres: Option<PathBuf>,
    /// Additional options for every node.
    pub args: Vec<String>,
    /// Additional environment variables for every node.
    pub env: Vec<(String, String)>,
    /// Invariants whose violation ends the run immediately.
    pub until: Vec<String>,
    /// Keeps the directories and logs of the nodes.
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
    let execution_log = if cluster.has_sandboxes() {
        PathBuf::from("/dev/null")
    } else {
        cluster.directory().join("executions")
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
        faults = harm(&context, &plan, settings) => (faults, false),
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
    if !cluster.has_sandboxes() {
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
    // A run that ended early because of a violation has no records of its faults.
    if !found {
        invariants::check_given_up(&history, &faults);
        check_coverage(&history, &plan, &faults, settings.needs_all_faults);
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
const SOLO_RETRIES: usize = 5;
const SOLO_RETRY_DELAY: Duration = Duration::from_secs(2);

/// Reports the kinds of faults that never took effect. That is no violation if the time ran out
/// before their last try.
fn check_coverage(history: &History, plan: &FaultPlan, faults: &[FaultRecord], needs_all: bool) {
    for kind in plan.kinds() {
        if was_seen(faults, kind) {
            continue;
        }
        let tries = faults.iter().filter(|done| done.step.kind == kind).count();
        if needs_all || tries > SOLO_RETRIES {
            let what = format!("{} was planned and never seen to happen", kind.name());
            history.violated(Invariant::Faults, what);
        } else {
            say(&format!("no time was left for {}", kind.name()));
        }
    }
}

fn was_seen(faults: &[FaultRecord], kind: Kind) -> bool {
    faults
        .iter()
        .any(|done| done.step.kind == kind && done.seen.is_ok())
}

/// Injects the planned faults. Those that are in progress when the time is up are completed.
async fn harm(
    context: &Arc<FaultContext>,
    plan: &FaultPlan,
    settings: &Settings,
) -> Vec<FaultRecord> {
    if plan.steps.is_empty() {
        Box::pin(expect_calm(&context.cluster, settings.length)).await;
        return Vec::new();
    }

    let mut injector = Injector {
        context,
        began: Instant::now(),
        slots: FaultSlots::default(),
        tasks: JoinSet::new(),
        records: Vec::new(),
    };
    // The plan begins with one fault of each kind.
    let (first, further) = plan.steps.split_at(plan.kinds().len());
    let limit = if settings.needs_all_faults {
        Duration::MAX
    } else {
        settings.length
    };
    injector.run(first, limit).await;

    // Another fault may have prevented one from taking effect, so it is retried alone.
    for step in first {
        for retry in 1..=SOLO_RETRIES {
            // A run that has failed needs no further evidence.
            if was_seen(&injector.records, step.kind)
                || !context.cluster.history.violations().is_empty()
            {
                break;
            }
            let again = Step {
                at: injector.began.elapsed() + SOLO_RETRY_DELAY,
                seed: step.seed.wrapping_add(retry as u64),
                ..*step
            };
            injector.run(&[again], limit).await;
        }
    }

    injector.run(further, settings.length).await;
    injector.records
}

/// The faults of a run that have begun.
struct Injector<'a> {
    context: &'a Arc<FaultContext>,
    began: Instant,
    slots: FaultSlots,
    tasks: JoinSet<FaultRecord>,
    records: Vec<FaultRecord>,
}

impl Injector<'_> {
    /// Injects the faults that can begin before the time `limit`, and waits for their end.
    async fn run(&mut self, steps: &[Step], limit: Duration) {
        let minority = self.context.cluster.minority();
        for &step in steps.iter().filter(|step| step.at < limit) {
            tokio::time::sleep_until((self.began + step.at).into()).await;
            while !self.slots.has_room(step.kind.reach(), minority) && self.finish_next().await {}
            if self.began.elapsed() >= limit {
                break;
            }
            self.slots.begins(step.kind.reach());
            let context = Arc::clone(self.context);
            self.tasks
                .spawn(async move { inject(&context, step).await });
        }
        while self.finish_next().await {}
    }

    /// Waits for the end of a fault, and records it. Returns false if none is in progress.
    async fn finish_next(&mut self) -> bool {
        let history = &self.context.cluster.history;
        match self.tasks.join_next().await {
            None => return false,
            Some(Err(error)) => {
                history.violated(Invariant::Faults, format!("a fault has failed: {error}"));
            }
            Some(Ok(done)) => {
                self.slots.ends(done.step.kind.reach());
                let at = history.now().as_secs_f64();
                let count = history.acknowledgements();
                let name = done.step.kind.name();
                match &done.seen {
                    Ok(what) => say(&format!("{at:8.2}s {count:6} jobs  {name}: {what}")),
                    Err(why) => say(&format!("{at:8.2}s {count:6} jobs  {name} NOT SEEN: {why}")),
                }
                self.records.push(done);
            }
        }
        true
    }
}
