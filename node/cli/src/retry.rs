//! Requests of long commands, which outlast overload and the loss of a node.

use std::time::{Duration, Instant};

use http::{HeaderName, Method, StatusCode, header};
use quorun_api::job::Job;
use quorun_api::words::JobState;
use quorun_client::error::{ErrorResponse, NoAnswer};
use quorun_client::{Client, IDEMPOTENCY_KEY, parse, read, success_body};
use serde_json::Value;

/// Maximum time for which one request is retried while nodes reject it.
const RETRY_TIMEOUT: Duration = Duration::from_secs(600);
/// Pause before a rejected request is retried, unless the node sends `Retry-After`.
const PAUSE: Duration = Duration::from_secs(1);
/// Time after which a silent node is passed over. It is longer than any request waits for its job.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(90);

/// Posts a request with a new idempotency key, so that it can be retried on another node.
pub(crate) async fn post_once(
    client: &Client,
    path: &str,
    request: &Value,
) -> anyhow::Result<Value> {
    send_once(client, Method::POST, path, request).await
}

/// Like [`post_once`], with any method.
pub(crate) async fn send_once(
    client: &Client,
    method: Method,
    path: &str,
    request: &Value,
) -> anyhow::Result<Value> {
    let key = uuid::Uuid::now_v7().to_string();
    let headers = [(IDEMPOTENCY_KEY, key.as_str())];
    let answer = client.send_with(method, path, Some(request), &headers);
    success_body(answer.await?).await
}

/// Waits for the job of an answer. Returns it once it has finished, also as it was received.
pub async fn finished(client: &Client, mut body: Value) -> anyhow::Result<(Value, Job)> {
    let mut job: Job = parse(&body)?;
    let id = job.id;
    while job.state != JobState::Finished {
        let path = format!("/v1/jobs/{id}?wait=60");
        let asked = Instant::now();
        body = ask(client, Method::GET, &path, None, &[]).await?;
        job = parse(&body)?;
        if job.state != JobState::Finished && asked.elapsed() < PAUSE {
            // The node returned early because it is shutting down.
            client.next_node();
            tokio::time::sleep(PAUSE).await;
        }
    }
    Ok((body, job))
}

/// Returns whether an error says that the cluster has too much to do.
pub fn is_busy(error: &anyhow::Error) -> bool {
    let status = error.downcast_ref().map(ErrorResponse::status);
    matches!(
        status,
        Some(StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE)
    )
}

/// Repeats a step of several requests while the cluster is busy, with growing pauses.
pub async fn while_busy<T>(mut step: impl AsyncFnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let deadline = Instant::now() + RETRY_TIMEOUT;
    let mut pause = PAUSE;
    loop {
        match step().await {
            Err(error) if is_busy(&error) && Instant::now() < deadline => {
                if pause == 4 * PAUSE {
                    let cause = crate::printable::line(&format!("{error:#}"));
                    eprintln!("quorun: waiting for the cluster: {cause}");
                }
                tokio::time::sleep(pause).await;
                pause = (2 * pause).min(30 * PAUSE);
            }
            ended => return ended,
        }
    }
}

/// Sends a request, and retries it while nodes reject it temporarily (429 or 5xx) or do not answer.
pub async fn ask(
    client: &Client,
    method: Method,
    path: &str,
    body: Option<&Value>,
    headers: &[(HeaderName, &str)],
) -> anyhow::Result<Value> {
    let mut first_failure = None;
    loop {
        let exchange = async {
            let answer = client
                .send_with(method.clone(), path, body, headers)
                .await?;
            let after = answer.headers().get(header::RETRY_AFTER);
            let after = after.and_then(|value| value.to_str().ok()?.parse().ok());
            anyhow::Ok((after, read(answer).await?))
        };
        let asked = client.base();
        let answer = tokio::time::timeout(ANSWER_TIMEOUT, exchange)
            .await
            .unwrap_or_else(|_| {
                if client.base() == asked {
                    client.next_node();
                }
                Err(NoAnswer(format!(
                    "no response from {asked} within {ANSWER_TIMEOUT:?}"
                ))
                .into())
            });
        let (pause, error) = match answer {
            Ok((after, (status, body))) => {
                if status.is_success() {
                    return Ok(body);
                }
                let refused = ErrorResponse::new(status, body).into();
                if status != StatusCode::TOO_MANY_REQUESTS && !status.is_server_error() {
                    return Err(refused);
                }
                (after.map_or(PAUSE, Duration::from_secs), refused)
            }
            Err(error) => (PAUSE, error),
        };
        // A node that does not answer may be restarting. If none answers for longer, the cluster is
        // down.
        let timeout = if error.is::<ErrorResponse>() {
            RETRY_TIMEOUT
        } else {
            RETRY_TIMEOUT / 20
        };
        if first_failure.get_or_insert_with(Instant::now).elapsed() > timeout {
            return Err(error);
        }
        // Random jitter spreads the retries of concurrent requests.
        tokio::time::sleep(pause.mul_f32(1.0 + fastrand::f32() / 4.0)).await;
    }
}
