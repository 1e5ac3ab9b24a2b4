//! The cluster under test: its nodes, the network between them, and the nodes that a fault has
//! reserved.
//!
//! A place is a fixed position in the cluster with its ports and its directory. It is numbered like
//! its first node. A node that replaces another one gets a new id in the same place.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use reqwest::Method;
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use super::history::{History, Invariant};
use crate::Executor;
use crate::client::Client;
use crate::engine::Sweep;
use crate::engine_proxy::EngineProxy;
use crate::node::{Join, Node, Settings};
use crate::proxy::Network;
use crate::shim::Shim;
use crate::{LONG, eventually, ports, say, settle};

/// Part of the directory's name of a node that was restored from a backup. It is another cluster, so its
/// executions do not count.
pub(super) const TWIN: &str = "restored-twin-";
/// Free space that a node finds on a disk without a fault, in MiB.
pub(super) const AMPLE_MB: u64 = 100_000;
/// Request timeout of a status query.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(20);

/// Size and configuration of a chaos cluster.
#[derive(Clone, Debug)]
pub struct Shape {
    /// Number of nodes.
    pub nodes: u16,
    /// Number of concurrent jobs on each node.
    pub slots: u32,
    /// Executor of the nodes.
    pub executor: Executor,
    /// Nodes whose power can fail.
    pub power_loss: PowerLossTargets,
    /// Additional options for every node.
    pub args: Vec<String>,
    /// Additional environment variables for every node.
    pub env: Vec<(String, String)>,
}

impl Default for Shape {
    fn default() -> Self {
        Self {
            nodes: 3,
            slots: 2,
            executor: Executor::Process,
            power_loss: PowerLossTargets::None,
            args: Vec::new(),
            env: Vec::new(),
        }
    }
}

/// Returns the label that only the node in this place has.
#[must_use]
pub fn label_of(place: u64) -> String {
    format!("place-{place}")
}

/// Nodes whose unsynced writes are tracked so that their power can fail. Tracking costs memory and
/// time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PowerLossTargets {
    /// No node.
    None,
    /// The last node.
    One,
    /// All nodes.
    All,
}

/// A cluster with fault injection for its nodes and links.
#[derive(Debug)]
pub struct ChaosCluster {
    nodes: BTreeMap<u64, Mutex<Node>>,
    clients: BTreeMap<u64, Client>,
    shims: BTreeMap<u64, Shim>,
    engines: BTreeMap<u64, EngineProxy>,
    pub(super) executor: Executor,
    sweep: OnceLock<Sweep>,
    /// The proxies between the nodes.
    pub network: Network,
    /// Everything that was observed.
    pub history: Arc<History>,
    /// Nodes that are reserved by a fault.
    reserved: Mutex<BTreeSet<u64>>,
    /// Ids of the nodes in each place, oldest first.
    node_ids: Mutex<BTreeMap<u64, Vec<u64>>>,
    /// End of the last pause in each place.
    resumed: Mutex<BTreeMap<u64, Instant>>,
    peers: BTreeMap<u64, u16>,
    directory: Option<TempDir>,
    is_kept: AtomicBool,
}

