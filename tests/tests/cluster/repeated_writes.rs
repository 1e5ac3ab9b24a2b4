//! Writes that are repeated with their `Idempotency-Key`, because the first response was lost.

use futures::future::join_all;
use quorun_tests::{Answer, Client, SharedCluster};
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};

use crate::sandbox::sessions::create;

async fn with_key(client: &Client, request: RequestBuilder, key: &str) -> Answer {
    client.send(request.header("idempotency-key", key)).await
}

#[test]
async fn rejudging_is_created_once() {
    let cluster = SharedCluster::join().await;
    let post = async |client: &Client, key: &str, problem: &str| {
        let request = client.request(Method::POST, "/v1/rejudgings");
        with_key(client, request.json(&json!({ "problems": [problem] })), key).await
    };
    let mut ids = Vec::new();
    for key in ["a", "b", "c"] {
        let tries = join_all([1, 2, 3].map(|node| post(cluster.client(node), key, "sum"))).await;
        let id = tries[0].expect(201)["id"].take();
        assert!(tries.iter().all(|answer| answer.expect(201)["id"] == id));
        ids.insert(0, id);
    }
    let other = post(cluster.any(), "a", "product").await;
    other.problem(409, "idempotency-conflict");

    let listed = cluster.any().get("/v1/rejudgings").await.expect(200);
    let listed = listed["rejudgings"].as_array().unwrap();
    let listed = Vec::from_iter(listed.iter().map(|one| one["id"].clone()));
    assert_eq!(listed, ids, "newest first");

    let stranger = SharedCluster::join().await;
    let own = post(stranger.any(), "a", "sum").await.expect(201);
    assert!(!ids.contains(&own["id"]));
}

#[test]
async fn environment_is_built_once() {
    const PATH: &str = "/v1/environments/once";
    let cluster = SharedCluster::join().await;
    let recipe = |step: &str| json!({ "steps": [{ "run": step }] });
    let create = async |client: &Client, key: &str, step: &str| {
        let request = client.request(Method::PUT, PATH).json(&recipe(step));
        with_key(client, request.header("if-none-match", "*"), key).await
    };
    let tries = join_all([1, 2, 3].map(|node| create(cluster.client(node), "a", "true"))).await;
    let client = cluster.any();
    let first = create(client, "a", "true").await.expect(200)["id"].take();
    assert!(tries.iter().all(|answer| answer.expect(200)["id"] == first));

    let other = create(client, "a", ":").await;
    other.problem(409, "idempotency-conflict");
    let taken = create(client, "b", "true").await;
    assert_eq!(
        taken.problem(412, "environment-exists")["environment"],
        "once"
    );

    let replace = client.request(Method::PUT, PATH).json(&recipe(":"));
    let second = with_key(client, replace, "b").await.expect(200);
    let environment = client.get(PATH).await.expect(200);
    assert_eq!(environment["builds"].as_array().unwrap().len(), 2);
    assert_eq!(environment["tags"]["default"], second["id"]);
}

#[test]
async fn conditional_change_of_a_problem_succeeds_again() {
    const PATH: &str = "/v1/problems/sum";
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let send = async |method: &Method, (name, tag): (&str, &str), body: &Value| {
        let request = client.request(method.clone(), PATH).json(body);
        with_key(client, request.header(name, tag), "key").await
    };
    let problem = |expected: &str| {
        let solution = json!({ "language": "bash", "source": format!("echo {expected}") });
        json!({ "tests": [{ "expected": expected }], "solution": solution })
    };

    let only_new = ("if-none-match", "*");
    let mut stored = send(&Method::PUT, only_new, &problem("1"))
        .await
        .expect(201);
    let again = send(&Method::PUT, only_new, &problem("1")).await;
    assert_eq!(again.expect(200)["etag"], stored["etag"]);
    let other = send(&Method::PUT, only_new, &problem("2")).await;
    other.problem(412, "problem-changed");

    for (method, change, other) in [
        (Method::PUT, problem("2"), problem("3")),
        (
            Method::PATCH,
            json!({ "title": "A" }),
            json!({ "title": "B" }),
        ),
        (
            Method::PATCH,
            json!({ "tests": [{ "expected": "4" }] }),
            problem("5"),
        ),
    ] {
        let tag = stored["etag"].as_str().unwrap().to_owned();
        let unchanged = ("if-match", tag.as_str());
        stored = send(&method, unchanged, &change).await.expect(200);
        let again = send(&method, unchanged, &change).await;
        assert_eq!(again.expect(200)["etag"], stored["etag"], "{change}");
        let late = send(&method, unchanged, &other).await;
        late.problem(412, "problem-changed");
    }

    // A removed problem does not come back.
    assert_eq!(client.delete(PATH).await.status, 204);
    let removed = ("if-match", stored["etag"].as_str().unwrap());
    let late = send(&Method::PUT, removed, &problem("4")).await;
    late.problem(412, "problem-changed");
}

#[test]
async fn cancellation_succeeds_again() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let cancel = async |id: &str| {
        let request = client.request(Method::DELETE, &format!("/v1/jobs/{id}"));
        with_key(client, request, "key").await
    };
    let mut job = json!({ "language": "bash", "source": "true" });
    let done = client.run(&job).await;
    let late = cancel(done["id"].as_str().unwrap()).await;
    late.problem(409, "already-finished");

    job["requires"] = json!(["absent"]);
    let id = client.submit(&job).await;
    assert_eq!(cancel(&id).await.expect(200), cancel(&id).await.expect(200));
}

#[test]
async fn file_of_a_session_is_changed_once() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    let path = format!("{session}/files/notes");
    for _ in 0..2 {
        let write = client.request(Method::PUT, &path).body("text");
        assert_eq!(with_key(client, write, "a").await.status, 204);
    }
    for _ in 0..2 {
        let remove = client.request(Method::DELETE, &path);
        assert_eq!(with_key(client, remove, "b").await.status, 204);
    }
    assert_eq!(client.get(&session).await.expect(200)["run"], 2);
}
