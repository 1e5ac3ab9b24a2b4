//! Worker nodes: they run jobs and answer clients without a log or a ledger of their own.

use quorun_tests::node::Node;
use quorun_tests::{Client, Cluster, ExecutionRecorder, Tokens, eventually};
use serde_json::{Value, json};

use crate::cluster::files::{content, has, put, sha256};
use crate::cluster::membership::{ids, members, works};

/// Starts a worker node with the label `far`.
async fn join(cluster: &mut Cluster, more: &[&str]) -> u64 {
    let mut settings = cluster.joining();
    let options = ["--executor-only", "--label=far"].iter().chain(more);
    settings
        .args
        .extend(options.map(|&option| option.to_owned()));
    cluster.start_joining(settings).await
}

/// Returns a job that only worker nodes run.
fn far(mut job: Value) -> Value {
    job["requires"] = json!(["far"]);
    job
}

fn bash(source: &str) -> Value {
    far(json!({ "language": "bash", "source": source }))
}

/// Returns the member that a node has last followed.
fn upstream(cluster: &mut Cluster, node: u64) -> u64 {
    let log = cluster.node(node).log();
    let mut lines = log.lines().rev();
    let line = lines.find(|line| line.contains("following the ledger"));
    let (_, rest) = line.unwrap().split_once("upstream").unwrap();
    let mut numbers = rest.split(|c: char| !c.is_ascii_digit());
    numbers.find_map(|number| number.parse().ok()).unwrap()
}

async fn shown(client: &Client, node: u64, field: &str, value: Value) {
    eventually(&format!("node {node} has {field} {value}"), async || {
        let status = client.cluster().await;
        let mut nodes = status["nodes"].as_array().unwrap().iter();
        let found = nodes.any(|shown| shown["id"] == node && shown[field] == value);
        found.then_some(()).ok_or_else(|| status.to_string())
    })
    .await;
}

#[test]
async fn worker_node_runs_jobs_and_answers_clients_without_a_ledger() {
    let mut cluster = Cluster::of_processes().await;
    let before = json!({ "language": "bash", "source": "echo before" });
    let before = cluster.any().run(&before).await;
    let (first, second) = (join(&mut cluster, &[]).await, join(&mut cluster, &[]).await);
    members(&cluster, &[1, 2, 3], &[]).await;
    let client = cluster.client(second).clone();
    assert_eq!(
        ids(&client.cluster().await, "executor"),
        [first, second].into()
    );
    shown(&client, first, "alive", json!(true)).await;

    let mut jobs = vec![before];
    for (n, asked) in cluster.clients().into_iter().cycle().take(20).enumerate() {
        let done = asked.run(&bash(&format!("echo {n}"))).await;
        assert_eq!(done["stdout"], format!("{n}\n"));
        assert!(done["node"] == first || done["node"] == second, "{done}");
        assert_eq!(asked.lang("bash", "echo live").await.text(), "live\n");
        jobs.push(done);
    }
    cluster.all_show(&jobs).await;
    for path in ["/v1/jobs?limit=30", "/v1/jobs?limit=3&verdict=accepted"] {
        let own = client.get(path).await.expect(200);
        assert_eq!(own, cluster.client(1).get(path).await.expect(200));
    }

    let session = client
        .post_json("/v1/sessions", &json!({}))
        .await
        .expect(201);
    let runs = format!("/v1/sessions/{}/runs", session["id"].as_str().unwrap());
    for (n, asked) in cluster.clients().into_iter().enumerate() {
        let code = json!({ "code": "n = globals().get('n', -1) + 1; print(n)" });
        let run = asked.post_json(&runs, &code).await.expect(200);
        assert_eq!(run["stdout"], format!("{n}\n"));
    }

    let refused = client.get("/v1/cluster/backup").await;
    let problem = refused.problem(503, "node-failing");
    assert!(problem["detail"].to_string().contains("worker node"));
    for part in ["log", "ledger"] {
        assert!(!cluster.node(first).data().join(part).exists(), "{part}");
    }
    cluster.settle().await;
}

