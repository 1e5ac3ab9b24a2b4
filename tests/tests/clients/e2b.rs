//! The API of E2B: requests with the answers that its reference describes, and its public SDK.

mod container;
mod requests;
mod snapshots;
mod templates;
mod watch;

use std::process::Stdio;

use futures::StreamExt as _;
use quorun_tests::{Client, Cluster, Python, SharedCluster, Tokens, eventually};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

/// Asserts that an answer has these members, whatever else it has.
fn has(answer: &Value, expected: &Value, request: &Value) {
    for (name, value) in expected.as_object().expect("members") {
        if value.is_object() {
            has(&answer[name], value, request);
        } else {
            assert_eq!(&answer[name], value, "{name} of {request}: {answer}");
        }
    }
}

/// Creates a sandbox and returns its id.
async fn create(client: &Client, request: &Value) -> String {
    let created = client.post_json("/e2b/v2/sandboxes", request).await;
    created.expect(201)["sandboxID"]
        .as_str()
        .expect("an id")
        .to_owned()
}

/// Sends a request to a sandbox.
fn to(client: &Client, id: &str, method: Method, path: &str) -> reqwest::RequestBuilder {
    let request = client.request(method, &format!("/e2b{path}"));
    request.header("E2b-Sandbox-Id", id)
}

/// Runs a cell, and returns the text of its value.
async fn value(client: &Client, id: &str, code: &str) -> String {
    let request = to(client, id, Method::POST, "/execute").json(&json!({ "code": code }));
    let lines = client.send(request).await.text();
    let last = lines.lines().last().expect("a line");
    let last: Value = serde_json::from_str(last).expect("JSON");
    last["text"].as_str().expect(&lines).to_owned()
}

#[test]
async fn template_gets_the_processors_that_are_allowed() {
    let plan = quorun_tests::Plan::new(quorun_tests::Executor::Process).nodes(1);
    let cluster = Cluster::start(plan.arg("--max-session-cpus=2")).await;
    let client = cluster.any();
    let new = json!({ "name": "app", "cpuCount": 3, "minFreeDiskMb": 9 });
    let announced = client
        .post_json("/e2b/v3/templates", &new)
        .await
        .expect(202);
    let build = format!(
        "templates/app/builds/{}",
        announced["buildID"].as_str().unwrap()
    );
    let started = client
        .post_json(&format!("/e2b/v2/{build}"), &json!({}))
        .await;
    assert_eq!(started.status, 202);
    let status = eventually("the build ends", async || {
        let status = client
            .get(&format!("/e2b/{build}/status"))
            .await
            .expect(200);
        (status["status"] == "ready")
            .then(|| status.to_string())
            .ok_or(status)
    })
    .await;
    assert!(status.contains("gets 2 processors"), "{status}");
    assert!(status.contains("minFreeDiskMb"), "{status}");
    let id = create(client, &json!({ "templateID": "app" })).await;
    let shown = client
        .get(&format!("/e2b/sandboxes/{id}"))
        .await
        .expect(200);
    assert_eq!(shown["cpuCount"], 2);
}

#[test]
async fn many_files_are_written_at_once() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let id = create(client, &json!({})).await;
    let write = async |files: Vec<(String, usize)>| {
        let parts = files.iter().map(|(name, size)| {
            let head =
                format!("Content-Disposition: form-data; name=\"file\"; filename=\"{name}\"");
            format!("--x\r\n{head}\r\n\r\n{}\r\n", "x".repeat(*size))
        });
        let request = to(client, &id, Method::POST, "/files")
            .header("Content-Type", "multipart/form-data; boundary=x")
            .body(parts.collect::<String>() + "--x--\r\n");
        client.send(request).await
    };
    let size = |n: usize| if n == 700 { 300_000 } else { n };
    let files = Vec::from_iter((0..1000).map(|n| (format!("many/{n}"), size(n))));
    write(files).await.expect(200);
    let session = client.get(&format!("/v1/sessions/{id}")).await.expect(200);
    assert_eq!(session["run"], 1);
    let stored = client.get("/v1/files").await.expect(200);
    assert!(stored["files"].as_array().unwrap().len() < 10, "{stored}");
    let wrong = "[n for n in range(1000) if open(f'many/{n}').read() != 'x' * n]";
    assert_eq!(value(client, &id, wrong).await, "[700]");
    assert_eq!(
        value(client, &id, "len(open('many/700').read())").await,
        "300000"
    );
    let refused = write(vec![("a".to_owned(), 1), ("many/1/b".to_owned(), 1)]).await;
    assert!(
        refused.status == 400 && refused.text().contains("many/1/b"),
        "{}",
        refused.text()
    );
}

