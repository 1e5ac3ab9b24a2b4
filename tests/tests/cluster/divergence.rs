//! After operator errors with data directories, two nodes never disagree silently. A node that cannot
//! agree exits and reports the reason.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorun_proto::v1::peer_client::PeerClient;
use quorun_proto::v1::{HeartbeatRequest, NodeReport, StateAt};
use quorun_tests::{Cluster, Executor, Plan, eventually};
use serde_json::{Value, json};

const JOB: &str = r#"{"language": "bash", "source": "true"}"#;

fn job() -> Value {
    serde_json::from_str(JOB).expect("a job")
}

async fn three_nodes() -> Cluster {
    Cluster::start(Plan::new(Executor::Noop)).await
}

/// Runs some jobs, one after another.
async fn run_jobs(cluster: &Cluster, count: usize) -> Vec<Value> {
    let mut done = Vec::new();
    for _ in 0..count {
        done.push(cluster.any().run(&job()).await);
    }
    done
}

fn copy(from: &Path, to: &Path) {
    let status = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(status.expect("start cp").success());
}

/// Copies the directory of a paused node, which is a consistent snapshot.
fn copy_of(cluster: &mut Cluster, id: u64) -> PathBuf {
    let data = cluster.node(id).data().to_owned();
    let copied = data.with_extension("copy");
    cluster.node(id).pause();
    copy(&data, &copied);
    cluster.node(id).resume();
    copied
}

/// Starts a node that must refuse to run, and returns its last log line.
async fn refuses(cluster: &mut Cluster, id: u64) -> String {
    if !cluster.node(id).runs() {
        cluster.node(id).start();
    }
    assert!(!cluster.node(id).ends().await.success());
    let log = cluster.node(id).log();
    log.lines().last().unwrap_or_default().to_owned()
}

async fn shows(cluster: &Cluster, id: u64, what: &str, is_so: impl Fn(&Value) -> bool) -> Value {
    let client = cluster.client(id).clone();
    eventually(what, async || {
        let answer =
            quorun_tests::Client::try_send(client.request(reqwest::Method::GET, "/v1/cluster"));
        let shown = answer.await.map_err(|error| error.to_string())?.json();
        if is_so(&shown) {
            Ok(shown)
        } else {
            Err(shown.to_string())
        }
    })
    .await
}

/// Returns three stopped nodes with copies of their directories from different times. Node 3 has the
/// newest copy, with jobs that the others do not know.
async fn with_copies(plan: Plan) -> Cluster {
    let mut cluster = Cluster::start(plan).await;
    let mut copies = Vec::new();
    for id in 1..=3 {
        run_jobs(&cluster, 10).await;
        cluster.settle().await;
        copies.push((id, copy_of(&mut cluster, id)));
    }
    cluster.stop().await;
    for (id, copied) in &copies {
        let data = cluster.node(*id).data().to_owned();
        std::fs::remove_dir_all(&data).expect("remove the directory");
        std::fs::rename(copied, &data).expect("put the copy back");
    }
    cluster
}

/// Starts nodes 1 and 2, and returns jobs that they have run without node 3.
async fn go_on_without_3(cluster: &mut Cluster, jobs: usize) -> Vec<Value> {
    cluster.node(1).start();
    cluster.node(2).start();
    let leads = |shown: &Value| shown["leader"].is_u64();
    shows(cluster, 1, "nodes 1 and 2 go on", leads).await;
    run_jobs(cluster, jobs).await
}

#[test]
async fn copies_of_different_moments_agree_or_stop() {
    let mut cluster = with_copies(Plan::new(Executor::Noop)).await;
    let new = go_on_without_3(&mut cluster, 1).await;
    for _ in 0..2 {
        let last = refuses(&mut cluster, 3).await;
        assert!(
            last.contains("has applied other entries than node"),
            "{last}"
        );
        assert!(
            last.contains("quorun restore") && last.contains("--join"),
            "{last}"
        );
    }
    cluster.settle().await;
    cluster.all_show(&new).await;
}

#[test]
async fn applied_entries_are_never_replaced() {
    // Covers replication by log entries, and by a snapshot if the log no longer has them.
    for (snapshot_after, jobs) in [(20_000, 1), (10, 30)] {
        let plan = Plan::new(Executor::Noop).arg(format!("--snapshot-after={snapshot_after}"));
        let mut cluster = with_copies(plan).await;
        go_on_without_3(&mut cluster, jobs).await;
        cluster.settle().await;
        // Only node 1 can tell node 3 at its start, and one of three is not enough to decide which
        // is wrong.
        cluster.node(2).kill();
        let last = refuses(&mut cluster, 3).await;
        assert!(
            last.contains("has applied other entries than node 1, which leads"),
            "{last}"
        );
    }
}

