//! Operator errors with the data directories of a whole cluster.
//!
//! Jobs accepted between two copies are lost by such errors, and the clients of the chaos run would
//! rightly report them. So the errors are made with copies of the directories, in a second cluster with
//! the same list of peers, while the first one is down.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use super::{ActiveFault, FaultResult, RECOVERY_TIMEOUT, TRIGGER_TIMEOUT};
use crate::Executor;
use crate::chaos::history::Invariant;
use crate::node::Node;
use crate::ports;

/// Polling interval.
const PAUSE: Duration = Duration::from_millis(50);

/// Polls until the block yields a value or the time is up.
macro_rules! until {
    ($look:block) => {{
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        loop {
            let seen = async { $look }.await;
            if seen.is_some() || Instant::now() >= deadline {
                break seen;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }};
}

/// A node that runs on a copy of another node's directory.
struct Twin {
    node: Node,
    /// Holds the data directory of the node.
    _copy: TempDir,
}

impl Twin {
    async fn status(&self) -> Option<Value> {
        let client = self.node.client().patience(Duration::from_secs(1));
        let request = client.request(reqwest::Method::GET, "/v1/cluster");
        let answer = crate::Client::try_send(request).await.ok()?;
        (answer.status == 200).then(|| answer.json())
    }

    async fn describe(&self) -> String {
        let state = self.status().await.map_or("is silent".to_owned(), |shown| {
            let (leader, applied) = (&shown["leader"], &shown["applied_index"]);
            format!("has leader {leader} at entry {applied}")
        });
        let log = self.node.log();
        format!("{state}: {}", log.lines().last().unwrap_or_default())
    }

    /// Returns whether the process has exited by itself with a message that names the cause.
    fn has_refused(&mut self) -> bool {
        const REASONS: [&str; 2] = ["has applied other entries", "has lost what was written"];
        let status = self.node.ended();
        let log = self.node.log();
        let last = log.lines().last().unwrap_or_default();
        !self.node.runs()
            && status.is_none_or(|status| !status.success())
            && REASONS.iter().any(|reason| last.contains(reason))
    }
}

impl ActiveFault<'_> {
    /// Copies the directories of running nodes one after another, stops all nodes, and restores the
    /// copies.
    pub(super) async fn copies(&mut self) -> FaultResult {
        let reserved = self.reserve(self.cluster().ids());
        let cluster = self.cluster();
        let mut order = cluster.ids();
        self.random.shuffle(&mut order);
        let mut copies = BTreeMap::new();
        for id in &order {
            cluster.node(*id).pause();
            copies.insert(*id, cluster.copy_of(*id));
            // A slow copy lets the others elect, so that the copies differ in their terms too.
            tokio::time::sleep(self.between(0, 2000)).await;
            cluster.resume(*id);
            let from = cluster.history.acknowledgements();
            let deadline = Instant::now() + TRIGGER_TIMEOUT;
            while cluster.history.acknowledgements() < from + 5 && Instant::now() < deadline {
                tokio::time::sleep(PAUSE).await;
            }
        }
        self.random.shuffle(&mut order);
        let mut twins = self.twins(copies);
        // The last node starts after the others have continued without it.
        let (last, first) = order.split_last().ok_or("there are no nodes")?;
        for id in first {
            start(&mut twins, *id);
        }
        // If the others have no leader, the last node may provide the missing vote.
        let _led = until!({
            let mut led = true;
            for id in first {
                let shown = twins[id].status().await.unwrap_or_default();
                led &= shown["leader"].is_u64();
            }
            led.then_some(())
        });
        start(&mut twins, *last);
        let settled = until!({ settled(&mut twins).await });
        let mut states = Vec::new();
        for id in &order {
            states.push(format!("node {id} {}", twins[id].describe().await));
        }
        drop(twins);
        self.back(&reserved).await?;
        settled.ok_or_else(|| {
            let what = format!(
                "nodes with copies of different moments neither agree nor stop:\n{}",
                states.join("\n")
            );
            cluster.history.violated(Invariant::I7, what.clone());
            what
        })
    }

    /// Removes the directories of a majority, and starts these nodes before the others.
    pub(super) async fn lost_disks(&mut self) -> FaultResult {
        let reserved = self.reserve(self.cluster().ids());
        let cluster = self.cluster();
        let mut lost = cluster.ids();
        self.random.shuffle(&mut lost);
        let left = lost.split_off(cluster.minority() + 1);
        for id in cluster.ids() {
            cluster.node(id).kill();
        }
        let mut copies = BTreeMap::new();
        for id in cluster.ids() {
            copies.insert(id, cluster.copy_of(id));
        }
        let mut twins = self.twins(copies);
        for id in &lost {
            let data = twins[id].node.data().to_owned();
            std::fs::remove_dir_all(data).map_err(|error| error.to_string())?;
            start(&mut twins, *id);
        }
        // A node that joined later joins again at its start. It forms no cluster and has no list of
        // peers.
        let listed = |id: &u64| cluster.node(*id).settings().join.is_none();
        let all_listed = cluster.ids().iter().all(listed);
        let waited = !all_listed
            || until!({
                for id in &lost {
                    let shown = twins[id].status().await?;
                    shown["waits_for"]
                        .as_array()
                        .filter(|nodes| !nodes.is_empty())?;
                }
                Some(())
            })
            .is_some();
        for id in &left {
            start(&mut twins, *id);
        }
        let refused = until!({
            let refused = |id| twins.get_mut(id).is_some_and(Twin::has_refused);
            if all_listed {
                return lost.iter().all(refused).then_some(());
            }
            for id in &left {
                twins[id].status().await?;
            }
            Some(())
        })
        .is_some();
        let mut led = false;
        for id in cluster.ids() {
            let shown = twins[&id].status().await.unwrap_or_default();
            led |= shown["leader"].is_u64();
        }
        drop(twins);
        self.back(&reserved).await?;
        if waited && refused && !led {
            return Ok(format!(
                "nodes {lost:?} were empty and have formed no cluster"
            ));
        }
        let what = format!(
            "nodes {lost:?} were empty: they have waited: {waited}, refused: {refused}; there is a leader: {led}"
        );
        cluster.history.violated(Invariant::I12, what.clone());
        Err(what)
    }

    /// Creates nodes that use these directories, and kills the real nodes. Starts none of the new ones.
    fn twins(&mut self, copies: BTreeMap<u64, TempDir>) -> BTreeMap<u64, Twin> {
        let cluster = self.cluster();
        self.injected_at = Some(Instant::now());
        for id in cluster.ids() {
            cluster.node(id).kill();
        }
        let first = ports::free(u16::try_from(copies.len()).unwrap_or(u16::MAX), &[]);
        let twin = |(http, (id, copy)): (u16, (u64, TempDir))| {
            let mut settings = cluster.node(id).settings().clone();
            settings.http = http;
            settings.data = copy.path().to_owned();
            // The programs of the real jobs must not run again.
            settings.executor = Executor::Noop;
            let log = copy.path().with_extension("log");
            let node = Node::new(settings, log);
            (id, Twin { node, _copy: copy })
        };
        (first..).zip(copies).map(twin).collect()
    }
}

fn start(twins: &mut BTreeMap<u64, Twin>, id: u64) {
    if let Some(twin) = twins.get_mut(&id) {
        twin.node.start();
    }
}

/// Returns a summary once each node has either refused to start or agrees with all others that run.
async fn settled(twins: &mut BTreeMap<u64, Twin>) -> Option<String> {
    let (mut refused, mut states) = (Vec::new(), Vec::new());
    let mut is_led = true;
    for (id, twin) in twins {
        if twin.has_refused() {
            refused.push(*id);
            continue;
        }
        let shown = twin.status().await?;
        // Another node can have reported the hash of its copy just before it refused.
        let nodes = shown["nodes"].as_array()?;
        let own = nodes.iter().find(|node| node["id"] == shown["node"])?;
        if own.to_string().contains("its ledger differs") {
            // It should have been refused before it applied anything.
            return None;
        }
        is_led &= shown["leader"].is_u64();
        states.push((shown["applied_index"].clone(), shown["state_hash"].clone()));
    }
    let agree = states.windows(2).all(|pair| pair[0] == pair[1]);
    // If the last node wins an election, the others refuse it, and no majority is left.
    let can_elect = states.len() > refused.len();
    (agree && !states.is_empty() && (is_led || !can_elect))
        .then(|| format!("{} agree, {refused:?} have refused", states.len()))
}
