//! A node without room passes stored files on, and still answers requests.

use quorun_tests::{Client, Cluster, Executor, Plan, eventually, program};
use reqwest::Method;
use serde_json::json;

use crate::cluster::files::{content, has, path, put, sha256};

/// Adds a node with room for 1 MiB to a cluster that has a larger file.
async fn passes_files_on(plan: Plan) {
    let mut cluster = Cluster::start(plan.nodes(1).arg("--min-free-mb=100")).await;
    let file = content(1, 3_000_000);
    put(cluster.any(), &file).await.expect(201);
    let directory = tempfile::tempdir().expect("a directory");
    let free = directory.path().join("free");
    std::fs::write(&free, "101").expect("write");
    let mut settings = cluster.joining();
    let option = format!("--free-mb-file={}", free.display());
    settings.args.extend([option, "--label=short".into()]);
    let id = cluster.start_joining(settings).await;
    let client = cluster.client(id);

    has(client, &file).await;
    let range = client.request(Method::GET, &path(&file));
    let part = client.send(range.header("range", "bytes=2097150-2097159"));
    assert_eq!(part.await.body, file[2_097_150..2_097_160]);
    let job = json!({
        "language": "bash", "source": "sha256sum", "stdin_sha256": sha256(&file), "requires": ["short"],
    });
    let done = client.run(&job).await;
    assert_eq!(done["stdout"], format!("{}  -\n", sha256(&file)), "{done}");

    let figures = client.figures().await;
    let figures = ["quorun_files", "quorun_disk_free_bytes"].map(|name| figures.sum(name, &[]));
    assert_eq!(figures, [0.0, f64::from(101 << 20)]);
    let shows_shortage = async |expected: bool| {
        eventually("the status is up to date", async || {
            let mut command = tokio::process::Command::from(program::command());
            let status = command.args(["cluster", "status", "--url", cluster.client(1).url()]);
            let status = status.kill_on_drop(true).output().await.expect("quorun");
            let text = String::from_utf8_lossy(&status.stdout).into_owned();
            let right = status.status.success() && text.contains("short of disk") == expected;
            right.then_some(()).ok_or(text)
        })
        .await;
    };
    shows_shortage(true).await;
    std::fs::write(&free, "1000").expect("write");
    shows_shortage(false).await;
}

#[test]
async fn files_of_other_nodes_are_passed_on() {
    passes_files_on(Plan::new(Executor::Process)).await;
}

#[test]
async fn files_of_the_object_storage_are_passed_on() {
    let storage = tempfile::tempdir().expect("a directory");
    let store = format!("--file-store=file://{}", storage.path().display());
    passes_files_on(Plan::new(Executor::Process).arg(store)).await;
}

async fn becomes_unready(client: &Client, probe: &str, reason: &str) {
    eventually(reason, async || {
        let answer = client.get(probe).await;
        if answer.status == 503 && answer.text().contains(reason) {
            Ok(())
        } else {
            Err(answer.text())
        }
    })
    .await;
}

#[test]
async fn full_disks_leave_nodes_ready_for_requests() {
    const PROBE: &str = "/readyz?for=requests";
    let directory = tempfile::tempdir().expect("a directory");
    let free = directory.path().join("free");
    std::fs::write(&free, "1000").expect("write");
    let plan = Plan::new(Executor::Noop).nodes(2).arg("--min-free-mb=100");
    let mut cluster = Cluster::start(plan.arg(format!("--free-mb-file={}", free.display()))).await;

    std::fs::write(&free, "50").expect("write");
    for client in cluster.clients() {
        becomes_unready(client, "/readyz", "takes no work").await;
        eventually("the node is ready for requests", async || {
            let answer = client.get(PROBE).await;
            if answer.status == 200 {
                Ok(())
            } else {
                Err(answer.text())
            }
        })
        .await;
    }
    let unknown = cluster.any().get("/readyz?for=request").await.expect(422);
    assert_eq!(unknown["field"], "for");

    cluster
        .any()
        .post("/v1/cluster/nodes/2/drain", "")
        .await
        .expect(200);
    becomes_unready(cluster.client(2), PROBE, "drain").await;
    cluster.node(2).kill();
    becomes_unready(cluster.client(1), PROBE, "lead").await;
}
