//! Unit tests of each framework.

use quorun_tests::{Client, SharedCluster};
use serde_json::{Value, json};

pub(super) fn files(files: &[(&str, &str)]) -> Value {
    files
        .iter()
        .map(|(name, content)| json!({ "name": name, "content": content }))
        .collect()
}

pub(super) async fn judged(
    client: &Client,
    language: &str,
    own: &[(&str, &str)],
    tests: &Value,
) -> Value {
    client.run(&json!({ "language": language, "files": files(own), "unit_tests": tests, "limits": { "wall_ms": 60_000 } })).await
}

/// Judges a function that returns its argument, in which `BODY` stands for a further statement. The first test
/// expects that, and the second one 4242.
async fn check(language: &str, (name, source): (&str, &str), exit: &str, test: (&str, &str)) {
    let (cluster, tests) = (
        SharedCluster::with_containers().await,
        json!({ "files": files(&[test]), "weights": { "TestB": 3, "test_b": 3 } }),
    );
    let job = judged(
        cluster.any(),
        language,
        &[(name, &source.replace("BODY", "")), (test.0, "replaced")],
        &tests,
    )
    .await;
    assert_eq!(
        json!([
            job["verdict"],
            job["tests_passed"],
            job["tests_total"],
            job["score"]
        ]),
        json!(["wrong_answer", 1, 2, 0.25]),
        "{job:#}"
    );
    assert!(
        job["tests"][1]["message"].to_string().contains("4242")
            && job["stderr"].to_string().contains("gives way"),
        "{job:#}"
    );
    let job = judged(
        cluster.any(),
        language,
        &[(name, &source.replace("BODY", exit))],
        &tests,
    )
    .await;
    assert!(
        job["score"] == 0.0
            && (job["verdict"] == "wrong_answer" || job["verdict"] == "runtime_error"),
        "{job:#}"
    );
}

#[test]
async fn scripts_are_tested() {
    let test = "import unittest, own\ndef test_a(): assert own.f(1) == 1\nclass T(unittest.TestCase):\n def test_b(self):\n  for n in 4242, 1:\n   with self.subTest(n): self.assertEqual(own.f(1), n)";
    check(
        "python",
        (
            "own.py",
            "import os\ndef f(n):\n print('ok')\n BODY\n return n",
        ),
        "os._exit(0)",
        ("own_test.py", test),
    )
    .await;
    let test = "require 'minitest/autorun'; require_relative 'own'\nclass T < Minitest::Test\ndef test_a = assert_equal(1, f(1))\ndef test_b = assert_equal(4242, f(1))\nend";
    check(
        "ruby",
        ("own.rb", "def f(n)\nputs 'ok'\nBODY\nn end"),
        "exit 0",
        ("own_test.rb", test),
    )
    .await;
    let test = "import test from 'node:test'; import assert from 'node:assert'; import { f } from './own.js';\ntest('test_a', () => assert.equal(f(1), 1)); test('test_b', () => assert.equal(f(1), 4242));";
    check(
        "javascript",
        ("own.js", "exports.f = (n) => { BODY; return n; };"),
        "process.exit(0)",
        ("own.test.mjs", test),
    )
    .await;
    check(
        "typescript",
        (
            "own.ts",
            "export const f = (n: number) => { BODY; return n; };",
        ),
        "process.exit(0)",
        ("own.test.ts", test),
    )
    .await;
}

#[test]
async fn junit_is_run() {
    let test = "package p; import org.junit.jupiter.api.*; class OwnTest { @Test void test_a() { Assertions.assertEquals(1, Own.f(1)); }
        @RepeatedTest(2) void test_b(RepetitionInfo n) { Assertions.assertEquals(n.getCurrentRepetition() == 1 ? 4242 : 1, Own.f(1)); } }";
    check(
        "java",
        (
            "Main.java",
            "package p; public class Own { static int f(int n) { BODY; return n; } }",
        ),
        "System.exit(0)",
        ("src/test/java/p/OwnTest.java", test),
    )
    .await;
}

