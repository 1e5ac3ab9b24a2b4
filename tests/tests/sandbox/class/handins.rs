//! The paths of hand-ins and of the model solution, and a class that fails as a whole.

use super::exports::graded;

/// Runs a script. Its `scores PATH` grades by a test that looks for the word `right` in that file.
async fn scored(script: &str) -> String {
    let setup = r#"put check 'echo 1..1; grep -qs right "$1" && echo ok || echo not ok'
        scores() { "$0" run --each --csv --unit-tests check --command "bash check $1" "${@:2}" | tail -n +2 | cut -d , -f 1,4; }"#;
    graded(&format!("{setup}\n{script}")).await
}

#[test]
async fn handin_keeps_the_directories_that_the_tests_need() {
    let script = r"for folder in src shapes; do
            rm -rf x; put x/a/$folder/area.py right; cp -r x/a x/b; put x/b/README.md text
            put x/c/week/$folder/area.py right; put x/d/$folder/area.py wrong
            scores $folder/area.py x
        done
        scores area.py x";
    assert_eq!(scored(script).await, "a,1\nb,1\nc,1\nd,0\n".repeat(3));
}

#[test]
async fn solution_is_read_as_a_handin() {
    let script = r#"put x/a/week/shapes/area.py.txt right; put x/b/shapes/area.py wrong; tar czf a.tgz x/a
        scores shapes/area.py --solution a.tgz x
        "$0" problem put area --unit-tests check --command 'bash check shapes/area.py' --solution x/a >&2
        put shapes/area.py right; "$0" run --problem area shapes/area.py | tail -n 1"#;
    assert_eq!(
        scored(script).await,
        "a,1\nb,0\n1 of 1 accepted; score 1.0\n"
    );
}

#[test]
async fn failure_of_the_class_gives_no_scores_without_a_solution() {
    let script = r#"put x/a/area.py wrong; put x/b/area.py wrong; put area.py right
        each() { "$0" run --each --unit-tests check --command 'bash check area.py' x "$@"; }
        each > table || echo $?; head -n 1 table | cut -d : -f 1
        each --json | jq .score; scores area.py x; scores area.py --solution area.py x"#;
    assert_eq!(
        scored(script).await,
        "3\nnobody passes, and 2 of 2 fail in the same way\nnull\nnull\na,\nb,\na,0\nb,0\n"
    );
}

#[test]
async fn command_is_tried_without_a_solution() {
    let script = r#"put x/a/area.py right; put x/b/area.py wrong
        for options in '' '--env A=1'; do
            "$0" run --each --unit-tests check --command 'echo fine' --success fine $options x || echo $?
            "$0" run --each --unit-tests check --command 'no-such-tester' $options x || echo $?
        done
        scores '${FILE:?}' --env FILE=area.py --solution x/a x"#;
    assert_eq!(scored(script).await, "2\n2\n2\n2\na,1\nb,0\n");
}

#[test]
async fn command_gets_its_directory_and_settings() {
    let script = r#"put area.py right; put checks/.tool.yml right; put checks/.env secret
        "$0" run --unit-tests checks --success right area.py \
            --command 'test ! -e checks/.env && grep -f checks/.tool.yml area.py' | tail -n 1"#;
    assert_eq!(scored(script).await, "1 of 1 accepted; score 1.0\n");
}

#[test]
async fn failure_of_the_class_names_the_limit() {
    let script = r#"put x/a/area.py right; put x/b/area.py right
        put check 'echo 1..1; while test -e area.py; do :; done'
        "$0" run --each --unit-tests check --command 'bash check' --limit cpu_ms=300 x > table || head -n 1 table"#;
    let line = scored(script).await;
    assert!(
        line.contains("300 ms of CPU time") && line.contains("--limit"),
        "{line}"
    );
}
