//! The types that all crates of a node share: jobs, their results, languages and checkpoints.
//!
//! The ledger stores them, and nodes send them to each other, so their encoding ([`codec`]) must stay
//! readable. Like the ledger, this crate has no clock, no randomness and no I/O.
//!
//! - [`job`] defines submissions and results, [`program`] their files and limits, and [`action`] the
//!   work of a session's runs.
//! - [`language`] defines languages, and [`checkpoint`] the saved state of a session.
//! - [`content`] and [`mod@file`] define the files that submissions refer to.
//! - [`callback`] defines the requests that report the end of a job.
//! - [`Executor`] names the kinds of sandbox, [`Capabilities`] what they give, and [`NodeOffer`] what a
//!   node tells the cluster of that and of its languages.
//! - [`requirement`] defines the labels of nodes, and what jobs require of them.
//! - [`priority`] defines the levels of the queue.
//! - [`time`] defines the date, and the steady time by which records age.
//! - `versions` numbers the rules under which the fields of these types can be stored.

#[cfg(feature = "bugs")]
pub mod bugs;
pub mod callback;
mod capabilities;
pub mod checkpoint;
pub mod codec;
pub mod content;
mod executor;
pub mod file;
pub mod job;
pub mod language;
mod node_id;
mod offer;
mod owner;
pub mod priority;
pub mod program;
pub mod requirement;
pub mod time;
mod versions;

pub use callback::{Callback, CallbackFormat, Delivery, DeliveryAttempt, DeliveryState, Secret};
pub use capabilities::{Capabilities, Capability};
pub use content::{Content, StoredContent};
pub use executor::Executor;
pub use file::{FileHash, FileTotals, StoredFile};
pub use job::{
    Aggregation, Calls, Cause, Checker, CheckerProgram, Compile, Earned, GroupResult, GroupTree,
    IdempotencyKey, Job, JobId, JobProblem, JobResult, JobSpec, JobState, Judged, Notice, Outcome,
    Output, OutputFile, Party, Points, Protocol, Reason, Resource, Score, Terminal, TestCase,
    TestGroup, TestResult, Tolerance, UnitTests, Verdict, Words, action,
};
pub use language::{Definition, Language, LanguageEntry, Pinned};
pub use node_id::NodeId;
pub use offer::{NodeOffer, WithdrawnFeature};
pub use owner::Owner;
pub use priority::{Priority, QueueSize};
pub use program::{Commands, Limits, SourceFile, StepLimits};
pub use requirement::{Labels, Requirement};
pub use versions::{
    RULES, RULES_AGE_INDEX, RULES_ATTEMPTS, RULES_EDITS, RULES_FAIR_QUEUE, RULES_FILES,
    RULES_HEALTH, RULES_KEEPING, RULES_RECORDS, RULES_SAFE_DEFAULTS, RULES_STORED_SIZE,
    RULES_TEMPLATES,
};
