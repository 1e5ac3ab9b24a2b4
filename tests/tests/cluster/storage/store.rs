//! A node that consists only of consensus, in its own process.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};
use std::time::Duration;

use quorun_consensus::{ClusterId, Handle, LedgerChange, Member, Options, ProposeError};
use quorun_ledger as ledger;
use quorun_model::{JobId, JobSpec, Limits, SourceFile};
use quorun_tests::{LONG, Shim};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tonic::service::Routes;

const MODE: &str = "STORE_TEST_MODE";
const DIR: &str = "STORE_TEST_DIR";
const FIRST: &str = "STORE_TEST_FIRST";
const COUNT: &str = "STORE_TEST_COUNT";
const LIST: &str = "STORE_TEST_LIST";
const ID: &str = "STORE_TEST_ID";
const ADDRESS: &str = "STORE_TEST_ADDRESS";
const LEADER: &str = "STORE_TEST_LEADER";
const TARGET: &str = "STORE_TEST_TARGET";

/// Number of entries after which a snapshot is built and the log purged.
pub const SNAPSHOT_AFTER: u64 = 12;
/// Cluster id of all stores.
pub const CLUSTER: [u8; 16] = [0x57; 16];
/// Time limit for a store to become the leader, or to exit.
const SOON: Duration = Duration::from_secs(30);
/// Number of the first job that is larger than all others.
const LARGE: u64 = 1 << 32;
/// Number of concurrent proposals.
const AT_ONCE: usize = 4;

pub fn job(number: u64) -> JobId {
    let mut bytes = [0; 16];
    bytes[8..].copy_from_slice(&number.to_be_bytes());
    JobId::from_slice(&bytes).unwrap()
}

fn spec(number: u64) -> JobSpec {
    // Some jobs are so large that both stores split them.
    let size = match number {
        LARGE.. => 200_000,
        _ if number % 25 == 7 => 30_000,
        _ => 300,
    };
    let byte = u8::try_from(number % 251).unwrap();
    JobSpec {
        language: "python".to_owned(),
        files: vec![SourceFile {
            name: "main.py".to_owned(),
            content: vec![byte; size].into(),
            executable: false,
        }],
        entrypoint: "main.py".to_owned(),
        limits: Limits {
            cpu_ms: 1_000,
            wall_ms: 2_000,
            memory_kb: 65_536,
            processes: 8,
            output_kb: 64,
            ..Limits::default()
        },
        retention_ms: 60_000,
        max_attempts: 3,
        ..JobSpec::default()
    }
}

pub fn submit(number: u64) -> ledger::Command {
    ledger::Command::Submit {
        id: job(number),
        spec: spec(number),
        key: None,
    }
}

fn say(text: &str) {
    writeln!(std::io::stdout().lock(), "\n{text}").unwrap();
}

async fn start(dir: &Path) -> Result<Handle, quorun_consensus::Error> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let member = Member {
        peer: listener.local_addr().unwrap().to_string(),
        http: String::new(),
    };
    let members = BTreeMap::from([(1, member)]);
    let mut options = Options::new(1, ClusterId(CLUSTER), members, dir.to_owned());
    options.heartbeat = Duration::from_millis(20);
    options.election_min = Duration::from_millis(60);
    options.election_max = Duration::from_millis(120);
    options.snapshot_after = SNAPSHOT_AFTER;
    let (_, eligible) = watch::channel(BTreeSet::new());
    let (handle, _) =
        quorun_consensus::start(options, listener, |_| Routes::default(), eligible).await?;
    // If this fails, the node stops, which is reported below.
    let _ = handle.bootstrap().await;
    Ok(handle)
}

