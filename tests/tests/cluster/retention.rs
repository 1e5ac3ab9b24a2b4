//! Data that a cluster keeps for its clients: needed files, the runs of sessions, and restored files.

mod clocks;

use std::path::Path;

use quorun_tests::{Client, Cluster, Executor, Plan, eventually, node, program};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::cluster::files::{put, sha256};

fn single() -> Plan {
    Plan::new(Executor::Process).nodes(1)
}

/// Runs `quorun`, and returns whether it has succeeded, with all that it has printed.
async fn quorun(arguments: &[&str]) -> (bool, String) {
    let mut command = program::command();
    command.env("PATH", node::PATH).args(arguments);
    let output = Command::from(command).kill_on_drop(true).output().await;
    let output = output.expect("run quorun");
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed).into_owned();
    (output.status.success(), printed)
}

async fn files(client: &Client) -> Vec<Value> {
    let list = client.get("/v1/files").await.expect(200);
    list["files"].as_array().expect("files").clone()
}

fn path(kind: &str, name: &Value) -> String {
    format!("/v1/{kind}/{}", name.as_str().expect("a name"))
}

#[test]
async fn files_of_sessions_and_problems_cannot_be_removed() {
    let cluster = Cluster::start(single()).await;
    let client = cluster.any();
    let request = json!({ "ttl_s": 600_000 });
    let id = client.post_json("/v1/sessions", &request).await.expect(201)["id"].clone();
    let session = path("sessions", &id);
    let code = json!({ "code": "import os; v = os.urandom(100000)" });
    let runs = format!("{session}/runs");
    client.post_json(&runs, &code).await.expect(200);
    let ends = client.get(&session).await.expect(200)["expires_at"].clone();
    let state = files(client).await;
    assert!(!state.is_empty());
    for file in &state {
        assert_eq!(file["needed_by"][0]["id"], id, "{file}");
        assert_eq!(file["expires_at"], ends, "{file}");
    }

    put(client, b"1 2").await.expect(201);
    let problem = json!({ "tests": [{ "stdin_sha256": sha256(b"1 2"), "expected": "1 2" }] });
    let request = client.request(Method::PUT, "/v1/problems/p");
    client.send(request.json(&problem)).await.expect(201);
    let all = files(client).await;
    assert_eq!(all.len(), state.len() + 2);
    let (_, table) = quorun(&["files", "list", "--url", client.url()]).await;
    for file in &all {
        let path = path("files", &file["sha256"]);
        let user = match state.contains(file) {
            true => format!("session {}", id.as_str().expect("an id")),
            false => "problem p".to_owned(),
        };
        assert_eq!(client.get(&path).await.header("quorun-needed-by"), user);
        let refused = client.delete(&path).await.problem(409, "file-needed");
        assert_eq!(refused["detail"], format!("the file is needed by {user}"));
        assert_eq!(refused["needed_by"], file["needed_by"]);
        assert!(table.contains(&user), "{table}");
    }

    for user in [&session, "/v1/problems/p"] {
        assert_eq!(client.delete(user).await.status, 204);
    }
    for file in &all {
        let removed = client.delete(&path("files", &file["sha256"])).await;
        assert_eq!(removed.status, 204, "{}", removed.text());
    }
}

#[test]
async fn last_runs_count_towards_the_quota() {
    let cluster = Cluster::start(single().arg("--files-per-owner-mb=1")).await;
    let client = cluster.any();
    let counted = async || {
        let page = client.get("/metrics").await.text();
        let name = "quorun_ledger_bytes{state=\"last_run\"} ";
        let line = page.lines().find_map(|line| line.strip_prefix(name));
        line.expect("the metric").parse::<u64>().expect("a number")
    };
    let create = async || {
        let request = json!({ "language": "bash", "limits": { "output_kb": 2048 }, "ttl_s": 600 });
        let session = client.post_json("/v1/sessions", &request).await.expect(201);
        assert_eq!(session["ttl_s"], 600);
        format!("{}/runs", path("sessions", &session["id"]))
    };
    // Runs count only once the newest rules have begun.
    let other = eventually("a run counts", async || {
        let runs = create().await;
        let counts = counted().await > 0;
        counts.then_some(runs).ok_or_else(|| "0 bytes".to_owned())
    })
    .await;
    let (large, small) = (create().await, json!({ "code": "echo" }));
    let code = json!({ "code": "yes | head -c 1500000" });
    let run = client.post_json(&large, &code).await.expect(200);
    assert_eq!(run["stdout"].as_str().map(str::len), Some(1_500_000));
    for refused in [
        client.post_json(&other, &small).await,
        client.post("/v1/sessions", "").await,
        put(client, b"file").await,
    ] {
        assert_eq!(refused.problem(409, "file-quota")["limit"], 1 << 20);
    }
    assert!(counted().await > 1_500_000);
    // The session that holds the bytes can go on, which releases them.
    for runs in [&large, &other] {
        let run = client.post_json(runs, &small).await.expect(200);
        assert_eq!(run["stdout"], "\n", "{run}");
    }
    assert!(counted().await < 1 << 20);
}

