//! A cluster of several nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::Executor;
use crate::client::Client;
use crate::engine::Sweep;
use crate::node::{Join, Node, Settings};
use crate::{LONG, eventually, ports, settle};

/// Number of attempts to start a cluster when other processes take its ports.
const STARTS: u32 = 5;

/// Variable and value of the nodes' election timeout. Many clusters share the host's cores and
/// its disk. With the default, their leaders would change in tests that are not about elections.
pub const ELECTION_MS: (&str, &str) = ("QUORUN_ELECTION_MS", "500");

/// Configuration of a cluster.
#[derive(Clone, Debug)]
pub struct Plan {
    nodes: u16,
    slots: u32,
    executor: Executor,
    args: Vec<String>,
    env: Vec<(String, String)>,
    name: String,
    program: Option<PathBuf>,
    token: Option<String>,
}

impl Plan {
    /// Returns the default: three nodes with two slots each.
    #[must_use]
    pub fn new(executor: Executor) -> Self {
        // The name becomes part of the cluster's id, and of the labels of its containers.
        let now = std::time::SystemTime::UNIX_EPOCH
            .elapsed()
            .map_or(0, |time| time.as_nanos());
        Self {
            nodes: 3,
            slots: 2,
            executor,
            args: Vec::new(),
            env: vec![(ELECTION_MS.0.to_owned(), ELECTION_MS.1.to_owned())],
            program: None,
            token: None,
            name: format!("test-{}-{now:x}", std::process::id()),
        }
    }

    /// Uses the default election timeout. The leader may then change at any time.
    #[must_use]
    pub fn shipped_timing(mut self) -> Self {
        self.env.retain(|(name, _)| name != ELECTION_MS.0);
        self
    }

    /// Sets the executor of the nodes.
    #[must_use]
    pub const fn executor(mut self, executor: Executor) -> Self {
        self.executor = executor;
        self
    }

    /// Sets the number of nodes.
    #[must_use]
    pub const fn nodes(mut self, nodes: u16) -> Self {
        self.nodes = nodes;
        self
    }

    /// Sets the number of concurrent jobs on each node.
    #[must_use]
    pub const fn slots(mut self, slots: u32) -> Self {
        self.slots = slots;
        self
    }

    /// Uses another program than the one under test, such as an older version.
    #[must_use]
    pub fn program(mut self, program: PathBuf) -> Self {
        self.program = Some(program);
        self
    }

    /// Adds an option for every node.
    #[must_use]
    pub fn arg(mut self, arg: impl Into<String>) -> Self {
        self.args.push(arg.into());
        self
    }

    /// Adds an environment variable for every node.
    #[must_use]
    pub fn env(mut self, name: &str, value: &str) -> Self {
        self.env.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets the token that the harness authenticates with. All nodes need to know it.
    #[must_use]
    pub fn bearing(mut self, token: &str) -> Self {
        self.token = Some(token.to_owned());
        self
    }

    /// Creates the nodes on free ports without starting them.
    fn lay_out(&self, directory: &TempDir) -> BTreeMap<u64, Node> {
        let first = ports::free(2 * self.nodes, &[]);
        let peers: Vec<_> = (0..self.nodes)
            .map(|n| format!("{}=127.0.0.1:{}", n + 1, first + self.nodes + n))
            .collect();
        (0..self.nodes)
            .map(|n| {
                let id = u64::from(n) + 1;
                let settings = Settings {
                    id,
                    peers: peers.join(","),
                    join: None,
                    http: first + n,
                    cluster: self.name.clone(),
                    executor: self.executor,
                    slots: self.slots,
                    data: directory.path().join(format!("node{id}")),
                    program: self.program.clone(),
                    args: self.args.clone(),
                    env: self.env.clone(),
                    token: self.token.clone(),
                };
                let log = directory.path().join(format!("node{id}.log"));
                (id, Node::new(settings, log))
            })
            .collect()
    }
}

/// A cluster of processes. Dropping this value stops the nodes and removes their data.
#[derive(Debug)]
pub struct Cluster {
    nodes: BTreeMap<u64, Node>,
    directory: Option<TempDir>,
    sweep: Option<Sweep>,
}

impl Cluster {
    /// Starts three nodes with the process executor, and lets them settle.
    pub async fn of_processes() -> Self {
        Self::start(Plan::new(Executor::Process)).await
    }

