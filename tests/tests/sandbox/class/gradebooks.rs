//! From a course's repository and an export to feedback and a filled grading sheet.

use quorun_tests::tokens::Tokens;
use quorun_tests::{Cluster, SharedCluster};

use super::exports::{graded, graded_by};

/// A course whose solution has a test that the starter lacks, and three hand-ins in Moodle's export.
const COURSE: &str = r#"head='import unittest, calc\nclass T(unittest.TestCase):\n'
    put starter/calc.py 'from base import ONE'; put starter/base.py 'ONE = 1'; put starter/README.md 'Add two.'
    put starter/test_calc.py "$head  def test_one(self): self.assertEqual(calc.plus(0), 1)\n  def test_two(self): self.assertEqual(calc.plus(1), 2)"
    cp -r starter solution; put solution/calc.py 'from base import ONE\ndef plus(n): return n + ONE'
    put solution/test_more.py "$head  def test_unseen(self): self.assertEqual(calc.plus(76543), 76544)"
    s=assignsubmission_file; put "x/Ada Ng_17_$s/calc.py" "$(cat solution/calc.py)"
    put "x/Bob Oh_18_$s/calc.py" 'def plus(n): print(n); return 1'; put "x/Eve_99_$s/calc.py" 'def plus(n): return n + 1'
    each() { "$0" run --each --starter starter --solution solution "$@" x || test $? = 1; }"#;

#[test]
async fn repository_and_export_give_feedback_and_grades() {
    let script = r#"put sheet.csv 'Identifier;Full name;Grade;Maximum grade;Last modified (grade)\r\n'
        printf 'Participant %s;;20,00;-\r\n' '17;Ada Ng' '18;Bob Oh' '19;Cy' >> sheet.csv
        each --csv --roster sheet.csv --gradebook grades.csv --feedback notes 2> said | sed 's/,"[^"]*"/,/' | cut -d , -f 1,3,9-
        grep -E 'quorun: (tests|students|added)|^Eve' said; tail -n +2 grades.csv | cut -d , -f 1,3
        ls notes; grep -E 'Points|Hidden|^Failed|^    AssertionError' notes/Bob* | uniq; ! grep -r -e 7654 -e unseen notes"#;
    let cluster = SharedCluster::with_containers().await;
    let expected = "\u{feff}file,verdict,points,test test_calc.py::T::test_one,test test_calc.py::T::test_two,test test_more.py::T::test_unseen
Ada Ng,accepted,20,1,1,1
Bob Oh,wrong_answer,6.67,1,0,0
Eve,accepted,20,1,1,1
Cy,missing,,,,
quorun: tests: test_calc.py
quorun: tests that feedback hides, unless you add --visible all: test_more.py
quorun: students write: calc.py
quorun: added to a hand-in that lacks them: base.py
Eve: it is of no student in the roster, so no points are filled in
Participant 17,20
Participant 18,6.67
Participant 19,
Ada Ng_17_assignsubmission_file_feedback.txt
Bob Oh_18_assignsubmission_file_feedback.txt
Eve_99_assignsubmission_file_feedback.txt
Points: 6.67 of 20
Hidden tests that failed: 1
Failed: test 2 (test_calc.py::T::test_two), wrong answer
    AssertionError: 1 != 2
";
    let printed = graded_by(cluster, &format!("{COURSE}\n{script}")).await;
    assert_eq!(printed, expected);
}

#[test]
async fn roster_is_matched_by_names_unless_they_are_ambiguous() {
    let script = r#"for name in 'Ng, Zoë' bo 'Al Li' cy.other 张薇; do put "x/lab-$name/a.py" "$right"; done
        put list.csv 'First name,Last name,E-mail\nZoe,Ng,z@x\nBob,Oh,bo@x\nAl,Li,a@x\nAl,Li,b@x\nCy,Wu,c@x\n张伟,,d@x'
        grade --roster list.csv --gradebook out.csv --points 5 x | grep Cy; tail -n +2 out.csv
        put other.csv 'Name\nDan'; "$0" run --each --tests cases --roster other.csv x 2>&1 | grep -o 'no hand-in is of a student'"#;
    let sheet = "Zoe,Ng,z@x,5\nBob,Oh,bo@x,5\nAl,Li,a@x,\nAl,Li,b@x,\nCy,Wu,c@x,\n张伟,,d@x,\n";
    assert_eq!(
        graded(script).await,
        format!("Cy Wu,missing\n{sheet}no hand-in is of a student\n")
    );
}

#[test]
async fn common_notes_and_libraries_stand_once() {
    let script = r#"put test_calc.py 'import unittest, calc\nclass T(unittest.TestCase):\n  def test(self): assert calc.TWO'
        put solution/calc.py 'TWO = 2'; put x/a/calc.py 'TWO = 2'; put x/b/calc.py 'import nowhere'; cp -r x/b x/c
        for name in a b c; do put x/$name/task.pdf x; done
        "$0" run --each --unit-tests test_calc.py --solution solution x 2>&1 > /dev/null | grep -e pdf -e nowhere"#;
    let expected = "everybody: task.pdf is left out
b, c: the program imports nowhere, which is neither installed nor among its files
quorun: 2 hand-ins lose points for lack of nowhere; if the course allows it, install it in an --environment
";
    assert_eq!(graded(script).await, expected);
}

#[test]
async fn validation_waits_for_a_busy_cluster() {
    let tokens = Tokens::new();
    let rate = ["--requests-per-s", "2", "--burst", "2"];
    let token = tokens.draw("teacher", "submit", &rate);
    let admin = tokens.draw("staff", "admin", &[]);
    let cluster = Cluster::start(tokens.plan().nodes(1).bearing(&admin)).await;

    let directory = tempfile::tempdir().unwrap();
    let script = r#"echo 'echo 8' > a.sh; printf 'input,expected\n4,8\n' > cases.csv
        "$0" run --each --csv --tests cases.csv --solution a.sh a.sh | tail -n 1"#;
    let mut command = tokio::process::Command::new("bash");
    command.args(["-c", script]).current_dir(&directory);
    command.arg(quorun_tests::program::quorun());
    command.env("QUORUN_URL", cluster.any().url());
    let ran = command.env("QUORUN_TOKEN", token).output().await.unwrap();
    assert!(ran.stdout.starts_with(b"a.sh,,accepted,1"), "{ran:?}");
    let said = String::from_utf8_lossy(&ran.stderr);
    assert!(!said.contains("could not be removed"), "{said}");
}
