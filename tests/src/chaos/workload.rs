//! The clients of a chaos run. Jobs arrive at a fixed rate regardless of the cluster's state,
//! spread over all nodes, with retries under the same key, cancellations, and checked reads.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use super::cluster::ChaosCluster;
use super::history::{Invariant, Program};
use crate::client::{Answer, Client};

/// Request timeout. A node that hangs is treated like one that is down.
pub(super) const PATIENCE: Duration = Duration::from_secs(4);
/// Pause before the next node is tried.
pub(super) const PAUSE: Duration = Duration::from_millis(100);
/// Number of requests for a submission until its outcome stays unknown.
const TRIES: usize = 6;
/// Maximum number of concurrent clients.
const CLIENTS: usize = 3000;

/// Every program records its start and its end in a file that only the test reads.
const HEAD: &str = r#"echo "b $NAME $$ $EPOCHREALTIME $PWD" >> "$WITNESS""#;
const TAIL: &str = r#"echo "e $NAME $$ $EPOCHREALTIME $PWD" >> "$WITNESS""#;

/// Number of bytes that [`Program::Large`] prints before its name.
const LARGE: usize = 64 * 1024;

/// Number, rate and kind of the jobs. All of it follows from the seed.
#[derive(Clone, Debug)]
pub struct Workload {
    /// Random seed.
    pub seed: u64,
    /// Jobs per second.
    pub rate: f64,
    /// Maximum number of jobs.
    pub jobs: u64,
    /// Makes half of the programs long.
    pub long: bool,
    /// File in which programs record their executions.
    pub execution_log: PathBuf,
}

/// Returns the name of a job, which is also its idempotency key.
#[must_use]
pub fn name(job: u64) -> String {
    format!("job-{job}")
}

