//! Runs jobs in sandboxes, and judges them. No other crate talks to the container engine, and this
//! one knows nothing of the cluster.
//!
//! [`start`] returns an [`Executor`], the handle that runs jobs, and a future that monitors the
//! container engine and maintains the pool. That future must be polled for as long as the handle is
//! used. To follow a job, begin at [`Executor::execute`].
//!
//! # Floors
//!
//! A module imports only from the rows below its own (`tests/scripts/import_cycles.py` checks it).
//!
//! | module | job |
//! | --- | --- |
//! | `executor` | the public handle, which chooses the path for a kind of [`Work`] |
//! | `judging`, [`machines`] | test cases and unit tests; the runs of sessions |
//! | `running` | compiles and runs one program |
//! | `sandboxes` | the pool of warm sandboxes, and its health |
//! | `backends` | creates a sandbox, and talks to the warden in it |
//! | `abilities` | what the sandboxes of each executor give |
//! | `attempt`, `options` | deadline, files and streams of an attempt; settings |
//!
//! # Terms
//!
//! - An *attempt* is the execution of a job on one node. The ledger counts and repeats attempts.
//! - A *task* is a program with its tests: that of the job, or one that serves it, such as a checker.
//! - A *try* takes a task from its source to its result. A broken sandbox causes a second try.
//! - A *run* is one start of a program. A try with test cases has many.

mod abilities;
mod attempt;
mod backends;
mod executor;
mod judging;
pub mod machines;
mod options;
mod running;
mod sandboxes;

pub use abilities::Ability;
pub use attempt::deadline::PULL_TIMEOUT;
pub use attempt::files::{JobFiles, NewFile, OutputStore, StoredFile, StoredFiles};
pub use attempt::input::Interaction;
pub use attempt::output_log::{CaseEnded, Chunk, LogChunk, OutputLog, OutputReader, Stream};
pub use attempt::{cpu_meter, deadline};
pub use backends::docker::{ContainerEngine, StoreFolder};
pub use backends::folders::largest_file_kb;
#[cfg(feature = "simulation")]
pub use backends::simulation;
pub use backends::types::{Absence, Image, Location, Presence};
pub use backends::warden::provide_warden;
pub use backends::warden_client::Network;
pub use backends::{kernel, native, own_images};
pub use executor::{Error, Executor, JobStreams, Trial, start};
pub use judging::checker_files;
pub use options::{Kind, Labels, Options};
pub use quorun_warden::protocol::network::DIRECT_HEADER;
pub use quorun_warden::protocol::relay;
pub use running::compiling::{Compilations, OtherNodes};
pub use running::task::Task;
pub use running::work::{CaseKind, Work};
pub use sandboxes::health::{Health, Unavailable};
