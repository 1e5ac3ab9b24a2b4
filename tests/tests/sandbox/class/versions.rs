//! A hand-in gets the score of the student's work, or none.

use quorun_tests::SharedCluster;
use serde_json::{Value, json};

use super::exports::graded_by;
use super::litter::scored;

#[test]
async fn choice_among_versions_is_not_judged() {
    let script = r#"put x/beside/calc.py "$right"; put 'x/beside/calc (1).py' "$wrong"
        put x/copied/calc.py ''; put 'x/copied/calc - Copy.py' "$right"
        put x/dated/2026-10-01-10-00-00/calc.py "$right"; put x/dated/2026-10-02-09-00-00/calc.py "$wrong"
        put x/equal/v1/calc.py "$right"; put x/equal/v2/calc.py "$right\r\n"
        put x/marked/calc.py "$right"; put x/marked/calc_old.py "$wrong"
        put x/nested/calc.py "$right"; put x/nested/latest/calc.py "$wrong"
        put x/numbered/v1/calc.py "$right"; put x/numbered/v2/calc.py "$wrong"
        mkdir x/packed; tar cf x/packed/a.tar -C x/numbered/v1 calc.py; tar cf x/packed/b.tar -C x/numbered/v2 calc.py
        scores --solution solution
        "$0" run --each --unit-tests test_calc.py --solution solution x | grep -o 'both v1.*work'"#;
    let rows = "beside,\ncopied,\ndated,0\nequal,1\nmarked,1\nnested,\nnumbered,\npacked,\n";
    let reason = "both v1/calc.py and v2/calc.py can be the work\n";
    assert_eq!(scored(script).await, format!("{rows}{reason}"));
}

#[test]
async fn zero_needs_the_files_of_the_solution() {
    let script = r#"at() { echo "x/$1-7 - $2 - Oct $3, 2026 905 AM"; }
        put "$(at 1 Renamed 1)/my_calc.py" "$right"; put "$(at 2 Wrong 1)/calc.py" "$wrong"
        put "$(at 3 Apart 1)/two.py" "$right"; put "$(at 3 Apart 2)/calc.py" 'from two import two'
        put "$(at 4 Copied 1)/calc.py" "$wrong"; put "$(at 4 Copied 2)/calc (1).py" "$right"
        scores --solution solution"#;
    assert_eq!(
        scored(script).await,
        "Apart,\nCopied,1\nRenamed,\nWrong,0\n"
    );
}

#[test]
async fn go_module_can_have_another_name() {
    let script = r#"put tests/go.mod 'module course\ngo 1.19'
        put tests/calc_test.go 'package calc\nimport "testing"\nfunc TestTwo(t *testing.T) { if Two() != 2 { t.Fail() } }'
        put go.mod 'module example.org/ada\ngo 1.19'; put one/one.go 'package one\nconst One = 1'
        put calc.go 'package calc\nimport (\n\t"example.org/ada/one"\n)\nfunc Two() int { return one.One + len("example.org/ada/") - 15 }'
        "$0" run --unit-tests tests calc.go one/one.go go.mod | tail -n 1"#;
    let cluster = SharedCluster::with_containers().await;
    assert_eq!(
        graded_by(cluster, script).await,
        "1 of 1 accepted; score 1.0\n"
    );
}

fn files(all: &[(&str, &str)]) -> Value {
    let file = |(name, content): &(&str, &str)| json!({ "name": name, "content": content });
    all.iter().map(file).collect()
}

#[test]
async fn submitted_main_stays_valid() {
    let cluster = SharedCluster::with_containers().await;
    let tests = "#include <gtest/gtest.h>\nint two();\nTEST(A, B) { ASSERT_EQ(two(), 2); }";
    let judge = async |source: &str| {
        let request = json!({
            "language": "cpp",
            "compile_args": ["-Wall", "-Werror"],
            "files": files(&[("calc.cpp", source), ("overflow_test.h", "int two();"), ("demo.cpp", "int main() {}")]),
            "unit_tests": { "files": files(&[("tests.cpp", tests)]) },
        });
        cluster.any().run(&request).await
    };
    let valid = "#include <overflow_test.h>\nint two() { return 2; }\nint main() { two(); }";
    let job = judge(valid).await;
    assert_eq!(job["verdict"], "accepted", "{job:#}");
    let job = judge("int two();\nint main() { two(); /* { */ }\nint two() { }").await;
    assert_eq!(job["verdict"], "compile_error", "{job:#}");
}

