//! All submissions are measured by the same tests: those of the solution or of a declaration.

use quorun_tests::{Client, SharedCluster};
use reqwest::Method;
use serde_json::{Value, json};

use super::exports::graded;
use super::unit_tests::{files, judged};

/// Prints the lines of the submission as TAP. It can see whether there is a file `hidden`.
const TESTER: &str = "bash own.sh > lines; cat lines; echo 1..$(grep -cE '^(not )?ok' lines)";

fn tests() -> Value {
    json!({ "files": files(&[("t", TESTER)]), "command": ["bash", "t"], "report": "-" })
}

fn program(script: &str) -> Value {
    json!({ "language": "bash", "files": files(&[("own.sh", script)]) })
}

async fn put(client: &Client, problem: &Value, status: u16) -> Value {
    let request = client.request(Method::PUT, "/v1/problems/measured");
    client.send(request.json(problem)).await.expect(status)
}

async fn submit(client: &Client, script: &str, samples_only: bool) -> Value {
    let mut request = program(script);
    request["problem"] = json!("measured");
    request["samples_only"] = json!(samples_only);
    client.run(&request).await
}

/// Returns the verdict, the score and the kinds of the notices.
fn summary(job: &Value) -> String {
    let notices = job["notices"].as_array().into_iter().flatten();
    let words = [&job["verdict"], &job["score"]]
        .into_iter()
        .chain(notices.map(|notice| &notice["kind"]));
    Vec::from_iter(words.map(Value::to_string))
        .join(" ")
        .replace('"', "")
}

#[test]
async fn tests_of_the_solution_count() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let right = "echo ok - a; echo ok - a; echo ok - sorts x$SRANDOM; echo ok - took $SRANDOM ms; echo 'not ok - later # TO''DO'";
    put(
        client,
        &json!({ "unit_tests": tests(), "solution": program(right) }),
        201,
    )
    .await;

    for (script, expected) in [
        (right, "accepted 1.0"),
        ("echo ok - a", "wrong_answer 0.25 tests_missing"),
        (
            "yes ok - a | head -n 4",
            "wrong_answer 0.5 tests_missing tests_unknown",
        ),
        ("echo ok - later", "wrong_answer 0.0 tests_missing"),
        (
            &right.replacen("ok - a", "'not ok - a # TODO'", 1),
            "wrong_answer 0.75",
        ),
        (
            &format!("{right}; echo not ok - own"),
            "wrong_answer 1.0 tests_unknown",
        ),
    ] {
        let job = submit(client, script, false).await;
        assert_eq!(summary(&job), expected, "{script}: {job:#}");
    }
}

#[test]
async fn missing_hidden_test_keeps_its_name_secret() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let mut tests = tests();
    tests["hidden_files"] = files(&[("hidden", "ok - SECRET\n")]);
    let right = "echo ok - open; cat hidden";
    put(
        client,
        &json!({ "unit_tests": tests, "solution": program(right) }),
        201,
    )
    .await;

    for (script, samples_only, expected) in [
        (right, false, "accepted 1.0"),
        ("echo ok - open", false, "wrong_answer 0.5 tests_missing"),
        ("cat hidden || echo ok - open", false, "wrong_answer 0.5"),
        (
            "sed 's/.*/not & too\\n# &/' hidden",
            false,
            "wrong_answer 0.0 tests_missing tests_unknown",
        ),
        ("echo ok - open", true, "accepted 1.0"),
        (
            "echo ok - own",
            true,
            "wrong_answer 0.0 tests_missing tests_unknown",
        ),
    ] {
        let job = submit(client, script, samples_only).await;
        assert_eq!(summary(&job), expected, "{script}: {job:#}");
        assert!(!job.to_string().contains("SECRET"), "{job:#}");
    }
}

#[test]
async fn hidden_parameter_is_a_test_of_its_own() {
    let cluster = SharedCluster::join().await;
    let mut tests = tests();
    tests["hidden_files"] = files(&[("hidden", "not ok - case 2\n")]);
    let script = "cat hidden || echo ok - case 1";
    let job = judged(cluster.any(), "bash", &[("own.sh", script)], &tests).await;
    assert_eq!(
        summary(&job),
        "wrong_answer 0.5 total_unverified",
        "{job:#}"
    );
}

