//! The ledger: the replicated state machine of Quorun, with its jobs, files, nodes, languages and
//! settings.
//!
//! Every node holds a copy of the ledger. It changes the copy only by applying the [`Batch`]es of
//! the Raft log in order. All copies must stay identical, so the result of a batch may depend only
//! on the batch and on the state before it:
//!
//! - No clock: the leader puts the time into the batch.
//! - No randomness: the node that accepts a job generates its ID.
//! - No I/O: the ledger reads records through a [`Store`] and returns its writes to the caller.
//! - No threads.
//!
//! This crate's `clippy.toml` forbids the usual ways to break these rules.
//!
//! # Life of a job
//!
//! [`Command::Submit`] creates a job and queues it. Every batch ends with placement: while a job is
//! queued and an eligible node has a free slot, the next job is assigned to the least busy such
//! node as its next attempt. The leader decides which nodes are eligible.
//!
//! [`Command::Complete`] ends the job if the result comes from the current attempt. Any other
//! result is fenced, that is, rejected. [`Command::NodeLost`], and a [`Command::NodeUp`] with a new
//! incarnation, return the jobs that the node was running to the front of the queue. A job that has
//! used up its attempts ends with `internal_error`.
//!
//! # Modules
//!
//! The types of jobs, results, languages and checkpoints are in [`quorun_model`].
//!
//! - [`problem`], [`node`], [`owner`], [`session`] and [`settings`] define the records of these.
//! - [`environment`] defines named starting points for sessions.
//! - [`token`] defines API tokens and their rights.
//! - [`grades`] defines the lasting records of submissions to problems.
//! - [`rejudging`] defines what is known of jobs that are judged again.
//! - [`usage`] defines the sums of what owners and their end users have used.
//! - [`fair_queue`] defines the turns of owners in the queue. [`counters`] holds their state.
//! - [`command`] defines the commands and their replies, [`event`] the events that applying them
//!   emits.
//! - `rules` applies batches. It implements the commands by subject, and the life of a job is in
//!   `rules/jobs`. `gate` says which version of the rules each command and each field needs.
//! - [`keys`] defines the layout of the records, `records` the list of their types, [`hash`] the hash
//!   over them.
//! - [`store`] is the trait through which records are read. [`transaction`] collects the writes on
//!   top of it, and [`tombstone_cache`] caches ranges of removed keys.
//! - [`stored_size`] computes the stored size of a job.
//! - [`view`] answers queries.

pub mod command;
pub mod counters;
pub mod environment;
pub mod event;
pub mod fair_queue;
mod gate;
pub mod grades;
pub mod hash;
pub mod keys;
pub mod node;
pub mod owner;
pub mod problem;
mod record;
mod records;
pub mod rejudging;
mod rules;
pub mod session;
pub mod settings;
pub mod store;
pub mod stored_size;
pub mod token;
pub mod tombstone_cache;
pub mod transaction;
pub mod usage;
pub mod view;

pub use command::{
    Batch, Command, Completion, QueueBound, Rejection, Reply, Submission, SubmissionResult,
};
pub use counters::{AgeIndex, Counters, SizeMethod};
pub use event::Event;
pub use fair_queue::{FairQueue, OwnerQueue};
pub use gate::{needed_rules_of_job, restrict_result};
pub use hash::StateHash;
pub use node::{Admission, Node};
pub use owner::OwnerLoad;
pub use problem::{Manifest, Problem, ProblemContent, ProblemLimits};
pub use record::Record;
pub use rules::{
    KNOWN_TO_ALL, MAX_DIFFERENT_NEEDS, MAX_LANGUAGES, MAX_PROBLEMS, MAX_REJUDGINGS,
    MAX_REJUDGINGS_OF_OWNER, PURGED_MS, first_commands, next_rules, salvage,
};
pub use settings::Settings;
pub use store::{MemoryStore, Store, StoreError, Writes};
pub use tombstone_cache::TombstoneCache;
pub use transaction::{Applied, CachedState, Transaction};
pub use view::{
    Due, FileFilter, FilePage, JobFilter, JobPage, ListedFile, ListedProblem, ProblemPage,
    QueuePosition, RejudgedPage, View,
};
