//! Simulation of a cluster under faults that are generated from a seed.
//!
//! A run has up to five unequal nodes on a simulated network ([`turmoil`]), with simulated disks
//! and clocks (`quorun_consensus::simulation`) and container engines
//! (`quorun_sandbox::simulation`). Above these, each [`process`] runs the production code.
//! [`client`]s submit, retry, read and cancel jobs, and use [`sessions`].
//!
//! The invariants of [`history`] hold in every scenario. The scenarios are a [`storm`] of short
//! faults, [`retention`] in such a storm, the lasting [`sickness`] of one node, a failover on a slow
//! [`background`], and [`pairs`] of faults on such a background.
//! `docs/internals/simulation.md` has the commands.
//!
//! The seed determines the plan of faults exactly, and all random choices of consensus, clients,
//! disks and network. It does not determine the order in which tokio polls futures that are ready
//! at the same time, which cannot be seeded in stable builds. Two runs of a seed therefore have the
//! same faults at the same times and nearly the same history, but may differ in single messages.
//! Repeat a failed seed a few times.

#![allow(clippy::unwrap_used)]

mod background;
mod client;
mod cluster;
mod faults;
mod history;
mod judge;
mod late_events;
mod node;
mod pairs;
#[cfg(feature = "bugs")]
mod planted;
mod process;
mod retention;
mod sessions;
mod sickness;
mod stale_read;
mod storm;
mod summary;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, Once, PoisonError};
use std::time::Duration;

use quorun_consensus::simulation::{DiskFault, PortFault};
use quorun_sandbox::simulation::EngineFault;
use rand::SeedableRng as _;
use rand::rngs::SmallRng;

use self::sickness::{Role, Sickness};
use self::summary::Summary;

/// Seeds of the storms that every run of the tests covers.
const FIXED: Range<u64> = 0..6;

thread_local! {
    /// First panic of a task on this thread. tokio does not propagate panics of tasks.
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Installs a hook that records panics of simulating threads. The previous hook still runs.
fn note_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let usual = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            PANIC.with_borrow_mut(|panic| panic.get_or_insert_with(|| info.to_string()).len());
            usual(info);
        }));
    });
}

/// Serializes the tests, because bugs are enabled for the whole process and a run uses all
/// processors.
fn alone() -> MutexGuard<'static, ()> {
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Clone, Copy, Debug)]
enum Scenario {
    Storm,
    Retention,
    Sick(Role, Sickness),
    AllSlow(Duration),
    Failover,
    Pairs,
}

impl Scenario {
    fn run(self, seed: u64) -> Result<Summary, String> {
        // The longer time shows whether a sick node returns too early.
        let lasts = Duration::from_secs(if seed.is_multiple_of(2) { 14 } else { 40 });
        match self {
            Self::Storm => storm::run(seed),
            Self::Failover => background::failover(seed),
            Self::Pairs => pairs::run(seed),
            Self::Retention => retention::run(seed),
            Self::Sick(role, sickness) => sickness::one_sick(seed, sickness, role, lasts),
            Self::AllSlow(sync) => sickness::all_slow(seed, sync, lasts),
        }
    }
}

/// Runs each scenario with each seed, on one thread per processor. Returns the sum of the successful
/// runs, and the errors of the others.
fn run_all(scenarios: &[Scenario], seeds: Range<u64>) -> (Summary, Vec<String>) {
    note_panics();
    let runs =
        Mutex::new(seeds.flat_map(|seed| scenarios.iter().map(move |scenario| (scenario, seed))));
    let next = || runs.lock().unwrap().next();
    let results = Mutex::new((Summary::default(), Vec::new()));
    let work = || {
        while let Some((scenario, seed)) = next() {
            PANIC.set(None);
            let name = format!("SEED={seed} SCENARIO='{scenario:?}'");
            match scenario.run(seed) {
                Ok(summary) => {
                    eprintln!("{name} held; longest wait {:?}", summary.longest_wait);
                    results.lock().unwrap().0.add(&summary);
                }
                Err(wrong) => {
                    eprintln!("{name} failed: {wrong}");
                    results.lock().unwrap().1.push(format!("{name}: {wrong}"));
                }
            }
        }
    };

    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(work);
        }
    });
    results.into_inner().unwrap()
}

