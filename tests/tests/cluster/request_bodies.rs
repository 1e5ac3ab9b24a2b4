//! The memory that request bodies take, whatever their shape.

use std::net::{IpAddr, Ipv4Addr};

use futures::{SinkExt as _, StreamExt as _};
use quorun_tests::{Client, Cluster, Executor, Plan, say};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::Message;

/// Routes that parse large bodies, with the text before and after any JSON value in a body of theirs.
const ROUTES: [(&str, &str, &str); 12] = [
    (
        "/v1/jobs",
        r#"{"language":"python","source":"1","function":"f","tests":[{"arguments":["#,
        "]}]}",
    ),
    (
        "/v1/jobs/batch",
        r#"{"jobs":[{"language":"python","source":"1","function":"f","tests":[{"arguments":["#,
        "]}]}]}",
    ),
    (
        "/v1/problems/large",
        r#"{"tests":[{"expected":""}],"content":{"a":"#,
        "}}",
    ),
    ("/v1/sessions", r#"{"env":"#, "}"),
    (
        "/mcp",
        r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"run_code","arguments":{"a":"#,
        "}}}",
    ),
    (
        "/submissions",
        r#"{"language_id":71,"source_code":"1","a":"#,
        "}",
    ),
    (
        "/submissions/batch",
        r#"{"submissions":[{"language_id":71,"source_code":"#,
        "}]}",
    ),
    (
        "/api/v2/execute",
        r#"{"language":"python","version":"*","files":[{"content":"1"}],"a":"#,
        "}",
    ),
    ("/run_code", r#"{"a":"#, "}"),
    ("/run_jupyter", r#"{"cells":"#, "}"),
    (
        "/jobe/index.php/restapi/runs",
        r#"{"run_spec":{"language_id":"python3","sourcecode":"1","a":"#,
        "}}",
    ),
    ("/e2b/sandboxes", r#"{"a":"#, "}"),
];

fn list(item: &str, count: usize) -> String {
    format!("[{}{item}]", format!("{item},").repeat(count - 1))
}

async fn start() -> Cluster {
    Cluster::start(Plan::new(Executor::Noop).nodes(1)).await
}

/// Sends a body from the loopback address that ends in `from`. Returns the status and the response.
async fn send(client: &Client, from: u8, path: &str, body: bytes::Bytes) -> Option<(u16, String)> {
    let address = IpAddr::V4(Ipv4Addr::new(127, 0, 0, from));
    let http = reqwest::Client::builder().no_proxy().local_address(address);
    let http = http.build().unwrap();
    let url = format!("{}{path}", client.url());
    let request = if path.starts_with("/v1/problems") {
        http.put(url)
    } else {
        http.post(url)
    };
    let request = request.header("Idempotency-Key", fastrand::u64(..));
    // A node that refuses a body unread may close the connection before all of it is sent.
    let response = request.body(body).send().await.ok()?;
    Some((response.status().as_u16(), response.text().await.ok()?))
}

fn peak_mib(cluster: &mut Cluster) -> u64 {
    let status = format!("/proc/{}/status", cluster.node(1).pid().unwrap());
    let status = std::fs::read_to_string(status).unwrap();
    let line = status
        .lines()
        .find(|line| line.starts_with("VmHWM:"))
        .unwrap();
    line.split_whitespace()
        .nth(1)
        .unwrap()
        .parse::<u64>()
        .unwrap()
        >> 10
}

#[test]
async fn too_many_values_are_refused_on_every_route() {
    let mut cluster = start().await;
    let before = peak_mib(&mut cluster);
    let client = cluster.any();
    let objects = list(r#"{"":0}"#, 400_000);
    for (path, head, tail) in ROUTES {
        let body = format!("{head}{objects}{tail}");
        let (status, text) = send(client, 1, path, body.into()).await.unwrap();
        assert_eq!(status, 413, "{path}: {text}");
        assert!(text.contains("values"), "{path}: {text}");
    }
    let package = client.post("/api/v2/packages", vec![b' '; 1 << 20]).await;
    assert!(package.text().contains("larger than"), "{}", package.text());
    let form = "a&".repeat(200_000);
    assert_eq!(client.post("/submissions", form).await.status, 413);

    let url = format!("ws://{}/api/v2/connect", client.address());
    let stream = TcpStream::connect(client.address()).await.unwrap();
    let (mut socket, _) = tokio_tungstenite::client_async(url, stream).await.unwrap();
    let message = format!(r#"{{"a":{}}}"#, list("{}", 30_000));
    socket.send(Message::text(message)).await.unwrap();
    let answer = socket.next().await.unwrap().unwrap().into_text().unwrap();
    assert!(answer.contains("values, but the limit is"), "{answer}");

    let grown = peak_mib(&mut cluster) - before;
    assert!(grown < 60, "the node has grown by {grown} MiB");
}

#[test]
async fn long_arguments_and_brackets_in_text_are_accepted() {
    let cluster = start().await;
    let (path, head, tail) = ROUTES[0];
    let arguments = list("7", 400_000);
    let body = format!(r#"{head}{arguments}]}},{{"arguments":[{arguments}{tail}"#);
    let (status, text) = send(cluster.any(), 1, path, body.into()).await.unwrap();
    assert_eq!(status, 202, "{text}");

    let source = "{},".repeat(100_000);
    let job = serde_json::json!({ "language_id": 71, "source_code": source });
    cluster
        .any()
        .post_json("/submissions", &job)
        .await
        .expect(201);
    assert_eq!(cluster.any().lang("python", &source).await.status, 200);
}

#[test(long)]
async fn concurrent_bodies_of_the_worst_shapes_fit_into_a_gibibyte() {
    let mut cluster = start().await;
    let client = cluster.any().clone();
    let refused = client.post("/v1/jobs", vec![b' '; 30 << 20]).await;
    let largest = refused.problem(413, "too-large")["limit"].as_u64().unwrap() as usize;

    for (path, head, tail) in ROUTES {
        // Each has nearly as many values as one of the limits allows, and a string fills the rest.
        let shapes = [
            list(r#"{"":0}"#, 340_000),
            list("0", 3_900_000),
            list(r#"{"":0}"#, 21_000),
            "0".to_owned(),
        ];
        for values in shapes {
            let unfilled = format!("{head}{values}{tail}");
            let text = "x".repeat(largest - unfilled.len() - 8);
            let filled = format!(r#"{head}[{values},"{text}"]{tail}"#);
            for body in [unfilled, filled].map(bytes::Bytes::from) {
                let requests = (1..=32).map(|from| send(&client, from, path, body.clone()));
                let answers = futures::future::join_all(requests).await;
                let mut statuses = answers.iter().flatten().map(|(status, _)| *status);
                assert!(
                    statuses.any(|status| status < 500 && status != 429),
                    "{path}"
                );
            }
        }
        let peak = peak_mib(&mut cluster);
        say(&format!("{path}: peak of {peak} MiB so far"));
        assert!(peak < 1024, "{path}: {peak} MiB");
    }
}
