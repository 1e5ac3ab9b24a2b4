//! Runs that begin on the node of their interpreter before they are committed.

use quorun_tests::{Client, Cluster, Executor, Plan, eventually};
use serde_json::{Value, json};

use super::state::begin_through;
use super::{create, run};

async fn figure(client: &Client, name: &str, labels: &[(&str, &str)]) -> f64 {
    client.figures().await.sum(name, labels)
}

async fn started_early(client: &Client) -> f64 {
    figure(client, "quorun_runs_started_early_total", &[]).await
}

/// Waits until a node has this many interpreters.
async fn interpreters(client: &Client, count: f64) {
    eventually("the node has its interpreters", async || {
        let now = figure(client, "quorun_sandboxes", &[("state", "sessions")]).await;
        (now == count).then_some(()).ok_or(now)
    })
    .await;
}

/// Creates a session with `n = 0`. Returns it with its node, which does not lead.
async fn counter(cluster: &Cluster) -> (String, u64) {
    let session = create(cluster.any(), &json!({})).await;
    let home = run(cluster.any(), &session, "n = 0").await["node"].as_u64();
    let home = home.expect("a node");
    let request = json!({ "node": home % 3 + 1 });
    eventually("another node leads", async || {
        let moved = cluster.any().post_json("/v1/cluster/leader", &request);
        let moved = moved.await;
        let is_moved = moved.status == 200 && moved.json()["leader"] == request["node"];
        is_moved.then_some(()).ok_or(moved.text())
    })
    .await;
    cluster.agree().await;
    (session, home)
}

/// Adds one to `n` in the session's interpreter, and checks the result.
async fn count(client: &Client, session: &str, before: &str, expected: u32) -> Value {
    let answer = run(client, session, &format!("{before}\nn += 1\nprint(n)")).await;
    assert_eq!(answer["stdout"], format!("{expected}\n"), "{answer}");
    assert_eq!(answer["restored"], Value::Null, "{answer}");
    answer
}

#[test]
async fn runs_start_early_through_every_node_and_count_once() {
    let cluster = Cluster::of_processes().await;
    let (session, home) = counter(&cluster).await;
    let mut n = 0;
    for client in cluster.clients() {
        eventually("one entry has a run and its result", async || {
            n += 1;
            let answer = count(client, &session, "", n).await;
            let timings = &answer["timings"];
            let ms = |name: &str| timings[name].as_u64().expect(name);
            assert!(ms("total_ms") >= ms("attempt_ms"), "{answer}");
            let is_one = answer["submitted_at"] == answer["finished_at"];
            is_one.then_some(()).ok_or(answer)
        })
        .await;
        // The result follows in an entry of its own.
        for slow in [
            "import time; time.sleep(0.1)",
            "import os; open('large', 'wb').write(os.urandom(300_000))",
        ] {
            n += 1;
            count(client, &session, slow, n).await;
        }
    }
    assert!(started_early(cluster.client(home)).await >= 3.0);
    eventually("each run is counted once", async || {
        let mut counted = 0.0;
        for client in cluster.clients() {
            counted += figure(client, "quorun_attempts_finished_total", &[]).await;
        }
        (counted == f64::from(2 + n)).then_some(()).ok_or(counted)
    })
    .await;
    cluster.agree().await;
}

#[test]
async fn early_run_is_followed_interrupted_and_cancelled() {
    let cluster = Cluster::of_processes().await;
    let (session, home) = counter(&cluster).await;
    let client = cluster.client(home % 3 + 1);
    let endless = json!({ "code": "import time\nn += 1\nprint('begun')\ntime.sleep(55)", "limits": { "wall_ms": 60_000 } });
    // Another node would submit the run itself if this one were slow.
    let submitter = cluster.client(home);
    begin_through(submitter, client, &session, &endless).await;
    assert_eq!(started_early(cluster.client(home)).await, 1.0);
    let ended = client.post(&format!("{session}/interrupt"), "").await;
    assert_eq!(ended.expect(200)["error"]["name"], "KeyboardInterrupt");
    cluster.agree().await;
    let job = begin_through(submitter, client, &session, &endless).await;
    assert_eq!(started_early(cluster.client(home)).await, 2.0);
    let job = format!("/v1/jobs/{}", job["id"].as_str().expect("an id"));
    assert_eq!(client.delete(&job).await.json()["verdict"], "cancelled");
    assert_eq!(run(client, &session, "print(n)").await["stdout"], "1\n");
}

#[test]
async fn interpreter_ends_with_its_session() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let client = cluster.any();
    let (removed, kept) = (
        create(client, &json!({})).await,
        create(client, &json!({})).await,
    );
    for session in [&removed, &kept] {
        run(client, session, "n = 0").await;
    }
    interpreters(client, 2.0).await;
    assert_eq!(client.delete(&removed).await.status, 204);
    interpreters(client, 1.0).await;
    count(client, &kept, "", 1).await;
}

