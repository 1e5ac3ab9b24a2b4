//! Nodes of the last release and of this version in one cluster.

use quorun_tests::{Cluster, Plan, eventually, program};
use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster::membership::restart_one_by_one;

#[test(needs = program::last_release())]
async fn rolling_upgrade_fails_no_request() {
    let old = program::last_release().expect("the last release");
    restart_one_by_one(|plan| plan.program(old)).await;
}

#[test(needs = program::last_release())]
async fn rolling_upgrade_holds_work_and_requests_until_old_rules_end() {
    // Without its third node, the last release keeps to the rules that it begins with.
    let old = program::last_release().expect("the last release");
    let plan = Plan::new(quorun_tests::Executor::Process).program(old);
    let mut cluster = Cluster::start_without_third(plan.arg("--node-timeout-ms=120000")).await;
    let mut executor = cluster.joining();
    executor.args.push("--executor-only".into());
    let executor = cluster.start_joining(executor).await;
    let client = cluster.client(1).clone();
    let change = async |method: Method, problem: Value| {
        let request = client.request(method, "/v1/problems/p");
        client.send(request.json(&problem)).await
    };
    let problem = json!({ "tests": [{ "expected": "1" }] });
    change(Method::PUT, problem).await.expect(201);
    let edit = || change(Method::PATCH, json!({ "title": "new" }));

    // The worker node is not lost for a long time, and may be of any version until it reports.
    cluster.kill_all();
    for id in [1, 2] {
        cluster.node(id).settings().program = None;
        cluster.node(id).start();
    }
    for id in [1, 2] {
        eventually("the node names the old rules", async || {
            match cluster.node(id).ready().await {
                Err(reasons) if reasons.contains("the ledger has older rules") => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
    }
    let job = json!({ "language": "bash", "source": "echo done" });
    let job = client.submit(&job).await;
    edit().await.problem(409, "older-nodes");
    assert_eq!(client.job(&job).await["state"], "queued");

    let restart = cluster.node(executor).restart();
    let (edited, ()) = tokio::join!(edit(), restart);
    edited.expect(200);
    let done = client.finished(&job).await;
    assert_eq!(done["stdout"], "done\n", "{done}");
    assert_eq!(done["attempts"], 1, "{done}");
    cluster.settle().await;
}

#[test(needs = program::last_release())]
async fn rolling_upgrade_admits_the_last_release_to_a_new_cluster() {
    let mut cluster =
        Cluster::start_without_third(Plan::new(quorun_tests::Executor::Process)).await;
    cluster.node(3).settings().program = program::last_release().ok();
    cluster.node(3).restart().await;
    cluster.run_job_on_each_node().await;
    cluster.settle().await;
}
