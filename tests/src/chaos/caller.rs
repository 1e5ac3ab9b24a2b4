//! A client that repeats each request at random nodes until it has the final answer.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::Value;

use super::cluster::ChaosCluster;
use super::history::Invariant;
use super::workload::{PATIENCE, PAUSE, is_overloaded, unexpected};
use crate::client::{Answer, Client};

/// Time limit for anything that a client waits for, once the faults are over.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(150);
/// Conflicts that end by themselves.
const TRANSIENT: [&str; 2] = [
    "urn:quorun:error:session-busy",
    "urn:quorun:error:older-nodes",
];

/// A request that can be repeated.
#[derive(Debug)]
pub(super) struct Request<'a> {
    method: Method,
    path: &'a str,
    key: Option<&'a str>,
    body: Vec<u8>,
    /// Statuses of a final answer.
    statuses: &'a [u16],
}

impl<'a> Request<'a> {
    /// Creates a request whose final answer has one of these statuses.
    pub(super) const fn new(method: Method, path: &'a str, statuses: &'a [u16]) -> Self {
        Self {
            method,
            path,
            key: None,
            body: Vec::new(),
            statuses,
        }
    }

    /// Sets the idempotency key.
    pub(super) const fn key(mut self, key: &'a str) -> Self {
        self.key = Some(key);
        self
    }

    pub(super) fn body(mut self, body: &impl ToString) -> Self {
        self.body = body.to_string().into_bytes();
        self
    }
}

/// A client of the whole cluster. Its methods return `None` after they have reported a violation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Caller<'a> {
    pub(super) cluster: &'a ChaosCluster,
    /// Set once the faults are over.
    pub(super) stop: &'a AtomicBool,
}

impl Caller<'_> {
    /// Returns a client of a random node. The choice does not follow from the seed, because the
    /// number of repetitions does not either.
    pub(super) fn any_node(self) -> (u64, Client) {
        let ids = self.cluster.ids();
        let node = ids[fastrand::usize(..ids.len())];
        (node, self.cluster.client(node, PATIENCE))
    }

    /// Returns whether a wait may continue. `since` is its start, which moves while faults come.
    pub(super) fn may_wait(self, since: &mut Instant) -> bool {
        if !self.stop.load(Ordering::Relaxed) {
            *since = Instant::now();
        }
        since.elapsed() < SETTLE_TIMEOUT
    }

    /// Reports a violation.
    pub(super) fn violated<T>(self, invariant: Invariant, what: String) -> Option<T> {
        self.cluster.history.violated(invariant, what);
        None
    }

    /// Reads a resource that must exist.
    pub(super) async fn get(self, path: &str) -> Option<Value> {
        let request = Request::new(Method::GET, path, &[200]);
        Some(self.send(request).await?.json())
    }

    /// Sends a POST with a key until it is completed.
    pub(super) async fn post(self, path: &str, key: &str, body: &Value) -> Option<Value> {
        let request = Request::new(Method::POST, path, &[200, 201]);
        Some(self.send(request.key(key).body(body)).await?.json())
    }

    /// Removes a resource. An earlier request without an answer may have done so already.
    pub(super) async fn delete(self, path: &str) -> Option<()> {
        let request = Request::new(Method::DELETE, path, &[204, 404]);
        self.send(request).await.map(drop)
    }

    /// Sends a request until a node gives the final answer.
    pub(super) async fn send(self, request: Request<'_>) -> Option<Answer> {
        let Request {
            method, path, key, ..
        } = &request;
        let what = format!("{method} {path} {}", key.unwrap_or_default());
        let mut since = Instant::now();
        while self.may_wait(&mut since) {
            let (node, client) = self.any_node();
            let mut http = client.request(method.clone(), path);
            if let Some(key) = key {
                http = http.header("Idempotency-Key", *key);
            }
            if let Ok(answer) = Client::try_send(http.body(request.body.clone())).await {
                match answer.status.as_u16() {
                    409 if TRANSIENT.iter().any(|kind| answer.json()["type"] == *kind) => {}
                    status if request.statuses.contains(&status) => return Some(answer),
                    202 => {}
                    _ if is_overloaded(&answer) => {}
                    _ => {
                        unexpected(self.cluster, &format!("{what} at node {node}"), &answer);
                        return None;
                    }
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
        let what = format!("{what} has no answer after the faults");
        self.violated(Invariant::I10, what)
    }
}
