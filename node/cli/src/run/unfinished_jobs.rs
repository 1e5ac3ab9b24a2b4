//! Unfinished jobs of this command: explains why they wait, and cancels them when the command ends
//! early.

use std::io::IsTerminal as _;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http::Method;
use quorun_api::cluster::{Cluster, ClusterNode};
use quorun_api::job::Job;
use quorun_api::words::JobState;
use quorun_client::{Client, IDEMPOTENCY_KEY, parse};
use serde_json::{Value, json};

use crate::outcome::{SIGNALLED, narrow};
use crate::retry::{ask, finished};
use crate::system::Signals;
use crate::table::cell;

/// Time after which the user is told why a job is still queued.
const EXPLAIN_AFTER: Duration = Duration::from_secs(3);

/// Jobs that were submitted and have not finished, oldest first.
#[derive(Debug, Default)]
pub struct UnfinishedJobs(Mutex<Vec<String>>);

impl UnfinishedJobs {
    /// Locks and returns the job ids.
    pub fn ids(&self) -> MutexGuard<'_, Vec<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Cancels all jobs. Errors are ignored, because some jobs may have finished.
    pub async fn cancel(&self, client: &Client) {
        let ids = std::mem::take(&mut *self.ids());
        if !ids.is_empty() {
            let ids = json!({ "ids": ids });
            let _ = client
                .json(Method::POST, "/v1/jobs/cancel", Some(&ids))
                .await;
        }
    }

    /// Prints to stderr why the oldest job waits, if it is still queued after [`EXPLAIN_AFTER`]. Never
    /// returns.
    pub async fn explain_wait(&self, client: &Client) -> ! {
        tokio::time::sleep(EXPLAIN_AFTER).await;
        let oldest = self.ids().first().map(|id| format!("/v1/jobs/{id}"));
        if let Some(path) = oldest
            && let Ok(job) = client.ask::<Job>(Method::GET, &path, None).await
            && (job.state == JobState::Queued || job.waiting_for.is_some())
            && let Ok(cluster) = client.ask(Method::GET, "/v1/cluster", None).await
        {
            // An interactive program may have put the terminal into raw mode, which needs the
            // carriage return.
            let terminal = std::io::stderr().is_terminal();
            let end = if terminal { "\r\n" } else { "\n" };
            let reason = reason(&job, &cluster);
            eprint!("quorun: the job waits: {reason}{end}");
        }
        std::future::pending().await
    }
}

/// Waits for the end of `work`, and cancels its jobs that are left. Returns an exit code as the error
/// if a signal comes first.
pub async fn until_interrupted<T>(
    client: &Client,
    unfinished: &UnfinishedJobs,
    explains: bool,
    work: impl Future<Output = T>,
) -> anyhow::Result<Result<T, u8>> {
    let mut signals = Signals::listen()?;
    let ended = tokio::select! {
        ended = work => Ok(ended),
        signal = signals.next() => Err(narrow(SIGNALLED + signal.number())),
        never = unfinished.explain_wait(client), if explains => match never {},
    };
    unfinished.cancel(client).await;
    Ok(ended)
}

/// Submits a job and returns it once it has finished, also as it was received.
pub async fn submit_and_wait(
    client: &Client,
    request: &Value,
    unfinished: &UnfinishedJobs,
) -> anyhow::Result<(Value, Job)> {
    let key = uuid::Uuid::now_v7().to_string();
    let key = [(IDEMPOTENCY_KEY, key.as_str())];
    let body = ask(client, Method::POST, "/v1/jobs", Some(request), &key).await?;
    let id = parse::<Job>(&body)?.id.to_string();
    unfinished.ids().push(id.clone());
    let (body, job) = finished(client, body).await?;
    unfinished.ids().retain(|other| *other != id);
    Ok((body, job))
}

fn reason(job: &Job, cluster: &Cluster) -> String {
    let alive = || cluster.nodes.iter().filter(|node| node.alive);
    let is_drained = alive().next().is_some() && alive().all(|node| node.draining);
    if let Some(what) = job.waiting_for.as_ref().filter(|_| !is_drained) {
        return format!("it needs {what}");
    }
    if alive().any(|node| !node.draining && node.ready) {
        return match job.queue_position {
            Some(place) => format!("it is number {place} in the queue"),
            None => "it is in the queue".to_owned(),
        };
    }
    match alive().find(|node| node.draining) {
        Some(node) if is_drained => format!(
            "every node is drained; to give one work again: quorun cluster drain {} --undo",
            node.id
        ),
        _ => {
            let reasons =
                alive()
                    .filter(|node| !node.draining)
                    .map(|ClusterNode { id, reason, .. }| {
                        format!("; node {id}: {}", cell(reason.as_ref()))
                    });
            format!("no node is ready{}", reasons.collect::<String>())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_names_queue_or_nodes() {
        let job = Job {
            queue_position: Some(7),
            ..Job::default()
        };
        let node = |id, draining, ready| ClusterNode {
            alive: true,
            draining,
            id,
            ready,
            reason: (!ready).then(|| "no room".to_owned()),
            ..ClusterNode::default()
        };
        let reason = |nodes: [ClusterNode; 2]| {
            let cluster = Cluster {
                nodes: nodes.into(),
                ..Cluster::default()
            };
            reason(&job, &cluster)
        };
        assert_eq!(
            reason([node(1, true, true), node(2, false, true)]),
            "it is number 7 in the queue"
        );
        let drained = reason([node(1, true, true), node(2, true, true)]);
        assert!(
            drained.ends_with("quorun cluster drain 1 --undo"),
            "{drained}"
        );
        let full = reason([node(1, true, true), node(2, false, false)]);
        assert_eq!(full, "no node is ready; node 2: no room");
        let job = Job {
            waiting_for: Some("a node with gpu".to_owned()),
            ..job
        };
        let needs = super::reason(&job, &Cluster::default());
        assert_eq!(needs, "it needs a node with gpu");
    }
}