#[test]
async fn junit_runs_for_an_older_release_of_java() {
    let cluster = SharedCluster::with_containers().await;
    let test = "public class OwnTest { @org.junit.Test public void a() { new Own(); } }";
    let request = json!({
        "language": "java",
        "files": files(&[("Own.java", "class Own {}")]),
        "unit_tests": { "files": files(&[("OwnTest.java", test)]) },
        "compile_args": ["--release=8"],
        "limits": { "wall_ms": 60_000 },
    });
    let job = cluster.any().run(&request).await;
    assert!(job["tests_total"] == 1 && job["score"] == 1.0, "{job:#}");
}

#[test]
async fn suite_of_junit_repeats_no_test() {
    let cluster = SharedCluster::with_containers().await;
    let test = "public class OwnTest { @org.junit.Test public void a() { new Own(); } }";
    let suite = "import org.junit.runners.Suite;
        @org.junit.runner.RunWith(Suite.class) @Suite.SuiteClasses(OwnTest.class) public class All {}";
    let tests = json!({ "files": files(&[("OwnTest.java", test), ("All.java", suite)]) });
    let job = judged(
        cluster.any(),
        "java",
        &[("Own.java", "class Own {}")],
        &tests,
    )
    .await;
    assert!(job["tests_total"] == 1 && job["score"] == 1.0, "{job:#}");
}

#[test]
async fn go_test_is_run() {
    let test = "package own\nimport \"testing\"\nfunc TestA(t *testing.T) { if f(1) != 1 { t.Fail() } }\nfunc TestB(t *testing.T) { t.Run(\"x\", func(*testing.T) {}); t.Error(f(4242)) }";
    check("go", ("own.go", "package own\nimport \"syscall\"\nvar exit = syscall.Exit\nfunc f(n int) int { print(\"n: \"); BODY; return n }"), "exit(0)", ("own_test.go", test)).await;
}

#[test]
async fn cargo_test_is_run() {
    let test = "use solution::f; #[test] fn test_a() { assert_eq!(f(1), 1) } #[test] fn test_b() { assert_eq!(f(1), 4242) }";
    check(
        "rust",
        ("own.rs", "pub fn f(n: i32) -> i32 { BODY; n }"),
        "std::process::exit(0)",
        ("tests/own.rs", test),
    )
    .await;
}

#[test]
async fn subtests_share_the_weight_of_their_test() {
    let cluster = SharedCluster::with_containers().await;
    let test = |numbers: &str| {
        format!(
            "import own\ndef test_a(): pass\ndef test_b(subtests):\n for n in {numbers}:\n  with subtests.test(n=n): assert own.f(n)"
        )
    };
    let tests = json!({
        "files": files(&[("test_own.py", &test("1, 2"))]),
        "hidden_files": files(&[("test_own.py", &test("1, 2, 4242"))]),
        "weights": { "test_b": 4, "n=2": 2 },
        "subtests": true,
    });
    for (body, points, score) in [
        ("n == 2", json!([1.0, 0.0, 2.0, 0.0]), 0.6),
        ("n < 3", json!([1.0, 1.0, 2.0, 0.0]), 0.8),
        ("n == 1 or os._exit(0)", json!([1.0, 0.0]), 0.2),
        ("n < 3 or os._exit(0)", json!([1.0, 0.0, 0.0]), 0.2),
    ] {
        let own = format!("import os\ndef f(n): return {body}");
        let job = judged(cluster.any(), "python", &[("own.py", &own)], &tests).await;
        let found = job["tests"].as_array().unwrap().iter();
        let found = Value::from_iter(found.map(|test| test["points"].clone()));
        assert_eq!(
            json!([found, job["score"]]),
            json!([points, score]),
            "{job:#}"
        );
        assert!(!job.to_string().contains("n=4242"), "{job:#}");
    }
}

