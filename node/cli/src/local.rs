//! Runs a cluster as child processes on this host, for `quorun dev` and `quorun bench`.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use futures::future::LocalBoxFuture;
use http::{Method, StatusCode};
use quorun_client::Client;
use quorun_model::Executor;
use tokio::process::{Child, ChildStdin, Command};

/// Returns the parser of an option whose value is an executor.
pub fn executor_parser() -> impl TypedValueParser<Value = Executor> {
    let values = Executor::ALL.iter().map(|executor| {
        let value = PossibleValue::new(executor.name());
        match executor.help() {
            Some(help) => value.help(help),
            None => value.hide(true),
        }
    });
    PossibleValuesParser::new(values).try_map(|name| {
        let mut all = Executor::ALL.iter().copied();
        let found = all.find(|executor| executor.name().eq_ignore_ascii_case(&name));
        found.ok_or("no such executor")
    })
}

/// Difference between the peer port and the HTTP port of a node.
pub const PEER_OFFSET: u16 = 10_000;
/// Range in which free HTTP ports are searched. Neither these ports nor the peer ports above them
/// are in the kernel's default range for outgoing connections.
const PORTS: std::ops::Range<u16> = 12_000..22_000;
/// Time for nodes to shut down before they are killed.
const END: Duration = Duration::from_secs(30);
/// Interval of readiness checks, and of attempts to remove a directory.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum number of attempts to remove a directory. The sandboxes of a killed node write to it until
/// they have ended.
const REMOVALS: u32 = 100;

/// Temporary directory that is removed when this value is dropped.
#[derive(Debug)]
pub struct TempDirectory(PathBuf);

impl TempDirectory {
    /// Creates a directory named after `purpose` and the id of this process.
    pub fn new(purpose: &str) -> anyhow::Result<Self> {
        let name = format!("quorun-{purpose}-{}", std::process::id());
        let path = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&path).with_context(|| format!("make {}", path.display()))?;
        Ok(Self(path))
    }

    /// Path of the directory.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDirectory {
    fn drop(&mut self) {
        for _ in 0..REMOVALS {
            if std::fs::remove_dir_all(&self.0).is_ok() || !self.0.exists() {
                return;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        eprintln!("quorun: {} could not be removed", self.0.display());
    }
}

/// Opens a log file for the stdout and the stderr of a process.
pub fn log_into(path: &Path) -> anyhow::Result<(File, File)> {
    let file = OpenOptions::new().create(true).append(true).open(path);
    let file = file.with_context(|| format!("open {}", path.display()))?;
    let copy = file.try_clone().context("the log")?;
    Ok((file, copy))
}

/// Configuration of a local cluster.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// Number of nodes.
    pub nodes: u16,
    /// HTTP port of the first node. The others use the next ones.
    pub http: u16,
    /// Executor of the jobs.
    pub executor: Executor,
    /// Directory with a data directory for each node.
    pub data: PathBuf,
    /// Number of jobs that each node executes at once, or `None` for the node's default.
    pub slots: Option<u32>,
    /// Name of the cluster.
    pub cluster: String,
    /// Log filter of the nodes.
    pub log: String,
    /// True if each node logs to a file beside its data directory, false if it logs to the terminal.
    pub log_files: bool,
    /// Additional options of every node.
    pub more: Vec<String>,
}

impl ClusterConfig {
    /// Checks the options that the user has set.
    pub fn check(&self) -> anyhow::Result<()> {
        ensure!(
            (1..=5).contains(&self.nodes),
            "--nodes {} is out of range; 1 to 5",
            self.nodes
        );
        let highest = u32::from(self.http) + u32::from(self.nodes) + u32::from(PEER_OFFSET);
        ensure!(
            self.http > 0 && highest <= 65_536,
            "--http {} is out of range; the peers listen {PEER_OFFSET} ports above it",
            self.http
        );
        Ok(())
    }

    fn http_port(&self, id: u16) -> u16 {
        self.http + id - 1
    }

    /// URL of a node.
    pub fn url(&self, id: u16) -> String {
        format!("http://127.0.0.1:{}", self.http_port(id))
    }

    /// URLs of all nodes.
    pub fn urls(&self) -> Vec<String> {
        (1..=self.nodes).map(|id| self.url(id)).collect()
    }

    /// Log file of a node, if [`log_files`](Self::log_files) is set.
    pub fn log_file(&self, id: u16) -> PathBuf {
        self.data.join(format!("node{id}.log"))
    }

