//! Delivery of spans to a collector that fails.

use std::time::{Duration, Instant};

use quorun_tests::{Cluster, Executor, LONG, Plan, eventually};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

/// Accepts a request with the token, sends this status and these headers or else nothing, and
/// returns the request's body.
async fn answer(listener: &TcpListener, head: Option<&str>, body: &Value) -> Vec<u8> {
    let accepted = tokio::time::timeout(LONG, listener.accept()).await;
    let mut stream = BufReader::new(accepted.unwrap().unwrap().0);
    let mut asked = String::new();
    while stream.read_line(&mut asked).await.unwrap() > 2 {}
    assert!(
        asked.contains("authorization: Bearer s3cret\r\n"),
        "{asked}"
    );
    let length = asked
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "));
    let mut spans = vec![0; length.unwrap().parse().unwrap()];
    stream.read_exact(&mut spans).await.unwrap();
    if let Some(head) = head {
        let answer = format!("HTTP/1.1 {head}\r\nConnection: close\r\n\r\n{body}");
        stream.write_all(answer.as_bytes()).await.unwrap();
    }
    spans
}

#[test]
async fn spans_are_repeated_until_collector_decides() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let headers = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&headers, "Authorization: Bearer s3cret\n").unwrap();
    let plan = Plan::new(Executor::Noop)
        .nodes(1)
        .arg(format!(
            "--otlp-url=http://{}",
            listener.local_addr().unwrap()
        ))
        .arg(format!("--otlp-headers-file={}", headers.path().display()));
    let mut cluster = Cluster::start(plan).await;
    let job = json!({ "language": "bash", "source": ":" });
    cluster.any().run(&job).await;

    let (none, began) = (json!({}), Instant::now());
    let spans = answer(&listener, Some("503 Busy\r\nRetry-After: 2"), &none).await;
    assert_eq!(answer(&listener, None, &none).await, spans);
    assert!(began.elapsed() >= Duration::from_secs(2));
    let partial = json!({ "partialSuccess": { "rejectedSpans": "1", "errorMessage": "too old" } });
    assert_eq!(answer(&listener, Some("200 OK"), &partial).await, spans);
    eventually("the node warns", async || {
        let log = cluster.node(1).log();
        log.contains("too old").then_some(()).ok_or(log)
    })
    .await;

    cluster.any().run(&job).await;
    let rejected = answer(&listener, Some("400 Bad Request"), &none).await;
    assert_ne!(rejected, spans);
    cluster.any().run(&job).await;
    assert_ne!(answer(&listener, Some("200 OK"), &none).await, rejected);
}
