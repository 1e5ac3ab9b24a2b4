//! Servers that lack parts of S3 or lose requests, and settings for a proxy.

use quorun_tests::{Cluster, eventually};

use super::server::{Fault, S3};
use super::{objects, plan};
use crate::cluster::files::{content, path, put};

#[test]
async fn server_without_conditions_and_bulk_requests_works() {
    let s3 = S3::start().await;
    s3.fail(Fault::Basic);
    let proxy = s3.variables()[4].1.clone();
    let plan = s3.used_by(plan().nodes(1)).env("AWS_PROXY_URL", &proxy);
    let mut cluster = Cluster::start(plan).await;
    let file = content(1, 1_000);
    put(cluster.any(), &file).await.expect(201);
    assert_eq!(cluster.any().delete(&path(&file)).await.status, 204);
    eventually("the object is removed", async || {
        let left = objects(&s3, &file).len();
        (left == 0).then_some(()).ok_or(left)
    })
    .await;
    let log = cluster.node(1).log();
    let warns = |line: &str| line.contains("WARN") && line.contains("AWS_PROXY_URL");
    assert!(log.lines().any(warns), "{log}");
}

#[test]
async fn failed_requests_are_counted() {
    const ERRORS: &str = "quorun_object_storage_errors_total";
    let s3 = S3::start().await;
    let cluster = Cluster::start(s3.used_by(plan().nodes(1))).await;
    let figures = cluster.any().figures().await;
    let counter = figures.all.iter().find(|figure| figure.name == ERRORS);
    assert_eq!(counter.map(|figure| figure.value), Some(0.0));
    s3.fail(Fault::Unavailable);
    let answer = put(cluster.any(), b"content").await;
    answer.problem(503, "file-not-stored");
    assert!(cluster.any().figures().await.sum(ERRORS, &[]) >= 1.0);
}
