//! Each test gets the result that its framework gives it when it runs plainly.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::language_cluster::LanguageCluster;
use crate::sandbox::languages::extra::is_built;

fn file(pair: &Value, body: &str) -> Value {
    json!({ "name": pair[0], "content": pair[1].as_str().unwrap().replace("BODY", body) })
}

/// Returns the sources of Unity, which projects bring themselves.
pub(super) fn unity() -> Result<Vec<Value>, String> {
    let directory = std::env::var("QUORUN_UNITY")
        .map_err(|_| "QUORUN_UNITY does not name a directory with Unity's sources")?;
    let read = |name: &str| {
        let content = std::fs::read_to_string(format!("{directory}/{name}"));
        Ok(json!({ "name": name, "content": content.map_err(|error| format!("{name}: {error}"))? }))
    };
    ["unity.c", "unity.h", "unity_internals.h"]
        .into_iter()
        .map(read)
        .collect()
}

/// Compares the results, with each of these values of `subtests`. `library` has further files of the tests.
async fn compare(framework: &str, modes: &[bool], library: &[Value]) {
    let all: Value = toml::from_str(include_str!("frameworks.toml")).unwrap();
    let own = &all[framework];
    let cluster = LanguageCluster::offering(own["language"].as_str().unwrap()).await;
    let tests = [&[file(&own["tests"], "")], library].concat();
    let files = [&[file(&own["source"], "")], &tests[..]].concat();
    let plain = json!({
        "language": own["language"],
        "files": files,
        "commands": { "run": ["bash", "-c", own["plain"]] },
        "limits": { "cpu_ms": 20_000, "wall_ms": 60_000, "memory_kb": 1 << 20, "processes": 256, "file_kb": 65_536 },
    });
    let plain = cluster.any().run(&plain).await;
    // A test whose hook fails is listed twice, and the failure comes last.
    let lines = plain["stdout"].as_str().unwrap().lines();
    let mut expected =
        BTreeMap::from_iter(lines.filter_map(|line| line.strip_prefix("test_")?.split_once(' ')));
    for name in ["a_loop", "b_exit"] {
        assert_eq!(expected.insert(name, "failed"), Some("passed"), "{plain:#}");
    }
    for &subtests in modes {
        let request = json!({
            "language": own["language"],
            "files": [file(&own["source"], own["fault"].as_str().unwrap())],
            "unit_tests": { "files": tests, "test_ms": 2000, "subtests": subtests },
        });
        let mut expected = expected.clone();
        if subtests {
            assert_eq!(expected.remove("table"), Some("failed"), "{plain:#}");
        } else {
            expected.retain(|name, _| !name.starts_with("part_"));
        }
        let job = cluster.any().run(&request).await;
        assert_eq!(job["framework"], framework, "{job:#}");
        check(&job, &expected);
    }
}

fn check(job: &Value, expected: &BTreeMap<&str, &str>) {
    let tests = job["tests"].as_array().unwrap();
    let found = BTreeMap::from_iter(tests.iter().map(|test| {
        let (_, name) = test["name"].as_str().unwrap().rsplit_once("est_").unwrap();
        let end = match test["verdict"].as_str() {
            Some("accepted") => "passed",
            None => "skipped",
            Some(verdict) => {
                assert_eq!(verdict == "time_limit", name == "a_loop", "{job:#}");
                "failed"
            }
        };
        (name.trim_end_matches("/child"), end)
    }));
    assert_eq!((&found, tests.len()), (expected, expected.len()), "{job:#}");
    let points = |end: &str| -> f64 {
        let names = found.iter().filter(|(_, own)| **own == end);
        let weight = |name: &str| if name.starts_with("part_") { 0.5 } else { 1.0 };
        names.map(|(name, _)| weight(name)).sum()
    };
    let score = points("passed") / (points("passed") + points("failed"));
    assert!(
        (job["score"].as_f64().unwrap() - score).abs() < 1e-4,
        "{job:#}"
    );
    assert!(job["message"].to_string().contains("est_marked"), "{job:#}");
}

#[test]
async fn pytest_agrees() {
    compare("pytest", &[false, true], &[]).await;
}

#[test]
async fn unittest_agrees() {
    compare("unittest", &[false, true], &[]).await;
}

#[test]
async fn node_agrees() {
    compare("node", &[false, true], &[]).await;
}

#[test]
async fn minitest_agrees() {
    compare("minitest", &[false], &[]).await;
}

#[test]
async fn junit_agrees() {
    compare("junit", &[true], &[]).await;
}

#[test]
async fn go_agrees() {
    compare("go", &[true], &[]).await;
}

#[test]
async fn cargo_agrees() {
    compare("cargo", &[false], &[]).await;
}

#[test]
async fn mocha_agrees() {
    compare("mocha", &[false], &[]).await;
}

#[test(long)]
async fn googletest_agrees() {
    compare("googletest", &[false], &[]).await;
}

#[test(long)]
async fn catch2_agrees() {
    compare("catch2", &[false, true], &[]).await;
}

#[test(long)]
async fn doctest_agrees() {
    compare("doctest", &[false, true], &[]).await;
}

#[test(needs = unity().map(drop))]
async fn unity_agrees() {
    compare("unity", &[false], &unity().unwrap()).await;
}

#[test(needs = is_built("jest"))]
async fn jest_agrees() {
    compare("jest", &[false], &[]).await;
}

#[test]
async fn last_result_reaches_a_supervisor_that_had_to_wait() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../sandbox/harness/unit.sh");
    // The timer stands still while its wait times out and the harness ends.
    let harness =
        "((QUORUN_BEGUN)) && exit; echo '# begin: a'; sleep 0.15; kill -STOP $PPID; sleep 0.2
        echo 'ok - a'; echo '# end'; (sleep 0.2; kill -CONT $PPID) > /dev/null 2>&1 &";
    let ran = tokio::process::Command::new("bash")
        .args([script, "supervise", "60000", "bash", "-c", harness])
        .output();
    assert_eq!(ran.await.unwrap().stdout, b"# begin: 1 a\nok - a\n1..1\n");
}

#[test]
async fn sleeping_test_is_ended_with_and_without_python() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../sandbox/harness/unit.sh");
    let harness = "((QUORUN_BEGUN)) || { echo '# begin: a'; sleep 600; }; echo '# end'";
    for prelude in [":", "command() { false; }; export -f command"] {
        let ran = tokio::process::Command::new("bash")
            .args(["-c", &format!("{prelude}; exec bash \"$@\""), "bash"])
            .args([script, "supervise", "200", "bash", "-c", harness])
            .output();
        let expected = b"# begin: 1 a\nnot ok - a\n# timeout\n# | it took more than 200 ms\n1..1\n";
        assert_eq!(ran.await.unwrap().stdout, expected);
    }
}
