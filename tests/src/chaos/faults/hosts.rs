//! Faults that aim at the node of a session: it is killed, stopped in order, or drained. In the last two
//! cases the session's server must get SIGTERM, and what it writes then must be saved.

use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::{Value, json};

use super::{ActiveFault, FaultResult, RECOVERY_TIMEOUT, TRIGGER_TIMEOUT};
use crate::chaos::caller::{Caller, Request};
use crate::chaos::history::Invariant;
use crate::chaos::plan::Kind;
use crate::chaos::workload::PAUSE;

/// A server that writes only when it is told to end.
const SERVER: &str = "trap 'echo flushed > state; exit 0' TERM; echo serving > state; for n in 1 2 3; do sleep 200 & wait; done";
/// Lines in the logs after which a node need not be able to save its sessions. They also occur without
/// a fault, on a busy host.
const OUTAGES: [&str; 3] = [
    "node lost",
    "this node is sick",
    "the others were not told that this node drains",
];
/// Time for which a kill waits for the worst moment of the numbers. It then hits the writers.
const HALF_SAVED_TIMEOUT: Duration = Duration::from_secs(4);
const NO_ANSWER: &str = "a request has failed";

impl ActiveFault<'_> {
    pub(super) async fn kill_host(&mut self) -> FaultResult {
        let cluster = self.cluster();
        let began = Instant::now();
        let prefers_numbers = self.random.u8(..3) > 0;
        while began.elapsed() < TRIGGER_TIMEOUT {
            let session = match prefers_numbers && began.elapsed() < HALF_SAVED_TIMEOUT {
                true => self.context.disks.half_saved().await,
                false => self.context.disks.with_writers().await,
            };
            if let Some(session) = session
                && let Some(id) = host_of(Caller::of_fault(&cluster), &session).await
            {
                let reserved = self.reserve_one(id)?;
                return self.kill(reserved, 2000).await;
            }
            tokio::time::sleep(PAUSE).await;
        }
        Err(format!("no session was live for {TRIGGER_TIMEOUT:?}"))
    }

    pub(super) async fn leave_host(&mut self, kind: Kind) -> FaultResult {
        let cluster = self.cluster();
        let caller = Caller::of_fault(&cluster);
        let key = format!("host-{}", fastrand::u64(..));
        let session = caller.session(&key, &[]).await.ok_or(NO_ANSWER)?;
        let seen = Box::pin(self.leave(caller, kind, &session)).await;
        caller.delete(&session).await.ok_or(NO_ANSWER)?;
        seen
    }

    async fn leave(&mut self, caller: Caller<'_>, kind: Kind, session: &str) -> FaultResult {
        let cluster = caller.cluster;
        let outages = self.outages();
        // A node waits for a run in the background, so that takes longer.
        let is_run = self.random.u8(..3) == 0;
        let started = serve(caller, session, is_run).await.ok_or(NO_ANSWER)?;
        let id = host_of(caller, session).await;
        let id = id
            .filter(|_| self.outages() == outages)
            .ok_or("the server was lost too early")?;
        self.injected_at = Some(Instant::now());
        let is_disturbed;
        if kind == Kind::StopHost {
            let reserved = self.reserve(vec![id]);
            self.stop(id).await;
            is_disturbed = self.outages() > outages;
            self.back(&reserved).await?;
        } else {
            self.nodes = vec![id];
            self.drained(id, parked(caller, session))
                .await?
                .ok_or(NO_ANSWER)?;
            is_disturbed = self.outages() > outages;
        }

        let shown = caller.insist(session, "cat state").await.ok_or(NO_ANSWER)?;
        let path = format!("{session}/runs/{}", started["run"]);
        let run = caller.get(&path).await.ok_or(NO_ANSWER)?;
        let result = if shown["stdout"] != "flushed\n" {
            Err(format!(
                "what it writes at SIGTERM is LOST: it has left {}",
                shown["stdout"]
            ))
        } else if is_run && !run["not_saved"].is_null() {
            Err(format!(
                "it was saved, but its run says {}",
                run["not_saved"]
            ))
        } else {
            Ok(())
        };
        if result.is_err() && is_disturbed {
            return Err("a node or the leader was lost meanwhile".to_owned());
        }
        let check = format!("server after {}", kind.name());
        cluster.history.checked(Invariant::I18, &check, result);
        Ok(format!("node {id}, with a server that is a run: {is_run}"))
    }

    fn outages(&self) -> usize {
        let cluster = self.cluster();
        let logs = cluster.ids().into_iter().map(|id| cluster.node(id).log());
        let logs: String = logs.collect();
        OUTAGES.iter().map(|line| logs.matches(line).count()).sum()
    }
}

/// Returns the place of the node on which a session is live.
async fn host_of(caller: Caller<'_>, session: &str) -> Option<u64> {
    let shown = caller
        .send(Request::new(Method::GET, session, &[200, 404]))
        .await?;
    caller.cluster.place_of(shown.json()["node"].as_u64()?)
}

/// Starts the server, as a run in the background or as a process that a command leaves. Returns that run.
async fn serve(caller: Caller<'_>, session: &str, is_run: bool) -> Option<Value> {
    let body = match is_run {
        true => json!({ "command": SERVER, "background": true }),
        false => json!({ "command": format!("({SERVER}) > /dev/null 2>&1 &") }),
    };
    let path = format!("{session}/runs");
    let request = Request::new(Method::POST, &path, &[200, 202]);
    let started = caller.send(request.key("server").body(&body)).await?.json();
    // It does not come if it was lost with its node.
    let wait = "for n in {1..300}; do [ -s state ] && break; sleep 0.05; done";
    caller.insist(session, wait).await?;
    Some(started)
}

/// Waits until a session has left its node.
async fn parked(caller: Caller<'_>, session: &str) -> Option<()> {
    let deadline = Instant::now() + RECOVERY_TIMEOUT;
    while caller.get(session).await?["state"] == "live" {
        if Instant::now() >= deadline {
            return caller.violated(Invariant::I18, format!("{session} stays on a drained node"));
        }
        tokio::time::sleep(PAUSE).await;
    }
    Some(())
}
