//! A short chaos run with a fixed seed, in which every kind of fault and of job occurs and no
//! invariant may be violated, and regression tests for bugs that longer runs have found.

use std::sync::Arc;
use std::time::Duration;

use quorun_tests::chaos::cluster::{ChaosCluster, PowerLossTargets, Shape};
use quorun_tests::chaos::history::History;
use quorun_tests::chaos::plan::FaultPlan;
use quorun_tests::chaos::{self, Settings};
use quorun_tests::{LONG, eventually};

#[test]
async fn invariants_hold_under_all_faults() {
    let settings = Settings {
        seed: 20_260_801,
        length: Duration::from_secs(45),
        nodes: 3,
        kinds: FaultPlan::usual(),
        pause: Duration::from_millis(1500),
        // The machine may be busy.
        rate: 8.0,
        mix_rate: 2.0,
        jobs: u64::MAX,
        long: false,
        args: Vec::new(),
        env: Vec::new(),
        until: Vec::new(),
        keep: false,
    };
    let report = chaos::run(&settings).await;
    let (table, reproduce) = (report.table(), report.reproduce());
    assert!(report.passed(), "{table}\nREPRODUCE: {reproduce}");
    // The run must also have observed enough.
    assert!(report.acknowledged > 100, "{} jobs", report.acknowledged);
    assert!(report.samples.1 > 50, "{:?} states", report.samples);
    assert!(report.sessions.restored > 0, "{:?}", report.sessions);
    assert!(report.sessions.commands > 0, "{:?}", report.sessions);
}

#[test]
async fn initial_node_rejoins_after_others_are_replaced() {
    let shape = Shape {
        nodes: 3,
        slots: 2,
        power_loss: PowerLossTargets::None,
        args: Vec::new(),
        env: Vec::new(),
    };
    let cluster = ChaosCluster::start(&shape, Arc::new(History::default())).await;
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
