//! Output files that are too large for the result of their job.

use quorun_tests::{Answer, Cluster, ExecutionRecorder, Executor, Plan};
use serde_json::{Value, json};

use crate::cluster::files::{content, path, put, sha256};

/// Returns a job that leaves a file of `size` bytes and a small one.
fn job(size: usize) -> Value {
    let source = format!("head -c {size} /dev/zero > large; printf small > small");
    json!({ "language": "bash", "source": source, "outputs": ["small", "large", "none"] })
}

fn stored(answer: &Answer) -> Vec<String> {
    let files = answer.expect(200)["files"].clone();
    let hash = |file: &Value| file["sha256"].as_str().expect("a hash").to_owned();
    files.as_array().expect("files").iter().map(hash).collect()
}

#[test]
async fn large_output_is_stored_and_its_beginning_comes_with_the_result() {
    let mut cluster = Cluster::start(Plan::new(Executor::Process)).await;
    let whole = vec![0; 5_000_000];
    let job = cluster.client(1).run(&job(whole.len())).await;
    assert_eq!(job["verdict"], "accepted", "{job}");
    let [small, large, none] = &job["files"].as_array().expect("files")[..] else {
        panic!("{job}");
    };
    assert_eq!(
        *small,
        json!({ "name": "small", "content": "small", "size": 5, "truncated": false, "missing": null })
    );
    assert_eq!(none["missing"].as_str().map(str::is_empty), Some(false));
    assert_eq!(
        (&large["size"], &large["truncated"]),
        (&json!(5_000_000), &json!(true))
    );
    assert_eq!(large["sha256"], sha256(&whole));
    let beginning = large["content"].as_str().expect("text");
    assert_eq!(beginning.len(), 400 * 1024 - 5);

    // It survives the node that has run the job.
    let node = job["node"].as_u64().expect("a node");
    cluster.node(node).kill();
    for id in cluster.ids().into_iter().filter(|id| *id != node) {
        let answer = cluster.client(id).get(&path(&whole)).await;
        assert!(answer.status == 200 && answer.body == whole);
        let expires = answer.header("quorun-expires-at").to_owned();
        assert!(expires.as_str() > job["finished_at"].as_str().expect("a time"));
    }
}

#[test]
async fn output_without_room_is_explained() {
    let plan = Plan::new(Executor::Process).nodes(1);
    let plan = plan
        .arg("--files-per-owner-mb=2")
        .arg("--max-stored-file-mb=1");
    let cluster = Cluster::start(plan).await;
    let reason = async |size: usize| {
        let job = cluster.any().run(&job(size)).await;
        assert_eq!(job["verdict"], "accepted", "{job}");
        let file = job["files"][1].clone();
        assert_eq!(file["truncated"], true);
        assert_eq!(file["sha256"].is_null(), file["not_stored"].is_string());
        file["not_stored"].as_str().unwrap_or_default().to_owned()
    };
    assert!(reason(1_100_000).await.contains("1048576 bytes"));
    let file = content(1, 1_000_000);
    put(cluster.any(), &file).await.expect(201);
    assert_eq!(reason(1_000_000).await, "");
    // The same file again needs no room, another one does.
    assert_eq!(reason(1_000_000).await, "");
    let full = reason(900_000).await;
    assert!(full.contains("2097152"), "{full}");
    let listed = cluster.any().get("/v1/files").await;
    assert_eq!(stored(&listed).len(), 2);
    let listed = listed.json();
    let sizes = listed["files"].as_array().unwrap().iter();
    let used: u64 = sizes.map(|file| file["size"].as_u64().unwrap()).sum();
    assert_eq!(
        [&listed["used_bytes"], &listed["quota_bytes"]],
        [used, 2 << 20]
    );
}

#[test]
async fn repeated_attempt_leaves_only_its_own_file() {
    let mut cluster = Cluster::start(Plan::new(Executor::Process)).await;
    let recorder = ExecutionRecorder::new();
    let mut job = recorder.gated("outputs");
    let source = job["source"].as_str().expect("a program").to_owned();
    job["source"] = format!("head -c 1000000 /dev/urandom > large\n{source}").into();
    job["outputs"] = json!(["large"]);
    let id = cluster.client(1).submit(&job).await;
    recorder.began("outputs", 1).await;
    let node = cluster.client(1).job(&id).await["node"].as_u64();
    let node = node.expect("a node");
    cluster.node(node).kill();
    recorder.began("outputs", 2).await;
    recorder.open_gate();
    let other = cluster.ids().into_iter().find(|id| *id != node);
    let client = cluster.client(other.expect("another node"));
    let job = client.finished(&id).await;
    assert_eq!(
        (&job["verdict"], &job["attempts"]),
        (&json!("accepted"), &json!(2)),
        "{job}"
    );
    let hash = job["files"][0]["sha256"].as_str().expect("a hash");
    assert_eq!(stored(&client.get("/v1/files").await), [hash]);
    let whole = client.get(&format!("/v1/files/{hash}")).await.body;
    assert_eq!((whole.len(), sha256(&whole).as_str()), (1_000_000, hash));
}
