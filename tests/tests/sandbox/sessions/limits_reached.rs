//! The limits that a run reports beside its verdict.

use quorun_harness::is_gvisor;
use quorun_tests::{Client, Cluster, Executor, Plan, SharedCluster, eventually};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::create;
use super::disk::command;
use super::links::with_links;

/// Returns the kinds and hosts that a successful command reports. Any command can wait for a processor.
async fn reached(client: &Client, session: &str, text: &str) -> Vec<String> {
    let run = command(client, session, text).await;
    assert_eq!(run["verdict"], "accepted", "{run}");
    let limits = run["limits_reached"].as_array().into_iter().flatten();
    let limits = limits.filter(|limit| limit["kind"] != "cpus");
    let word = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let describe = |limit: &Value| format!("{} {}", word(&limit["kind"]), word(&limit["host"]));
    limits
        .map(|limit| describe(limit).trim().to_owned())
        .collect()
}

/// Runs a command to its end whose result no client need read.
async fn in_background(client: &Client, session: &str, command: &str) {
    let request = json!({ "command": command, "background": true });
    let path = format!("{session}/runs?wait=120");
    client.post_json(&path, &request).await.expect(200);
}

#[test]
async fn limits_of_any_process_are_reported_once() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let limits = json!({ "memory_kb": 131_072, "processes": 16 });
    let session = create(client, &json!({ "limits": limits })).await;
    assert_eq!(reached(client, &session, "ls").await, [""; 0]);

    let hungry = "python3 -c 'x = b\"x\" * (400 << 20)'";
    in_background(client, &session, hungry).await;
    assert_eq!(reached(client, &session, ":").await, ["memory"]);
    assert_eq!(reached(client, &session, ":").await, [""; 0]);
    // gVisor counts neither forks that fail, nor waits, nor lookups.
    if is_gvisor() {
        return;
    }

    let threads = "python3 -c 'import threading as t, time\nwhile True: t.Thread(target=time.sleep, args=[60], daemon=True).start()'";
    assert_eq!(
        reached(client, &session, &format!("{threads}; true")).await,
        ["processes"]
    );
    assert_eq!(
        reached(client, &session, "getent hosts a.example; true").await,
        ["network"]
    );

    let slow = create(client, &json!({ "limits": { "cpus": 0.1 } })).await;
    eventually("the session has waited for its processor", async || {
        let run = command(client, &slow, "for ((n = 0; n < 50000; n++)); do :; done").await;
        let limits = run["limits_reached"].to_string();
        limits
            .contains("`limits.cpus` is 0.1")
            .then_some(())
            .ok_or(run)
    })
    .await;
}

#[test]
async fn failed_start_names_the_limit() {
    let cluster = SharedCluster::with_containers().await;
    let settings = json!({
        "limits": { "memory_kb": 131_072 },
        "start": ["python3 -c 'x = b\"x\" * (400 << 20)'; touch ended"],
        "ready": "test -e ended && echo ended; false",
        "ready_timeout_s": 3,
    });
    // On a busy host, the time can be over before the server has reached the limit.
    let detail = eventually("the server has ended in time", async || {
        let refused = cluster.any().post_json("/v1/sessions", &settings).await;
        let detail = refused.problem(422, "invalid-request")["detail"].to_string();
        detail
            .contains("prints: ended")
            .then(|| detail.clone())
            .ok_or(detail)
    })
    .await;
    assert!(detail.contains("`limits.memory_kb`"), "{detail}");
}

#[test(needs = with_links())]
async fn refused_hosts_name_who_has_refused() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let own = listener.local_addr().unwrap().to_string();
    let plan = Plan::new(Executor::Docker).nodes(1).slots(1);
    let cluster = Cluster::start(plan.arg(format!("--network-allow={own}"))).await;
    let client = cluster.any();
    let session = create(client, &json!({ "network": [own] })).await;

    in_background(client, &session, "getent hosts tools.example").await;
    let private = &format!("curl -s -m 10 {own}; true");
    let both = ["node_network 127.0.0.1", "network tools.example"];
    assert_eq!(reached(client, &session, private).await, both);
    assert_eq!(reached(client, &session, ":").await, [""; 0]);

    let arguments =
        json!({ "session_id": session.rsplit('/').next(), "command": "curl -s tools.example" });
    let call = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": { "name": "run_command", "arguments": arguments } });
    let result = client.post_json("/mcp", &call).await.expect(200);
    let text = result["result"]["content"][0]["text"].to_string();
    assert!(text.contains("[tools.example was refused"), "{result}");
}
