//! Which failures a job pays for. Without containers, a program can harm its warden and its node.

use quorun_tests::{Cluster, Executor, Plan, eventually};
use serde_json::{Value, json};

fn job(source: &str) -> Value {
    json!({ "language": "bash", "source": source, "limits": { "wall_ms": 60_000 } })
}

#[test]
async fn job_leaves_a_node_whose_sandboxes_break() {
    let mut cluster = Cluster::of_processes().await;
    let broken = cluster.node(3).pid().unwrap();
    let source =
        format!("grep -qx 'PPid:.{broken}' /proc/$PPID/status && kill -KILL $PPID; echo ran");

    eventually("a job meets the node", async || {
        let done = cluster.client(1).run(&job(&source)).await;
        assert_eq!(done["stdout"], "ran\n", "{done}");
        assert_ne!(done["node"], 3, "{done}");
        if done["attempts"] == 2 {
            Ok(())
        } else {
            Err(done)
        }
    })
    .await;
}

#[test]
async fn job_that_breaks_all_sandboxes_ends_and_makes_no_node_sick() {
    let mut cluster = Cluster::of_processes().await;
    let done = cluster.client(1).run(&job("kill -KILL $PPID")).await;
    assert_eq!(done["verdict"], "internal_error", "{done}");
    assert_eq!(done["attempts"], 3, "{done}");

    let last = cluster.client(done["node"].as_u64().unwrap());
    eventually("the alert's metric counts it", async || {
        let count = last.figures().await.sum(
            "quorun_attempts_finished_total",
            &[("verdict", "internal_error")],
        );
        if count > 0.0 { Ok(()) } else { Err(count) }
    })
    .await;
    for node in cluster.nodes() {
        let log = node.log();
        assert!(log.contains("attempt given back"), "{log}");
        assert!(!log.contains("the executor is not ready"), "{log}");
    }
}

#[test]
async fn tool_that_does_not_start_is_tried_on_other_nodes() {
    let cluster = Cluster::of_processes().await;
    // A node passes a job on only to one that it knows to be ready, and a follower learns that later.
    for id in cluster.ids() {
        eventually("the node knows that all are ready", async || {
            let seen = cluster.client(id).get("/v1/cluster").await.expect(200);
            let nodes = seen["nodes"].as_array().unwrap();
            let ready = nodes.iter().filter(|node| node["ready"] == true).count();
            if ready == 3 { Ok(()) } else { Err(seen) }
        })
        .await;
    }

    let mut lost = job("true");
    lost["env"] = json!({ "PATH": "/nowhere" });
    let done = cluster.client(1).run(&lost).await;
    assert_eq!(done["attempts"], 3, "{done}");
    assert!(
        done["message"].to_string().contains("was not found"),
        "{done}"
    );
}

#[test]
async fn job_that_kills_its_node_is_given_up() {
    let mut cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let directory = tempfile::tempdir().unwrap();
    let gate = directory.path().join("gate");
    let node = "$(grep PPid /proc/$PPID/status | cut -f 2)";
    let source = format!("until [ -e {gate:?} ]; do sleep 0.05; done; kill -KILL {node}");
    let id = cluster.client(1).submit(&job(&source)).await;
    std::fs::write(gate, "").unwrap();

    for _ in 0..3 {
        assert!(!cluster.node(1).ends().await.success());
        cluster.node(1).start();
    }
    cluster.settle().await;
    let done = cluster.client(1).finished(&id).await;
    assert_eq!(done["verdict"], "internal_error", "{done}");
    assert_eq!(done["attempts"], 3, "{done}");
}
