//! Parts of the program that measures growth: nodes, loads and measurements.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use quorun_consensus::{ClusterId, Handle, LedgerChange, Member, Options, ProposeError, start};
use quorun_ledger::{
    Command, Content, JobId, JobResult, JobSpec, Limits, NodeId, Outcome, Output, Reply,
    SourceFile, Verdict,
};
use tokio::sync::{mpsc, watch};
use tonic::service::Routes;
use tracing_subscriber::fmt::MakeWriter;

/// Time limit after which the program gives up.
pub const TIMEOUT: Duration = Duration::from_secs(300);
/// Id of the node that all jobs are assigned to.
pub const WORKER: NodeId = 1;

/// Log lines and the time at which each was written.
static MARKS: Mutex<Vec<(Instant, String)>> = Mutex::new(Vec::new());

/// Writer that passes the log on to stderr and records its lines in [`MARKS`].
struct Marks;

impl Write for Marks {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(bytes).into_owned();
        MARKS
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push((Instant::now(), text));
        io::stderr().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl MakeWriter<'_> for Marks {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        Self
    }
}

/// Sends the log of the nodes to stderr.
pub fn log() {
    tracing_subscriber::fmt()
        .with_ansi(false)
        .with_env_filter("info,openraft=error,quorun_storage::ledger_store::snapshot=debug")
        .with_writer(|| Marks)
        .init();
}

/// Returns the times at which a log line contained `what`, starting at `since`.
pub fn logged(what: &str, since: Instant) -> Vec<Instant> {
    let marks = MARKS.lock().unwrap_or_else(PoisonError::into_inner);
    marks
        .iter()
        .filter(|(when, text)| *when >= since && text.contains(what))
        .map(|(when, _)| *when)
        .collect()
}

/// Returns the number of entries that the newest snapshot in the log covers.
pub fn snapshot_covers() -> u64 {
    let marks = MARKS.lock().unwrap_or_else(PoisonError::into_inner);
    let built = marks.iter().rev();
    let mut built = built.filter(|(_, text)| text.contains("snapshot built"));
    let number = built.next().and_then(|(_, text)| {
        let (_, number) = text.split_once("applied=")?;
        number.split_whitespace().next()?.parse().ok()
    });
    number.unwrap_or(0)
}

/// Returns ports that were free at the time of the call.
pub fn ports(count: usize) -> Vec<u16> {
    let listeners: Vec<_> = (0..count)
        .map(|_| TcpListener::bind("127.0.0.1:0").expect("a free port"))
        .collect();
    listeners
        .iter()
        .map(|listener| listener.local_addr().expect("its address").port())
        .collect()
}

fn address(port: u16) -> SocketAddrV4 {
    SocketAddrV4::new(Ipv4Addr::LOCALHOST, port)
}

/// Returns a cluster member on this machine.
pub fn member(port: u16) -> Member {
    Member {
        peer: address(port).to_string(),
        http: String::new(),
    }
}

/// Starts a node.
pub async fn node(
    id: NodeId,
    ports: &[(NodeId, u16)],
    data_dir: PathBuf,
    snapshot_after: u64,
) -> (Handle, mpsc::UnboundedReceiver<LedgerChange>) {
    let own = ports.iter().find(|(node, _)| *node == id).expect("a port");
    let members: BTreeMap<_, _> = ports
        .iter()
        .map(|(id, port)| (*id, member(*port)))
        .collect();
    let mut options = Options::new(id, ClusterId([9; 16]), members, data_dir);
    options.snapshot_after = snapshot_after;
    let listener = TcpListener::bind(address(own.1)).expect("the node's port");
    // Only node 1 is eligible for jobs. Nothing executes them.
    let (_, eligible) = watch::channel(BTreeSet::from([WORKER]));
    start(options, listener, |_| Routes::default(), eligible)
        .await
        .unwrap_or_else(|error| panic!("node {id}: {error}"))
}

