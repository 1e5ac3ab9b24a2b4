//! Schedule for building snapshots and purging the log.
//!
//! A snapshot is due after a configured number of entries, or once much of the ledger has changed.
//! It is postponed while a follower is catching up from an earlier snapshot.
//!
//! Entries that a snapshot covers may be purged from the log, and a follower that has received a
//! snapshot continues with the log after it. If further snapshots were built during the transfer,
//! the entries that the follower needs next would be gone. It would need another snapshot and,
//! under constant load, yet another after that. No snapshot is therefore built while a transfer is
//! in progress, nor until the follower is close enough to catch up from the log alone.
//!
//! Raft keeps a number of entries that the snapshot covers, for followers that are only slightly
//! behind. Entries can be large, so a limit in bytes applies too. Under the same rule, nothing is
//! purged for this limit while a follower is catching up.
//!
//! The log must remain bounded. After [`MAX_POSTPONED`] times the usual amount, a snapshot is built
//! regardless of waiting followers. A link that is too slow for that many entries is too slow for
//! the cluster's load.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use quorun_model::NodeId;
use quorun_storage::{LedgerStore, LogStore};
use tokio::sync::{Notify, watch};

use crate::state_machine::Raft;
use crate::status::Progress;

/// Maximum amount of log to keep for followers, as a multiple of the usual amount.
const MAX_POSTPONED: u64 = 16;

/// Followers that are catching up from a snapshot. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct SnapshotTransfers {
    inner: Arc<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    followers: Mutex<BTreeMap<NodeId, Stage>>,
    /// Notified when a transfer has ended.
    transfer_ended: Notify,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Number of snapshot transfers to the follower in progress. Usually one, but an abandoned
    /// transfer can briefly overlap with a new one.
    Receiving(u32),
    /// The follower has the snapshot and is reading the log after it.
    CatchingUp,
}

/// Marks a transfer as in progress until it is dropped.
#[derive(Debug)]
pub(crate) struct SnapshotTransfer {
    transfers: SnapshotTransfers,
    to: NodeId,
    delivered: bool,
}

impl SnapshotTransfers {
    /// Registers a transfer that is about to start.
    pub(crate) fn begin(&self, to: NodeId) -> SnapshotTransfer {
        let mut followers = self.inner.followers.lock();
        let stage = followers.entry(to).or_insert(Stage::Receiving(0));
        *stage = match *stage {
            Stage::Receiving(count) => Stage::Receiving(count + 1),
            Stage::CatchingUp => Stage::Receiving(1),
        };
        SnapshotTransfer {
            transfers: self.clone(),
            to,
            delivered: false,
        }
    }

    /// Returns whether a follower needs the log to stay as it is. `matched` holds the index up to
    /// which each follower has the log, and is empty if this node does not lead. `close` is the
    /// maximum lag in entries at which a follower no longer counts as catching up.
    fn has_waiting(&self, matched: &BTreeMap<NodeId, u64>, last: u64, close: u64) -> bool {
        let mut followers = self.inner.followers.lock();
        followers.retain(|id, stage| match stage {
            Stage::Receiving(_) => true,
            Stage::CatchingUp => matched
                .get(id)
                .is_some_and(|matched| last.saturating_sub(*matched) > close),
        });
        !followers.is_empty()
    }

    /// Returns whether a follower is receiving a snapshot.
    pub(crate) fn is_any_running(&self) -> bool {
        let followers = self.inner.followers.lock();
        let mut stages = followers.values();
        stages.any(|stage| matches!(stage, Stage::Receiving(_)))
    }

    /// Stops waiting for all followers except those that are receiving a snapshot.
    fn give_up(&self) {
        let mut followers = self.inner.followers.lock();
        followers.retain(|_, stage| matches!(stage, Stage::Receiving(_)));
    }
}

impl SnapshotTransfer {
    /// Records that the follower has the snapshot.
    pub(crate) fn delivered(mut self) {
        self.delivered = true;
    }
}

