//! Consensus: replicates the ledger to all nodes with Raft. The only crate of Quorun that knows
//! openraft.
//!
//! # Writes
//!
//! A [`Command`](quorun_ledger::Command) proposed on any node goes to the leader's `proposer`,
//! which packs the waiting commands into a [`Batch`](quorun_ledger::Batch), one entry of the log.
//! Raft replicates the entry. It is committed once a majority has it on disk (`log_storage`), and
//! every node then applies it to its ledger (`state_machine`). The reply comes from the leader's
//! ledger. Every node receives the events as [`LedgerChange`]s.
//!
//! # Reads
//!
//! [`Handle::view`] reads the local ledger, which may lag slightly behind the leader. After
//! [`Handle::linearize`] it shows everything that was committed before that call (`read`).
//!
//! # Startup
//!
//! Before a node takes part in Raft, it asks its peers what they know about it, because a disk can
//! lose data without leaving a trace (`startup_check`).
//!
//! # Time
//!
//! A batch carries the time that most voters agree on, not the time of the leader's own clock
//! (`clock`).
//!
//! # Failures
//!
//! - If the leader dies, an election replaces it. Pending proposals and reads are retried until
//!   their deadline. For a proposal that was handed to a leader, an expired deadline means
//!   *unknown*.
//! - If the disk fails, consensus ends ([`Handle::stopped`]) and the process must exit.
//! - A damaged ledger is replaced by the copy of another member (`repair`).
//! - If the log has lost acknowledged data, the next start detects it
//!   ([`Error::Storage`]) and the node does not take part in votes. A node whose log differs from
//!   that of the cluster ends (`history_guard`).
//!
//! # Threads
//!
//! Raft runs on its own threads, so that no other work on the node can delay its heartbeats. The
//! log is also written by its own threads. Entries that only accept and complete a few jobs are
//! applied on Raft's threads, and all others on threads that may block.
//!
//! # Membership
//!
//! The leader adds and removes members with entries of the log (`members`).
//!
//! # Worker nodes
//!
//! A worker node is no member and stores nothing. It has the same [`Handle`], which reads records
//! and receives events from a member (`worker_node`, `feeds`). `worker_node_start` composes it.
//!
//! # Snapshots
//!
//! A snapshot is built after a configured number of entries or once much of the ledger has changed,
//! but not while a follower is catching up from an earlier one (`snapshot_policy`). `reclaim`
//! also builds them, to erase removed data from the disk.
//!
//! # Other modules
//!
//! `network` calls the peers, `service` answers their calls, and `peer_access` and `peer_tls`
//! authenticate them.
//! `conversions` translates between openraft's types and protobuf messages, `status` reports the
//! node's role in the cluster, and `metrics` holds the measurements.

#[cfg(feature = "bugs")]
mod bugs;
mod clock;
mod confirm;
mod conversions;
mod elections;
mod error;
#[cfg(test)]
mod fake_peer;
mod feeds;
mod handle;
mod history_guard;
mod log_storage;
mod members;
pub mod metrics;
mod network;
mod node;
#[cfg(test)]
mod openraft_suite;
mod options;
mod peer_access;
mod peer_tls;
mod proposer;
#[cfg(feature = "simulation")]
mod raft_runtime;
mod read;
mod reclaim;
mod repair;
mod service;
#[cfg(feature = "simulation")]
pub mod simulation;
mod snapshot_policy;
mod startup_check;
mod state_machine;
mod status;
mod types;
mod worker_node;
mod worker_node_start;

pub use clock::ClockReport;
pub use error::{Error, ProposeError, ReadError};
pub use handle::Handle;
pub use metrics::Metrics;
pub use network::{CompilationsClient, FilesClient, Identity, PeerClient, PeerTransport};
pub use node::start;
#[cfg(feature = "simulation")]
pub use node::start_simulated;
pub use options::{Options, Reclaim};
pub use peer_access::{PeerAccess, Secrets};
pub use peer_tls::{NAME as PEER_CERTIFICATE_NAME, PeerCertificates, PeerTls};
pub use worker_node::{
    Records, Subscriptions, WORKER_NODE_FINDS_LEADER, WORKER_NODE_REPORTS_EVERY,
};
// Types of the stores that are part of this crate's interface.
pub use quorun_storage::{Backup, ClusterId, Member, oldest_ledger_read};
pub use state_machine::LedgerChange;
pub use status::Status;
