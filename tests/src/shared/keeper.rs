//! The process that owns a shared cluster.
//!
//! It is the test program, started again. It ends when no test has a lease and either the run has
//! ended or [`IDLE`] has passed. It also ends if a node has, so that later tests get a new cluster.
//!
//! Its parent is a janitor, which owns the temporary directory. If the keeper is killed, the nodes stop
//! because their input closes, and the janitor then removes their data. If the janitor is killed,
//! the keeper removes the directory.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixListener;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::{
    Pid, Signal, WaitOptions, getpid, set_child_subreaper, test_kill_process, wait,
};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::net::UnixStream;
use tokio::task::{JoinSet, LocalSet};

use crate::{Client, Cluster, Executor, Tokens, eventually, program, within};

/// Variable with the role of a process: `janitor` or `keeper`.
const ROLE: &str = "QUORUN_SHARED_ROLE";
/// Variable with the name of the executor.
const EXECUTOR: &str = "QUORUN_SHARED_EXECUTOR";
/// Variable with the id of the process that runs the tests.
const RUNNER: &str = "QUORUN_SHARED_RUNNER";

/// Time without a lease after which the cluster ends.
const IDLE: Duration = Duration::from_secs(30);
/// Time in which nodes stop after their keeper was killed, and in which the work of a test ends.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval of the checks for processes that have ended.
const PAUSE: Duration = Duration::from_millis(100);

/// Starts a keeper that accepts leases on `listener`. Returns the file with its output.
pub(super) fn start(listener: UnixListener, executor: Executor, runner: u32) -> File {
    let output = tempfile::tempfile().expect("a file for the keeper's output");
    let mut janitor = own_program("janitor")
        .env(EXECUTOR, executor.name())
        .env(RUNNER, runner.to_string())
        .env("QUORUN_BIN", program::quorun())
        // nextest waits for the pipes of a test, and kills its process group.
        .stdin(OwnedFd::from(listener))
        .stdout(output.try_clone().expect("the keeper's output"))
        .stderr(output.try_clone().expect("the keeper's output"))
        .process_group(0)
        .spawn()
        .expect("start the janitor");
    std::thread::spawn(move || janitor.wait());
    output
}

fn own_program(role: &str) -> Command {
    let mut command = Command::new(std::env::current_exe().expect("the path of the running test"));
    command.env(ROLE, role);
    command
}

/// Acts as keeper or janitor if this process was started as one, and returns whether it was. A test
/// program with a [`SharedCluster`](super::SharedCluster) calls this first.
#[must_use]
pub fn run_child() -> bool {
    match std::env::var(ROLE).as_deref() {
        Ok("janitor") => clean_up_after_keeper(),
        Ok("keeper") => {
            quorun_harness::block_on(LocalSet::new().run_until(keep()));
            // It is empty, unless the nodes' directories are to be kept.
            let _ = std::fs::remove_dir(std::env::temp_dir());
        }
        _ => return false,
    }
    true
}

fn clean_up_after_keeper() {
    // The nodes of a killed keeper become children of this process.
    set_child_subreaper(Some(getpid())).expect("adopt orphans");
    let directory = tempfile::Builder::new()
        .prefix("shared-")
        .disable_cleanup(std::env::var_os("QUORUN_KEEP").is_some())
        .tempdir()
        .expect("a directory for the keeper");
    let keeper = own_program("keeper")
        .env("TMPDIR", directory.path())
        .spawn();
    let keeper = Pid::from_child(&keeper.expect("start the keeper"));
    while wait(WaitOptions::empty()).is_ok_and(|ended| ended.is_some_and(|(pid, _)| pid != keeper))
    {
    }
    let deadline = Instant::now() + STOP_TIMEOUT;
    while Instant::now() < deadline {
        match wait(WaitOptions::NOHANG) {
            Ok(Some(_)) => {}
            Ok(None) => std::thread::sleep(PAUSE),
            // No child is left.
            Err(_) => break,
        }
    }
}

