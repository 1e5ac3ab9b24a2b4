//! A program cannot pass hidden data to its submitter through the values of its result.

use quorun_tests::Client;
use serde_json::{Value, json};

use super::sharing::{class, put, submission};
use super::unit_tests::files;

/// Returns what a client can read of a job and its test cases: the job, its record and its events.
async fn views(client: &Client, job: &Value, query: &str) -> (Vec<Value>, Vec<Value>) {
    let id = job["id"].as_str().unwrap();
    let whole = client
        .get(&format!("/v1/jobs/{id}{query}"))
        .await
        .expect(200);
    let record = client
        .get(&format!("/v1/submissions/{id}"))
        .await
        .expect(200);
    let events = client.get(&format!("/v1/jobs/{id}/events")).await.text();

    let mut cases = whole["tests"].as_array().unwrap().clone();
    cases.push(record["failed_test"].clone());
    let data = events
        .lines()
        .filter_map(|line| line.strip_prefix("data: "));
    let data = data.map(|text| serde_json::from_str::<Value>(text).unwrap());
    cases.extend(data.filter(|event| event.get("index").is_some()));
    (vec![whole, record], cases)
}

fn assert_only_verdicts(jobs: &[Value], cases: &[Value]) {
    for job in jobs {
        // A visible run can have ended well.
        assert_eq!(job["exit_code"].as_i64().unwrap_or(0), 0, "{job:#}");
        for field in ["signal", "runtime_ms"] {
            assert_eq!(job[field], Value::Null, "{field}: {job:#}");
        }
        assert_eq!(job["cause"]["signal"], Value::Null, "{job:#}");
        assert_eq!(job["timings"]["run_ms"], Value::Null, "{job:#}");
    }
    let public = ["attempt", "index", "hidden", "name", "verdict", "score"];
    for case in cases.iter().filter(|case| case["hidden"] == true) {
        let mut fields = case.as_object().unwrap().iter();
        let is_public =
            |(field, value): (&String, &Value)| value.is_null() || public.contains(&&**field);
        assert!(fields.all(is_public), "{case:#}");
        assert!(
            [Value::Null, json!(0.0), json!(1.0)].contains(&case["score"]),
            "{case:#}"
        );
    }
}

#[test]
async fn hidden_case_shows_only_its_verdict() {
    let (_cluster, [teacher, student, _]) = class().await;
    let tests = json!([{ "stdin": "10", "expected": "20", "hidden": true }]);
    put(
        &teacher,
        "p",
        &json!({ "shared_with": ["*"], "tests": tests }),
    )
    .await;

    for (source, field) in [("exit $(cat)", "exit_code"), ("kill -$(cat) $$", "signal")] {
        let job = student.run(&submission("p", source)).await;
        let (jobs, cases) = views(&student, &job, "?include=tests").await;
        assert_eq!(cases.len(), 3, "{cases:#?}");
        assert_only_verdicts(&jobs, &cases);
        for job in &jobs {
            assert_eq!(job["verdict"], "runtime_error");
            assert_eq!(job["message"], "test 1 of 1");
            assert_eq!([&job["cpu_ms"], &job["memory_kb"]], [0, 0], "{job:#}");
        }

        let (_, cases) = views(&teacher, &job, "?include=tests").await;
        assert_eq!(cases[0][field], 10, "{cases:#?}");
    }

    // A site that submits for its user can pass the response on.
    let own =
        json!({ "problem": "p", "language": "bash", "source": "exit $(cat)", "end_user": "ada" });
    let job = teacher.run(&own).await;
    assert_only_verdicts(std::slice::from_ref(&job), job["tests"].as_array().unwrap());

    let accepted = student.run(&submission("p", "echo 20")).await;
    assert!(accepted["runtime_ms"].is_u64(), "{accepted:#}");
    assert!(accepted["memory_kb"].as_u64() > Some(0), "{accepted:#}");
}

#[test]
async fn measurements_of_hidden_cases_need_the_full_score() {
    let (_cluster, [teacher, student, _]) = class().await;
    for (grade, source, are_shown) in [
        (r#"{"points": 1, "max_points": 2}"#, "echo 1", false),
        (
            r#"{"points": 2, "max_points": 2, "accepted": false}"#,
            "echo 1",
            false,
        ),
        (
            r#"{"points": 2, "max_points": 2, "accepted": true}"#,
            "echo 2",
            true,
        ),
    ] {
        let grader = json!({ "language": "bash", "source": format!("echo '{grade}'") });
        let tests = json!([{ "expected": "1", "hidden": true }]);
        put(
            &teacher,
            "p",
            &json!({ "shared_with": ["*"], "tests": tests, "grader": grader }),
        )
        .await;

        let job = student.run(&submission("p", source)).await;
        for view in views(&student, &job, "").await.0 {
            assert_eq!(view["memory_kb"] != 0, are_shown, "{grade}: {view:#}");
            assert_eq!(view["runtime_ms"].is_u64(), are_shown, "{grade}: {view:#}");
        }
    }
}

/// Returns tests that print the report of the submission, which can read the hidden number.
fn reporting_tests() -> Value {
    json!({
        "command": ["bash", "t"], "report": "-", "files": files(&[("t", ". ./main.sh")]),
        "hidden_files": files(&[("number", "37")]),
    })
}

#[test]
async fn hidden_unit_tests_show_only_their_verdicts() {
    let (_cluster, [teacher, student, _]) = class().await;
    let mut tests = reporting_tests();
    tests["yardstick"] =
        json!({ "tests": [{ "name": "open" }, { "name": "more", "only_in": "hidden" }] });
    put(
        &teacher,
        "p",
        &json!({ "shared_with": ["*"], "unit_tests": tests }),
    )
    .await;

    let visible = "[[ -e number ]] || { echo 1..1; echo ok - open; exit; }; n=$(cat number)";
    for hidden in [
        "exit $n",
        "echo 1..2; echo ok - open; echo not ok - more; echo \"# score: 0.$n\"; exit $n",
        "echo 1..$((n + 1)); echo ok - open; seq -f 'not ok - own %g' $n",
    ] {
        let job = student
            .run(&submission("p", &format!("{visible}; {hidden}")))
            .await;
        let (jobs, cases) = views(&student, &job, "").await;
        assert_only_verdicts(&jobs, &cases);
        assert_eq!(job["tests_total"], 2, "{job:#}");
        let texts = json!([job["message"], job["notices"]]).to_string();
        assert!(!texts.contains("37"), "{job:#}");
    }
}

#[test]
async fn invented_hidden_tests_lose_their_order() {
    let (_cluster, [teacher, ..]) = class().await;
    let source = "[[ -e number ]] || { echo 1..1; echo ok - open; exit; }
        echo 1..5; echo ok - open; echo not ok - a; echo ok - b; echo not ok - c; echo ok - d";
    let job = json!({ "language": "bash", "source": source, "unit_tests": reporting_tests(), "end_user": "ada" });
    let job = teacher.run(&job).await;
    let verdicts = Vec::from_iter(
        job["tests"]
            .as_array()
            .unwrap()
            .iter()
            .map(|test| &test["verdict"]),
    );
    assert_eq!(
        verdicts,
        [
            "accepted",
            "accepted",
            "accepted",
            "wrong_answer",
            "wrong_answer"
        ]
    );
    assert_eq!(job["score"], 0.6);
}