#[test]
async fn empty_nodes_wait_for_node_with_data() {
    let mut cluster = three_nodes().await;
    let kept = run_jobs(&cluster, 5).await;
    cluster.settle().await;
    cluster.stop().await;
    for id in [2, 3] {
        let data = cluster.node(id).data().to_owned();
        std::fs::remove_dir_all(data).expect("lose the directory");
        cluster.node(id).start();
    }
    for id in [2, 3] {
        let waits = |shown: &Value| shown["waits_for"] == json!([1]);
        shows(&cluster, id, "it waits for node 1", waits).await;
        let ready = cluster.client(id).get("/readyz").await;
        assert_eq!(ready.status, 503);
        assert!(
            ready.text().contains("waits for an answer of node 1"),
            "{}",
            ready.text()
        );
    }
    cluster.node(1).start();
    for id in [2, 3] {
        let last = refuses(&mut cluster, id).await;
        assert!(last.contains("node 1 knows of start"), "{last}");
        assert!(last.contains("quorun restore"), "{last}");
    }
    let shown = shows(&cluster, 1, "node 1 has its jobs", |_| true).await;
    assert_eq!(shown["finished"]["jobs"], kept.len(), "{shown}");

    // The operator discards the data of node 1 and confirms it. The node must not return after
    // that.
    cluster.node(1).stop().await;
    for id in [2, 3] {
        let data = cluster.node(id).data().to_owned();
        std::fs::remove_dir_all(data).expect("remove the directory");
    }
    cluster
        .node(2)
        .settings()
        .args
        .push("--form-incomplete".to_owned());
    cluster.node(2).start();
    cluster.node(3).start();
    cluster.settle().await;
    let new = run_jobs(&cluster, 5).await;
    let last = refuses(&mut cluster, 1).await;
    assert!(
        last.contains("has applied other entries than node"),
        "{last}"
    );
    cluster.settle().await;
    cluster.all_show(&new).await;
}

/// Reports to node `to`, in the name of node `from`, that its ledger has another hash. Repeats this
/// until it is stopped.
async fn report_another_state(
    (from, to): (u64, u64),
    address: String,
    cluster: String,
    index: u64,
    stop: Arc<AtomicBool>,
) {
    let channel = tonic::transport::Endpoint::from_shared(format!("http://{address}"));
    let channel = channel.expect("an address").connect_lazy();
    let mut client = PeerClient::new(channel);
    while !stop.load(Ordering::Relaxed) {
        let states = vec![StateAt {
            index,
            hash: "another one".to_owned(),
        }];
        let report = NodeReport {
            id: from,
            states,
            ..NodeReport::default()
        };
        let mut request = tonic::Request::new(HeartbeatRequest {
            brief: false,
            report: Some(report),
        });
        for (key, value) in [
            ("quorun-cluster", cluster.clone()),
            ("quorun-from", from.to_string()),
            ("quorun-target", to.to_string()),
        ] {
            let value = value.parse().expect("a value of metadata");
            request.metadata_mut().insert(key, value);
        }
        let _ = client.heartbeat(request).await;
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[test]
async fn diverged_node_stops_serving() {
    let mut cluster = three_nodes().await;
    run_jobs(&cluster, 3).await;
    cluster.settle().await;
    let odd = cluster.leader().await;
    let shown = cluster.client(odd).cluster().await;
    let index = shown["applied_index"].as_u64().expect("an index");
    let id = cluster.id().await;
    let nodes = shown["nodes"].as_array().expect("nodes");
    let own = nodes
        .iter()
        .find(|node| node["id"] == odd)
        .expect("the node");
    let address = own["peer"].as_str().expect("an address");
    let stop = Arc::new(AtomicBool::new(false));
    let others: Vec<u64> = (1..=3).filter(|id| *id != odd).collect();
    // True reports would replace the false ones, and a node that has handed over hears only true ones.
    for id in &others {
        cluster.node(*id).pause();
    }
    let reports: Vec<_> = others
        .iter()
        .map(|from| {
            let (address, id, stop) = (address.to_owned(), id.clone(), Arc::clone(&stop));
            tokio::spawn(report_another_state((*from, odd), address, id, index, stop))
        })
        .collect();
    let refused = async |cluster: &Cluster| {
        let client = cluster.client(odd).clone();
        let answer = client.post_json("/v1/jobs", &job()).await;
        let detail = answer.problem(503, "ledger-differs")["detail"].to_string();
        assert!(detail.contains("these are most of the voters"), "{detail}");
    };
    // The first report already stops the node, but only the second decides against it.
    let client = cluster.client(odd).clone();
    eventually("most voters differ from the node", async || {
        let ready = client.get("/readyz").await.text();
        if ready.contains("these are most of the voters") {
            Ok(())
        } else {
            Err(ready)
        }
    })
    .await;
    refused(&cluster).await;
    stop.store(true, Ordering::Relaxed);
    for report in reports {
        report.await.expect("the reports");
    }
    for id in &others {
        cluster.node(*id).resume();
    }

    let moved = |shown: &Value| shown["leader"].as_u64().is_some_and(|leader| leader != odd);
    shows(&cluster, others[0], "another node leads", moved).await;
    // This also holds after a restart, whatever the other nodes report then.
    cluster.node(odd).kill();
    cluster.node(odd).start();
    shows(&cluster, odd, "it answers again", |_| true).await;
    let reason = |shown: &Value| {
        let nodes = shown["nodes"].as_array().into_iter().flatten();
        let mut odd = nodes.filter(|node| node["id"] == odd);
        odd.any(|node| node["reason"].to_string().contains("its ledger differs"))
    };
    shows(&cluster, others[0], "the others show why", reason).await;
    refused(&cluster).await;
    let client = cluster.client(odd).clone();
    let ready = client.get("/readyz").await;
    assert_eq!(ready.status, 503);
    assert!(
        ready.text().contains("its ledger differs"),
        "{}",
        ready.text()
    );
    let metrics = client.get("/metrics").await.text();
    assert!(metrics.contains("\nquorun_diverged 1\n"), "{metrics}");
    let done = cluster.client(others[0]).run(&job()).await;
    assert_ne!(done["node"], odd);
}
