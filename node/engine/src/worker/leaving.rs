//! The orderly stop of a node.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use quorun_ledger::Command;
use tokio::time::{Instant, timeout, timeout_at};
use tracing::{debug, info, warn};

use super::Worker;

/// Time that a stopping node waits for its running jobs.
const DRAIN: Duration = Duration::from_secs(16);
/// Time that it then waits until the remaining jobs are back with the cluster.
const HAND_BACK: Duration = Duration::from_secs(3);
/// Time that it waits for a majority in any case, if syncs take no time.
const ANNOUNCE: Duration = Duration::from_secs(2);
/// Number of syncs that a proposal can take, with those of the entries before it.
const SYNCS: u32 = 4;

impl Worker {
    /// Leaves the cluster's work to the other nodes: accepts nothing new, finishes the running jobs,
    /// waits until the sessions are saved, and transfers the leadership.
    pub fn leave<'a>(&'a self, sessions_saved: BoxFuture<'a, ()>) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            info!("node drains");
            self.inner.membership.drain();
            let deadline = Instant::now() + DRAIN;
            let finished = timeout_at(deadline, async {
                // Without a majority, no checkpoint can be committed.
                if self.announce_drain().await {
                    sessions_saved.await;
                }
                self.drained().await;
            });

            if finished.await.is_err() && self.busy() > 0 {
                warn!(attempts = self.busy(), "giving back what is still running");
                self.hand_back();
                let _ = timeout(HAND_BACK, self.drained()).await;
            }

            let consensus = &self.inner.consensus;
            let is_leading = consensus.status().borrow().leading;
            if is_leading && let Err(error) = consensus.transfer_leadership(None).await {
                debug!(%error, "leadership not handed over");
            }
        })
    }

    /// Tells the ledger that this node drains, and returns whether it knows. The node keeps trying
    /// while it has attempts, because only this command tells their end from a failure.
    async fn announce_drain(&self) -> bool {
        let consensus = &self.inner.consensus;
        let limit = ANNOUNCE + SYNCS * consensus.metrics().syncs.times().slowest;
        loop {
            let command = Command::Drain {
                node: self.inner.node,
                draining: true,
            };
            let deadline = Instant::now() + limit;
            let Err(error) = consensus.propose(command, deadline).await else {
                return true;
            };
            warn!(%error, "the others were not told that this node drains");
            if self.busy() == 0 || Instant::now() < deadline {
                return false;
            }
        }
    }

    /// Waits until no attempt runs.
    async fn drained(&self) {
        self.inner.tasks.close();
        self.inner.tasks.wait().await;
    }

    /// Cancels the running attempts and releases their jobs to other nodes.
    fn hand_back(&self) {
        self.inner.handing_back.store(true, Ordering::Release);
        for (_, cancel) in self.inner.running().values() {
            cancel.cancel();
        }
    }
}
