//! Requests about a session keep it, through any node.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use futures::future::join_all;
use quorun_tests::{Client, SharedCluster, eventually};
use reqwest::Method;
use serde_json::{Value, json};

use super::{create, from_list};

/// Creates a session, and returns it with its first command and a node that is not its host.
async fn begin(cluster: &SharedCluster, settings: Value) -> (String, String, &Client) {
    let session = create(cluster.any(), &settings).await;
    let command = json!({ "command": "echo kept > f" });
    let runs = format!("{session}/runs");
    let run = cluster.any().post_json(&runs, &command).await.expect(200);
    let other = cluster.client(if run["node"] == 1 { 2 } else { 1 });
    let job = run["id"].as_str().expect("a job").to_owned();
    (session, job, other)
}

#[test]
async fn reads_postpone_the_expiry_and_wake_nothing() {
    let cluster = SharedCluster::join().await;
    let check = async |path: &str| {
        let (session, job, client) = begin(&cluster, json!({ "ttl_s": 30, "idle_s": 0 })).await;
        let path = path.replace("SESSION", &session).replace("JOB", &job);
        let before = from_list(client, &session).await;
        let answer = match path.as_str() {
            "/v1/jobs/wait" => client.post_json(&path, &json!({ "ids": [job] })).await,
            _ => client.get(&path).await,
        };
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());

        let after = eventually("the session is renewed", async || {
            let now = from_list(client, &session).await;
            // The date of one steady time varies by milliseconds.
            let second = |shown: &Value| shown["expires_at"].as_str().unwrap()[..19].to_owned();
            (second(&now) > second(&before)).then_some(now).ok_or(&path)
        })
        .await;
        assert_eq!(after["state"], "parked", "{path}");
        assert_eq!(after["run"], before["run"], "{path}");
    };
    let paths = [
        "SESSION",
        "SESSION/files",
        "SESSION/archive",
        "SESSION/processes",
        "SESSION/runs/1",
        "/v1/jobs/JOB",
        "/v1/jobs/JOB/events",
        "/v1/jobs/wait",
    ];
    join_all(paths.map(check)).await;
}

#[test]
async fn polled_session_stays_live_and_a_listed_one_does_not() {
    let cluster = SharedCluster::join().await;
    let (polled, job, client) = begin(&cluster, json!({ "idle_s": 3 })).await;
    // The polling cannot wait for the other session, whose start can exceed the idle time.
    let listed = OnceLock::new();
    let start = async {
        let (session, ..) = begin(&cluster, json!({ "idle_s": 4 })).await;
        listed.set(session).unwrap();
    };
    let poll = eventually("the other session is parked", async || {
        client.get(&format!("/v1/jobs/{job}")).await.expect(200);
        let shown = from_list(client, listed.get().ok_or(Value::Null)?).await;
        (shown["state"] == "parked").then_some(()).ok_or(shown)
    });
    tokio::join!(start, poll);
    assert_eq!(from_list(client, &polled).await["state"], "live");
}

#[test]
async fn open_stream_keeps_a_session() {
    let cluster = SharedCluster::join().await;
    let (session, _, client) = begin(&cluster, json!({ "ttl_s": 30 })).await;
    let runs = format!("{session}/runs");
    let endless = json!({ "command": "sleep 1000", "background": true });
    let run = client.post_json(&runs, &endless).await.json();
    let events = format!("/v1/jobs/{}/events", run["id"].as_str().expect("a job"));
    let _stream = client.request(Method::GET, &events).send().await.unwrap();
    // The expiry shows only while the last run has ended.
    client.post_json(&runs, &json!({ "command": ":" })).await;

    // The requests so far explain one renewal.
    let mut last = (Instant::now(), from_list(client, &session).await);
    for _ in 0..2 {
        last = eventually("the session is renewed", async || {
            let now = from_list(client, &session).await;
            let is_later = now["expires_at"].as_str() > last.1["expires_at"].as_str();
            (is_later && last.0.elapsed() > Duration::from_secs(2))
                .then(|| (Instant::now(), now.clone()))
                .ok_or(now)
        })
        .await;
    }
    assert!(client.delete(&session).await.status.is_success());
}

#[test]
async fn reads_without_wake_neither_keep_nor_restore_a_session() {
    let cluster = SharedCluster::join().await;
    let (session, _, client) = begin(&cluster, json!({ "idle_s": 3 })).await;
    let get = async |path: &str| client.get(&format!("{session}{path}?wake=false")).await;
    let read_all = async || {
        for path in [
            "",
            "/runs/1",
            "/runs/1/stdout",
            "/processes",
            "/diff",
            "/files",
        ] {
            let answer = get(path).await;
            assert_eq!(answer.status, 200, "{path}: {}", answer.text());
        }
        assert_eq!(get("/files/f").await.text(), "kept\n");
    };
    eventually("the session is parked", async || {
        read_all().await;
        let shown = get("").await.expect(200);
        (shown["state"] == "parked").then_some(()).ok_or(shown)
    })
    .await;

    read_all().await;
    for path in ["/root", "/root/etc/passwd"] {
        get(path).await.problem(409, "session-parked");
    }
    let shown = from_list(client, &session).await;
    assert_eq!(
        (&shown["state"], &shown["run"]),
        (&json!("parked"), &json!(1))
    );

    let unclear = client.get(&format!("{session}/root?wake=no")).await;
    assert_eq!(unclear.problem(422, "invalid-request")["field"], "wake");
    client
        .get(&format!("{session}/root?wake=true"))
        .await
        .expect(200);
    assert_eq!(from_list(client, &session).await["run"], 2);
}
