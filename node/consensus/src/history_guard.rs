//! Comparison of this node's log with those of the other nodes.
//!
//! openraft never compares the committed entries of a follower with those of the leader. So a node
//! compares the histories of the logs, and does not follow a leader whose log lacks entries that
//! are committed here. [`History`](quorun_storage::History) explains how this can happen.
//!
//! If votes were lost as well, a term can occur twice. Raft then takes different entries for the
//! same one, so a node that has seen the first occurrence does not follow in the second.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use quorun_proto::v1::Term;
use quorun_storage::{LedgerStore, LogStore, failure, next_index};
use tokio::sync::watch;

use crate::types::Vote;

/// Prevents this node from following a leader whose log lacks entries that are committed here.
#[derive(Clone, Debug)]
pub(crate) struct HistoryGuard {
    pub(crate) log: LogStore,
    pub(crate) ledger: LedgerStore,
    pub(crate) data_dir: PathBuf,
    /// Receives the reason for which this node must stop.
    pub(crate) fatal: watch::Sender<Option<String>>,
}

impl HistoryGuard {
    /// Returns the index after the last entry that this node knows to be committed.
    pub(crate) fn settled(&self) -> u64 {
        let committed = self.log.committed();
        next_index(committed.as_ref()).max(*self.ledger.applied().borrow())
    }

    /// Returns whether a vote is that of a former leader. Raft rejects it, and its log may lack
    /// entries that were committed since.
    pub(crate) fn is_old(&self, vote: &Vote) -> bool {
        vote.leader_id.term < self.log.latest_term()
    }

    /// Returns the index from which the leader's entries need no comparison.
    pub(crate) fn compared(&self) -> u64 {
        self.settled().max(self.log.history().checksums_end())
    }

    /// Returns whether this node may follow the leader with this vote, whose log has this history
    /// before index `end`. If not, consensus ends on this node.
    pub(crate) fn admits(&self, vote: &Vote, history: &[Term], end: u64) -> bool {
        // Read the committed position before the latest term. Otherwise entries that a later leader
        // commits in between would count.
        let settled = self.settled();
        if self.is_old(vote) {
            return true;
        }
        let difference = self.log.history().conflict(history, end, settled);
        if let Some(difference) = difference {
            self.refuse(vote, difference);
        }
        difference.is_none()
    }

    /// Returns whether this node has followed no other leader in the term of this vote. If it has,
    /// consensus ends on this node, which would otherwise reject the leader for the whole term.
    pub(crate) fn admits_leader(&self, vote: &Vote) -> bool {
        let leader = vote.leader_id;
        let rival = self
            .log
            .vote()
            .filter(|own| own.committed && own.term == leader.term && own.node != leader.voted_for);
        if let Some(own) = rival {
            self.refuse(
                vote,
                format!("node {} has led term {} here", own.node, own.term),
            );
        }
        rival.is_none()
    }

    fn refuse(&self, vote: &Vote, difference: impl Display) {
        let leader = format!("node {}, which leads", vote.leader_id.voted_for);
        failure::report(&self.fatal, || {
            different(&leader, difference, &self.data_dir)
        });
    }
}

/// Returns the reason for which a node must not join a cluster whose log differs from the entries
/// that the node has applied.
pub(crate) fn different(others: &str, difference: impl Display, data_dir: &Path) -> String {
    let data_dir = data_dir.display();
    format!(
        "this node has applied other entries than {others} ({difference}): a data directory was put back from an older copy, or \
         the cluster was formed anew without this node. It has stopped, because it would have to discard what it has. To go on \
         with the cluster as it is, keep {data_dir} aside, and let a node with a new id join (--join). To go on with what this \
         node has instead, stop all nodes and start a new cluster from its directory (quorun restore {data_dir} --data DIR)"
    )
}
