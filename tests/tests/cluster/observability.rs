//! Traces, the log, the audit log, and the tokens that it names.

use std::collections::BTreeMap;
use std::process::Stdio;

use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use quorun_tests::{Client, Cluster, Executor, LONG, Plan, Tokens, eventually, program};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

/// Starts a collector. Returns its URL and what each request has of one node.
async fn collector() -> (String, mpsc::UnboundedReceiver<Value>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (sender, received) = mpsc::unbounded_channel();
    let service = hyper::service::service_fn(move |request: http::Request<Incoming>| {
        let sender = sender.clone();
        async move {
            assert_eq!(request.uri(), "/v1/traces");
            let mut body: Value =
                serde_json::from_slice(&request.collect().await.unwrap().to_bytes()).unwrap();
            let _ = sender.send(body["resourceSpans"][0].take());
            Ok::<_, !>(http::Response::new("{}".to_owned()))
        }
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(
                hyper::server::conn::http1::Builder::new()
                    .serve_connection(TokioIo::new(stream), service.clone()),
            );
        }
    });
    (url, received)
}

#[test]
async fn held_log_lines_reach_a_pipe() {
    let mut cluster = Cluster::start(Plan::new(Executor::Noop).nodes(1)).await;
    let node = cluster.node(1);
    node.stop().await;
    let mut command = tokio::process::Command::from(node.settings().command());
    let command = command.stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
    let client = node.client();
    eventually("the node is ready", async || {
        match Client::try_send(client.request(Method::GET, "/readyz")).await {
            Ok(answer) if answer.status == 200 => Ok(()),
            Ok(answer) => Err(answer.text()),
            Err(error) => Err(error.to_string()),
        }
    })
    .await;
    let job = client
        .run(&json!({ "language": "bash", "source": ":" }))
        .await;
    // This line closely follows another one, and is the last that the node logs.
    let is_last = |line: &str| line.contains(job["id"].as_str().unwrap()) && line.contains("ended");
    let arrives = async { while !is_last(&lines.next_line().await.unwrap().unwrap()) {} };
    tokio::time::timeout(LONG, arrives).await.unwrap();
}

#[test]
async fn trace_follows_job_to_another_node() {
    let (url, mut received) = collector().await;
    let cluster = Cluster::start(
        Plan::new(Executor::Process)
            .arg(format!("--otlp-url={url}"))
            .arg("--trace-percent=0"),
    )
    .await;
    let client = cluster.client(1);
    client
        .post_json("/v1/cluster/nodes/1/drain", &json!({ "draining": true }))
        .await
        .expect(200);
    let (trace, parent) = ("ab".repeat(16), "cd".repeat(8));
    for context in [
        format!("00-{:032}-{parent}-00", 1),
        format!("00-{trace}-{parent}-01"),
    ] {
        let request = client
            .request(Method::POST, "/lang/bash")
            .header("traceparent", context);
        assert_eq!(client.send(request.body("echo 1")).await.text(), "1\n");
    }
    let mut spans = BTreeMap::new();
    while spans.len() < 6 {
        let of_node = tokio::time::timeout(LONG, received.recv())
            .await
            .unwrap()
            .unwrap();
        let is_first = of_node["resource"]["attributes"][3]["value"]["stringValue"] == "1";
        for span in of_node["scopeSpans"][0]["spans"].as_array().unwrap() {
            assert_eq!(span["traceId"], trace);
            spans.insert(
                span["name"].as_str().unwrap().to_owned(),
                (span.clone(), is_first),
            );
        }
    }
    let request = "POST /lang/{language}";
    assert_eq!(spans[request].0["parentSpanId"], parent);
    for (name, above, is_first) in [
        ("commit submission", request, true),
        ("wait", request, false),
        ("attempt", request, false),
        ("execute", "attempt", false),
        ("commit result", "attempt", false),
    ] {
        assert_eq!(
            (&spans[name].0["parentSpanId"], spans[name].1),
            (&spans[above].0["spanId"], is_first),
            "{name}"
        );
    }
}

#[test]
async fn audit_log_names_token_that_can_be_revoked() {
    let tokens = Tokens::new();
    let [user, root] =
        [("user", "submit"), ("root", "admin")].map(|(name, role)| tokens.draw(name, role, &[]));
    let log = tokens.file().with_file_name("audit");
    let cluster = Cluster::start(
        tokens
            .plan()
            .nodes(1)
            .bearing(&root)
            .arg(format!("--audit-log={}", log.display())),
    )
    .await;
    let (admin, user) = (cluster.any(), cluster.any().bearing(&user));
    user.lang("bash", "true").await;
    user.get("/about").await.expect(200);
    for client in [&user, &admin.bearing("invalid"), admin] {
        client.delete("/v1/cluster/nodes/9").await;
        client.delete("/v1/jobs?label=a").await;
    }
    let lines = std::fs::read_to_string(log).unwrap();
    let calls: Vec<Value> = lines
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let seen: Value = calls
        .iter()
        .map(|call| json!([call["owner"], call["path"], call["status"]]))
        .collect();
    assert_eq!(
        seen,
        json!([
            ["user", "/v1/cluster/nodes/9", 403],
            ["root", "/v1/cluster/nodes/9", 404],
            ["root", "/v1/jobs?label=a", 200]
        ])
    );

    let token = |words: &[&str]| {
        let output = program::command()
            .arg("token")
            .args(words)
            .arg("--file")
            .arg(tokens.file())
            .output()
            .unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let ids = [0, 1].map(|n| calls[n]["token"].as_str().unwrap());
    assert_eq!(
        token(&["revoke", ids[0]]),
        format!("revoked:\n{}  submit  user\n", ids[0])
    );
    assert!(token(&["revoke", "user"]).contains("no token has this id"));
    assert!(token(&["revoke", "root"]).contains("no token would be left"));
    assert_eq!(token(&["list"]), format!("{}  admin   root\n", ids[1]));
    eventually("the token is rejected", async || {
        let status = user.get("/v1/jobs").await.status;
        (status == 401).then_some(()).ok_or(status)
    })
    .await;
}

#[test]
async fn node_works_and_ends_while_nobody_reads_its_log() {
    use std::io::Write as _;

    let (_reader, mut log) = std::os::unix::net::UnixStream::pair().unwrap();
    log.set_nonblocking(true).unwrap();
    while log.write(b"full").is_ok() {}
    log.set_nonblocking(false).unwrap();

    let mut cluster = Cluster::start(Plan::new(Executor::Noop).nodes(1)).await;
    let client = cluster.any().clone();
    cluster.stop().await;
    let mut command = tokio::process::Command::from(cluster.node(1).settings().command());
    command
        .stdin(Stdio::piped())
        .stderr(std::os::fd::OwnedFd::from(log));
    let mut node = command.kill_on_drop(true).spawn().unwrap();
    eventually("the node is ready", async || {
        match Client::try_send(client.request(Method::GET, "/readyz")).await {
            Ok(answer) if answer.status == 200 => Ok(()),
            _ => Err("not yet"),
        }
    })
    .await;
    client
        .run(&json!({ "language": "bash", "source": "true" }))
        .await;

    // This closes its standard input, which tells it to end.
    let ended = tokio::time::timeout(LONG, node.wait()).await;
    assert!(ended.unwrap().unwrap().success());
}
