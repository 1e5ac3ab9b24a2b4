//! Type parameters for openraft.

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
#[cfg(test)]
use quorun_ledger::Record as _;
use quorun_ledger::{Batch, QueueBound, Reply};
use quorun_model::NodeId;
use quorun_storage::{LedgerSnapshot, Member};

#[cfg(feature = "simulation")]
use crate::raft_runtime::RaftRuntime;

#[cfg(not(feature = "simulation"))]
type RaftRuntime = openraft_rt_tokio::TokioRuntime;

openraft::declare_raft_types!(
    /// Standard Raft: one leader per term, `u64` node ids.
    pub(crate) TypeConfig:
        D = EncodedBatch,
        R = Replies,
        NodeId = NodeId,
        Node = Member,
        Term = u64,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, NodeId>,
        AsyncRuntime = RaftRuntime,
);

pub(crate) type LogId = openraft::alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = openraft::alias::VoteOf<TypeConfig>;
pub(crate) type Entry = openraft::alias::EntryOf<TypeConfig>;
pub(crate) type Membership = openraft::Membership<NodeId, Member>;
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type Snapshot = openraft::alias::SnapshotOf<TypeConfig, LedgerSnapshot>;

/// An encoded [`Batch`], as it is sent between nodes and stored on disk. The proposer assembles it
/// from commands that were encoded where they were proposed. Each node decodes it when it applies
/// the entry.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct EncodedBatch(pub(crate) Bytes);

impl EncodedBatch {
    #[cfg(test)]
    pub(crate) fn new(batch: &Batch) -> Self {
        Self(batch.to_record().into())
    }

    /// Builds a batch from commands that are already encoded.
    pub(crate) fn of(
        time_ms: u64,
        stopwatch: quorun_model::time::Stopwatch,
        eligible: BTreeSet<NodeId>,
        queue: Option<QueueBound>,
        commands: &[Bytes],
    ) -> Self {
        Self(Batch::encode_with(time_ms, Some(stopwatch), eligible, queue, commands).into())
    }
}

impl fmt::Display for EncodedBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "batch of {} bytes", self.0.len())
    }
}

impl fmt::Debug for EncodedBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Replies to the commands of a batch, in the order of the commands. Empty for other entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Replies(pub(crate) Vec<Reply>);

/// Returns the index after a log id, or 0 if there is none. All entries below it are covered.
pub(crate) fn next_index(log_id: Option<&LogId>) -> u64 {
    log_id.map_or(0, |id| id.index + 1)
}
