//! Operations: replacing, restarting and draining nodes, and moving the leadership.

use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::Value;

use super::{ActiveFault, FaultResult, LEADER_TIMEOUT, RECOVERY_TIMEOUT, TRIGGER_TIMEOUT};
use crate::chaos::cluster::Reservation;
use crate::chaos::history::Invariant;
use crate::client::Client;

impl ActiveFault<'_> {
    /// Replaces a node that is permanently down with a new one.
    pub(super) async fn replace(&mut self, reserved: Reservation) -> FaultResult {
        let place = self.nodes[0];
        let name = self.cluster().replace(place, RECOVERY_TIMEOUT).await;
        drop(reserved);
        match name {
            Ok(name) => Ok(format!("node {name} is in the place of node {place}")),
            Err(why) => {
                let what = format!("no new node in the place of node {place}: {why}");
                self.cluster()
                    .history
                    .violated(Invariant::I10, what.clone());
                Err(what)
            }
        }
    }

    pub(super) async fn rolling_restart(&mut self) -> FaultResult {
        let cluster = self.cluster();
        let began = Instant::now();
        self.injected_at = Some(began);
        for id in cluster.ids() {
            let reserved = self.reserve(vec![id]);
            self.stop(id).await;
            self.back(&reserved).await?;
        }
        Ok(format!(
            "all nodes, one after the other, in {:?}",
            began.elapsed()
        ))
    }

    /// Sends SIGTERM to a reserved node, and waits for its end.
    pub(super) async fn stop(&self, id: u64) {
        let cluster = self.cluster();
        cluster.node(id).signal(rustix::process::Signal::TERM);
        if let Err(why) = cluster.until_ended(id, RECOVERY_TIMEOUT).await {
            let what = format!("after SIGTERM {why}");
            cluster.history.violated(Invariant::Processes, what);
            cluster.node(id).kill();
        }
    }

    async fn ask(&self, method: Method, path: &str, body: Option<Value>) -> FaultResult {
        let cluster = self.cluster();
        let unreserved = cluster.unreserved();
        let id = unreserved.first().ok_or("no node is free")?;
        let client = cluster.client(*id, Duration::from_secs(15));
        let mut request = client.request(method, path);
        if let Some(body) = body {
            request = request.json(&body);
        }
        match Client::try_send(request).await {
            Ok(answer) if answer.status.is_success() => Ok(answer.text()),
            Ok(answer) => Err(format!("{path}: {} {}", answer.status, answer.text())),
            Err(error) => Err(format!("{path}: {error}")),
        }
    }

    pub(super) async fn move_leader(&mut self) -> FaultResult {
        let cluster = self.cluster();
        let leader = cluster
            .leader_among(&cluster.unreserved(), LEADER_TIMEOUT)
            .await?;
        let mut others = cluster.unreserved();
        others.retain(|id| *id != leader);
        let to = *self.random.choice(&others).ok_or("no follower is free")?;
        self.nodes = vec![leader, to];
        self.injected_at = Some(Instant::now());
        let body = serde_json::json!({ "node": cluster.node_id_at(to) });
        self.ask(Method::POST, "/v1/cluster/leader", Some(body))
            .await?;
        let deadline = Instant::now() + TRIGGER_TIMEOUT;
        while cluster
            .leader_among(&cluster.unreserved(), LEADER_TIMEOUT)
            .await?
            == leader
        {
            if Instant::now() >= deadline {
                return Err(format!("node {leader} still leads"));
            }
        }
        Ok(format!("from node {leader} to node {to}"))
    }

    pub(super) async fn drain(&mut self) -> FaultResult {
        let cluster = self.cluster();
        let unreserved = cluster.unreserved();
        let id = *self.random.choice(&unreserved).ok_or("no node is free")?;
        self.nodes = vec![id];
        self.injected_at = Some(Instant::now());
        let time = self.between(500, 3000);
        self.drained(id, async { tokio::time::sleep(time).await })
            .await?;
        Ok(format!("node {id} for {time:?}"))
    }

    /// Keeps a node drained during a call.
    pub(super) async fn drained<T>(
        &self,
        id: u64,
        call: impl Future<Output = T>,
    ) -> Result<T, String> {
        let path = format!("/v1/cluster/nodes/{}/drain", self.cluster().node_id_at(id));
        let draining = |on: bool| Some(serde_json::json!({ "draining": on }));
        self.ask(Method::POST, &path, draining(true)).await?;
        let shown = self.wait_until_draining(id, true).await;
        let result = call.await;
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        while let Err(why) = self.ask(Method::POST, &path, draining(false)).await {
            if Instant::now() >= deadline {
                return Err(why);
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        shown?;
        self.wait_until_draining(id, false).await?;
        Ok(result)
    }

    async fn wait_until_draining(&self, id: u64, draining: bool) -> Result<(), String> {
        let cluster = self.cluster();
        let deadline = Instant::now() + TRIGGER_TIMEOUT;
        loop {
            for at in cluster.unreserved() {
                let shown = cluster.status(at).await.unwrap_or_default();
                let nodes = shown["nodes"].as_array().cloned().unwrap_or_default();
                if nodes.iter().any(|node| {
                    node["id"] == cluster.node_id_at(id) && node["draining"] == draining
                }) {
                    return Ok(());
                }
            }
            if Instant::now() >= deadline {
                return Err(format!(
                    "nobody shows that draining of node {id} is {draining}"
                ));
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}
