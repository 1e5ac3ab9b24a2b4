//! The queue of finished spans, and the task that sends them to the collector.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use quorun_model::NodeId;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::attribute;
use super::collector::{Collector, Failure};

/// Maximum number of spans that wait for the collector. Further ones are dropped.
const WAITING: usize = 8192;
/// Maximum number of spans in a request, and the pause after one with fewer.
const BATCH: usize = 512;
const PAUSE: Duration = Duration::from_secs(1);
/// Longest pause between two attempts, unless the collector asks for more.
const MAX_BACKOFF: Duration = Duration::from_secs(16);
/// Time for which a request is repeated.
const RETRY_FOR: Duration = Duration::from_secs(300);
/// Minimum interval between two warnings.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// Way of finished spans to the exporter. Like the log, it belongs to the process.
static FINISHED: OnceLock<mpsc::Sender<Value>> = OnceLock::new();
/// Number of spans that have found the queue full since the last warning.
static DROPPED: AtomicU64 = AtomicU64::new(0);

/// Returns the place for a finished span, if there is an exporter and it has room.
pub(super) fn place() -> Option<mpsc::Permit<'static, Value>> {
    let place = FINISHED.get()?.try_reserve().ok();
    if place.is_none() {
        DROPPED.fetch_add(1, Ordering::Relaxed);
    }
    place
}

/// Sends the spans of this node to a collector, until `stop` is cancelled and none is left.
pub fn export(
    collector: Collector,
    cluster: &str,
    node: NodeId,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    let (finished, mut waiting) = mpsc::channel(WAITING);
    let _ = FINISHED.set(finished);
    let resource = [
        ("service.name", "quorun"),
        ("service.version", crate::VERSION),
        ("service.namespace", cluster),
        ("service.instance.id", &node.to_string()),
    ]
    .map(|(key, value)| attribute(key, &value.into()));
    Box::pin(async move {
        let mut next_warning = Instant::now();
        loop {
            let mut spans = Vec::new();
            let count = tokio::select! {
                biased;
                count = waiting.recv_many(&mut spans, BATCH) => count,
                () = stop.cancelled() => return,
            };
            let body = json!({ "resourceSpans": [{
                "resource": { "attributes": resource },
                "scopeSpans": [{ "scope": { "name": "quorun" }, "spans": spans }],
            }] });
            let failure = deliver(&collector, &body, &stop).await.err();
            if Instant::now() >= next_warning
                && (failure.is_some() || DROPPED.load(Ordering::Relaxed) > 0)
            {
                next_warning = Instant::now() + WARN_EVERY;
                warn!(
                    without_room = DROPPED.swap(0, Ordering::Relaxed),
                    "spans are dropped because the collector does not take them: {}",
                    failure.as_deref().unwrap_or("it was away or too slow")
                );
            }
            if count < BATCH {
                stop.run_until_cancelled(sleep(PAUSE)).await;
            }
        }
    })
}

/// Sends a request, and repeats it while the collector is unavailable. The error is the reason why
/// spans are lost.
async fn deliver(
    collector: &Collector,
    body: &Value,
    stop: &CancellationToken,
) -> Result<(), String> {
    let deadline = Instant::now() + RETRY_FOR;
    let mut backoff = PAUSE;
    loop {
        let (reason, asked) = match collector.send(body).await {
            Ok(()) => return Ok(()),
            Err(Failure::Rejected(reason)) => return Err(reason),
            Err(Failure::Unavailable { reason, pause }) => (reason, pause),
        };
        let pause = asked.max(backoff.mul_f64(0.5 + fastrand::f64() / 2.0));
        if stop.is_cancelled() || Instant::now() + pause > deadline {
            return Err(reason);
        }
        if backoff == PAUSE {
            warn!("spans wait for the collector: {reason}");
        }
        stop.run_until_cancelled(sleep(pause)).await;
        backoff = (backoff * 2).min(MAX_BACKOFF);
    }
}