/// Checks scenarios with the `usual` seeds, unless the environment selects others. Of `SEEDS`, they
/// get one in `divisor`.
fn check(mut scenarios: Vec<Scenario>, usual: Range<u64>, divisor: u64) -> Summary {
    let mut seeds = usual;
    if let Some(seed) = variable("SEED") {
        let log = std::env::var("RUST_LOG").unwrap_or_else(|_| "quorun=info".to_owned());
        let _ = tracing_subscriber::fmt()
            .with_env_filter(log)
            .with_writer(std::io::stderr)
            .try_init();
        seeds = seed..seed + 1;
    } else if let Some(count) = variable("SEEDS") {
        let first = variable("FIRST").unwrap_or(0);
        seeds = first..first + count.div_ceil(divisor);
    }
    if let Ok(part) = std::env::var("SCENARIO") {
        scenarios.retain(|scenario| format!("{scenario:?}").contains(&part));
    }

    let _alone = alone();
    let (summary, failures) = run_all(&scenarios, seeds);
    eprintln!("{summary}");
    assert!(
        failures.is_empty(),
        "set the variables to repeat a run:\n{}",
        failures.join("\n")
    );
    summary
}

/// Returns whether the tests run only a selection of their scenarios.
fn is_short() -> bool {
    ["SEED", "SEEDS", "SCENARIO"]
        .iter()
        .all(|name| std::env::var_os(name).is_none())
}

fn variable(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name}={text}")))
}

#[test]
fn seeds() {
    let summary = check(vec![Scenario::Storm], FIXED, 1);
    // What never occurs is not tested. A small number of seeds need not produce all faults.
    if summary.runs as u64 >= FIXED.end {
        assert_eq!(summary.never(), Vec::<&str>::new(), "never happened");
        assert!(summary.session_runs > 0, "no session was used");
    }
}

#[test]
fn slow_cluster_elects_a_leader() {
    check(vec![Scenario::Failover], 0..2, 5);
}

#[test]
fn no_job_pays_for_pairs_of_faults() {
    check(vec![Scenario::Pairs], 0..4, 1);
}

/// In this seed, a leader misses the reports of its successor just before it is deposed.
#[test]
fn deposed_leader_declares_nobody_lost() {
    if is_short() {
        check(vec![Scenario::Pairs], 36..37, 1);
    }
}

/// In this seed, a node falls silent before all others have copied its last checkpoint.
#[test]
fn restore_does_not_wait_for_a_silent_source() {
    if is_short() {
        let deaf = Scenario::Sick(Role::Follower, Sickness::Port(PortFault::Deaf));
        check(vec![deaf], 2..3, 1);
    }
}

#[test]
fn records_expire_on_time() {
    check(vec![Scenario::Retention], 0..1, 5);
}

#[test]
fn work_finishes_beside_a_sick_node() {
    let scenarios = if is_short() {
        vec![
            Scenario::Sick(Role::Leader, Sickness::Log(DiskFault::Stalled)),
            Scenario::Sick(Role::Leader, Sickness::Port(PortFault::Blocked)),
            Scenario::Sick(Role::Follower, Sickness::FullDisk),
            Scenario::Sick(Role::Leader, Sickness::Log(DiskFault::Bursts)),
            Scenario::Sick(Role::Follower, Sickness::Engine(EngineFault::CannotFork)),
            Scenario::Sick(Role::Leader, Sickness::Engine(EngineFault::CreationHangs)),
        ]
    } else {
        let in_both_roles =
            |sickness| [Role::Leader, Role::Follower].map(|role| Scenario::Sick(role, sickness));
        Sickness::ALL.map(in_both_roles).concat()
    };
    check(scenarios, 0..1, 10);
}

#[test]
fn equally_slow_disks_raise_no_alarm() {
    let syncs_ms: &[u64] = if is_short() {
        &[1_000]
    } else {
        &[5, 300, 1_000, 2_500]
    };
    let scenarios = syncs_ms
        .iter()
        .map(|ms| Scenario::AllSlow(Duration::from_millis(*ms)));
    check(scenarios.collect(), 0..1, 10);
}

#[test]
fn fault_plan_depends_only_on_seed() {
    let plan = |seed| {
        let mut rng = SmallRng::seed_from_u64(seed);
        faults::plan(&mut rng, 3, Duration::from_secs(20))
    };
    for seed in FIXED {
        assert_eq!(plan(seed), plan(seed));
        assert_ne!(plan(seed), plan(seed + 1));
    }
    let kinds: BTreeSet<_> = (0..64)
        .flat_map(plan)
        .map(|planned| planned.fault.kind())
        .collect();
    assert_eq!(
        kinds.len(),
        faults::NAMES.len(),
        "some fault is never drawn"
    );
}
