//! Entrypoints, which `docker run` starts once, in all the containers that a session gets.

use quorun_tests::engine::standard_image;
use quorun_tests::{Client, Cluster, Executor, Plan, SharedCluster, eventually};
use reqwest::Method;
use serde_json::{Value, json};

use super::in_docker;
use crate::sandbox::sessions::create;
use crate::sandbox::sessions::disk::{command, printed};
use crate::sandbox::sessions::restores::fork;

const SEED: &str = "echo seeded >> /tmp/log";
const WORK: &str = "until [ -s /tmp/log ]; do sleep 0.02; done; echo repaired >> /tmp/log";
const SHOW: &str = "cat /tmp/log";

/// Returns a session whose entrypoint has written a file, which a command has then changed.
async fn repaired(client: &Client, rest: &str) -> String {
    let entrypoint = json!(["bash", "-c", format!("{SEED}; {rest}"), "entry"]);
    let image = standard_image();
    let dockerfile = format!("FROM {image}\nENTRYPOINT {entrypoint}\nCMD sleep infinity");
    let build = client.request(Method::PUT, "/v1/environments/seeded?wait=300");
    client
        .send(build.json(&json!({ "dockerfile": dockerfile })))
        .await
        .expect(200);

    let new = json!({ "environment": "seeded", "entrypoint": true, "permissions": "image" });
    let session = create(client, &new).await;
    printed(client, &session, WORK).await;
    session
}

/// Waits until a session has no processes, and returns a run after that.
async fn settled(client: &Client, session: &str) -> Value {
    eventually("no process is left", async || {
        printed(client, session, ":").await;
        let listed = client
            .get(&format!("{session}/processes"))
            .await
            .expect(200);
        (listed["processes"] == json!([]))
            .then_some(())
            .ok_or(listed)
    })
    .await;
    command(client, session, ":").await
}

async fn park(client: &Client, session: &str) {
    let change = async |idle_s: u32| {
        let request = client.request(Method::PATCH, session);
        client
            .send(request.json(&json!({ "idle_s": idle_s })))
            .await
            .expect(200);
    };
    change(0).await;
    eventually("the session is parked", async || {
        // This run does not deliver the notice of a restore.
        let write = client.request(Method::PUT, &format!("{session}/root/tmp/other"));
        assert!(client.send(write.body("x")).await.status.is_success());
        let shown = client.get(session).await.expect(200);
        (shown["state"] == "parked").then_some(()).ok_or(shown)
    })
    .await;
    change(600).await;
}

#[test]
async fn entrypoint_that_leaves_only_files_runs_once() {
    let expected = in_docker("root", &format!("{SEED}; {WORK}; {SHOW}")).await;
    let mut cluster = Cluster::start(Plan::new(Executor::Docker).nodes(1).slots(1)).await;
    let client = &cluster.any().clone();
    let check = async |session: &str| {
        let first = command(client, session, ":").await;
        assert_eq!(first["restored"]["state"], "full", "{first}");
        settled(client, session).await;
        assert_eq!(printed(client, session, SHOW).await, expected);
    };

    let ending = repaired(client, "exit 0").await;
    let run = settled(client, &ending).await;
    check(&fork(client, &ending).await).await;
    let to = json!({ "to": run["run"] });
    client
        .post_json(&format!("{ending}/rewind"), &to)
        .await
        .expect(200);
    check(&ending).await;

    let sleeping = repaired(client, r#"trap 'rm /tmp/log' EXIT; "$@""#).await;
    settled(client, &sleeping).await;
    park(client, &sleeping).await;
    check(&sleeping).await;
    cluster.node(1).kill();
    cluster.node(1).restart().await;
    check(&sleeping).await;
    cluster.stop().await;
}

#[test]
async fn any_other_entrypoint_is_repeated_and_named() {
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let check = async |session: &str| {
        let wait = "until [ $(grep -c seeded /tmp/log) = 2 ]; do sleep 0.02; done";
        let run = command(client, session, wait).await;
        assert_eq!(run["verdict"], "accepted", "{run}");
        assert_eq!(run["restored"]["state"], "partial", "{run}");
        assert_eq!(run["restored"]["entrypoint_repeated"], true, "{run}");
    };

    let daemon = repaired(client, r#"setsid -f sleep 1000; exec "$@""#).await;
    check(&fork(client, &daemon).await).await;

    // It fails at first, and is done after a repetition that no answer has shown.
    let failing = repaired(client, "[ $(grep -c seeded /tmp/log) = 2 ]").await;
    settled(client, &failing).await;
    let copy = fork(client, &failing).await;
    eventually("the repetition ends", async || {
        let log = client.get(&format!("{copy}/root/tmp/log")).await.text();
        let listed = client.get(&format!("{copy}/processes")).await.expect(200);
        (listed["processes"] == json!([]) && log.ends_with("seeded\n"))
            .then_some(())
            .ok_or(listed)
    })
    .await;
    let second = fork(client, &copy).await;
    let run = command(client, &second, ":").await;
    assert_eq!(run["restored"]["entrypoint_repeated"], true, "{run}");
}