impl ChaosCluster {
    /// Starts a cluster and waits until it is ready.
    ///
    /// # Panics
    /// Panics if it does not become ready.
    pub async fn start(shape: &Shape, history: Arc<History>) -> Arc<Self> {
        let directory = tempfile::Builder::new()
            .prefix("quorun-chaos-")
            .tempdir()
            .expect("a directory for the nodes");
        let first = ports::free(2 * shape.nodes, &[]);
        let peers: BTreeMap<u64, u16> = (0..shape.nodes)
            .map(|n| (u64::from(n) + 1, first + shape.nodes + n))
            .collect();
        let network = Network::between(&peers).await;
        let list: Vec<_> = peers
            .iter()
            .map(|(id, port)| format!("{id}=127.0.0.1:{port}"))
            .collect();
        let mut nodes = BTreeMap::new();
        let mut clients = BTreeMap::new();
        let mut shims = BTreeMap::new();
        let mut engines = BTreeMap::new();
        for (n, id) in (0..).zip(peers.keys().copied()) {
            let mut args = shape.args.clone();
            args.extend([
                "--dial-override".to_owned(),
                network.dial_override(id, &peers),
                format!("--label={}", label_of(id)),
                format!(
                    "--free-mb-file={}",
                    free_path(directory.path(), id).display()
                ),
            ]);
            let data = directory.path().join(format!("node{id}"));
            let shim = Shim::new(&directory.path().join(format!("node{id}.shim")), &data);
            let mut env = shape.env.clone();
            env.extend(shim.env());
            shims.insert(id, shim);
            if shape.executor == Executor::Docker {
                let engine = EngineProxy::new(&directory.path().join(format!("engine{id}.sock")));
                env.push(engine.env());
                engines.insert(id, engine);
            }
            let settings = Settings {
                id,
                join: None,
                program: None,
                peers: list.join(","),
                http: first + n,
                cluster: format!("chaos-{}", std::process::id()),
                executor: shape.executor,
                slots: shape.slots,
                data,
                args,
                env,
                token: None,
            };
            let node = Node::new(settings, log_path(directory.path(), id));
            clients.insert(id, node.client().clone());
            nodes.insert(id, Mutex::new(node));
        }
        let cluster = Arc::new(Self {
            nodes,
            clients,
            shims,
            engines,
            executor: shape.executor,
            sweep: OnceLock::new(),
            network,
            history,
            reserved: Mutex::default(),
            resumed: Mutex::default(),
            node_ids: Mutex::new(peers.keys().map(|id| (*id, vec![*id])).collect()),
            peers,
            directory: Some(directory),
            is_kept: AtomicBool::new(std::env::var_os("QUORUN_KEEP").is_some()),
        });
        for id in cluster.ids() {
            cluster.set_free_mb(id, AMPLE_MB);
            cluster.node(id).start();
        }
        for id in cluster.ids() {
            let ready = cluster.until_ready(id, LONG).await;
            ready.unwrap_or_else(|why| panic!("node {id} is not ready: {why}"));
        }
        if let Some(sweep) = cluster.sweep_of(&cluster.clients[&1]).await {
            cluster.sweep.get_or_init(|| sweep);
        }
        let clients: Vec<_> = cluster.clients.values().collect();
        eventually("the cluster settles", async || {
            settle::check(&clients).await
        })
        .await;

        let power_loss = match shape.power_loss {
            PowerLossTargets::None => Vec::new(),
            PowerLossTargets::One => vec![cluster.tracked()],
            PowerLossTargets::All => cluster.ids(),
        };
        for id in power_loss {
            // Tracking starts after the first start: the shim keeps files with unsynced writes
            // open, and the first start writes a program that has to be executed.
            cluster.node(id).kill();
            cluster.shim(id).track(true);
            cluster.node(id).start();
            let ready = cluster.until_ready(id, LONG).await;
            ready.unwrap_or_else(|why| panic!("node {id} is not ready: {why}"));
        }
        cluster
    }

