//! A limit costs only the test that exceeds it, wherever that stands.

use quorun_tests::SharedCluster;
use serde_json::{Value, json};

use super::unit_tests::{files, judged};

fn verdicts(job: &Value) -> Vec<&str> {
    let tests = job["tests"].as_array().unwrap().iter();
    Vec::from_iter(tests.map(|test| test["verdict"].as_str().unwrap()))
}

/// Judges tests in Python with these bodies, in this order.
async fn in_python(bodies: &[&str], limits: Value) -> Value {
    let cluster = SharedCluster::with_containers().await;
    let mut tests =
        "import os, threading, time, unittest\nkept = []\nclass T(unittest.TestCase):\n".to_owned();
    for (n, body) in bodies.iter().enumerate() {
        tests += &format!("  def test_{n:02}(self):\n    {body}\n");
    }
    let tests = json!({ "files": files(&[("test_main.py", &tests)]) });
    let job =
        json!({ "language": "python", "source": "pass", "unit_tests": tests, "limits": limits });
    cluster.any().run(&job).await
}

#[test]
async fn test_that_uses_up_the_sandbox_leaves_a_new_one() {
    let needs_all = "open('a', 'wb').write(bytes(1 << 20)); threading.Thread().start()";
    let bodies = [
        "while True: kept.append(open('/dev/null'))",
        needs_all,
        "while True: open('large', 'ab', 0).write(bytes(1 << 20))",
        needs_all,
        "while True: threading.Thread(target=time.sleep, args=[99], daemon=True).start()",
        needs_all,
    ];
    let job = in_python(&bodies, json!({})).await;
    assert_eq!(
        verdicts(&job),
        ["wrong_answer", "accepted"].repeat(3),
        "{job:#}"
    );
    assert_eq!(job["score"], 0.5, "{job:#}");
}

#[test]
async fn memory_of_earlier_tests_fails_no_later_one() {
    let keeps = "kept.append(b'x' * (150 << 20))";
    let job = in_python(
        &[
            keeps,
            keeps,
            "while True: kept.append(b'x' * 9999 + os.urandom(1))",
        ],
        json!({}),
    )
    .await;
    assert_eq!(
        verdicts(&job),
        ["accepted", "accepted", "memory_limit"],
        "{job:#}"
    );
    assert_eq!(job["verdict"], "memory_limit");
    assert!(
        job["message"].to_string().contains("new sandbox"),
        "{job:#}"
    );
}

#[test]
async fn slow_test_behind_one_that_hangs_has_its_whole_time() {
    let job = in_python(&["time.sleep(99)", "time.sleep(1.5)"], json!({})).await;
    assert_eq!(verdicts(&job), ["time_limit", "accepted"], "{job:#}");
}

#[test(long)]
async fn right_test_behind_many_that_hang_passes() {
    let mut bodies = vec!["while True: pass"; 16];
    bodies.push("pass");
    let job = in_python(&bodies, json!({})).await;
    assert_eq!(job["tests"][16]["verdict"], "accepted", "{job:#}");
    assert_eq!(job["tests_passed"], 1);
    assert!(job["message"].to_string().contains("a tenth"), "{job:#}");
}

#[test]
async fn named_directory_without_tests_is_refused() {
    let cluster = SharedCluster::with_containers().await;
    let test = "import unittest, main\nclass T(unittest.TestCase):\n  def test(self): pass";
    for (name, content) in [("b/check.py", test), ("b/data.txt", "1")] {
        let tests = files(&[("a/test_a.py", test), (name, content)]);
        let tests = json!({ "files": tests, "start_in": ["a", "b"] });
        let job = judged(cluster.any(), "python", &[("a/main.py", "pass")], &tests).await;
        assert_eq!(job["verdict"], "internal_error", "{job:#}");
        assert!(job["message"].to_string().contains("names b,"), "{job:#}");
    }
}

#[test]
async fn long_output_is_cut_and_a_command_keeps_its_report() {
    let cluster = SharedCluster::with_containers().await;
    let command = "echo 1..1; yes debug | head -c 5000000 | tee /dev/stderr; echo; echo ok 1 - a";
    let tests = json!({ "files": files(&[("check", command)]), "command": ["bash", "check"], "report": "-" });
    let job = judged(cluster.any(), "bash", &[("work.sh", "true")], &tests).await;
    assert_eq!(verdicts(&job), ["accepted"], "{}", job["message"]);
    assert_eq!(job["message"], "the output of the tests is cut");
}
