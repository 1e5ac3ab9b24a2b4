//! One node, as a real process.

use std::fs::OpenOptions;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::client::Client;
use crate::{Executor, eventually, program, say};

/// The `PATH` of nodes and of the jobs of the process executor. It excludes programs in a user's
/// home, which do not work because the home of a job is its own directory.
pub const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Number of log lines that are shown when a test fails.
const SHOWN: usize = 300;

/// Parameters for joining a cluster.
#[derive(Clone, Debug)]
pub struct Join {
    /// URLs of members of the cluster.
    pub urls: String,
    /// Peer port of the new node.
    pub peer: u16,
}

/// Settings of a node.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Node id.
    pub id: u64,
    /// The list of peers, which is the same for every node.
    pub peers: String,
    /// Joins a running cluster instead of forming one.
    pub join: Option<Join>,
    /// HTTP port.
    pub http: u16,
    /// Name of the cluster.
    pub cluster: String,
    /// The executor.
    pub executor: Executor,
    /// Number of concurrent jobs.
    pub slots: u32,
    /// Data directory.
    pub data: PathBuf,
    /// Program, unless it is the one under test.
    pub program: Option<PathBuf>,
    /// Additional options.
    pub args: Vec<String>,
    /// Additional environment variables.
    pub env: Vec<(String, String)>,
    /// Token that the harness authenticates with.
    pub token: Option<String>,
}

impl Settings {
    /// Returns the options that select the cluster of the node.
    fn place(&self) -> Vec<String> {
        let given = match &self.join {
            Some(join) => vec![
                ("--join", join.urls.clone()),
                ("--peer", format!("127.0.0.1:{}", join.peer)),
            ],
            None => vec![
                ("--id", self.id.to_string()),
                ("--peers", self.peers.clone()),
                ("--cluster", self.cluster.clone()),
            ],
        };
        given
            .into_iter()
            .flat_map(|(name, value)| [name.to_owned(), value])
            .collect()
    }

    /// Returns the command line of `quorun serve`.
    #[must_use]
    pub fn command(&self) -> Command {
        let mut command = match &self.program {
            Some(program) => program::command_of(program),
            None => program::command(),
        };
        command
            .env("PATH", PATH)
            .arg("serve")
            .args(self.place())
            .args(["--http", &format!("127.0.0.1:{}", self.http)])
            .arg("--data")
            .arg(&self.data)
            .args(["--executor", self.executor.name()])
            .args(["--slots", &self.slots.to_string()])
            .arg("--until-stdin-closes")
            .envs(
                quorun_harness::runtime()
                    .filter(|_| self.executor == Executor::Docker)
                    .map(|name| ("QUORUN_RUNTIME", name)),
            )
            .args(&self.args)
            .envs(self.env.iter().map(|(name, value)| (name, value)));
        command
    }
}

/// A node, running or not.
#[derive(Debug)]
pub struct Node {
    settings: Settings,
    log: PathBuf,
    child: Option<Child>,
    client: Client,
}

impl Node {
    /// Creates a node without starting it. All its processes append to one log file.
    #[must_use]
    pub fn new(settings: Settings, log: PathBuf) -> Self {
        let mut client = Client::new(&format!("http://127.0.0.1:{}", settings.http));
        if let Some(token) = &settings.token {
            client = client.bearing(token);
        }
        Self {
            settings,
            log,
            child: None,
            client,
        }
    }

    /// Returns the id.
    #[must_use]
    pub const fn id(&self) -> u64 {
        self.settings.id
    }

    /// Returns the settings for the next start.
    pub const fn settings(&mut self) -> &mut Settings {
        &mut self.settings
    }

    /// Returns a client of the node.
    #[must_use]
    pub const fn client(&self) -> &Client {
        &self.client
    }

    /// Returns whether the test has started the node and not stopped it since.
    #[must_use]
    pub const fn runs(&self) -> bool {
        self.child.is_some()
    }

    /// Asserts that the process has not exited by itself.
    ///
    /// # Panics
    /// Panics with the last line of the log if it has.
    pub fn assert_not_exited(&self) {
        let Some(child) = &self.child else { return };
        // `NOWAIT` leaves the status for `ended`.
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let status = waitid(WaitId::Pid(Pid::from_child(child)), options);
        assert!(
            status.expect("look at a node").is_none(),
            "node {} has ended: {}",
            self.id(),
            self.log().lines().last().unwrap_or_default()
        );
    }

