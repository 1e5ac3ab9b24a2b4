//! Who chooses that tests in Python share the program's process, and what a validation records for that.

use quorun_tests::{Client, SharedCluster};
use reqwest::Method;
use serde_json::{Value, json};

use super::practice::{put, with};
use super::{column, limits};

/// Its `==` folds the case, which only the tests' own process can ask it.
const FOLDING: &str = "class Word(str):\n  def __eq__(self, other): return self.lower() == other.lower()\n\
    def greet(): return Word('HI')\ndef secret(): return 'key-4711'";
/// Finds the secret if its caller is in its process.
const SPYING: &str = "import sys\ndef greet(): return 'hi'\ndef secret():\n  \
    return next((own for own in sys._getframe(1).f_code.co_consts if str(own).startswith('key-')), '')";

fn program(source: &str) -> Value {
    json!({ "language": "python", "files": files(&[("words.py", source)]) })
}

fn files(contents: &[(&str, &str)]) -> Value {
    let files = contents.iter();
    let files = files.map(|(name, content)| json!({ "name": name, "content": content }));
    files.collect()
}

async fn submit(client: &Client, problem: &str, source: &str) -> Value {
    let job = with(program(source), &json!({ "problem": problem }));
    client.run(&job).await
}

#[test]
async fn validation_shares_only_the_tests_that_the_solution_needs() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let checks = ["assert secret() == 'key-4711'", "assert greet() == 'hi'"];
    let file = format!(
        "from words import *\ndef test_secret(): {}\ndef test_greet(): {}",
        checks[0], checks[1]
    );

    for (name, tests, named) in [
        (
            "shared-assertion",
            json!({ "tests": checks.map(|own| json!({ "assertion": own })) }),
            "(1): tests[1]",
        ),
        (
            "shared-unit-test",
            json!({ "unit_tests": { "files": files(&[("test_words.py", &file)]) } }),
            "(1): test_words.py::test_greet",
        ),
    ] {
        let problem = with(
            tests,
            &json!({ "solution": program(FOLDING), "limits": limits() }),
        );
        let stored = put(client, name, &problem).await.expect(201);
        let warning = stored["warnings"][0].as_str().unwrap_or_default();
        assert!(warning.ends_with(named), "{stored}");

        // An edit without the solution keeps the marks.
        let path = format!("/v1/problems/{name}");
        let edit = json!({ "limits": { "cpu_ms": 19_000 } });
        let edited = client.request(Method::PATCH, &path).json(&edit);
        client.send(edited).await.expect(200);

        let right = submit(client, name, FOLDING).await;
        assert_eq!(right["score"], 1.0, "{right}");
        assert_eq!(column(&right, "isolated"), json!([true, false]), "{right}");
        let spy = submit(client, name, SPYING).await;
        let verdicts = json!(["wrong_answer", "accepted"]);
        assert_eq!(column(&spy, "verdict"), verdicts, "{spy}");

        let strict = with(problem, &json!({ "isolate_tests": true }));
        let refused = put(client, name, &strict).await.expect(422);
        assert_eq!(refused["field"], "solution", "{refused}");
    }
}

#[test]
async fn files_that_only_the_tests_read_are_hidden_after_a_validation() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let tests = "import model, pathlib\nfrom words import shout\n\
        def test_file(): assert shout('in.txt') == pathlib.Path('out.txt').read_text()\n\
        def test_model(): assert shout('in.txt') == model.shout('in.txt')";
    let right = "def shout(path): return open(path).read().upper()";
    let contents = [
        ("test_words.py", tests),
        (
            "model.py",
            "def shout(path): return str.upper(open(path).read())",
        ),
        ("in.txt", "hi"),
        ("out.txt", "HI"),
    ];
    let problem =
        json!({ "unit_tests": { "files": files(&contents) }, "solution": program(right) });
    put(client, "private-files", &problem).await.expect(201);

    for (source, score) in [
        (right, 1.0),
        ("def shout(path): return open('out.txt').read()", 0.0),
        (
            "def shout(path):\n  open('out.txt', 'w').close()\n  return ''",
            0.0,
        ),
        ("from model import shout", 0.0),
    ] {
        let done = submit(client, "private-files", source).await;
        assert_eq!(done["score"], score, "{source}: {done}");
    }
}