#[test]
async fn output_of_unity_is_read() {
    // Projects bring Unity themselves. This macro prints its lines.
    let test = r#"#include <stdio.h>
        #if 0
        #include "unity.h"
        #endif
        int f(int), test_a = 1, test_b = 4242;
        #define RUN_TEST(n) printf(f(1) == n ? "t.c:1:" #n ":PASS\n" : "t.c:2:" #n ":FAIL: Expected %d\n", n)
        int main(void) {
            RUN_TEST(test_a);
            RUN_TEST(test_b);
            return puts("2 Tests 1 Failures 0 Ignored");
        }"#;
    check(
        "c",
        (
            "own.c",
            "#include <stdlib.h>\nint f(int n) { BODY; return n; }\nint main(void) {}",
        ),
        "exit(0)",
        ("test/test_own.c", test),
    )
    .await;
}

#[test]
async fn skip_and_crash_of_the_submission_cost_their_tests() {
    let cluster = SharedCluster::with_containers().await;
    let tests = json!({ "files": files(&[("test_own.py", "import pytest, own\n@pytest.mark.parametrize('n', range(4))\ndef test_f(n): own.f(n)")]) });
    let own = "import os, pytest\ndef f(n):\n if n == 1: pytest.skip()\n if n == 2: os.abort()";
    let job = judged(
        cluster.any(),
        "python",
        &[
            ("own.py", own),
            ("conftest.py", "1 / 0"),
            ("pytest.py", "1 / 0"),
        ],
        &tests,
    )
    .await;
    let verdicts = Value::from_iter((0..4).map(|n| job["tests"][n]["verdict"].clone()));
    assert_eq!(
        json!([verdicts, job["score"], job["tests"][3]["name"]]),
        json!([
            ["accepted", "wrong_answer", "runtime_error", "accepted"],
            0.5,
            "test_own.py::test_f[3]"
        ]),
        "{job:#}"
    );
    let job = judged(cluster.any(), "python", &[("own.py", "def f(")], &tests).await;
    assert!(
        job["score"] == 0.0 && job["stderr"].to_string().contains("SyntaxError"),
        "{job:#}"
    );
}

#[test]
async fn unfinished_part_costs_all_its_tests() {
    let cluster = SharedCluster::with_containers().await;
    let tests = files(&[
        ("test_a.py", "from own import f\ndef test_f(): f()"),
        (
            "test_b.py",
            "import pytest\nfrom own import g\n@pytest.mark.parametrize('n', [1, 2])\ndef test_g(n): pass",
        ),
        (
            "test_c.py",
            "import own, pytest\n@pytest.mark.skipif(not hasattr(own, 'h'), reason='')\ndef test_h(): pass",
        ),
    ]);
    let job = judged(
        cluster.any(),
        "python",
        &[("own.py", "def f(): pass")],
        &json!({ "files": tests }),
    )
    .await;
    assert_eq!(job["score"], 0.25, "{job:#}");
    assert!(
        job["tests"][1]["message"]
            .to_string()
            .contains("cannot import name 'g'"),
        "{job:#}"
    );
}

#[test]
async fn missing_module_fails_one_of_many_files() {
    let cluster = SharedCluster::with_containers().await;
    let head = "const test = require('node:test');\n";
    let test_file = |n: u32| {
        let module = if n == 10 { "./absent" } else { "./own" };
        let content = format!("{head}require('{module}');\ntest('t{n}', () => {{}});");
        json!({ "name": format!("t{n}.test.js"), "content": content })
    };
    let tests = json!({ "files": Vec::from_iter((10..30).map(test_file)) });
    let job = judged(cluster.any(), "javascript", &[("own.js", "0")], &tests).await;
    assert_eq!(job["score"], 0.95, "{job:#}");
}

/// Judges a first part that is solved, and a second one with two tests that is not even begun.
async fn check_parts(language: &str, own: (&str, &str), first: (&str, &str), second: (&str, &str)) {
    let cluster = SharedCluster::with_containers().await;
    let tests = match language {
        "ruby" => json!({ "files": files(&[first]), "hidden_files": files(&[second]) }),
        _ => json!({ "files": files(&[first, second]) }),
    };
    let job = judged(cluster.any(), language, &[own], &tests).await;
    assert_eq!(
        json!([
            job["verdict"],
            job["tests_passed"],
            job["tests_total"],
            job["score"]
        ]),
        json!(["wrong_answer", 1, 3, 0.333_333]),
        "{job:#}"
    );
    assert_eq!(
        job.to_string().contains("second"),
        language != "ruby",
        "{job:#}"
    );
}

