//! Temporary etcd cluster, for comparison with Quorun.
//!
//! It runs with etcd's defaults: each put is synced to the logs of a majority before it is
//! acknowledged. [`puts`] generates the load.

pub mod puts;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use quorun_cli::local::{self, Node, PEER_OFFSET, TempDirectory};
use tokio::process::{Child, Command};

use super::cluster::{first_end, last_lines};
use puts::Connection;

/// Time limit for the nodes to elect a leader and to answer.
const START: Duration = Duration::from_secs(60);
/// Time limit for `etcd --version`.
const VERSION_TIMEOUT: Duration = Duration::from_secs(10);
/// Polling interval of readiness checks.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Beginning of the line in which `etcd --version` reports its version.
const BANNER: &str = "etcd Version: ";
/// Prefix of the environment variables that configure etcd, and the only one that is kept. Without
/// it, etcd refuses to start on some architectures.
const SETTINGS: (&str, &str) = ("ETCD_", "ETCD_UNSUPPORTED_ARCH");

/// Installed etcd program.
#[derive(Clone, Debug)]
pub struct Etcd {
    program: PathBuf,
    /// Version that the program reports.
    pub version: String,
}

impl Etcd {
    /// Checks that a program exists and is etcd.
    pub async fn find(program: &Path) -> anyhow::Result<Self> {
        let path = program.display();
        let mut command = command(program);
        command
            .arg("--version")
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let output = tokio::time::timeout(VERSION_TIMEOUT, command.output())
            .await
            .with_context(|| {
                format!("--etcd {path}: --version did not end within {VERSION_TIMEOUT:?}")
            })?
            .with_context(|| format!("--etcd {path} cannot be started"))?;
        let printed = String::from_utf8_lossy(&output.stdout);
        let version = printed.lines().find_map(|line| line.strip_prefix(BANNER));
        let version = version
            .filter(|_| output.status.success())
            .with_context(|| format!("--etcd {path} is not etcd, as its --version says"))?;
        Ok(Self {
            program: program.to_owned(),
            version: version.trim().to_owned(),
        })
    }
}

/// Creates a command without the etcd settings of this environment.
fn command(program: &Path) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        let (prefix, kept) = SETTINGS;
        if name.as_encoded_bytes().starts_with(prefix.as_bytes()) && name != kept {
            command.env_remove(name);
        }
    }
    command
}

/// Configuration of a local etcd cluster.
#[derive(Clone, Debug)]
struct EtcdConfig {
    nodes: u16,
    client_port: u16,
    data: PathBuf,
}

impl EtcdConfig {
    fn client(&self, id: u16) -> String {
        format!("127.0.0.1:{}", self.client_port + id - 1)
    }

    fn peer(&self, id: u16) -> String {
        format!(
            "http://127.0.0.1:{}",
            self.client_port + PEER_OFFSET + id - 1
        )
    }

    fn log_file(&self, id: u16) -> PathBuf {
        self.data.join(format!("etcd{id}.log"))
    }

    /// Arguments of a node. They define only addresses and names, not how etcd works, and reduce
    /// its log to errors.
    fn arguments(&self, id: u16) -> Vec<(&'static str, String)> {
        let client = format!("http://{}", self.client(id));
        let cluster: Vec<_> = (1..=self.nodes)
            .map(|id| format!("etcd{id}={}", self.peer(id)))
            .collect();
        vec![
            ("--name", format!("etcd{id}")),
            ("--listen-client-urls", client.clone()),
            ("--advertise-client-urls", client),
            ("--listen-peer-urls", self.peer(id)),
            ("--initial-advertise-peer-urls", self.peer(id)),
            ("--initial-cluster", cluster.join(",")),
            ("--initial-cluster-state", "new".to_owned()),
            (
                "--initial-cluster-token",
                format!("bench-{}", std::process::id()),
            ),
            // The default logger of etcd 3.4 ignores the log level.
            ("--logger", "zap".to_owned()),
            ("--log-level", "error".to_owned()),
        ]
    }

    fn start(&self, etcd: &Etcd, id: u16) -> anyhow::Result<Node> {
        let (out, err) = local::log_into(&self.log_file(id))?;
        let mut command = command(&etcd.program);
        for (option, value) in self.arguments(id) {
            command.args([option, &value]);
        }
        let child = command
            .arg("--data-dir")
            .arg(self.data.join(format!("etcd{id}")))
            .stdin(Stdio::null())
            .stdout(out)
            .stderr(err)
            // Ctrl-C at a terminal signals the whole foreground process group. It must reach this
            // process only, which then ends the nodes.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("start {}", etcd.program.display()))?;
        Ok(Node::new(id, child))
    }
}

/// Local etcd cluster. Its nodes are killed when this value is dropped.
#[derive(Debug)]
pub struct LocalEtcd {
    config: EtcdConfig,
    nodes: BTreeMap<u16, Node>,
    guard: Child,
    /// Declared after the nodes, so that it is dropped, and the directory removed, after them.
    _directory: TempDirectory,
}

impl LocalEtcd {
    /// Starts the nodes and waits until all of them answer, which requires a leader.
    pub async fn start(etcd: &Etcd, nodes: u16) -> anyhow::Result<Self> {
        let directory = TempDirectory::new("bench-etcd")?;
        let config = EtcdConfig {
            nodes,
            client_port: local::free_ports(nodes)?,
            data: directory.path().to_path_buf(),
        };
        eprintln!(
            "starting {nodes} nodes of etcd {} on ports from {}, data in {}",
            etcd.version,
            config.client_port,
            config.data.display()
        );
        let mut started = BTreeMap::new();
        for id in 1..=nodes {
            started.insert(id, config.start(etcd, id)?);
        }
        let pids: Vec<u32> = started.values().map(Node::pid).collect();
        let mut cluster = Self {
            guard: guard(&pids)?,
            config,
            nodes: started,
            _directory: directory,
        };
        match cluster.ready().await {
            Ok(()) => Ok(cluster),
            Err(error) => {
                cluster.end().await;
                Err(error)
            }
        }
    }

