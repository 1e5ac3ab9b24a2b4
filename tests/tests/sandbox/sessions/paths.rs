//! Calls about paths anywhere in a session.

use quorun_tests::{Answer, Client, Cluster, Executor, Plan, SharedCluster};
use reqwest::Method;
use serde_json::{Value, json};

use super::create;
use super::processes::start;

async fn put(client: &Client, path: &str, content: impl Into<reqwest::Body>) -> Answer {
    client
        .send(client.request(Method::PUT, path).body(content))
        .await
}

/// Returns some fields of each path in a listing.
async fn listed(client: &Client, path: &str, fields: &[&str]) -> Value {
    let listing = client.get(path).await.expect(200);
    let entries = listing["entries"].as_array().unwrap().iter();
    entries
        .map(|entry| Value::from_iter(fields.iter().map(|field| entry[field].clone())))
        .collect()
}

#[test]
async fn paths_are_changed_while_a_command_runs() {
    let cluster = SharedCluster::join().await;
    let (client, other) = (cluster.client(1), cluster.client(2));
    let session = create(client, &json!({})).await;
    start(client, &session, "sleep 1000").await;
    let (directory, text) = (format!("{session}/root/tmp/files"), "\u{feff}a\r\n");
    for (path, content) in [
        ("a/run?mode=750", text),
        ("b?type=folder", ""),
        ("b?type=folder", ""),
        ("c?target=a/run", ""),
    ] {
        let answer = put(client, &format!("{directory}/{path}"), content).await;
        assert_eq!(answer.status, 204, "{path}: {}", answer.text());
    }
    let all = json!([
        ["/tmp/files/a", "folder", null],
        ["/tmp/files/a/run", "file", null],
        ["/tmp/files/b", "folder", null],
        ["/tmp/files/c", "link", "a/run"],
    ]);
    assert_eq!(
        listed(
            other,
            &format!("{directory}?depth=2"),
            &["path", "type", "target"]
        )
        .await,
        all
    );
    assert_eq!(
        listed(
            other,
            &format!("{directory}/a/run?depth=0"),
            &["mode", "size"]
        )
        .await,
        json!([["750", 6]])
    );
    assert_eq!(other.get(&format!("{directory}/c")).await.text(), text);
    assert_eq!(
        client.get("/v1/files").await.expect(200)["files"],
        json!([])
    );

    other.get(&directory).await.problem(422, "wrong-path-type");
    put(client, &format!("{directory}/a/run?type=folder"), "")
        .await
        .problem(422, "wrong-path-type");
    for (path, field) in [
        ("files/x?mode=8", "mode"),
        ("files/x?type=folder&mode=700", "mode"),
        ("files/x?type=link", "target"),
        ("files/x?type=fifo", "type"),
        ("files/x?type=folder", "body"),
        ("files/x?user=root", "user"),
        ("files/..%2Fx", "path"),
        ("files/x%00", "path"),
        ("root/%2F", "path"),
    ] {
        let answer = put(client, &format!("{session}/{path}"), "x").await;
        assert_eq!(
            answer.problem(422, "invalid-request")["field"],
            field,
            "{path}"
        );
    }
    assert_eq!(client.delete(&directory).await.status, 204);
    other
        .get(&directory)
        .await
        .problem(404, "unknown-session-file");
}

#[test]
async fn file_can_be_larger_than_the_memory_for_bodies() {
    let plan = Plan::new(Executor::Process).nodes(1).arg("--max-body-mb=2");
    let plan = plan
        .arg("--max-source-kb=16")
        .arg("--max-stdin-kb=16")
        .arg("--max-tests-kb=16");
    let cluster = Cluster::start(plan).await;
    let client = cluster.any();
    let path = format!("{}/files/large", create(client, &json!({})).await);
    let content = Vec::from_iter((0..1_000_000_u32).flat_map(u32::to_le_bytes));
    assert_eq!(put(client, &path, content.clone()).await.status, 204);
    let answer = client.get(&path).await;
    assert_eq!(answer.header("content-length"), "4000000");
    assert!(answer.body == content);
}

#[test]
async fn calls_have_the_permissions_of_their_user() {
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    let path = format!("{session}/root/etc/own");
    assert_eq!(
        put(client, &path, "a")
            .await
            .problem(403, "permission-denied")["path"],
        "/etc/own"
    );
    assert_eq!(
        put(client, &format!("{path}?user=root&mode=600"), "a")
            .await
            .status,
        204
    );
    assert_eq!(
        listed(client, &format!("{path}?depth=0"), &["owner", "group"]).await,
        json!([["root", "root"]])
    );
    client.get(&path).await.problem(403, "permission-denied");
    client.delete(&path).await.problem(403, "permission-denied");
    assert_eq!(client.get(&format!("{path}?user=root")).await.text(), "a");
    let without_size = client
        .get(&format!("{session}/root/proc/self/status"))
        .await
        .text();
    assert!(without_size.contains("Uid:\t1000"), "{without_size}");

    // Below `files`, the permissions of a file are in nobody's way.
    let path = format!("{session}/files/folder/closed");
    assert_eq!(
        put(client, &format!("{path}?mode=0"), "old").await.status,
        204
    );
    assert_eq!(put(client, &path, "new").await.status, 204);
    assert_eq!(client.get(&path).await.text(), "new");
    assert_eq!(
        listed(client, &format!("{path}?depth=0"), &["mode"]).await,
        json!([["000"]])
    );
    client
        .get(&format!("{session}/files/folder"))
        .await
        .problem(404, "unknown-session-file");
}