    /// Starts a cluster and lets it [settle](Self::settle). If the harness may not read the
    /// cluster's state, it waits only until all nodes are ready.
    pub async fn start(plan: Plan) -> Self {
        let mut cluster = Self::start_unready(plan).await;
        cluster.restart_all().await;
        if cluster.any().get("/v1/cluster").await.status == 200 {
            cluster.settle().await;
            cluster.await_eligibility().await;
        }
        cluster
    }

    /// Waits until a leader counts all nodes as eligible for work. It shows them as ready a moment earlier.
    async fn await_eligibility(&self) {
        let line = format!("eligible={:?}", BTreeSet::from_iter(self.nodes.keys()));
        eventually("all nodes are eligible for work", async || {
            match self.nodes.values().any(|node| node.log().contains(&line)) {
                true => Ok(()),
                false => Err(format!("no log has {line}")),
            }
        })
        .await;
    }

    /// Forms a cluster of the nodes 1 and 2. A member that has never started may be of an older
    /// version, so they keep to the rules that a new cluster begins with until node 3 starts.
    ///
    /// # Panics
    /// Panics if a data directory cannot be removed.
    pub async fn start_without_third(plan: Plan) -> Self {
        let mut cluster = Self::start_unready(plan.arg("--form-incomplete")).await;
        cluster.kill_all();
        for node in cluster.nodes() {
            std::fs::remove_dir_all(node.data()).expect("remove a data directory");
        }
        cluster.node(1).start();
        cluster.node(2).restart().await;
        eventually("node 1 is ready", async || cluster.node(1).ready().await).await;
        cluster
    }

    /// Starts the processes and waits until they listen on their ports, but not until they are
    /// ready.
    ///
    /// # Panics
    /// Panics if the nodes do not stay up.
    pub async fn start_unready(plan: Plan) -> Self {
        let directory = tempfile::Builder::new()
            .prefix("quorun-test-")
            .tempdir()
            .expect("a directory for the nodes");
        let mut cluster = Self {
            nodes: BTreeMap::new(),
            directory: None,
            sweep: None,
        };
        for _ in 0..STARTS {
            cluster.nodes = plan.lay_out(&directory);
            for node in cluster.nodes.values_mut() {
                node.start();
            }
            if cluster.answers().await {
                cluster.directory = Some(directory);
                if plan.executor == Executor::Docker {
                    cluster.sweep = Some(Sweep::after_kill(&cluster.id().await));
                }
                return cluster;
            }
            eprintln!("a port was taken in the meantime, starting the nodes on others");
            cluster.nodes.clear();
            for entry in std::fs::read_dir(directory.path())
                .into_iter()
                .flatten()
                .flatten()
            {
                let _ = std::fs::remove_dir_all(entry.path());
                let _ = std::fs::remove_file(entry.path());
            }
        }
        panic!("no cluster in {STARTS} starts: others take the ports");
    }

    /// Waits until every process answers. Returns `false` if one has exited because its port was
    /// taken.
    async fn answers(&mut self) -> bool {
        for node in self.nodes.values_mut() {
            let alive = eventually("a node answers", async || {
                match node.ready().await {
                    Ok(()) => Ok(true),
                    Err(reason) if reason.contains("cannot listen") => Ok(false),
                    // The node answers, but is not ready.
                    Err(reason) if reason.starts_with('{') => Ok(true),
                    Err(reason) => Err(reason),
                }
            })
            .await;
            if !alive {
                return false;
            }
        }
        true
    }