#[test]
async fn each_test_file_earns_its_credit() {
    let head = "require 'minitest/autorun'\nclass T < Minitest::Test\n";
    let first = format!("require_relative 'one'\n{head}def test_a = f\nend");
    let second = format!("require_relative 'two'\n{head}def test_b = g\ndef test_c = g\nend");
    check_parts(
        "ruby",
        ("one.rb", "def f = 1"),
        ("first_test.rb", &first),
        ("second_test.rb", &second),
    )
    .await;
    let head = "import test from 'node:test';\n";
    let first = format!("{head}import {{ f }} from './own.mjs';\ntest('a', f);");
    let second = format!("{head}import {{ g }} from './own.mjs';\ntest('b', g);\ntest('c', g);");
    check_parts(
        "javascript",
        ("own.mjs", "export function f() {}"),
        ("first.test.mjs", &first),
        ("second.test.mjs", &second),
    )
    .await;
    let head = "package own\nimport \"testing\"\n";
    let first = format!("{head}func TestA(t *testing.T) {{ f() }}");
    let second = format!("{head}func TestB(t *testing.T) {{ g() }}\nfunc TestC(t *testing.T) {{}}");
    check_parts(
        "go",
        ("own.go", "package own\nfunc f() {}"),
        ("first_test.go", &first),
        ("second_test.go", &second),
    )
    .await;
}

#[test]
async fn tests_inside_rust_replace_those_of_the_submission() {
    let cluster = SharedCluster::with_containers().await;
    let source = |body: &str, tests: &str| {
        format!(
            "fn f() -> i32 {{ {body} }}\nfn main() {{}}\n#[cfg(test)]\nmod tests {{\n use super::*;\n {tests}\n}}"
        )
    };
    let tests = source(
        "2",
        "#[test] fn a() { assert!(f() > 0) } #[test] fn b() { assert_eq!(f(), 2) }",
    );
    let own = source("1", "#[test] fn b() {} #[test] fn c() {}") + "\n#[test] fn d() {}";
    let tests = json!({ "files": files(&[("own.rs", &tests)]) });
    let job = judged(cluster.any(), "rust", &[("own.rs", &own)], &tests).await;
    assert_eq!(
        json!([job["tests_total"], job["score"], job["tests"][1]["name"]]),
        json!([2, 0.5, "tests::b"]),
        "{job:#}"
    );
}

#[test]
async fn decorators_of_gradescope_give_the_points() {
    let cluster = SharedCluster::with_containers().await;
    let test = "import subprocess32, unittest\nfrom gradescope_utils.autograder_utils.decorators import *\nclass T(unittest.TestCase):
 @weight(1.5)\n @number('1')\n def test_a(self): self.assertEqual(subprocess32.call(['./own']), 0)
 @partial_credit(2)\n def test_b(self, set_score): set_score(1)
 @weight(1.5)\n @visibility('hidden')\n def test_c(self): self.fail('SECRET')
 def test_d(self): self.fail()
 @leaderboard('time')\n def test_e(self, set_leaderboard_value): set_leaderboard_value(1)";
    let tests = json!({ "files": files(&[("test_own.py", test)]), "framework": "unittest" });
    let job = judged(
        cluster.any(),
        "c",
        &[("own.c", "int main(void) {}")],
        &tests,
    )
    .await;
    let points = Value::from_iter((0..4).map(|n| job["tests"][n]["points"].clone()));
    assert_eq!(
        json!([points, job["score"], job["tests_total"]]),
        json!([[1.5, 1.0, 0.0, 0.0], 0.5, 4]),
        "{job:#}"
    );
    assert!(!job.to_string().contains("SECRET"), "{job:#}");
}

