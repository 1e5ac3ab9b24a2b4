//! The work that must finish while a node is sick. All requests go to the other nodes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant, UNIX_EPOCH};

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use reqwest::Method;
use serde_json::{Value, json};

use super::{Recovery, Role, SickNode};
use crate::chaos::caller::{Caller, Request, job_of, new_key, path_of};
use crate::chaos::cluster::{ChaosCluster, label_of};
use crate::chaos::history::Invariant;
use crate::chaos::plan::Sickness;
use crate::chaos::workload::{PAUSE, is_overloaded, unexpected};
use crate::client::Client;
use crate::say;

/// Time limit for all work during a fault, and for putting work on a node, on a busy host.
const DEADLINE: Duration = Duration::from_secs(120);
/// Number of sessions that may go to other nodes before one goes to the chosen node.
const MAX_SESSIONS: usize = 30;
/// Time for which the node's job runs. It is shorter than the detection of a lost node, and so adds
/// nothing to the measured time.
const HOLD: Duration = Duration::from_millis(1500);
/// Interval between the submissions during a fault.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// Time in which a submission must be accepted to count as a success.
const PROMPT: Duration = Duration::from_secs(1);
/// Number of successes in a row that end the submissions, once the other work is done.
const STREAK: usize = 8;
/// Time after which they end without such a row, which a busy host may never give.
const PROBE_TIME: Duration = Duration::from_secs(20);

/// A session, and the files that it must have. Its methods return `None` after a violation.
#[derive(Debug)]
pub struct Session {
    /// Path in the API.
    pub path: String,
    /// Checksum, size and name of each file.
    files: String,
}

impl Session {
    /// Creates a session with these limits.
    pub async fn new(caller: Caller<'_>, limits: &Value) -> Option<Self> {
        let body = json!({ "language": "bash", "limits": limits });
        let created = caller.post("/v1/sessions", &new_key(), &body).await?;
        Some(Self {
            path: path_of(&created["id"]),
            files: String::new(),
        })
    }

    /// Returns a session that is live on a node, and has a file.
    pub async fn on(caller: Caller<'_>, place: u64) -> Option<Self> {
        // The others stay until the end, so that the chosen node becomes the emptiest.
        let mut others: Vec<Self> = Vec::new();
        while others.len() < MAX_SESSIONS {
            let mut session = Self::new(caller, &json!({})).await?;
            let run = session.write(caller, "").await?;
            if run["node"] == caller.cluster.node_id_at(place) {
                for other in others {
                    caller.delete(&other.path).await?;
                }
                return Some(session);
            }
            others.push(session);

            if others.len() == 3 {
                // The node may be on probation after earlier faults. This job waits for the end of that.
                let fields = json!({ "source": "true", "requires": [label_of(place)] });
                caller.accepted(&caller.submit(fields).await?).await?;
            }
        }

        let what = format!("node {place} has got none of {MAX_SESSIONS} sessions");
        caller.violated(Invariant::I10, what)
    }

    /// Adds a file that is too large for the ledger, and then runs `command`. The run must find all
    /// earlier files, and must be saved. Returns it.
    pub async fn write(&mut self, caller: Caller<'_>, command: &str) -> Option<Value> {
        let count = self.files.lines().count();
        let command =
            format!("head -c 50000 /dev/urandom >> {count:03}.data; cksum *.data; {command}");
        let body = json!({ "command": command });
        let run = caller.run(&self.path, &new_key(), &body).await?;

        let found = run["stdout"].as_str().unwrap_or_default();
        let wrong = if run["verdict"] != "accepted" {
            "has failed"
        } else if !run["not_saved"].is_null() {
            "was NOT SAVED"
        } else if !found.starts_with(&self.files) {
            "has LOST files"
        } else if !found.ends_with(&format!(" 50000 {count:03}.data\n")) {
            "has not acted once"
        } else {
            self.files = found.to_owned();
            return Some(run);
        };
        let what = format!("a run of {} {wrong}: {run}", self.path);
        caller.violated(Invariant::I19, what)
    }

    /// Checks that a fork has all files, which it can get only from the checkpoint. Then removes
    /// both sessions.
    pub async fn check_and_delete(self, caller: Caller<'_>) -> Option<()> {
        let path = format!("{}/fork", self.path);
        let created = caller.post(&path, &new_key(), &json!({})).await?;
        let mut fork = Self {
            path: path_of(&created["id"]),
            files: self.files,
        };
        fork.write(caller, "").await?;

        caller.delete(&fork.path).await?;
        caller.delete(&self.path).await
    }
}