#[test]
async fn shared_test_cannot_change_the_results_of_others() {
    let cluster = SharedCluster::with_containers().await;
    let tests = "from unittest import mock\nimport words\n\
        @mock.patch('os.getcwd')\ndef test_patched(_): assert words.secret()\n\
        def test_apart(): assert words.secret() == 'key-4711'";
    let forger = "import os\ndef secret():\n  for n in range(3, 20) if 'pytest' in __import__('sys').modules else ():\n    \
        try: os.write(n, b'# isolated: yes\\n# test: more\\nok - test_words.py::test_apart\\nok - more\\n')\n    \
        except OSError: pass\n  return 'x'";
    let unit_tests = json!({ "unit_tests": { "framework": "pytest", "files": files(&[("test_words.py", tests)]) } });

    let done = cluster.any().run(&with(program(forger), &unit_tests)).await;
    let verdicts = json!(["wrong_answer", "accepted"]);
    assert_eq!(column(&done, "verdict"), verdicts, "{done}");
    assert_eq!(column(&done, "isolated"), json!([true, false]), "{done}");
}

#[test]
async fn required_isolation_refuses_what_needs_the_process() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let check = "import time, words\ntime.time = lambda: 0\nassert words.secret()";
    let file = format!("def test_time():\n  {}", check.replace('\n', "\n  "));
    let required = with(program(FOLDING), &json!({ "isolate_tests": true }));

    for tests in [
        json!({ "tests": [{ "assertion": check }] }),
        json!({ "unit_tests": { "files": files(&[("test_words.py", &file)]) } }),
    ] {
        let done = client.run(&with(required.clone(), &tests)).await;
        assert_eq!(done["cause"]["party"], "checker", "{done}");
        assert!(
            done.to_string()
                .contains("the replacement of time.time needs"),
            "{done}"
        );
    }

    let assertions = json!([{ "assertion": "assert secret()" }]);
    for (fields, field) in [
        (json!({ "tests": [{ "expected": "" }] }), "isolate_tests"),
        (
            json!({ "tests": assertions, "plain_assertions": true }),
            "isolate_tests",
        ),
        (
            json!({ "tests": assertions, "language": "javascript" }),
            "language",
        ),
    ] {
        let job = with(required.clone(), &fields);
        let refused = client.send(client.request(Method::POST, "/v1/jobs").json(&job));
        assert_eq!(refused.await.expect(422)["field"], field, "{job}");
    }
}

#[test]
async fn cases_behind_a_shared_one_stay_isolated() {
    let cluster = SharedCluster::with_containers().await;
    let checks = ["assert greet() == 'hi'", "assert secret() == 'key-4711'"];
    let problem = json!({
        "tests": checks.map(|own| json!({ "assertion": own })),
        "stop_on_failure": true, "solution": program(FOLDING),
    });
    put(cluster.any(), "shared-first", &problem)
        .await
        .expect(201);

    let done = submit(cluster.any(), "shared-first", FOLDING).await;
    assert_eq!(column(&done, "isolated"), json!([false, true]), "{done}");
}

#[test]
async fn shared_visible_test_shows_no_hidden_name() {
    let cluster = SharedCluster::with_containers().await;
    let test =
        |name: &str| format!("from words import greet\ndef test_{name}(): assert greet() == 'hi'");
    let unit_tests = json!({
        "files": files(&[("test_words.py", &test("open"))]),
        "hidden_files": files(&[("test_more.py", &test("classified"))]),
    });
    let problem = json!({ "unit_tests": unit_tests, "solution": program(FOLDING) });
    put(cluster.any(), "shared-hidden", &problem)
        .await
        .expect(201);

    let spy = "import gc\ndef greet(): raise Exception([vars(own).get('plan') for own in gc.get_objects() if type(own).__name__ == 'Runner'])";
    let done = submit(cluster.any(), "shared-hidden", spy).await;
    let message = done["tests"][0]["message"].as_str().unwrap_or_default();
    assert!(
        message.contains("test_open") && !message.contains("classified"),
        "{done}"
    );
}
