//! Jobs and sessions avoid a node whose container engine cannot create containers.

use quorun_tests::chaos::cluster::{Shape, label_of};
use quorun_tests::chaos::plan::Sickness;
use quorun_tests::chaos::sick::{Session, SickNode};
use quorun_tests::sick_cluster::{HEALTHY, NOTICED, SICK, processes, run};
use quorun_tests::{Engine, Executor, LONG, within};
use serde_json::json;

use crate::cluster::sick_nodes::until_unable;

async fn containers() -> Shape {
    Engine::find().await;
    Shape {
        executor: Executor::Docker,
        slots: 1,
        ..processes()
    }
}

#[test]
async fn broken_engine_uses_up_no_attempts() {
    let mut shape = containers().await;
    shape.args.push("--max-jobs-per-sandbox=1".to_owned());
    run(shape, async |cluster, caller| {
        let mut blockers = Vec::new();
        for place in HEALTHY {
            let fields = json!({ "source": "sleep 59", "requires": [label_of(place)] });
            blockers.push(caller.submit(fields).await?);
        }

        // Only the sick node has a free slot. Its waiting sandboxes suffice for the first jobs.
        let sick = SickNode::new(cluster, SICK, Sickness::CreateFails);
        let job = within(NOTICED, "a job finds no sandbox", async || {
            let job = caller.submit(json!({ "source": "true" })).await.unwrap();
            // This is the node's time to fail again and again.
            let client = cluster.client(HEALTHY[0], LONG);
            let shown = client.get(&format!("{job}?wait=18")).await.json();
            if shown["verdict"] == "accepted" {
                Err(shown)
            } else {
                Ok(job)
            }
        })
        .await;

        for blocker in blockers {
            caller.cancel(&blocker).await?;
        }
        caller.accepted(&job).await?;
        assert!(sick.has_met_fault());
        until_unable(cluster, "can_run_jobs").await;
        Some(())
    })
    .await;
}

#[test]
async fn broken_engine_fails_no_new_session() {
    run(containers().await, async |cluster, caller| {
        let sick = SickNode::new(cluster, SICK, Sickness::CreateFails);
        for _ in 0..4 {
            // A command in the background is never repeated once it has begun.
            let session = Session::new(caller, &json!({})).await?;
            let job = caller.start(&session.path, "true").await?;
            caller.accepted(&job).await?;
        }

        assert!(sick.has_met_fault());
        until_unable(cluster, "can_host_sessions").await;
        sick.cure().await
    })
    .await;
}
