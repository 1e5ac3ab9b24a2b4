//! Checkpoints of the whole disk.

use quorun_tests::{Client, Cluster, ExecutionRecorder, Executor, Plan, SharedCluster, eventually};
use serde_json::{Value, json};

use super::create;
use super::restores::fork;

pub async fn containers() -> Cluster {
    Cluster::start(Plan::new(Executor::Docker).nodes(1).slots(1)).await
}

pub async fn command(client: &Client, session: &str, command: &str) -> Value {
    let request = json!({ "command": command, "limits": { "wall_ms": 200_000 } });
    client
        .post_json(&format!("{session}/runs"), &request)
        .await
        .expect(200)
}

/// Returns the output of a command that must succeed and be saved.
pub async fn printed(client: &Client, session: &str, text: &str) -> String {
    let run = command(client, session, text).await;
    assert!(
        run["verdict"] == "accepted"
            && run["not_saved"].is_null()
            && run["truncated"]["stdout"] == false,
        "{text}: {run}"
    );
    run["stdout"].as_str().expect("stdout").to_owned()
}

async fn stored_bytes(client: &Client) -> u64 {
    let listed = client.get("/v1/files?limit=500").await.expect(200);
    listed["files"]
        .as_array()
        .expect("files")
        .iter()
        .filter_map(|file| file["size"].as_u64())
        .sum()
}

/// Each round goes on in the restored copy of the one before. `QUORUN_SEED` gives other changes.
#[test]
async fn restored_tree_equals_live_tree() {
    let cluster = SharedCluster::with_root().await;
    let (client, seed) = (
        cluster.any(),
        std::env::var("QUORUN_SEED").unwrap_or_default(),
    );
    let files = [json!({ "name": "tree.py", "content": include_str!("programs/tree.py") })];
    let mut session = create(
        client,
        &json!({ "user": "root", "files": files, "limits": { "output_kb": 4096 } }),
    )
    .await;
    let mut before = String::new();
    for round in 0..quorun_harness::by_profile(2, 5) {
        for step in 0..20 {
            printed(
                client,
                &session,
                &format!("python3 tree.py {seed}/{round}/{step}"),
            )
            .await;
        }
        let copy = fork(client, &session).await;
        let live = printed(client, &session, "python3 tree.py").await;
        let restored = printed(client, &copy, "python3 tree.py").await;
        for (live, restored) in live.split('\n').zip(restored.split('\n')) {
            assert_eq!(live, restored, "round {round}");
        }
        assert_ne!(live, before);
        (session, before) = (copy, live);
    }
}

#[test]
async fn stored_bytes_follow_the_change() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let (client, session) = (cluster.any(), create(cluster.any(), &json!({})).await);
    printed(
        client,
        &session,
        "head -c 8M /dev/urandom > big; mkdir many; for n in {1..3000}; do echo $n > many/$n; done",
    )
    .await;
    let before = stored_bytes(client).await;
    assert!((8 << 20..9 << 20).contains(&before), "{before}");
    printed(
        client,
        &session,
        "echo new > many/7; truncate -s 100G sparse",
    )
    .await;
    assert_eq!(stored_bytes(client).await, before);
    printed(
        client,
        &session,
        "{ echo inserted; cat big; } > longer; cp big copy; mv many moved",
    )
    .await;
    assert!(stored_bytes(client).await < before + (3 << 19));
    let sum = "cat big longer copy moved/* | md5sum; stat -c '%s %b' sparse";
    assert_eq!(
        printed(client, &fork(client, &session).await, sum).await,
        printed(client, &session, sum).await
    );

    // Only the earlier runs need what is removed, so a copy that outlives them holds none of it.
    printed(client, &session, "rm -r big longer copy moved").await;
    let copy = fork(client, &session).await;
    for other in client.get("/v1/sessions").await.expect(200)["sessions"]
        .as_array()
        .unwrap()
        .iter()
        .skip(1)
    {
        client
            .delete(&format!("/v1/sessions/{}", other["id"].as_str().unwrap()))
            .await;
    }
    for file in client.get("/v1/files").await.expect(200)["files"]
        .as_array()
        .unwrap()
    {
        client
            .delete(&format!("/v1/files/{}", file["sha256"].as_str().unwrap()))
            .await;
    }
    assert!(stored_bytes(client).await < 1 << 18);
    assert_eq!(printed(client, &copy, "ls").await, "sparse\n");
}

