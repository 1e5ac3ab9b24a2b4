//! `quorun problem put`, `push`, `edit` and `delete`.

use quorun_tests::{Client, program};
use serde_json::json;

use super::{PATH, content, one_node};

/// Runs a script beside a folder `cases`, and returns all that it has printed.
async fn run(client: &Client, script: &str) -> String {
    let folder = tempfile::tempdir().unwrap();
    let setup = r#"set -e; exec 2>&1; problem() { "$0" problem "$@"; }; echo 'echo $((2 * $(cat)))' > model.sh
        mkdir cases; for case in sample1:1 a:2 b:3; do
            echo "${case#*:}" > "cases/${case%:*}.in"; echo $((2 * ${case#*:})) > "cases/${case%:*}.out"
        done"#;
    let mut command = tokio::process::Command::new("bash");
    command
        .args(["-c", &format!("{setup}\n{script}")])
        .arg(program::quorun())
        .current_dir(&folder)
        .env("QUORUN_URL", client.url());
    let ran = command.output().await.unwrap();
    assert!(ran.status.success(), "{ran:?}");
    String::from_utf8(ran.stdout).unwrap()
}

const PUT: &str = "problem put sum --tests cases --title Twice --label easy --limit cpu_ms=3000 --feedback first_failure \
    --solution model.sh --keep-solution";

#[test]
async fn edit_changes_only_what_its_options_name() {
    let cluster = one_node().await;
    let client = cluster.any();
    run(client, PUT).await;
    let mut expected = content(client).await;

    let script = "problem edit sum --label published --limit wall_ms=9000 --remove feedback
        rm cases/b.*; problem edit sum --tests cases --remove-label easy";
    let printed = run(client, script).await;
    assert!(printed.contains("sum: version 3"), "{printed}");
    expected["labels"] = json!(["published"]);
    expected["limits"]["wall_ms"] = 9000.into();
    expected.as_object_mut().unwrap().remove("feedback");
    let tests = expected["tests"].as_array_mut().unwrap();
    tests.retain(|test| test["name"] != "b");
    assert_eq!(content(client).await, expected);

    let printed = run(client, "problem edit sum --remove titel || echo code $?").await;
    assert!(printed.contains("no such field\ncode 2"), "{printed}");
}

#[test]
async fn put_and_push_say_what_is_visible_and_what_they_drop() {
    let cluster = one_node().await;
    let printed = run(cluster.any(), PUT).await;
    assert!(printed.contains("3 tests, 3 visible"), "{printed}");
    assert!(printed.contains("not only sample1 is visible"), "{printed}");

    let printed = run(
        cluster.any(),
        "problem push cases --name sum --time-limit 2",
    )
    .await;
    assert!(printed.contains("3 tests, 1 visible"), "{printed}");
    assert!(printed.contains("earlier version: feedback"), "{printed}");
    assert!(!printed.contains("not only"), "{printed}");

    let script =
        "cp cases/a.in cases/c.in; cp cases/a.out cases/c.out; problem edit sum --tests cases";
    let printed = run(cluster.any(), script).await;
    assert!(printed.contains("4 tests, 1 visible"), "{printed}");
}

#[test]
async fn edit_reads_cases_and_solution_as_the_stored_problem_needs_them() {
    let cluster = one_node().await;
    let script = r#"mkdir src; echo 'def twice(n): return 2 * n' > src/calc.py
        echo '[{"arguments": [2], "returns": 4}]' > cases.json
        problem put sum --tests cases.json || echo refused
        echo '{"function": "twice", "tests": [{"arguments": [1], "returns": 2}]}' > first.json
        problem put sum --tests first.json; problem edit sum --tests cases.json --solution src/calc.py
        printf 'import unittest, src.calc\nclass T(unittest.TestCase):\n  def test(self): assert src.calc.twice(1) == 2' > test_calc.py
        problem put unit --unit-tests test_calc.py --framework unittest; problem edit unit --solution src/calc.py"#;
    let printed = run(cluster.any(), script).await;
    for expected in ["refused\n", "sum: version 2", "unit: version 2"] {
        assert!(printed.contains(expected), "{printed}");
    }
}

#[test]
async fn delete_counts_submissions_and_asks_at_a_terminal() {
    let cluster = one_node().await;
    let client = cluster.any();
    run(client, PUT).await;
    let job = json!({ "problem": "sum", "language": "bash", "source": "echo 2" });
    client.run(&job).await;
    client.run(&job).await;

    let script =
        r#"echo n | python3 -c 'import pty, sys; pty.spawn(sys.argv[1:])' "$0" problem delete sum"#;
    let printed = run(client, script).await;
    assert!(printed.contains("with 2 submissions? [y/N]"), "{printed}");
    client.get(PATH).await.expect(200);

    let printed = run(client, "problem delete sum").await;
    assert_eq!(printed, "quorun: removed sum with 2 submissions\n");
    client.get(PATH).await.problem(404, "unknown-problem");
}
