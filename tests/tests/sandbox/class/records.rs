//! Grades after the end of their jobs, and after a backup.

use quorun_tests::{Client, Cluster, Plan, SharedCluster, Tokens, eventually, program};
use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster::backup::restore;

/// A cluster with a teacher who is its admin, and a student who has solved a problem.
pub(crate) struct Class {
    pub(crate) cluster: Cluster,
    pub(crate) teacher: Client,
    pub(crate) job: String,
    _tokens: Tokens,
}

impl Class {
    pub(crate) async fn begin(start: impl AsyncFnOnce(Plan) -> Cluster, retention_s: u64) -> Self {
        let tokens = Tokens::new();
        let teacher = tokens.draw("teacher", "admin", &[]);
        let student = tokens.draw("student", "submit", &[]);
        let cluster = start(tokens.plan().bearing(&teacher)).await;
        let teacher = cluster.any().clone();
        for (path, body) in [
            (
                "/v1/cluster/settings",
                json!({ "retention_s": retention_s }),
            ),
            (
                "/v1/problems/p",
                json!({ "shared_with": ["*"], "tests": [{ "expected": "" }] }),
            ),
        ] {
            let answer = teacher
                .send(teacher.request(Method::PUT, path).json(&body))
                .await;
            assert!(answer.status.is_success(), "{}", answer.text());
        }
        let request = json!({ "problem": "teacher/p", "language": "bash", "source": "true" });
        let job = teacher.bearing(&student).run(&request).await;
        Self {
            cluster,
            teacher,
            job: format!("/v1/jobs/{}", job["id"].as_str().expect("an id")),
            _tokens: tokens,
        }
    }

    /// Returns the teacher's table once the job is gone.
    pub(crate) async fn grades_without_job(&self) -> Value {
        eventually("the job expires", async || {
            let status = self.teacher.get(&self.job).await.status;
            (status == 404).then_some(()).ok_or(status)
        })
        .await;
        let results = self.teacher.get("/v1/results").await.expect(200);
        assert_eq!(results["owners"][0]["owner"], "student", "{results}");
        results
    }
}

#[test(long)]
async fn grades_survive_a_backup() {
    let mut class = Class::begin(async |plan| Cluster::start(plan.nodes(1)).await, 2).await;
    let before = class.grades_without_job().await;
    let directory = tempfile::tempdir().expect("a directory");
    let backup = directory.path().join("backup");
    let saved = tokio::process::Command::from(program::command())
        .args(["cluster", "backup", "--url", class.teacher.url()])
        .arg(&backup)
        .env(
            "QUORUN_TOKEN",
            class
                .teacher
                .authorization()
                .expect("a token")
                .trim_start_matches("Bearer "),
        )
        .output()
        .await;
    assert!(saved.expect("quorun").status.success());
    restore(&mut class.cluster, &backup, directory.path()).await;
    assert_eq!(class.grades_without_job().await, before);
}

#[test]
async fn internal_error_has_no_score() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    // The first case passes, and the checker fails at the second.
    let checker = json!({ "type": "program", "language": "bash", "source": "exit $(cat \"$2\")" });
    let problem = json!({
        "checker": checker,
        "groups": [{ "name": "all", "points": 10, "aggregation": "sum" }],
        "tests": [{ "stdin": "0", "group": "all" }, { "stdin": "99", "group": "all" }],
    });
    let put = client.request(Method::PUT, "/v1/problems/broken");
    client.send(put.json(&problem)).await.expect(201);
    let submission = |source| json!({ "problem": "broken", "language": "bash", "source": source });
    let best = async || {
        let results = client.get("/v1/results").await.expect(200);
        results["owners"][0]["problems"]["broken"]["best"].clone()
    };

    let job = client.run(&submission("cat")).await;
    assert_eq!(job["tests"][0]["score"], 1.0, "{job}");
    for result in [&job, &job["tests"][1], &best().await] {
        assert_eq!(result["verdict"], "internal_error", "{result}");
        for member in ["score", "points", "groups"] {
            assert!(result[member].is_null(), "{member}: {result}");
        }
    }
    let path = format!("/v1/jobs/{}/events", job["id"].as_str().unwrap());
    let events = client.get(&path).await.text();
    assert!(!events.contains("\"score\":0"), "{events}");

    // The case that has passed does not outrank a real score.
    let failed = client.run(&submission("exit 1")).await;
    assert_eq!(best().await["id"], failed["id"]);
}
