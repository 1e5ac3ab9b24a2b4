//! Invariants that are checked once the faults are over: convergence, and the result of every job.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use reqwest::Method;
use serde_json::Value;

use crate::chaos::cluster::ChaosCluster;
use crate::chaos::history::{Invariant, Program, digest};
use crate::chaos::workload::{self, Workload, name, short};
use crate::client::Client;

/// Time limit without progress until the cluster has converged, on a busy host.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of concurrent requests while all jobs are read.
const MAX_READS: usize = 32;

/// Results of the final checks.
#[derive(Clone, Debug, Default)]
pub struct FinalState {
    /// Acknowledged jobs that have finished.
    pub finished: u64,
    /// Acknowledged jobs that do not exist.
    pub lost: u64,
    /// Keys with two jobs.
    pub twice: u64,
    /// Results that differ between nodes, or from what the program produces.
    pub changed: u64,
    /// Acknowledged jobs without a result.
    pub stuck: u64,
    /// Submissions without an answer that were accepted when repeated.
    pub resolved: u64,
    /// Jobs that failed because all their attempts were lost.
    pub given_up: u64,
    /// Time until all nodes agreed that all jobs had finished.
    pub took: Duration,
    /// Number of attempts of each finished job.
    pub attempts: HashMap<u64, u64>,
    /// Verdict of each finished job.
    pub verdicts: HashMap<u64, String>,
    /// Process that produced the accepted result, and its node according to the ledger.
    pub results: HashMap<u64, (u32, u64)>,
}