    /// Arguments of `quorun serve` for a node.
    pub fn arguments(&self, id: u16) -> Vec<OsString> {
        let peers: Vec<String> = (1..=self.nodes)
            .map(|id| format!("{id}=127.0.0.1:{}", self.http_port(id) + PEER_OFFSET))
            .collect();
        let mut arguments: Vec<OsString> = Vec::new();
        let options: [(&str, OsString); 8] = [
            ("--id", id.to_string().into()),
            ("--peers", peers.join(",").into()),
            ("--http", format!("127.0.0.1:{}", self.http_port(id)).into()),
            ("--data", self.data.join(format!("node{id}")).into()),
            ("--executor", self.executor.name().into()),
            ("--cluster", self.cluster.as_str().into()),
            (
                "--cluster-secret-file",
                self.data.join("cluster-secret").into(),
            ),
            ("--log", self.log.as_str().into()),
        ];
        for (option, value) in options {
            arguments.extend([option.into(), value]);
        }
        arguments.push("--cluster-secret-create".into());
        if let Some(slots) = self.slots {
            arguments.extend(["--slots".into(), slots.to_string().into()]);
        }
        arguments.extend(self.more.iter().map(OsString::from));
        arguments
    }

    /// Starts a node.
    pub fn start(&self, id: u16) -> anyhow::Result<Node> {
        let program = std::env::current_exe().context("find this program")?;
        let mut command = Command::new(&program);
        command
            .arg("serve")
            .args(self.arguments(id))
            .arg("--until-stdin-closes")
            .stdin(Stdio::piped())
            // Ctrl-C at a terminal signals the whole foreground process group. The nodes are
            // outside it, and are stopped one by one with SIGTERM.
            .process_group(0);
        if self.log_files {
            let (file, copy) = log_into(&self.log_file(id))?;
            command.stdout(file).stderr(copy);
        }
        let child = command
            .spawn()
            .with_context(|| format!("start node {id} as {}", program.display()))?;
        Ok(Node::new(id, child))
    }

    /// Waits until a node is ready for requests and jobs.
    pub fn ready(&self, id: u16) -> LocalBoxFuture<'_, anyhow::Result<()>> {
        Box::pin(async move {
            let client = Client::new(&self.url(id))?;
            while !matches!(
                client.json(Method::GET, "/readyz", None).await,
                Ok((StatusCode::OK, _))
            ) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Ok(())
        })
    }

    /// Waits until all nodes are ready.
    pub fn all_ready(&self) -> LocalBoxFuture<'_, anyhow::Result<()>> {
        Box::pin(async move {
            for id in 1..=self.nodes {
                self.ready(id).await?;
            }
            Ok(())
        })
    }
}

/// A node process of the cluster.
#[derive(Debug)]
pub struct Node {
    /// Id of the node.
    pub id: u16,
    /// Process of the node.
    pub child: Child,
    /// Write end of the node's stdin. The node shuts down when it is closed, which also happens
    /// when this process is killed. It is kept outside `child`, because waiting for a child closes
    /// its stdin.
    _stdin: Option<ChildStdin>,
}

impl Node {
    /// Wraps a process that this process has started.
    pub fn new(id: u16, mut child: Child) -> Self {
        Self {
            id,
            _stdin: child.stdin.take(),
            child,
        }
    }

    /// Process id, or 0 if the process has ended.
    pub fn pid(&self) -> u32 {
        self.child.id().unwrap_or(0)
    }
}

/// Stops nodes with SIGTERM, and kills those that do not end in time.
pub fn end(nodes: Vec<Node>) -> LocalBoxFuture<'static, ()> {
    Box::pin(async move {
        for node in &nodes {
            let pid = node
                .child
                .id()
                .and_then(|id| rustix::process::Pid::from_raw(id.cast_signed()));
            if let Some(pid) = pid {
                let _ = rustix::process::kill_process(pid, rustix::process::Signal::TERM);
            }
        }
        for mut node in nodes {
            if tokio::time::timeout(END, node.child.wait()).await.is_err() {
                let _ = node.child.kill().await;
            }
        }
    })
}

/// Returns the first of `count` consecutive HTTP ports that are free, as are their peer ports. The
/// ports are not reserved.
pub fn free_ports(count: u16) -> anyhow::Result<u16> {
    let span = PORTS.end - PORTS.start - count;
    for _ in 0..1000 {
        let first = PORTS.start + fastrand::u16(0..span);
        let held: Result<Vec<_>, _> = (first..first + count)
            .flat_map(|port| [port, port + PEER_OFFSET])
            .map(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)))
            .collect();
        if held.is_ok() {
            return Ok(first);
        }
    }
    bail!("no {count} free ports in a row between {PORTS:?}")
}
