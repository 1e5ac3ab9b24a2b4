//! Problems that would accept a wrong program, and what a learner sees of the cases.

use serde_json::{Value, json};

use super::{PATH, one_node, put};

#[test]
async fn case_without_an_answer_is_named_to_author_and_submitter() {
    let cluster = one_node().await;
    let client = cluster.any();
    let mut problem = json!({ "tests": [{ "expected": "2" }, { "stdin": "5", "hidden": true }] });
    let job = json!({ "problem": "sum", "language": "bash", "source": "echo 2" });

    let stored = put(client, &problem).await.expect(201);
    let warning = stored["warnings"][0].as_str().unwrap();
    assert!(warning.contains("1 of 2 cases, first tests[1]"), "{stored}");
    let done = client.run(&job).await;
    let record = format!("/v1/submissions/{}", done["id"].as_str().unwrap());
    for result in [client.get(&record).await.expect(200), done] {
        assert_eq!(result["notices"][0]["kind"], "cases_unchecked", "{result}");
        assert_eq!(result["notices"][0]["count"], 1);
    }

    problem["tests"][1]["expected"] = "10".into();
    let stored = put(client, &problem).await.expect(200);
    assert_eq!(stored.get("warnings"), None);
    assert_eq!(client.run(&job).await["notices"][0], Value::Null);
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
async fn own_starter_that_passes_gives_a_warning() {
    let cluster = one_node().await;
    for (starter, warns) in [("echo 2", true), ("echo todo", false)] {
        let problem = json!({
            "tests": [{ "expected": "2" }], "solution": { "language": "bash", "source": "echo 2" },
            "starter": [{ "name": "main.sh", "content": starter }],
        });
        let stored = put(cluster.any(), &problem).await.json();
        let warning = stored["warnings"][0].as_str().unwrap_or_default();
        assert!(stored["version"].is_u64(), "{stored}");
        assert_eq!(warning.contains("passes unchanged"), warns, "{stored}");
    }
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
