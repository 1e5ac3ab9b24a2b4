//! Requests that admit, remove and drain nodes, and that transfer the leadership.
//!
//! They record a wish in the ledger. The leader's `reconciler` then changes the Raft group.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use quorun_consensus::Status;
use quorun_ledger::{Command, Rejection, Reply};
use quorun_model::NodeId;
use quorun_proto::v1::MoveLeaderRequest;
use tonic::Code;
use tracing::info;

use super::{Cluster, Error, Inner};
use crate::cluster::reconciler::has_majority;
use crate::jobs;
use crate::ledger::{self, DEADLINE, catch_up, propose};
use crate::limits::split_host_port;

/// Maximum time for which a removal waits until the node has left the Raft group.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(15);

/// A node that asks to be admitted.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// Address at which the other nodes reach it.
    pub peer: String,
    /// Address at which clients reach it. It may be empty.
    pub http: String,
    /// True if it only executes jobs.
    pub worker_node: bool,
}

impl Candidate {
    /// Validates the addresses.
    ///
    /// # Errors
    /// Returns an error if one of them is not `HOST:PORT`.
    pub fn check(&self) -> Result<(), Error> {
        let check = |field, address: &str| {
            split_host_port(address).map(drop).map_err(|_| {
                let value = address.to_owned();
                Error::Address { field, value }
            })
        };
        check("peer", &self.peer)?;
        if self.http.is_empty() {
            return Ok(());
        }
        check("http", &self.http)
    }
}

/// Result of the removal of a node.
#[derive(Clone, Copy, Debug)]
pub struct Removal {
    /// True if the node has left the Raft group. Otherwise the leader is still removing it.
    pub is_complete: bool,
    /// Number of its jobs that went back to the queue.
    pub requeued: u32,
}

impl Cluster {
    /// Admits a node and returns its id. The same address gets the same id until the node has
    /// joined. A lost node with that address is removed.
    ///
    /// # Errors
    /// Returns an error if an address is invalid or in use, or the cluster does not confirm.
    pub fn admit<'a>(&'a self, candidate: &'a Candidate) -> BoxFuture<'a, Result<NodeId, Error>> {
        Box::pin(async move {
            let inner = &self.inner;
            candidate.check()?;
            let status = inner.status();
            inner.free_address(candidate, &status).await?;
            // Before the cluster has formed, this node does not know which ids are taken.
            let floor = status.members.keys().copied().max();
            let command = Command::Admit {
                peer: candidate.peer.clone(),
                http: candidate.http.clone(),
                floor: floor.ok_or(jobs::Error::NoLeader)?,
                worker_node: candidate.worker_node,
            };
            match propose(&inner.consensus, command).await? {
                Reply::Admitted { node } => {
                    info!(node, peer = candidate.peer, "node admitted");
                    Ok(node)
                }
                other => Err(Error::unexpected(other)),
            }
        })
    }

