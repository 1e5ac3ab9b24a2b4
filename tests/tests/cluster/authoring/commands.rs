//! `quorun problem put`, `push`, `edit` and `delete`.

use quorun_tests::{Client, Cluster, Tokens, program};
use serde_json::{Value, json};

use super::{PATH, content, one_node};

/// Runs a script beside a directory `cases`, and returns all that it has printed.
async fn run(client: &Client, script: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    let setup = r#"set -e; exec 2>&1; problem() { "$0" problem "$@"; }; echo 'echo $((2 * $(cat)))' > model.sh
        mkdir cases; for case in sample1:1 a:2 b:3; do
            echo "${case#*:}" > "cases/${case%:*}.in"; echo $((2 * ${case#*:})) > "cases/${case%:*}.out"
        done"#;
    let mut command = tokio::process::Command::new("bash");
    command
        .args(["-c", &format!("{setup}\n{script}")])
        .arg(program::quorun())
        .current_dir(&directory)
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

/// Returns the names of the visible cases of a problem.
fn visible(content: &Value) -> Vec<&str> {
    let cases = content["tests"].as_array().unwrap().iter();
    let cases = cases.filter(|case| case["hidden"] != true);
    cases.map(|case| case["name"].as_str().unwrap()).collect()
}

#[test]
async fn all_commands_read_a_directory_alike() {
    let cluster = one_node().await;
    let client = cluster.any();
    let mut stored = Vec::new();
    for command in [
        "problem put sum --tests cases",
        "problem push cases --name sum --time-limit 2 --replace",
        "problem edit sum --tests cases",
    ] {
        let script =
            format!("mkdir cases/private; echo 9 | tee cases/private/sample.{{in,out}}; {command}");
        let printed = run(client, &script).await;
        assert!(printed.contains("4 tests, 1 visible"), "{printed}");
        let mut content = content(client).await;
        content["limits"].take();
        stored.push(content);
    }
    assert_eq!(visible(&stored[0]), ["sample1"]);
    assert_eq!([&stored[1], &stored[2]], [&stored[0]; 2]);

    let package = "echo 'name: Sum' > cases/problem.yaml; problem put sum --tests cases";
    run(client, package).await;
    assert_eq!(content(client).await["checker"]["case_sensitive"], false);
    run(client, "problem push cases --name sum").await;
    assert_eq!(content(client).await["checker"]["case_sensitive"], false);
    run(client, "problem edit sum --checker lines").await;
    assert_eq!(content(client).await["checker"], stored[0]["checker"]);
}

#[test]
async fn no_write_unhides_unasked() {
    let cluster = one_node().await;
    let client = cluster.any();
    run(client, PUT).await;
    let rename = "mv cases/a.in cases/sample2.in; mv cases/a.out cases/sample2.out";
    let sheet = r"printf 'name,input,expected,hidden\nb,3,6,no\nc,2,4,\n' > cases.csv";
    for (command, expected) in [
        ("problem put sum --tests cases --replace", &["sample1"][..]),
        ("problem push cases --name sum --time-limit 2", &["sample1"]),
        ("problem edit sum --tests cases.csv", &["b"]),
        (
            "problem put sum --tests cases --visible unmarked",
            &["sample1", "sample2", "b"],
        ),
    ] {
        run(client, &format!("{rename}; {sheet}; {command}")).await;
        assert_eq!(visible(&content(client).await), expected, "{command}");
    }
}

#[test]
async fn put_and_push_keep_what_they_are_not_given() {
    let cluster = one_node().await;
    let client = cluster.any();
    let options = "--no-keep-programs --statement model.sh --lang bash --limit memory_kb=300000 --checker tokens";
    run(client, &format!("{PUT} {options}")).await;
    let first = content(client).await;

    run(client, "problem put sum --tests cases").await;
    assert_eq!(content(client).await, first);
    let printed = run(client, "problem push cases --name sum").await;
    assert!(
        printed.contains("--replace: checker, feedback"),
        "{printed}"
    );
    let mut pushed = content(client).await;
    for limit in ["stack_kb", "output_kb"] {
        pushed["limits"].as_object_mut().unwrap().remove(limit);
    }
    assert_eq!(pushed, first);

    let printed = run(client, "problem put sum --tests cases --replace").await;
    assert!(printed.contains("keep_programs: false"), "{printed}");
    assert!(content(client).await["statement"].is_null());
}

#[test]
async fn unit_tests_replace_cases_and_are_hidden_by_name() {
    let cluster = one_node().await;
    let script = r#"mkdir unit; echo 'def twice(n): return 2 * n' > calc.py
        write() { printf 'import unittest, calc\nclass T(unittest.TestCase):\n  def test(self): assert calc.twice(%s) == %s' $2 $(($2 * 2)) > $1; }
        write unit/test_easy.py 1; write unit/test_private.py 8123
        problem put sum --unit-tests unit --framework unittest --solution calc.py
        problem put sum --unit-tests unit --starter . || echo code $?
        mv unit/test_private.py unit/test_more.py; problem edit sum --unit-tests unit --solution calc.py
        echo 'def twice(n): return 2' > calc.py; "$0" run --problem sum calc.py || true"#;
    let printed = run(cluster.any(), &format!("{PUT}\n{script}")).await;
    for expected in [
        "dropped from the earlier version: feedback, solution, tests",
        "hidden files: test_private.py\n",
        "own directory\ncode 2",
        "hidden files: test_more.py\n",
        "1 of 2 accepted",
    ] {
        assert!(printed.contains(expected), "{expected}: {printed}");
    }
    assert!(!printed.contains("8123"), "{printed}");
}

#[test]
async fn tests_that_check_nothing_give_no_scores() {
    let cluster = one_node().await;
    let script = r#"echo '[{"stdin": "1", "expected": "2"}, {"stdin": "21"}]' > open.json
        "$0" run --tests open.json model.sh
        "$0" run --each --tests open.json model.sh || echo each $?
        "$0" run --each --tests open.json model.sh --accept-any-output
        mkdir -p sum/data/sample; cp cases/a.* sum/data/sample; echo 'name: Sum' > sum/problem.yaml
        problem push sum --time-limit 2 || echo push $?
        problem push sum --time-limit 2 --allow-incomplete
        problem verify sum || echo verify $?"#;
    let printed = run(cluster.any(), script).await;
    for expected in [
        "printed:   42",
        "unchecked\n1 of 2 accepted, 1 without an expected value; no score",
        "--accept-any-output\neach 2",
        "1 of 1 files accepted",
        "--allow-incomplete\npush 2",
        "sum: version 1",
        "--allow-incomplete\nverify 2",
    ] {
        assert!(printed.contains(expected), "{expected}: {printed}");
    }
}

#[test]
async fn roster_can_be_imported_again() {
    let cluster = one_node().await;
    let script = r#"import() { printf "$1" > list; "$0" token import list --file tokens.toml; }
        import 'al@a.example' > /dev/null; import 'al@b.example\nal@a.example'; grep -c sha256 tokens.toml"#;
    let printed = run(cluster.any(), script).await;
    for expected in [
        "al@b.example,al-2,quorun_",
        "al@a.example,al,",
        "stay valid: al\n",
        "\n2\n",
    ] {
        assert!(printed.contains(expected), "{expected}: {printed}");
    }
}

#[test]
async fn new_student_does_not_get_the_name_of_a_revoked_one() {
    let tokens = Tokens::new();
    let admin = tokens.draw("admin", "admin", &[]);
    let cluster = Cluster::start(tokens.plan().nodes(1).bearing(&admin)).await;
    let script = format!(
        r#"export QUORUN_TOKEN={admin}; echo al@a.example > old; echo al@b.example > new
        QUORUN_TOKEN=$("$0" token import old | grep -o 'quorun_[^,[:space:]]*') "$0" run model.sh <<< 1
        "$0" token revoke al; "$0" token import new || "$0" token import new --namesakes different"#
    );
    let printed = run(cluster.any(), &script).await;
    for expected in ["the owner al exists", "al@b.example,al-2,quorun_"] {
        assert!(printed.contains(expected), "{expected}: {printed}");
    }
}

#[test]
async fn hidden_test_file_alone_leaves_the_visible_ones() {
    let cluster = one_node().await;
    let script = r#"mkdir unit; echo 'def twice(n): return 2 * n' > calc.py
        for name in open hidden; do
            printf 'import unittest, calc\nclass T(unittest.TestCase):\n  def test_%s(self): assert calc.twice(1) == 2' $name > unit/test_$name.py
        done
        problem put sum --unit-tests unit --solution calc.py
        echo >> unit/test_hidden.py; problem edit sum --unit-tests unit/test_hidden.py --solution calc.py"#;
    run(cluster.any(), script).await;
    let tests = content(cluster.any()).await["unit_tests"].take();
    assert_eq!(tests["files"][0]["name"], "test_open.py", "{tests}");
    assert_eq!(tests["hidden_files"][0]["name"], "test_hidden.py");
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
