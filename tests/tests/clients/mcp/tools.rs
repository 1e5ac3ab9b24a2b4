//! The tools that language models use.

use quorun_tests::{Client, Python, SharedCluster};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

/// Calls the tools with the official client of the Model Context Protocol.
#[test]
async fn language_models_use_tools() {
    let python = Python::find();
    let cluster = SharedCluster::join().await;
    let mut command = python.command(&[]);
    command.arg(Python::scripts().join("mcp_client.py"));
    command.args(cluster.clients().iter().map(|client| client.url()));
    command.env("TOKEN", cluster.any().authorization().expect("a token"));
    let output = tokio::process::Command::from(command)
        .output()
        .await
        .expect("the script");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(String::from_utf8_lossy(&output.stdout), "ok\n", "{said}");
}

#[test]
async fn protocol_errors_are_answered() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let call = |method: &str, params: Value| json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
    let ping = client
        .post_json("/mcp", &call("ping", json!({})))
        .await
        .expect(200);
    assert_eq!(ping, json!({ "jsonrpc": "2.0", "id": 1, "result": {} }));
    for (body, status, code) in [
        (call("nothing", json!({})).to_string(), 200, -32601),
        (
            call("tools/call", json!({ "name": "nothing" })).to_string(),
            200,
            -32602,
        ),
        (
            call(
                "tools/call",
                json!({ "name": "run_code", "arguments": "1" }),
            )
            .to_string(),
            200,
            -32602,
        ),
        ("{".to_owned(), 400, -32700),
        ("[]".to_owned(), 400, -32600),
    ] {
        let answer = client.post("/mcp", body.clone()).await.expect(status);
        assert_eq!(answer["error"]["code"], code, "{body}");
    }
    let notification = json!({ "jsonrpc": "2.0", "method": "notifications/initialized" });
    assert_eq!(
        client.post_json("/mcp", &notification).await.status,
        StatusCode::ACCEPTED
    );
    assert_eq!(
        client.get("/mcp").await.status,
        StatusCode::METHOD_NOT_ALLOWED
    );

    // A task is a job, which the client asks for at any node.
    let meta = json!({
        "io.modelcontextprotocol/protocolVersion": "2026-07-28", "io.modelcontextprotocol/clientInfo": {},
        "io.modelcontextprotocol/clientCapabilities": { "extensions": { "io.modelcontextprotocol/tasks": {} } },
    });
    let modern = async |client: &Client, method: &str, name: &str, mut params: Value| {
        params["_meta"] = meta.clone();
        let request = client
            .request(Method::POST, "/mcp")
            .json(&call(method, params));
        let request = request
            .header("MCP-Protocol-Version", "2026-07-28")
            .header("Mcp-Method", method);
        client
            .send(request.header("Mcp-Name", name))
            .await
            .expect(200)["result"]
            .clone()
    };
    let arguments =
        json!({ "language": "bash", "code": "sleep 6; echo done", "timeout_ms": 20_000 });
    let task = modern(
        client,
        "tools/call",
        "run_code",
        json!({ "name": "run_code", "arguments": arguments }),
    )
    .await;
    assert_eq!(
        (&task["resultType"], &task["status"]),
        (&json!("task"), &json!("working")),
        "{task}"
    );
    let id = task["taskId"].as_str().unwrap();
    client.finished(id).await;
    let task = modern(cluster.client(2), "tasks/get", id, json!({ "taskId": id })).await;
    assert_eq!(task["status"], "completed");
    assert_eq!(task["result"]["content"][0]["text"], "done");
}

#[test]
async fn models_begin_with_an_environment_and_go_back() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let steps = json!({ "steps": [{ "workdir": "app" }, { "run": "echo built > note" }] });
    let build = client.request(Method::PUT, "/v1/environments/for-models");
    client.send(build.json(&steps)).await.expect(200);
    let call = async |name: &str, arguments: Value| {
        let params = json!({ "name": name, "arguments": arguments });
        let call = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params });
        let answer = client.post_json("/mcp", &call).await.expect(200);
        answer["result"]["content"][0]["text"]
            .as_str()
            .expect("a text")
            .to_owned()
    };
    let id_in = |text: String| text.strip_prefix("session_id: ").expect(&text).to_owned();
    let note = async |id: &str| {
        call(
            "run_command",
            json!({ "session_id": id, "command": "cat note" }),
        )
        .await
    };

    let unknown = call("create_session", json!({ "environment": "none" })).await;
    assert!(unknown.contains("does not exist"), "{unknown}");
    let id = id_in(call("create_session", json!({ "environment": "for-models" })).await);
    assert_eq!(note(&id).await, "built");
    // Files and commands have the same directory.
    call(
        "write_file",
        json!({ "session_id": id, "path": "note", "content": "changed" }),
    )
    .await;
    assert_eq!(
        call("list_runs", json!({ "session_id": id })).await,
        "run 0: the start of the session\nrun 1: command \"cat note\"\nrun 2: change of \"/home/user/app/note\""
    );

    let copy = id_in(call("fork_session", json!({ "session_id": id })).await);
    let early = id_in(call("fork_session", json!({ "session_id": id, "run": 0 })).await);
    call("rewind_session", json!({ "session_id": id, "run": 1 })).await;
    for (session, expected) in [(&copy, "changed"), (&early, "built"), (&id, "built")] {
        let shown = note(session).await;
        assert_eq!(shown.lines().next(), Some(expected), "{shown}");
    }
    let missing = call("rewind_session", json!({ "session_id": id, "run": null })).await;
    assert_eq!(missing, "run is missing");
}
