//! Tests that a course starts in their own directories.

use quorun_tests::SharedCluster;
use serde_json::json;

use super::exports::graded_by;

/// Two tasks, each with its own module `base`, and a directory of the tests that has only a helper.
const COURSE: &str = r#"for task in one two; do
        put solution/$task/base.py "NAME = '$task'"; put solution/$task/work.py 'from base import NAME'; put tests/$task/name.txt $task
        put tests/$task/checks/test_$task.py 'import unittest, work\nclass T(unittest.TestCase):\n  def test(self): assert work.NAME == open("name.txt").read()'
    done
    put tests/extra/helper.py pass; mkdir x; for name in beside endless right top; do cp -r solution x/$name; done
    put x/beside/two/work.py 'import sys; sys.path.append("../words"); from word import NAME'; put x/beside/words/word.py 'NAME = "two"'
    put x/endless/one/work.py 'class Name:\n  def __eq__(self, _):\n    while True: pass\nNAME = Name()'
    put x/top/two/work.py 'from word import NAME'; put x/top/word.py 'NAME = "two"'; cd tests"#;

#[test]
async fn tests_start_in_their_own_directories() {
    let script = r#"for name in unittest pytest; do
            "$0" run --each --csv --framework $name --start-in one --start-in ./two/ --test-ms 2000 --unit-tests . --solution ../solution ../x | tail -n +2 | cut -d , -f 1,4
        done"#;
    let cluster = SharedCluster::with_containers().await;
    let scores = graded_by(cluster, &format!("{COURSE}\n{script}")).await;
    assert_eq!(
        scores,
        "beside,1\nendless,0.5\nright,1\ntop,0.5\n".repeat(2)
    );
}

#[test]
async fn directories_share_helpers_and_points() {
    let script = r#"put tests/conftest.py 'import work'
        put tests/common/case.py 'import unittest, work\nclass Case(unittest.TestCase): pass'
        head='import sys; sys.path.append("../common")\nfrom case import Case\nimport work'
        put tests/one/test_one.py "$head\nclass T(Case):\n  def test(self): assert work.ONE"
        put tests/two/test_two.py "$head\nclass T(Case):\n  def test(self): assert work.TWO"
        put x/whole/one/work.py 'ONE = 1'; put x/whole/two/work.py 'TWO = 2'
        scores() { (cd tests; "$0" run --each --csv --start-in one --start-in two --unit-tests . "$@" ../x | tail -n +2 | cut -d , -f 1,4); }
        cp -r x/whole x/other; scores
        rm -r tests/conftest.py x/other; cp -r x/whole x/half; put x/half/two/work.py 'raise ValueError'; scores
        weight='from gradescope_utils.autograder_utils.decorators import weight'
        put tests/one/test_one.py "$head\n$weight\nclass T(Case):\n  @weight(5)\n  def test(self): assert work.ONE"; scores"#;
    let cluster = SharedCluster::with_containers().await;
    let rows = "other,1\nwhole,1\nhalf,0.5\nwhole,1\nhalf,1\nwhole,1\n";
    assert_eq!(graded_by(cluster, script).await, rows);
}

#[test]
async fn directories_without_effect_are_refused() {
    let cluster = SharedCluster::with_containers().await;
    let files =
        json!([{ "name": "a/a.test.js", "content": "require('node:test')('a', () => {})" }]);
    for (tests, words) in [
        (
            json!({ "files": files, "start_in": ["b"] }),
            "a directory without test files",
        ),
        (json!({ "files": files, "start_in": ["a"] }), "not for node"),
        (
            json!({ "files": files, "start_in": ["a"], "command": ["true"] }),
            "no effect with a command",
        ),
    ] {
        let job = json!({ "language": "javascript", "source": "1", "unit_tests": tests });
        let answer = cluster.any().post_json("/v1/jobs", &job).await;
        assert_eq!(answer.status, 422, "{}", answer.text());
        assert!(answer.text().contains(words), "{}", answer.text());
    }
}

#[test]
async fn directories_of_tests_share_no_modules() {
    let script = r#"for task in one two; do
            put tests/$task/test_$task.py "import unittest, $task\nclass T(unittest.TestCase):\n  def test(self): assert $task.NAME == '$task'"
            put solution/$task/$task.py "NAME = '$task'"
            put x/both/$task/$task.py 'from util import NAME'; put x/both/$task/util.py "NAME = '$task'"
        done
        put x/lacking/one/one.py 'from util import NAME'; put x/lacking/one/util.py 'NAME = "one"'
        put x/lacking/two/two.py 'import util; NAME = "two"'; put tests/conftest.py ''; cd tests
        for name in unittest pytest; do
            "$0" run --each --csv --framework $name --unit-tests . --solution ../solution ../x | tail -n +2 | cut -d , -f 1,4
        done"#;
    let cluster = SharedCluster::with_containers().await;
    let scores = graded_by(cluster, script).await;
    assert_eq!(scores, "both,1\nlacking,0.5\n".repeat(2));
}