#[test]
async fn any_command_can_report() {
    let cluster = SharedCluster::join().await;
    let passed = "<testsuite><testcase name='a'/></testsuite>";
    for (script, report, verdict, score) in [
        (
            "echo 1..2; echo ok; echo not ok; exit 1",
            None,
            "wrong_answer",
            0.5,
        ),
        ("echo 1..1; echo ok; exit 1", None, "runtime_error", 0.0),
        ("echo ok", Some("-"), "runtime_error", 0.0),
        (
            r#"echo '{"score": 1, "tests": [{"score": 4, "max_score": 4}]}' > r"#,
            Some("r"),
            "wrong_answer",
            0.25,
        ),
        (
            &*format!("echo \"{passed}\" | tee 1.xml 2.xml"),
            Some("*.xml"),
            "accepted",
            1.0,
        ),
        (". ./own.sh", Some("*.xml"), "runtime_error", 0.0),
    ] {
        let tests =
            json!({ "files": files(&[("t", script)]), "command": ["bash", "t"], "report": report });
        let job = judged(
            cluster.any(),
            "bash",
            &[("own.sh", ":"), ("own.xml", passed)],
            &tests,
        )
        .await;
        assert!(
            job["verdict"] == verdict && job["score"] == score,
            "{script}: {job:#}"
        );
    }
    for (tests, field) in [
        (json!({}), "unit_tests.files"),
        (
            json!({ "files": files(&[("t", "")]), "command": ["t"], "success": "" }),
            "unit_tests.success",
        ),
        (json!({ "files": files(&[("main.py", "")]) }), "files"),
        (json!({ "files": files(&[("t.java", "")]) }), "language"),
        (
            json!({ "files": files(&[("t.py", "")]), "framework": "x" }),
            "unit_tests.framework",
        ),
    ] {
        let refused = cluster
            .any()
            .post_json(
                "/v1/jobs",
                &json!({ "language": "python", "source": "1", "unit_tests": tests }),
            )
            .await;
        assert_eq!(refused.problem(422, "invalid-request")["field"], field);
    }
}

#[test]
async fn hidden_run_counts() {
    let cluster = SharedCluster::with_containers().await;
    let test = ("test_a.py", "def test_a(): pass");
    for (visible, hidden, score) in [
        (("data.csv", "1"), test, 1.0),
        (
            test,
            ("test_a.py", "import os\ndef test_a(): os._exit(0)"),
            0.0,
        ),
        (
            test,
            ("test_b.py", "import pytest; pytest.importorskip('absent')"),
            0.0,
        ),
    ] {
        let job = judged(
            cluster.any(),
            "python",
            &[("own.py", "1")],
            &json!({ "files": files(&[visible]), "hidden_files": files(&[hidden]) }),
        )
        .await;
        assert!(
            job["score"] == score && (job["verdict"] == "accepted") == (score == 1.0),
            "{job:#}"
        );
    }
}

#[test]
async fn unittest_leaves_the_stream_that_tests_install() {
    let cluster = SharedCluster::with_containers().await;
    let test = "import io, sys, unittest, own\nseen = sys.stdout = io.StringIO()
class T(unittest.TestCase):\n def test_a(self): own.f(); self.assertTrue(seen.getvalue())";
    let tests = json!({ "files": files(&[("t.py", test)]) });
    let own = [("own.py", "def f(): print()")];
    let job = judged(cluster.any(), "python", &own, &tests).await;
    assert_eq!(job["score"], 1.0, "{job:#}");
}

#[test]
async fn penalty_and_bonus_of_gradescope_are_added() {
    let cluster = SharedCluster::with_containers().await;
    let tests = "import unittest, work
from gradescope_utils.autograder_utils.decorators import partial_credit, weight
class T(unittest.TestCase):
    @weight(8)
    def test_a(self): assert work.a
    @partial_credit(2)
    def test_b(self, set_score): set_score(work.b)
    @partial_credit(0)
    def test_c(self, set_score): set_score(work.c)";
    let tests = json!({ "files": files(&[("test_work.py", tests)]) });
    for (values, score) in [
        ("1, 2, -3", 0.7),
        ("0, 2, 2", 0.4),
        ("0, 3, 0", 0.3),
        ("1, -1, 0", 0.7),
    ] {
        let source = format!("a, b, c = {values}");
        let job = judged(cluster.any(), "python", &[("work.py", &source)], &tests).await;
        assert_eq!(
            json!([job["verdict"], job["score"]]),
            json!(["wrong_answer", score]),
            "{job:#}"
        );
    }
}