impl Drop for SnapshotTransfer {
    fn drop(&mut self) {
        let inner = &self.transfers.inner;
        let mut followers = inner.followers.lock();
        match followers.get_mut(&self.to) {
            Some(Stage::Receiving(count)) if *count > 1 => *count -= 1,
            Some(stage) if self.delivered => *stage = Stage::CatchingUp,
            _ => drop(followers.remove(&self.to)),
        }
        drop(followers);
        inner.transfer_ended.notify_one();
    }
}

/// Returns whether a snapshot must be built now. `changed` is the amount written since the last
/// snapshot, as a multiple of the amount that makes one due.
fn is_due(now: &Progress, transfers: &SnapshotTransfers, after: u64, changed: u64) -> bool {
    let since = now.applied.saturating_sub(now.covered);
    if since < after && changed == 0 {
        return false;
    }
    if since >= after.saturating_mul(MAX_POSTPONED) || changed >= MAX_POSTPONED {
        transfers.give_up();
        return true;
    }
    !is_follower_waiting(now, transfers, after)
}

/// Returns whether a follower needs the log to stay as it is.
fn is_follower_waiting(now: &Progress, transfers: &SnapshotTransfers, after: u64) -> bool {
    transfers.has_waiting(&now.matched, now.end, after / 4)
}

/// Requests snapshots when they are due and purges surplus log entries that they cover. Returns
/// when Raft has ended.
pub(crate) async fn run(
    raft: Raft,
    mut progress: watch::Receiver<Progress>,
    transfers: SnapshotTransfers,
    log: LogStore,
    ledger: LedgerStore,
    after: u64,
    kept: u64,
) {
    // Index covered by the newest snapshot at the last request, so that each one is requested once.
    let mut asked = None;
    // Index covered by the snapshot for which the log was last purged.
    let mut cut = 0;
    loop {
        let (due, surplus) = {
            let now = progress.borrow_and_update();
            let covered = now.covered;
            let due = asked != Some(covered) && is_due(&now, &transfers, after, ledger.changed());
            let mut surplus = None;
            if cut < covered && !is_follower_waiting(&now, &transfers, after) {
                cut = covered;
                surplus = log.surplus(covered - 1, kept);
            }
            (due.then_some(covered), surplus)
        };
        if let Some(upto) = surplus
            && raft.trigger().purge_log(upto).await.is_err()
        {
            return;
        }
        if let Some(covered) = due {
            if raft.trigger().snapshot().await.is_err() {
                return;
            }
            asked = Some(covered);
        }
        tokio::select! {
            changed = progress.changed() => if changed.is_err() { return },
            () = transfers.inner.transfer_ended.notified() => {}
            () = ledger.snapshot_due() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matched(of: NodeId, index: u64) -> BTreeMap<NodeId, u64> {
        BTreeMap::from([(of, index)])
    }

    #[test]
    fn followers_count_as_waiting_until_close() {
        let transfers = SnapshotTransfers::default();
        assert!(!transfers.has_waiting(&matched(2, 0), 1_000, 10));
        let first = transfers.begin(2);
        let second = transfers.begin(2);
        drop(first);
        assert!(
            transfers.has_waiting(&matched(2, 0), 1_000, 10),
            "another one"
        );
        transfers.give_up();
        assert!(
            transfers.has_waiting(&matched(2, 0), 1_000, 10),
            "it receives"
        );
        second.delivered();
        assert!(
            transfers.has_waiting(&matched(2, 900), 1_000, 10),
            "far behind"
        );
        assert!(!transfers.has_waiting(&matched(2, 995), 1_000, 10), "close");
        assert!(
            !transfers.has_waiting(&matched(2, 0), 1_000, 10),
            "done with"
        );
    }

    #[test]
    fn failed_transfers_and_former_leaders_do_not_wait() {
        let transfers = SnapshotTransfers::default();
        drop(transfers.begin(3));
        assert!(!transfers.has_waiting(&matched(3, 0), 1_000, 10));
        transfers.begin(3).delivered();
        assert!(!transfers.has_waiting(&BTreeMap::new(), 1_000, 10));
        transfers.begin(3).delivered();
        transfers.give_up();
        assert!(!transfers.has_waiting(&matched(3, 0), 1_000, 10));
    }
}