#[test]
async fn writes_in_the_background_survive_the_node() {
    let mut cluster = Cluster::of_processes().await;
    let session = create(
        cluster.any(),
        &json!({ "start": ["echo started >> starts"] }),
    )
    .await;
    let request = json!({ "command": "until [ -s starts ]; do sleep 0.1; done; echo late > new; mv new late; exec sleep 1000", "background": true });
    let run = cluster
        .any()
        .post_json(&format!("{session}/runs"), &request)
        .await
        .expect(202);
    let home = run["node"].as_u64().expect("a node");
    let client = cluster.client(home % 3 + 1).clone();
    eventually("the timer has saved the file", async || {
        let listed = client.get(&format!("{session}/files")).await.text();
        listed.contains("\"late\"").then_some(()).ok_or(listed)
    })
    .await;
    cluster.node(home).kill();
    let after = command(
        &client,
        &session,
        "until [ $(wc -l < starts) = 2 ]; do sleep 0.1; done; cat late",
    )
    .await;
    assert_eq!(
        (&after["stdout"], &after["restored"]["state"]),
        (&json!("late\n"), &json!("partial")),
        "{after}"
    );
    assert!(
        after["restored"]["processes"]
            .to_string()
            .contains("sleep 1000"),
        "{after}"
    );
    assert_eq!(
        client.get(&format!("{session}/runs/1")).await.expect(200)["verdict"],
        "internal_error"
    );
}

#[test]
async fn diff_names_changes_to_the_image() {
    let cluster = SharedCluster::with_root().await;
    let (client, session) = (
        cluster.any(),
        create(cluster.any(), &json!({ "user": "root" })).await,
    );
    printed(
        client,
        &session,
        "echo >> /etc/issue; rm -r /usr/share/base-files; touch /opt/new own",
    )
    .await;
    let diff = client.get(&format!("{session}/diff")).await.expect(200);
    let changes = Value::from_iter(
        diff["changes"]
            .as_array()
            .unwrap()
            .iter()
            .map(|path| json!([path["change"], path["path"]])),
    );
    assert_eq!(
        changes,
        json!([
            ["modified", "/etc/issue"],
            ["added", "/opt/new"],
            ["removed", "/usr/share/base-files"],
            ["added", "own"]
        ])
    );
    client
        .post_json(&format!("{session}/rewind"), &json!({ "to": 0 }))
        .await
        .expect(200);
    printed(
        client,
        &session,
        "test -d /usr/share/base-files -a ! -e /opt/new",
    )
    .await;
}

#[test]
async fn diff_follows_the_order_in_which_runs_end() {
    let cluster = SharedCluster::with_processes().await;
    let (client, session) = (cluster.any(), create(cluster.any(), &json!({})).await);
    let gate = ExecutionRecorder::new();
    let slow = format!(
        "until [ -e {} ]; do sleep 0.1; done; touch slow",
        gate.gate().display()
    );
    client
        .post_json(
            &format!("{session}/runs?wait=0"),
            &json!({ "command": slow }),
        )
        .await
        .expect(202);
    printed(client, &session, "touch fast").await;
    gate.open_gate();
    for (query, expected) in [
        ("", json!([2, 1, "slow", null])),
        ("?to=2", json!([0, 2, "fast", null])),
    ] {
        let diff = client
            .get(&format!("{session}/diff{query}"))
            .await
            .expect(200);
        assert_eq!(
            json!([
                diff["from"],
                diff["to"],
                diff["changes"][0]["path"],
                diff["changes"][1]
            ]),
            expected
        );
    }
}
