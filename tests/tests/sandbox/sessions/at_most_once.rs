//! Runs under way and processes when their node dies or stops.

use quorun_tests::{Client, Cluster, ExecutionRecorder, Executor, Plan, eventually};
use reqwest::Method;
use serde_json::{Value, json};

use super::create;
use super::disk::{command, printed};
use super::parking::SERVER;

async fn one_node() -> Cluster {
    Cluster::start(Plan::new(Executor::Process).nodes(1)).await
}

/// Begins a run, and returns its path.
async fn begin(client: &Client, session: &str, request: &Value) -> String {
    let path = format!("{session}/runs");
    let begun = client.post_json(&format!("{path}?wait=0"), request).await;
    format!("{path}/{}", begun.expect(202)["run"])
}

async fn ended(client: &Client, run: &str) -> Value {
    eventually("the run has ended", async || {
        let run = client.get(run).await.expect(200);
        match run["state"] == "finished" {
            true => Ok(run),
            false => Err(run.to_string()),
        }
    })
    .await
}

/// Waits until a file has some content. Reading it makes no checkpoint.
pub async fn until_file(client: &Client, session: &str, name: &str, content: &str) {
    eventually("the file is written", async || {
        let text = client.get(&format!("{session}/files/{name}")).await.text();
        (text == content).then_some(()).ok_or(text)
    })
    .await;
}

/// Returns a command that waits until the gate is open.
fn waiting(gate: &ExecutionRecorder) -> String {
    let gate = gate.gate();
    format!("until test -e {}; do sleep 0.05; done", gate.display())
}

/// Calls a tool of MCP, and returns its result.
pub(super) async fn tool(client: &Client, name: &str, arguments: Value) -> Value {
    let params = json!({ "name": name, "arguments": arguments });
    let call = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params });
    client.post_json("/mcp", &call).await.expect(200)["result"].take()
}

#[test]
async fn saved_run_is_repeated_only_if_it_asks() {
    let mut cluster = one_node().await;
    let client = cluster.any().clone();
    let session = create(&client, &json!({})).await;
    let gate = ExecutionRecorder::new();
    let mut runs = Vec::new();
    for (name, repeat) in [
        ("usual", None),
        ("first", Some(true)),
        ("second", Some(true)),
    ] {
        let text = format!("echo x >> {name}; {}", waiting(&gate));
        let request = json!({ "command": text, "repeat": repeat });
        runs.push(begin(&client, &session, &request).await);
        until_file(&client, &session, name, "x\n").await;
    }
    printed(&client, &session, "true").await;
    cluster.node(1).kill();
    gate.open_gate();
    cluster.node(1).restart().await;

    let usual = ended(&client, &runs[0]).await;
    assert_eq!(usual["cause"]["reason"], "interrupted", "{usual}");
    assert!(usual["not_saved"].to_string().contains("may be saved"));
    assert_eq!(usual["losses"][0]["kind"], "state_not_saved", "{usual}");
    assert_eq!(usual["notices"][0]["kind"], "output_lost", "{usual}");
    let id = session.rsplit('/').next();
    let output = tool(
        &client,
        "process_output",
        json!({ "session_id": id, "run": 1 }),
    )
    .await;
    assert!(
        output["content"].to_string().contains("printed is lost"),
        "{output}"
    );
    for run in &runs[1..] {
        let repeated = ended(&client, run).await;
        assert_eq!(repeated["notices"][0], Value::Null, "{repeated}");
        assert_eq!(
            repeated["losses"][0]["kind"], "earlier_attempt",
            "{repeated}"
        );
        let changed = repeated["restored"]["changed"].to_string();
        assert!(changed.contains("an earlier attempt"), "{repeated}");
    }
    let counts = printed(&client, &session, "grep -c x usual first second").await;
    assert_eq!(counts, "usual:1\nfirst:2\nsecond:2\n");
}

#[test]
async fn lone_command_of_e2b_is_repeated_from_the_files_before_it() {
    let mut cluster = one_node().await;
    let client = cluster.any().clone();
    let sandbox = client.post_json("/e2b/v2/sandboxes", &json!({})).await;
    let sandbox = sandbox.expect(201)["sandboxID"].take();
    let sandbox = sandbox.as_str().expect("an id");
    let session = format!("/v1/sessions/{sandbox}");
    // The node then looks at the container every second.
    let shorter = client.request(Method::PATCH, &session);
    let shorter = shorter.json(&json!({ "idle_s": 1 }));
    client.send(shorter).await.expect(200);
    let gate = ExecutionRecorder::new();
    let text = format!("echo a >> f; sleep 3; echo b >> f; {}", waiting(&gate));
    let message = json!({ "process": { "cmd": "/bin/sh", "args": ["-c", text] } }).to_string();
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    let start = client.request(Method::POST, "/e2b/process.Process/Start");
    let start = start
        .header("E2b-Sandbox-Id", sandbox)
        .header("Content-Type", "application/connect+json")
        .body([&[0], &length[..], message.as_bytes()].concat());
    let _stream = start.send().await.expect("the start of the stream");
    until_file(&client, &session, "f", "a\nb\n").await;
    cluster.node(1).kill();
    gate.open_gate();
    cluster.node(1).restart().await;

    let run = ended(&client, &format!("{session}/runs/1")).await;
    assert_eq!(run["verdict"], "accepted", "{run}");
    assert_eq!(run["attempts"], 2, "{run}");
    assert_eq!(printed(&client, &session, "cat f").await, "a\nb\n");
}