    /// Adds a node to the cluster and waits until it is ready. Returns its id.
    pub async fn join(&mut self) -> u64 {
        let settings = self.joining();
        self.start_joining(settings).await
    }

    /// Returns the settings of a node that joins this cluster.
    ///
    /// # Panics
    /// Panics if the cluster has no nodes.
    #[must_use]
    pub fn joining(&mut self) -> Settings {
        let first = ports::free(2, &[]);
        let urls: Vec<_> = self
            .clients()
            .iter()
            .map(|client| client.url().to_owned())
            .collect();
        let model = self.nodes.values_mut().next().expect("a node").settings();
        let mut settings = model.clone();
        let directory = self.directory.as_ref().expect("a directory").path();
        settings.join = Some(Join {
            urls: urls.join(","),
            peer: first + 1,
        });
        settings.http = first;
        settings.data = directory.join(format!("joined-{first}"));
        settings
    }

    /// Starts a node that gets its id from the cluster. Returns the id once the node is ready.
    pub async fn start_joining(&mut self, settings: Settings) -> u64 {
        let log = settings.data.with_extension("log");
        let mut node = Node::new(settings, log);
        node.start();
        let id = eventually("the cluster gives the new node an id", async || {
            if let Some(status) = node.ended() {
                node.show_log();
                panic!("the new node has ended: {status}");
            }
            let request = node.client().request(reqwest::Method::GET, "/v1/cluster");
            let answer = Client::try_send(request).await.map_err(|e| e.to_string())?;
            answer.json()["node"].as_u64().ok_or_else(|| answer.text())
        })
        .await;
        node.settings().id = id;
        self.nodes.insert(id, node);
        let node = self.node(id);
        let what = format!("node {id} is ready");
        eventually(&what, async || node.ready().await).await;
        id
    }

    /// Removes a node from the test that has permanently stopped.
    pub fn forget(&mut self, id: u64) {
        self.nodes.remove(&id);
    }

    /// Waits until the running nodes have finished their work in the background, as
    /// [`settle::check`] defines it. Jobs may still be queued or running.
    ///
    /// # Panics
    /// Panics if a node has exited, or if the ledgers have diverged.
    pub async fn settle(&self) {
        eventually("the cluster settles", async || {
            self.nodes.values().for_each(Node::assert_not_exited);
            settle::check(&self.clients()).await
        })
        .await;
    }

    /// Submits small jobs until every running node has executed one.
    pub async fn run_job_on_each_node(&self) {
        let mut idle: BTreeSet<u64> = self
            .nodes
            .values()
            .filter(|node| node.runs())
            .map(Node::id)
            .collect();
        eventually("every node has executed something", async || {
            let job = serde_json::json!({ "language": "bash", "source": "true" });
            let done = self.any().run(&job).await;
            if let Some(node) = done["node"].as_u64() {
                idle.remove(&node);
            }
            if idle.is_empty() {
                Ok(())
            } else {
                Err(format!("{idle:?} have not"))
            }
        })
        .await;
    }

