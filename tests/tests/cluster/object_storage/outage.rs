//! Jobs during an outage of the object storage: they wait without a slot, and say what for.

use quorun_tests::{Client, Cluster, eventually};
use serde_json::{Value, json};

use super::server::{Fault, S3};
use super::{forget, objects, plan};
use crate::cluster::files::{content, has, put, sha256};

/// Waits until a job in this state says that it waits for the storage.
async fn waits(client: &Client, id: &str, state: &str) {
    eventually("the job waits for the storage", async || {
        let job = client.job(id).await;
        assert_ne!(job["state"], "finished", "{job}");
        let reason = job["waiting_for"].as_str().unwrap_or_default();
        let waits = job["state"] == state
            && reason.starts_with("the file storage: ")
            && job["waiting"]["kind"] == "file_storage";
        waits.then_some(()).ok_or(job)
    })
    .await;
}

async fn plain_job_passes(client: &Client) {
    let job = json!({ "language": "bash", "source": "echo 1" });
    assert_eq!(client.run(&job).await["stdout"], "1\n");
}

async fn figure(client: &Client, name: &str) -> f64 {
    client.figures().await.sum(name, &[])
}

async fn are_waiting(client: &Client, jobs: f64) {
    eventually("the metric counts the jobs that wait", async || {
        let waiting = figure(client, "quorun_jobs_waiting_for_storage").await;
        (waiting == jobs).then_some(()).ok_or(waiting)
    })
    .await;
}

#[test]
async fn jobs_wait_for_their_input_without_a_slot() {
    let s3 = S3::start().await;
    // A silent server never answers a request that it has received.
    let plan = s3.used_by(plan().nodes(1).slots(1));
    let mut cluster = Cluster::start(plan.env("AWS_TIMEOUT", "8s")).await;
    let file = b"input";
    put(cluster.client(1), file).await.expect(201);
    let job = json!({ "language": "bash", "source": "cat", "stdin_sha256": sha256(file) });
    for fault in [Fault::Unavailable, Fault::Silent] {
        forget(cluster.node(1)).await;
        let client = cluster.client(1);
        // The jobs must be accepted before the outage, and assigned during it.
        let drain = async |draining: bool| {
            let body = json!({ "draining": draining });
            let path = "/v1/cluster/nodes/1/drain";
            client.post_json(path, &body).await.expect(200);
        };
        drain(true).await;
        let mut ids = Vec::new();
        for _ in 0..3 {
            ids.push(client.submit(&job).await);
        }
        s3.fail(fault);
        drain(false).await;
        for id in &ids {
            waits(client, id, "queued").await;
        }
        plain_job_passes(client).await;
        are_waiting(client, 3.0).await;
        let cancelled = ids.remove(0);
        let answer = client.delete(&format!("/v1/jobs/{cancelled}")).await;
        assert_eq!(answer.expect(200)["verdict"], "cancelled");
        s3.fail(Fault::None);
        for id in &ids {
            let done = client.finished(id).await;
            assert_eq!(done["stdout"], "input", "{done}");
            assert_eq!(done.get("waiting_for"), None, "{done}");
        }
        assert_eq!(figure(client, "quorun_jobs_waiting_for_storage").await, 0.0);
        assert_eq!(
            figure(client, "quorun_attempts_given_back_total").await,
            0.0
        );
    }
}

#[test]
async fn results_wait_for_the_storage_without_a_slot() {
    let s3 = S3::start().await;
    let cluster = Cluster::start(s3.used_by(plan().nodes(1).slots(1))).await;
    let client = cluster.client(1);
    let source = "head -c 600000 /dev/zero > large";
    let job = json!({ "language": "bash", "source": source, "outputs": ["large"] });
    s3.fail(Fault::Unavailable);
    let (id, cancelled) = (client.submit(&job).await, client.submit(&job).await);
    waits(client, &id, "running").await;
    waits(client, &cancelled, "running").await;
    plain_job_passes(client).await;
    let answer = client.delete(&format!("/v1/jobs/{cancelled}")).await;
    assert_eq!(answer.expect(200)["verdict"], "cancelled");
    are_waiting(client, 1.0).await;
    let node = &client.cluster().await["nodes"][0];
    assert_eq!((&node["busy"], &node["storing"]), (&json!(0), &json!(1)));
    s3.fail(Fault::None);
    let (done, whole) = (client.finished(&id).await, vec![0; 600_000]);
    assert_eq!(done["attempts"], 1, "{done}");
    assert_eq!(done["files"][0]["sha256"], Value::from(sha256(&whole)));
    has(client, &whole).await;
}

#[test]
async fn damaged_object_ends_its_job() {
    let s3 = S3::start().await;
    let mut cluster = Cluster::start(s3.used_by(plan().nodes(1))).await;
    let file = content(1, 1_000);
    put(cluster.client(1), &file).await.expect(201);
    cluster.node(1).kill();
    std::fs::write(&objects(&s3, &file)[0].0, content(2, 1_000)).expect("damage the object");
    forget(cluster.node(1)).await;
    let job = json!({ "language": "bash", "source": "cat", "stdin_sha256": sha256(&file) });
    let done = cluster.client(1).run(&job).await;
    assert_eq!(done["verdict"], "internal_error", "{done}");
    assert!(done["message"].to_string().contains("damaged"), "{done}");
}
