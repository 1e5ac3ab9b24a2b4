//! What students send beside their work changes no score.

use quorun_tests::SharedCluster;

use super::exports::{graded, graded_by};

/// Runs a script with tests in Python. Its `scores` grades the directory `x`.
pub(super) async fn scored(script: &str) -> String {
    let setup = r#"put test_calc.py 'import unittest, calc\nclass T(unittest.TestCase):\n  def test(self): assert calc.two() == 2'
        right='def two(): return 2' wrong='def two(): return 3'; put solution/calc.py "$right"; large=$(seq 500)
        scores() { "$0" run --each --csv --unit-tests test_calc.py "$@" x | tail -n +2 | cut -d , -f 1,4; }"#;
    graded(&format!("{setup}\n{script}")).await
}

#[test]
async fn litter_costs_no_points() {
    let script = r#"for name in build data outputs report virtual; do put x/$name/calc.py "$right"; done
        put x/build/build/lib/calc.py "$wrong"; put x/data/schema.sql "$large"; put x/data/-o text
        for n in {1..120}; do put x/outputs/runs/$n.txt $n; put x/virtual/env/lib/$n.py; done; put x/virtual/env/pyvenv.cfg
        put x/outputs/calc.py 'def two(): return int(open("runs/2.txt").read())'; put x/report/docs/search.js "$large"
        put x/wrong/calc.py "$wrong"; put x/wrong/schema.sql "$large"
        scores --solution solution; scores
        "$0" run --each --json --unit-tests test_calc.py x | jq -r 'select(.file == "virtual").notes[0]'"#;
    let rows = "build,1\ndata,1\noutputs,1\nreport,1\nvirtual,1\nwrong,0\n".repeat(2);
    let note = "env/lib/ is left out: a tool has generated it\n";
    assert_eq!(scored(script).await, rows + note);
}

#[test]
async fn backup_needs_a_solution_to_be_told_from_the_work() {
    let script = r#"put x/a/backup/calc.py "$wrong"; put x/a/week/calc.py "$right"; put x/b/calc.py "$right"
        scores --solution solution; scores
        "$0" run --each --unit-tests test_calc.py x | grep -o 'can be the work.*--solution'"#;
    let remedy = "can be the work; show its path with --solution\n";
    assert_eq!(scored(script).await, format!("a,1\nb,1\na,\nb,1\n{remedy}"));
}

#[test]
async fn solution_decides_between_two_languages() {
    let script = r#"put x/a/twice.py "$right"; put x/a/chart.js "// $(seq -s ' ' 99)"; put x/b/twice.py "$right"
        put solution.py "$right"; grade --solution solution.py x; grade x"#;
    let rows = "a,accepted\nb,accepted\na,not judged\nb,accepted\n";
    assert_eq!(graded(script).await, rows);
}

#[test]
async fn copy_of_a_source_costs_no_package_its_tests() {
    let script = r#"for name in calc util; do
            put solution/$name/$name.go "package $name\nfunc Two() int { return 2 }"
            put tests/$name/${name}_test.go "package $name\nimport \"testing\"\nfunc TestTwo$name(t *testing.T) { if Two() != 2 { t.Fail() } }"
        done
        mkdir x; cp -r solution x/a; cp -r solution x/b; cp x/a/calc/calc.go x/a/calc/calc_old.go
        cd tests; "$0" run --each --csv --unit-tests . --solution ../solution ../x | tail -n +2 | cut -d , -f 4"#;
    let cluster = SharedCluster::with_containers().await;
    assert_eq!(graded_by(cluster, script).await, "1\n1\n");
}

#[test]
async fn sources_of_other_tasks_give_way() {
    let script = r#"put x/a/week2/calc.py 'from helper import two'; put x/a/week2/two.txt 2
        put x/a/week2/helper.py 'import pathlib\ndef two(): return int(pathlib.Path(__file__).with_name("two.txt").read_text())'
        for n in {1..120}; do put x/a/week1/task$n.py; done; put x/b/calc.py "$wrong"
        scores --solution solution"#;
    assert_eq!(scored(script).await, "a,1\nb,0\n");
}

#[test]
async fn submitted_package_marker_hides_no_source_from_its_tests() {
    let script = r#"put solution/calc/calc.py 'def two(): return 2'; put solution/main.py 'pass'
        put tests/calc/test_calc.py 'import unittest, calc\nclass T(unittest.TestCase):\n  def test(self): assert calc.two() == 2'
        mkdir x; cp -r solution x/a; cp -r solution x/b; put x/b/calc/__init__.py
        cd tests; for name in unittest pytest; do
            "$0" run --each --csv --framework $name --unit-tests . --solution ../solution ../x | tail -n +2 | cut -d , -f 4
        done"#;
    let cluster = SharedCluster::with_containers().await;
    assert_eq!(graded_by(cluster, script).await, "1\n".repeat(4));
}

#[test]
async fn link_reaches_only_the_students_own_files() {
    let script = r#"put x/a/old/first.txt "$right"; ln -s old/first.txt x/a/calc.py; tar czf x/b.tgz -C x a
        put x/c/other.py pass; ln -s ../a/old/first.txt x/c/calc.py; put x/d/other.py pass; ln -s "$PWD/solution/calc.py" x/d/calc.py
        scores --solution solution"#;
    assert_eq!(scored(script).await, "a,1\nb.tgz,1\nc,\nd,\n");
}
