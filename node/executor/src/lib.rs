//! Runs jobs in sandboxes. Sandboxes are created in advance, reused for further jobs, and discarded
//! whenever their state is in doubt.
//!
//! A sandbox is a container or a child process in which the warden waits for
//! jobs; [`quorun_warden::protocol`] describes the messages exchanged with it. No other crate talks
//! to the container engine.
//!
//! [`start`] returns an [`Executor`], the handle that runs jobs, and a future that monitors the
//! container engine and maintains the pool. That future must be polled for as long as the handle is
//! used.
//!
//! The module `judging` explains how a job gets its verdict.

mod artefacts;
mod backend;
mod backend_types;
mod compiling;
pub mod cpu_meter;
pub mod deadline;
mod docker;
mod executor;
#[cfg(test)]
mod fake;
mod files;
mod health;
mod images;
mod input;
mod job_run;
mod judging;
pub mod kernel;
pub mod machines;
pub mod native;
mod noop;
mod options;
mod output_log;
pub mod own_images;
mod pool;
mod process;
mod program;
mod quiet;
mod sandboxes;
#[cfg(feature = "simulation")]
pub mod simulation;
mod slots;
mod spare;
mod task;
mod text;
mod toolchains;
mod verdict;
mod warden;
mod warden_client;
mod work;

pub use backend_types::{Absence, Image, Location, Presence};
pub use compiling::{Compilations, OtherNodes};
pub use deadline::PULL_TIMEOUT;
pub use docker::{ContainerEngine, StoreFolder};
pub use executor::{Error, Executor, JobStreams, start};
pub use files::{JobFiles, NewFile, OutputStore, StoredFile, StoredFiles};
pub use health::{Health, Unavailable};
pub use images::Trial;
pub use input::Interaction;
pub use options::{Kind, Labels, Options};
pub use output_log::{CaseEnded, Chunk, LogChunk, OutputLog, OutputReader, Stream};
pub use task::{Task, checker_files, largest_file_kb};
pub use warden_client::Network;
pub use work::{CaseKind, Work};
