//! The engine of one node crashes or hangs. Its jobs move to other nodes, it gets no new ones, and
//! it recovers by itself.
//!
//! Each node reaches the host's engine through a socket of the test that can be cut or blocked.

use quorun_tests::engine_proxy::{EngineProxy, EngineState};
use quorun_tests::{Client, Cluster, Engine, Executor, Plan, eventually};
use serde_json::{Value, json};

fn job(source: &str) -> Value {
    json!({ "language": "bash", "source": source })
}

async fn an_engine_fails(how: EngineState) {
    Engine::find().await;
    let directory = tempfile::tempdir().expect("a directory");
    let sockets: Vec<_> = (1..=3)
        .map(|n| EngineProxy::new(&directory.path().join(format!("engine{n}.sock"))))
        .collect();
    let mut cluster = Cluster::start_unready(Plan::new(Executor::Docker)).await;
    cluster.settle().await;
    // Restart each node with its own socket to the engine.
    for (id, socket) in (1..).zip(&sockets) {
        cluster.node(id).settings().env.push(socket.env());
        cluster.node(id).stop().await;
        cluster.node(id).restart().await;
    }
    cluster.settle().await;

    let leader = cluster.leader().await;
    let victim = if leader == 1 { 2 } else { 1 };
    let socket = &sockets[usize::try_from(victim).expect("small") - 1];
    let client = cluster.client(leader).clone();
    let mut jobs: Vec<(String, String)> = Vec::new();
    let mut on_victim = None;
    while on_victim.is_none() {
        assert!(jobs.len() < 100, "no job runs on node {victim}");
        let name = format!("job-{}", jobs.len());
        // The engine fails while it runs.
        let id = client.submit(&job(&format!("sleep 2; echo {name}"))).await;
        eventually("the job is begun", async || {
            let seen = client.job(&id).await;
            match seen["state"].as_str() {
                Some("queued") => Err(seen.to_string()),
                Some("running") if seen["node"] == victim => {
                    on_victim = Some(id.clone());
                    Ok(())
                }
                _ => Ok(()),
            }
        })
        .await;
        jobs.push((name, id));
    }
    socket.set(how);
    for (name, id) in &jobs {
        let done = client.finished(id).await;
        assert_eq!(done["verdict"], "accepted", "{done}");
        assert_eq!(done["stdout"], format!("{name}\n"), "{done}");
        if Some(id) == on_victim.as_ref() {
            // A node with a socket to its sandboxes needs no engine to finish the job.
            let attempts = if done["node"] == victim { 1 } else { 2 };
            assert_eq!(done["attempts"], attempts, "{done}");
        }
    }
    eventually("the node says that it takes no work", async || {
        let answer = cluster.client(victim).get("/readyz").await;
        if answer.status == 503 && answer.text().contains("engine") {
            Ok(())
        } else {
            Err(answer.text())
        }
    })
    .await;
    for _ in 0..6 {
        let done = client.run(&job("true")).await;
        assert_eq!(done["verdict"], "accepted", "{done}");
        assert_ne!(done["node"], victim, "{done}");
    }
    socket.set(EngineState::Works);
    cluster.settle().await;
    eventually("the node works again", async || {
        let done = client.run(&job("true")).await;
        if done["node"] == victim && done["verdict"] == "accepted" {
            Ok(())
        } else {
            Err(done.to_string())
        }
    })
    .await;
    cluster.settle().await;
    cluster.stop().await;
}

#[test(long)]
async fn dead_engine_disables_only_its_node() {
    an_engine_fails(EngineState::Refuses).await;
}

#[test]
async fn hanging_engine_disables_only_its_node() {
    an_engine_fails(EngineState::Hangs).await;
}

#[test]
async fn engine_that_forbids_signals_is_refused_with_a_remedy() {
    Engine::find().await;
    let directory = tempfile::tempdir().expect("a directory");
    let socket = EngineProxy::new(&directory.path().join("engine.sock"));
    socket.set(EngineState::ForbidsSignals);
    let (name, value) = socket.env();
    let plan = Plan::new(Executor::Docker).nodes(1).env(&name, &value);
    let mut cluster = Cluster::start_unready(plan).await;

    let client = cluster.client(1).clone();
    eventually("the node names the cause", async || {
        let request = client.request(reqwest::Method::GET, "/readyz");
        let answer = Client::try_send(request)
            .await
            .map_err(|error| error.to_string())?;
        let is_named = answer.status == 503 && answer.text().contains("capability KILL");
        is_named.then_some(()).ok_or_else(|| answer.text())
    })
    .await;

    socket.set(EngineState::Works);
    cluster.settle().await;
    assert_eq!(client.run(&job("true")).await["verdict"], "accepted");
    cluster.stop().await;
}

#[test]
async fn session_outlasts_an_engine_that_shows_images_slowly() {
    Engine::find().await;
    let directory = tempfile::tempdir().expect("a directory");
    let socket = EngineProxy::new(&directory.path().join("engine.sock"));
    let (name, value) = socket.env();
    let mut cluster = Cluster::start(Plan::new(Executor::Docker).nodes(1).env(&name, &value)).await;
    let client = cluster.any().clone();

    socket.set(EngineState::SlowImages);
    let session = client.post("/v1/sessions", "").await.expect(201);
    let id = session["id"].as_str().unwrap();
    let runs = format!("/v1/sessions/{id}/runs?wait=150");
    let command = json!({ "command": "echo done" });
    let run = client.post_json(&runs, &command).await.expect(200);
    assert_eq!(run["stdout"], "done\n", "{run}");
    assert!(socket.hits() > 0);

    socket.set(EngineState::Works);
    cluster.stop().await;
}

#[test]
async fn cancelled_run_does_not_wait_for_a_hanging_engine() {
    Engine::find().await;
    let directory = tempfile::tempdir().expect("a directory");
    let socket = EngineProxy::new(&directory.path().join("engine.sock"));
    let (name, value) = socket.env();
    let mut cluster = Cluster::start(Plan::new(Executor::Docker).nodes(1).env(&name, &value)).await;
    let client = cluster.any().clone();
    let session = client.post("/v1/sessions", "").await.expect(201);
    let runs = format!("/v1/sessions/{}/runs", session["id"].as_str().unwrap());
    let sleeper = json!({ "command": "touch kept; sleep 1000", "background": true });
    let run = client.post_json(&runs, &sleeper).await.json();
    let id = run["id"].as_str().unwrap();
    let wait = json!({ "command": "until [ -e kept ]; do sleep 0.1; done" });
    client.post_json(&runs, &wait).await.expect(200);

    socket.set(EngineState::Hangs);
    client.delete(&format!("/v1/jobs/{id}")).await.expect(200);
    let log = eventually("the attempt ends", async || {
        let log = cluster.node(1).log();
        match log
            .lines()
            .any(|line| line.contains(id) && line.contains("attempt ended"))
        {
            true => Ok(log),
            false => Err(log),
        }
    })
    .await;
    assert!(!log.contains("attempt aborted"), "{log}");

    socket.set(EngineState::Works);
    cluster.settle().await;
    let later = client
        .post_json(&runs, &json!({ "command": "ls" }))
        .await
        .expect(200);
    assert_eq!(later["stdout"], "kept\n", "{later}");
    cluster.stop().await;
}