    /// Returns the ids of all nodes.
    #[must_use]
    pub fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    /// Returns a node.
    ///
    /// # Panics
    /// Panics if there is no such node.
    #[must_use]
    pub fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&id).expect("a node of the cluster")
    }

    /// Returns all nodes.
    pub fn nodes(&mut self) -> impl Iterator<Item = &mut Node> {
        self.nodes.values_mut()
    }

    /// Returns a client of a node.
    ///
    /// # Panics
    /// Panics if there is no such node.
    #[must_use]
    pub fn client(&self, id: u64) -> &Client {
        self.nodes.get(&id).expect("a node of the cluster").client()
    }

    /// Returns clients of all running nodes.
    #[must_use]
    pub fn clients(&self) -> Vec<&Client> {
        self.nodes
            .values()
            .filter(|node| node.runs())
            .map(Node::client)
            .collect()
    }

    /// Returns a client of any running node.
    ///
    /// # Panics
    /// Panics if no node is running.
    #[must_use]
    pub fn any(&self) -> &Client {
        self.clients().first().copied().expect("a node that runs")
    }

    /// Waits until all running nodes agree on a leader, and returns it.
    pub async fn leader(&self) -> u64 {
        eventually("the nodes agree on a leader", async || {
            let mut leaders = Vec::new();
            for client in self.clients() {
                leaders.push(client.cluster().await["leader"].as_u64());
            }
            match leaders.first() {
                Some(Some(id))
                    if leaders.iter().all(|other| *other == Some(*id))
                        && self.nodes.get(id).is_some_and(Node::runs) =>
                {
                    Ok(*id)
                }
                _ => Err(format!("{leaders:?}")),
            }
        })
        .await
    }

    /// Returns the cluster id, which is also a label of the cluster's containers.
    ///
    /// # Panics
    /// Panics if no node reports it.
    pub async fn id(&self) -> String {
        let cluster = self.any().cluster().await;
        cluster["cluster_id"]
            .as_str()
            .expect("the cluster's id")
            .to_owned()
    }

    /// Asserts that every running node reports exactly these jobs.
    ///
    /// # Panics
    /// Panics if one does not.
    pub async fn all_show(&self, jobs: &[Value]) {
        for client in self.clients() {
            for job in jobs {
                let id = job["id"].as_str().expect("a job's id");
                assert_eq!(&client.job(id).await, job, "job {id} at {}", client.url());
            }
        }
    }

    /// Stops all nodes as an operator would.
    ///
    /// # Panics
    /// Panics if a node does not exit cleanly.
    pub async fn stop(&mut self) {
        self.signal_all(Signal::TERM);
        for node in self.nodes.values_mut().filter(|node| node.runs()) {
            let status = node.ends().await;
            assert!(
                status.success(),
                "node {} after SIGTERM: {status}",
                node.id()
            );
        }
    }

    /// Sends a signal to all running nodes.
    pub fn signal_all(&self, signal: Signal) {
        for node in self.nodes.values().filter(|node| node.runs()) {
            node.signal(signal);
        }
    }

    /// Prints the end of each node's log.
    pub fn show_logs(&self) {
        for node in self.nodes.values() {
            node.show_log();
        }
    }

    /// Kills all nodes at once with SIGKILL.
    pub fn kill_all(&mut self) {
        self.signal_all(Signal::KILL);
        for node in self.nodes.values_mut() {
            node.kill();
        }
    }

    /// Starts all stopped nodes and waits until all are ready.
    pub async fn restart_all(&mut self) {
        for node in self.nodes.values_mut().filter(|node| !node.runs()) {
            node.start();
        }
        let deadline = Instant::now() + LONG;
        for node in self.nodes.values_mut() {
            let id = node.id();
            loop {
                match node.ready().await {
                    Ok(()) => break,
                    Err(_) if !node.runs() => node.start(),
                    Err(last) => {
                        assert!(Instant::now() < deadline, "node {id} is not ready: {last}");
                    }
                }
                tokio::time::sleep(Duration::from_millis(25)).await;
            }
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let failed = std::thread::panicking();
        self.kill_all();
        if failed {
            self.show_logs();
        }
        drop(self.sweep.take());
        let Some(directory) = self.directory.take() else {
            return;
        };
        if std::env::var_os("QUORUN_KEEP").is_some() {
            eprintln!(
                "the nodes' directories are kept in {}",
                directory.keep().display()
            );
            return;
        }
        // Sandboxes of killed nodes need a moment to exit, and write until then.
        let path = directory.keep();
        for _ in 0..100 {
            if std::fs::remove_dir_all(&path).is_ok() || !path.exists() {
                return;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}