#[test]
async fn sandboxes_are_managed() {
    let cluster = SharedCluster::join().await;
    let metadata = json!({ "user": "a b" });
    let new = json!({ "templateID": "base", "timeout": 60, "metadata": metadata, "memoryMB": 512, "unknown": 1 });
    let id = create(cluster.any(), &new).await;
    let path = |rest: &str| format!("/e2b/sandboxes/{id}{rest}");
    let running =
        json!({ "sandboxID": id, "state": "running", "memoryMB": 512, "metadata": metadata });
    let next = (0..).map(|n| cluster.client(n % 3 + 1));
    for ((method, path, body, status, expected), client) in [
        (Method::GET, path(""), json!(null), 200, &running),
        (
            Method::POST,
            path("/timeout"),
            json!({ "timeout": 100 }),
            204,
            &json!({}),
        ),
        (Method::POST, path("/connect"), json!({}), 200, &running),
        (Method::POST, path("/pause"), json!(null), 204, &json!({})),
        (
            Method::POST,
            path("/pause"),
            json!({}),
            409,
            &json!({ "code": 409 }),
        ),
        (
            Method::GET,
            path(""),
            json!(null),
            200,
            &json!({ "state": "paused" }),
        ),
        (
            Method::GET,
            "/e2b/v2/sandboxes?state=running".to_owned(),
            json!(null),
            200,
            &json!([]),
        ),
        (
            Method::POST,
            path("/connect").replace("e2b", "e2b/v2"),
            json!({ "timeout": 50 }),
            201,
            &running,
        ),
        (
            Method::POST,
            path("/fork"),
            json!({ "count": 0 }),
            201,
            &json!([]),
        ),
        (
            Method::GET,
            path("/metrics?end=1"),
            json!(null),
            200,
            &json!([]),
        ),
        (
            Method::GET,
            path("/logs"),
            json!(null),
            501,
            &json!({ "code": 501 }),
        ),
        (
            Method::POST,
            path("/timeout"),
            json!({}),
            400,
            &json!({ "code": 400, "message": "timeout is missing" }),
        ),
        (
            Method::POST,
            "/e2b/sandboxes".to_owned(),
            json!({ "templateID": "mine" }),
            404,
            &json!({ "message": "the environment \"mine\" does not exist" }),
        ),
        (
            Method::GET,
            "/e2b/sandboxes/x".to_owned(),
            json!(null),
            404,
            &json!({ "code": 404 }),
        ),
        (Method::DELETE, path(""), json!(null), 204, &json!({})),
        (
            Method::DELETE,
            path(""),
            json!(null),
            404,
            &json!({ "code": 404 }),
        ),
    ]
    .into_iter()
    .zip(next)
    {
        let mut request = client.request(method.clone(), &path);
        if !body.is_null() {
            request = request.json(&body);
        }
        let answer = client.send(request).await;
        assert_eq!(answer.status, status, "{method} {path}: {}", answer.text());
        match expected {
            Value::Object(_) if status != 204 => has(&answer.json(), expected, &json!(path)),
            Value::Array(_) => assert_eq!(answer.json(), *expected, "{path}"),
            _ => {}
        }
    }
}

#[test]
async fn timeout_and_pause_do_not_wait_for_a_run() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let id = create(client, &json!({})).await;
    let (session, endless) = (
        format!("/v1/sessions/{id}"),
        json!({ "command": "sleep 1000" }),
    );
    let run = client
        .post_json(&format!("{session}/runs?wait=0"), &endless)
        .await
        .expect(202);
    for call in ["timeout", "pause"] {
        let path = format!("/e2b/sandboxes/{id}/{call}");
        assert_eq!(
            client
                .post_json(&path, &json!({ "timeout": 900 }))
                .await
                .status,
            204
        );
    }
    assert_eq!(
        client.finished(run["id"].as_str().unwrap()).await["verdict"],
        "cancelled"
    );
    assert_eq!(client.delete(&session).await.status, 204);
}

