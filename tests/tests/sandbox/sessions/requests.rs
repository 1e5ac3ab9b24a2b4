//! Requests for sessions that are repeated, or that fail.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;

use quorun_tests::node::PATH;
use quorun_tests::{Cluster, Executor, Plan, SharedCluster};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::{create, run};

#[test]
async fn repeated_requests_create_and_rewind_once() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let post = async |node, path: &str, key: &str, body: &Value| {
        let client = cluster.client(node);
        let request = client.request(Method::POST, path).json(body);
        client.send(request.header("Idempotency-Key", key)).await
    };
    // Sends a request to all nodes at once, and returns their common answer.
    let once = async |path: &str, key: &str, body: Value, status| {
        let sent = (0..6).map(|n| post(n % 3 + 1, path, key, &body));
        let answers = futures::future::join_all(sent).await;
        let first = answers[0].expect(status);
        for answer in answers {
            assert_eq!(answer.expect(status), first);
        }
        first
    };
    let path = |session: &Value| format!("/v1/sessions/{}", session["id"].as_str().unwrap());
    let created = once("/v1/sessions", "new", json!({}), 201).await;
    let session = path(&created);
    let (fork, rewind) = (format!("{session}/fork"), format!("{session}/rewind"));
    run(client, &session, "x = 1").await;
    let copy = once(&fork, "copy", json!({}), 201).await;
    run(client, &session, "x = 2").await;
    let back = once(&rewind, "back", json!({ "to": 1 }), 200).await;
    assert_eq!(back["run"], 3);

    // A late repetition does not undo the runs since.
    run(client, &session, "x += 10").await;
    assert_eq!(once(&rewind, "back", json!({ "to": 1 }), 200).await, back);
    assert_eq!(once("/v1/sessions", "new", json!({}), 201).await, created);
    assert_eq!(run(client, &session, "print(x)").await["stdout"], "11\n");
    let listed = client.get("/v1/sessions").await.expect(200);
    assert_eq!(listed["sessions"].as_array().unwrap().len(), 2);

    for (path, key, other) in [
        ("/v1/sessions", "new", json!({ "language": "bash" })),
        (&fork, "new", json!({})),
        (&fork, "copy", json!({ "run": 0 })),
        (&rewind, "back", json!({ "to": 0 })),
    ] {
        let refused = post(1, path, key, &other).await;
        refused.problem(409, "idempotency-conflict");
    }
    for (path, field) in [(&fork, "run"), (&rewind, "to")] {
        let refused = client.post_json(path, &json!({ field: 99 })).await;
        assert_eq!(refused.problem(422, "invalid-request")["field"], field);
    }

    // Removing a session frees its own key, and not that of its copy.
    assert_eq!(client.delete(&session).await.status, StatusCode::NO_CONTENT);
    let again = once("/v1/sessions", "new", json!({}), 201).await;
    assert_ne!(path(&again), session);
    assert_eq!(once(&fork, "copy", json!({}), 201).await, copy);
}

#[test]
async fn lost_attempts_are_no_fault_of_the_client() {
    // While the file `fails` exists, Bash kills the warden of a session's sandbox.
    let directory = tempfile::tempdir().expect("a directory");
    let (fails, bash) = (
        directory.path().join("fails"),
        directory.path().join("bash"),
    );
    let script = format!(
        "#!/bin/sh\n[ \"$2\" = : -a -e {} ] && exec kill -9 $PPID\nPATH={PATH} exec bash \"$@\"\n",
        fails.display()
    );
    std::fs::write(&bash, script).expect("a script");
    std::fs::set_permissions(&bash, Permissions::from_mode(0o755)).expect("permissions");
    let path = format!("{}:{PATH}", directory.path().display());
    let plan = Plan::new(Executor::Process).nodes(1).env("PATH", &path);
    let cluster = Cluster::start(plan).await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    let create = || {
        let request = client
            .request(Method::POST, "/v1/sessions")
            .json(&json!({ "cwd": "/" }));
        client.send(request.header("Idempotency-Key", "again"))
    };
    std::fs::write(&fails, "").expect("a file");
    create().await.problem(503, "attempts-lost");
    assert_eq!(
        super::disk::command(client, &session, ":").await["verdict"],
        "internal_error"
    );
    std::fs::remove_file(&fails).expect("no file");
    create().await.expect(201);
}

#[test]
async fn errors_number_files_as_the_client_does() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let runs = format!("{}/runs", create(client, &json!({})).await);
    let file = |name| json!({ "name": name, "content": "x" });
    for (files, field) in [
        (json!([file("../a")]), "files[0].name"),
        (json!([file("a"), file("a/b")]), "files[1].name"),
        (json!([file("a"), { "name": "b" }]), "files[1]"),
    ] {
        for (path, body) in [
            ("/v1/sessions", json!({ "files": files })),
            (&runs, json!({ "files": files, "code": "1", "stdin": "" })),
        ] {
            let refused = client.post_json(path, &body).await;
            assert_eq!(refused.problem(422, "invalid-request")["field"], field);
        }
    }
}