#[test]
async fn test_that_is_marked_only_is_refused() {
    let cluster = SharedCluster::with_containers().await;
    for (test, is_refused) in [
        ("it.only('a', () => {})", true),
        (
            "describe('a', () => { it('b', { only: true }, () => {}) })",
            true,
        ),
        ("// it.only('a')\nit('it.only(', () => {})", false),
    ] {
        let text = format!("const {{ describe, it }} = require('node:test')\n{test}");
        let tests = json!({ "files": files(&[("a.test.js", &text)]) });
        let request = json!({ "language": "javascript", "source": "1", "unit_tests": tests });
        let job = cluster.any().run(&request).await;
        let message = job["message"].as_str().unwrap_or_default();
        assert_eq!(message.contains("`only`"), is_refused, "{job:#}");
        assert_eq!(job["score"].is_null(), is_refused, "{job:#}");
    }
}

#[test]
async fn table_has_the_error_of_the_compiler() {
    let script = r#"put tests/calc_test.go 'package calc\nimport "testing"\nfunc TestTwo(t *testing.T) { if Two() != 2 { t.Fail() } }'
        put solution/calc.go 'package calc\nfunc Two() int { return 2 }'; put x/a/calc.go 'package calc\nfunc Two() int {}'
        "$0" run --each --unit-tests tests --solution solution x | grep -o 'calc.go:2:.*'"#;
    let cluster = SharedCluster::with_containers().await;
    assert_eq!(
        graded_by(cluster, script).await,
        "calc.go:2:17: missing return\n"
    );
}

#[test]
async fn doctest_lists_its_tests_under_a_main_without_arguments() {
    let cluster = SharedCluster::with_containers().await;
    let tests = "#define DOCTEST_CONFIG_IMPLEMENT\n#include <doctest/doctest.h>\nint two();
        TEST_CASE(\"a\") { CHECK(two() == 2); }\nTEST_CASE(\"b\") { CHECK(two() > 0); }
        int main() { doctest::Context context; return context.run(); }";
    let tests = json!({ "files": files(&[("tests.cpp", tests)]) });
    let request =
        json!({ "language": "cpp", "source": "int two() { return 3; }", "unit_tests": tests });
    let job = cluster.any().run(&request).await;
    assert_eq!(job["score"], 0.5, "{job:#}");
}

#[test]
async fn start_of_an_exercise_is_not_guessed_against_a_student() {
    let script = r#"for task in one two; do
            put starter/$task/test_$task.py "import unittest, $task\nclass T(unittest.TestCase):\n  def test(self): assert $task.DONE"
            put starter/$task/$task.py ''; put solution/$task/$task.py 'DONE = 1'
        done
        mkdir x; cp -r solution x/beside; cp -r solution x/top
        put x/beside/two/two.py 'import sys; sys.path.append("../one"); from one import DONE'
        put x/top/two/two.py 'import sys; sys.path.append("one"); from one import DONE'
        for option in '' '--start-in .'; do
            "$0" run --each --csv --starter starter --solution solution $option x | tail -n +2 | cut -d , -f 1,4
        done"#;
    let cluster = SharedCluster::with_containers().await;
    let rows = "beside,1\ntop,\nbeside,0.5\ntop,1\n";
    assert_eq!(graded_by(cluster, script).await, rows);
}

#[test]
async fn course_tells_the_work_from_its_tests_and_its_driver() {
    let script = r#"put starter/prime_test.py ''; put solution/prime_test.py 'DONE = 1'; put x/a/prime_test.py 'DONE = 0'; cp -r x/a x/b
        put starter/test_all.py 'import unittest, checks, prime_test\nclass T(unittest.TestCase):\n  def test(self): checks.true(prime_test.DONE)'
        put starter/checks.py 'def true(value): assert value'; put x/b/checks.py 'true = print'
        "$0" run --each --csv --starter starter --solution solution x | tail -n +2 | cut -d , -f 1,4
        put given/main.py 'from calc import f; print(f(int(input())))'; put given/calc.py ''; put y/b/calc.py 'f = lambda n: 2 * n'; cp -r y/b y/c
        grade --starter given --solution y/b y"#;
    assert_eq!(
        super::exports::graded(script).await,
        "a,0\nb,0\nb,accepted\nc,accepted\n"
    );
}
