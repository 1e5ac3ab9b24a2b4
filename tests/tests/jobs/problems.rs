//! Problems: packages that are imported, their reference solutions, and submissions that name them.

use std::path::{Path, PathBuf};

use quorun_tests::{Answer, Client, Cluster, Engine, Executor, Plan, SharedCluster};
use reqwest::Method;
use serde_json::{Value, json};

use super::cli::{err, out, quorun};

/// Packages that together have every type of problem of the format.
fn packages() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("problems");
    let entries = std::fs::read_dir(folder).expect("the problems");
    let packages = entries.map(|entry| entry.expect("a problem").path());
    let mut packages: Vec<PathBuf> = packages.collect();
    packages.sort();
    assert!(packages.len() >= 10, "{packages:?}");
    packages
}

#[test]
async fn reference_solutions_get_the_verdicts_of_their_packages() {
    Engine::find().await;
    let cluster = Cluster::start(Plan::new(Executor::Docker).nodes(1).slots(6)).await;
    let url = cluster.any().url();
    let home = tempfile::tempdir().expect("a folder");
    for package in packages() {
        let package = package.to_str().expect("a name");
        let run = async |command, more: &[&str]| {
            let args = [&["problem", command, package, "--url", url][..], more].concat();
            quorun(home.path(), &args).await
        };
        // The verdicts are the same if test cases run at the same time.
        for parallel in ["1", "3"] {
            let pushed = run("push", &["--parallel", parallel]).await;
            assert_eq!(
                pushed.status.code(),
                Some(0),
                "{}{}",
                out(&pushed),
                err(&pushed)
            );
            let verified = run("verify", &[]).await;
            let table = out(&verified);
            assert_eq!(verified.status.code(), Some(0), "{table}{}", err(&verified));
            assert!(!table.contains("not judged"), "{table}");
        }
    }
}

async fn put(client: &Client, name: &str, problem: &Value) -> Answer {
    let request = client.request(Method::PUT, &format!("/v1/problems/{name}"));
    client.send(request.json(problem)).await
}

#[test]
async fn submission_is_judged_by_the_problem_that_it_names() {
    let (shared, others) = (SharedCluster::join().await, SharedCluster::join().await);
    let client = shared.any();
    let sum = |expected: &str| {
        json!({
            "title": "Sum", "tests": [
                { "name": "a", "stdin": "1 2", "expected": expected, "files": [{ "name": "f", "content": "x" }] },
                { "name": "b", "stdin": "3 4", "expected": "7", "args": ["z"] },
            ],
            "limits": { "cpu_ms": 1000 }, "time_factors": { "python": 3 }, "languages": ["python3", "c"],
            "included": { "python": [{ "name": "help.py", "content": "WORD = 'included'" }] }, "source_kb": 1,
        })
    };
    let stored = put(client, "sum", &sum("3")).await.expect(201);
    assert_eq!(
        (&stored["version"], &stored["tests"]),
        (&json!(1), &json!(2))
    );
    assert_eq!(
        put(client, "sum", &sum("3")).await.expect(200)["version"],
        1
    );

    let source = "import os, sys, help\n\
                  assert help.WORD == 'included' and os.path.exists('f') == (len(sys.argv) == 1)\n\
                  print(sum(map(int, input().split())))";
    let job = json!({ "problem": "sum", "language": "python", "source": source });
    let done = client.run(&job).await;
    assert_eq!(done["verdict"], "accepted", "{done}");
    assert_eq!(done["tests_total"], 2);
    let path = format!(
        "/v1/jobs/{}?include=tests,submission",
        done["id"].as_str().expect("an id")
    );
    let whole = client.get(&path).await.expect(200);
    assert_eq!(whole["tests"][1]["stdin"], "3 4", "{whole}");
    assert_eq!(whole["submission"]["problem"], "sum");
    assert_eq!(whole["submission"]["limits"]["cpu_ms"], 3000);
    assert_eq!(whole["submission"]["tests"], Value::Null);

    // A new version is for new jobs.
    assert_eq!(
        put(client, "sum", &sum("4")).await.expect(200)["version"],
        2
    );
    let batch =
        json!({ "jobs": [job, { "test_set": "sum", "language": "bash", "source": "echo 4" }] });
    let answer = client
        .post_json("/v1/jobs/batch?wait=60", &batch)
        .await
        .expect(200);
    let verdicts = [0, 1].map(|n| answer["jobs"][n]["job"]["verdict"].clone());
    assert_eq!(verdicts, ["wrong_answer", "wrong_answer"], "{answer}");

    for (change, status, kind, field) in [
        (
            json!({ "language": "bash" }),
            422,
            "invalid-request",
            "language",
        ),
        (json!({ "stdin": "1" }), 422, "invalid-request", "stdin"),
        (
            json!({ "test_set": "sum" }),
            422,
            "invalid-request",
            "test_set",
        ),
        (
            json!({ "problem": "none" }),
            404,
            "unknown-problem",
            "problem",
        ),
        (
            json!({ "source": "#".repeat(2000) }),
            413,
            "too-large",
            "source",
        ),
    ] {
        let mut job = job.clone();
        for (name, value) in change.as_object().expect("fields") {
            job[name] = value.clone();
        }
        let problem = client
            .post_json("/v1/jobs", &job)
            .await
            .problem(status, kind);
        assert_eq!(problem["field"], field, "{problem}");
    }
    let foreign = others.any().post_json("/v1/jobs", &job).await;
    foreign.problem(404, "unknown-problem");

    assert_eq!(client.delete("/v1/problems/sum").await.status, 204);
    client
        .get("/v1/problems/sum")
        .await
        .problem(404, "unknown-problem");
    let listed = client.get("/v1/problems").await.expect(200);
    assert_eq!(listed["problems"], json!([]));
}