/// Follows a leader in another process until it has the same data, and prints the result.
async fn follow(dir: &Path) {
    let text = |name| std::env::var(name).unwrap();
    let (id, target): (u64, u64) = (text(ID).parse().unwrap(), text(TARGET).parse().unwrap());
    let member = |address: String| Member {
        peer: address,
        http: String::new(),
    };
    let members = BTreeMap::from([(1, member(text(LEADER))), (id, member(text(ADDRESS)))]);
    let listener = TcpListener::bind(text(ADDRESS)).unwrap();
    let mut options = Options::new(id, ClusterId(CLUSTER), members, dir.to_owned());
    options.snapshot_after = SNAPSHOT_AFTER;
    let (_, eligible) = watch::channel(BTreeSet::new());
    let started = quorun_consensus::start(options, listener, |_| Routes::default(), eligible).await;
    let (handle, mut notices) = match started {
        Ok(started) => started,
        Err(error) => return say(&format!("refused {error}")),
    };
    let mut applied = handle.applied();
    tokio::select! {
        error = handle.stopped() => return say(&format!("stopped {error}")),
        there = applied.wait_for(|next| *next > target) => drop(there.unwrap()),
    }
    let (index, hash) = handle.state().unwrap();
    say(&format!("holds {index} {hash}"));
    handle.shutdown().await;
    // Notices of applied entries arrive a little later, and end when consensus stops.
    while let Ok(Some(notice)) = timeout(SOON, notices.recv()).await {
        if notice == LedgerChange::Reset {
            say("reset");
        }
    }
    say("finished");
}

/// Proposes jobs and prints the accepted ones, until all are accepted or consensus stops.
async fn work(handle: &Handle, first: u64, count: u64) -> Result<(), String> {
    let mut status = handle.status();
    let leading = status.wait_for(|status| status.leading).await;
    // The status must not stay borrowed while printing, because its writer would have to wait.
    let term = leading.unwrap().term;
    say(&format!("term {term}"));
    let mut proposals = tokio::task::JoinSet::new();
    let mut numbers = first..first + count;
    let mut outcome = Ok(());
    loop {
        while proposals.len() < AT_ONCE
            && let Some(number) = numbers.next()
        {
            let handle = handle.clone();
            proposals.spawn(async move {
                let proposed = handle.propose(submit(number), Instant::now() + LONG).await;
                proposed.map(|_| number)
            });
        }
        match proposals.join_next().await {
            None => return outcome,
            Some(Ok(Ok(number))) => say(&format!("accepted {number}")),
            // Proposals fail just before consensus reports why it stops.
            Some(Ok(Err(error @ (ProposeError::Stopped | ProposeError::Unknown)))) => {
                outcome = Err(error.to_string());
            }
            Some(other) => panic!("{other:?}"),
        }
    }
}

/// Checks that all jobs of the list exist.
async fn check(handle: &Handle, list: &str) -> Result<(), String> {
    handle
        .linearize(Instant::now() + SOON)
        .await
        .map_err(|error| error.to_string())?;
    let view = handle.view();
    for number in list.split_whitespace() {
        let number = number.parse().unwrap();
        let found = view.spec(job(number)).map_err(|error| error.to_string())?;
        match found {
            Some(found) if found == spec(number) => {}
            Some(_) => say(&format!("changed {number}")),
            None => say(&format!("lost {number}")),
        }
        let found = view.job(job(number)).map_err(|error| error.to_string())?;
        if found.is_none_or(|found| found.id != job(number)) {
            say(&format!("lost {number}"));
        }
    }
    let mut status = handle.status();
    let leading = status.wait_for(|status| status.leading).await;
    let term = leading.map_err(|error| error.to_string())?.term;
    say(&format!("checked in term {term}"));
    Ok(())
}

