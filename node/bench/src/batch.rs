//! Batches of submissions, which the cluster and a reference judge in turns.

pub mod judge;
pub mod timing;

use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use http::Method;
use quorun_api::words::Verdict;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::client::Nodes;

/// Timeout of one job in the cluster, and of one batch in a reference.
const TIMEOUT: Duration = Duration::from_secs(300);

/// A program's stdin, and what it must print.
#[derive(Default, Serialize)]
pub struct Case {
    pub input: String,
    pub expected: String,
}

/// The fields of a job that are checked. Parsing all would add to the cluster's time.
#[derive(Deserialize)]
struct Outcome {
    id: String,
    node: Option<u64>,
    verdict: Option<Verdict>,
    tests_passed: Option<usize>,
}

/// Sends a job to the node whose `turn` it is, and returns the id of the node that ran it. Returns an
/// error unless the job passes this many cases.
pub async fn submit(nodes: &Nodes, turn: usize, job: &Value, cases: usize) -> anyhow::Result<u64> {
    let path = "/v1/jobs?wait=120";
    let body = job.to_string().into();
    let response = nodes
        .send(turn, Method::POST, path, None, body, TIMEOUT)
        .await;
    let response = response.map_err(|error| anyhow!("{}", error.text()))?;
    if !response.status.is_success() {
        let (kind, detail) = response.problem();
        bail!("{kind}: {detail}");
    }

    let job: Outcome = serde_json::from_slice(&response.body).context("parse the job")?;
    let Some(verdict) = job.verdict else {
        bail!("job {} did not finish in time", job.id);
    };
    let passed = job.tests_passed.unwrap_or(0);
    ensure!(
        verdict == Verdict::Accepted && passed == cases,
        "job {} got {verdict} and passed {passed} of {cases} cases",
        job.id
    );
    job.node.context("the job names no node")
}