/// A running job and a live session on a node that is about to become sick.
#[derive(Debug)]
pub struct Work<'a> {
    caller: Caller<'a>,
    place: u64,
    role: Role,
    session: Session,
    /// Path of the job.
    job: String,
}

impl<'a> Work<'a> {
    /// Gives a node the work and the role. The fault must follow at once. Returns `None` after a
    /// violation, or if the cluster is too busy to start a job there in time.
    pub async fn on(cluster: &'a ChaosCluster, place: u64, role: Role) -> Option<Self> {
        let caller = Caller::of_fault(cluster).avoiding(place);
        let session = Session::on(caller, place).await?;

        let began = Instant::now();
        let mut hold = HOLD;
        while began.elapsed() < DEADLINE {
            if !role.is_held_by(cluster, place).await {
                role.give(cluster, place).await?;
            }

            // No file of the test reaches into a container, so the job waits for a time of day.
            let sent = Instant::now();
            let end = (UNIX_EPOCH.elapsed().unwrap_or_default() + hold).as_micros();
            let source = format!("while ((${{EPOCHREALTIME/./}} < {end})); do sleep 0.1; done");
            let job = caller.submit(json!({ "source": source })).await?;
            let mut shown = caller.get(&job).await?;
            while shown["state"] == "queued" && sent.elapsed() < hold {
                tokio::time::sleep(PAUSE).await;
                shown = caller.get(&job).await?;
            }

            let is_placed =
                shown["node"] == cluster.node_id_at(place) && role.is_held_by(cluster, place).await;
            if sent.elapsed() > hold / 2 {
                hold = (2 * hold).min(10 * HOLD);
            } else if is_placed {
                return Some(Self {
                    caller,
                    place,
                    role,
                    session,
                    job,
                });
            }
            caller.cancel(&job).await?;
        }

        say(&format!(
            "node {place} has got no job as {role} for {DEADLINE:?}"
        ));
        caller.delete(&session.path).await;
        None
    }

    /// Demands that this work, new jobs and new sessions finish while the node is sick. Returns
    /// `None` after a violation.
    pub async fn finish(self, sick: &SickNode<'_>) -> Option<Recovery> {
        let caller = self.caller;
        let what = format!(
            "no progress for {DEADLINE:?} while node {}, a {}, has {}; it had {} and {}",
            self.place, self.role, sick.sickness, self.job, self.session.path
        );
        match tokio::time::timeout(DEADLINE, Box::pin(self.measure(sick))).await {
            Ok(recovery) => recovery,
            Err(_) => caller.violated(Invariant::I19, what),
        }
    }

    async fn measure(mut self, sick: &SickNode<'_>) -> Option<Recovery> {
        let caller = self.caller;
        let id = caller.cluster.node_id_at(self.place);
        let job = async {
            let job = caller.accepted(&self.job).await?;
            Some(time_if_moved(&job, sick))
        };
        let session = async {
            let run = self.session.write(caller, "").await?;
            Some((sick.since.elapsed(), run["node"] != id))
        };
        let work = async { tokio::join!(job, session, new_sessions(caller, sick)) };
        let ((job, session, new_sessions), probes) =
            probe_during(caller, sick, Box::pin(work)).await?;
        let (session, has_session_moved) = session?;

        // Any probe may fail, but by now every healthy node must serve.
        for place in caller.cluster.ids() {
            if place != self.place {
                let client = caller.cluster.client(place, DEADLINE);
                let caller = caller.only(&client);
                let job = caller.submit(json!({ "source": "true" })).await?;
                caller.accepted(&job).await?;
            }
        }
        self.session.write(caller, "").await?;
        self.session.check_and_delete(caller).await?;

        Some(Recovery {
            sickness: sick.sickness,
            role: self.role,
            requests: last_successes(&probes).min(),
            jobs: probes
                .values()
                .map(|probe| probe.moved)
                .fold(job?, Ord::max),
            session,
            has_session_moved,
            new_sessions: new_sessions?,
        })
    }
}

/// Returns the time since the start of the fault, if a finished job has needed another attempt.
fn time_if_moved(job: &Value, sick: &SickNode<'_>) -> Option<Duration> {
    if job["attempts"] == 1 {
        return None;
    }
    Some(sick.since.elapsed())
}