/// Bats, for one, exits with 1 if a line of the submission exceeds its plan.
#[test]
async fn printed_failure_costs_no_points() {
    let cluster = SharedCluster::join().await;
    let mut tests = tests();
    tests["files"] = files(&[("t", "echo 1..1; bash own.sh; echo ok 1 a; exit 1")]);
    tests["yardstick"] = json!({ "tests": [{ "name": "a" }] });
    for (script, score) in [("echo not ok yet", 1.0), (":", 0.0)] {
        let job = judged(cluster.any(), "bash", &[("own.sh", script)], &tests).await;
        assert_eq!(job["score"], score, "{job:#}");
        assert_ne!(job["verdict"], "accepted");
    }
}

#[test]
async fn missing_subtest_costs_its_share() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let test = "import main\ndef test_a(subtests):\n for n in main.rows:\n  with subtests.test(n=n): assert n";
    let problem = json!({
        "unit_tests": { "files": files(&[("test_a.py", test)]), "subtests": true },
        "solution": { "language": "python", "source": "rows = 1, 2, 3" },
    });
    put(client, &problem, 201).await;
    for (source, score) in [
        ("rows = 3, 2, 1", 1.0),
        ("rows = [2]", 0.333_333),
        ("rows = []", 0.0),
    ] {
        let job = client
            .run(&json!({ "problem": "measured", "language": "python", "source": source }))
            .await;
        assert_eq!(job["score"], score, "{job:#}");
    }
}

#[test]
async fn yardstick_lasts_while_the_tests_are_unchanged() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let solution = program("echo ok; echo ok");
    put(
        client,
        &json!({ "unit_tests": tests(), "solution": solution }),
        201,
    )
    .await;

    let stored = client
        .get("/v1/problems/measured?include=content")
        .await
        .expect(200);
    let mut content = stored["content"].clone();
    content["title"] = json!("New");
    put(client, &content, 200).await;
    assert_eq!(
        summary(&submit(client, "echo ok", false).await),
        "wrong_answer 0.5 tests_missing"
    );

    // Other tests need a measure of their own, in an edit and in a replacement.
    let changed = files(&[("t", "echo 1..1; bash own.sh")]);
    let edit = client.request(Method::PATCH, "/v1/problems/measured");
    let edit = edit.json(&json!({ "unit_tests": { "files": changed } }));
    assert_eq!(client.send(edit).await.expect(422)["field"], "solution");
    content["unit_tests"]["files"] = changed;
    let refused = put(client, &content, 422).await;
    assert_eq!(refused["field"], "unit_tests.yardstick");

    content["unit_tests"]["total_points"] = json!(1);
    put(client, &content, 200).await;
    assert_eq!(
        summary(&submit(client, "echo ok", false).await),
        "accepted 1.0"
    );
}

#[test]
async fn declaration_takes_the_place_of_a_solution() {
    let cluster = SharedCluster::join().await;
    let script = "echo ok - a; echo ok - own; echo not ok - b";
    let list = json!({ "tests": [{ "name": "a" }, { "name": "b" }, { "name": "c", "points": 3 }] });
    for (field, value, script, expected) in [
        (
            "yardstick",
            list,
            script,
            "wrong_answer 0.2 tests_missing tests_unknown",
        ),
        ("total_points", json!(2), script, "wrong_answer 0.5"),
        ("total_points", json!(4), "echo ok", "wrong_answer 0.25"),
        ("total_points", json!(1), "echo ok", "accepted 1.0"),
    ] {
        let mut tests = tests();
        tests[field] = value;
        let job = judged(cluster.any(), "bash", &[("own.sh", script)], &tests).await;
        assert_eq!(summary(&job), expected, "{job:#}");
    }

    for (field, value) in [
        ("total_points", json!(0)),
        ("total_points", json!(1)),
        ("yardstick", json!({ "tests": [] })),
        ("list_tests", json!(true)),
    ] {
        let mut problem = json!({ "unit_tests": tests(), "solution": program("echo ok; echo ok") });
        problem["unit_tests"][field] = value;
        let refused = put(cluster.any(), &problem, 422).await;
        assert_eq!(refused["field"], format!("unit_tests.{field}"));
    }
}

