//! Environments: named starting points for sessions.
//!
//! An environment has *builds*, and *tags* that name those which are ready. The result of a build is a
//! [`StartingPoint`] in a stored file. A tag moves in the same entry of the log that makes its build
//! ready, so a build that fails leaves the previous version in place.
//!
//! - `store` is the service, and `records` finds and changes environments in the ledger.
//!   `request_mark` finds the build of a repeated request.
//! - `starting_point` makes a session of an environment, and an environment of a session.
//! - `recipe` describes what to build, and `build` leads that: first the `stages` of a Dockerfile with
//!   their `copies`, then the `steps`, in which it replaces `variables`.
//! - `builder` has the progress of a build, and `log` what it prints. `runner` carries out its runs in
//!   a session, and caches their results.

mod build;
mod builder;
mod copies;
mod log;
mod recipe;
mod records;
mod request_mark;
mod runner;
mod stages;
mod starting_point;
mod steps;
mod store;
mod variables;

pub use log::LogEntry;
pub use recipe::{Base, CopyFiles, Instruction, Recipe};
pub use records::{BuildId, DEFAULT_TAG, Target, build_of, name_for, split_tag};
pub use request_mark::RequestMark;
pub use starting_point::StartingPoint;
pub use store::Environments;
