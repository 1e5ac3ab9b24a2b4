//! `POST /v1/scores`. The formats of rows are tested through `quorun eval`.

use quorun_tests::{Answer, Client, Cluster, Executor, Plan, Tokens, eventually};
use reqwest::Method;
use serde_json::{Value, json};

const TRIPLE: &str = "def f(n): return 3 * n";

async fn post(client: &Client, key: &str, wait_s: u32, body: &Value) -> Answer {
    let request = client.request(Method::POST, &format!("/v1/scores?wait={wait_s}"));
    let request = request.header("Idempotency-Key", key).json(body);
    client.send(request).await
}

async fn scored(client: &Client, body: Value) -> Value {
    client.post_json("/v1/scores", &body).await.expect(200)
}

fn scores(response: &Value) -> Value {
    let all = response["scores"].as_array().unwrap();
    all.iter().map(|own| own["score"].clone()).collect()
}

async fn count_jobs(client: &Client) -> usize {
    let list = client.get("/v1/jobs").await.expect(200);
    list["jobs"].as_array().unwrap().len()
}

#[test]
async fn request_and_validation_go_on_at_another_node() {
    let cluster = Cluster::start(Plan::new(Executor::Process)).await;
    let directory = tempfile::tempdir().unwrap();
    let gate = directory.path().join("gate");
    let waiting =
        format!("import os, time\nwhile not os.path.exists({gate:?}): time.sleep(0.02)\n{TRIPLE}");
    let mut body = json!({
        "row": { "code": TRIPLE, "test_list": ["assert f(0) == 0", "assert f(1) == 3"] },
        "answers": [waiting, "def f(n): return n"], "job": { "limits": { "wall_ms": 60_000 } },
    });

    let early = post(cluster.client(1), "first", 1, &body).await.expect(202);
    assert_eq!(early["finished"], false);
    eventually("both answers are submitted", async || {
        let count = count_jobs(cluster.client(2)).await;
        (count == 2).then_some(()).ok_or(format!("{count} jobs"))
    })
    .await;
    std::fs::write(&gate, "").unwrap();
    let response = post(cluster.client(2), "first", 120, &body)
        .await
        .expect(200);
    assert_eq!(scores(&response), json!([1.0, 0.5]));
    assert_eq!(count_jobs(cluster.client(2)).await, 3);

    // Another request runs its answer, but not the row's solution.
    body["answers"] = json!(["def f(n): return 1"]);
    let response = post(cluster.client(3), "second", 120, &body)
        .await
        .expect(200);
    assert_eq!(scores(&response), json!([0.0]));
    assert_eq!(count_jobs(cluster.client(3)).await, 4);
}

#[test]
async fn no_answer_chooses_whether_it_is_scored() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let in_python = [
        "def f(n): return [7]",
        "def f(n): return []",
        "    return [1]",
        "\0",
        "",
    ];
    let in_bash = ["f() { echo 7; }", "f() { :; }", ""];
    // Only in Python is a loop without a round the program's fault.
    for (language, test, answers, expected) in [
        (
            "python",
            "for item in f(1): assert item == 3",
            &in_python[..],
            json!(0.0),
        ),
        (
            "python",
            "for item in f(1) or []: assert item == 3",
            &in_python,
            json!(0.0),
        ),
        (
            "bash",
            "for n in $(f); do [[ $n == 3 ]] || exit 1; done",
            &in_bash,
            Value::Null,
        ),
    ] {
        for answer in answers {
            let row = json!({ "language": language, "test": test });
            let body = json!({ "row": row, "answers": [answer] });
            let response = scored(cluster.any(), body).await;
            assert_eq!(scores(&response), json!([expected]), "{answer}: {response}");
        }
    }
}

#[test]
async fn answers_share_the_room_of_their_owner() {
    let tokens = Tokens::new();
    let small = tokens.draw("small", "submit", &["--max-jobs", "2"]);
    let other = tokens.draw("other", "submit", &[]);
    let cluster = Cluster::start(tokens.plan().nodes(1)).await;
    let small = cluster.any().bearing(&small);
    let other = cluster.any().bearing(&other);

    let row = json!({ "fn_name": "f", "inputs": [["x".repeat(600_000)]], "outputs": [3] });
    let stored = small.post("/v1/files", row.to_string()).await.json();
    let answers = Vec::from_iter((0..6).map(|n| format!("def f(text): return {n}")));
    let body = json!({ "row_sha256": stored["sha256"], "answers": answers });
    let response = scored(&small, body.clone()).await;
    assert_eq!(scores(&response), json!([0.0, 0.0, 0.0, 1.0, 0.0, 0.0]));

    let refused = other.post_json("/v1/scores", &body).await;
    assert_eq!(refused.problem(404, "unknown-file")["field"], "row_sha256");

    // Without a job of its own to wait for, the request is refused.
    for _ in 0..2 {
        let job =
            json!({ "language": "bash", "source": "sleep 600", "limits": { "wall_ms": 60_000 } });
        small.submit(&job).await;
    }
    small
        .post_json("/v1/scores", &body)
        .await
        .problem(429, "owner-busy");
}

#[test]
async fn faults_of_the_request_and_of_the_row_are_told_apart() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let client = cluster.any();
    for (fields, field) in [
        (json!({ "row": 1 }), "row"),
        (json!({ "row_sha256": "0".repeat(64) }), "row"),
        (json!({ "answers": [] }), "answers"),
        (json!({ "kind": "reference" }), "answers"),
        (json!({ "kind": "other" }), "kind"),
        (json!({ "job": { "source": "" } }), "job.source"),
        (
            json!({ "job": { "limits": { "cpu_ms": 0 } } }),
            "job.limits.cpu_ms",
        ),
    ] {
        let mut body = json!({ "row": "assert f(1) == 3", "answers": [TRIPLE] });
        for (name, value) in fields.as_object().unwrap() {
            body[name] = value.clone();
        }
        let response = client.post_json("/v1/scores", &body).await;
        assert_eq!(response.problem(422, "invalid-request")["field"], field);
    }

    let many = format!("{{\"inputs\": [{}0]}}", "{},".repeat(800_000));
    for (row, fault, words) in [
        (
            json!({ "tests": "assert f(1)", "limits": { "cpu_ms": 0 } }),
            "refused",
            "cpu_ms",
        ),
        (json!({ "inputs": [""] }), "unreadable", "differ in length"),
        (json!(many), "unreadable", "the limit is 16000000"),
    ] {
        let response = scored(client, json!({ "row": row, "answers": [TRIPLE] })).await;
        let message = response["bad_row"]["message"].as_str().unwrap();
        assert!(message.contains(words), "{message}");
        assert_eq!(response["bad_row"]["fault"], fault);
        assert_eq!(response["scores"][0]["reason"], "bad_row");
    }
}