#[test]
async fn sandboxes_are_listed() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let mut ids = Vec::new();
    for user in ["a", "b", "a"] {
        ids.push(create(client, &json!({ "metadata": { "user": user } })).await);
    }
    // Other sessions are no sandboxes.
    client
        .post_json("/v1/sessions", &json!({}))
        .await
        .expect(201);
    let list = async |query: &str| {
        let answer = client.get(&format!("/e2b/v2/sandboxes?{query}")).await;
        let found = answer.expect(200);
        let found = found.as_array().unwrap().iter();
        let found = found.map(|sandbox| sandbox["sandboxID"].as_str().unwrap().to_owned());
        let next = answer.headers.get("x-next-token").cloned();
        (found.collect::<Vec<_>>(), next)
    };
    let (first, next) = list("metadata=user%3Da&limit=1").await;
    assert_eq!(first, [ids[2].clone()]);
    let next = next.expect("more").to_str().unwrap().to_owned();
    let rest = list(&format!("metadata=user%3Da&limit=1&nextToken={next}")).await;
    assert_eq!(rest, (vec![ids[0].clone()], None));
    assert_eq!(list("").await.0.len(), 3);
    let (oldest, next) = list("order=asc&limit=2").await;
    assert_eq!(oldest, ids[..2]);
    let next = next.expect("more").to_str().unwrap().to_owned();
    let rest = list(&format!("order=asc&limit=1&nextToken={next}")).await;
    assert_eq!(rest, (vec![ids[2].clone()], None));
}

#[test]
async fn sandbox_ends_after_its_time() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let kept = create(client, &json!({ "timeout": 6, "autoPause": true })).await;
    let id = create(client, &json!({ "timeout": 6 })).await;
    let health = async |id: &str| client.send(to(client, id, Method::GET, "/health")).await;
    assert_eq!(health(&id).await.status, 204);
    for id in [&id, &kept] {
        eventually("the sandbox ends", async || {
            let answer = health(id).await;
            if answer.status == 502 {
                Ok(())
            } else {
                Err(answer.text())
            }
        })
        .await;
    }
    let gone = health(&id).await.json();
    let text = format!("the sandbox \"{id}\" was not found; it may have ended");
    assert_eq!(gone, json!({ "code": 502, "message": text }));
    let found = async |id: &str| client.get(&format!("/e2b/sandboxes/{id}")).await.status;
    assert_eq!(
        (found(&id).await.as_u16(), found(&kept).await.as_u16()),
        (404, 200)
    );
}

