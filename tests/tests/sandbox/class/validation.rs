//! A problem is tried before it is stored.

use quorun_tests::{Cluster, SharedCluster, eventually};
use reqwest::Method;
use serde_json::json;

#[test]
async fn mistakes_in_unit_tests_refuse_the_problem() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let file = |name: &str, content: &str| json!({ "name": name, "content": content });
    let test = file(
        "test_own.py",
        "from own import f\ndef test_one(): assert f() == 1",
    );
    let right = file("own.py", "def f(): return 1");
    let wrong = file("own.py", "def f(): return 2");
    let path = format!("/v1/problems/{}", fastrand::u64(..));
    let put = async |tests, solution: Option<&_>| {
        let solution = solution.map(|file| json!({ "language": "python", "files": [file] }));
        let problem = json!({ "unit_tests": tests, "solution": solution });
        client
            .send(client.request(Method::PUT, &path).json(&problem))
            .await
    };
    for (tests, solution, words) in [
        (
            json!({ "files": [test, right] }),
            None,
            "an empty submission passes",
        ),
        (
            json!({ "files": [test, right] }),
            Some(&right),
            "have their own own.py",
        ),
        (json!({ "files": [test] }), Some(&wrong), "assert 2 == 1"),
        (
            json!({ "hidden_files": [test], "weights": { "test_once": 2 } }),
            None,
            "test_once names no test",
        ),
        (
            json!({ "files": [file("test_own.py", "def test(")] }),
            None,
            "the unit tests cannot run",
        ),
    ] {
        let refused = put(tests, solution).await.problem(422, "invalid-request");
        assert!(refused["detail"].to_string().contains(words), "{refused:#}");
    }
    assert_eq!(client.get(&path).await.status, 404);
    let tests = json!({ "files": [test], "weights": { "test_one": 2 } });
    let stored = put(tests, Some(&right)).await.expect(201);
    let job = client
        .job(stored["trial"]["solution"].as_str().unwrap())
        .await;
    assert_eq!(job["tests"][0]["points"], 2.0, "{job:#}");
    assert_eq!(client.delete(&path).await.status, 204);
}

#[test]
async fn solution_is_compiled_with_the_arguments_of_the_problem() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let solution = json!({ "language": "c", "source": "int main(void) { return CODE; }" });
    let path = format!("/v1/problems/{}", fastrand::u64(..));
    for (argument, status) in [("-DCODE=1", 422), ("-DCODE=0", 201)] {
        let problem = json!({ "tests": [{}], "accept_any_output": true, "languages": ["c"], "compile_args": [argument], "solution": solution });
        let answer = client
            .send(client.request(Method::PUT, &path).json(&problem))
            .await;
        assert_eq!(answer.status, status, "{}", answer.text());
    }
    assert_eq!(client.delete(&path).await.status, 204);
}

#[test]
async fn tests_that_cannot_compile_are_refused_without_a_solution() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let path = format!("/v1/problems/{}", fastrand::u64(..));
    // Each lacks only the submission. With the mistake in place of `f()`, no submission could mend it.
    for (list, name, source, mistake) in [
        (
            "files",
            "OwnTest.java",
            "class OwnTest { @org.junit.Test public void a() { Own.f(); } }",
            "f(",
        ),
        (
            "hidden_files",
            "own_test.go",
            "package own\nimport \"testing\"\nfunc TestA(*testing.T) { f() }",
            "f(",
        ),
        (
            "files",
            "tests/own.rs",
            "#[test] fn a() { solution::f(); }",
            "f() f",
        ),
        (
            "files",
            "own.test.ts",
            "import { f } from './own'; import test from 'node:test';\ntest('a', () => f());",
            "f(",
        ),
        (
            "files",
            "test_own.c",
            "#include \"unity.h\"\nint f();\nint main(void) { RUN_TEST(f()); }",
            "f(typo)",
        ),
        // The system has a header of this name too.
        (
            "files",
            "test_own.c",
            "#include \"unity.h\"\n#include \"search.h\"\nint main(void) { RUN_TEST(f()); }",
            "",
        ),
    ] {
        let put = async |source: &str| {
            let unity = json!({ "name": "unity.h", "content": "#define RUN_TEST(call) call" });
            let files = json!([{ "name": name, "content": source }, unity]);
            let yardstick =
                (list == "hidden_files").then(|| json!({ "tests": [{ "name": "TestA" }] }));
            let problem = json!({ "unit_tests": { list: files, "yardstick": yardstick } });
            client
                .send(client.request(Method::PUT, &path).json(&problem))
                .await
        };
        let answer = put(source).await;
        assert_eq!(answer.status, 201, "{}", answer.text());
        assert_eq!(client.delete(&path).await.status, 204);
        if !mistake.is_empty() {
            let refused = put(&source.replace("f()", mistake))
                .await
                .problem(422, "invalid-request");
            let detail = refused["detail"].to_string();
            assert!(
                detail.contains("cannot run") && detail.contains(&format!("{name}:")),
                "{detail}"
            );
        }
    }
}

#[test]
async fn failure_of_the_cluster_is_no_mistake_of_the_problem() {
    let cluster = Cluster::of_processes().await;
    let client = cluster.any();
    let problem = json!({
        "tests": [{ "expected": "1" }], "limits": { "wall_ms": 60_000 },
        "solution": { "language": "bash", "source": "sleep infinity" },
    });
    let put = client.send(
        client
            .request(Method::PUT, "/v1/problems/lost")
            .json(&problem),
    );

    // A cancellation ends a validation as an overload does, and takes no minutes.
    let cancel = async {
        let jobs = eventually("both jobs of the validation exist", async || {
            let list = client.get("/v1/jobs").await.expect(200);
            let jobs = list["jobs"].as_array().filter(|jobs| jobs.len() == 2);
            jobs.cloned().ok_or(list.to_string())
        })
        .await;
        for job in jobs {
            let path = format!("/v1/jobs/{}", job["id"].as_str().unwrap());
            client.send(client.request(Method::DELETE, &path)).await;
        }
    };
    let (response, ()) = tokio::join!(put, cancel);
    let refused = response.problem(503, "not-tried");
    assert!(
        refused["detail"].to_string().contains("cancelled"),
        "{refused:#}"
    );
    assert!(!response.header("retry-after").is_empty());
    assert_eq!(client.get("/v1/problems/lost").await.status, 404);
}
