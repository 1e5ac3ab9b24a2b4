//! Attempts that do not end by themselves.

use quorun_tests::{Cluster, Executor, Plan, eventually};
use serde_json::json;

#[test]
async fn cancellation_frees_the_slot_of_a_frozen_sandbox() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1).slots(1)).await;
    let client = cluster.client(1);
    // Without a container, a program can stop its own warden, which then ignores the cancellation.
    let directory = tempfile::tempdir().expect("a directory");
    let note = directory.path().join("warden");
    let source = format!("kill -STOP $PPID && echo $PPID > {}", note.display());
    let job = json!({ "language": "bash", "source": source, "limits": { "wall_ms": 60_000 } });
    let id = client.submit(&job).await;
    let warden: u32 = eventually("the warden is stopped", async || {
        let noted = std::fs::read_to_string(&note).unwrap_or_default();
        noted.trim().parse()
    })
    .await;
    client.delete(&format!("/v1/jobs/{id}")).await.expect(200);

    let next = json!({ "language": "bash", "source": "echo 1" });
    assert_eq!(client.run(&next).await["stdout"], "1\n");
    let figures = client.figures().await;
    // The attempt gives its sandbox up before the guard has to drop it.
    let aborted = |reason| figures.sum("quorun_attempts_aborted_total", &[("reason", reason)]);
    assert_eq!(["cancellation", "deadline", "lost"].map(aborted), [0.0; 3]);
    eventually("the sandbox is removed", async || {
        let is_gone = !std::path::Path::new(&format!("/proc/{warden}")).exists();
        is_gone.then_some(()).ok_or("its warden is still there")
    })
    .await;
}
