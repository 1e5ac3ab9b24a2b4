//! The parts of a node that deal with jobs, independent of how clients reach it.
//!
//! - `submission` validates the drafts of jobs and problems. It describes the whole way of a job.
//! - `jobs` proposes submissions to the consensus and waits for the ledger.
//! - `files` stores files and keeps copies of them on the nodes.
//! - `scheduler` runs on the leader and decides which nodes may be given work.
//! - `job_files` brings the files of a job to the node that executes it.
//! - `network` is the proxy through which jobs reach allowed hosts.
//! - `worker` executes the attempts that the ledger assigns to this node.
//! - `membership` announces this node and reports its health.
//! - `rejudgings` judges finished jobs again; its loop runs on the leader.
//! - `reconciler` runs on the leader and decides which nodes belong to the cluster and which of
//!   them vote.

pub mod admission;
pub mod agreement;
pub mod callbacks;
pub mod caller;
pub mod clock;
pub mod cluster;
pub mod disk_space;
pub mod files;
pub mod history;
pub mod hosts;
pub mod image_manager;
pub mod image_name;
pub mod input_channel;
pub mod input_connection;
pub mod job_files;
pub mod jobs;
mod keyed_semaphore;
pub mod language_registry;
pub mod languages;
pub mod ledger;
pub mod limits;
pub mod liveness;
pub mod membership;
pub mod metrics;
pub mod monitoring;
pub mod network;
pub mod output_log;
pub mod peer_service;
pub mod process;
pub mod reconciler;
pub mod rejudgings;
pub mod retry_after;
pub mod scheduler;
pub mod settings;
#[cfg(test)]
mod simulation;
pub mod stream_cursor;
pub mod submission;
pub mod throughput;
pub mod traces;
pub mod watchers;
pub mod wording;
pub mod worker;

/// Version of this program.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
