//! Conversion between openraft's types and the messages of `quorun.proto`, which are sent to other
//! nodes and passed to the stores. openraft's own encodings are never sent or stored.

use bytes::Bytes;
use openraft::EntryPayload;
use quorun_proto::v1;
use quorun_storage::{IncompleteEntry, LedgerMeta, Member, Payload};

use crate::types::{
    EncodedBatch, Entry, LogId, Membership, SnapshotMeta, StoredMembership, TypeConfig, Vote,
};

/// A message lacks a field that its sender always sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a message without {0}")]
pub(crate) struct MissingField(pub(crate) &'static str);

impl From<MissingField> for std::io::Error {
    fn from(error: MissingField) -> Self {
        Self::new(std::io::ErrorKind::InvalidData, error)
    }
}

impl From<MissingField> for tonic::Status {
    fn from(error: MissingField) -> Self {
        Self::invalid_argument(error.to_string())
    }
}

pub(crate) fn log_id_to_proto(id: LogId) -> v1::LogId {
    v1::LogId {
        term: id.leader_id.term,
        index: id.index,
    }
}

pub(crate) fn log_id_from_proto(id: v1::LogId) -> LogId {
    LogId::new_term_index(id.term, id.index)
}

pub(crate) fn vote_to_proto(vote: &Vote) -> v1::Vote {
    v1::Vote {
        term: vote.leader_id.term,
        node: vote.leader_id.voted_for,
        committed: vote.committed,
    }
}

pub(crate) fn vote_of(vote: v1::Vote) -> Vote {
    if vote.committed {
        Vote::new_committed(vote.term, vote.node)
    } else {
        Vote::new(vote.term, vote.node)
    }
}

pub(crate) fn vote_from_proto(vote: Option<v1::Vote>) -> Result<Vote, MissingField> {
    vote.map(vote_of).ok_or(MissingField("a vote"))
}

pub(crate) fn membership_to_proto(membership: &Membership) -> v1::Membership {
    v1::Membership {
        configs: membership
            .get_joint_config()
            .iter()
            .map(|voters| v1::VoterSet {
                nodes: voters.iter().copied().collect(),
            })
            .collect(),
        members: membership
            .nodes()
            .map(|(id, member)| v1::Member {
                id: *id,
                peer: member.peer.clone(),
                http: member.http.clone(),
            })
            .collect(),
    }
}

pub(crate) fn membership_from_proto(
    membership: v1::Membership,
) -> Result<Membership, MissingField> {
    if membership.configs.is_empty() && membership.members.is_empty() {
        return Ok(Membership::default());
    }
    let configs = membership
        .configs
        .into_iter()
        .map(|voters| voters.nodes.into_iter().collect())
        .collect();
    let members: std::collections::BTreeMap<_, _> = membership
        .members
        .into_iter()
        .map(|m| {
            let member = Member {
                peer: m.peer,
                http: m.http,
            };
            (m.id, member)
        })
        .collect();
    Membership::new(configs, members).map_err(|_| MissingField("a valid membership"))
}

pub(crate) fn entry_to_stored(entry: Entry) -> quorun_storage::Entry {
    quorun_storage::Entry {
        id: log_id_to_proto(entry.log_id),
        payload: match entry.payload {
            EntryPayload::Blank => Payload::Blank(v1::Blank {}),
            EntryPayload::Normal(batch) => Payload::Batch(batch.0),
            EntryPayload::Membership(membership) => {
                Payload::Membership(membership_to_proto(&membership))
            }
        },
    }
}

pub(crate) fn entry_from_stored(entry: quorun_storage::Entry) -> Result<Entry, MissingField> {
    Ok(Entry {
        log_id: log_id_from_proto(entry.id),
        payload: match entry.payload {
            Payload::Blank(v1::Blank {}) => EntryPayload::Blank,
            Payload::Batch(batch) => EntryPayload::Normal(EncodedBatch(batch)),
            Payload::Membership(membership) => {
                EntryPayload::Membership(membership_from_proto(membership)?)
            }
        },
    })
}

pub(crate) fn entry_to_proto(entry: &Entry) -> v1::Entry {
    entry_to_stored(entry.clone()).into()
}

pub(crate) fn entry_from_proto(entry: v1::Entry) -> Result<Entry, MissingField> {
    let mut entry = quorun_storage::Entry::try_from(entry)
        .map_err(|IncompleteEntry(field)| MissingField(field))?;
    // A slice would keep its whole receive buffer in the log's tail, which counts only the entry.
    if let Payload::Batch(batch) = &mut entry.payload {
        *batch = Bytes::copy_from_slice(batch);
    }
    entry_from_stored(entry)
}

pub(crate) fn meta_to_stored(meta: &SnapshotMeta) -> LedgerMeta {
    LedgerMeta {
        applied: meta.last_log_id.map(log_id_to_proto),
        membership_id: meta.last_membership.log_id().map(log_id_to_proto),
        membership: membership_to_proto(meta.last_membership.membership()),
    }
}

pub(crate) fn meta_from_stored(meta: LedgerMeta) -> Result<SnapshotMeta, MissingField> {
    Ok(SnapshotMeta {
        last_log_id: meta.applied.map(log_id_from_proto),
        last_membership: StoredMembership::new(
            meta.membership_id.map(log_id_from_proto),
            membership_from_proto(meta.membership)?,
        ),
    })
}

pub(crate) fn append_request_to_proto(
    request: &openraft::raft::AppendEntriesRequest<TypeConfig>,
) -> v1::AppendRequest {
    v1::AppendRequest {
        vote: Some(vote_to_proto(&request.vote)),
        prev_log_id: request.prev_log_id.map(log_id_to_proto),
        entries: request.entries.iter().map(entry_to_proto).collect(),
        leader_commit: request.leader_commit.map(log_id_to_proto),
        quiet: false,
    }
}

pub(crate) fn append_request_from_proto(
    request: v1::AppendRequest,
) -> Result<openraft::raft::AppendEntriesRequest<TypeConfig>, MissingField> {
    Ok(openraft::raft::AppendEntriesRequest {
        vote: vote_from_proto(request.vote)?,
        prev_log_id: request.prev_log_id.map(log_id_from_proto),
        entries: request
            .entries
            .into_iter()
            .map(entry_from_proto)
            .collect::<Result<_, _>>()?,
        leader_commit: request.leader_commit.map(log_id_from_proto),
    })
}

type AppendResult = openraft::raft::AppendResult<TypeConfig>;

pub(crate) fn append_reply_to_proto(result: &AppendResult, clock_ms: u64) -> v1::AppendReply {
    use openraft::raft::AppendError;
    let result = match result {
        Ok(matched) => v1::append_reply::Result::Matched(v1::Matched {
            log_id: matched.map(log_id_to_proto),
        }),
        Err(AppendError::Conflict { log_id: id, .. }) => {
            v1::append_reply::Result::Conflict(log_id_to_proto(*id))
        }
        Err(AppendError::HigherVote(vote)) => {
            v1::append_reply::Result::HigherVote(vote_to_proto(vote))
        }
    };
    v1::AppendReply {
        result: Some(result),
        clock_ms,
    }
}

pub(crate) fn append_reply_from_proto(
    reply: v1::AppendReply,
) -> Result<AppendResult, MissingField> {
    use openraft::raft::AppendError;
    Ok(match reply.result.ok_or(MissingField("a result"))? {
        v1::append_reply::Result::Matched(matched) => Ok(matched.log_id.map(log_id_from_proto)),
        v1::append_reply::Result::Conflict(id) => Err(AppendError::Conflict {
            log_id: log_id_from_proto(id),
            hint: None,
        }),
        v1::append_reply::Result::HigherVote(vote) => {
            Err(AppendError::HigherVote(vote_from_proto(Some(vote))?))
        }
    })
}

type TransferResult = openraft::raft::TransferLeaderResponse<TypeConfig>;

pub(crate) fn transfer_reply_to_proto(result: &TransferResult) -> v1::TransferLeaderReply {
    use openraft::raft::TransferLeaderError;
    use v1::transfer_leader_reply::Result;
    let result = match result {
        Ok(()) => Result::Accepted(v1::Blank {}),
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            Result::VoteChanged(v1::VoteChanged {
                expected: Some(vote_to_proto(expected)),
                actual: Some(vote_to_proto(actual)),
            })
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            Result::LogNotFlushed(v1::LogNotFlushed {
                expected: expected.map(log_id_to_proto),
                actual: actual.map(log_id_to_proto),
            })
        }
    };
    v1::TransferLeaderReply {
        result: Some(result),
    }
}

