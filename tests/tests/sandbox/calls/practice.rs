//! What a practice site needs of function tests, whatever the language: validation, results for
//! learners, checkers, custom tests and model solutions.

use quorun_tests::{Answer, Client, Cluster, SharedCluster, Tokens};
use reqwest::Method;
use serde_json::{Value, json};

use super::{column, limits};

/// Returns the signature of `f(x)`.
pub(super) fn signature(parameter: &str, returns: &str) -> Value {
    json!({ "name": "f", "parameters": [{ "name": "x", "type": parameter }], "returns": returns })
}

/// Returns a program whose `f(x)` has this body.
pub(super) fn program(body: &str) -> Value {
    let body = body.replace('\n', "\n  ");
    json!({ "language": "python", "source": format!("class Solution:\n def f(self, x):\n  {body}\n") })
}

pub(super) fn with(mut object: Value, fields: &Value) -> Value {
    object
        .as_object_mut()
        .unwrap()
        .extend(fields.as_object().unwrap().clone());
    object
}

fn job(body: &str, fields: &Value) -> Value {
    with(with(program(body), &json!({ "limits": limits() })), fields)
}

/// Returns the two ways to name `f`.
pub(super) fn callees(parameter: &str, returns: &str) -> [Value; 2] {
    [
        json!({ "function": "f" }),
        json!({ "signature": signature(parameter, returns) }),
    ]
}

pub(super) async fn put(client: &Client, name: &str, problem: &Value) -> Answer {
    let problem = with(json!({ "limits": limits() }), problem);
    let request = client.request(Method::PUT, &format!("/v1/problems/{name}"));
    client.send(request.json(&problem)).await
}

/// Returns a job with all its optional parts.
pub(super) async fn whole(client: &Client, job: &Value) -> Value {
    let id = job["id"].as_str().unwrap();
    let path = format!("/v1/jobs/{id}?include=source,tests,submission");
    client.get(&path).await.expect(200)
}

#[track_caller]
pub(super) fn assert_has(value: &Value, words: &str) {
    assert!(value.to_string().contains(words), "{words} in {value}");
}

#[track_caller]
pub(super) fn assert_no_secret(value: &Value) {
    assert!(!value.to_string().contains("SECRET"), "{value}");
}

#[test]
async fn only_visible_cases_are_explained() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let body = "print(x)\nif '!' in x: raise ValueError(x)\nreturn [x] if '?' in x else x";
    let cases = json!({ "share_process": true, "tests": [
        { "arguments": ["a!"], "returns": "a" },
        { "arguments": ["b"], "returns": "c" },
        { "arguments": ["d"] },
        { "arguments": ["e!"], "returns": "e" },
        { "arguments": ["SECRET!"], "returns": "SECRET", "hidden": true },
        { "arguments": ["SECRET?"], "returns": "SECRET", "hidden": true },
    ] });
    for (callee, name) in callees("string", "string")
        .into_iter()
        .zip(["argument 1", "x"])
    {
        let mut request = job(body, &with(callee, &cases));
        let done = client.run(&request).await;
        assert_eq!(done["message"], "test 1 of 6: ValueError: a!", "{done}");
        assert_eq!(
            done["tests"][0]["arguments"],
            json!([{ "name": name, "value": "\"a!\"" }])
        );
        assert_eq!(
            column(&done, "returned"),
            json!([null, "\"b\"", "\"d\"", null, null, null])
        );
        assert_eq!(
            column(&done, "expected"),
            json!(["\"a\"", "\"c\"", null, "\"e\"", null, null])
        );
        assert_has(&done["tests"][2]["message"], "not compared");
        assert_has(&done["tests"][3]["message"], "ValueError: e!");
        assert_eq!(done["tests"][5]["verdict"], "wrong_answer");
        assert_no_secret(&done);
        assert_eq!(
            whole(client, &done).await["tests"][4]["message"],
            "ValueError: SECRET!"
        );

        request["source"] = "def g(): pass".into();
        request["stop_on_failure"] = true.into();
        assert_has(
            &client.run(&request).await["message"],
            "the function f cannot be called: ",
        );
    }
}

