//! `quorun mcp`: the tools for language models over stdin and stdout.

mod conformance;
mod results;
mod tools;

use std::process::{Output, Stdio};

use quorun_tests::{
    Client, Cluster, ExecutionRecorder, Executor, Plan, Python, SharedCluster, program,
};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::TcpSocket;
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

/// A running `quorun mcp`.
struct Tools {
    child: Child,
    stdin: ChildStdin,
    answers: Lines<BufReader<ChildStdout>>,
}

impl Tools {
    /// Starts the program for these nodes, the first one first.
    fn start(urls: &[&str], token: Option<&str>) -> Self {
        let mut command = program::command();
        command.arg("mcp").env("HOME", "/nonexistent");
        command.env("QUORUN_URL", urls.join(","));
        if let Some(token) = token {
            command.env("QUORUN_TOKEN", token.trim_start_matches("Bearer "));
        }
        let mut command = Command::from(command);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.kill_on_drop(true).spawn().expect("quorun");
        let (stdin, stdout) = (child.stdin.take(), child.stdout.take());
        Self {
            child,
            stdin: stdin.expect("stdin"),
            answers: BufReader::new(stdout.expect("stdout")).lines(),
        }
    }

    async fn write(&mut self, line: &[u8]) {
        self.stdin.write_all(line).await.expect("write");
    }

    async fn send(&mut self, message: &Value) {
        self.write(format!("{message}\n").as_bytes()).await;
    }

    async fn call(&mut self, id: &str, tool: &str, arguments: Value) {
        let params = json!({ "name": tool, "arguments": arguments });
        let call = json!({ "jsonrpc": "2.0", "id": id, "method": "tools/call", "params": params });
        self.send(&call).await;
    }

    async fn next(&mut self) -> Value {
        let line = self.answers.next_line().await.expect("stdout");
        serde_json::from_str(&line.expect("an answer")).expect("JSON")
    }

    /// Closes stdin. Returns what was not read before.
    async fn end(mut self) -> Output {
        drop(self.stdin);
        let mut stdout = String::new();
        while let Some(line) = self.answers.next_line().await.expect("stdout") {
            stdout += &line;
        }
        let status = self.child.wait().await.expect("quorun");
        Output {
            status,
            stdout: stdout.into(),
            stderr: Vec::new(),
        }
    }
}

fn ping(id: u64) -> Value {
    json!({ "jsonrpc": "2.0", "id": id, "method": "ping" })
}

#[test]
async fn official_client_uses_tools_over_stdio() {
    let python = Python::find();
    let cluster = SharedCluster::join().await;
    let mut command = python.command(&[]);
    command.arg(Python::scripts().join("mcp_client.py"));
    command.arg("--program").arg(program::quorun());
    command.args(cluster.clients().iter().map(|client| client.url()));
    command.env("TOKEN", cluster.any().authorization().expect("a token"));
    let output = Command::from(command).output().await.expect("the script");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(String::from_utf8_lossy(&output.stdout), "ok\n", "{said}");
}

#[test]
async fn every_line_has_its_answer_without_a_cluster() {
    // A port on which nobody listens, as long as the socket exists.
    let socket = TcpSocket::new_v4().expect("a socket");
    let any = "127.0.0.1:0".parse().expect("an address");
    socket.bind(any).expect("a port");
    let url = format!("http://{}", socket.local_addr().expect("its address"));
    let mut tools = Tools::start(&[&url], None);
    let invalid = |code: i64, text: &'static str| (Value::Null, code, text);
    let unreachable = || (json!(7), -32603, "no response from http://127.0.0.1:");
    let line = ping(7).to_string();
    for (sent, (id, code, text)) in [
        ("{\"jsonrpc\":".to_owned(), invalid(-32700, "not JSON")),
        ("ping".to_owned(), invalid(-32700, "not JSON")),
        ("[]".to_owned(), invalid(-32600, "a batch should have")),
        (line.clone(), unreachable()),
        (format!("{line}\r"), unreachable()),
        (format!("\u{feff}{line}"), unreachable()),
        // None of these has an answer but the last.
        (
            format!("\n\r\n{{\"jsonrpc\":\"2.0\",\"method\":\"ping\"}}\n{line}"),
            unreachable(),
        ),
    ] {
        tools.write(format!("{sent}\n").as_bytes()).await;
        let answer = tools.next().await;
        let error = &answer["error"];
        assert_eq!(
            (&answer["id"], &error["code"]),
            (&id, &json!(code)),
            "{sent}"
        );
        let message = error["message"].as_str().unwrap_or_default();
        assert!(message.contains(text), "{sent}: {message}");
    }
    let output = tools.end().await;
    assert!(
        output.status.success() && output.stdout.is_empty(),
        "{output:?}"
    );
}