/// Waits until the ledger is damaged, which a single node cannot repair.
async fn damaged(handle: &Handle) -> String {
    loop {
        if let Some(damage) = handle.damage() {
            return damage;
        }
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
}

async fn run(mode: &str, dir: &Path) {
    if mode == "follow" {
        return follow(dir).await;
    }
    let number = |name| std::env::var(name).unwrap().parse::<u64>().unwrap();
    let handle = match start(dir).await {
        Ok(handle) => handle,
        Err(error) => return say(&format!("refused {error}")),
    };
    let stopped = handle.clone();
    let doing = async {
        if mode == "work" {
            work(&handle, number(FIRST), number(COUNT)).await
        } else {
            let list = std::fs::read_to_string(std::env::var_os(LIST).unwrap()).unwrap();
            check(&handle, &list).await
        }
    };
    let ended = tokio::select! {
        biased;
        error = stopped.stopped() => Err(error.to_string()),
        damage = damaged(&handle) => return say(&format!("stopped {damage}")),
        done = doing => done,
    };
    match ended {
        Ok(()) => {
            handle.shutdown().await;
            say("finished");
        }
        Err(error) => {
            if let Some(damage) = handle.damage() {
                return say(&format!("stopped {damage}"));
            }
            // Prefer the reason for which consensus stopped, because proposals in flight fail at
            // the same time.
            let first = tokio::time::timeout(SOON, stopped.stopped()).await;
            let first = first.map_or(error, |first| first.to_string());
            say(&format!("stopped {first}"));
        }
    }
}

/// Runs a store if this process was started for it. Returns whether it was.
pub fn run_child() -> bool {
    let Some(mode) = std::env::var_os(MODE) else {
        return false;
    };
    let dir = PathBuf::from(std::env::var_os(DIR).unwrap());
    if std::env::var_os("RUST_LOG").is_some() {
        tracing_subscriber::fmt()
            .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
            .with_writer(std::io::stderr)
            .init();
    }
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap()
        .block_on(run(mode.to_str().unwrap(), &dir));
    true
}

/// Output of a store.
#[derive(Debug, Default)]
pub struct StoreOutput {
    pub accepted: BTreeSet<u64>,
    /// The latest term in which it was the leader.
    pub term: Option<u64>,
    pub finished: bool,
    /// Reason why it stopped.
    pub stopped: Option<String>,
    /// Reason why it could not be opened.
    pub refused: Option<String>,
    pub lost: BTreeSet<u64>,
    pub changed: BTreeSet<u64>,
    pub checked: bool,
    /// Number of times that a complete ledger was installed.
    pub resets: u64,
    /// Final position and hash of its ledger.
    pub holds: Option<String>,
    pub status: Option<ExitStatus>,
}

/// A running store.
pub struct Running {
    child: Child,
    lines: std::io::Lines<BufReader<ChildStdout>>,
    pub said: StoreOutput,
}

impl Running {
    /// Reads the output until the store has exited or `enough` returns true.
    pub fn read(&mut self, mut enough: impl FnMut(&StoreOutput) -> bool) {
        while !enough(&self.said) {
            let Some(line) = self.lines.next() else {
                return;
            };
            let line = line.unwrap();
            let (word, rest) = line.split_once(' ').unwrap_or((&line, ""));
            let said = &mut self.said;
            let number = || rest.parse::<u64>().unwrap();
            match word {
                "accepted" => drop(said.accepted.insert(number())),
                "term" => said.term = Some(number()),
                "lost" => drop(said.lost.insert(number())),
                "changed" => drop(said.changed.insert(number())),
                "stopped" => said.stopped = Some(rest.to_owned()),
                "refused" => said.refused = Some(rest.to_owned()),
                "finished" => said.finished = true,
                "reset" => said.resets += 1,
                "holds" => said.holds = Some(rest.to_owned()),
                "checked" => {
                    said.checked = true;
                    said.term = rest
                        .split(' ')
                        .next_back()
                        .map(|term| term.parse().unwrap());
                }
                _ => {}
            }
        }
    }

    /// Reads the remaining output, and waits for the exit.
    pub fn end(mut self) -> StoreOutput {
        self.read(|_| false);
        self.said.status = Some(self.child.wait().unwrap());
        std::mem::take(&mut self.said)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The directory of a store, with its shim.
pub struct StoreFixture {
    directory: tempfile::TempDir,
    pub shim: Shim,
    /// Everything that was accepted.
    pub accepted: BTreeSet<u64>,
    /// The latest term in which a job was accepted.
    pub term: u64,
    /// Number of the next job, unless later ones were accepted.
    first: u64,
}

impl StoreFixture {
    pub fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let shim = Shim::new(
            &directory.path().join("control"),
            &directory.path().join("data"),
        );
        Self {
            directory,
            shim,
            accepted: BTreeSet::new(),
            term: 0,
            first: 0,
        }
    }

    /// Returns a store of which each job has 200 KB.
    pub fn of_large_jobs() -> Self {
        Self {
            first: LARGE,
            ..Self::new()
        }
    }

    pub fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    fn spawn(&self, mode: &str, with_shim: bool, more: &[(&str, &str)]) -> Running {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command
            .env(MODE, mode)
            .env(DIR, self.data())
            .envs(more.iter().copied())
            .env_remove("RUST_BACKTRACE")
            .stdout(Stdio::piped())
            .stderr(if std::env::var_os("RUST_LOG").is_some() {
                Stdio::inherit()
            } else {
                Stdio::null()
            });
        if with_shim {
            command.envs(self.shim.env());
        }
        let mut child = command.spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Running {
            child,
            lines,
            said: StoreOutput::default(),
        }
    }

    /// Starts a store that processes `count` new jobs.
    pub fn start(&self, count: u64) -> Running {
        let first = self.accepted.last().map_or(self.first, |last| last + 1_000);
        let numbers = [(FIRST, first.to_string()), (COUNT, count.to_string())];
        self.spawn(
            "work",
            true,
            &[(numbers[0].0, &numbers[0].1), (numbers[1].0, &numbers[1].1)],
        )
    }

    /// Starts a store that follows a leader until it has the same data.
    pub fn follow(
        &self,
        with_shim: bool,
        id: u64,
        address: &str,
        leader: &str,
        target: u64,
    ) -> Running {
        let (id, target) = (id.to_string(), target.to_string());
        let more = [
            (ID, id.as_str()),
            (ADDRESS, address),
            (LEADER, leader),
            (TARGET, target.as_str()),
        ];
        self.spawn("follow", with_shim, &more)
    }

    /// Records what a store has promised.
    pub fn remember(&mut self, said: &StoreOutput) {
        // Before the first accepted job, a store may report that it leads while its vote is not yet
        // on disk.
        if let (Some(term), false) = (said.term, said.accepted.is_empty()) {
            assert!(
                term > self.term,
                "term {} was led, and then {term}: a vote was forgotten",
                self.term
            );
            self.term = term;
        }
        self.accepted.extend(&said.accepted);
    }

    /// Runs a store until it exits.
    pub fn work(&mut self, count: u64) -> StoreOutput {
        let said = self.start(count).end();
        self.remember(&said);
        said
    }

    /// Opens the store without faults, and checks that all accepted jobs exist.
    pub fn look(&self) -> StoreOutput {
        let list = self.directory.path().join("accepted");
        let numbers: Vec<_> = self.accepted.iter().map(u64::to_string).collect();
        std::fs::write(&list, numbers.join(" ")).unwrap();
        self.spawn("check", false, &[(LIST, list.to_str().unwrap())])
            .end()
    }

    /// Asserts that all accepted jobs exist.
    pub fn whole(&self, after: &str) {
        let said = self.look();
        assert!(
            said.finished && said.lost.is_empty() && said.changed.is_empty(),
            "after {after}, of {} accepted: {said:?}",
            self.accepted.len()
        );
        assert!(
            said.term.unwrap() > self.term,
            "after {after} a vote was forgotten: {said:?}, before {}",
            self.term
        );
    }
}