    /// Removes a node permanently, also one that was admitted and has not joined.
    ///
    /// # Errors
    /// Returns an error if the node is unknown or the majority needs it, or the cluster does not
    /// confirm.
    pub fn remove(&self, node: NodeId) -> BoxFuture<'_, Result<Removal, Error>> {
        Box::pin(async move {
            let inner = &self.inner;
            let is_known = inner.status().node(node).is_some();
            let is_admitted = !is_known && inner.is_admitted(node).await?;
            // Read after that wait, because a node that has just started knows no members before it.
            let status = inner.status();
            if status.node(node).is_none() && !is_admitted {
                return Err(Error::unknown_node(node, &status));
            }
            let requeued = inner.remove(node, &status).await?;
            let mut status = inner.consensus.status();
            let gone = status.wait_for(|now| now.node(node).is_none());
            let is_complete =
                matches!(tokio::time::timeout(REMOVAL_TIMEOUT, gone).await, Ok(Ok(_)));
            Ok(Removal {
                is_complete,
                requeued,
            })
        })
    }

    /// Stops or resumes the assignment of jobs to a node.
    ///
    /// # Errors
    /// Returns an error if the node is unknown, or the cluster does not confirm.
    pub fn drain(&self, node: NodeId, draining: bool) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            match propose(&self.inner.consensus, Command::Drain { node, draining }).await? {
                Reply::Node { .. } => Ok(()),
                Reply::Rejected(Rejection::UnknownNode) => {
                    Err(Error::unknown_node(node, &self.inner.status()))
                }
                other => Err(Error::unexpected(other)),
            }
        })
    }

    /// Transfers the leadership to a voter, or to the best placed one. Returns the new leader.
    ///
    /// # Errors
    /// Returns an error if the node is no voter or does not take over, or there is no leader.
    pub fn move_leader(&self, to: Option<NodeId>) -> BoxFuture<'_, Result<NodeId, Error>> {
        Box::pin(async move {
            let status = self.inner.status();
            if let Some(node) = to {
                if status.node(node).is_none() {
                    return Err(Error::unknown_node(node, &status));
                }
                if !status.voters.contains(&node) {
                    return Err(Error::NotAVoter(node));
                }
                if status.leader == Some(node) {
                    return Ok(node);
                }
            }
            let leader = status.leader.and_then(|id| self.inner.consensus.peer(id));
            let mut leader = leader.ok_or(jobs::Error::NoLeader)?;
            let request = MoveLeaderRequest {
                to: to.unwrap_or(0),
            };
            match tokio::time::timeout(DEADLINE, leader.move_leader(request)).await {
                Ok(Ok(reply)) => Ok(reply.into_inner().leader),
                Ok(Err(status)) if status.code() == Code::FailedPrecondition => {
                    Err(Error::LeaderNotMoved(status.message().to_owned()))
                }
                Ok(Err(_)) | Err(_) => Err(jobs::Error::NoLeader.into()),
            }
        })
    }
}

impl Inner {
    pub(super) fn status(&self) -> Status {
        self.consensus.status().borrow().clone()
    }

    /// Removes the node that has the candidate's peer address, unless it is the candidate itself.
    async fn free_address(&self, candidate: &Candidate, status: &Status) -> Result<(), Error> {
        let peer = &candidate.peer;
        let holder = status.nodes().find(|(_, member)| member.peer == *peer);
        let Some((&node, _)) = holder else {
            return Ok(());
        };
        catch_up(&self.consensus).await?;
        let known = ledger::read(&self.consensus, move |view| {
            let admitted = view.admissions()?.iter().any(|(known, _)| *known == node);
            Ok((admitted, view.is_removed(node)?, view.node(node)?))
        });
        let (admitted, removed, record) = known.await?;
        // A node that was admitted but has not joined yet is the one that asks now. A node that was
        // removed may still be a member for a moment, but has no claim to the address.
        let waits = admitted && record.is_none();
        let is_same_role = status.worker_nodes.contains_key(&node) == candidate.worker_node;
        if removed || waits && is_same_role {
            return Ok(());
        }
        // The node with this address is replaced only if the leader has declared it lost. A missing
        // record does not prove that: the node may have joined a moment ago, or be the leader.
        if !waits && !record.is_some_and(|record| record.lost) {
            let peer = peer.clone();
            return Err(Error::NodeAlive { node, peer });
        }
        info!(node, peer, "replaced by a new node");
        self.remove(node, status).await.map(drop)
    }

    /// Removes a node from the ledger if a majority remains. Returns the number of requeued jobs.
    async fn remove(&self, node: NodeId, status: &Status) -> Result<u32, Error> {
        let mut staying: BTreeSet<_> = status.voters.iter().copied().collect();
        let is_voter = staying.remove(&node);
        let is_safe = |alive: &BTreeSet<NodeId>| {
            !is_voter || has_majority(&staying, |id| alive.contains(&id))
        };
        let alive = self.membership.alive(is_safe).await;
        if !is_safe(&alive) {
            return Err(Error::NoMajorityLeft {
                node,
                alive: staying.intersection(&alive).count(),
                voters: staying.len(),
            });
        }
        match propose(&self.consensus, Command::Remove { node }).await? {
            Reply::Node { requeued } => Ok(requeued),
            other => Err(Error::unexpected(other)),
        }
    }

    /// Returns whether a node was admitted and not removed. It need not have joined, nor be a member
    /// on this node yet.
    async fn is_admitted(&self, node: NodeId) -> Result<bool, Error> {
        catch_up(&self.consensus).await?;
        let admissions = ledger::read(&self.consensus, |view| view.admissions()).await?;
        Ok(admissions.iter().any(|(known, _)| *known == node))
    }
}
