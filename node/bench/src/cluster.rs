//! Temporary cluster of a benchmark, with its data in a temporary directory.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use clap::Args;
use futures::stream::{FuturesUnordered, StreamExt};
use quorun_cli::local::{self, ClusterConfig, Node, TempDirectory};
use quorun_model::Executor;

/// Number of log lines that are shown when a node has ended unexpectedly.
const LOG_LINES: usize = 20;

/// Options of a temporary cluster.
#[derive(Args, Clone, Debug)]
pub struct LocalArgs {
    /// Number of nodes of the temporary cluster, 1 to 5
    #[arg(long, default_value_t = 3, value_name = "N")]
    pub nodes: u16,
    /// HTTP port of the first temporary node; the others count up from it [default: free ports]
    #[arg(long, value_name = "PORT")]
    pub http: Option<u16>,
    /// Number of concurrent jobs per temporary node [default: depends on the benchmark]
    #[arg(long, value_name = "N")]
    pub slots: Option<u32>,
    /// Log level of the temporary nodes. Their logs are in the temporary directory
    #[arg(long, default_value = "warn", value_name = "FILTER")]
    pub log: String,
    /// Additional option of `quorun serve` for the temporary nodes, such as
    /// --node-option=--heartbeat-ms=100; repeatable
    #[arg(long, value_name = "OPTION", allow_hyphen_values = true)]
    pub node_option: Vec<String>,
}

/// Temporary cluster on this host. Its nodes are killed when this value is dropped. If this
/// process is killed, they end because their stdin is closed.
#[derive(Debug)]
pub struct LocalCluster {
    config: ClusterConfig,
    nodes: BTreeMap<u16, Node>,
    /// Declared after the nodes, so that it is dropped, and the directory removed, after them.
    _directory: TempDirectory,
}

impl LocalCluster {
    /// Starts the nodes and waits until all of them are ready for jobs.
    pub async fn start(args: &LocalArgs, executor: Executor) -> anyhow::Result<Self> {
        let directory = TempDirectory::new("bench")?;
        let http = match args.http {
            Some(port) => port,
            None => local::free_ports(args.nodes)?,
        };
        let config = ClusterConfig {
            nodes: args.nodes,
            http,
            executor,
            data: directory.path().to_path_buf(),
            slots: args.slots,
            cluster: format!("bench-{}", std::process::id()),
            log: args.log.clone(),
            log_files: true,
            more: args.node_option.clone(),
        };
        config
            .check()
            .map_err(|error| quorun_client::error::usage(&error))?;
        eprintln!(
            "starting {} nodes ({}) on ports from {http}, data in {}",
            config.nodes,
            executor.name(),
            config.data.display()
        );
        let mut nodes = BTreeMap::new();
        for id in 1..=config.nodes {
            nodes.insert(id, config.start(id)?);
        }
        let mut cluster = Self {
            config,
            nodes,
            _directory: directory,
        };
        cluster.ready().await?;
        Ok(cluster)
    }

    /// Waits until all nodes are ready for jobs. Returns an error if one ends before that.
    pub async fn ready(&mut self) -> anyhow::Result<()> {
        let config = self.config.clone();
        tokio::select! {
            ready = config.all_ready() => ready,
            error = self.ended() => Err(error),
        }
    }

    /// Waits until a node ends that [`kill`](Self::kill) has not killed. Returns an error that
    /// describes it.
    pub async fn ended(&mut self) -> anyhow::Error {
        let (id, status) = first_end(self.nodes.values_mut()).await;
        anyhow::anyhow!(
            "node {id} has ended by itself ({status}):\n{}",
            last_lines(&self.config.log_file(id))
        )
    }

    /// Process ids of the nodes.
    pub fn pids(&self) -> Vec<u32> {
        self.nodes.values().map(Node::pid).collect()
    }

    /// URLs of the nodes.
    pub fn urls(&self) -> Vec<String> {
        self.config.urls()
    }

    /// Kills a node with SIGKILL.
    pub async fn kill(&mut self, id: u16) -> anyhow::Result<()> {
        let Some(mut node) = self.nodes.remove(&id) else {
            bail!("node {id} does not run");
        };
        node.child
            .start_kill()
            .with_context(|| format!("kill node {id}"))?;
        node.child
            .wait()
            .await
            .with_context(|| format!("wait for node {id}"))?;
        Ok(())
    }

    /// Restarts a node that was killed, and waits until it is ready for jobs.
    pub async fn restart(&mut self, id: u16) -> anyhow::Result<()> {
        ensure!(!self.nodes.contains_key(&id), "node {id} runs");
        self.nodes.insert(id, self.config.start(id)?);
        let config = self.config.clone();
        tokio::select! {
            ready = config.ready(id) => ready,
            error = self.ended() => Err(error),
        }
    }

    /// Returns the id of each node with its current and its highest resident memory, in MiB.
    pub fn memory_mib(&self) -> Vec<(u16, f64, f64)> {
        let of = |node: &Node| {
            let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid())).ok()?;
            Some((
                node.id,
                mib(&status, "VmRSS:").unwrap_or(0.0),
                mib(&status, "VmHWM:").unwrap_or(0.0),
            ))
        };
        self.nodes.values().filter_map(of).collect()
    }

    /// Shuts the nodes down and removes their data.
    pub async fn end(mut self) {
        let nodes = std::mem::take(&mut self.nodes);
        local::end(nodes.into_values().collect()).await;
    }
}

impl Drop for LocalCluster {
    /// Kills the nodes that [`end`](Self::end) has not shut down, because the benchmark failed or
    /// was interrupted.
    fn drop(&mut self) {
        for node in self.nodes.values_mut() {
            let _ = node.child.start_kill();
        }
    }
}

/// Waits until one of these nodes ends, and returns its id and exit status. Waits for ever if there
/// are no nodes.
pub async fn first_end(nodes: impl Iterator<Item = &mut Node>) -> (u16, String) {
    let mut ends: FuturesUnordered<_> = nodes
        .map(|node| async { (node.id, node.child.wait().await) })
        .collect();
    match ends.next().await {
        Some((id, Ok(status))) => (id, status.to_string()),
        Some((id, Err(error))) => (id, error.to_string()),
        None => std::future::pending().await,
    }
}

/// Returns the last lines of a log file.
pub fn last_lines(log: &Path) -> String {
    let log = std::fs::read(log).unwrap_or_default();
    let log = String::from_utf8_lossy(&log);
    let skipped = log.lines().count().saturating_sub(LOG_LINES);
    let last: Vec<_> = log.lines().skip(skipped).collect();
    last.join("\n")
}

/// Reads a value of `/proc/PID/status`, which is in KiB there, and returns it in MiB.
fn mib(status: &str, name: &str) -> Option<f64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    let kib: f64 = line.trim().trim_end_matches(" kB").parse().ok()?;
    Some(kib / 1024.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_parsed() {
        let status = "Name:\tquorun\nVmHWM:\t   20480 kB\nVmRSS:\t   10240 kB\n";
        assert_eq!(mib(status, "VmRSS:"), Some(10.0));
        assert_eq!(mib(status, "VmHWM:"), Some(20.0));
        assert_eq!(mib(status, "VmSwap:"), None);
    }
}