#[test]
async fn batch_has_one_answer_with_all_results() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let notification = json!({ "jsonrpc": "2.0", "method": "notifications/initialized" });
    let params = json!({ "name": "list_languages" });
    let call = json!({ "jsonrpc": "2.0", "id": 2, "method": "tools/call", "params": params });
    let batch = json!([ping(1), notification, call, 7]);
    let mut tools = Tools::start(&[client.url()], client.authorization().as_deref());
    tools.send(&json!([notification])).await;
    tools.send(&batch).await;
    for answers in [
        tools.next().await,
        client.post_json("/mcp", &batch).await.expect(200),
    ] {
        assert_eq!(
            answers[0],
            json!({ "jsonrpc": "2.0", "id": 1, "result": {} })
        );
        assert_eq!(answers[1]["result"]["isError"], false, "{answers}");
        assert_eq!(answers[2]["error"]["code"], -32600, "{answers}");
        assert_eq!(answers.get(3), None);
    }
    assert_eq!(
        client
            .post_json("/mcp", &json!([notification]))
            .await
            .status,
        202
    );
    for (name, value) in [
        ("MCP-Protocol-Version", "2025-06-18"),
        ("Idempotency-Key", "a"),
    ] {
        let request = client
            .request(reqwest::Method::POST, "/mcp")
            .header(name, value);
        let refused = client.send(request.json(&batch)).await.expect(400);
        assert_eq!(refused["error"]["code"], -32600, "{name}");
    }
}

/// Returns the only job of a client, once it runs.
async fn running(client: &Client) -> String {
    quorun_tests::eventually("a job runs", async || {
        let jobs = client.get("/v1/jobs?state=running").await.expect(200);
        let id = jobs["jobs"][0]["id"].as_str().map(ToOwned::to_owned);
        id.ok_or_else(|| jobs.to_string())
    })
    .await
}

#[test]
async fn calls_run_side_by_side_and_can_be_cancelled() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let mut tools = Tools::start(&[client.url()], client.authorization().as_deref());
    let session = client
        .post_json("/v1/sessions", &json!({}))
        .await
        .expect(201);
    let sleep = "import time; time.sleep(50)";
    for (tool, arguments) in [
        (
            "run_code",
            json!({ "language": "python", "code": sleep, "timeout_ms": 60_000 }),
        ),
        (
            "run_in_session",
            json!({ "session_id": session["id"], "code": sleep, "timeout_ms": 60_000 }),
        ),
    ] {
        tools.call(tool, tool, arguments).await;
        let job = running(client).await;
        tools.send(&ping(1)).await;
        assert_eq!(tools.next().await["result"], json!({}));
        let cancel = json!({ "jsonrpc": "2.0", "method": "notifications/cancelled", "params": { "requestId": tool } });
        tools.send(&cancel).await;
        assert_eq!(
            client.finished(&job).await["verdict"],
            "cancelled",
            "{tool}"
        );
    }
    let output = tools.end().await;
    assert!(
        output.status.success() && output.stdout.is_empty(),
        "{output:?}"
    );
}

/// Stops the node that answers a call. As far as the session knows, its code runs once.
#[test]
async fn call_survives_loss_of_its_node() {
    let mut cluster = Cluster::start(Plan::new(Executor::Process)).await;
    let urls = [2, 1, 3].map(|id| cluster.client(id).url().to_owned());
    let urls = urls.each_ref().map(String::as_str);
    for is_killed in [true, false] {
        let mut tools = Tools::start(&urls, None);
        tools.call("create", "create_session", json!({})).await;
        let session = tools.next().await["result"]["structuredContent"]["session_id"].clone();
        let recorder = ExecutionRecorder::new();
        let gate = recorder.gate();
        let code = format!(
            "import os, time\nn = globals().get('n', 0) + 1\nwhile not os.path.exists({gate:?}): time.sleep(0.05)\nn"
        );
        let arguments = json!({ "session_id": session, "code": code, "timeout_ms": 60_000 });
        tools.call("run", "run_in_session", arguments).await;
        running(cluster.client(1)).await;
        if is_killed {
            cluster.node(2).kill();
        } else {
            cluster.node(2).stop().await;
        }
        recorder.open_gate();
        let answer = tools.next().await;
        assert_eq!(answer["result"]["content"][0]["text"], "1", "{answer}");
        assert_eq!(answer["result"].get("resultType"), None);
        let next = json!({ "session_id": session, "code": "n" });
        tools.call("next", "run_in_session", next).await;
        assert_eq!(tools.next().await["result"]["content"][0]["text"], "1");
        assert!(tools.end().await.status.success());
        cluster.node(2).restart().await;
        cluster.settle().await;
    }
}