#[test]
async fn interpreter_with_least_to_lose_gives_way() {
    let plan = Plan::new(Executor::Process).nodes(1);
    let cluster = Cluster::start(plan.arg("--live-sessions=1")).await;
    let client = cluster.any();
    let mut sessions = Vec::new();
    for code in ["n, rest = 0, (n for n in [])", "import logging", "n = 0"] {
        sessions.push(create(client, &json!({})).await);
        run(client, &sessions[sessions.len() - 1], code).await;
    }
    count(client, &sessions[0], "", 1).await;
}

#[test]
async fn refused_run_changes_nothing() {
    let plan = Plan::new(Executor::Process).arg("--max-queue-mb=1");
    let cluster = Cluster::start(plan.arg("--max-source-kb=1024")).await;
    let (session, home) = counter(&cluster).await;
    // Another node would answer "unconfirmed" if this one were slow.
    let client = cluster.client(home);
    // Only together with the state is the run too large for the queue.
    run(client, &session, "pad = 'x' * 30_000").await;
    let files = (0..65).map(|n| json!({ "name": n.to_string(), "content": "x".repeat(16_000) }));
    let heavy = json!({ "code": "n = 100", "files": Vec::from_iter(files) });
    let refused = client.post_json(&format!("{session}/runs"), &heavy).await;
    refused.problem(429, "queue-full");
    interpreters(client, 0.0).await;
    let after = run(client, &session, "import os\nprint(n, os.listdir())").await;
    assert_eq!(after["stdout"], "0 []\n", "{after}");
    assert_eq!(after["restored"]["from_run"], 2);
}

#[test]
async fn competing_runs_keep_their_interpreter() {
    let cluster = Cluster::of_processes().await;
    let (session, _) = counter(&cluster).await;
    let runs = (0..12).map(|n| run(cluster.client(n % 3 + 1), &session, "n += 1"));
    for answer in futures::future::join_all(runs).await {
        assert_eq!(answer["restored"], Value::Null, "{answer}");
    }
    count(cluster.any(), &session, "", 13).await;
}

#[test]
async fn runs_with_something_to_lose_wait_for_their_commit() {
    let plan = Plan::new(Executor::Process).arg("--network-allow=example.org");
    let cluster = Cluster::start(plan).await;
    for (settings, code) in [
        (json!({}), "n, lock = 0, __import__('threading').Lock()"),
        (json!({ "network": ["example.org"] }), "n = 0"),
    ] {
        let session = create(cluster.any(), &settings).await;
        run(cluster.any(), &session, code).await;
        for (client, n) in cluster.clients().into_iter().zip(1..) {
            count(client, &session, "", n).await;
        }
    }
    for client in cluster.clients() {
        assert_eq!(started_early(client).await, 0.0);
    }
}

#[test]
async fn early_run_without_majority_changes_nothing() {
    let mut cluster = Cluster::of_processes().await;
    let (session, home) = counter(&cluster).await;
    let client = cluster.client(home).clone();
    interpreters(&client, 1.0).await;
    let others = [home % 3 + 1, (home + 1) % 3 + 1];
    for other in others {
        cluster.node(other).kill();
    }
    let code = json!({ "code": "n = 100\nopen('f', 'w').close()" });
    let refused = client.post_json(&format!("{session}/runs"), &code).await;
    assert_eq!(refused.status, 503, "{}", refused.text());
    assert_eq!(started_early(&client).await, 1.0);
    interpreters(&client, 0.0).await;
    for other in others {
        cluster.node(other).start();
    }
    cluster.ready().await;
    let after = run(&client, &session, "import os\nprint(n, os.listdir())").await;
    assert_eq!(after["stdout"], "0 []\n", "{after}");
    assert_eq!(after["restored"]["from_run"], 1);
}

#[test]
async fn run_passes_an_interpreter_whose_node_hangs() {
    let mut cluster = Cluster::of_processes().await;
    let (session, home) = counter(&cluster).await;
    let client = cluster.client(home % 3 + 1).clone();
    count(&client, &session, "", 1).await;
    cluster.node(home).pause();
    let moved = run(&client, &session, "n += 1\nprint(n)").await;
    assert_eq!(moved["stdout"], "2\n", "{moved}");
    assert_eq!(moved["restored"]["from_run"], 2);
    // The node finds the run that was sent to it.
    cluster.node(home).resume();
    cluster.all_work().await;
    count(cluster.client(home), &session, "", 3).await;
    cluster.agree().await;
}