async fn keep() {
    let is_docker = std::env::var(EXECUTOR).is_ok_and(|name| name == Executor::Docker.name());
    let runner = std::env::var(RUNNER).ok();
    let runner = runner.and_then(|id| Pid::from_raw(id.parse().ok()?));
    let runner = runner.expect("the id of the runner");
    let listener = listener().expect("a socket as standard input");
    let tokens = Tokens::new();
    let mut cluster = start_cluster(&tokens, is_docker).await;
    let mut leases = JoinSet::new();
    let mut owners = 0;
    let mut last_used = Instant::now();
    while cluster.nodes().all(|node| node.ended().is_none()) {
        if let Ok(accepted) = tokio::time::timeout(PAUSE, listener.accept()).await {
            let (stream, _) = accepted.expect("accept a test");
            owners += 1;
            let owner = format!("test-{owners}");
            let root_token = is_docker.then(|| tokens.draw(&owner, "submit", &["--root"]));
            // A node that knows this token also knows the earlier one.
            let token = tokens.draw(&owner, "submit", &[]);
            // The nodes read the file of tokens again.
            cluster.signal_all(Signal::HUP);
            let nodes = cluster.nodes();
            let nodes: Vec<_> = nodes
                .map(|node| json!({ "url": node.client().url(), "log": node.log_file() }))
                .collect();
            let clients = cluster.clients().into_iter();
            let clients = clients.map(|client| client.bearing(&token)).collect();
            leases.spawn_local(lease(
                stream,
                clients,
                json!({ "token": token, "root_token": root_token, "nodes": nodes }),
            ));
        }
        if !leases.is_empty() {
            last_used = Instant::now();
        } else if last_used.elapsed() > IDLE || test_kill_process(runner).is_err() {
            return;
        }
        while leases.try_join_next().is_some() {}
    }
}

fn listener() -> io::Result<tokio::net::UnixListener> {
    let listener = UnixListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    listener.set_nonblocking(true)?;
    tokio::net::UnixListener::from_std(listener)
}

async fn start_cluster(tokens: &Tokens, is_docker: bool) -> Cluster {
    let admin = tokens.draw("root", "admin", &[]);
    let plan = tokens.plan().bearing(&admin);
    let plan = if is_docker {
        let file = tokens.file().with_file_name("languages.toml");
        write_patient_languages(&file);
        // Owners take turns. More slots would only make compilers compete for the cores.
        let plan = plan.executor(Executor::Docker).slots(1);
        plan.arg(format!("--languages={}", file.display()))
    } else {
        // Some jobs wait for their test, and must not keep others from running.
        plan.slots(32)
    };
    Cluster::start(plan).await
}

/// Writes the standard languages with long time limits for their compilers, because the host may
/// be busy.
fn write_patient_languages(path: &Path) {
    let file = include_str!("../../../sandbox/image/languages.toml");
    let mut file: toml::Table = toml::from_str(file).expect("the file of languages");
    let limits: toml::Table = [("cpu_ms", 120_000), ("wall_ms", 600_000)]
        .into_iter()
        .map(|(name, limit)| (name.to_owned(), toml::Value::from(limit)))
        .collect();
    let languages = file["language"].as_array_mut().expect("languages");
    for language in languages {
        let language = language.as_table_mut().expect("a language");
        language.insert("compile_limits".to_owned(), limits.clone().into());
    }
    std::fs::write(path, file.to_string()).expect("write the languages");
}

/// Serves one test. `clients` act for its owner, one at each node.
async fn lease(mut stream: UnixStream, clients: Vec<Client>, grant: Value) {
    for client in &clients {
        eventually("the node knows the new owner", async || {
            let answer = client.get("/v1/queue").await;
            (answer.status == 200).then_some(()).ok_or(answer.text())
        })
        .await;
    }
    if stream
        .write_all(format!("{grant}\n").as_bytes())
        .await
        .is_ok()
    {
        // An error ends the lease as well.
        let _ = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
        // What a test leaves running would take slots and cores from the following ones.
        remove_all(&clients[0], "sessions", "").await;
        remove_all(&clients[0], "jobs", "?state=queued,running").await;
    }
}

/// Removes the sessions, or cancels the jobs, that a query lists.
async fn remove_all(client: &Client, kind: &str, query: &str) {
    within(STOP_TIMEOUT, "the work of a test has ended", async || {
        let list = client.get(&format!("/v1/{kind}{query}")).await.json();
        let items = list[kind].as_array().ok_or_else(|| list.to_string())?;
        for item in items {
            let id = item["id"].as_str().expect("an id");
            client.delete(&format!("/v1/{kind}/{id}")).await;
        }
        items
            .is_empty()
            .then_some(())
            .ok_or_else(|| list.to_string())
    })
    .await;
}