#[test]
async fn node_that_stops_signals_and_saves() {
    let mut cluster = one_node().await;
    let client = cluster.any().clone();
    let idle = create(&client, &json!({})).await;
    printed(&client, &idle, "touch f").await;
    let session = create(&client, &json!({})).await;
    let server = "trap 'echo flushed >> f; exit' TERM; echo ready > f; sleep 1000 & wait";
    let detached = format!("({server}) > /dev/null 2>&1 &");
    printed(&client, &session, &detached).await;
    until_file(&client, &session, "f", "ready\n").await;
    cluster.node(1).stop().await;
    cluster.node(1).restart().await;

    let after = command(&client, &session, "cat f").await;
    assert_eq!(after["stdout"], "ready\nflushed\n", "{after}");
    let processes = after["restored"]["processes"].to_string();
    assert!(processes.contains("sleep 1000"), "{after}");
    let after = command(&client, &idle, "true").await;
    assert_eq!(after["restored"]["state"], "full", "{after}");
}

#[test]
async fn node_that_stops_saves_a_run_that_is_not_repeated() {
    let mut cluster = one_node().await;
    let client = cluster.any().clone();
    let session = create(&client, &json!({})).await;
    let request = json!({ "command": "echo work > f; sleep 1000", "repeat": false });
    let run = begin(&client, &session, &request).await;
    until_file(&client, &session, "f", "work\n").await;
    cluster.node(1).stop().await;
    cluster.node(1).restart().await;

    let run = ended(&client, &run).await;
    assert_eq!(run["cause"]["reason"], "interrupted", "{run}");
    assert_eq!(printed(&client, &session, "cat f").await, "work\n");
}

#[test]
async fn nodes_that_stop_together_save_their_sessions() {
    let mut cluster = Cluster::of_processes().await;
    let client = cluster.any().clone();
    let session = create(&client, &json!({})).await;
    let server = "trap 'sleep 1; echo flushed > f; exit' TERM; echo ready > f; sleep 1000 & wait";
    let detached = format!("({server}) > /dev/null 2>&1 &");
    printed(&client, &session, &detached).await;
    until_file(&client, &session, "f", "ready\n").await;
    cluster.stop().await;
    cluster.restart_all().await;
    assert_eq!(printed(&client, &session, "cat f").await, "flushed\n");
}

#[test]
async fn notice_waits_for_an_answer_that_shows_it() {
    let mut cluster = one_node().await;
    let client = cluster.any().clone();
    let session = create(&client, &json!({})).await;
    let code = "lock = __import__('threading').Lock()";
    super::run(&client, &session, code).await;
    printed(&client, &session, SERVER).await;
    cluster.node(1).kill();
    cluster.node(1).restart().await;

    let request = json!({ "command": "true", "background": true });
    let path = format!("{session}/runs?wait=60");
    client.post_json(&path, &request).await.expect(200);
    let id = session.rsplit('/').next();
    let arguments = json!({ "session_id": id, "command": "true" });
    let shown = tool(&client, "run_command", arguments).await.to_string();
    assert!(shown.contains("sleep 1000"), "{shown}");
    assert!(shown.contains("variables, which the next code"), "{shown}");
    let next = command(&client, &session, "true").await;
    assert_eq!(next["restored"], Value::Null);
}

#[test]
async fn purge_of_the_last_run_leaves_the_session() {
    let cluster = quorun_tests::SharedCluster::join().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    let run = command(client, &session, "echo work > f; echo secret").await;
    assert_eq!(run["language"], "bash");
    let job = format!("/v1/jobs/{}", run["id"].as_str().expect("an id"));
    let purged = client.delete(&format!("{job}?purge=true")).await;
    assert_eq!(purged.status, 204, "{}", purged.text());
    assert_eq!(printed(client, &session, "cat f").await, "work\n");
    client.get(&job).await.problem(404, "unknown-job");
}