#[test]
async fn cells_answer_with_lines() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let id = create(client, &json!({ "envVars": { "A": "1" } })).await;
    let result = |text: &str| json!({ "type": "result", "text": text, "is_main_result": true });
    let printed = |stream: &str, text: &str| json!({ "type": stream, "text": text });
    let error = |name: &str, value: &str| json!({ "type": "error", "name": name, "value": value });
    for (request, expected) in [
        (
            json!({ "code": "import os\nx = os.environ['A']\nx" }),
            vec![result("1")],
        ),
        (
            json!({ "code": "print('é\\n', end='')\ndisplay(2)\nx", "env_vars": { "A": "2" } }),
            vec![
                printed("stdout", "é\n"),
                json!({ "text": "2", "is_main_result": false }),
                result("1"),
            ],
        ),
        (
            json!({ "code": "x", "context_id": "python", "language": null }),
            vec![result("1")],
        ),
        (
            json!({ "code": "1 / 0" }),
            vec![error("ZeroDivisionError", "division by zero")],
        ),
        (
            json!({ "code": "raise ValueError('long' * 2000)" }),
            vec![error("ValueError", &"long".repeat(2000))],
        ),
        (
            json!({ "code": "import sqlite3\ndb = sqlite3.connect(':memory:')" }),
            vec![],
        ),
        (
            json!({ "code": "os._exit(0)" }),
            vec![printed(
                "stderr",
                "quorun: the run was ended before it could save its variables; its files are saved\n",
            )],
        ),
        (
            json!({ "code": "pass" }),
            vec![
                printed(
                    "stderr",
                    "quorun: these variables of the run before could not be kept: db\n",
                ),
                printed(
                    "stderr",
                    "quorun: the session was restored, so these can be different: module sqlite3\n",
                ),
            ],
        ),
        (
            json!({ "code": "1 + 1", "language": "javascript" }),
            vec![result("2")],
        ),
        (
            json!({ "code": "echo a >&2; exit 3", "language": "bash" }),
            vec![
                printed("stderr", "a\n"),
                error("runtime_error", "exit code 3"),
            ],
        ),
    ] {
        let answer = client
            .send(to(client, &id, Method::POST, "/execute").json(&request))
            .await;
        assert_eq!(answer.status, 200, "{}", answer.text());
        let text = answer.text();
        let mut lines = text
            .lines()
            .map(|line| serde_json::from_str::<Value>(line).unwrap());
        assert_eq!(lines.next().unwrap()["type"], "number_of_executions");
        let lines: Vec<Value> = lines.filter(|line| line["type"] != "keepalive").collect();
        assert_eq!(lines.len(), expected.len(), "{request}: {text}");
        for (line, expected) in lines.iter().zip(&expected) {
            has(line, expected, &request);
        }
    }
    for (request, status) in [
        (
            json!({ "code": "", "context_id": "python", "language": "python" }),
            400,
        ),
        (json!({ "code": "", "context_id": "none" }), 404),
        (json!({ "code": "", "language": "r" }), 400),
    ] {
        let answer = client
            .send(to(client, &id, Method::POST, "/execute").json(&request))
            .await;
        assert_eq!(answer.status, status, "{request}: {}", answer.text());
    }
}

/// The run of a client that leaves makes room for the next one.
#[test]
async fn cell_ends_with_its_client() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let id = create(client, &json!({})).await;
    let endless = json!({ "code": "print(1, flush=True)\nimport time\ntime.sleep(50)" });
    let response = to(client, &id, Method::POST, "/execute")
        .json(&endless)
        .send()
        .await
        .unwrap();
    let mut lines = response.bytes_stream();
    let mut text = Vec::new();
    while !String::from_utf8_lossy(&text).contains("stdout") {
        text.extend(lines.next().await.expect("a line").unwrap());
    }
    drop(lines);
    eventually("the cell is cancelled", async || {
        let jobs = client
            .get("/v1/jobs?label=e2b&verdict=cancelled")
            .await
            .expect(200);
        if jobs["jobs"] == json!([]) {
            Err(jobs)
        } else {
            Ok(())
        }
    })
    .await;
}