/// Waits until one of the nodes leads and accepts proposals.
pub async fn led(handles: &[Handle]) -> Handle {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let leading = handles.iter().find(|handle| {
            let status = handle.status();
            let status = status.borrow();
            status.leading && status.quorum
        });
        if let Some(leader) = leading {
            return leader.clone();
        }
        assert!(Instant::now() < deadline, "no leader");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Proposes a command until its result is known. The ledger ensures that a repetition does no harm.
/// Returns `None` if consensus has ended.
pub async fn propose(handle: &Handle, command: Command) -> Option<Reply> {
    loop {
        let deadline = Instant::now() + TIMEOUT;
        match handle.propose(command.clone(), deadline.into()).await {
            Ok(reply) => return Some(reply),
            Err(ProposeError::Stopped) => return None,
            Err(_) => {}
        }
    }
}

/// Registers the node that all jobs are assigned to.
pub async fn announce(handle: &Handle) {
    let up = Command::NodeUp {
        node: WORKER,
        incarnation: 1,
        http: String::new(),
        slots: u32::MAX,
        languages: BTreeSet::from(["c".to_owned()]),
        version: "growth".to_owned(),
        labels: Default::default(),
    };
    propose(handle, up).await;
}

/// Source of jobs of one size.
#[derive(Clone, Debug)]
pub struct Jobs {
    next: Arc<AtomicU64>,
    source: Bytes,
    session: u64,
}

impl Jobs {
    /// Creates jobs with this many bytes of source.
    pub fn new(source_bytes: usize) -> Self {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        Self {
            next: Arc::default(),
            source: Bytes::from(vec![b'x'; source_bytes]),
            session: u64::try_from(now.unwrap_or_default().as_millis()).unwrap_or_default(),
        }
    }

    /// Returns the number of jobs started so far.
    pub fn begun(&self) -> u64 {
        self.next.load(Ordering::Relaxed)
    }

    /// Submits one job and completes it. Returns `None` if the node has stopped.
    pub async fn one(&self, handle: &Handle) -> Option<()> {
        let n = self.next.fetch_add(1, Ordering::Relaxed);
        // Ids increase with time, as those of real jobs do.
        let id = u128::from(self.session) << 80 | u128::from(n);
        let job = JobId::from_slice(&id.to_be_bytes())?;
        let spec = JobSpec {
            language: "c".to_owned(),
            definition: None,
            files: vec![SourceFile {
                name: "main.c".to_owned(),
                content: self.source.clone().into(),
                executable: false,
            }],
            entrypoint: "main.c".to_owned(),
            stdin: Content::default(),
            tests: Vec::new(),
            interactive: false,
            terminal: None,
            stop_on_failure: false,
            args: Vec::new(),
            env: BTreeMap::new(),
            limits: Limits::default(),
            labels: Vec::new(),
            isolation_key: None,
            owner: None,
            retention_ms: 86_400_000,
            max_attempts: 3,
            ..JobSpec::default()
        };
        let submit = Command::Submit {
            id: job,
            spec,
            key: None,
        };
        match propose(handle, submit).await? {
            Reply::Submitted { .. } => {}
            other => panic!("a submission was answered {other:?}"),
        }
        let result = JobResult {
            outcome: Outcome {
                verdict: Verdict::Accepted,
                recorded_cause: None,
                exit_code: Some(0),
                signal: None,
                cpu_us: 1234,
                wall_us: 2345,
                memory_kb: 3456,
                message: None,
                judged: None,
                recorded_notices: None,
            },
            output: Output {
                stdout: Bytes::from_static(b"ok\n"),
                ..Output::default()
            },
        };
        let complete = Command::Complete {
            job,
            attempt: 1,
            node: WORKER,
            result,
        };
        match propose(handle, complete).await? {
            Reply::Completed(_) => Some(()),
            other => panic!("a completion was answered {other:?}"),
        }
    }

    /// Runs a number of jobs as fast as possible, `at_once` of them concurrently.
    pub async fn many(&self, handle: &Handle, jobs: u64, at_once: u64) {
        let end = self.begun() + jobs;
        let mut tasks = tokio::task::JoinSet::new();
        for _ in 0..at_once {
            let (own, handle) = (self.clone(), handle.clone());
            tasks.spawn(
                async move { while own.begun() < end && own.one(&handle).await.is_some() {} },
            );
        }
        tasks.join_all().await;
    }
}

/// Open-loop load, which starts jobs without waiting for earlier ones. Stops when dropped.
#[derive(Debug)]
pub struct Load {
    stop: Arc<AtomicBool>,
    /// End and duration of each job.
    slowest: Arc<Mutex<Vec<(Instant, Duration)>>>,
}

impl Load {
    /// Starts one job per interval `every`.
    pub fn start(handle: &Handle, jobs: &Jobs, every: Duration) -> Self {
        let load = Self {
            stop: Arc::default(),
            slowest: Arc::default(),
        };
        let (stop, slowest) = (load.stop.clone(), load.slowest.clone());
        let (handle, jobs) = (handle.clone(), jobs.clone());
        tokio::spawn(async move {
            let mut tick = tokio::time::interval(every);
            while !stop.load(Ordering::Relaxed) {
                tick.tick().await;
                let (handle, jobs, slowest) = (handle.clone(), jobs.clone(), slowest.clone());
                tokio::spawn(async move {
                    let begun = Instant::now();
                    if jobs.one(&handle).await.is_some() {
                        let mut slowest = slowest.lock().unwrap_or_else(PoisonError::into_inner);
                        slowest.push((Instant::now(), begun.elapsed()));
                    }
                });
            }
        });
        load
    }

    /// Returns the longest duration of a job (two proposals) among those that ended in the given
    /// period.
    pub fn slowest(&self, from: Instant, to: Instant) -> Duration {
        let slowest = self.slowest.lock().unwrap_or_else(PoisonError::into_inner);
        slowest
            .iter()
            .filter(|(end, _)| *end >= from && *end <= to)
            .map(|(_, took)| *took)
            .max()
            .unwrap_or_default()
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// Measures pauses in which no entries are applied. Meaningful only under constant load.
#[derive(Clone, Debug, Default)]
pub struct Pauses(Arc<Mutex<Vec<Instant>>>);

impl Pauses {
    /// Records the notices of a node, on a separate thread.
    pub fn listen(mut notices: mpsc::UnboundedReceiver<LedgerChange>) -> Self {
        let pauses = Self::default();
        let applied = pauses.0.clone();
        thread::spawn(move || {
            while notices.blocking_recv().is_some() {
                let mut applied = applied.lock().unwrap_or_else(PoisonError::into_inner);
                applied.push(Instant::now());
            }
        });
        pauses
    }

    /// Returns the longest pause between two notices that overlaps the given period.
    pub fn longest(&self, from: Instant, to: Instant) -> Duration {
        let applied = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        applied
            .windows(2)
            .filter(|pair| pair[1] >= from && pair[0] <= to)
            .map(|pair| pair[1] - pair[0])
            .max()
            .unwrap_or_default()
    }
}

/// Prints one row of the table.
pub fn row(what: &str, value: impl std::fmt::Display) {
    println!("| {what} | {value} |");
}

/// Formats a duration in milliseconds.
pub fn millis(time: Duration) -> String {
    format!("{:.1} ms", time.as_secs_f64() * 1e3)
}

/// Formats a size in MiB.
pub fn mib(bytes: u64) -> String {
    format!("{} MiB", bytes >> 20)
}

/// Returns the current and the peak memory of this process in bytes.
pub fn memory() -> (u64, u64) {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let field = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name));
        let number = line.and_then(|line| line.split_whitespace().next());
        number.and_then(|n| n.parse::<u64>().ok()).unwrap_or(0) << 10
    };
    (field("VmRSS:"), field("VmHWM:"))
}

/// Returns the disk usage of a file or folder in bytes.
pub fn size(path: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt as _;
    let Ok(meta) = fs::symlink_metadata(path) else {
        return 0; // removed in this moment, or not there yet
    };
    let own = meta.blocks() * 512;
    let Ok(entries) = fs::read_dir(path) else {
        return own;
    };
    entries
        .flatten()
        .fold(own, |sum, entry| sum + size(&entry.path()))
}
