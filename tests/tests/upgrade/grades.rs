//! Grades of the last release outlast an upgrade and the end of their jobs.

use quorun_tests::{Cluster, Plan, program};
use reqwest::Method;
use serde_json::json;

use crate::sandbox::class::records::Class;

/// Time for which jobs are kept, in seconds. It must be enough for an upgrade.
const RETENTION_S: u64 = 15;

#[test(needs = program::last_release())]
async fn rolling_upgrade_keeps_the_grades() {
    let old = program::last_release().expect("the last release");
    // Without its third node, the last release keeps to the rules that it begins with.
    let start = async |plan: Plan| Cluster::start_without_third(plan.program(old)).await;
    let mut class = Class::begin(start, RETENTION_S).await;
    let before = class.teacher.get("/v1/results").await.expect(200);
    let figures = class.teacher.figures().await;
    assert!(figures.sum("quorun_ledger_rules", &[]) < figures.sum("quorun_known_rules", &[]));

    // The new node begins the rules, although node 2 stays as it is.
    let node = class.cluster.node(1);
    node.settings().program = None;
    node.stop().await;
    node.restart().await;
    assert_eq!(class.teacher.get("/v1/results").await.expect(200), before);
    assert_eq!(class.grades_without_job().await, before);

    // Both versions agree on what judges a problem.
    let teacher = &class.teacher;
    let problem =
        json!({ "shared_with": ["*"], "tests": [{ "expected": "" }], "statement": "new" });
    let put = teacher.request(Method::PUT, "/v1/problems/p");
    teacher.send(put.json(&problem)).await.expect(200);
    let record = teacher
        .get(&class.job.replace("jobs", "submissions"))
        .await
        .expect(200);
    assert!(
        record["score"] == 1.0 && record["outdated"] == false,
        "{record}"
    );
    assert_eq!(class.grades_without_job().await, before);
}
