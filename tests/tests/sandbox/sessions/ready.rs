//! Servers that come back with their session: `start` and `ready`.

use quorun_tests::{Client, Cluster, Executor, Plan, SharedCluster, eventually};
use reqwest::Method;
use serde_json::{Value, json};

use super::create;
use super::disk::{command, printed};
use super::restores::fork;

/// A server that is up only after `ready` has failed, so that no run sees it without waiting.
const START: &str = "until [ -e asked ]; do sleep 0.02; done; touch up";
const READY: &str = "[ -e up ] || { touch asked; false; }";
/// Command that needs the server, and leaves no trace of it for the next container.
const USE: &str = "rm up asked";

async fn change(client: &Client, session: &str, request: Value, status: u16) -> Value {
    let request = client.request(Method::PATCH, session).json(&request);
    client.send(request).await.expect(status)
}

#[test]
async fn runs_wait_in_every_new_container() {
    let mut cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let client = &cluster.any().clone();
    let session = create(client, &json!({})).await;
    printed(client, &session, "true").await;
    let servers = json!({ "start": [START], "ready": READY });
    let shown = change(client, &session, servers, 200).await;
    assert_eq!(shown["start"], json!([START]));
    assert_eq!(shown["ready"], READY);
    printed(client, &session, "[ ! -e asked ]").await;

    printed(client, &fork(client, &session).await, USE).await;

    let rewind = format!("{session}/rewind");
    client
        .post_json(&rewind, &json!({ "to": 1 }))
        .await
        .expect(200);
    printed(client, &session, USE).await;

    let take = client.request(Method::PUT, "/v1/environments/servers");
    let take = take.json(&json!({ "session": shown["id"] }));
    client.send(take).await.expect(200);
    let copy = create(client, &json!({ "environment": "servers" })).await;
    assert_eq!(client.get(&format!("{copy}/files/up")).await.status, 200);
    printed(client, &copy, USE).await;

    cluster.node(1).kill();
    cluster.node(1).restart().await;
    printed(client, &session, USE).await;
    printed(client, &copy, USE).await;
}

#[test]
async fn run_waits_for_a_place_in_a_full_session() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    let never = json!({ "ready": "sleep 1000", "ready_timeout_s": 240 });
    change(client, &session, never, 200).await;
    let submit = async |wait_s: u32, request: Value| {
        let path = format!("{session}/runs?wait={wait_s}");
        client.post_json(&path, &request).await
    };
    let mut held = Vec::new();
    for _ in 0..128 {
        let answer = submit(0, json!({ "command": ":" })).await;
        assert!(answer.status.is_success(), "{}", answer.text());
        held.push(answer);
    }

    let freeing = async {
        let impatient = submit(0, json!({ "command": ":" })).await;
        impatient.problem(409, "session-busy");
        let job = format!("/v1/jobs/{}", held[0].json()["id"].as_str().unwrap());
        assert!(client.delete(&job).await.status.is_success());
    };
    let (patient, ()) = tokio::join!(submit(200, json!({ "files": [] })), freeing);
    assert_eq!(patient.expect(200)["run"], 129);
}

#[test]
async fn session_that_is_not_ready_can_be_repaired() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    let hanging = json!({ "ready": "touch asked; sleep 1000", "ready_timeout_s": 1 });
    change(client, &session, hanging, 200).await;

    let copy = fork(client, &session).await;
    let failed = command(client, &copy, "touch ran").await;
    assert_eq!(failed["cause"]["reason"], "not_started", "{failed}");
    assert_eq!(failed["not_ready"], true, "{failed}");
    let message = failed["message"].to_string();
    assert!(message.contains("within 1 s; it has not ended"), "{failed}");
    printed(client, &copy, "[ ! -e ran ]").await;

    change(client, &session, json!({ "ready_timeout_s": 240 }), 200).await;
    for ready in [json!("true"), Value::Null] {
        let copy = fork(client, &session).await;
        let repairing = async {
            eventually("the run waits", async || {
                let status = client.get(&format!("{copy}/files/asked")).await.status;
                status.is_success().then_some(()).ok_or(status)
            })
            .await;
            change(client, &copy, json!({ "ready": ready }), 200).await
        };
        let (_, shown) = tokio::join!(printed(client, &copy, "true"), repairing);
        assert_eq!(shown["ready"], ready);
    }

    for (field, value) in [
        ("ready_timeout_s", json!(0)),
        ("ready_timeout_s", json!(241)),
        ("ready", json!(":".repeat(65_537))),
        ("start", json!(["a\0"])),
    ] {
        let refused = change(client, &session, json!({ field: value }), 422).await;
        assert_eq!(refused["field"], field);
    }
    let cleared = change(client, &session, json!({ "start": [] }), 200).await;
    assert_eq!(cleared["ready"], Value::Null);
}

#[test]
async fn port_waits_for_its_server() {
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    printed(
        client,
        &session,
        "echo kept > file; ln -s ~/file /tmp/start-0.log",
    )
    .await;
    let start = format!("{START}; exec python3 -m http.server -b 127.0.0.1 8000");
    let ready = "touch asked; : < /dev/tcp/127.0.0.1/8000";
    change(
        client,
        &session,
        json!({ "start": [start], "ready": ready }),
        200,
    )
    .await;

    let copy = fork(client, &session).await;
    let response = client.get(&format!("{copy}/ports/8000/file")).await;
    assert_eq!(response.text(), "kept\n");
}

#[test]
async fn containers_stand_by_for_another_node() {
    let mut cluster = Cluster::start(Plan::new(Executor::Docker).nodes(2).slots(1)).await;
    let client = &cluster.any().clone();
    for _ in 0..6 {
        printed(client, &create(client, &json!({})).await, "true").await;
    }

    let label = format!("--filter=label=quorun.cluster={}", cluster.id().await);
    eventually("each session has a second container", async || {
        let mut docker = tokio::process::Command::new("docker");
        docker.args(["ps", "--no-trunc", "--format={{.Command}}", &label]);
        let listed = docker.output().await.expect("docker").stdout;
        let count = String::from_utf8_lossy(&listed)
            .matches("--machine")
            .count();
        (count >= 12).then_some(()).ok_or(count)
    })
    .await;
    cluster.stop().await;
}
