//! Applied position of the ledger, and its encoding.

use std::io;

use bytes::Bytes;
use prost::Message as _;
use quorun_model::codec;
use serde::{Deserialize, Serialize};

use crate::entry::{DiskLogId, LogId, Membership};

/// Applied position in the log, and the membership at that position.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LedgerMeta {
    /// Id of the last applied entry.
    pub applied: Option<LogId>,
    /// Id of the entry that set the membership.
    pub membership_id: Option<LogId>,
    /// Members of the cluster.
    pub membership: Membership,
}

/// Encoding of [`LedgerMeta`] in the manifest.
#[derive(Serialize, Deserialize)]
struct DiskMeta {
    applied: Option<DiskLogId>,
    membership_log_id: Option<DiskLogId>,
    /// Encoded as the message `Membership` of `quorun.proto`.
    membership: Bytes,
}

impl LedgerMeta {
    pub(super) fn encode(&self) -> Vec<u8> {
        codec::encode(&DiskMeta {
            applied: self.applied.map(Into::into),
            membership_log_id: self.membership_id.map(Into::into),
            membership: self.membership.encode_to_vec().into(),
        })
    }

    pub(super) fn decode(bytes: &[u8]) -> io::Result<Self> {
        let invalid = |what: String| io::Error::new(io::ErrorKind::InvalidData, what);
        let meta: DiskMeta = codec::decode(bytes).map_err(|error| invalid(error.to_string()))?;
        Ok(Self {
            applied: meta.applied.map(Into::into),
            membership_id: meta.membership_log_id.map(Into::into),
            membership: Membership::decode(meta.membership)
                .map_err(|error| invalid(error.to_string()))?,
        })
    }
}
