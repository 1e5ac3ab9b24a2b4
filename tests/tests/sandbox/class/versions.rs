//! A hand-in gets the score of the student's work, or none.

use quorun_tests::SharedCluster;
use serde_json::{Value, json};

use super::exports::graded_by;
use super::litter::scored;

#[test]
async fn choice_among_versions_is_not_judged() {
    let script = r#"put x/beside/calc.py "$right"; put 'x/beside/calc (1).py' "$wrong"
        put x/dated/2026-10-01-10-00-00/calc.py "$right"; put x/dated/2026-10-02-09-00-00/calc.py "$wrong"
        put x/equal/v1/calc.py "$right"; put x/equal/v2/calc.py "$right\r\n"
        put x/marked/calc.py "$right"; put x/marked/calc_old.py "$wrong"
        put x/nested/calc.py "$right"; put x/nested/final/calc.py "$wrong"
        put x/numbered/v1/calc.py "$right"; put x/numbered/v2/calc.py "$wrong"
        mkdir x/packed; tar cf x/packed/a.tar -C x/numbered/v1 calc.py; tar cf x/packed/b.tar -C x/numbered/v2 calc.py
        scores --solution solution
        "$0" run --each --unit-tests test_calc.py --solution solution x | grep -o 'both v1.*work'"#;
    let rows = "beside,\ndated,0\nequal,1\nmarked,1\nnested,\nnumbered,\npacked,\n";
    let reason = "both v1/calc.py and v2/calc.py can be the work\n";
    assert_eq!(scored(script).await, format!("{rows}{reason}"));
}

#[test]
async fn zero_needs_the_files_of_the_solution() {
    let script = r#"at() { echo "x/$1-7 - $2 - Oct $3, 2026 905 AM"; }
        put "$(at 1 Renamed 1)/my_calc.py" "$right"; put "$(at 2 Wrong 1)/calc.py" "$wrong"
        put "$(at 3 Apart 1)/two.py" "$right"; put "$(at 3 Apart 2)/calc.py" 'from two import two'
        scores --solution solution"#;
    assert_eq!(scored(script).await, "Apart,\nRenamed,\nWrong,0\n");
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
    let valid = "#include \"overflow_test.h\"\nint two() { return 2; }\nint main() { two(); }";
    let job = judge(valid).await;
    assert_eq!(job["verdict"], "accepted", "{job:#}");
    let job = judge("int two() { }\nint main() { two(); }").await;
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