    async fn ready(&mut self) -> anyhow::Result<()> {
        let config = self.config.clone();
        tokio::select! {
            ready = config.all_ready() => ready,
            error = self.ended() => Err(error),
        }
    }

    /// Waits until a node ends unexpectedly. Returns an error that describes it.
    pub async fn ended(&mut self) -> anyhow::Error {
        let (id, status) = first_end(self.nodes.values_mut()).await;
        let log = last_lines(&self.config.log_file(id));
        anyhow::anyhow!("node {id} of etcd has ended by itself ({status}):\n{log}")
    }

    /// Host and port of each node for clients.
    pub fn addresses(&self) -> Vec<String> {
        (1..=self.config.nodes)
            .map(|id| self.config.client(id))
            .collect()
    }

    /// Process ids of the nodes.
    pub fn pids(&self) -> Vec<u32> {
        self.nodes.values().map(Node::pid).collect()
    }

    /// Kills the nodes, because their data is not needed any more, and removes their data.
    pub async fn end(mut self) {
        // Kill the guard first. Otherwise it might kill other processes that have reused the
        // process ids.
        let _ = self.guard.kill().await;
        for node in self.nodes.values_mut() {
            let _ = node.child.kill().await;
        }
    }
}

impl Drop for LocalEtcd {
    /// Kills the nodes if [`end`](Self::end) has not done so, because the benchmark failed or was
    /// interrupted.
    fn drop(&mut self) {
        let _ = self.guard.start_kill();
        for node in self.nodes.values_mut() {
            let _ = node.child.start_kill();
        }
    }
}

impl EtcdConfig {
    async fn all_ready(&self) -> anyhow::Result<()> {
        let deadline = tokio::time::Instant::now() + START;
        for id in 1..=self.nodes {
            let ready = tokio::time::timeout_at(deadline, self.ready(id)).await;
            if ready.is_err() {
                let log = last_lines(&self.log_file(id));
                bail!("node {id} of etcd did not come up within {START:?}:\n{log}");
            }
        }
        Ok(())
    }

    /// Waits until a node answers a linearizable read, which requires a majority.
    async fn ready(&self, id: u16) {
        loop {
            if let Ok(mut connection) = Connection::open(&self.client(id)).await
                && connection.count("").await.is_ok()
            {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Starts a guard process that kills the nodes if this process ends without doing so, for example
/// because it was killed. Unlike Quorun's nodes, etcd does not end when its stdin is closed, but
/// the guard does.
fn guard(pids: &[u32]) -> anyhow::Result<Child> {
    ensure!(!pids.contains(&0), "etcd has ended at once");
    Command::new("/bin/sh")
        .args(["-c", "read -r _; kill -9 \"$@\"", "sh"])
        .args(pids.iter().map(u32::to_string))
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0)
        .spawn()
        .context("start /bin/sh")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_define_only_the_cluster() {
        let config = EtcdConfig {
            nodes: 2,
            client_port: 13_000,
            data: PathBuf::from("/data"),
        };
        let options: Vec<_> = config
            .arguments(2)
            .into_iter()
            .map(|(option, value)| format!("{option}={value}"))
            .collect();
        let expected = [
            "--name=etcd2".to_owned(),
            "--listen-client-urls=http://127.0.0.1:13001".to_owned(),
            "--advertise-client-urls=http://127.0.0.1:13001".to_owned(),
            "--listen-peer-urls=http://127.0.0.1:23001".to_owned(),
            "--initial-advertise-peer-urls=http://127.0.0.1:23001".to_owned(),
            "--initial-cluster=etcd1=http://127.0.0.1:23000,etcd2=http://127.0.0.1:23001"
                .to_owned(),
            "--initial-cluster-state=new".to_owned(),
            format!("--initial-cluster-token=bench-{}", std::process::id()),
            "--logger=zap".to_owned(),
            "--log-level=error".to_owned(),
        ];
        assert_eq!(options, expected);
    }

    #[tokio::test]
    async fn find_rejects_other_programs() {
        for (program, words) in [
            (
                "/there/is/no/etcd",
                "--etcd /there/is/no/etcd cannot be started",
            ),
            ("/bin/true", "--etcd /bin/true is not etcd"),
            ("/bin/false", "--etcd /bin/false is not etcd"),
        ] {
            let error = Etcd::find(Path::new(program)).await.unwrap_err();
            assert!(format!("{error:#}").contains(words), "{error:#}");
        }
    }

    /// The kernel closes the guard's stdin when this process ends. The guard then kills its
    /// processes.
    #[tokio::test]
    async fn guard_kills_processes() {
        let mut guarded = Command::new("/bin/sleep")
            .arg("600")
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let mut guard = guard(&[guarded.id().unwrap()]).unwrap();
        assert!(guarded.try_wait().unwrap().is_none());
        drop(guard.stdin.take());
        let ended = tokio::time::timeout(VERSION_TIMEOUT, guarded.wait()).await;
        assert!(!ended.expect("it ends").unwrap().success());
        guard.wait().await.unwrap();
    }
}
