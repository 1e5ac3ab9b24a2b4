//! Errors of changes to the members and the settings of the cluster.

use std::ops::RangeInclusive;

use quorun_consensus::{ProposeError, Status};
use quorun_ledger::Reply;
use quorun_model::NodeId;

use crate::jobs;
use crate::ledger::{ReadFailed, Unavailable};

/// Reasons why a request about the cluster fails.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An address of a new node is not `HOST:PORT`.
    #[error("{field} is not HOST:PORT")]
    Address {
        /// Which address: `peer` or `http`.
        field: &'static str,
        /// The invalid address.
        value: String,
    },
    /// A setting is outside its range.
    #[error("{field} is {value}; it should be {} to {}", range.start(), range.end())]
    OutOfRange {
        /// Name of the setting.
        field: &'static str,
        /// The invalid value.
        value: u64,
        /// Accepted values.
        range: RangeInclusive<u64>,
    },
    /// The node is not a member.
    #[error(
        "node {node} does not belong to this cluster; its nodes are {}",
        joined(members)
    )]
    UnknownNode {
        /// The requested node.
        node: NodeId,
        /// The nodes of the cluster.
        members: Vec<NodeId>,
    },
    /// A new node has the address of one that may be alive.
    #[error(
        "node {node} has the address {peer} and was not declared lost; a new node needs an address of its own, or node {node} has to be removed first"
    )]
    NodeAlive {
        /// The node that has the address.
        node: NodeId,
        /// Its peer address.
        peer: String,
    },
    /// The removal of a voter would leave the cluster without a majority.
    #[error(
        "without node {node}, {alive} of {voters} voters would be alive, which is no majority; bring nodes back or add some first"
    )]
    NoMajorityLeft {
        /// The node to remove.
        node: NodeId,
        /// Number of the remaining voters that are alive.
        alive: usize,
        /// Number of the remaining voters.
        voters: usize,
    },
    /// The requested leader has no vote.
    #[error("node {0} has no vote; only voters lead")]
    NotAVoter(NodeId),
    /// The leader could not transfer the leadership, for this reason.
    #[error("{0}")]
    LeaderNotMoved(String),
    /// The change may or may not be committed.
    #[error("the request may or may not have been applied; it is safe to retry")]
    Unconfirmed,
    /// The reply of the ledger does not fit the command, which is a bug.
    #[error("the ledger answered with {0:?}")]
    Unexpected(Box<Reply>),
    /// The cluster or this node cannot handle the request now.
    #[error(transparent)]
    Cluster(#[from] jobs::Error),
}

fn joined(nodes: &[NodeId]) -> String {
    let nodes: Vec<_> = nodes.iter().map(ToString::to_string).collect();
    nodes.join(", ")
}

impl Error {
    pub(super) fn unknown_node(node: NodeId, status: &Status) -> Self {
        let members = status.nodes().map(|(id, _)| *id).collect();
        Self::UnknownNode { node, members }
    }

    pub(super) fn unexpected(reply: Reply) -> Self {
        Self::Unexpected(Box::new(reply))
    }
}

impl From<ProposeError> for Error {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::OlderNodes => jobs::Error::OlderNodes.into(),
            ProposeError::Unavailable => jobs::Error::NoLeader.into(),
            ProposeError::Stopped => jobs::Error::Stopped.into(),
            ProposeError::Unknown => Self::Unconfirmed,
        }
    }
}

impl From<Unavailable> for Error {
    fn from(error: Unavailable) -> Self {
        Self::Cluster(error.into())
    }
}

impl From<ReadFailed> for Error {
    fn from(error: ReadFailed) -> Self {
        Self::Cluster(error.into())
    }
}
