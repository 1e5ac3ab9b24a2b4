//! Homework as it comes from Moodle and Canvas, and checkers that forgive a prompt.

use quorun_tests::{SharedCluster, program};
use serde_json::json;

/// Runs a script in a new directory. Its `grade` prints name and verdict of each student who is to double a number.
pub(super) async fn graded(script: &str) -> String {
    graded_by(SharedCluster::join().await, script).await
}

/// Like [`graded`], on a given cluster.
pub(super) async fn graded_by(cluster: SharedCluster, script: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    let setup = r#"set -e; mkdir cases; echo 4 > cases/1.in; echo 8 > cases/1.out; right='print(2 * int(input()))'
        put() { mkdir -p "$(dirname "$1")"; printf "$2" > "$1"; }
        grade() { "$0" run --each --csv --tests cases "$@" | tail -n +2 | cut -d , -f 1,3; }"#;
    let mut command = tokio::process::Command::new("bash");
    command
        .args(["-c", &format!("{setup}\n{script}")])
        .arg(program::quorun())
        .current_dir(&directory);
    command.env("QUORUN_URL", cluster.any().url()).env(
        "QUORUN_TOKEN",
        cluster
            .any()
            .authorization()
            .unwrap()
            .trim_start_matches("Bearer "),
    );
    let ran = command.output().await.unwrap();
    assert!(ran.status.success(), "{ran:?}");
    String::from_utf8(ran.stdout).unwrap()
}

