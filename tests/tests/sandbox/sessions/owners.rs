//! What the sessions of one owner can take from the others.

use std::path::Path;

use quorun_tests::tokens::Tokens;
use quorun_tests::{Client, Cluster, Executor, Plan, eventually};
use serde_json::{Value, json};

use super::create;
use super::disk::{command, printed};

/// Starts a command that never ends in a new session, and returns its job once it runs or waits.
async fn occupy(client: &Client) -> Value {
    let session = create(client, &json!({})).await;
    let request = json!({ "command": "echo here > f; exec sleep 1000", "background": true });
    let path = format!("{session}/runs?wait=0");
    let begun = client.post_json(&path, &request);
    let job = begun.await.expect(202)["id"].take();
    eventually("the command runs or waits", async || {
        let job = client.job(job.as_str().expect("an id")).await;
        let processes = client.get(&format!("{session}/processes")).await;
        let runs = processes.text().contains("sleep 1000");
        let waits = job["waiting_for"].to_string().contains("room");
        (runs || waits).then_some(job).ok_or("neither")
    })
    .await
}

#[test]
async fn owner_that_fills_the_memory_waits_and_gives_way() {
    let tokens = Tokens::new();
    let admin = tokens.draw("admin", "admin", &[]);
    let [alice, bob] = ["alice", "bob"].map(|name| tokens.draw(name, "submit", &[]));
    // Each container counts with 12 MiB and the little that its processes use.
    let plan = tokens.plan().executor(Executor::Docker).nodes(1).slots(1);
    let cluster = Cluster::start(plan.arg("--session-memory-mb=59").bearing(&admin)).await;
    let alice = cluster.any().bearing(&alice);
    let bob = cluster.any().bearing(&bob);
    let mut waiting = None;
    for _ in 0..6 {
        let job = occupy(&alice).await;
        if job["waiting_for"].is_string() {
            waiting = Some(job);
            break;
        }
    }
    let waiting = waiting.expect("a run without room");
    assert_eq!(waiting["waiting"]["kind"], "session_memory", "{waiting}");
    let reason = waiting["waiting_for"].to_string();
    assert!(reason.contains("--session-memory-mb"), "{reason}");
    let cancel = format!("/v1/jobs/{}", waiting["id"].as_str().expect("an id"));
    alice.delete(&cancel).await.expect(200);

    let session = create(&bob, &json!({})).await;
    printed(&bob, &session, "sleep 1000 > /dev/null 2>&1 &").await;
    assert!(occupy(&alice).await["waiting_for"].is_string());
    assert_eq!(bob.get(&session).await.expect(200)["state"], "live");
}

fn bytes_in(directory: &Path) -> u64 {
    let entries = std::fs::read_dir(directory).expect("the directory of the files");
    let sizes = entries.flatten().filter_map(|entry| entry.metadata().ok());
    sizes.map(|about| about.len()).sum()
}

#[test]
async fn refused_and_removed_checkpoints_take_no_room() {
    let plan = Plan::new(Executor::Process).nodes(1);
    let plan = plan
        .arg("--files-per-owner-mb=4")
        .arg("--max-stored-file-mb=1");
    let mut cluster = Cluster::start(plan).await;
    let files = cluster.node(1).data().join("files");
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    // Each of its segments would fit.
    let refused = command(client, &session, "head -c 6M /dev/urandom > f").await;
    assert!(refused["not_saved"].is_string(), "{refused}");
    assert_eq!(bytes_in(&files), 0);
    printed(client, &session, "head -c 3M /dev/urandom > f").await;
    assert_eq!(client.delete(&session).await.status, 204);
    let session = create(client, &json!({})).await;
    printed(client, &session, "head -c 3M /dev/urandom > f").await;
}
