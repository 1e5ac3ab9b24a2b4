//! The services of a node: all rules that need I/O, independent of how clients reach the node.
//!
//! Services that the APIs call:
//!
//! - `submission` validates the draft of a job, whichever API has built it.
//! - `jobs` submits, finds, follows and cancels jobs.
//! - `files` stores files, and keeps copies of them on the nodes.
//! - `problems` keeps the problems that submissions are judged by.
//! - `scores` scores answers against the rows of data sets.
//! - `rejudgings` judges finished jobs again.
//! - `languages` has the definitions of the languages and their images.
//! - `cluster` has the members and settings, and the loops of the leader that manage the nodes.
//! - `tokens` keeps the API tokens of the cluster.
//! - `monitoring` exports the metrics, and keeps the recent history.
//!
//! Work that the ledger or another node asks for:
//!
//! - `dispatch` passes the ledger's events to the services.
//! - `worker` executes the attempts that are assigned to this node.
//! - `session_host` is the interface through which runs and requests reach the containers of sessions.
//! - `network` is the proxy through which jobs reach allowed hosts.
//! - `callbacks` delivers the results of jobs to the URLs that they name.
//! - `peer_service` answers the requests of other nodes outside the Raft log.
//!
//! Parts that the others share:
//!
//! - `ledger` reads this node's copy of the ledger, and proposes commands.
//! - `ledger_cache` keeps a value from the ledger in memory.
//! - `caller` says who makes a request, and what it may see.
//! - `admission` limits what this node handles at one time.
//! - `limits` has the bounds on requests and settings, and `hosts` the patterns of allowed hosts.
//! - `compilations` shares compiled programs between nodes.
//! - `streams` carries the output and input of running programs.
//! - `metrics` counts events, and `traces` records spans.
//! - `wording` has phrases that errors share.
//! - `clock` reads the time, and `keyed_semaphore` limits concurrent work by key.

pub mod admission;
pub mod callbacks;
pub mod caller;
pub mod clock;
pub mod cluster;
pub mod compilations;
pub mod dispatch;
pub mod end_users;
pub mod environments;
pub mod files;
pub mod hosts;
pub mod job_runner;
pub mod jobs;
pub mod keyed_semaphore;
pub mod languages;
pub mod ledger;
mod ledger_cache;
pub mod limits;
pub mod metrics;
pub mod monitoring;
pub mod network;
pub mod peer_service;
pub mod problems;
pub mod rejudgings;
pub mod scores;
pub mod session_host;
pub mod streams;
pub mod submission;
pub mod tokens;
pub mod traces;
pub mod wording;
pub mod worker;

/// Version of this program.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