#[test]
async fn export_of_moodle_is_graded() {
    let script = r#"s=assignsubmission_file
        put "x/=1_1_$s/week/src/twice.py" "\n# café\n$right"; put "x/=1_1_$s/report.pdf" x
        put "x/b_2_$s/run.py" 'import helper'; put "x/b_2_$s/helper.py" "$right"; put x/b_2_assignsubmission_onlinetext/text.html x
        put a.py "$right"; python3 -m zipfile -c "x/b_3_${s}_work.zip" a.py
        put "x/c_4_$s/work.zip" broken; mkdir "x/d_5_$s"; put "x/e_6_$s/a.py" "$right"; put "x/e_6_$s/b.py" 'print(0)'
        python3 -m zipfile -c x.zip x; grade x; grade x.zip; grade x/*; grade --entrypoint a.py x/e*"#;
    let rows = "'=1,accepted\nb,accepted\nb,accepted\nc,not judged\nd,not judged\ne,not judged\n";
    assert_eq!(graded(script).await, rows.repeat(3) + "e,accepted\n");
}

#[test]
async fn export_of_canvas_gets_the_files_of_the_teacher() {
    let script = r"put x/a_111_5001_my_code-2.py 'from part import f'; put x/a_111_5002_part.py 'f = lambda n: 2 * n'
        put x/b_LATE_112_5003_my_code.py 'f = abs'; put x/b_LATE_112_5004_driver.py 'print(8)'
        put x/c_113_5005_my_code.py.bak x
        put given/driver.py 'import my_code; print(my_code.f(int(input())))'; grade --with given/driver.py --entrypoint driver.py x";
    assert_eq!(
        graded(script).await,
        "a,accepted\nb LATE,wrong_answer\nc,not judged\n"
    );
}

#[test]
async fn short_ids_of_canvas_differ_from_numbered_files() {
    let script = r#"put x/a_7_31_main.py 'import part'; put x/a_7_32_part.py "$right"; put x/b_8_33_main.py 'print(0)'
        put y/week_1_2_a.py "$right"; put y/week_1_2_b.py 'print(0)'; put y/week_1_2_a.py~ x; grade x; grade y"#;
    assert_eq!(
        graded(script).await,
        "a,accepted\nb,wrong_answer\nweek_1_2_a.py,accepted\nweek_1_2_b.py,wrong_answer\n"
    );
}

#[test]
async fn archives_within_archives_are_unpacked() {
    let script = r#"mkdir x; put a.py "$right"; python3 -m zipfile -c inner.zip a.py; tar czf x/a.tar.gz inner.zip
        put x/b.rar x; put x/c/a.py "$right"; put x/c/notes.sh '# Longer than the program beside it, and no program.'
        put x/d/a.py "$right"; put a.py 'print(0)'; tar cf x/d/old.tar a.py
        python3 -c 'open("cases/1.in", "w", encoding="utf-16").write("4\r\n")'
        grade x; "$0" run --each --tests cases x/b.rar | grep -o 'rar archive'"#;
    assert_eq!(
        graded(script).await,
        "a.tar.gz,accepted\nb.rar,not judged\nc,accepted\nd,accepted\nrar archive\n"
    );
}

#[test]
async fn bad_weight_blames_no_student() {
    let script = r#"put student.py "$right"
        for weight in many 99999999999; do
            put cases.csv "input,expected,weight\n4,8,$weight"; "$0" run --each --tests cases.csv student.py 2>&1 | cat
        done"#;
    let printed = graded(script).await;
    assert!(
        printed.contains("cases.csv: test 1: the weight"),
        "{printed}"
    );
    assert!(printed.contains("tests[0].weight"), "{printed}");
    assert!(!printed.contains("student.py"), "{printed}");
}

#[test]
async fn checkers_look_anywhere() {
    let cluster = SharedCluster::join().await;
    let job = |checker: &str, right: &str, wrong: &str| json!({ "language": "bash", "source": "printf 'n? 18 \\nbye'", "checker": checker, "tests": [{ "expected": right }, { "expected": wrong, "weight": 3 }] });
    for request in [
        job("contains", "18\r\nbye\n", "1."),
        job("regex", "\\b1[78]$\n", "\\b8"),
    ] {
        assert_eq!(
            cluster.any().run(&request).await["score"],
            0.25,
            "{request}"
        );
    }
    assert_eq!(
        cluster
            .any()
            .post_json("/v1/jobs", &job("regex", "", "("))
            .await
            .problem(422, "invalid-request")["field"],
        "tests[1].expected"
    );
}

#[test]
async fn points_of_quitp_get_their_scale() {
    let script = r##"put p/tests/1 ''; put p/tests/1.a ''
        put p/files/testlib.h '#pragma once\n#include <cstdio>\n#include <cstdlib>\nvoid quitp(double points) { std::printf("points %%f", points); std::exit(7); }'
        put p/check.cpp '#include "testlib.h"\nint main() { quitp(4); }'
        put p/problem.xml '<problem><judging><testset name="tests"><time-limit>5000</time-limit><memory-limit>268435456</memory-limit>
            <test-count>1</test-count><input-path-pattern>tests/%%d</input-path-pattern><answer-path-pattern>tests/%%d.a</answer-path-pattern>
            <tests><test/></tests></testset></judging><files><resources><file path="files/testlib.h"/></resources></files>
            <assets><checker><source path="check.cpp"/></checker></assets></problem>'
        put a.sh true; "$0" problem push p --full-points 10 >&2; "$0" run --problem p a.sh | tail -n 1; "$0" problem delete p"##;
    assert_eq!(graded(script).await, "0 of 1 accepted; score 0.4\n");
}

#[test]
async fn names_that_a_download_has_changed_are_restored() {
    let script = r#"put a.py.txt "$right"; grade a.py.txt
        put t/test_a.py 'from calc import Calc'; put t/run 'test -e calc.py && echo ok || echo not ok; echo 1..1'
        put tests.json '{"unit_tests": {"command": ["bash", "run"]}}'
        put x/a/Calc.py 1; put 'x/b/calc (1).py' 1; put x/c/calc.py.txt 1; put x/d/other.py 1
        "$0" run --each --csv --tests tests.json --unit-tests t x | tail -n +2 | cut -d , -f 1,3"#;
    assert_eq!(
        graded(script).await,
        "a.py.txt,accepted\na,accepted\nb,accepted\nc,accepted\nd,wrong_answer\n"
    );
}

#[test]
async fn pictures_go_with_their_statement() {
    let script = r#"put p/problem.yaml 'name: P'; put p/data/secret/1.in 4; put p/data/secret/1.ans 8; put private.png x
        put p/statement/problem.en.md '![](a.png) ![](../../private.png) <!-- ![](b.png) -->'
        put p/statement/a.png '\x89\r\n'; put p/statement/b.png x
        shown() { curl -s -H "Authorization: Bearer $QUORUN_TOKEN" "$QUORUN_URL/v1/problems/p?include=content" | jq -cS .content.pictures; }
        "$0" problem push --time-limit 1 p 2>&1 | grep -c 'private.png is not shown'; shown
        "$0" problem put p --tests cases --statement p/statement/*.md 2>&1 | grep -c 'private.png is not shown'; shown"#;
    let shown = "1\n[{\"content_base64\":\"iQ0K\",\"name\":\"a.png\"}]\n";
    assert_eq!(graded(script).await, shown.repeat(2));
}
