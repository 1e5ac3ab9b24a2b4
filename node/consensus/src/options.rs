//! Startup options of consensus.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use quorun_ledger::QueueBound;
use quorun_model::NodeId;
use quorun_storage::{ClusterId, Member};

use crate::error::Error;
use crate::peer_access::PeerAccess;

/// Startup options of consensus.
#[derive(Clone, Debug)]
pub struct Options {
    /// Id of this node. Must not be 0 or the id of a removed node.
    pub id: NodeId,
    /// Id of the cluster that the node belongs to.
    pub cluster: ClusterId,
    /// Initial voters of a new cluster. Must be the same on all of them.
    pub members: BTreeMap<NodeId, Member>,
    /// Makes this a worker node, which first asks these members for the ledger.
    pub upstreams: Option<BTreeMap<NodeId, Member>>,
    /// Data directory. Holds `log/`, `log.watermark`, `ledger/` and `snapshots/`.
    pub data_dir: PathBuf,
    /// This node's share of the cores of its host.
    pub cores: usize,
    /// Interval between the leader's heartbeats.
    pub heartbeat: Duration,
    /// Minimum time without a leader after which a node stands for election. See
    /// [`Self::election_max`].
    pub election_min: Duration,
    /// Maximum time without a leader after which a node stands for election. Also the duration of
    /// the leader's lease.
    pub election_max: Duration,
    /// Number of entries after which a new snapshot is built. The log keeps a quarter as many
    /// entries that the snapshot covers, for followers that are only slightly behind. While a
    /// follower receives a snapshot, no new one is built, up to a limit.
    pub snapshot_after: u64,
    /// Maximum size of the entries that the log keeps although a snapshot covers them, in bytes. It
    /// applies in addition to the limit on their number.
    pub log_kept: u64,
    /// When removed data leaves the disk. With `None`, it does only when its place is needed.
    pub reclaim: Option<Reclaim>,
    /// Number of this start of the node, counted from 1. Before the node takes part, it asks its
    /// peers whether they know of a later start or of more entries. With `None` it does not ask.
    pub incarnation: Option<u64>,
    /// Forms a new cluster as soon as most members have reported that they are empty. Jobs that one
    /// of the other members still holds are then missing from the new cluster. By default all
    /// members must report.
    pub form_incomplete: bool,
    /// Limit on the queue while this node leads. `None` means no limit.
    pub queue: Option<QueueBound>,
    /// Secrets and certificates that the nodes use to authenticate each other.
    pub access: PeerAccess,
    /// Replacement addresses by peer address. Tests use them to place a proxy between the nodes.
    pub dial: BTreeMap<String, String>,
}

/// Occasions on which a node rewrites its files without the data that was removed.
#[derive(Clone, Copy, Debug)]
pub struct Reclaim {
    /// Interval between two routine rounds.
    pub interval: Duration,
    /// Free space below which rounds follow each other without that interval, in bytes.
    pub min_free: u64,
}

impl Options {
    /// Default of [`log_kept`](Self::log_kept), in bytes. It has room for 5,000 entries of 8 KiB,
    /// the maximum size of one value in the log's database.
    pub const LOG_KEPT: u64 = 64 << 20;

    /// Creates options with the default times and sizes: a heartbeat every 75 ms, elections after
    /// 150 to 300 ms, a snapshot every 20,000 entries, and up to 64 MiB of log that the snapshot
    /// covers.
    #[must_use]
    pub fn new(
        id: NodeId,
        cluster: ClusterId,
        members: BTreeMap<NodeId, Member>,
        data_dir: PathBuf,
    ) -> Self {
        Self {
            id,
            cluster,
            members,
            upstreams: None,
            data_dir,
            cores: 2,
            heartbeat: Duration::from_millis(75),
            election_min: Duration::from_millis(150),
            election_max: Duration::from_millis(300),
            snapshot_after: 20_000,
            log_kept: Self::LOG_KEPT,
            reclaim: None,
            incarnation: None,
            form_incomplete: false,
            queue: None,
            access: PeerAccess::default(),
            dial: BTreeMap::new(),
        }
    }

    /// Returns the configuration of openraft.
    pub(crate) fn raft(&self) -> Result<openraft::Config, Error> {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let config = openraft::Config {
            cluster_name: self.cluster.to_string(),
            heartbeat_interval: millis(self.heartbeat),
            // The leader skips a heartbeat to a follower that has acknowledged replication less
            // than half an interval ago. openraft accepts this only if the resulting gap is shorter
            // than `election_min`.
            heartbeat_min_interval: Some(millis(self.heartbeat) / 2),
            election_timeout_min: millis(self.election_min),
            election_timeout_max: millis(self.election_max),
            enable_pre_vote: Some(true),
            // After a restart, the leader's ledger may be behind the replies that it gave. It must
            // be elected again.
            enable_leader_restore: Some(false),
            // `snapshot_policy` requests snapshots when they are due.
            snapshot_policy: openraft::SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: self.snapshot_after / 4,
            // With a value below `snapshot_after`, a snapshot might not reduce a follower's lag.
            replication_lag_threshold: self.snapshot_after.saturating_mul(2),
            purge_batch_size: (self.snapshot_after / 8).clamp(1, 256),
            max_payload_entries: 1024,
            install_snapshot_timeout: 60_000,
            backoff: Some("50ms 100ms 200ms ...250ms".to_owned()),
            ..openraft::Config::default()
        };
        config
            .validate()
            .map_err(|error| Error::Options(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_times_are_valid() {
        let options = Options::new(1, ClusterId([7; 16]), BTreeMap::new(), PathBuf::new());
        let config = options.raft().unwrap();
        assert_eq!(config.heartbeat_interval, 75);
        assert_eq!(config.max_in_snapshot_log_to_keep, 5_000);
    }
}
