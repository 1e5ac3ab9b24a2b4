//! How sessions leave a sick node.
//!
//! The ledger sends a run to the node of its session, whatever that node's health. The node decides,
//! because only it knows what a move would lose. It gives the run back before it begins, which parks
//! the session, and the run then restores it elsewhere.

use std::time::Duration;

use quorun_engine::ledger;
use quorun_engine::worker::NotRun;
use quorun_ledger::Node;
use quorun_ledger::session::Session;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::hosted::{Hosted, Losses};
use super::keeper::STOP_GRACE;
use super::{Host, not_run};
use crate::containers::EndReason;

/// Time in which a container must answer while the container engine fails.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for which the disk must fail before processes are ended for it. By then it has been probed,
/// and the nodes that share it have reported too.
const LASTING: Duration = Duration::from_secs(2);

impl Host {
    /// Returns whether a node can take work, as far as this one knows.
    pub(crate) async fn is_well(&self, id: quorun_model::NodeId) -> bool {
        let node = &self.0.node;
        if id == node.node {
            return node.membership.health().is_well();
        }
        node.membership.ready_peers().await.contains(&id)
    }

    /// Returns whether a healthy node can take a session. If all nodes are sick, it stays.
    async fn has_other_home(&self, session: &Session) -> bool {
        let node = &self.0.node;
        let last_job = session.last_job;
        let read = ledger::read(&node.consensus, move |view| {
            Ok((view.job(last_job)?, view.nodes()?))
        });
        let Ok((Some(job), nodes)) = read.await else {
            return false;
        };

        let needs = job.needs_of_language();
        let ready = node.membership.ready_peers().await;
        let is_suitable = |other: &Node| {
            let is_large_enough = session.live.is_none_or(|live| {
                live.memory_mb <= other.hosting.memory_mb
                    && live.millicpus <= other.hosting.millicpus
            });
            is_large_enough
                && !other.lost
                && !other.draining
                && other.can_run(&needs)
                && !job.avoids(other.id)
        };
        nodes
            .iter()
            .any(|other| ready.contains(&other.id) && is_suitable(other))
    }

    /// Returns whether a session leaves even at the cost of its processes, because this node cannot
    /// save it.
    pub(super) async fn must_leave(&self, hosted: &Hosted) -> bool {
        let can_save = || self.0.node.membership.health().can_save();
        if can_save() {
            return false;
        }
        sleep(LASTING).await;
        match self.record(hosted).await {
            Ok(Some(session)) if !can_save() => self.has_other_home(&session).await,
            _ => false,
        }
    }

    /// Saves and ends a session's container before a run, if the run is better off on another node.
    ///
    /// # Errors
    /// Returns the reason for giving the run back.
    pub(super) async fn leave_if_sick(&self, session: &Session) -> Result<(), NotRun> {
        let health = self.0.node.membership.health();
        let Some(reason) = health.reason() else {
            return Ok(());
        };
        if !self.has_other_home(session).await {
            return Ok(());
        }
        let Some(hosted) = self
            .find(session.id)
            .filter(|hosted| hosted.epoch == session.epoch)
        else {
            return Err(not_run(reason));
        };

        // Other runs may finish here. The keeper moves their session afterwards.
        let activity = hosted.activity().clone();
        let is_in_use = session.active.len() > 1 || activity.users > 0;
        if is_in_use || activity.loses != Losses::default() && !self.must_leave(&hosted).await {
            return Ok(());
        }
        if let Err(error) = self.evict(&hosted, EndReason::NodeLeaves, STOP_GRACE).await {
            warn!(session = %hosted.id, %error, "a session leaves with its previous checkpoint");
        }
        Err(not_run(reason))
    }

    /// Returns when the container engine has failed. A container that the session has here is ended
    /// first, but only if it does not answer and another node can take the session.
    pub(super) async fn engine_failure(&self, session: &Session) -> NotRun {
        loop {
            let unavailable = self.0.node.supply.failure().await;
            if let Some(hosted) = self.find(session.id) {
                let status = timeout(ANSWER_TIMEOUT, hosted.container.status()).await;
                if status.is_ok() || !self.has_other_home(session).await {
                    sleep(ANSWER_TIMEOUT).await;
                    continue;
                }
                hosted.container.ended().cancel();
            }
            return unavailable.into();
        }
    }
}