#[test]
async fn changed_argument_is_compared_at_any_depth() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let cases = json!({ "result_argument": 0, "any_order_depths": [1], "tests": [
        { "arguments": [[[1, 2], [3]]], "returns": [[3], [2, 1]] },
        { "arguments": [[[1, 2], [3]]], "returns": [[1, 2], [3]] },
    ] });
    for callee in callees("int[][]", "void") {
        let done = client.run(&job("x.reverse()", &with(callee, &cases))).await;
        let again = client.run(&whole(client, &done).await["submission"]).await;
        for done in [done, again] {
            assert_eq!(
                column(&done, "verdict"),
                json!(["accepted", "wrong_answer"]),
                "{done}"
            );
        }
    }
}

#[test]
async fn checker_judges_returned_values() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let source = "import json, sys\n[x], found, least = (json.load(open(name)) for name in sys.argv[1:])\n\
                  sys.exit(0 if x % found == 0 and found >= least else 1)";
    let cases = json!({
        "checker": { "type": "program", "language": "python", "source": source, "limits": limits() },
        "share_process": true,
        "tests": [{ "arguments": [6], "returns": 2 }, { "arguments": [8], "returns": 2 }, { "arguments": [9], "returns": 9 }],
    });
    for (callee, name) in callees("int", "int")
        .into_iter()
        .zip(["factor", "typed-factor"])
    {
        let problem = with(callee, &cases);
        let done = client.run(&job("return 3", &problem)).await;
        assert_eq!(
            column(&done, "verdict"),
            json!(["accepted", "wrong_answer", "wrong_answer"]),
            "{done}"
        );
        assert_eq!(column(&done, "returned"), json!(["3", "3", "3"]));

        // This checker would crash without an expected value.
        put(client, name, &problem).await.expect(201);
        let custom = json!({ "problem": name, "custom_tests": [{ "arguments": [8] }, { "arguments": [8], "returns": 3 }] });
        let done = client.run(&job("return 3", &custom)).await;
        assert_eq!(
            column(&done, "verdict"),
            json!(["accepted", "wrong_answer"]),
            "{done}"
        );
    }
}

#[test]
async fn solution_fills_in_long_lists() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    // Its JSON is larger than a case can be in the log.
    let mut long = json!(Vec::from_iter(1_000_000_000..1_000_100_000));
    let reverse = "new = None\nwhile x: new, x = ListNode(x.val, new), x.next\nreturn new";
    let mut problem = json!({
        "signature": signature("ListNode", "ListNode"), "solution": program(reverse), "fill_expected": true,
        "tests": [{ "arguments": [[1]], "returns": [1] }, { "arguments": [long] }, { "arguments": [[1, 2]] }],
    });
    put(client, "reverse", &problem).await.expect(201);
    let stored = client
        .get("/v1/problems/reverse?include=content")
        .await
        .expect(200);
    assert!(stored["content"]["solution"].is_null());
    assert!(stored["content"]["tests"][1]["stdin_sha256"].is_string());
    assert_eq!(stored["content"]["tests"][2]["expected"], "[2,1]");

    let case =
        json!({ "stdin_sha256": stored["content"]["tests"][1]["stdin_sha256"], "returns": [] });
    let huge = json!({ "signature": problem["signature"], "tests": vec![case; 250], "limits": { "cpu_ms": 100, "wall_ms": 200 } });
    assert_has(&put(client, "huge", &huge).await.expect(413), "268435456");

    let done = client
        .run(&job("return x", &json!({ "problem": "reverse" })))
        .await;
    assert_eq!(
        column(&done, "verdict"),
        json!(["accepted", "wrong_answer", "wrong_answer"]),
        "{done}"
    );
    assert_has(&done["tests"][1]["expected"], "[1000099999,1000099998,");
    assert!(done.to_string().len() < 10_000);

    long[99_999] = "last".into();
    problem["tests"][1]["arguments"][0] = long;
    let own = job(
        reverse,
        &json!({ "signature": problem["signature"], "tests": problem["tests"] }),
    );
    for refused in [
        put(client, "reverse", &problem).await,
        client.post_json("/v1/jobs", &own).await,
    ] {
        assert_eq!(
            refused.problem(422, "invalid-request")["field"],
            "tests[1].arguments[0][99999]"
        );
    }

    problem["tests"][1]["arguments"][0] = json!([]);
    problem["solution"] = program("return ListNode(x.val)");
    let refused = put(client, "reverse", &problem)
        .await
        .problem(422, "invalid-request");
    assert_has(&refused["detail"], "no answer for tests[1]: runtime_error");
}