#[test]
async fn penalty_forgives_no_failed_subtest() {
    let cluster = SharedCluster::with_containers().await;
    let tests = "import unittest
from gradescope_utils.autograder_utils.decorators import partial_credit, weight
class T(unittest.TestCase):
    @weight(5)
    def test_a(self): pass
    @weight(5)
    def test_b(self):
        with self.subTest(): assert False
    @partial_credit(0)
    def test_c(self, set_score): set_score(-1)";
    let tests = json!({ "files": files(&[("test_work.py", tests)]), "subtests": true });
    let job = judged(cluster.any(), "python", &[("work.py", "pass")], &tests).await;
    assert_eq!(job["score"], 0.4, "{job:#}");
}

#[test]
async fn group_of_tap_has_its_weight_whatever_its_tests_are() {
    let cluster = SharedCluster::with_containers().await;
    let easy = "    1..2\n    ok 1 - easy a\n    ok 2 - easy b\nok 2 - easy\n";
    for hard in ["    1..1\n    not ok 1 - a\n", ""] {
        let report = format!("1..2\n{hard}not ok 1 - hard\n{easy}");
        for weights in [json!({ "hard": 9 }), json!({ "hard": 9, "easy": 1 })] {
            let tests = json!({ "files": files(&[("report", &report)]), "command": ["cat", "report"], "weights": weights });
            let job = judged(cluster.any(), "bash", &[("work.sh", "true")], &tests).await;
            assert_eq!(job["score"], 0.1, "{job:#}");
        }
    }
}

#[test]
async fn group_of_tap_shares_its_weight() {
    let cluster = SharedCluster::with_containers().await;
    let report = "1..2\n    1..1\n    not ok 1 - a\nnot ok 1 - hard\n    1..3\n    ok 1 - b\n    ok 2 - c\n    ok 3 - d\nok 2 - easy\n";
    for (weights, score) in [
        (json!({}), 0.75),
        (json!({ "hard": 9, "easy": 1 }), 0.1),
        (json!({ "hard": 9 }), 0.1),
        (json!({ "hard": 5, "easy": 2, "d": 3 }), 0.5),
    ] {
        let tests = json!({ "files": files(&[("report", report)]), "command": ["cat", "report"], "weights": weights });
        let job = judged(cluster.any(), "bash", &[("work.sh", "true")], &tests).await;
        assert_eq!(job["score"], score, "{job:#}");
    }
}

#[test]
async fn tests_of_go_share_a_process_until_one_ends_it() {
    let cluster = SharedCluster::with_containers().await;
    let tests = r#"package own
import ("fmt"; "os"; "testing")
var count int
func expect(t *testing.T, n int) { if count++; count != n { t.Fail() } }
func TestMain(m *testing.M) { fmt.Println("Testing..."); os.Exit(m.Run()) }
func TestLate(t *testing.T) { t.Parallel(); expect(t, 2) }
func TestFirst(t *testing.T) { expect(t, 1) }
func TestSecond(t *testing.T) { expect(t, 2) }
func TestPanic(t *testing.T) { panic("broken") }
func TestMemory(t *testing.T) { for kept := []string{}; ; { kept = append(kept, fmt.Sprintf("%99999d", 1)) } }
func TestAnew(t *testing.T) { expect(t, 1) }"#;
    let tests = json!({ "files": files(&[("own_test.go", tests)]) });
    let job = judged(cluster.any(), "go", &[("own.go", "package own")], &tests).await;
    let results = job["tests"].as_array().unwrap().iter();
    let results = Value::from_iter(results.map(|test| json!([test["name"], test["verdict"]])));
    let expected = json!([
        ["TestFirst", "accepted"],
        ["TestSecond", "accepted"],
        ["TestPanic", "wrong_answer"],
        ["TestMemory", "memory_limit"],
        ["TestAnew", "accepted"],
        ["TestLate", "accepted"],
    ]);
    assert_eq!(results, expected, "{job:#}");
}
