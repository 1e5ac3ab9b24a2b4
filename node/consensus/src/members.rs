//! Membership changes, which the leader makes one at a time.
//!
//! Each change is one entry of the log. A change of the voters takes two (joint consensus). A
//! leader that dies between them leaves a membership with two sets of voters, and the next leader
//! completes that change ([`Handle::finish_change`]).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{ChangeMembers, Instant as _};
use quorun_model::NodeId;
use quorun_storage::Member;
use tokio::time::timeout;

use crate::error::Error;
use crate::handle::Handle;
use crate::network::Peers;
use crate::types::next_index;

/// Time limit for one change. The caller then looks at the current membership again.
const TIMEOUT: Duration = Duration::from_secs(5);

impl Handle {
    /// Adds a node that follows without a vote. Leader only. Returns once the change is committed.
    /// The node may still be far behind by then. Has no effect if the node is already a member.
    ///
    /// # Errors
    /// Returns an error if this node does not lead, if another change is in progress, or if the
    /// change was not committed in time. In the last case it may still be committed later.
    pub fn add_learner(&self, id: NodeId, member: Member) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            Peers::check_address(&member.peer)?;
            let change = ChangeMembers::AddNodes(BTreeMap::from([(id, member)]));
            self.change(change).await
        })
    }

    /// Replaces the set of voters. Leader only. All of them must be members. Nodes that lose their
    /// vote remain as learners.
    ///
    /// # Errors
    /// Returns an error in the same cases as [`add_learner`](Self::add_learner).
    pub fn change_voters(&self, voters: BTreeSet<NodeId>) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move { self.change(ChangeMembers::ReplaceAllVoters(voters)).await })
    }

    /// Removes a learner from the cluster. Leader only.
    ///
    /// # Errors
    /// Returns an error in the same cases as [`add_learner`](Self::add_learner).
    pub fn remove_learner(&self, id: NodeId) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            self.change(ChangeMembers::RemoveNodes(BTreeSet::from([id])))
                .await
        })
    }

    /// Completes a change of the voters that a former leader left unfinished, with two sets of
    /// voters. Leader only.
    ///
    /// # Errors
    /// Returns an error in the same cases as [`add_learner`](Self::add_learner).
    pub fn finish_change(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            // Every change builds on the newer set of voters. This one adds no voter to it.
            self.change(ChangeMembers::AddVoterIds(BTreeSet::new()))
                .await
        })
    }

    /// Returns by how many entries each node is behind. Empty unless this node leads.
    #[must_use]
    pub fn behind(&self) -> BTreeMap<NodeId, u64> {
        let Ok(raft) = self.shared.raft() else {
            return BTreeMap::new();
        };
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched().clone();
        let last = metrics.last_log_index.map_or(0, |index| index + 1);
        let replication = metrics.replication.unwrap_or_default();
        replication
            .into_iter()
            .map(|(id, matched)| (id, last.saturating_sub(next_index(matched.as_ref()))))
            .collect()
    }

    /// Returns the age of the last heartbeat that a majority has answered, if this node leads.
    #[must_use]
    pub fn last_acknowledged(&self) -> Option<Duration> {
        let metrics = self.shared.raft().ok()?.metrics();
        let acknowledged = metrics.borrow_watched().last_quorum_acked;
        acknowledged.map(|at| at.elapsed())
    }

    async fn change(&self, change: ChangeMembers<NodeId, Member>) -> Result<(), Error> {
        // `true` keeps nodes that lose their vote as learners. They are removed separately.
        let changed = timeout(TIMEOUT, self.shared.raft()?.change_membership(change, true));
        match changed.await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_)))) => {
                Err(Error::NotLeader)
            }
            Ok(Err(RaftError::APIError(error))) => Err(Error::Failed(error.to_string())),
            Ok(Err(RaftError::Fatal(_))) => Err(self.ended()),
            Err(_) => Err(Error::Failed(format!(
                "the change was not committed within {TIMEOUT:?}"
            ))),
        }
    }
}