/// Runs the final checks once the faults are over.
pub async fn check_final_state(cluster: &Arc<ChaosCluster>, workload: &Workload) -> FinalState {
    let history = &cluster.history;
    let began = Instant::now();
    let mut settled = FinalState::default();

    // Repeat the submissions whose outcome is unknown.
    let ids = cluster.ids();
    let unknown = history
        .jobs()
        .into_iter()
        .filter(|(_, record)| !record.acknowledged);
    let retries = unknown.map(|(job, _)| {
        let (body, ids) = (workload.body(job), &ids);
        async move {
            for turn in 0..20 {
                let node = ids[turn % ids.len()];
                if workload::submit(cluster, node, job, &body).await.is_some() {
                    return (job, true);
                }
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
            (job, false)
        }
    });
    let mut retries = futures::stream::iter(retries).buffer_unordered(MAX_READS);
    while let Some((job, accepted)) = retries.next().await {
        if accepted {
            settled.resolved += 1;
        } else {
            let what = format!("job {job} is not accepted after the faults");
            history.violated(Invariant::I10, what);
        }
    }
    drop(retries);

    // Wait until all jobs have finished and all nodes agree.
    let mut deadline = Instant::now() + SETTLE_TIMEOUT;
    let mut most = 0;
    let agreed = loop {
        let shown = futures::future::join_all(ids.iter().map(|id| cluster.status(*id))).await;
        let shown: Vec<Value> = shown.into_iter().flatten().collect();
        let same = |field: &str| {
            shown
                .windows(2)
                .all(|pair| pair[0][field] == pair[1][field])
        };
        let done = |shown: &Value| shown["queue"]["jobs"] == 0 && shown["running"] == 0;
        let all = shown.len() == ids.len()
            && [
                "leader",
                "term",
                "applied_index",
                "state_hash",
                "cluster_id",
            ]
            .iter()
            .all(|field| same(field))
            && shown[0]["leader"].is_u64();
        if all && shown.iter().all(done) {
            break true;
        }
        // The cluster only has a backlog while jobs still finish, so the deadline is extended.
        let finished = shown.iter().filter_map(|s| s["finished"]["jobs"].as_u64());
        let finished = finished.max().unwrap_or_default();
        if finished > most {
            most = finished;
            deadline = Instant::now() + SETTLE_TIMEOUT;
        }
        if Instant::now() >= deadline {
            let states: Vec<_> = shown
                .iter()
                .map(|s| {
                    let (queued, running) = (&s["queue"]["jobs"], &s["running"]);
                    format!(
                        "node {}: leader {} term {} applied {} hash {} queued {queued} running {running}",
                        s["node"], s["leader"], s["term"], s["applied_index"], s["state_hash"],
                    )
                })
                .collect();
            let what = format!(
                "not settled {SETTLE_TIMEOUT:?} after the faults: {}",
                states.join("; ")
            );
            history.violated(Invariant::I10, what);
            break false;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    settled.took = began.elapsed();

    // Every node must accept and run a new job.
    for id in cluster.ids() {
        let body = workload::body("probe", Program::Echo, &workload.execution_log);
        let client = cluster.client(id, Duration::from_secs(30));
        let request = client.request(Method::POST, "/v1/jobs?wait=20").json(&body);
        match Client::try_send(request).await {
            Ok(answer) if answer.status == 200 && answer.json()["verdict"] == "accepted" => {}
            Ok(answer) => {
                let what = format!("a new job at node {id} after the faults: {}", answer.text());
                history.violated(Invariant::I10, what);
            }
            Err(error) => {
                let what = format!("a new job at node {id} after the faults: {error}");
                history.violated(Invariant::I10, what);
            }
        }
    }

    check_acknowledged_jobs(cluster, agreed, &mut settled).await;
    compare_job_lists(cluster, &mut settled).await;
    settled
}

/// Checks that every acknowledged job exists, has finished, and has the result of its program.
async fn check_acknowledged_jobs(
    cluster: &Arc<ChaosCluster>,
    agreed: bool,
    settled: &mut FinalState,
) {
    let history = &cluster.history;
    let ids = cluster.ids();
    let known = history.jobs();
    let acknowledged = known.into_iter().filter_map(|(job, record)| {
        let id = record.id.clone().filter(|_| record.acknowledged)?;
        Some((job, record, id))
    });
    let looks = acknowledged.map(|(job, record, id)| {
        let at = ids[usize::try_from(job).unwrap_or(0) % ids.len()];
        let client = cluster.client(at, Duration::from_secs(30));
        async move {
            let floor = cluster.history.floor(job);
            let mut last = Err("never asked".to_owned());
            for _ in 0..5 {
                let request = client.request(Method::GET, &format!("/v1/jobs/{id}"));
                last = match Client::try_send(request).await {
                    Ok(answer) if matches!(answer.status.as_u16(), 200 | 404) => Ok(answer),
                    Ok(answer) => Err(answer.text()),
                    Err(error) => Err(error.to_string()),
                };
                if last.is_ok() {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
            (job, record, id, floor, at, last)
        }
    });
    let mut looks = futures::stream::iter(looks).buffer_unordered(MAX_READS);
    while let Some((job, record, id, floor, at, answer)) = looks.next().await {
        let answer = match answer {
            Ok(answer) => answer,
            Err(why) => {
                history.violated(Invariant::I10, format!("job {job} cannot be read: {why}"));
                continue;
            }
        };
        if answer.status == 404 {
            settled.lost += 1;
            let what = format!("job {job} was acknowledged as {id} and is LOST at node {at}");
            history.violated(Invariant::I1, what);
            continue;
        }
        let shown = answer.json();
        history.read(job, floor, &shown, &format!("node {at}, in the end"));
        if shown["state"] != "finished" {
            settled.stuck += 1;
            if agreed {
                let what = format!("job {job} is STUCK: {}", short(&shown));
                history.violated(Invariant::I1, what);
            }
            continue;
        }
        settled.finished += 1;
        let attempts = shown["attempts"].as_u64().unwrap_or_default();
        settled.attempts.insert(job, attempts);
        let verdict = shown["verdict"].as_str().unwrap_or_default().to_owned();
        if verdict == "internal_error" {
            settled.given_up += 1;
            history.note_if_given_up(&shown);
        }
        settled.verdicts.insert(job, verdict);
        match workload::check(&name(job), record.program, record.cancelled, &shown) {
            Ok(Some(pid)) => {
                let node = shown["node"].as_u64().unwrap_or_default();
                settled.results.insert(job, (pid, node));
            }
            Ok(None) => {}
            Err(what) => {
                settled.changed += 1;
                history.violated(Invariant::I3, format!("job {job}: {what}"));
            }
        }
    }
}

/// Checks that all nodes list the same jobs and that no name has two.
async fn compare_job_lists(cluster: &Arc<ChaosCluster>, settled: &mut FinalState) {
    let history = &cluster.history;
    let mut first: Option<(u64, BTreeMap<String, u64>)> = None;
    for id in cluster.ids() {
        let mut jobs = BTreeMap::new();
        let mut names: HashMap<String, String> = HashMap::new();
        let mut cursor = String::new();
        let client = cluster.client(id, Duration::from_secs(60));
        loop {
            let path = format!("/v1/jobs?limit=500&consistency=stale{cursor}");
            let answer = match Client::try_send(client.request(Method::GET, &path)).await {
                Ok(answer) if answer.status == 200 => answer,
                other => {
                    history.violated(
                        Invariant::I10,
                        format!("node {id} lists no jobs: {other:?}"),
                    );
                    return;
                }
            };
            let page = answer.json();
            for job in page["jobs"].as_array().into_iter().flatten() {
                let job_id = job["id"].as_str().unwrap_or_default().to_owned();
                let label = job["labels"][0].as_str().unwrap_or_default();
                if !matches!(label, "probe" | "session")
                    && job["rejudge_of"].is_null()
                    && let Some(other) = names.insert(label.to_owned(), job_id.clone())
                {
                    settled.twice += 1;
                    let what = format!("{label} is there TWICE at node {id}: {other} and {job_id}");
                    history.violated(Invariant::I2, what);
                }
                jobs.insert(job_id, digest(job));
            }
            match page["next_cursor"].as_str() {
                Some(next) => cursor = format!("&cursor={next}"),
                None => break,
            }
        }
        match &first {
            None => first = Some((id, jobs)),
            Some((other, known)) => {
                let different: Vec<_> = known
                    .iter()
                    .filter(|(job, digest)| jobs.get(*job) != Some(digest))
                    .map(|(job, _)| job)
                    .chain(jobs.keys().filter(|job| !known.contains_key(*job)))
                    .collect();
                if !different.is_empty() {
                    settled.changed += different.len() as u64;
                    let few = &different[..different.len().min(5)];
                    let what = format!(
                        "nodes {other} and {id} show {} jobs differently: {few:?}",
                        different.len()
                    );
                    history.violated(Invariant::I3, what);
                }
            }
        }
    }
}
