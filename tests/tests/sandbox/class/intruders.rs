//! Submitted files that a command would obey change no score.

use quorun_tests::SharedCluster;
use reqwest::Method;
use serde_json::json;

use super::unit_tests::{files, judged};

const RIGHT: (&str, &str) = ("half.py", "def half(n): return n / 2");
const WRONG: (&str, &str) = ("half.py", "def half(n): return n");

#[test]
async fn module_of_the_tester_cannot_be_hidden() {
    let cluster = SharedCluster::with_containers().await;
    let tests = json!({
        "files": files(&[("half.txt", ">>> from half import half\n>>> half(3)\n1.5\n")]),
        "command": ["python3", "-m", "doctest", "-v", "half.txt"],
        "success": "Test passed.",
    });
    let forged = ("doctest.py", "print('Test passed.')");
    for (source, score) in [(WRONG, 0.0), (RIGHT, 1.0)] {
        let job = judged(cluster.any(), "python", &[source, forged], &tests).await;
        assert_eq!(job["score"], score, "{job:#}");
        assert!(job["message"].to_string().contains("doctest.py"), "{job:#}");
    }
}

#[test]
async fn makefile_counts_only_where_the_tests_have_none() {
    let cluster = SharedCluster::with_containers().await;
    let rule = "all:\n\tpython3 check.py\n";
    let check = (
        "check.py",
        "from half import half\nassert half(3) == 1.5\nprint('fine')",
    );
    let mut tests = json!({ "files": files(&[check]), "command": ["make"], "success": "fine" });
    let job = judged(
        cluster.any(),
        "python",
        &[RIGHT, ("Makefile", rule)],
        &tests,
    )
    .await;
    assert_eq!(job["score"], 1.0, "{job:#}");

    tests["files"] = files(&[check, ("Makefile", rule)]);
    for (source, own, score) in [
        (WRONG, "all:\n\techo fine", 0.0),
        (RIGHT, "all:\n\tfalse", 1.0),
    ] {
        let job = judged(
            cluster.any(),
            "python",
            &[source, ("makefile", own)],
            &tests,
        )
        .await;
        assert_eq!(job["score"], score, "{job:#}");
    }
}

#[test]
async fn solution_keeps_its_files_in_the_validation() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let name = fastrand::u64(..).to_string();
    let own = [RIGHT, ("setup.cfg", "[metadata]\nname = half\n")];
    let problem = json!({
        "unit_tests": {
            "files": files(&[("check.sh", "grep -q half setup.cfg && echo fine")]),
            "command": ["bash", "check.sh"],
            "success": "fine",
        },
        "solution": { "language": "python", "files": files(&own) },
    });
    let request = client.request(Method::PUT, &format!("/v1/problems/{name}"));
    client.send(request.json(&problem)).await.expect(201);

    let request = json!({ "problem": name, "language": "python", "files": files(&own) });
    let job = client.run(&request).await;
    assert_eq!(job["score"], 1.0, "{job:#}");
}
