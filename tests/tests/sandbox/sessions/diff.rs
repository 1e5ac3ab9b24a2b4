//! Differences between the files of two runs.

use quorun_tests::{Client, SharedCluster};
use serde_json::json;

use super::create;

async fn command(client: &Client, session: &str, command: &str) {
    let (path, request) = (format!("{session}/runs"), json!({ "command": command }));
    let answer = client.post_json(&path, &request).await.expect(200);
    assert_eq!(answer["verdict"], "accepted", "{answer}");
}

/// Returns each change as a line.
async fn diff(client: &Client, session: &str, query: &str) -> Vec<String> {
    let answer = client.get(&format!("{session}/diff?{query}")).await;
    let answer = answer.expect(200);
    let changes = answer["changes"].as_array().expect("changes").iter();
    let words = changes.map(|change| {
        ["change", "type", "mode", "path"].map(|name| change[name].as_str().expect(name))
    });
    words.map(|words| words.join(" ")).collect()
}

#[test]
async fn each_kind_of_change_is_listed() {
    let cluster = SharedCluster::join().await;
    let (client, other) = (cluster.client(1), cluster.client(2));
    let file = json!({ "name": "same", "content": "one" });
    let session = create(client, &json!({ "files": [file] })).await;
    assert_eq!(diff(other, &session, "").await, ["added file 644 same"]);
    let first = "umask 22; mkdir a; touch a/gone a-b tool kind; ln -s same link";
    command(client, &session, first).await;
    let second = "umask 22; touch same; rm a/gone kind; mkdir kind; mkfifo a/pipe; chmod +x tool; \
                  ln -sf tool link; echo >> a-b";
    command(client, &session, second).await;
    let expected = [
        "removed file 644 a/gone",
        "added fifo 644 a/pipe",
        "modified file 644 a-b",
        "removed file 644 kind",
        "added folder 755 kind",
        "modified link 777 link",
        "modified file 755 tool",
    ];
    assert_eq!(diff(other, &session, "").await, expected);
    let undone = diff(other, &session, "from=1&to=0").await;
    assert_eq!(undone.len(), 6, "{undone:?}");
    assert!(undone.iter().all(|line| line.starts_with("removed")));
    assert!(diff(other, &session, "from=2").await.is_empty());
    for (query, field) in [("from=3", "from"), ("to=3", "to"), ("to=-1", "to")] {
        let answer = other.get(&format!("{session}/diff?{query}")).await;
        assert_eq!(answer.expect(422)["field"], field, "{query}");
    }
}

#[test]
async fn contents_are_compared_wherever_they_are_stored() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    // These sizes are stored in the state, in a pack, and as a part of their own.
    for size in [10, 40_000, 300_000] {
        let write = format!(
            "umask 22; for f in kept changed; do head -c {size} /dev/urandom > $f; echo a >> $f; done; \
             touch -d @1 kept changed"
        );
        command(client, &session, &write).await;
        let change = "truncate -s -2 changed; echo b >> changed; touch -d @1 changed";
        command(client, &session, change).await;
        let found = diff(client, &session, "").await;
        assert_eq!(found, ["modified file 644 changed"], "{size}");
    }
    // Small files move into a pack when there are more of them.
    command(client, &session, "echo small > kept").await;
    let more = "umask 22; head -c 40000 /dev/urandom > more";
    command(client, &session, more).await;
    assert_eq!(diff(client, &session, "").await, ["added file 644 more"]);
}