/// Runs a command in new sessions. Returns the time from the start of the fault until the last end.
async fn new_sessions(caller: Caller<'_>, sick: &SickNode<'_>) -> Option<Duration> {
    let needs_creation = matches!(sick.sickness, Sickness::CreateHangs | Sickness::CreateFails);
    let start = async || {
        let mut limits = json!({});
        if needs_creation {
            // No container of this size waits.
            limits["cpus"] = json!(f64::from(fastrand::u16(500..1000)) / 1000.0);
        }
        let mut session = Session::new(caller, &limits).await?;
        session.write(caller, "").await?;
        Some(session)
    };

    // These faults show only if the sick node gets one of the sessions.
    let count = if needs_creation { 5 } else { 1 };
    let mut sessions = join_all((0..count).map(|_| start())).await;
    while needs_creation && !sick.has_met_fault() && sessions.len() < MAX_SESSIONS {
        sessions.push(start().await);
    }

    let time = sick.since.elapsed();
    for session in sessions {
        caller.delete(&session?.path).await?;
    }
    Some(time)
}

/// One submission without a retry. Times count from the start of the fault.
#[derive(Clone, Copy, Debug, Default)]
struct Probe {
    /// Time of its acceptance, if that was [`PROMPT`].
    succeeded: Option<Duration>,
    /// Time of the job's end, if it has needed another attempt.
    moved: Option<Duration>,
}

/// Probes by the time at which they were sent.
type Probes = BTreeMap<Instant, Probe>;

/// Returns the times of the successes after the last failure.
fn last_successes(probes: &Probes) -> impl Iterator<Item = Duration> {
    probes.values().rev().map_while(|probe| probe.succeeded)
}

/// Submits jobs at a fixed rate until `work` is done and submissions succeed. All accepted jobs must
/// finish.
async fn probe_during<T>(
    caller: Caller<'_>,
    sick: &SickNode<'_>,
    mut work: impl Future<Output = T> + Unpin,
) -> Option<(T, Probes)> {
    let mut tick = tokio::time::interval(PROBE_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut pending = FuturesUnordered::new();
    let mut probes = Probes::new();
    let mut done = None;
    loop {
        let is_enough = done.is_some()
            && (last_successes(&probes).count() >= STREAK || sick.since.elapsed() > PROBE_TIME);
        tokio::select! {
            result = &mut work, if done.is_none() => done = Some(result),
            _ = tick.tick(), if !is_enough => {
                pending.push(async { (Instant::now(), probe(caller, sick).await) });
            }
            Some((sent, probe)) = pending.next() => {
                probes.insert(sent, probe?);
            }
            else => return Some((done?, probes)),
        }
    }
}

async fn probe(caller: Caller<'_>, sick: &SickNode<'_>) -> Option<Probe> {
    let (node, client) = caller.any_node();
    let sent = Instant::now();
    let request = client.request(Method::POST, "/v1/jobs");
    let body = urgent_job(json!({ "source": "true" }));
    let mut probe = Probe::default();
    match Client::try_send(request.json(&body)).await {
        Ok(answer) if answer.status == 202 => {
            if sent.elapsed() < PROMPT {
                probe.succeeded = Some(sick.since.elapsed());
            }
            let job = caller.accepted(&job_of(&answer.json())).await?;
            probe.moved = time_if_moved(&job, sick);
        }
        Ok(answer) if !is_overloaded(&answer) => {
            unexpected(caller.cluster, &format!("a job at node {node}"), &answer);
            return None;
        }
        _ => {}
    }
    Some(probe)
}

/// Completes a job in Bash that overtakes the backlog of the other clients.
fn urgent_job(mut fields: Value) -> Value {
    fields["language"] = json!("bash");
    fields["priority"] = json!("high");
    // The final check tells jobs apart by their labels.
    fields["labels"] = json!([new_key()]);
    fields["limits"] = json!({ "cpu_ms": 20_000, "wall_ms": 60_000 });
    fields
}

impl Caller<'_> {
    /// Submits a job in Bash with these fields. Returns its path.
    pub async fn submit(self, fields: Value) -> Option<String> {
        let key = new_key();
        let request = Request::new(Method::POST, "/v1/jobs", &[202]).key(&key);
        let answer = self.send(request.body(&urgent_job(fields))).await?;
        Some(job_of(&answer.json()))
    }

    /// Cancels a job, unless it has finished.
    pub async fn cancel(self, job: &str) -> Option<()> {
        let request = Request::new(Method::DELETE, job, &[200, 409]);
        self.send(request).await.map(drop)
    }

    /// Waits for a job that must succeed, and returns it.
    pub async fn accepted(self, job: &str) -> Option<Value> {
        let mut since = Instant::now();
        loop {
            let shown = self.get(&format!("{job}?wait=3")).await?;
            if shown["verdict"] == "accepted" {
                return Some(shown);
            }
            if shown["state"] == "finished" || !self.may_wait(&mut since) {
                return self.violated(Invariant::I19, format!("a job has not succeeded: {shown}"));
            }
        }
    }
}