#[test]
async fn worker_node_keeps_only_files_that_it_has_used() {
    let mut cluster = Cluster::of_processes().await;
    let node = join(&mut cluster, &["--file-cache-mb=1"]).await;
    let files = [1, 2, 3].map(|seed| content(seed, 700_000));
    let directory = cluster.node(node).data().join("files");
    let cached = |file: &[u8]| directory.join(sha256(file)).exists();
    for file in &files[..2] {
        put(cluster.client(1), file).await.expect(201);
    }
    let mut job = bash("sha256sum");
    job["stdin_sha256"] = json!(sha256(&files[0]));
    let done = cluster.client(2).run(&job).await;
    assert_eq!(done["stdout"], format!("{}  -\n", sha256(&files[0])));
    assert!(cached(&files[0]) && !cached(&files[1]));

    put(cluster.client(node), &files[2]).await.expect(201);
    eventually("the older file leaves the cache", async || {
        let is_gone = !cached(&files[0]);
        is_gone.then_some(()).ok_or_else(String::new)
    })
    .await;
    has(cluster.client(node), &files[1]).await;
    cluster.node(node).kill();
    has(cluster.client(3), &files[2]).await;
}

#[test]
async fn running_job_outlives_the_member_that_its_worker_node_follows() {
    let mut cluster = Cluster::of_processes().await;
    let node = join(&mut cluster, &[]).await;
    let client = cluster.client(node).clone();
    let recorder = ExecutionRecorder::new();
    let id = client.submit(&far(recorder.gated("held"))).await;
    recorder.began("held", 1).await;

    // A paused member closes no connection.
    let paused = upstream(&mut cluster, node);
    cluster.node(paused).pause();
    assert_eq!(client.run(&bash("echo one")).await["stdout"], "one\n");
    assert_ne!(upstream(&mut cluster, node), paused);
    cluster.node(paused).resume();
    cluster.settle().await;
    let killed = upstream(&mut cluster, node);
    cluster.node(killed).kill();
    assert_eq!(client.run(&bash("echo two")).await["stdout"], "two\n");
    cluster.node(killed).restart().await;
    eventually("the node spares the leader", async || {
        let leader = cluster.leader().await;
        let spares = upstream(&mut cluster, node) != leader;
        spares.then_some(()).ok_or_else(String::new)
    })
    .await;
    let leader = cluster.leader().await;
    cluster.node(leader).kill();
    assert_eq!(client.run(&bash("echo three")).await["stdout"], "three\n");

    recorder.open_gate();
    assert_eq!(client.finished(&id).await["verdict"], "accepted");
}

#[test]
async fn job_of_a_killed_worker_node_runs_elsewhere() {
    let mut cluster = Cluster::of_processes().await;
    let node = join(&mut cluster, &[]).await;
    let recorder = ExecutionRecorder::new();
    let id = cluster.client(1).submit(&far(recorder.gated("lost"))).await;
    recorder.began("lost", 1).await;
    cluster.node(node).kill();
    shown(cluster.client(1), node, "lost", json!(true)).await;
    let other = join(&mut cluster, &[]).await;
    recorder.open_gate();
    let done = cluster.client(other).finished(&id).await;
    assert_eq!(
        (&done["node"], &done["attempts"]),
        (&json!(other), &json!(2))
    );

    // Its directory says what the node is.
    let arguments = cluster.node(node).settings().args.clone();
    cluster
        .node(node)
        .settings()
        .args
        .retain(|option| option != "--executor-only");
    cluster.node(node).start();
    assert!(!cluster.node(node).ends().await.success());
    assert!(
        cluster
            .node(node)
            .log()
            .contains("started with --executor-only")
    );
    cluster.node(node).settings().args = arguments;
    cluster.node(node).restart().await;
    works(&cluster, node).await;
}

#[test]
async fn leave_with_several_urls_needs_the_id() {
    let mut cluster = Cluster::of_processes().await;
    let node = join(&mut cluster, &[]).await;
    let urls = [1, node]
        .map(|id| cluster.client(id).url().to_owned())
        .join(",");
    let leave = async |id: Option<u64>| {
        let mut command = quorun_tests::program::command();
        command
            .args(["cluster", "leave"])
            .args(id.map(|id| id.to_string()))
            .env("QUORUN_URL", &urls);
        tokio::task::spawn_blocking(move || command.output().unwrap())
            .await
            .unwrap()
    };

    let refused = leave(None).await;
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("leave ID"),
        "{refused:?}"
    );
    let left = leave(Some(node)).await;
    assert!(left.status.success(), "{left:?}");
    assert!(!cluster.node(node).ends().await.success());
    assert_eq!(
        ids(&cluster.client(1).cluster().await, "voter"),
        [1, 2, 3].into()
    );
}