#[test]
async fn files_are_used_like_in_e2b() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let id = create(client, &json!({})).await;
    let form = "--x\r\nContent-Disposition: form-data; name=\"file\"; filename=\"a/b.txt\"\r\n\r\none\r\n--x--\r\n";
    let form = to(client, &id, Method::POST, "/files")
        .header("Content-Type", "multipart/form-data; boundary=x")
        .body(form);
    let written = json!([{ "name": "b.txt", "path": "/home/user/a/b.txt", "type": "file" }]);
    assert_eq!(client.send(form).await.expect(200), written);
    let bytes = to(client, &id, Method::POST, "/files?path=/home/user/c")
        .header("Content-Type", "application/octet-stream");
    client.send(bytes.body("three")).await.expect(200);
    let other = cluster.client(2);
    let read = async |path: &str| {
        other
            .send(to(other, &id, Method::GET, &format!("/files?path={path}")))
            .await
    };
    assert_eq!(read("c").await.text(), "three");
    for (header, value, status) in [
        ("Content-Encoding", "gzip", 400),
        ("X-Metadata-A", &"b".repeat(4000), 400),
    ] {
        let request = to(client, &id, Method::POST, "/files?path=c").header(header, value);
        let answer = client.send(request.body("neither of the two")).await;
        answer.expect(status);
        assert_eq!(read("c").await.text(), "three");
    }
    assert_eq!(read("/etc/none").await.expect(404)["code"], 404);
    let entry = |path: &str, more: Value| {
        let mut entry = json!({ "path": format!("/home/user/{path}") });
        entry
            .as_object_mut()
            .unwrap()
            .extend(more.as_object().unwrap().clone());
        json!({ "entry": entry })
    };
    for (call, request, status, expected) in [
        (
            "Stat",
            json!({ "path": "c" }),
            200,
            entry(
                "c",
                json!({ "type": "FILE_TYPE_FILE", "size": "5", "mode": 420, "permissions": "-rw-r--r--" }),
            ),
        ),
        (
            "Stat",
            json!({ "path": "x" }),
            404,
            json!({ "code": "not_found" }),
        ),
        (
            "MakeDir",
            json!({ "path": "d e" }),
            200,
            entry("d e", json!({ "type": "FILE_TYPE_DIRECTORY" })),
        ),
        (
            "MakeDir",
            json!({ "path": "d e" }),
            409,
            json!({ "code": "already_exists" }),
        ),
        (
            "MakeDir",
            json!({ "path": "/tmp/x" }),
            200,
            json!({ "entry": { "path": "/tmp/x" } }),
        ),
        (
            "Remove",
            json!({}),
            400,
            json!({ "code": "invalid_argument" }),
        ),
        (
            "Move",
            json!({ "source": "c", "destination": "d e/f" }),
            200,
            entry("d e/f", json!({})),
        ),
        (
            "Move",
            json!({ "source": "c", "destination": "g" }),
            404,
            json!({ "code": "not_found" }),
        ),
        (
            "Move",
            json!({ "source": "a", "destination": "d e" }),
            400,
            json!({ "code": "invalid_argument" }),
        ),
        ("Remove", json!({ "path": "a" }), 200, json!({})),
        (
            "ListDir",
            json!({ "path": "d e/f" }),
            400,
            json!({ "code": "invalid_argument" }),
        ),
        (
            "Unknown",
            json!({}),
            501,
            json!({ "code": "unimplemented" }),
        ),
    ] {
        let path = format!("/filesystem.Filesystem/{call}");
        let answer = client
            .send(to(client, &id, Method::POST, &path).json(&request))
            .await;
        has(&answer.expect(status), &expected, &json!([call, request]));
    }
    for (depth, expected) in [(1, vec!["d e"]), (2, vec!["d e", "f"])] {
        let request = json!({ "path": "/home/user", "depth": depth });
        let request =
            to(client, &id, Method::POST, "/filesystem.Filesystem/ListDir").json(&request);
        let listed = client.send(request).await.expect(200);
        let names = listed["entries"].as_array().unwrap().iter();
        let names: Vec<&str> = names.map(|entry| entry["name"].as_str().unwrap()).collect();
        assert_eq!(names, expected);
    }
}

/// Returns the messages of a stream, with the flags of each.
fn messages(mut stream: &[u8]) -> Vec<(u8, Value)> {
    let mut messages: Vec<(u8, Value)> = Vec::new();
    while let [flags, a, b, c, d, rest @ ..] = stream {
        let length = u32::from_be_bytes([*a, *b, *c, *d]) as usize;
        messages.push((*flags, serde_json::from_slice(&rest[..length]).unwrap()));
        stream = &rest[length..];
    }
    messages.retain(|(_, message)| message["event"].get("keepalive").is_none());
    messages
}

/// Returns a request whose answer is a stream.
fn streamed(client: &Client, id: &str, path: &str, request: &Value) -> reqwest::RequestBuilder {
    let request = request.to_string();
    let length = u32::try_from(request.len()).unwrap().to_be_bytes();
    to(client, id, Method::POST, path)
        .header("Content-Type", "application/connect+json")
        .body([&[0][..], &length, request.as_bytes()].concat())
}

fn bash(command: &str) -> Value {
    json!({ "process": { "cmd": "/bin/bash", "args": ["-c", command] } })
}