#[test]
async fn gradescope_decides_what_the_student_sees() {
    let cluster = SharedCluster::join().await;
    let report = json!({ "output": "Remark", "stdout_visibility": "hidden", "tests": [
        { "name": "a", "score": 1, "max_score": 1 }, { "name": "import", "status": "failed" },
    ]});
    let mut tests = tests();
    tests["files"] = files(&[("t", &format!("echo SECRET >&2; echo '{report}'"))]);
    let job = judged(cluster.any(), "bash", &[("own.sh", ":")], &tests).await;
    assert_eq!(summary(&job), "wrong_answer 1.0 total_unverified");
    assert!(
        job["stdout"].to_string().contains("Remark") && !job.to_string().contains("SECRET"),
        "{job:#}"
    );

    let path = format!("/v1/jobs/{}?include=tests", job["id"].as_str().unwrap());
    assert!(cluster.any().get(&path).await.text().contains("SECRET"));
}

#[test]
async fn class_gains_nothing_by_other_totals() {
    let script = r#"put t/a.t 'echo 1..1; echo $(sed -n 1p own.py) - small'
        put t/b.t 'line=$(sed -n 2p own.py); test "$line" || exit 0; echo 1..1; echo $line - large'
        put x/right/own.py 'ok\nok'; put x/short/own.py ok; put x/shorter/own.py 'not ok'
        put x/own/own.py 'not ok\nok'; put x/own/c.t 'echo 1..2; echo ok - mine; echo ok - more'
        "$0" run --each --unit-tests t --command 'for t in *.t; do bash $t; done' x || echo $?
        for options in '--total-points 2' '--expected-test small --expected-test large' '--solution x/right' '--solution x/right --env A=1'; do
            "$0" run --each --csv --unit-tests t --command 'for t in *.t; do bash $t; done' $options x | tail -n +2 | cut -d , -f 1,3,4
        done"#;
    let rows =
        "own,wrong_answer,0.5\nright,accepted,1\nshort,wrong_answer,0.5\nshorter,wrong_answer,0\n";
    assert_eq!(graded(script).await, format!("2\n{}", rows.repeat(4)));
}

#[test]
async fn class_with_other_tests_gets_no_scores() {
    let script = r#"put t 'grep -qs = own.py || exec echo -e "1..1\nnot ok"; . own.py; echo 1..1; echo ok - $name'
        put x/a/own.py name=small; put x/b/own.py name=small; put x/c/own.py wrong
        each() { "$0" run --each --csv --unit-tests t --command 'bash t' x; }
        each | tail -n +2 | cut -d , -f 4
        put x/d/own.py name=mine; each 2>&1 | grep -o 'd has run other tests.*--solution'"#;
    assert_eq!(
        graded(script).await,
        "1\n1\n0\nd has run other tests than the hand-ins before it; list the tests with --solution\n"
    );
}

#[test]
async fn handin_is_judged_once_in_the_layout_of_the_solution() {
    let script = r#"put t 'test -e tasks/a.py || exec echo 1..0; echo 1..1; cat tasks/a.py'
        put x/a/tasks/a.py ok; put x/b/week/tasks/a.py 'not ok'; put x/c/a.py ok
        scores() { "$0" run --each --csv "$@" x | tail -n +2 | cut -d , -f 4; }
        "$0" problem put once --unit-tests t --command 'bash t' --solution x/a >&2; scores --problem once
        curl -s -H "Authorization: Bearer $QUORUN_TOKEN" "$QUORUN_URL/v1/jobs" | jq '[.jobs[] | select(.problem)] | length'
        scores --unit-tests t --command 'bash t' --solution x/a"#;
    assert_eq!(graded(script).await, "1\n0\n1\n3\n1\n0\n1\n");
}