#[test]
async fn worker_node_leaves_after_its_jobs() {
    let mut cluster = Cluster::of_processes().await;
    let node = join(&mut cluster, &[]).await;
    let client = cluster.client(node).clone();
    let recorder = ExecutionRecorder::new();
    let id = client.submit(&far(recorder.gated("last"))).await;
    recorder.began("last", 1).await;
    let mut leave = quorun_tests::program::command();
    leave.args(["cluster", "leave", "--url", client.url()]);
    let leaves = tokio::task::spawn_blocking(move || leave.output().unwrap());
    shown(&client, node, "draining", json!(true)).await;
    recorder.open_gate();
    let left = leaves.await.unwrap();
    assert!(left.status.success(), "{left:?}");
    assert!(!cluster.node(node).ends().await.success());
    let client = cluster.client(1);
    eventually("node 1 has applied the removal", async || {
        let status = client.cluster().await;
        let is_gone = ids(&status, "executor").is_empty();
        is_gone.then_some(()).ok_or(status)
    })
    .await;
    let done = client.finished(&id).await;
    assert_eq!(
        (&done["verdict"], &done["attempts"]),
        (&json!("accepted"), &json!(1))
    );
}

#[test]
async fn worker_node_is_not_ready_without_a_majority() {
    let mut cluster = Cluster::of_processes().await;
    let node = join(&mut cluster, &[]).await;
    let leader = cluster.leader().await;
    for follower in (1..=3).filter(|id| *id != leader) {
        cluster.node(follower).kill();
    }
    eventually("the worker node is not ready", async || {
        let answer = cluster.client(node).get("/readyz").await;
        (answer.status == 503)
            .then_some(())
            .ok_or_else(|| answer.text())
    })
    .await;
    // Without any member, it still has the metrics that it counts itself.
    cluster.node(leader).kill();
    let figures = cluster.client(node).figures().await;
    assert!(figures.phase("read") > 0.0);
    assert!(!figures.types.contains_key("quorun_slots"));
}

#[test]
async fn worker_node_reports_all_jobs_and_its_oldest_attempt() {
    let mut cluster = Cluster::of_processes().await;
    let node = join(&mut cluster, &[]).await;
    let (client, member) = (cluster.client(node), cluster.client(1));
    let recorder = ExecutionRecorder::new();
    member.submit(&far(recorder.gated("held"))).await;
    for asked in [member, member, member, client] {
        assert_eq!(asked.lang("bash", "echo 1").await.text(), "1\n");
    }
    eventually("the node counts each job once", async || {
        let history = client.get("/v1/cluster/history").await.expect(200);
        let minutes = history["minutes"].as_array().unwrap().iter();
        let finished: u64 = minutes.filter_map(|m| m["finished"].as_u64()).sum();
        (finished == 4)
            .then_some(())
            .ok_or_else(|| history.to_string())
    })
    .await;
    let age = "quorun_oldest_attempt_seconds";
    eventually("the held attempt has an age", async || {
        let is_old = client.figures().await.sum(age, &[]) >= 1.0;
        is_old.then_some(()).ok_or_else(String::new)
    })
    .await;
    assert!(member.figures().await.sum(age, &[]) < 1.0);
    recorder.open_gate();
}

#[test]
async fn joining_node_needs_tokens_if_the_cluster_has_them() {
    let tokens = Tokens::new();
    let admin = tokens.draw("root", "admin", &[]);
    let mut cluster = Cluster::start(tokens.plan().bearing(&admin)).await;
    for role in ["--executor-only=true", "--executor-only=false"] {
        let mut settings = cluster.joining();
        settings.args = vec![role.to_owned()];
        settings
            .env
            .push(("QUORUN_TOKEN".to_owned(), admin.clone()));
        let log = settings.data.with_extension("log");
        let mut node = Node::new(settings, log);
        node.start();
        assert!(!node.ends().await.success());
        assert!(node.log().contains("the same --tokens"), "{}", node.log());
    }
    let shown = cluster.any().cluster().await;
    assert_eq!(shown["nodes"].as_array().map(Vec::len), Some(3), "{shown}");
}