    /// Returns the process id.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Returns the log of all processes of this node.
    #[must_use]
    pub fn log(&self) -> String {
        std::fs::read(&self.log)
            .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
            .unwrap_or_default()
    }

    /// Starts the process without waiting for it to listen.
    ///
    /// # Panics
    /// Panics if the node is already running or cannot be started.
    pub fn start(&mut self) {
        assert!(self.child.is_none(), "node {} runs", self.id());
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&self.log)
            .expect("open the node's log");
        let child = self
            .settings
            .command()
            // The node exits when its stdin closes, so it never outlives the test.
            .stdin(Stdio::piped())
            .stdout(log.try_clone().expect("the node's log"))
            .stderr(log)
            .spawn()
            .expect("start a node");
        self.child = Some(child);
    }

    /// Returns the exit status if the process has exited, and forgets the process.
    ///
    /// # Panics
    /// Panics if the process cannot be queried.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        let status = self.child.as_mut()?.try_wait().expect("look at a node");
        if status.is_some() {
            self.child = None;
        }
        status
    }

    /// Waits until the process has exited by itself.
    pub async fn ends(&mut self) -> ExitStatus {
        let what = format!("node {} ends", self.id());
        eventually(&what, async || self.ended().ok_or("it runs")).await
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Sends SIGTERM and waits until the process has exited successfully.
    ///
    /// # Panics
    /// Panics if the node does not exit, or exits with an error.
    pub async fn stop(&mut self) {
        self.signal(Signal::TERM);
        let status = self.ends().await;
        assert!(
            status.success(),
            "node {} after SIGTERM: {status}",
            self.id()
        );
    }

    /// Suspends the process with SIGSTOP. Its other threads go on until the main thread has taken the
    /// signal, so this waits for that, within a bound.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
        let Some(child) = &self.child else { return };
        let is_stopped = || {
            let stat = std::fs::read_to_string(format!("/proc/{}/stat", child.id()));
            stat.map_or(true, |stat| stat.contains(") T ") || stat.contains(") Z "))
        };
        let began = std::time::Instant::now();
        while !is_stopped() && began.elapsed().as_secs() < 5 {
            std::thread::yield_now();
        }
    }

    /// Resumes the process with SIGCONT.
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Sends a signal.
    ///
    /// # Panics
    /// Panics if there is no process.
    pub fn signal(&self, signal: Signal) {
        let child = self.child.as_ref().expect("a node that runs");
        let pid = Pid::from_raw(child.id().cast_signed()).expect("a process id");
        kill_process(pid, signal).expect("send a signal to a node");
    }

    /// Restarts the node and waits until it is ready. Retries while another process uses one of its
    /// ports.
    pub async fn restart(&mut self) {
        self.kill();
        let what = format!("node {} is ready again", self.id());
        eventually(&what, async || {
            if self.child.is_none() {
                self.start();
            }
            self.ready().await
        })
        .await;
    }

    /// Checks whether the node is ready.
    ///
    /// # Errors
    /// Returns what is missing.
    ///
    /// # Panics
    /// Panics if the process has exited for another reason than a port in use.
    pub async fn ready(&mut self) -> Result<(), String> {
        if let Some(status) = self.ended() {
            let log = self.log();
            let last = log.lines().last().unwrap_or_default();
            assert!(
                last.contains("cannot listen"),
                "node {} has ended ({status}): {last}",
                self.id()
            );
            return Err(last.to_owned());
        }
        let client = self.client.patience(Duration::from_secs(10));
        let request = client.request(reqwest::Method::GET, "/readyz");
        match Client::try_send(request).await {
            Ok(answer) if answer.status == 200 => Ok(()),
            Ok(answer) => Err(answer.text()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Prints the end of the log.
    pub fn show_log(&self) {
        show_log(self.id(), &self.log());
    }

    /// Returns the path of the log.
    #[must_use]
    pub fn log_file(&self) -> &Path {
        &self.log
    }

    /// Returns the data directory.
    #[must_use]
    pub fn data(&self) -> &Path {
        &self.settings.data
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Prints the end of a node's log, in one piece because other tests print as well.
pub(crate) fn show_log(id: u64, log: &str) {
    let skipped = log.lines().count().saturating_sub(SHOWN);
    let mut shown = format!("--- log of node {id} (without {skipped} lines)");
    for line in log.lines().skip(skipped) {
        shown.push('\n');
        shown.push_str(line);
    }
    say(&shown);
}
