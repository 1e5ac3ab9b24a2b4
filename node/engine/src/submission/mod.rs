//! Submissions: validation of jobs and problems, and the beginning of a job's way.

mod callback;
mod checker;
mod draft;
mod error;
mod groups;
mod interactive;
mod job;
mod judging;
mod limits;
mod network;
mod problem;
mod requirements;
mod rules;
pub mod sample;
mod service;
mod source_files;
mod spill;

pub use draft::{
    Data, Draft, DraftChecker, DraftFile, DraftJudge, DraftJudging, DraftTest, ProblemDraft,
};
pub use error::{Error, Invalid, InvalidKind};
pub use interactive::{MAX_TERMINAL_SIZE, terminal_size};
pub use job::{MAX_ISOLATION_KEY, MAX_LABEL, variables};
pub use judging::MAX_WEIGHT;
pub use rules::{MAX_NAME, MAX_WORD, NamedProblems, Rules, SOURCE_SETTING};
pub use service::{Parts, Submissions};
pub use source_files::empty_source;