pub(crate) fn transfer_reply_from_proto(
    reply: v1::TransferLeaderReply,
) -> Result<TransferResult, MissingField> {
    use openraft::raft::TransferLeaderError;
    use v1::transfer_leader_reply::Result;
    Ok(match reply.result.ok_or(MissingField("a result"))? {
        Result::Accepted(v1::Blank {}) => Ok(()),
        Result::VoteChanged(changed) => Err(TransferLeaderError::VoteChanged {
            expected: vote_from_proto(changed.expected)?,
            actual: vote_from_proto(changed.actual)?,
        }),
        Result::LogNotFlushed(log) => Err(TransferLeaderError::LogNotFlushed {
            expected: log.expected.map(log_id_from_proto),
            actual: log.actual.map(log_id_from_proto),
        }),
    })
}

pub(crate) fn snapshot_header_to_proto(
    vote: &Vote,
    meta: LedgerMeta,
    bytes: u64,
) -> v1::SnapshotHeader {
    v1::SnapshotHeader {
        vote: Some(vote_to_proto(vote)),
        last_log_id: meta.applied,
        last_membership_log_id: meta.membership_id,
        last_membership: Some(meta.membership),
        bytes,
        history: Vec::new(),
    }
}

pub(crate) fn snapshot_header_from_proto(
    header: v1::SnapshotHeader,
) -> Result<(Vote, SnapshotMeta), MissingField> {
    let meta = meta_from_stored(LedgerMeta {
        applied: header.last_log_id,
        membership_id: header.last_membership_log_id,
        membership: header.last_membership.unwrap_or_default(),
    })?;
    Ok((vote_from_proto(header.vote)?, meta))
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;
    use proptest::sample::Index;
    use prost::Message;

    use super::*;

    /// Returns an append request with an entry of each kind.
    fn append() -> v1::AppendRequest {
        let log_id = LogId::new_term_index(3, 17);
        let entries = [
            EntryPayload::Blank,
            EntryPayload::Normal(EncodedBatch(vec![1, 2, 3].into())),
            EntryPayload::Membership(membership()),
        ];
        let entries = entries.map(|payload| entry_to_proto(&Entry { log_id, payload }));
        v1::AppendRequest {
            vote: Some(vote_to_proto(&Vote::new(3, 1))),
            prev_log_id: Some(log_id_to_proto(log_id)),
            entries: entries.into(),
            leader_commit: Some(log_id_to_proto(log_id)),
            quiet: false,
        }
    }

    fn header() -> v1::SnapshotHeader {
        v1::SnapshotHeader {
            vote: Some(vote_to_proto(&Vote::new(3, 1))),
            last_log_id: Some(v1::LogId { term: 3, index: 9 }),
            last_membership_log_id: Some(v1::LogId { term: 1, index: 1 }),
            last_membership: Some(membership_to_proto(&membership())),
            bytes: 1000,
            history: vec![v1::Term::default()],
        }
    }

    /// Decodes the bytes as each type of message that a peer may send.
    fn read_all(bytes: &[u8]) {
        let _ = v1::AppendRequest::decode(bytes).map(append_request_from_proto);
        let _ = v1::AppendReply::decode(bytes).map(append_reply_from_proto);
        let _ = v1::TransferLeaderReply::decode(bytes).map(transfer_reply_from_proto);
        let _ = v1::SnapshotHeader::decode(bytes).map(snapshot_header_from_proto);
        let _ = v1::Vote::decode(bytes).map(|vote| vote_from_proto(Some(vote)));
        let _ = v1::Membership::decode(bytes).map(membership_from_proto);
        let _ = v1::Entry::decode(bytes).map(entry_from_proto);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        #[test]
        fn malformed_messages_do_not_panic(
            of_leader: bool,
            changes in prop::collection::vec((any::<Index>(), any::<u8>()), 1..5),
            cut: Index,
            other in prop::collection::vec(any::<u8>(), 0..80),
        ) {
            let mut bytes = if of_leader {
                append().encode_to_vec()
            } else {
                header().encode_to_vec()
            };
            for (at, byte) in changes {
                let at = at.index(bytes.len());
                bytes[at] = byte;
            }
            let end = cut.index(2 * bytes.len());
            bytes.truncate(end);
            read_all(&bytes);
            read_all(&other);
        }

        #[test]
        fn decoded_memberships_are_stable(
            configs in prop::collection::vec(prop::collection::vec(0..5_u64, 0..4), 0..4),
            members in prop::collection::vec((0..5_u64, ".{0,5}"), 0..5),
        ) {
            let voters = configs.into_iter().map(|nodes| v1::VoterSet { nodes });
            let members = members.into_iter().map(|(id, peer)| v1::Member { id, http: peer.clone(), peer });
            let sent = v1::Membership { configs: voters.collect(), members: members.collect() };
            if let Ok(read) = membership_from_proto(sent) {
                prop_assert_eq!(membership_from_proto(membership_to_proto(&read)), Ok(read));
            }
        }
    }

    fn membership() -> Membership {
        let member = |n: u64| Member {
            peer: format!("node-{n}:7000"),
            http: format!("node-{n}:8080"),
        };
        Membership::new(
            vec![BTreeSet::from([1, 2]), BTreeSet::from([1, 2, 3])],
            BTreeMap::from([
                (1, member(1)),
                (2, member(2)),
                (3, member(3)),
                (4, member(4)),
            ]),
        )
        .unwrap()
    }

    #[test]
    fn entries_round_trip() {
        let log_id = LogId::new_term_index(3, 17);
        for payload in [
            EntryPayload::Blank,
            EntryPayload::Normal(EncodedBatch(vec![1, 2, 3].into())),
            EntryPayload::Normal(EncodedBatch(Bytes::new())),
            EntryPayload::Membership(membership()),
            EntryPayload::Membership(Membership::default()),
        ] {
            let entry = Entry { log_id, payload };
            let bytes = entry_to_proto(&entry).encode_to_vec();
            let back = entry_from_proto(v1::Entry::decode(bytes.as_slice()).unwrap()).unwrap();
            assert_eq!(back, entry);
        }
    }

    #[test]
    fn incomplete_message_is_rejected() {
        assert_eq!(vote_from_proto(None), Err(MissingField("a vote")));
        assert!(entry_from_proto(v1::Entry::default()).is_err());
        assert!(append_reply_from_proto(v1::AppendReply::default()).is_err());
    }
}
