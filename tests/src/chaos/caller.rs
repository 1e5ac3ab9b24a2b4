//! A client that repeats each request at random nodes until it has the final answer.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::{Value, json};

use super::cluster::ChaosCluster;
use super::history::Invariant;
use super::workload::{PATIENCE, PAUSE, is_overloaded, unexpected, was_cut_short};
use crate::client::{Answer, Client};

/// Time limit for anything that a client waits for, once the faults are over.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(150);
/// Conflicts that end by themselves.
const TRANSIENT: [&str; 2] = [
    "urn:quorun:error:session-busy",
    "urn:quorun:error:older-nodes",
];

/// Returns the path of the session with this id.
pub(super) fn path_of(id: &Value) -> String {
    format!("/v1/sessions/{}", id.as_str().unwrap_or_default())
}

/// Returns the path of the job or run in an answer.
pub(super) fn job_of(shown: &Value) -> String {
    format!("/v1/jobs/{}", shown["id"].as_str().unwrap_or_default())
}

/// Returns an unused idempotency key.
pub(super) fn new_key() -> String {
    fastrand::u64(..).to_string()
}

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
pub struct Caller<'a> {
    pub(super) cluster: &'a ChaosCluster,
    /// Set once the faults are over.
    pub(super) stop: &'a AtomicBool,
    /// Node that gets all requests in place of the cluster.
    only: Option<&'a Client>,
    /// Place of a node that gets no requests.
    avoided: Option<u64>,
}

impl<'a> Caller<'a> {
    pub(super) const fn new(cluster: &'a ChaosCluster, stop: &'a AtomicBool) -> Self {
        Self {
            cluster,
            stop,
            only: None,
            avoided: None,
        }
    }

    /// Creates the client of a fault. It waits only for a limited time, because the faults are not
    /// over before it has its answers.
    #[must_use]
    pub fn of_fault(cluster: &'a ChaosCluster) -> Self {
        static STOP: AtomicBool = AtomicBool::new(true);
        Self::new(cluster, &STOP)
    }

    /// Returns a client that sends nothing to the node in this place.
    #[must_use]
    pub const fn avoiding(mut self, place: u64) -> Self {
        self.avoided = Some(place);
        self
    }

    /// Returns a client that sends everything to one node, which may be of another cluster.
    pub(super) const fn only(mut self, client: &'a Client) -> Self {
        self.only = Some(client);
        self
    }

    /// Returns whether the faults are over.
    pub(super) fn is_over(self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Waits for some time, or until the faults are over.
    pub(super) async fn pause(self, time: Duration) {
        let end = Instant::now() + time;
        while !self.is_over() && Instant::now() < end {
            tokio::time::sleep(PAUSE.min(time)).await;
        }
    }

    /// Returns a client of a random node. The choice does not follow from the seed, because the
    /// number of repetitions does not either.
    pub(super) fn any_node(self) -> (u64, Client) {
        if let Some(client) = self.only {
            return (0, client.patience(PATIENCE));
        }
        let mut ids = self.cluster.ids();
        ids.retain(|id| Some(*id) != self.avoided);
        let node = ids[fastrand::usize(..ids.len())];
        (node, self.cluster.client(node, PATIENCE))
    }

    /// Returns whether a wait may continue. `since` is its start, which moves while faults come.
    pub(super) fn may_wait(self, since: &mut Instant) -> bool {
        if !self.is_over() {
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
    pub async fn get(self, path: &str) -> Option<Value> {
        let request = Request::new(Method::GET, path, &[200]);
        Some(self.send(request).await?.json())
    }

    /// Sends a POST with a key until it is completed.
    pub(super) async fn post(self, path: &str, key: &str, body: &Value) -> Option<Value> {
        let request = Request::new(Method::POST, path, &[200, 201]);
        Some(self.send(request.key(key).body(body)).await?.json())
    }

    /// Creates a session with a container. Returns its path.
    pub(super) async fn session(self, key: &str, files: &[Value]) -> Option<String> {
        // A new cluster refuses `disk_mb` until its sessions have containers.
        let body = json!({ "language": "bash", "files": files, "limits": { "disk_mb": 512 } });
        Some(path_of(&self.post("/v1/sessions", key, &body).await?["id"]))
    }

    /// Sends a run to a session, and returns its result.
    pub(super) async fn run(self, session: &str, key: &str, body: &Value) -> Option<Value> {
        self.post(&format!("{session}/runs?wait=3"), key, body)
            .await
    }

    /// Runs a command that may act twice, until no fault keeps it from ending and being saved.
    pub(super) async fn insist(self, session: &str, command: &str) -> Option<Value> {
        // The host may be busy.
        let body = json!({ "command": command, "limits": { "wall_ms": 180_000 } });
        let mut since = Instant::now();
        loop {
            let key = new_key();
            let shown = self.run(session, &key, &body).await?;
            if shown["verdict"] == "accepted" && shown["not_saved"].is_null() {
                return Some(shown);
            }
            if shown["verdict"] != "accepted" && !was_cut_short(&shown)
                || !self.may_wait(&mut since)
            {
                let what = format!("`{command}` fails in {session}: {shown}");
                return self.violated(Invariant::I13, what);
            }
            tokio::time::sleep(PAUSE).await;
        }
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
                    status if request.statuses.contains(&status) => {
                        let text = answer.text();
                        if text.contains("internal_error")
                            && let Ok(shown) = serde_json::from_str(&text)
                        {
                            self.cluster.history.note_if_given_up(&shown);
                        }
                        return Some(answer);
                    }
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