#[test]
async fn solution_answers_for_whole_programs() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let problem = json!({
        "tests": [{ "stdin": "4" }], "keep_solution": true, "fill_expected": true,
        "solution": { "language": "bash", "source": "read n; echo $((n + n))" },
    });
    put(client, "doubling", &problem).await.expect(201);
    let mut request = json!({ "problem": "doubling", "language": "python", "source": "print(int(input()) ** 2)" });
    assert_eq!(client.run(&request).await["verdict"], "wrong_answer");

    request["custom_tests"] =
        json!([{ "stdin": "1", "expected": "1" }, { "stdin": "2" }, { "stdin": "3" }]);
    let done = client.run(&request).await;
    assert_eq!(
        column(&done, "verdict"),
        json!(["accepted", "accepted", "wrong_answer"]),
        "{done}"
    );
    assert_eq!(
        column(&whole(client, &done).await, "expected"),
        json!(["1", "4\n", "6\n"])
    );
}

#[test]
async fn kept_solution_stays_secret() {
    let tokens = Tokens::new();
    let admin = tokens.draw("admin", "admin", &[]);
    let own = ["author", "learner"].map(|name| tokens.draw(name, "submit", &[]));
    let cluster = Cluster::start(tokens.plan().nodes(1).bearing(&admin)).await;
    let [author, learner] = own.map(|token| cluster.any().bearing(&token));

    let checker = "import sys\nfound, wanted = (open(name).read() for name in sys.argv[2:])\n\
                   assert found != '0', 'SECRET'\nsys.exit(found != wanted)";
    let problem = json!({
        "signature": signature("int", "int"), "shared_with": ["*"], "languages": ["python"],
        "solution": program("print('SECRET')\nassert x >= 0, 'SECRET'\nreturn 2 * x"), "keep_solution": true,
        "checker": { "type": "program", "language": "python", "source": checker, "limits": limits() },
        "tests": [{ "arguments": [1], "returns": 2, "hidden": true }],
    });
    put(&author, "p", &problem).await.expect(201);
    let path = "/v1/problems/p?owner=author&include=content";
    assert_has(
        &author.get(path).await.expect(200)["content"]["solution"],
        "SECRET",
    );
    let seen = learner.get(path).await.expect(200);
    assert_no_secret(&seen);
    assert_eq!(seen["signature"], problem["signature"]);
    let asked = json!({ "signature": problem["signature"] });
    let all = learner.post_json("/v1/starters", &asked).await.expect(200);
    assert_eq!(
        seen["starters"],
        json!({ "python": all["starters"]["python"] })
    );
    assert_has(&all["unavailable"]["bash"], "not in bash");

    let body = "import pathlib\nfiles = [p for p in pathlib.Path().rglob('*') if p.is_file()]\n\
                assert files and not any(b'secret'.upper() in p.read_bytes() for p in files)\nreturn x * x";
    let custom = json!({ "problem": "author/p", "custom_tests": [{ "arguments": [2] }, { "arguments": [-1] }, { "stdin": "[3]" }] });
    let done = whole(&learner, &learner.run(&with(program(body), &custom)).await).await;
    assert_eq!(
        column(&done, "verdict"),
        json!(["accepted", "internal_error", "wrong_answer"]),
        "{done}"
    );
    assert_eq!(column(&done, "returned"), json!(["4", "1", "9"]));
    assert_eq!(column(&done, "expected"), json!(["4", null, "6"]));
    assert_has(
        &done["message"],
        "test 2 of 3: the problem's own solution fails on this input",
    );
    assert_eq!(done["cause"]["party"], "checker");
    assert_no_secret(&done);

    let mut again = done["submission"].clone();
    again["custom_tests"][1] = json!({ "arguments": [0] });
    let crashed = learner.run(&again).await;
    assert_eq!(
        column(&crashed, "verdict"),
        json!(["accepted", "internal_error"]),
        "{crashed}"
    );
    assert_no_secret(&crashed);
    assert_eq!(
        author.get("/v1/results").await.expect(200)["owners"],
        json!([])
    );

    // Without a kept solution, a checker of outputs gets only its owner's cases.
    let case = json!({ "stdin": "1", "expected": "1" });
    let contest = json!({ "shared_with": ["*"], "checker": problem["checker"], "tests": [case] });
    put(&author, "contest", &contest).await.expect(201);
    for (case, status) in [(case, 422), (json!({ "stdin": "1" }), 202)] {
        let custom = json!({ "problem": "author/contest", "custom_tests": [case] });
        learner
            .post_json("/v1/jobs", &with(program("pass"), &custom))
            .await
            .expect(status);
    }
}

