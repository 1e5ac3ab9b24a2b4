//! One report of this node to the leader, and the leader's answer.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use quorun_ledger::NodeId;
use quorun_proto::v1::{HeartbeatRequest, PeerReport};
use tonic::Code;
use tracing::debug;

use super::Membership;

/// Time for which a client waits for the reports of the executor nodes.
const ALL_REPORTS: Duration = Duration::from_millis(500);
/// Maximum time for which a client waits until enough nodes have reported.
const MAX_WAIT_FOR_REPORTS: Duration = Duration::from_secs(10);
/// Interval at which the reports are checked meanwhile.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Membership {
    /// Sends one report to the current leader.
    pub fn report_now(&self, time_limit: Duration) -> BoxFuture<'_, ()> {
        // Answers with all reports would cost the leader the square of the number of nodes.
        Box::pin(async move { drop(self.send_report(time_limit, true).await) })
    }

    /// Returns what the leader knows of every node, executor nodes included.
    pub fn peers(&self) -> BoxFuture<'_, Vec<PeerReport>> {
        Box::pin(async move {
            let has_executors = !self.inner.consensus.status().borrow().executors.is_empty();
            if has_executors && let Some(all) = self.send_report(ALL_REPORTS, false).await {
                return all;
            }
            self.inner.liveness.peers()
        })
    }

    /// Returns the nodes that are known to be alive, as soon as they are `enough`. A new leader has
    /// heard from nobody yet, so too few are returned only after the time for an election and for
    /// every node's report.
    pub async fn alive(&self, enough: impl Fn(&BTreeSet<NodeId>) -> bool) -> BTreeSet<NodeId> {
        let timeout = self.inner.options.node_timeout;
        let deadline = Instant::now() + (2 * timeout).min(MAX_WAIT_FOR_REPORTS);
        loop {
            let alive_peers = self.peers().await.into_iter().filter(|peer| peer.alive);
            let others = alive_peers.filter_map(|peer| Some(peer.report?.id));
            let alive = others.chain([self.id()]).collect();
            if enough(&alive) || Instant::now() >= deadline {
                return alive;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the reports in the answer, if another node leads and has answered.
    async fn send_report(&self, time_limit: Duration, brief: bool) -> Option<Vec<PeerReport>> {
        let inner = &self.inner;
        let report = self.own_report();
        let mut status = inner.consensus.status();
        let (leading, leader, executors) = {
            let status = status.borrow();
            (status.leading, status.leader, status.executors.clone())
        };
        if leading {
            inner.liveness.received_own(report);
            let members = inner.liveness.reports_of(|id| !executors.contains_key(&id));
            inner.agreement.compare(&members);
            return None;
        }
        let mut client = inner.consensus.peer(leader?)?;
        let request = HeartbeatRequest {
            report: Some(report),
            brief,
        };
        let answered = tokio::select! {
            answered = tokio::time::timeout(time_limit, client.heartbeat(request)) => answered,
            // The old leader may be cut off, and the new one must receive a report in time.
            Ok(_) = status.wait_for(|now| now.leader.is_some() && now.leader != leader) => return None,
        };
        let reply = match answered {
            Ok(Ok(reply)) => Some(reply.into_inner()).filter(|reply| reply.is_leader)?,
            Ok(Err(status)) => {
                if status.code() == Code::PermissionDenied && *inner.removed.borrow() {
                    inner.outside.send_replace(true);
                }
                debug!(code = ?status.code(), message = status.message(), "report not delivered");
                return None;
            }
            Err(_) => {
                debug!("report not delivered in time");
                return None;
            }
        };
        if reply.applied_index > 0 {
            inner.consensus.leader_has_applied(reply.applied_index);
        } else if inner.consensus.is_executor() {
            // Nothing else tells it that the leader has lost its majority.
            return None;
        }
        for known in reply.peers.iter().filter_map(|peer| peer.report.as_ref()) {
            inner.consensus.remember(known.id, known.applied_index);
        }
        inner.agreement.compare(&reply.peers);
        inner.liveness.remember_peers(reply.peers.clone());
        Some(reply.peers)
    }
}