#[test]
async fn test_data_of_a_problem_is_stored_once() {
    let shared = SharedCluster::join().await;
    let client = shared.any();
    let numbers = "7 ".repeat(200_000);
    let request = client.request(Method::POST, "/v1/files");
    let stored = client.send(request.body(numbers)).await.expect(201);
    let tests = json!([{ "stdin_sha256": stored["sha256"], "expected": "1400000" }]);
    put(client, "large", &json!({ "tests": tests }))
        .await
        .expect(201);
    let job = json!({ "problem": "large", "language": "python", "source": "print(sum(map(int, input().split())))" });
    let done = client.run(&job).await;
    assert_eq!(done["verdict"], "accepted", "{done}");

    let missing = json!([{ "stdin_sha256": "ab".repeat(32) }]);
    let problem = put(client, "lost", &json!({ "tests": missing })).await;
    let problem = problem.problem(404, "unknown-file");
    assert_eq!(problem["field"], "tests[0].stdin_sha256");
    let wrong = json!({ "tests": [{}], "time_factors": { "c": 0 } });
    let problem = put(client, "lost", &wrong)
        .await
        .problem(422, "invalid-request");
    assert_eq!(problem["field"], "time_factors.c");
}

#[test]
async fn problem_says_what_its_nodes_need() {
    let shared = SharedCluster::join().await;
    let client = shared.any();
    let problem = json!({ "tests": [{ "expected": "" }], "requires": ["quantum"] });
    put(client, "rare", &problem).await.expect(201);
    let stored = client.get("/v1/problems/rare?include=content").await;
    let content = stored.expect(200)["content"].clone();
    assert_eq!(content["requires"], problem["requires"], "{content}");
    let job =
        json!({ "problem": "rare", "language": "bash", "source": "true", "requires": ["gpu"] });
    let id = client.submit(&job).await;
    let reason = client.job(&id).await["waiting_for"].clone();
    let reason = reason.as_str().expect("a reason");
    assert!(reason.contains("gpu and quantum"), "{reason}");
    client.delete(&format!("/v1/jobs/{id}")).await.expect(200);

    let wrong = json!({ "tests": [{}], "requires": ["a b"] });
    let problem = put(client, "rare", &wrong).await;
    let problem = problem.problem(422, "invalid-request");
    assert_eq!(problem["field"], "requires[0]");
}