#[test]
async fn hidden_case_needs_an_expected_value() {
    let cluster = SharedCluster::with_containers().await;
    let fields = json!({ "function": "f", "tests": [{ "arguments": [1] }, { "arguments": [1], "hidden": true }] });
    let answer = cluster
        .any()
        .post_json("/v1/jobs", &job("pass", &fields))
        .await;
    assert_eq!(answer.expect(422)["field"], "tests[1].returns");
}

#[test]
async fn mistakes_name_their_path() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let valid = json!({ "signature": signature("int[]", "int"), "tests": [{ "arguments": [[1]], "returns": 1 }] });
    let checker =
        json!({ "type": "program", "protocol": "kattis", "language": "python", "source": "1" });
    let assert_refused = |answer: Answer, field: &str| {
        let error = answer.problem(422, "invalid-request");
        assert_eq!(error["field"], field, "{error}");
    };

    for (field, change) in [
        ("signature", json!({ "function": "f" })),
        (
            "signature.parameters[0].type",
            json!({ "signature": signature("number", "int") }),
        ),
        ("result_argument", json!({ "result_argument": 1 })),
        (
            "tests[0].arguments[1]",
            json!({ "signature": null, "function": "f", "result_argument": 1 }),
        ),
        (
            "tests[0].arguments[0][1]",
            json!({ "tests": [{ "arguments": [[1, "2"]], "returns": 1 }] }),
        ),
        (
            "tests[0].returns",
            json!({ "tests": [{ "arguments": [[]], "returns": [] }] }),
        ),
        (
            "any_order_depths",
            json!({ "any_order_depths": [0], "checker": checker }),
        ),
        ("passes", json!({ "passes": 2, "checker": checker })),
    ] {
        let wrong = with(valid.clone(), &change);
        assert_refused(
            client.post_json("/v1/jobs", &job("pass", &wrong)).await,
            field,
        );
        assert_refused(put(client, "mistakes", &wrong).await, field);
    }

    for (field, change) in [
        (
            "tests[0].returns",
            json!({ "tests": [{ "arguments": [[]] }] }),
        ),
        ("keep_solution", json!({ "keep_solution": true })),
        ("fill_expected", json!({ "fill_expected": true })),
        ("languages", json!({ "languages": ["bash"] })),
        (
            "languages",
            json!({ "languages": ["java"], "signature": null, "function": "f", "result_argument": 0 }),
        ),
    ] {
        assert_refused(
            put(client, "mistakes", &with(valid.clone(), &change)).await,
            field,
        );
    }

    put(client, "mistakes", &valid).await.expect(201);
    let custom = job(
        "pass",
        &json!({ "problem": "mistakes", "custom_tests": [{ "arguments": [[]] }] }),
    );
    for (field, change) in [
        ("custom_tests", json!({ "problem": null })),
        ("custom_tests", json!({ "samples_only": true })),
        ("custom_tests", json!({ "custom_tests": [] })),
        (
            "custom_tests[0].arguments[0]",
            json!({ "custom_tests": [{ "arguments": [1] }] }),
        ),
        ("signature", json!({ "signature": valid["signature"] })),
        ("language", json!({ "language": "bash" })),
    ] {
        assert_refused(
            client
                .post_json("/v1/jobs", &with(custom.clone(), &change))
                .await,
            field,
        );
    }
}
