//! Commands in the background, their processes and their output; changes of a session.

use quorun_tests::{Client, Cluster, Executor, Plan, SharedCluster, eventually};
use reqwest::Method;
use serde_json::{Value, json};

use super::create;

/// Starts a command in the background that does not end by itself, and returns its run.
pub(super) async fn start(client: &Client, session: &str, command: &str) -> Value {
    let request = json!({ "command": command, "background": true });
    client
        .post_json(&format!("{session}/runs"), &request)
        .await
        .expect(202)
}

/// Waits until a run has printed a line, and returns it.
pub(super) async fn first_line(client: &Client, session: &str, run: &Value) -> String {
    eventually("the command has printed a line", async || {
        let answer = client
            .get(&format!("{session}/runs/{}/stdout", run["run"]))
            .await;
        let text = answer.text();
        assert_eq!(answer.status, 200, "{text}");
        text.split_once('\n')
            .map(|(line, _)| line.to_owned())
            .ok_or(text)
    })
    .await
}

#[test]
async fn processes_are_listed_and_signalled() {
    let cluster = SharedCluster::join().await;
    let (client, other) = (cluster.client(1), cluster.client(2));
    let session = create(client, &json!({})).await;
    let list = format!("{session}/processes");
    for (query, signal) in [("?signal=TERM", 15), ("?signal=10", 10), ("", 9)] {
        let run = start(client, &session, "sleep 1000 & echo $!; exec sleep 1001").await;
        let child: Value = first_line(other, &session, &run).await.parse().unwrap();
        let listed = other.get(&list).await.expect(200);
        for pid in [&run["pid"], &child] {
            let mut processes = listed["processes"].as_array().unwrap().iter();
            assert!(
                processes.any(|process| process["pid"] == *pid && process["run"] == run["run"]),
                "{pid}: {listed}"
            );
        }
        let process = format!("{list}/{}{query}", run["pid"]);
        assert_eq!(other.delete(&process).await.status, 204);
        assert_eq!(
            client.finished(run["id"].as_str().unwrap()).await["signal"],
            signal
        );
        eventually("the child has ended too", async || {
            let listed = other.get(&list).await.expect(200);
            (listed["processes"] == json!([]))
                .then_some(())
                .ok_or(listed)
        })
        .await;
    }
    other
        .delete(&format!("{list}/2147483647"))
        .await
        .problem(404, "unknown-process");
    for (rest, field) in [("x", "pid"), ("2147483647?signal=SOON", "signal")] {
        assert_eq!(
            other
                .delete(&format!("{list}/{rest}"))
                .await
                .problem(422, "invalid-request")["field"],
            field
        );
    }
}

#[test]
async fn whole_output_can_be_read_again() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = create(client, &json!({ "limits": { "output_kb": 4 } })).await;
    let request =
        json!({ "command": r"head -c 20000000 /dev/zero; printf '\377' >&2", "background": true });
    let run = client
        .post_json(&format!("{session}/runs?wait=300"), &request)
        .await
        .expect(200);
    assert_eq!(run["truncated"]["stdout"], true);
    assert_eq!(
        client
            .get(&format!("{session}/runs/1/stdout"))
            .await
            .body
            .len(),
        20_000_000
    );
    assert_eq!(
        client.get(&format!("{session}/runs/1/stderr")).await.body,
        [255]
    );
    client
        .get(&format!("{session}/runs/2/stdout"))
        .await
        .problem(422, "invalid-request");
}

#[test]
async fn change_keeps_other_settings() {
    let plan = Plan::new(Executor::Process).nodes(1);
    let cluster = Cluster::start(plan.arg("--network-allow=allowed.example")).await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    client
        .post_json(&format!("{session}/runs"), &json!({ "command": ":" }))
        .await
        .expect(200);
    let change = async |request: Value| {
        client
            .send(client.request(Method::PATCH, &session).json(&request))
            .await
    };
    let before = change(json!({ "network": ["allowed.example"] }))
        .await
        .expect(200);
    assert_eq!(
        json!([before["state"], before["node"], before["user"]]),
        json!(["live", 1, "user"])
    );
    for wrong in [
        json!({ "network": ["other.example"] }),
        json!({ "idle_s": 3601 }),
        json!({ "ttl_s": u64::MAX }),
        json!({ "image": "a" }),
    ] {
        change(wrong).await.problem(422, "invalid-request");
    }
    let after = change(json!({ "ttl_s": 90_000, "idle_s": 0 }))
        .await
        .expect(200);
    assert_eq!(
        json!([after["network"], after["ttl_s"], after["run"]]),
        json!([["allowed.example"], 90_000, 1])
    );
    assert!(
        after["expires_at"].as_str() > before["expires_at"].as_str(),
        "{after}"
    );
    eventually("the session is parked", async || {
        let now = client.get(&session).await.expect(200);
        (now["state"] == "parked" && now["node"].is_null())
            .then_some(())
            .ok_or(now)
    })
    .await;
    let nothing = json!({ "processes": [], "cpu_ms": 0, "disk_kb": 0, "memory_kb": 0 });
    assert_eq!(
        client
            .get(&format!("{session}/processes"))
            .await
            .expect(200),
        nothing
    );
}
