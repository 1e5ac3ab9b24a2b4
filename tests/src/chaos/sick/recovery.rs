//! The time that a cluster needs to work around a sick node.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::{Value, json};

use super::{SickNode, Work};
use crate::chaos::Settings;
use crate::chaos::caller::Caller;
use crate::chaos::cluster::{ChaosCluster, Shape};
use crate::chaos::history::{Invariant, Violation};
use crate::chaos::plan::{Kind, Sickness};
use crate::chaos::workload::{PATIENCE, PAUSE};
use crate::client::Client;
use crate::say;

/// Role of a node at the start of its fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// It leads.
    Leader,
    /// Another node leads.
    Follower,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
        })
    }
}

impl Role {
    pub(super) async fn is_held_by(self, cluster: &ChaosCluster, place: u64) -> bool {
        let leader = cluster.leader_among(&cluster.ids(), PATIENCE).await;
        leader.is_ok_and(|leader| (leader == place) == (self == Self::Leader))
    }

    /// Moves the leadership until a node has this role. Returns `None` after a violation.
    pub async fn give(self, cluster: &ChaosCluster, place: u64) -> Option<()> {
        let caller = Caller::of_fault(cluster).avoiding(place);
        let mut since = Instant::now();
        while !self.is_held_by(cluster, place).await {
            let (other, client) = caller.any_node();
            let leader = if self == Self::Leader { place } else { other };
            let body = json!({ "node": cluster.node_id_at(leader) });
            let request = client.request(Method::POST, "/v1/cluster/leader");
            let answer = Client::try_send(request.json(&body)).await;

            if !caller.may_wait(&mut since) {
                let answer = answer.map(|answer| answer.text());
                let what = format!("node {place} does not become a {self}: {answer:?}");
                return caller.violated(Invariant::I10, what);
            }
            tokio::time::sleep(PAUSE).await;
        }
        Some(())
    }
}

/// Times from the start of a lasting fault.
#[derive(Clone, Copy, Debug)]
pub struct Recovery {
    /// The fault.
    pub sickness: Sickness,
    /// Role of the sick node.
    pub role: Role,
    /// Until every submission was accepted within a second. `None` if the last one was not.
    pub requests: Option<Duration>,
    /// Until the last job that had to move has finished. `None` if none had to.
    pub jobs: Option<Duration>,
    /// Until a run of the node's session was saved.
    pub session: Duration,
    /// True if that run was on another node.
    pub has_session_moved: bool,
    /// Until the first runs of new sessions were saved.
    pub new_sessions: Duration,
}

impl Recovery {
    /// Returns the times as JSON.
    #[must_use]
    pub fn json(&self) -> Value {
        json!({
            "fault": self.sickness.to_string(),
            "role": self.role.to_string(),
            "requests_s": self.requests.map(|time| time.as_secs_f64()),
            "jobs_s": self.jobs.map(|time| time.as_secs_f64()),
            "session_s": self.session.as_secs_f64(),
            "session_moved": self.has_session_moved,
            "new_sessions_s": self.new_sessions.as_secs_f64(),
        })
    }
}

/// Formats a row of the [`table`].
impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |time: Duration| format!("{:.1} s", time.as_secs_f64());
        let mut session = seconds(self.session);
        if !self.has_session_moved {
            session += ", stays";
        }
        write!(
            f,
            "| {:14} | {:8} | {:8} | {:8} | {session:13} | {:12} |",
            self.sickness,
            self.role,
            self.requests.map_or_else(|| "slow".to_owned(), seconds),
            self.jobs.map_or_else(|| "stay".to_owned(), seconds),
            seconds(self.new_sessions),
        )
    }
}

/// Returns a table in Markdown, ordered by fault and role.
#[must_use]
pub fn table(recoveries: &[Recovery]) -> String {
    let mut sorted = recoveries.to_vec();
    sorted.sort_by_key(|recovery| (recovery.sickness, recovery.role));

    let mut text = "\
        | fault          | node     | requests | its jobs | its session   | new sessions |\n\
        | -------------- | -------- | -------- | -------- | ------------- | ------------ |\n"
        .to_owned();
    for recovery in sorted {
        text += &format!("{recovery}\n");
    }
    text
}

/// Keeps a node sick until its work has finished, and then cures it.
///
/// # Errors
/// Returns the reason why nothing was measured. Violations are in the cluster's history.
pub async fn trial(
    cluster: &ChaosCluster,
    place: u64,
    role: Role,
    sickness: Sickness,
) -> Result<Recovery, String> {
    let work = Work::on(cluster, place, role).await;
    let work = work.ok_or("the node has got no work")?;

    let sick = SickNode::new(cluster, place, sickness);
    let recovery = work.finish(&sick).await;
    let has_met_fault = sick.has_met_fault();
    sick.cure().await;

    if !has_met_fault {
        return Err("the node has not met the fault".to_owned());
    }
    recovery.ok_or_else(|| "its work has not finished".to_owned())
}

/// Gives each lasting fault of the settings once to a leader and once to a follower, in a cluster
/// without other clients. Each gets a new cluster, because nodes tolerate more for a while after a
/// peer's disk has been slow.
pub async fn measure(settings: &Settings) -> (Vec<Recovery>, Vec<Violation>) {
    let shape = Shape {
        nodes: settings.nodes,
        executor: settings.executor,
        args: settings.args.clone(),
        env: settings.env.clone(),
        ..Shape::default()
    };

    let mut recoveries = Vec::new();
    let mut violations = Vec::new();
    for kind in &settings.kinds {
        let Kind::Lasting(sickness) = *kind else {
            continue;
        };
        for role in [Role::Leader, Role::Follower] {
            let cluster = ChaosCluster::start(&shape, Arc::default()).await;
            match Box::pin(trial(&cluster, 1, role, sickness)).await {
                Ok(recovery) => {
                    say(&recovery.to_string());
                    recoveries.push(recovery);
                }
                Err(why) => {
                    let what = format!("{sickness} on a {role}: {why}");
                    cluster.history.violated(Invariant::Faults, what);
                }
            }

            let found = cluster.history.violations();
            if settings.keep || !found.is_empty() {
                cluster.keep();
            }
            violations.extend(found);
        }
    }
    (recoveries, violations)
}
