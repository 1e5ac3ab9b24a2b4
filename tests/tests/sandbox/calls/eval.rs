//! `quorun eval`.

use std::path::Path;

use quorun_tests::{Client, Cluster, Executor, Plan, SharedCluster, eventually, program};
use serde_json::{Value, json};
use tokio::process::Command;

fn eval(client: &Client, directory: &Path) -> Command {
    let mut command = Command::from(program::command());
    command.args([
        "eval",
        "samples",
        "--problems",
        "problems",
        "--json",
        "--limit",
        "cpu_ms=20000",
    ]);
    command
        .args(["--url", client.url()])
        .current_dir(directory)
        .kill_on_drop(true);
    if let Some(header) = client.authorization() {
        command.env("QUORUN_TOKEN", header.trim_start_matches("Bearer "));
    }
    command
}

fn write(path: &Path, lines: &[Value]) {
    std::fs::write(
        path,
        String::from_iter(lines.iter().map(|line| format!("{line}\r\n"))),
    )
    .unwrap();
}

fn results(directory: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(directory.join("samples.results.jsonl")).unwrap_or_default();
    text.lines()
        .filter_map(|line| serde_json::from_str(line).ok())
        .collect()
}

#[test]
async fn every_form_is_scored_beside_broken_lines() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let directory = tempfile::tempdir().unwrap();
    let unit_test = "import unittest\nclass TestCases(unittest.TestCase):\n  def test(self): self.assertEqual(f(), 1)";
    write(
        &directory.path().join("problems"),
        &[
            json!({ "task_id": "h", "prompt": "def f():\n", "entry_point": "f", "test": "def check(f): assert f() == 1" }),
            json!({ "task_id": 7, "prompt": "Prose.", "test_imports": ["import math"], "test_list": ["assert f() < math.pi", "assert f()"] }),
            json!({ "task_id": "b", "complete_prompt": "def f():\n", "test": unit_test }),
            json!({ "question_id": "io", "public_test_cases": r#"[{"input": "9", "output": "3"}]"#, "metadata": "{}" }),
            json!({ "question_id": "fn", "public_test_cases": r#"[{"input": "[2]\n[3]", "output": "[2, 3]"}]"#, "metadata": r#"{"func_name": "join"}"# }),
            json!({ "task_id": "unused" }),
            json!({ "task_id": "no tests" }),
            json!({ "task_id": "h" }),
        ],
    );
    let samples = directory.path().join("samples");
    write(
        &samples,
        &[
            json!({ "task_id": "h", "completion": ["  return 1", "  exit()"] }),
            json!({ "task_id": "Mbpp/7", "completion": ["def f(): return 1", ""] }),
            json!({ "task_id": "b", "completion": ["  return 1", "  raise unittest.SkipTest"] }),
            json!({ "question_id": "io", "code_list": ["print(isqrt(int(input())))", "print(9)"] }),
            json!({ "question_id": "fn", "code_list": ["class Solution:\n  def join(self, a, b): return a + b", "def join(a, b): return b + a"] }),
            json!({ "task_id": "unknown", "solution": "" }),
            json!({ "task_id": "no tests", "solution": "" }),
            json!({ "task_id": "h", "generation": "  pass", "canonical_solution": "  return 1" }),
        ],
    );
    let text =
        std::fs::read_to_string(&samples)
            .unwrap()
            .replacen('{', r#"{"a\"": -Infinity, "#, 1);
    std::fs::write(&samples, format!("\u{feff}{{\"task_id\n\n{text}")).unwrap();
    let output = eval(cluster.any(), directory.path())
        .args(["-k", "1,2,3"])
        .output()
        .await
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    for message in [
        "samples:1: not scored: not JSON",
        "samples:8: not scored: problems has no",
        "samples:9: not scored: problems:7: ",
        "samples:10: not scored: solution or",
        "problems:8: left out",
    ] {
        assert!(stderr.contains(message), "{stderr}");
    }
    let results = results(directory.path());
    assert!(
        results
            .iter()
            .map(|result| &result["passed"])
            .eq([true, false].repeat(5)),
        "{results:?}"
    );
    let expected = json!({
        "samples": 10, "passed": 5, "problems": 5, "not_scored": 4, "problems_without_samples": 1,
        "failed": { "no_program": 1, "runtime_error": 1, "wrong_answer": 3 },
        "pass@1": 0.5, "pass@2": 1.0, "pass@3": null,
    });
    assert_eq!(
        serde_json::from_slice::<Value>(&output.stdout).unwrap(),
        expected
    );
    assert_eq!(output.status.code(), Some(1));
}

/// Returns the examples that the Python client is held to as well, each with a row that has an id.
fn examples(list: &str) -> Vec<(Value, Value)> {
    let table: Value = serde_json::from_str(include_str!("forms.json")).unwrap();
    let examples = table[list].as_array().unwrap().iter().map(|example| {
        let mut row = example["row"].clone();
        if row["task_id"].is_null() {
            row["task_id"] = example["name"].clone();
        }
        (example.clone(), row)
    });
    examples.collect()
}

#[test]
async fn shared_examples_get_their_results() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    check_examples(cluster.any(), "examples").await;
}

#[test(long)]
async fn shared_examples_in_the_image_get_their_results() {
    let cluster = SharedCluster::with_containers().await;
    check_examples(cluster.any(), "in_image").await;
}

async fn check_examples(client: &Client, list: &str) {
    let (lenient, strict) = examples(list)
        .into_iter()
        .partition(|(example, _)| example["lenient"] == true);
    check_rows(client, strict, &[]).await;
    check_rows(client, lenient, &["--lenient"]).await;
}

async fn check_rows(client: &Client, examples: Vec<(Value, Value)>, options: &[&str]) {
    if examples.is_empty() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let mut samples = Vec::new();
    let mut expected = Vec::new();
    for (example, row) in &examples {
        let error = example.get("refused").or(example.get("unscored"));
        let answers = |name: &str| example[name].as_array().cloned().unwrap_or_default();
        let passing = answers("pass").into_iter().map(|code| (code, json!(true)));
        let failing = answers("fail").into_iter().map(|code| (code, json!(false)));
        let refused = error.map(|words| (json!("def f(n): return 1"), words.clone()));
        for (code, result) in passing.chain(failing).chain(refused) {
            samples.push(json!({ "task_id": row["task_id"], "solution": code }));
            expected.push(result);
        }
    }
    let rows = Vec::from_iter(examples.iter().map(|(_, row)| row.clone()));
    write(&directory.path().join("problems"), &rows);
    write(&directory.path().join("samples"), &samples);
    let output = eval(client, directory.path())
        .args(options)
        .output()
        .await
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    let results = results(directory.path());
    for ((line, sample), expected) in (1..).zip(&samples).zip(expected) {
        let result = results.iter().find(|result| result["line"] == line);
        let is_right = match expected.as_str() {
            Some(words) => stderr.lines().any(|text| {
                text.starts_with(&format!("samples:{line}: not scored")) && text.contains(words)
            }),
            None => result.is_some_and(|result| result["passed"] == expected),
        };
        assert!(is_right, "{sample}: {result:?}, {stderr}");
    }

    let summary: Value = serde_json::from_slice(&output.stdout).unwrap();
    let plain = summary["plain_assertions"]
        .as_array()
        .cloned()
        .unwrap_or_default();
    for (example, row) in examples {
        assert_eq!(
            plain.contains(&row["task_id"]),
            example["plain"] == true,
            "{row}"
        );
    }
}

#[test]
async fn check_lists_the_untrusted_examples() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let directory = tempfile::tempdir().unwrap();
    let mut examples = examples("examples");
    examples.retain(|(example, _)| {
        example
            .get("untrusted")
            .or(example.get("refused"))
            .is_some()
    });
    let rows = Vec::from_iter(examples.iter().map(|(_, row)| row.clone()));
    write(&directory.path().join("problems"), &rows);
    let mut command = Command::from(program::command());
    command.args(["eval", "--check", "problems", "--json"]);
    command.args(["--url", cluster.any().url()]);
    let output = command
        .current_dir(directory.path())
        .output()
        .await
        .unwrap();
    let summary: Value = serde_json::from_slice(&output.stdout).unwrap();
    for (line, (example, _)) in (1..).zip(&examples) {
        let refused = example.get("refused").map(|_| "cannot be scored");
        let found = summary["untrusted"][format!("{line}")].as_str();
        let is_right = match refused.or(example["untrusted"].as_str()) {
            Some(words) => found.is_some_and(|found| found.contains(words)),
            None => found.is_none(),
        };
        assert!(is_right, "{example}: {summary}");
    }
    let messages = String::from_utf8_lossy(&output.stderr);
    assert!(messages.contains(": not scored: "), "{messages}");
    assert!(!messages.contains("not scored: problems:"), "{messages}");
    assert_eq!(output.status.code(), Some(1));
}

#[test]
async fn interrupted_evaluation_runs_nothing_twice() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1).slots(2)).await;
    let directory = tempfile::tempdir().unwrap();
    let gate = directory.path().join("gate");
    let waiting =
        format!("import os, time\nwhile not os.path.exists({gate:?}): time.sleep(0.02)\nx = 1");
    write(
        &directory.path().join("problems"),
        &[json!({ "task_id": 1, "test_list": ["assert x == 1"] })],
    );
    write(
        &directory.path().join("samples"),
        &[json!({ "task_id": 1, "solution": ["x = 1", waiting, "x = 1"] })],
    );
    let jobs = async || {
        cluster.any().get("/v1/jobs").await.expect(200)["jobs"]
            .as_array()
            .unwrap()
            .len()
    };
    let mut first = eval(cluster.any(), directory.path())
        .args(["--concurrency", "1"])
        .spawn()
        .unwrap();
    eventually("the second sample is submitted", async || {
        (jobs().await == 2)
            .then_some(())
            .ok_or("not yet".to_owned())
    })
    .await;
    first.kill().await.unwrap();
    std::fs::write(&gate, "").unwrap();
    for _ in 0..2 {
        let output = eval(cluster.any(), directory.path())
            .output()
            .await
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        assert!(
            results(directory.path())
                .iter()
                .map(|result| &result["passed"])
                .eq([true; 3])
        );
        assert_eq!(jobs().await, 3);
    }
    // The wrong file of problems costs no result.
    write(&directory.path().join("problems"), &[]);
    let output = eval(cluster.any(), directory.path())
        .output()
        .await
        .unwrap();
    assert_eq!(
        (output.status.code(), results(directory.path()).len()),
        (Some(1), 3)
    );
}

