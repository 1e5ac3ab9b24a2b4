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
//! - [`job`], [`program`], [`callback`], [`file`], [`problem`], [`node`], [`owner`], [`language`] and
//!   [`settings`] define the data types.
//! - [`session`] defines the records of sessions, [`action`] the work of their runs, and
//!   [`checkpoint`] their saved state.
//! - [`environment`] defines named starting points for sessions.
//! - [`token`] defines API tokens and their rights.
//! - [`grades`] defines the lasting records of submissions to problems.
//! - [`rejudging`] defines what is known of jobs that are judged again.
//! - [`usage`] defines the sums of what owners and their end users have used.
//! - [`requirement`] defines the labels of nodes, and what jobs require of them.
//! - [`priority`] and [`fair_queue`] define the order of the queue. [`counters`] holds their state.
//! - [`command`] defines the commands and their replies, [`event`] the events that applying them
//!   emits.
//! - `rules` applies batches. It implements the commands by subject, and the life of a job is in
//!   `rules/jobs`. `versions` numbers their changes, and `gate` says which rules each command and each
//!   field needs.
//! - [`keys`] defines the layout of the records, [`codec`] their encoding, `records` the list of
//!   their types, [`hash`] the hash over them.
//! - [`store`] is the trait through which records are read. [`transaction`] collects the writes on
//!   top of it, and [`tombstone_cache`] caches ranges of removed keys.
//! - [`content`] and [`file`] define the files that submissions refer to.
//! - [`stored_size`] computes the stored size of a job.
//! - [`time`] defines the date, and the steady time by which records age.
//! - [`view`] answers queries.

#[cfg(feature = "bugs")]
pub mod bugs;
pub mod callback;
pub mod checkpoint;
pub mod codec;
pub mod command;
pub mod content;
pub mod counters;
pub mod environment;
pub mod event;
pub mod fair_queue;
pub mod file;
mod gate;
pub mod grades;
pub mod hash;
pub mod job;
pub mod keys;
pub mod language;
pub mod node;
mod node_id;
pub mod owner;
pub mod priority;
pub mod problem;
pub mod program;
mod records;
pub mod rejudging;
pub mod requirement;
mod rules;
pub mod session;
pub mod settings;
pub mod store;
pub mod stored_size;
pub mod time;
pub mod token;
pub mod tombstone_cache;
pub mod transaction;
pub mod usage;
mod versions;
pub mod view;

pub use callback::{Callback, CallbackFormat, Delivery, DeliveryAttempt, DeliveryState, Secret};
pub use command::{
    Batch, Command, Completion, IdempotencyKey, QueueBound, Rejection, Reply, Submission,
    SubmissionResult,
};
pub use content::{Content, StoredContent};
pub use counters::{
    AgeIndex, Counters, RULES, RULES_AGE_INDEX, RULES_ATTEMPTS, RULES_EDITS, RULES_FAIR_QUEUE,
    RULES_FILES, RULES_HEALTH, RULES_KEEPING, RULES_RECORDS, RULES_SAFE_DEFAULTS,
    RULES_STORED_SIZE, RULES_TEMPLATES, SizeMethod,
};
pub use event::Event;
pub use fair_queue::{FairQueue, OwnerQueue};
pub use file::{FileHash, FileTotals, StoredFile};
pub use hash::StateHash;
pub use job::{
    Aggregation, Calls, Cause, Checker, CheckerProgram, Compile, Earned, GroupResult, GroupTree,
    Job, JobId, JobResult, JobSpec, JobState, Judged, Notice, Outcome, Output, OutputFile, Party,
    Points, Protocol, Reason, Resource, Score, Terminal, TestCase, TestGroup, TestResult,
    Tolerance, UnitTests, Verdict, Words, action,
};
pub use language::{Definition, Language, LanguageEntry, Pinned};
pub use node::{Admission, Node, NodeId};
pub use owner::{Owner, OwnerLoad};
pub use priority::{Priority, QueueSize};
pub use problem::{JobProblem, Manifest, Problem, ProblemContent, ProblemLimits};
pub use program::{Commands, Limits, SourceFile, StepLimits};
pub use requirement::{Labels, Requirement};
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
