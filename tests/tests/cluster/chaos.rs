//! A short chaos run with a fixed seed, in which every kind of fault and of job occurs and no
//! invariant may be violated, and regression tests for bugs that longer runs have found.

use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use quorun_harness::by_profile;
use quorun_tests::chaos::cluster::{ChaosCluster, Shape};
use quorun_tests::chaos::history::History;
use quorun_tests::chaos::plan::{FaultPlan, Kind, Sickness};
use quorun_tests::chaos::report::Report;
use quorun_tests::chaos::{self, Settings};
use quorun_tests::{Executor, LONG, eventually};

pub(crate) fn usual() -> Settings {
    Settings {
        seed: 20_260_801,
        length: Duration::from_secs(45),
        needs_all_faults: true,
        nodes: 3,
        executor: Executor::Process,
        kinds: FaultPlan::usual(Executor::Process),
        pause: Duration::from_millis(1500),
        // The host may be busy.
        rate: 8.0,
        mix_rate: 2.0,
        jobs: u64::MAX,
        long: false,
        sweep_s: 30,
        postgres: None,
        args: Vec::new(),
        env: Vec::new(),
        until: Vec::new(),
        keep: false,
    }
}

/// Runs a test that must pass, and must have made these kinds of checks.
pub(crate) async fn passes(settings: &Settings, checks: &[&str]) -> Report {
    let report = chaos::run(settings).await;
    let table = report.table();
    assert!(
        report.passed(),
        "{table}\nSAME SEED: {}",
        report.reproduce()
    );
    for kind in checks {
        assert!(report.checks.contains_key(*kind), "no {kind}:\n{table}");
    }
    report
}

#[test(long)]
async fn invariants_hold_under_all_faults() {
    let checks = [
        "sqlite-journal after a fork",
        "sqlite-wal after a rewind",
        "mmap after a backup",
        "git after a fork",
        "number by native, side by side",
        "answer accepted, by E2B",
        "answer accepted, by MCP",
        "purge of the last run",
    ];
    let mut settings = usual();
    // A lasting fault takes long, so the short run has only one. `sick_nodes.rs` has the others.
    settings.kinds.retain(|kind| match kind {
        Kind::Lasting(sickness) => by_profile(*sickness == Sickness::StalledDisk, true),
        _ => true,
    });
    let report = passes(&settings, &checks).await;
    // The run must also have observed enough.
    assert!(report.acknowledged > 100, "{} jobs", report.acknowledged);
    assert!(report.samples.1 > 50, "{:?} states", report.samples);
    assert!(report.sessions.restored > 0, "{:?}", report.sessions);
    assert!(report.sessions.commands > 0, "{:?}", report.sessions);
}

#[test]
async fn no_fault_begins_after_the_time_is_up() {
    let settings = Settings {
        length: Duration::from_secs(1),
        needs_all_faults: false,
        kinds: vec![Kind::KillLeader, Kind::KillFollower, Kind::Split],
        pause: Duration::from_secs(3),
        mix_rate: 0.0,
        ..usual()
    };
    assert_eq!(chaos::run(&settings).await.faults.len(), 1);
}

pub fn long_run() -> Result<(), String> {
    by_profile(
        Err("is part of the long run: ./deploy.sh test --long".to_owned()),
        Ok(()),
    )
}

#[test(needs = long_run())]
async fn invariants_hold_on_native_nodes() {
    let settings = Settings {
        executor: Executor::Native,
        kinds: FaultPlan::usual(Executor::Native),
        rate: 4.0,
        mix_rate: 1.0,
        ..usual()
    };
    passes(&settings, &["git after a fork", "mmap after a backup"]).await;
}

/// Returns the directory in which Debian has the programs of PostgreSQL.
fn postgres() -> Result<PathBuf, String> {
    long_run()?;
    // The server refuses root, which therefore starts it in a user namespace.
    let namespace = Command::new("unshare")
        .args(["--map-user=1", "true"])
        .status();
    if rustix::process::getuid().is_root() && !namespace.is_ok_and(|status| status.success()) {
        return Err("needs another user than root, or user namespaces".to_owned());
    }
    let versions = std::fs::read_dir("/usr/lib/postgresql")
        .into_iter()
        .flatten()
        .flatten();
    versions
        .map(|version| version.path().join("bin"))
        .find(|directory| directory.join("pg_amcheck").exists())
        .ok_or_else(|| "needs PostgreSQL 14 or newer: apt-get install postgresql".to_owned())
}

#[test(needs = postgres())]
async fn postgres_stays_whole_under_faults() {
    let settings = Settings {
        length: Duration::from_secs(120),
        kinds: vec![Kind::KillAll, Kind::RollingRestart, Kind::Backup],
        // A database needs some seconds to recover, and to be checked.
        pause: Duration::from_secs(15),
        rate: 1.0,
        mix_rate: 0.0,
        postgres: postgres().ok(),
        ..usual()
    };
    let checks = [
        "postgres after a fork",
        "postgres after a rewind",
        "postgres after a restore",
    ];
    passes(&settings, &checks).await;
}

#[test]
async fn initial_node_rejoins_after_others_are_replaced() {
    let cluster = ChaosCluster::start(&Shape::default(), Arc::new(History::default())).await;
    for place in [1, 2] {
        let _reserved = cluster.reserve([place]);
        cluster.node(place).kill();
        let name = match cluster.replace(place, LONG).await {
            Ok(name) => name,
            Err(why) => panic!("no new node: {why}\n{}", cluster.diagnostics().await),
        };
        assert!(name > 3, "a new node has a new id, not {name}");
        // Until the new node can vote, two of the voters are left and both are needed, even while
        // the change is half done.
        let client = cluster.client(3, LONG);
        eventually("three nodes vote", async || {
            let status = client.cluster().await;
            let nodes = status["nodes"].as_array().expect("nodes");
            let voters = nodes.iter().filter(|node| node["role"] == "voter").count();
            if voters == 3 && status["voters_changing"] == false {
                Ok(())
            } else {
                Err(status.to_string())
            }
        })
        .await;
    }
    // The nodes in its own list no longer exist under these ids.
    let _reserved = cluster.reserve([3]);
    cluster.node(3).kill();
    cluster.node(3).start();
    cluster
        .until_ready(3, LONG)
        .await
        .expect("it is ready again");
}
