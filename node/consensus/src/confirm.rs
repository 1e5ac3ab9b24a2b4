//! Read index for linearizable reads, from a leader that has confirmed its leadership.
//!
//! openraft's own ReadIndex infers this from acknowledgements of log positions, which do not say
//! which request they answer. If a leader that was paused credits an old one to a new request, it
//! serves stale data although the others have elected a new leader. The simulation of a stale read
//! in `quorun-engine` has this scenario.
//!
//! This module therefore reads the position first and then asks the voters whether they have voted
//! in a later term. Votes only increase. If most voters have not voted in a later term by then, no
//! other leader can have been elected, or have committed anything, before the question.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{LinearizerOption, ReadPolicy};
use quorun_model::NodeId;
use quorun_proto::v1::ConfirmTermRequest;
use quorun_storage::LogStore;
use tokio::time::timeout;

use crate::network::Peers;
use crate::state_machine::Raft;

/// Reason why no read index is available.
#[derive(Debug)]
pub(crate) enum Unconfirmed {
    /// This node does not lead. Contains the leader, if known.
    NotLeader(Option<NodeId>),
    /// This node could not confirm its leadership in time.
    Unknown(String),
    /// Raft has stopped.
    Ended(String),
}

/// Determines and confirms read indexes.
#[derive(Clone, Debug)]
pub(crate) struct Confirmer {
    pub(crate) id: NodeId,
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<Peers>,
    pub(crate) log: LogStore,
}

impl Confirmer {
    /// Returns an index such that a node that has applied it shows everything that was committed on
    /// any node before the call.
    pub(crate) async fn read_index(&self, time_limit: Duration) -> Result<u64, Unconfirmed> {
        let term = match self.raft.as_leader() {
            Ok(leader) => leader.term(),
            Err(forward) => return Err(Unconfirmed::NotLeader(forward.leader_id)),
        };
        let index = self.unconfirmed_index(time_limit).await?;
        match timeout(time_limit, self.leads(term)).await {
            Ok(true) => Ok(index),
            Ok(false) => Err(Unconfirmed::Unknown(
                "others have voted in a later term".to_owned(),
            )),
            Err(_) => Err(Unconfirmed::Unknown(
                "most voters have not answered in time".to_owned(),
            )),
        }
    }

    /// Returns openraft's read index, which relies on the lease.
    async fn unconfirmed_index(&self, time_limit: Duration) -> Result<u64, Unconfirmed> {
        let option = LinearizerOption::from(ReadPolicy::LeaseRead).with_wait_timeout(time_limit);
        match self.raft.get_read_linearizer(option).await {
            Ok(linearizer) => Ok(linearizer.read_log_id().index()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Err(Unconfirmed::NotLeader(forward.leader_id))
            }
            Err(RaftError::APIError(error)) => Err(Unconfirmed::Unknown(error.to_string())),
            Err(RaftError::Fatal(fatal)) => Err(Unconfirmed::Ended(fatal.to_string())),
        }
    }

    /// Returns whether most voters have not voted in a term later than `term`.
    async fn leads(&self, term: u64) -> bool {
        let metrics = self.raft.metrics();
        let membership = metrics.borrow_watched().membership_config.clone();
        let membership = membership.membership();
        let sets = membership.get_joint_config();
        let mut held = BTreeSet::new();
        let mut asked: FuturesUnordered<_> = membership
            .nodes()
            .filter(|(id, _)| **id != self.id && sets.iter().any(|set| set.contains(id)))
            .map(|(id, member)| async move {
                let mut client = self.peers.consensus(*id, &member.peer).ok()?;
                let reply = client
                    .confirm_term(ConfirmTermRequest { term })
                    .await
                    .ok()?;
                reply.into_inner().confirmed.then_some(*id)
            })
            .collect();
        let most = |held: &BTreeSet<NodeId>| {
            sets.iter()
                .all(|set| 2 * set.intersection(held).count() > set.len())
        };
        held.insert(self.id);
        while !most(&held) {
            match asked.next().await {
                Some(confirmed) => held.extend(confirmed),
                None => return false,
            }
        }
        // This node's own vote counts like any other and is checked last.
        self.log.voted_term() <= term
    }
}
