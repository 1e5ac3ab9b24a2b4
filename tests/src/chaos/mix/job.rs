//! The life of one job of the mix: its submission, its cancellation, and the wait for its end.

use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::{Value, json};

use super::plan::JobPlan;
use crate::chaos::caller::{Caller, Request};
use crate::chaos::history::Invariant;
use crate::chaos::workload::{PAUSE, short, was_lost};

/// Time after which an attempt counts as stalled. The longest job needs about five seconds.
const STALLED: Duration = Duration::from_secs(60);
/// Longest time between two answers that counts towards [`STALLED`]. The rest is an outage, in which
/// nothing can end.
const MAX_GAP: Duration = Duration::from_secs(5);

/// End of a job that has violated nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// It has the right result.
    Verified,
    /// Its client has cancelled it.
    Cancelled,
    /// Faults have taken all its attempts, or its input.
    Disrupted,
}

/// The client of one job. Its methods return `None` after they have reported a violation.
#[derive(Clone, Copy, Debug)]
pub(super) struct JobClient<'a> {
    pub(super) caller: Caller<'a>,
    pub(super) plan: &'a JobPlan,
}

/// Returns the id in an answer.
pub(super) fn id_of(shown: &Value) -> &str {
    shown["id"].as_str().unwrap_or_default()
}

impl JobClient<'_> {
    /// Submits a Bash program with further fields. Returns the job's id.
    pub(super) async fn submit(self, mut body: Value) -> Option<String> {
        let name = self.plan.name();
        body["language"] = json!("bash");
        body["labels"] = json!([name]);
        let request = Request::new(Method::POST, "/v1/jobs", &[202]);
        let answer = self.caller.send(request.key(&name).body(&body)).await?;
        Some(id_of(&answer.json()).to_owned())
    }

    /// Cancels a job if that is planned, and returns it once it has finished.
    pub(super) async fn follow(self, id: &str) -> Option<Value> {
        let Some(cancellation) = self.plan.cancellation else {
            return self.finished(id).await;
        };
        let (path, mut since) = (format!("/v1/jobs/{id}"), Instant::now());
        while cancellation.once_started
            && self.caller.may_wait(&mut since)
            && self.caller.get(&path).await?["state"] == "queued"
        {
            tokio::time::sleep(PAUSE).await;
        }
        tokio::time::sleep(cancellation.delay).await;
        // 409 says that the job had finished.
        let request = Request::new(Method::DELETE, &path, &[200, 409]);
        let answer = self.caller.send(request).await?;
        let shown = self.finished(id).await?;
        if answer.json()["verdict"] == "cancelled" && shown["verdict"] != "cancelled" {
            return self.wrong("its cancellation was confirmed", &shown);
        }
        Some(shown)
    }

    /// Waits until a job has finished, and returns it.
    pub(super) async fn finished(self, id: &str) -> Option<Value> {
        let path = format!("/v1/jobs/{id}?wait=1");
        let (mut since, mut attempt, mut running) = (Instant::now(), Value::Null, Duration::ZERO);
        loop {
            let asked = Instant::now();
            let shown = self.caller.get(&path).await?;
            if shown["state"] == "finished" {
                return Some(shown);
            }
            running += asked.elapsed().min(MAX_GAP);
            if shown["state"] != "running" || shown["attempts"] != attempt {
                (attempt, running) = (shown["attempts"].clone(), Duration::ZERO);
            }
            if running >= STALLED || !self.caller.may_wait(&mut since) {
                let what = format!("{} does not end: {}", self.plan, short(&shown));
                return self.caller.violated(Invariant::I14, what);
            }
        }
    }

    /// Checks the verdict of a finished job.
    pub(super) fn ending(self, shown: &Value, verdict: &str) -> Option<Ending> {
        if was_lost(shown) {
            return Some(Ending::Disrupted);
        }
        if shown["verdict"] == "cancelled" && self.plan.cancellation.is_some() {
            return Some(Ending::Cancelled);
        }
        let holds = shown["verdict"] == verdict;
        self.expect(holds, &format!("it should be {verdict}"), shown)
    }

    /// Reports a wrong result unless a condition holds.
    pub(super) fn expect(self, holds: bool, what: &str, shown: &Value) -> Option<Ending> {
        match holds {
            true => Some(Ending::Verified),
            false => self.wrong(what, shown),
        }
    }

    fn wrong<T>(self, what: &str, shown: &Value) -> Option<T> {
        let (verdict, message) = (&shown["verdict"], &shown["message"]);
        let what = format!(
            "{}: {what}: {verdict}, {message}: {}",
            self.plan,
            short(shown)
        );
        self.caller.violated(Invariant::I15, what)
    }
}
