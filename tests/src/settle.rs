//! The state in which a cluster has finished its work in the background.

use std::time::Duration;

use reqwest::Method;
use serde_json::Value;

use crate::{Answer, Client, Figures};

/// Time within which a node must respond, so that a silent one is named as the reason.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The state of a ready node, as it reports it.
struct Report {
    cluster: Value,
    figures: Figures,
}

/// Checks that the nodes of these clients have settled:
///
/// - Each is ready, and all have the same leader, which knows that.
/// - They apply the newest rules that all of them know, unless a voter has never started.
/// - They have applied the same entries.
/// - No sandbox is starting, or busy with anything but a job.
///
/// # Errors
/// Returns the first thing that is missing.
///
/// # Panics
/// Panics if nodes that have applied the same entries differ in their state.
pub async fn check(clients: &[&Client]) -> Result<(), String> {
    let mut reports = Vec::new();
    for client in clients {
        get(client, "/readyz").await?;
        reports.push(Report {
            cluster: get(client, "/v1/cluster").await?.json(),
            figures: Figures::parse(&get(client, "/metrics").await?.text())?,
        });
    }
    check_ledgers(&reports)?;
    check_leader(&reports)?;
    check_rules(&reports)?;
    reports.iter().try_for_each(check_pool)
}

async fn get(client: &Client, path: &str) -> Result<Answer, String> {
    let request = client.request(Method::GET, path).timeout(RESPONSE_TIMEOUT);
    match Client::try_send(request).await {
        Ok(answer) if answer.status == 200 => Ok(answer),
        Ok(answer) => Err(format!("{}{path}: {}", client.url(), answer.text())),
        Err(error) => Err(format!("{}{path}: {error}", client.url())),
    }
}

fn check_ledgers(reports: &[Report]) -> Result<(), String> {
    let states: Vec<_> = reports
        .iter()
        .map(|Report { cluster, .. }| {
            let index = cluster["applied_index"].as_u64().expect("applied_index");
            (index, cluster["state_hash"].as_str().expect("state_hash"))
        })
        .collect();
    for (index, hash) in &states {
        let differs = |other: &(u64, &str)| other.0 == *index && other.1 != *hash;
        assert!(
            !states.iter().any(differs),
            "same index, other state: {states:?}"
        );
    }

    if states.windows(2).any(|pair| pair[0] != pair[1]) {
        return Err(format!("the ledgers differ: {states:?}"));
    }
    Ok(())
}

fn check_leader(reports: &[Report]) -> Result<(), String> {
    let leader = reports
        .iter()
        .map(|report| &report.cluster)
        .find(|cluster| cluster["leader"] == cluster["node"])
        .ok_or("none of the nodes leads")?;
    let members = leader["nodes"].as_array().expect("nodes");

    for Report { cluster, .. } in reports {
        let id = &cluster["node"];
        if cluster["leader"] != leader["node"] {
            return Err(format!("node {id} has another leader: {cluster}"));
        }
        let is_ready = |member: &Value| member["id"] == *id && member["ready"] == true;
        if !members.iter().any(is_ready) {
            return Err(format!("node {id} is not ready for the leader: {leader}"));
        }
    }
    Ok(())
}

fn check_rules(reports: &[Report]) -> Result<(), String> {
    // A voter without a record in the ledger may be of any version, so it holds the rules back.
    let members = reports[0].cluster["nodes"].as_array().expect("nodes");
    let is_unknown_voter = |member: &Value| member["role"] == "voter" && member["slots"].is_null();
    if members.iter().any(is_unknown_voter) {
        return Ok(());
    }

    let lowest = |name| {
        let values = reports.iter().map(|report| report.figures.sum(name, &[]));
        values.fold(f64::INFINITY, f64::min)
    };
    let applied = lowest("quorun_ledger_rules");
    let known = lowest("quorun_known_rules");
    if applied < known {
        return Err(format!("rules {applied} apply, and all know {known}"));
    }
    Ok(())
}

fn check_pool(Report { cluster, figures }: &Report) -> Result<(), String> {
    let sandboxes = |state| figures.sum("quorun_sandboxes", &[("state", state)]);
    let starting = sandboxes("starting");
    let busy = sandboxes("busy");
    // A job can have several sandboxes, so they cannot be told from others while one runs.
    let has_jobs = cluster["running"] != 0;
    if starting > 0.0 || (busy > 0.0 && !has_jobs) {
        let id = &cluster["node"];
        return Err(format!(
            "node {id} has {starting} starting and {busy} busy sandboxes"
        ));
    }
    Ok(())
}