#[test]
async fn failure_counts_only_if_the_problem_can_be_passed() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let directory = tempfile::tempdir().unwrap();
    let problem = |id: u32| {
        let test = format!("assert f() == {id}");
        json!({ "task_id": id, "declaration": "", "prompt": "def f():\n", "canonical_solution": " return 1", "test": test })
    };
    write(&directory.path().join("problems"), &[1, 2, 3].map(problem));
    // HumanEval-X ignores what follows the function.
    let sample = |id: u32| json!({ "task_id": id, "completion": " return 3\nprint(" });
    write(&directory.path().join("samples"), &[1, 2, 3].map(sample));

    let outcome = async |arguments: &str| {
        let mut command = Command::from(program::command());
        command.args(["eval", "--json", "--url", cluster.any().url()]);
        command
            .args(arguments.split(' '))
            .current_dir(directory.path());
        let output = command.output().await.unwrap();
        let summary: Value = serde_json::from_slice(&output.stdout).unwrap();
        json!([output.status.code(), summary["samples"], summary["passed"]])
    };
    assert_eq!(
        outcome("samples --problems problems --trust-tests").await,
        json!([0, 3, 1])
    );
    assert_eq!(
        outcome("samples --problems problems").await,
        json!([1, 2, 1])
    );
    assert!(
        results(directory.path())
            .iter()
            .map(|result| &result["line"])
            .eq([1, 3])
    );
    assert_eq!(outcome("--reference problems").await, json!([1, 3, 1]));
}