#[test]
async fn node_beside_restored_data_forms_no_cluster() {
    let cluster = Cluster::start(single()).await;
    let directory = tempfile::tempdir().expect("a directory");
    let text = |path: &Path| path.to_str().expect("a path in UTF-8").to_owned();
    let backup = text(&directory.path().join("backup"));
    let (saved, printed) =
        quorun(&["cluster", "backup", &backup, "--url", cluster.any().url()]).await;
    assert!(saved, "{printed}");
    let place = ["--id=1", "--peers=1=127.0.0.1:9009", "--data"];
    let restored = directory.path().join("outer/restored");
    let data = text(&restored);
    let (done, printed) = quorun(&[&["restore", &backup], &place[..], &[&data]].concat()).await;
    assert!(done, "{printed}");
    for (data, starts) in [
        (restored.join("single"), false),
        (directory.path().join("outer"), false),
        (directory.path().join("outer/another"), true),
        (restored.clone(), true),
    ] {
        let data = text(&data);
        let check = ["serve", "--check", "--executor=process"];
        let (passes, printed) = quorun(&[&check[..], &place, &[&data]].concat()).await;
        assert_eq!(passes, starts, "{data}: {printed}");
        assert_eq!(printed.contains("a backup was restored into"), !starts);
    }
}

#[test]
async fn history_gives_way_to_new_runs() {
    let cluster = Cluster::start(single().arg("--files-per-owner-mb=2")).await;
    let client = cluster.any();
    let post = async |path: &str, request: Value| client.post_json(path, &request).await;
    let run = async |session: &str, command: &str| {
        let run = post(&format!("{session}/runs"), json!({ "command": command }))
            .await
            .expect(200);
        assert_eq!(run["not_saved"], Value::Null, "{run}");
        run
    };
    let id = post("/v1/sessions", json!({})).await.expect(201)["id"].clone();
    let session = path("sessions", &id);
    let rewrite = "head -c 400000 /dev/urandom > f; cksum f";

    let of_environment = run(&session, rewrite).await;
    let request = client.request(Method::PUT, "/v1/environments/kept");
    client
        .send(request.json(&json!({ "session": id })))
        .await
        .expect(200);
    let of_fork = run(&session, rewrite).await;
    let fork = post(&format!("{session}/fork"), json!({}))
        .await
        .expect(201);

    let mut runs = Vec::new();
    for _ in 0..8 {
        runs.push(run(&session, rewrite).await);
    }
    assert_eq!(runs[0]["notice"], Value::Null);
    assert_eq!(runs[7]["notices"][0]["kind"], "checkpoints_dropped");
    assert_eq!(runs[7]["notices"][0]["count"], 1);
    assert!(
        runs[7]["notice"].to_string().contains("1 earlier run"),
        "{}",
        runs[7]
    );
    assert_eq!(run(&session, ":").await["notice"], Value::Null);

    let rewind = format!("{session}/rewind");
    let refused = post(&rewind, json!({ "to": runs[0]["run"] }))
        .await
        .problem(422, "invalid-request");
    assert!(refused["detail"].to_string().contains("quota"), "{refused}");
    client.get(&path("jobs", &runs[0]["id"])).await.expect(200);

    let rewound = post(&rewind, json!({ "to": runs[6]["run"] }))
        .await
        .expect(200);
    let begun = post("/v1/sessions", json!({ "environment": "kept" }))
        .await
        .expect(201);
    for (session, expected) in [
        (rewound, &runs[6]),
        (fork, &of_fork),
        (begun, &of_environment),
    ] {
        let found = run(&path("sessions", &session["id"]), "cksum f").await;
        assert_eq!(found["stdout"], expected["stdout"]);
    }
}
