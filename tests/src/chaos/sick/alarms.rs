//! False alarms: what a cluster must not give up unless one node is worse than the others.

use reqwest::Method;
use serde_json::json;

use super::Session;
use crate::chaos::caller::{Caller, Request, job_of, new_key};
use crate::chaos::cluster::ChaosCluster;
use crate::chaos::history::Invariant;
use crate::chaos::tail::Tail;

/// Warnings with which a node is given up.
const WARNINGS: [&str; 2] = ["node lost", "this node is sick"];

/// A session with a command in the background. Its methods return `None` after a violation.
#[derive(Debug)]
pub struct Sentinel {
    /// The session.
    pub session: Session,
    /// Path of the command's job.
    pub job: String,
}

impl Sentinel {
    /// Starts the command on a node.
    pub async fn on(caller: Caller<'_>, place: u64) -> Option<Self> {
        let session = Session::on(caller, place).await?;
        let command = "while sleep 0.5; do echo >> beats; done";
        let job = caller.start(&session.path, command).await?;

        let sentinel = Self { session, job };
        sentinel.check(caller).await?;
        Some(sentinel)
    }

    /// Checks that the command still writes, and that the cluster knows it.
    pub async fn check(&self, caller: Caller<'_>) -> Option<()> {
        if caller.get(&self.job).await?["state"] != "finished" {
            let wait = "rm -f beats; until [ -e beats ]; do sleep 0.1; done";
            let body = json!({ "command": wait });
            let run = caller.run(&self.session.path, &new_key(), &body).await?;
            if run["verdict"] == "accepted" {
                return Some(());
            }
        }

        let job = caller.get(&self.job).await?;
        let what = format!("a session has lost its processes: {job}");
        caller.violated(Invariant::I20, what)
    }
}

impl Caller<'_> {
    /// Sends a command to the background of a session. Returns the path of its job.
    pub async fn start(self, session: &str, command: &str) -> Option<String> {
        let path = format!("{session}/runs?wait=0");
        let key = new_key();
        let body = json!({ "command": command, "background": true });
        let request = Request::new(Method::POST, &path, &[200, 202]);
        Some(job_of(
            &self.send(request.key(&key).body(&body)).await?.json(),
        ))
    }
}

/// Observer of a cluster. Its methods return `None` after a violation.
#[derive(Debug)]
pub struct Alarms<'a> {
    caller: Caller<'a>,
    sentinels: Vec<Sentinel>,
    term: u64,
    logs: Vec<(u64, Tail)>,
}

impl<'a> Alarms<'a> {
    /// Starts a sentinel on each node, and observes the cluster from then on.
    ///
    /// # Panics
    /// Panics if a log cannot be read.
    pub async fn watch(cluster: &'a ChaosCluster) -> Option<Self> {
        let caller = Caller::of_fault(cluster);
        let mut sentinels = Vec::new();
        for place in cluster.ids() {
            sentinels.push(Sentinel::on(caller, place).await?);
        }

        let open = |id| (id, Tail::of(&cluster.log_path(id)).expect("a node's log"));
        Some(Self {
            caller,
            sentinels,
            term: term(caller).await?,
            logs: cluster.ids().into_iter().map(open).collect(),
        })
    }

    /// Reports each node that was declared lost or sick.
    ///
    /// # Panics
    /// Panics if a log cannot be read.
    pub fn check_logs(&mut self) {
        for (id, log) in &mut self.logs {
            for line in log.read().expect("a node's log").lines() {
                if WARNINGS.iter().any(|warning| line.contains(warning)) {
                    let what = format!("node {id} has logged: {line}");
                    self.caller.cluster.history.violated(Invariant::I20, what);
                }
            }
        }
    }

    /// Reports elections and each session that has lost its processes, and removes the sentinels.
    pub async fn check_losses(self) -> Option<()> {
        let caller = self.caller;
        for sentinel in &self.sentinels {
            sentinel.check(caller).await;
            caller.delete(&sentinel.session.path).await?;
        }

        let now = term(caller).await?;
        if now != self.term {
            let what = format!("the leader was lost: term {} has become {now}", self.term);
            return caller.violated(Invariant::I20, what);
        }
        Some(())
    }
}

async fn term(caller: Caller<'_>) -> Option<u64> {
    let status = caller.get("/v1/cluster").await?;
    Some(status["term"].as_u64().expect("the term"))
}