#[test]
async fn nothing_is_confirmed_or_trusted_until_something_passes() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let directory = tempfile::tempdir().unwrap();
    let problem = json!({ "id": 1, "helpers": "def g(): return 1", "test": "assert f() == 1" });
    write(&directory.path().join("problems"), &[problem]);
    let evaluate = async |solutions: &[&str]| {
        let sample = json!({ "id": 1, "solution": solutions });
        write(&directory.path().join("samples"), &[sample]);
        let output = eval(cluster.any(), directory.path())
            .output()
            .await
            .unwrap();
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert!(stderr.contains("ignored columns: helpers\n"), "{stderr}");
        let has_warning = stderr
            .lines()
            .last()
            .unwrap()
            .starts_with("warning: no solution");
        let is_confirmed = results(directory.path())[0]["confirmed"] == true;
        (output.status.code(), has_warning, is_confirmed)
    };
    let misread = "def f(): return g()";
    assert_eq!(evaluate(&[misread]).await, (Some(1), true, false));
    assert_eq!(
        evaluate(&[misread, "def f(): return 1"]).await,
        (Some(0), false, true)
    );

    let mut command = Command::from(program::command());
    command.args(["eval", "--check", "problems", "--url", cluster.any().url()]);
    let output = command
        .current_dir(directory.path())
        .output()
        .await
        .unwrap();
    let stdout = String::from_utf8(output.stdout).unwrap();
    assert!(
        stdout.starts_with("1 of 1") && !stdout.contains("trusted"),
        "{stdout}"
    );
    assert_eq!(output.status.code(), Some(1));
}
