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
