//! Comparison of the attempts that this node runs with those that the ledger has assigned to it.
//!
//! The two differ for a moment whenever an attempt begins or ends. A difference that lasts is a bug,
//! which would cost a slot or run a void attempt, so the worker repairs it.
//!
//! It also ends the interpreters of sessions that have been removed, which would keep their memory and
//! their places until `idle_s` is over.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tracing::warn;

use super::{Inner, REPORT_DEADLINE, Worker};
use crate::ledger;
use crate::metrics::Abort;
use crate::streams::output_log::Attempt;

/// Interval between two comparisons.
const AUDIT_EVERY: Duration = Duration::from_secs(10);

/// Attempts about which the ledger and the worker disagree.
#[derive(Debug, Default, PartialEq, Eq)]
struct Difference {
    /// Attempts that are assigned, but do not run.
    lost: BTreeSet<Attempt>,
    /// Attempts that run, but are not assigned.
    void: BTreeSet<Attempt>,
}

impl Difference {
    fn of(assigned: &BTreeSet<Attempt>, running: &BTreeSet<Attempt>) -> Self {
        Self {
            lost: assigned - running,
            void: running - assigned,
        }
    }

    /// Returns the part that an earlier comparison has found too.
    fn since(&self, earlier: &Self) -> Self {
        Self {
            lost: &self.lost & &earlier.lost,
            void: &self.void & &earlier.void,
        }
    }
}

impl Worker {
    /// Repairs lasting differences from the ledger, until the node shuts down. A node that cannot
    /// do so has no leader, and is therefore not ready.
    pub fn audit(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut earlier = Difference::default();
            loop {
                tokio::time::sleep(AUDIT_EVERY).await;
                let found = self.inner.difference().await.unwrap_or_default();
                self.inner.repair(found.since(&earlier));
                earlier = found;
            }
        })
    }
}

impl Inner {
    /// Returns `None` if the ledger cannot be read, or may be out of date.
    async fn difference(&self) -> Option<Difference> {
        if self.compare().await? == Difference::default() {
            return None;
        }
        let deadline = tokio::time::Instant::now() + REPORT_DEADLINE;
        self.consensus.linearize(deadline).await.ok()?;
        self.compare().await
    }

    async fn compare(&self) -> Option<Difference> {
        let node = self.node;
        let incarnation = self.incarnation;
        // An attempt that ends during the read can be newer than what the read shows.
        let ended = self.ended().clone();
        let assigned = ledger::read(&self.consensus, move |view| {
            let is_known = view
                .node(node)?
                .is_some_and(|n| n.incarnation == incarnation);
            is_known.then(|| view.attempts(node)).transpose()
        });
        let assigned = BTreeSet::from_iter(assigned.await.ok()??);
        self.ended()
            .retain(|attempt| assigned.contains(attempt) || !ended.contains(attempt));

        let running = self.running();
        let running = running.iter().map(|(job, (attempt, _))| (*job, *attempt));
        Some(Difference::of(&assigned, &running.collect()))
    }

    fn repair(self: &Arc<Self>, Difference { lost, void }: Difference) {
        for (job, attempt) in lost {
            let reason = "the ledger had assigned it, but it did not run";
            warn!(%job, attempt, reason, "attempt aborted");
            self.metrics.aborted(Abort::Lost);
            self.release_idle_attempt((job, attempt), reason);
        }

        for (job, (attempt, cancel)) in self.running().iter() {
            if void.contains(&(*job, *attempt)) && !cancel.is_cancelled() {
                warn!(%job, attempt, "cancelling an attempt that the ledger does not know");
                cancel.cancel();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn attempts(all: &[(u128, u32)]) -> BTreeSet<Attempt> {
        let attempt = |(job, number): &(u128, u32)| {
            (quorun_model::JobId::new(Uuid::from_u128(*job)), *number)
        };
        all.iter().map(attempt).collect()
    }

    #[test]
    fn only_differences_of_two_comparisons_count() {
        // Job 1 runs, job 2 is lost, job 3 is void, and job 4 is between two attempts each time.
        let compared = |number| {
            let assigned = attempts(&[(1, 1), (2, 1), (4, number + 1)]);
            Difference::of(&assigned, &attempts(&[(1, 1), (3, 1), (4, number)]))
        };
        let (lost, void) = (attempts(&[(2, 1)]), attempts(&[(3, 1)]));
        assert_eq!(compared(2).since(&compared(1)), Difference { lost, void });
    }
}