impl Workload {
    fn random(&self, job: u64) -> fastrand::Rng {
        fastrand::Rng::with_seed(self.seed ^ job.wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }

    /// Returns the program of a job.
    #[must_use]
    pub fn program(&self, job: u64) -> Program {
        if self.long && job.is_multiple_of(2) {
            return Program::Long;
        }
        match self.random(job).u32(..1000) {
            0..3 => Program::Sleep,
            3..4 => Program::Long,
            4..6 => Program::Endless,
            6..16 => Program::Large,
            16..66 => Program::Fails,
            _ => Program::Echo,
        }
    }

    /// Returns the request body of a job.
    #[must_use]
    pub fn body(&self, job: u64) -> Value {
        body(&name(job), self.program(job), &self.execution_log)
    }

    /// Submits jobs until `stop` is set or all are submitted, and waits for the clients. Returns
    /// the number of jobs.
    pub async fn run(&self, cluster: &Arc<ChaosCluster>, stop: &AtomicBool) -> u64 {
        let room = Arc::new(Semaphore::new(CLIENTS));
        let mut clients = JoinSet::new();
        let mut tick = tokio::time::interval(Duration::from_secs_f64(1.0 / self.rate));
        // Late submissions are sent as soon as possible: clients do not wait for the cluster.
        tick.set_missed_tick_behavior(MissedTickBehavior::Burst);
        let mut job = 0;
        while job < self.jobs && !stop.load(Ordering::Relaxed) {
            tick.tick().await;
            let place = match room.clone().try_acquire_owned() {
                Ok(place) => place,
                Err(_) => {
                    cluster.history.tally(|tally| tally.late += 1);
                    let Ok(place) = room.clone().acquire_owned().await else {
                        break;
                    };
                    place
                }
            };
            let (this, cluster) = (self.clone(), Arc::clone(cluster));
            clients.spawn(async move {
                Box::pin(this.client(&cluster, job)).await;
                drop(place);
            });
            while clients.try_join_next().is_some() {}
            job += 1;
        }
        while clients.join_next().await.is_some() {}
        job
    }

    /// Runs one client, which handles one job.
    async fn client(&self, cluster: &ChaosCluster, job: u64) {
        let mut random = self.random(job);
        let program = self.program(job);
        cluster.history.submitting(job, program);
        let ids = cluster.ids();
        let start = usize::try_from(job).unwrap_or(0);
        let mut sent_to = ids[start % ids.len()];
        let mut answered = None;
        for turn in 0..TRIES {
            sent_to = ids[(start + turn) % ids.len()];
            answered = submit(cluster, sent_to, job, &self.body(job)).await;
            if answered.is_some() {
                break;
            }
            tokio::time::sleep(PAUSE).await;
        }
        let other = |random: &mut fastrand::Rng| {
            let others: Vec<_> = ids.iter().filter(|id| **id != sent_to).collect();
            **random.choice(&others).unwrap_or(&&sent_to)
        };
        let Some(id) = answered else {
            cluster.history.tally(|tally| tally.unknown += 1);
            return;
        };
        if random.u8(..100) < 20 {
            read(cluster, other(&mut random), job, &id, "").await;
        }
        if random.u8(..100) < 20 {
            let _ = submit(cluster, other(&mut random), job, &self.body(job)).await;
        }
        if random.u8(..100) < 10 || (program == Program::Sleep && random.bool()) {
            cancel(cluster, other(&mut random), job, &id).await;
        }
        if random.u8(..100) < 15 {
            for _ in 0..4 {
                if read(cluster, other(&mut random), job, &id, "?wait=3").await == Some(true) {
                    break;
                }
            }
            // Read once more, since the result must not change.
            read(cluster, other(&mut random), job, &id, "").await;
        }
    }
}

/// Returns a job that records its executions and has a known result.
#[must_use]
pub fn body(name: &str, program: Program, execution_log: &Path) -> Value {
    let source = match program {
        Program::Echo => format!("{HEAD}\n{TAIL}\necho \"$NAME $$\"\n"),
        Program::Sleep => format!("{HEAD}\nsleep 2\n{TAIL}\necho \"$NAME $$\"\n"),
        Program::Long => format!("{HEAD}\nsleep 8\n{TAIL}\necho \"$NAME $$\"\n"),
        Program::Large => format!("{HEAD}\n{TAIL}\nprintf '%{LARGE}s%s\\n' '' \"$NAME $$\"\n"),
        Program::Fails => format!("{HEAD}\n{TAIL}\necho \"$NAME $$\"\nexit 3\n"),
        Program::Endless => format!("{HEAD}\nwhile :; do :; done\n"),
    };
    let limits = if program == Program::Endless {
        json!({ "cpu_ms": 300, "wall_ms": 60_000 })
    } else {
        // The highest limits that the API accepts, because the host may be busy.
        json!({ "cpu_ms": 20_000, "wall_ms": 60_000 })
    };
    json!({
        "language": "bash",
        "source": source,
        "env": { "WITNESS": execution_log, "NAME": name },
        "labels": [name],
        "limits": limits,
    })
}

/// Checks that a finished job has the result of its program, or one that the cluster may assign.
/// Returns the process that printed the output.
///
/// # Errors
/// Returns a description of the wrong result.
pub fn check(
    name: &str,
    program: Program,
    cancelled: bool,
    shown: &Value,
) -> Result<Option<u32>, String> {
    let verdict = shown["verdict"].as_str().unwrap_or_default();
    let wrong = |what: &str| Err(format!("{what}: {}", short(shown)));
    if shown["state"] != "finished" {
        return wrong("it is not finished");
    }
    if cancelled && verdict != "cancelled" {
        return wrong("its cancellation was confirmed, but it was not cancelled");
    }
    match verdict {
        "cancelled" => return Ok(None),
        "internal_error" if has_given_up(shown) => return Ok(None),
        "internal_error" => return wrong("an internal error"),
        _ => {}
    }
    let (expected, exit_code) = match program {
        Program::Fails => ("runtime_error", json!(3)),
        Program::Endless => ("time_limit", Value::Null),
        Program::Echo | Program::Sleep | Program::Long | Program::Large => ("accepted", json!(0)),
    };
    if verdict != expected {
        return wrong("it ended in another way than its program does");
    }
    let stdout = shown["stdout"].as_str().unwrap_or_default();
    if program == Program::Endless {
        return if stdout.is_empty() {
            Ok(None)
        } else {
            wrong("it printed what its program does not")
        };
    }
    if shown["exit_code"] != exit_code {
        return wrong("its exit code is another");
    }
    let blanks = if program == Program::Large { LARGE } else { 0 };
    let pid = stdout
        .strip_prefix(&" ".repeat(blanks))
        .and_then(|rest| rest.strip_prefix(name)?.strip_prefix(' '))
        .and_then(|rest| rest.strip_suffix('\n')?.parse().ok());
    match pid {
        Some(pid) => Ok(Some(pid)),
        None => wrong("it printed what its program does not"),
    }
}

/// Returns whether a job has ended because all its attempts were lost. Whether the faults explain
/// that is [checked](super::invariants::check_given_up) when all of them are known.
pub(super) fn has_given_up(shown: &Value) -> bool {
    let message = shown["message"].as_str().unwrap_or_default();
    shown["verdict"] == "internal_error" && message.starts_with("gave up after ")
}

/// Returns whether a run has failed because it could not be repeated, or not often enough.
pub(super) fn was_lost(shown: &Value) -> bool {
    let cause = &shown["cause"];
    let is_interrupted = cause["party"] == "cluster" && cause["reason"] == "interrupted";
    has_given_up(shown) || shown["verdict"] == "internal_error" && is_interrupted
}

/// Returns whether a run has ended with its container: that was lost, given up, or stopped in order.
pub(super) fn was_cut_short(shown: &Value) -> bool {
    const SIGTERM: i32 = 15;
    was_lost(shown)
        || shown["verdict"] == "cancelled"
        || shown["signal"] == SIGTERM
        || shown["exit_code"] == 128 + SIGTERM
}

/// Returns the first 600 bytes of a job as shown.
#[must_use]
pub fn short(shown: &Value) -> String {
    let text = shown.to_string();
    let end = (0..=text.len().min(600))
        .rev()
        .find(|at| text.is_char_boundary(*at));
    text[..end.unwrap_or(0)].to_owned()
}

/// Returns whether an answer tells the client to retry later.
pub(super) fn is_overloaded(answer: &Answer) -> bool {
    matches!(answer.status.as_u16(), 429 | 503)
}

pub(super) fn unexpected(cluster: &ChaosCluster, what: &str, answer: &Answer) {
    let what = format!(
        "{what} was answered with {}: {}",
        answer.status,
        answer.text()
    );
    cluster.history.violated(Invariant::Answers, what);
}

/// Submits a job to a node. Returns its id if the node has acknowledged it.
pub async fn submit(cluster: &ChaosCluster, node: u64, job: u64, body: &Value) -> Option<String> {
    let client = cluster.client(node, PATIENCE);
    let sent = Instant::now();
    let request = client
        .request(Method::POST, "/v1/jobs")
        .header("Idempotency-Key", name(job))
        .json(body);
    cluster.history.tally(|tally| tally.requests += 1);
    match Client::try_send(request).await {
        Ok(answer) if answer.status == 202 => {
            let shown = answer.json();
            let id = shown["id"].as_str().unwrap_or_default().to_owned();
            cluster.history.acknowledged(job, &id, sent);
            Some(id)
        }
        Ok(answer) if is_overloaded(&answer) => {
            cluster.history.tally(|tally| tally.refused += 1);
            None
        }
        Ok(answer) => {
            unexpected(cluster, &format!("job {job} at node {node}"), &answer);
            None
        }
        Err(_) => {
            cluster.history.tally(|tally| tally.unanswered += 1);
            None
        }
    }
}

/// Reads an acknowledged job. Returns whether it has finished, or `None` if the node did not
/// answer.
pub async fn read(
    cluster: &ChaosCluster,
    node: u64,
    job: u64,
    id: &str,
    query: &str,
) -> Option<bool> {
    let floor = cluster.history.floor(job);
    let client = cluster.client(node, PATIENCE);
    let request = client.request(Method::GET, &format!("/v1/jobs/{id}{query}"));
    match Client::try_send(request).await {
        Ok(answer) if answer.status == 200 => {
            let shown = answer.json();
            cluster
                .history
                .read(job, floor, &shown, &format!("node {node}"));
            Some(shown["state"] == "finished")
        }
        Ok(answer) if answer.status == 404 => {
            let what =
                format!("job {job} was acknowledged as {id}, and node {node} has not got it");
            cluster.history.violated(Invariant::I6, what);
            None
        }
        Ok(answer) if is_overloaded(&answer) => None,
        Ok(answer) => {
            unexpected(
                cluster,
                &format!("a look at job {job} at node {node}"),
                &answer,
            );
            None
        }
        Err(_) => None,
    }
}

async fn cancel(cluster: &ChaosCluster, node: u64, job: u64, id: &str) {
    let floor = cluster.history.floor(job);
    let client = cluster.client(node, PATIENCE);
    let request = client.request(Method::DELETE, &format!("/v1/jobs/{id}"));
    match Client::try_send(request).await {
        Ok(answer) if answer.status == 200 => {
            let shown = answer.json();
            if shown["verdict"] == "cancelled" {
                cluster.history.cancelled(job);
            }
            cluster
                .history
                .read(job, floor, &shown, &format!("node {node}"));
        }
        Ok(answer) if answer.status == 404 => {
            let what =
                format!("job {job} was acknowledged as {id}, and node {node} has not got it");
            cluster.history.violated(Invariant::I6, what);
        }
        // The job had finished, or its state is not known.
        Ok(answer) if answer.status == 409 || is_overloaded(&answer) => {}
        Ok(answer) => unexpected(
            cluster,
            &format!("cancelling job {job} at node {node}"),
            &answer,
        ),
        Err(_) => {}
    }
}
