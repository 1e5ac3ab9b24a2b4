//! Clusters for all tests that only submit and read jobs: one with the process executor, and one
//! with containers.
//!
//! nextest runs each test in its own process, so a [keeper](keeper) process owns the cluster. Tests
//! find it through an abstract socket that is named after the run. The test that can bind this socket
//! starts the keeper and passes the socket on. Every connection is a lease with its own owner, so no
//! test sees the jobs of another. The kernel ends the lease however the test ends.

mod keeper;

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};

use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, BufReader};

pub use self::keeper::run_child;
use crate::{Client, Engine, Executor, LONG, eventually, node};

/// Three nodes, as one test sees them.
#[derive(Debug)]
pub struct SharedCluster {
    clients: Vec<Client>,
    /// Token of the same owner whose sessions may be root. Only a cluster with containers has one.
    root_token: Option<String>,
    /// Logs of the nodes, from the start of the lease on. They stay readable if the keeper ends.
    logs: Vec<File>,
    _lease: tokio::net::UnixStream,
}

impl SharedCluster {
    /// Joins the tests that use the cluster of processes, and starts it for the first of them.
    /// The tests of gVisor get containers instead.
    pub async fn join() -> Self {
        if quorun_harness::is_gvisor() {
            return Self::of(Executor::Docker).await;
        }
        Self::with_processes().await
    }

    /// Joins the cluster of processes in every profile, for programs that need files of this host.
    pub async fn with_processes() -> Self {
        Self::of(Executor::Process).await
    }

    /// Joins the tests that use the cluster with containers, and starts it for the first of them.
    /// It needs an engine, like [`Engine::find`].
    pub async fn with_containers() -> Self {
        Engine::find().await;
        Self::of(Executor::Docker).await
    }

    /// Like [`Self::with_containers`], for sessions whose programs may be root.
    ///
    /// # Panics
    /// Panics if the keeper has no token for that.
    pub async fn with_root() -> Self {
        let mut cluster = Self::with_containers().await;
        let token = cluster.root_token.as_ref().expect("a token for root");
        for client in &mut cluster.clients {
            *client = client.bearing(token);
        }
        cluster
    }

    async fn of(executor: Executor) -> Self {
        // A build must not happen while other tests wait for the keeper.
        let _ = crate::program::quorun();
        let (run, runner) = match std::env::var("NEXTEST_RUN_ID") {
            Ok(run) => (run, std::os::unix::process::parent_id()),
            Err(_) => (std::process::id().to_string(), std::process::id()),
        };
        let name = format!("quorun-tests-{run}-{}", executor.name());
        let address = SocketAddr::from_abstract_name(name).expect("the name of a socket");
        // A keeper that is ending closes the connection, and a later attempt starts the next one.
        eventually("the keeper of the shared cluster answers", async || {
            let listener = UnixListener::bind_addr(&address);
            let lease = UnixStream::connect_addr(&address)?;
            let started = listener.map(|listener| keeper::start(listener, executor, runner));
            match (Self::lease(lease).await, started) {
                (Err(error), Ok(mut output)) => {
                    let output = output.rewind().and_then(|()| io::read_to_string(output))?;
                    panic!("the shared cluster has not started: {error}\n{output}")
                }
                (leased, _) => leased,
            }
        })
        .await
    }

    async fn lease(stream: UnixStream) -> io::Result<Self> {
        stream.set_nonblocking(true)?;
        let mut stream = BufReader::new(tokio::net::UnixStream::from_std(stream)?);
        let mut line = String::new();
        tokio::time::timeout(LONG, stream.read_line(&mut line)).await??;
        let grant: Value = serde_json::from_str(&line)?;
        let token = grant["token"].as_str().expect("a token");
        let mut clients = Vec::new();
        let mut logs = Vec::new();
        for node in grant["nodes"].as_array().expect("nodes") {
            clients.push(Client::new(node["url"].as_str().expect("a URL")).bearing(token));
            let mut log = File::open(node["log"].as_str().expect("a path"))?;
            log.seek(SeekFrom::End(0))?;
            logs.push(log);
        }
        Ok(Self {
            clients,
            root_token: grant["root_token"].as_str().map(str::to_owned),
            logs,
            _lease: stream.into_inner(),
        })
    }

    /// Returns clients of all nodes.
    #[must_use]
    pub fn clients(&self) -> Vec<&Client> {
        self.clients.iter().collect()
    }

    /// Returns a client of any node.
    #[must_use]
    pub fn any(&self) -> &Client {
        &self.clients[0]
    }

    /// Returns a client of the node with this id: 1, 2 or 3.
    #[must_use]
    pub fn client(&self, id: usize) -> &Client {
        &self.clients[id - 1]
    }
}

impl Drop for SharedCluster {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for (id, log) in (1..).zip(&mut self.logs) {
            let mut bytes = Vec::new();
            match log.read_to_end(&mut bytes) {
                Ok(_) => node::show_log(id, &String::from_utf8_lossy(&bytes)),
                Err(error) => node::show_log(id, &error.to_string()),
            }
        }
    }
}