#[test]
async fn commands_are_streamed() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let id = create(client, &json!({})).await;
    let start = async |id: &str, request: &Value| {
        let request = streamed(client, id, "/process.Process/Start", request);
        let answer = client
            .send(request.header("connect-timeout-ms", "5000"))
            .await;
        assert_eq!(answer.status, 200, "{}", answer.text());
        messages(&answer.body)
    };
    let data = |stream: &str, text: &str| (0, json!({ "event": { "data": { stream: text } } }));
    let end = |code: i32, more: Value| {
        let mut end =
            json!({ "exitCode": code, "exited": true, "status": format!("exit status {code}") });
        end.as_object_mut()
            .unwrap()
            .extend(more.as_object().unwrap().clone());
        vec![(0, json!({ "event": { "end": end } })), (2, json!({}))]
    };
    for (request, expected) in [
        (
            bash("echo out"),
            [vec![data("stdout", "b3V0Cg==")], end(0, json!({}))].concat(),
        ),
        (bash("exit 3"), end(3, json!({ "error": "exit status 3" }))),
        (
            json!({ "process": { "cmd": "printenv", "args": ["A"], "envs": { "A": "1" } } }),
            [vec![data("stdout", "MQo=")], end(0, json!({}))].concat(),
        ),
    ] {
        let shown = start(&id, &request).await;
        assert!(
            shown[0].1["event"]["start"]["pid"].as_u64() > Some(0),
            "{shown:?}"
        );
        assert_eq!(shown[1..], expected, "{request}");
    }
    let left = start(&id, &bash("sleep 30 &")).await;
    assert_eq!(
        left[left.len() - 2].1["event"]["end"]["exitCode"],
        0,
        "{left:?}"
    );
    for (id, request, code) in [
        (&*id, bash("sleep 30"), "deadline_exceeded"),
        (
            &*id,
            json!({ "process": { "cmd": "bash" }, "pty": { "size": {} } }),
            "invalid_argument",
        ),
        (
            &*id,
            json!({ "process": { "cmd": "ls", "cwd": "none" } }),
            "invalid_argument",
        ),
        (
            "01900000-0000-7000-8000-000000000000",
            bash("ls"),
            "unavailable",
        ),
    ] {
        let shown = start(id, &request).await;
        let (flags, last) = shown.last().unwrap();
        assert_eq!(
            (*flags, &last["error"]["code"]),
            (2, &json!(code)),
            "{shown:?}"
        );
    }
}

/// Runs the public SDK, and kills the node that runs one of its cells.
#[test]
async fn public_sdk_survives_death_of_node() {
    let python = Python::find();
    let tokens = Tokens::new();
    let (key, admin) = (
        tokens.draw("user", "submit", &[]),
        tokens.draw("admin", "admin", &[]),
    );
    let mut cluster = Cluster::start(tokens.plan().bearing(&admin)).await;
    let leader = cluster.leader().await;
    // The first node of the script runs no jobs, so its connection outlives the node of the cell.
    let first = cluster
        .ids()
        .into_iter()
        .find(|id| *id != leader)
        .expect("a follower");
    let client = cluster.client(first).clone();
    let drain = format!("/v1/cluster/nodes/{first}/drain");
    client
        .post_json(&drain, &json!({ "draining": true }))
        .await
        .expect(200);
    let mut command = python.command(&[]);
    command
        .arg(Python::scripts().join("e2b_client.py"))
        .arg(client.url());
    let others = cluster.ids().into_iter().filter(|id| *id != first);
    command.args(others.map(|id| cluster.client(id).url().to_owned()));
    command.env("E2B_API_KEY", &key);
    let errors = tempfile::NamedTempFile::new().expect("a file");
    let mut command = tokio::process::Command::from(command);
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(errors.reopen().expect("a file"))
        .kill_on_drop(true);
    let mut script = command.spawn().expect("the script");
    let mut lines = BufReader::new(script.stdout.take().expect("stdout")).lines();
    let mut expect = async |expected| {
        let line = lines.next_line().await.unwrap();
        let errors = std::fs::read_to_string(errors.path()).unwrap();
        assert_eq!(line.as_deref(), Some(expected), "{errors}");
    };
    expect("running").await;
    let running = client.get("/v1/jobs?state=running").await.expect(200);
    let victim = running["jobs"][0]["node"].as_u64().expect("a node");
    cluster.node(victim).kill();
    let mut stdin = script.stdin.take().expect("stdin");
    stdin.write_all(b"go on\n").await.unwrap();
    expect("ok").await;
    assert!(script.wait().await.unwrap().success());
}
