//! Problems that would accept a wrong program, and what a learner sees of the cases.

use serde_json::{Value, json};

use super::{PATH, content, one_node, patch, put};

#[test]
async fn cases_that_check_nothing_are_refused() {
    let cluster = one_node().await;
    let client = cluster.any();
    let open = json!({ "expected": "2" });
    for (checker, second) in [
        ("lines", json!({ "stdin": "5", "hidden": true })),
        ("tokens", json!({ "stdin": "5" })),
        ("contains", json!({ "expected": "\n", "hidden": true })),
        ("regex", json!({ "expected": "a || b", "hidden": true })),
    ] {
        let mut request = json!({ "checker": checker, "tests": [open, second] });
        let refused = put(client, &request).await.expect(422);
        assert_eq!(refused["field"], "tests[1].expected", "{refused}");

        // In a job, a visible case without an answer serves to show the output.
        request["language"] = "bash".into();
        request["source"] = "echo 2".into();
        let status = client.post_json("/v1/jobs", &request).await.status;
        assert_eq!(status == 422, second["hidden"] == true, "{request}");
        request["accept_any_output"] = true.into();
        assert_eq!(client.run(&request).await["verdict"], "accepted");
    }
    assert_eq!(client.get(PATH).await.status, 404);
}

#[test]
async fn permitted_case_without_an_answer_is_named_to_the_submitter() {
    let cluster = one_node().await;
    let client = cluster.any();
    let mut tests = json!([{ "expected": "2" }, { "stdin": "5", "hidden": true }]);
    let job = json!({ "problem": "sum", "language": "bash", "source": "echo 2" });

    let problem = json!({ "tests": tests, "accept_any_output": true });
    put(client, &problem).await.expect(201);
    let done = client.run(&job).await;
    let record = format!("/v1/submissions/{}", done["id"].as_str().unwrap());
    for result in [client.get(&record).await.expect(200), done] {
        assert_eq!(result["notices"][0]["kind"], "cases_unchecked", "{result}");
        assert_eq!(result["notices"][0]["count"], 1);
    }

    // The permission holds for these cases, and for no others.
    let limits = json!({ "limits": { "cpu_ms": 900 } });
    patch(client, &limits).await.expect(200);
    patch(client, &json!({ "tests": tests })).await.expect(422);
    tests[1]["expected"] = "10".into();
    patch(client, &json!({ "tests": tests })).await.expect(200);
    assert_eq!(client.run(&job).await["notices"][0], Value::Null);
}

#[test]
async fn unit_tests_that_a_submission_can_choose_need_a_yardstick() {
    let cluster = one_node().await;
    let client = cluster.any();
    let file = |name: &str| json!([{ "name": name, "content": "echo 1..1; [[ -e own.sh ]] || printf 'not '; echo ok - a" }]);
    let report = json!({ "command": ["bash", "t"], "report": "-", "files": file("t") });
    let mut hidden = report.clone();
    hidden["hidden_files"] = file("more");
    hidden["total_points"] = 1.into();

    for (tests, danger) in [(report, "add tests"), (hidden, "hidden files")] {
        let mut problem = json!({ "unit_tests": tests, "languages": ["bash"] });
        let refused = put(client, &problem).await.expect(422);
        assert_eq!(refused["field"], "unit_tests.yardstick", "{refused}");
        assert!(refused["detail"].to_string().contains(danger), "{refused}");

        problem["solution"] =
            json!({ "language": "bash", "files": [{ "name": "own.sh", "content": "true" }] });
        let stored = put(client, &problem).await.json();
        assert_eq!(stored["yardstick"]["tests"][0]["name"], "a", "{stored}");
    }
}

#[test]
async fn problem_whose_generated_starter_passes_is_refused() {
    let cluster = one_node().await;
    let parameters = ["values", "other"].map(|name| json!({ "name": name, "type": "int[]" }));
    let mut problem = json!({
        "signature": { "name": "order", "parameters": parameters, "returns": "void" }, "result_argument": 1,
        "tests": [{ "arguments": [[2, 1], [3]] }], "fill_expected": true,
        "solution": { "language": "python", "source": "class Solution:\n  def order(self, values, other): values.sort()" },
    });
    let refused = put(cluster.any(), &problem).await.expect(422);
    let detail = refused["detail"].as_str().unwrap();
    assert!(detail.contains("generated starter passes"), "{refused}");
    assert_eq!(cluster.any().get(PATH).await.status, 404);

    problem["result_argument"] = 0.into();
    put(cluster.any(), &problem).await.expect(201);
}

#[test]
async fn own_starter_passes_only_with_permission() {
    let cluster = one_node().await;
    for (starter, may_pass, refused) in [
        ("echo 2", false, Some("starter")),
        ("echo 2", true, None),
        ("echo todo", false, None),
    ] {
        let problem = json!({
            "tests": [{ "expected": "2" }], "solution": { "language": "bash", "source": "echo 2" },
            "starter": [{ "name": "main.sh", "content": starter }], "starter_may_pass": may_pass,
        });
        let answer = put(cluster.any(), &problem).await.json();
        assert_eq!(answer["field"].as_str(), refused, "{answer}");
        assert_eq!(answer["version"].is_u64(), refused.is_none(), "{answer}");
    }
}

#[test]
async fn copy_of_the_solution_in_the_starter_is_refused() {
    let cluster = one_node().await;
    let starter = json!([{ "name": "main.sh", "content": "true" }, { "name": "model.sh", "content": "echo 2" }]);
    let problem = json!({
        "tests": [{ "expected": "2" }], "solution": { "language": "bash", "source": "echo 2" }, "starter": starter,
    });
    let refused = put(cluster.any(), &problem).await.expect(422);
    assert_eq!(refused["value"], "model.sh", "{refused}");
}

#[test]
async fn edit_unhides_a_case_only_by_name() {
    let cluster = one_node().await;
    let client = cluster.any();
    let case = |n: u8| json!({ "stdin": n.to_string(), "expected": "0" });
    let marked =
        |n: u8, hidden: bool| json!({ "stdin": n.to_string(), "expected": "0", "hidden": hidden });
    let problem = json!({ "tests": [case(1), marked(2, true), marked(3, true)] });
    put(client, &problem).await.expect(201);

    let edit = json!({ "tests": [case(2), case(1), marked(3, false), case(4)] });
    patch(client, &edit).await.expect(200);
    let stored = content(client).await;
    let hidden = [0, 1, 2, 3].map(|n| stored["tests"][n]["hidden"] == true);
    assert_eq!(hidden, [true, false, false, false]);
}

#[test]
async fn visible_cases_show_input_and_expected_output() {
    let cluster = one_node().await;
    let tests = json!([{ "stdin": "1", "expected": "2" }, { "stdin": "secret", "expected": "x", "hidden": true }]);
    let problem = json!({ "tests": tests });
    put(cluster.any(), &problem).await.expect(201);

    for (source, samples_only) in [("echo 2", true), ("echo 3", true), ("echo 3", false)] {
        let job = json!({ "problem": "sum", "language": "bash", "source": source, "samples_only": samples_only });
        let done = cluster.any().run(&job).await;
        assert_eq!(done["tests"][0]["stdin"], "1", "{done}");
        assert_eq!(done["tests"][0]["expected"], "2", "{done}");
        assert!(!done.to_string().contains("secret"), "{done}");
    }
}
