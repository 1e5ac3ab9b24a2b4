//! Rounds of reclaiming cost a node no memory, although each opens two databases.

use quorun_tests::{Cluster, Executor, Plan, eventually};
use reqwest::Method;
use serde_json::json;

/// Returns the anonymous memory of a process, in KiB.
fn anonymous_kib(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let (_, rest) = status.split_once("RssAnon:").unwrap();
    rest.split_whitespace().next().unwrap().parse().unwrap()
}

#[test(long)]
async fn memory_is_level_over_many_reclaims() {
    const WARM_UP: usize = 5;
    const ROUNDS: usize = 250;
    const GROWTH_KIB: u64 = 12 << 10;

    let plan = Plan::new(Executor::Noop).nodes(1);
    let mut cluster = Cluster::start(plan.arg("--reclaim-interval-s=1")).await;
    let client = cluster.any().clone();
    let node = cluster.node(1);
    let mut before = 0;
    for round in 0..WARM_UP + ROUNDS {
        if round == WARM_UP {
            before = anonymous_kib(node.pid().unwrap());
        }
        let problem = json!({ "title": round.to_string(), "tests": [{ "expected": "1" }] });
        let request = client.request(Method::PUT, "/v1/problems/one");
        let stored = request.json(&problem).send().await.unwrap();
        assert!(stored.status().is_success(), "{stored:?}");

        eventually("a round has ended", async || {
            let rounds = node.log().matches("was erased").count();
            (rounds > round).then_some(()).ok_or(rounds)
        })
        .await;
    }

    let after = anonymous_kib(node.pid().unwrap());
    quorun_tests::say(&format!("{before} KiB became {after} KiB"));
    assert!(after < before + GROWTH_KIB, "{before} KiB, then {after}");
}