    /// Returns the directory with the nodes' data and logs.
    ///
    /// # Panics
    /// Never panics, because the directory exists as long as this value.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.directory.as_ref().expect("the directory").path()
    }

    /// Returns the log file of a place.
    #[must_use]
    pub fn log_path(&self, place: u64) -> PathBuf {
        log_path(self.directory(), place)
    }

    /// Ends the pause of a node.
    pub fn resume(&self, place: u64) {
        let mut resumed = self.resumed.lock().unwrap_or_else(PoisonError::into_inner);
        resumed.insert(place, Instant::now());
        self.node(place).resume();
    }

    /// Returns when the last pause of a node has ended.
    #[must_use]
    pub fn resumed_at(&self, place: u64) -> Option<Instant> {
        let resumed = self.resumed.lock().unwrap_or_else(PoisonError::into_inner);
        resumed.get(&place).copied()
    }

    /// Keeps the directory when this value is dropped.
    pub fn keep(&self) {
        self.is_kept.store(true, Ordering::Relaxed);
    }

    /// Returns whether programs run in sandboxes, where they reach no file of the test.
    #[must_use]
    pub fn has_sandboxes(&self) -> bool {
        self.executor != Executor::Process
    }

    /// Returns what removes the containers of a node's cluster, if there are any.
    pub(super) async fn sweep_of(&self, client: &Client) -> Option<Sweep> {
        if self.executor != Executor::Docker {
            return None;
        }
        let status = client.cluster().await;
        Some(Sweep::after_kill(status["cluster_id"].as_str()?))
    }

    /// Returns the control of a node's container engine.
    pub(super) fn engine(&self, place: u64) -> &EngineProxy {
        self.engines.get(&place).expect("a node with containers")
    }

    /// Sets the free space that a node finds on its disk, in MiB.
    pub(super) fn set_free_mb(&self, place: u64, free_mb: u64) {
        // The node must never read half a file.
        let path = free_path(self.directory(), place);
        let fresh = path.with_extension("new");
        std::fs::write(&fresh, free_mb.to_string()).expect("write the free space");
        std::fs::rename(fresh, path).expect("replace the free space");
    }

    /// Returns the id of the current node in a place.
    #[must_use]
    pub fn node_id_at(&self, place: u64) -> u64 {
        let node_ids = self.node_ids.lock().unwrap_or_else(PoisonError::into_inner);
        let node_ids = node_ids.get(&place).and_then(|node_ids| node_ids.last());
        node_ids.copied().unwrap_or(place)
    }

    /// Returns the ids of all nodes that each place has had.
    #[must_use]
    pub fn node_ids_by_place(&self) -> BTreeMap<u64, Vec<u64>> {
        let node_ids = self.node_ids.lock().unwrap_or_else(PoisonError::into_inner);
        node_ids.clone()
    }

    /// Returns the place of the node with this id, unless that node was replaced.
    pub(super) fn place_of(&self, name: u64) -> Option<u64> {
        let node_ids = self.node_ids.lock().unwrap_or_else(PoisonError::into_inner);
        let mut node_ids = node_ids.iter();
        node_ids
            .find(|(_, known)| known.last() == Some(&name))
            .map(|(place, _)| *place)
    }

    /// Returns whether a place reports that the node with this id is a voter and that no change of
    /// the voters is in progress.
    async fn is_voter(&self, place: u64, name: u64) -> bool {
        let shown = self.status(place).await.unwrap_or_default();
        let mut nodes = shown["nodes"].as_array().into_iter().flatten();
        shown["voters_changing"] == false
            && nodes.any(|node| node["id"] == name && node["role"] == "voter")
    }

    /// Replaces the node of a place, which is permanently down, with a new one that has an empty
    /// directory. Returns the new node's id once it is ready and votes.
    ///
    /// # Errors
    /// Returns an error if the new node does not get that far in time.
    pub async fn replace(&self, place: u64, patience: Duration) -> Result<u64, String> {
        let deadline = Instant::now() + patience;
        let old = self.node_id_at(place);
        let others: Vec<u64> = self.ids().into_iter().filter(|id| *id != place).collect();
        let shown = async |what: &(dyn Fn(&Value) -> bool + Sync), why: &str| loop {
            for other in &others {
                let shown = self.status(*other).await.unwrap_or_default();
                let mut nodes = shown["nodes"].as_array().into_iter().flatten();
                if nodes.any(what) {
                    return Ok(());
                }
            }
            if Instant::now() >= deadline {
                return Err(why.to_owned());
            }
            tokio::time::sleep(PAUSE).await;
        };
        // The address of a live node cannot be taken over.
        let dead = |node: &Value| node["id"] == old && node["alive"] == false;
        shown(&dead, "the old node is not known to be dead").await?;
        let urls: Vec<_> = others.iter().map(|id| self.clients[id].url()).collect();
        {
            let mut node = self.node(place);
            let data = node.data().to_owned();
            std::fs::remove_dir_all(&data).map_err(|error| error.to_string())?;
            node.settings().join = Some(Join {
                urls: urls.join(","),
                peer: self.peers[&place],
            });
            node.start();
        }
        self.until_ready(place, patience).await?;
        let name = loop {
            let shown = self.status(place).await.unwrap_or_default();
            match shown["node"].as_u64() {
                Some(name) => break name,
                None if Instant::now() >= deadline => return Err("it has no id".to_owned()),
                None => tokio::time::sleep(PAUSE).await,
            }
        };
        self.node_ids
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .entry(place)
            .or_default()
            .push(name);
        // While the voters change, a majority of the old ones is needed as well. So no other node
        // may be reserved before all nodes know the new voters.
        for id in self.unreserved().into_iter().chain([place]) {
            while !self.is_voter(id, name).await {
                if Instant::now() >= deadline {
                    return Err(format!("node {id} does not show that the new node votes"));
                }
                tokio::time::sleep(PAUSE).await;
            }
        }
        Ok(name)
    }

    /// Returns all places. They equal the initial node ids.
    #[must_use]
    pub fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    /// Returns the number of nodes that the cluster can lose.
    #[must_use]
    pub fn minority(&self) -> usize {
        (self.nodes.len() - 1) / 2
    }

    /// Returns a node. The guard must not be held across an await.
    ///
    /// # Panics
    /// Panics if there is no node with this id.
    pub fn node(&self, id: u64) -> MutexGuard<'_, Node> {
        let node = self.nodes.get(&id).expect("a node of the cluster");
        node.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a client of a node with a request timeout.
    ///
    /// # Panics
    /// Panics if there is no node with this id.
    #[must_use]
    pub fn client(&self, id: u64, patience: Duration) -> Client {
        self.clients[&id].patience(patience)
    }

    /// Returns the control of a node's disk and clock.
    ///
    /// # Panics
    /// Panics if there is no node with this id.
    #[must_use]
    pub fn shim(&self, id: u64) -> &Shim {
        &self.shims[&id]
    }

    /// Returns the node whose power can fail with [`PowerLossTargets::One`].
    #[must_use]
    pub fn tracked(&self) -> u64 {
        self.nodes.keys().copied().max().unwrap_or_default()
    }

    /// Reserves nodes for a fault until the returned value is dropped.
    #[must_use]
    pub fn reserve(self: &Arc<Self>, ids: impl IntoIterator<Item = u64>) -> Reservation {
        let ids: BTreeSet<u64> = ids.into_iter().collect();
        self.lock_reserved().extend(&ids);
        Reservation {
            cluster: Arc::clone(self),
            ids,
        }
    }

    /// Reserves a node for a fault. Returns `None` if another fault has it.
    #[must_use]
    pub fn try_reserve(self: &Arc<Self>, id: u64) -> Option<Reservation> {
        self.lock_reserved().insert(id).then(|| Reservation {
            cluster: Arc::clone(self),
            ids: BTreeSet::from([id]),
        })
    }

    fn lock_reserved(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.reserved.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the nodes that no fault has reserved.
    #[must_use]
    pub fn unreserved(&self) -> Vec<u64> {
        let reserved = self.lock_reserved();
        self.ids()
            .into_iter()
            .filter(|id| !reserved.contains(id))
            .collect()
    }

    /// Returns the cluster status as a node reports it, or `None` if it does not answer in time.
    pub async fn status(&self, id: u64) -> Option<Value> {
        let client = self.client(id, STATUS_TIMEOUT);
        let answer = Client::try_send(client.request(Method::GET, "/v1/cluster")).await;
        let answer = answer.ok().filter(|answer| answer.status == 200)?;
        serde_json::from_slice(&answer.body).ok()
    }

    /// Waits until there is a leader and returns it. The newest term that these nodes report
    /// decides, and the leader must be one of them.
    ///
    /// # Errors
    /// Returns an error if there is no leader in time.
    pub async fn leader_among(&self, ids: &[u64], patience: Duration) -> Result<u64, String> {
        let deadline = Instant::now() + patience;
        loop {
            let shown = futures::future::join_all(ids.iter().map(|id| self.status(*id))).await;
            let newest = shown
                .iter()
                .flatten()
                .max_by_key(|shown| shown["term"].as_u64());
            let leader = newest.and_then(|shown| shown["leader"].as_u64());
            let leader = leader.and_then(|leader| self.place_of(leader));
            if let Some(leader) = leader.filter(|leader| ids.contains(leader)) {
                return Ok(leader);
            }
            if Instant::now() >= deadline {
                return Err(format!("no leader among {ids:?} for {patience:?}"));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Waits until a node is ready. Restarts it if it could not listen on its port.
    ///
    /// # Errors
    /// Returns an error if the node exits for another reason or is not ready in time.
    pub async fn until_ready(&self, id: u64, patience: Duration) -> Result<(), String> {
        let client = self.client(id, Duration::from_secs(5));
        let deadline = Instant::now() + patience;
        loop {
            let why = match Client::try_send(client.request(Method::GET, "/readyz")).await {
                Ok(answer) if answer.status == 200 => return Ok(()),
                Ok(answer) => answer.text(),
                Err(error) => error.to_string(),
            };
            {
                let mut node = self.node(id);
                if let Some(status) = node.ended() {
                    let log = node.log();
                    let last = log.lines().last().unwrap_or_default();
                    // Another process may use the port for a moment.
                    if !last.contains("cannot listen") {
                        return Err(format!("it has ended ({status}): {last}"));
                    }
                    node.start();
                }
            }
            if Instant::now() >= deadline {
                return Err(why);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Returns the status and the last log lines of every node, for the message of a failed test.
    pub async fn diagnostics(&self) -> String {
        const LINES: usize = 40;
        let mut diagnostics = String::new();
        for id in self.ids() {
            let shown = self.status(id).await;
            let log = self.node(id).log();
            let lines: Vec<_> = log.lines().collect();
            let last = lines[lines.len().saturating_sub(LINES)..].join("\n");
            diagnostics += &format!("node {id} shows {shown:?}, and has logged\n{last}\n");
        }
        diagnostics
    }

    /// Waits until a node has exited by itself, and returns its last log line.
    ///
    /// # Errors
    /// Returns an error if the node still runs when the time is up.
    pub async fn until_ended(&self, id: u64, patience: Duration) -> Result<String, String> {
        let deadline = Instant::now() + patience;
        loop {
            {
                let mut node = self.node(id);
                if node.ended().is_some() {
                    let log = node.log();
                    return Ok(log.lines().last().unwrap_or_default().to_owned());
                }
            }
            if Instant::now() >= deadline {
                return Err(format!("node {id} still runs"));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Restarts nodes that have exited by themselves and reports each as a violation. Only a node
    /// that a fault has reserved may exit.
    pub async fn supervise(self: Arc<Self>) {
        loop {
            for id in self.unreserved() {
                let mut node = self.node(id);
                // A fault may have reserved it in the meantime.
                if !self.unreserved().contains(&id) {
                    continue;
                }
                if let Some(status) = node.ended() {
                    let log = node.log();
                    let last = log.lines().last().unwrap_or_default();
                    let what = format!("node {id} has ended by itself ({status}): {last}");
                    self.history.violated(Invariant::Processes, what);
                    node.start();
                }
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Ends all pauses, partitions and disk faults, starts all stopped nodes, and waits until every
    /// node is ready.
    pub async fn heal(&self, patience: Duration) {
        self.network.heal();
        self.shims.values().for_each(Shim::clear);
        for id in self.ids() {
            let mut node = self.node(id);
            node.ended();
            if node.runs() {
                node.signal(Signal::CONT);
            } else {
                node.start();
            }
        }
        for id in self.ids() {
            if let Err(why) = self.until_ready(id, patience).await {
                let what = format!("node {id} is not ready {patience:?} after the faults: {why}");
                self.history.violated(Invariant::I10, what);
            }
        }
    }

    /// Copies a node's directory, to be restored later.
    ///
    /// # Panics
    /// Panics if it cannot be copied.
    #[must_use]
    pub fn copy_of(&self, id: u64) -> TempDir {
        let copy = tempfile::Builder::new()
            .prefix("copy-")
            .tempdir_in(self.directory())
            .expect("a directory for a copy");
        copy_all(self.node(id).data(), copy.path()).expect("copy a node's directory");
        copy
    }

    /// Restores a copy of a node's directory.
    ///
    /// # Panics
    /// Panics if it cannot be put back.
    pub fn put_back(&self, id: u64, copy: &TempDir) {
        let data = self.node(id).data().to_owned();
        std::fs::remove_dir_all(&data).expect("remove a node's directory");
        copy_all(copy.path(), &data).expect("put a node's directory back");
    }
}

impl Drop for ChaosCluster {
    fn drop(&mut self) {
        for node in self.nodes.values() {
            let mut node = node.lock().unwrap_or_else(PoisonError::into_inner);
            node.kill();
            if std::thread::panicking() {
                node.show_log();
            }
        }
        self.engines.clear();
        drop(self.sweep.take());

        let Some(directory) = self.directory.take() else {
            return;
        };
        let path = directory.keep();
        if *self.is_kept.get_mut() {
            return say(&format!(
                "the nodes' directories and logs are in {}",
                path.display()
            ));
        }

        // Sandboxes of killed nodes need a moment to exit, and write until then.
        for _ in 0..100 {
            if std::fs::remove_dir_all(&path).is_ok() || !path.exists() {
                return;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        say(&format!("{} could not be removed", path.display()));
    }
}

fn free_path(directory: &Path, place: u64) -> PathBuf {
    directory.join(format!("node{place}.free"))
}

fn log_path(directory: &Path, place: u64) -> PathBuf {
    directory.join(format!("node{place}.log"))
}

/// Copies a directory without the files that jobs left in their sandboxes.
pub fn copy_all(from: &Path, to: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        let kind = entry.file_type()?;
        if kind.is_dir() {
            if entry.file_name() != "sandboxes" {
                copy_all(&entry.path(), &target)?;
            }
        } else if kind.is_file() {
            std::fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

/// Nodes that are reserved by a fault. Dropping this value releases them.
#[derive(Debug)]
pub struct Reservation {
    cluster: Arc<ChaosCluster>,
    ids: BTreeSet<u64>,
}

impl Reservation {
    /// Returns the places of the nodes.
    pub fn ids(&self) -> impl Iterator<Item = u64> {
        self.ids.iter().copied()
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut reserved = self.cluster.lock_reserved();
        reserved.retain(|id| !self.ids.contains(id));
    }
}
