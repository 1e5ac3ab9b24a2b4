//! Sessions: small containers whose disk is committed with every answer.
//!
//! # Life of a session
//!
//! **Record.** The ledger has a `Session` with the owner, the settings and the last run. Creating,
//! changing, pausing and removing it are commands, and the ledger's rules enforce the owner's quotas.
//!
//! **Run.** Each run is a job with a typed action, so its output can be followed and read
//! again. The ledger numbers the runs and gives all of them to the session's node, where they take no
//! slots. Commands execute side by side. Code follows the code before it.
//!
//! **Checkpoint.** A run ends with a checkpoint of the container's whole disk, which includes the saved
//! variables. One entry of the log commits both. Forking and rewinding only copy a
//! checkpoint within the ledger, and files are listed and compared on any node.
//!
//! **Live or parked.** A live session has a container on one node. Calls that change nothing go
//! there directly. When it is idle or its node is gone, the session is parked: it
//! is only data, and its next run restores it on any node. The epoch fences the old container.
//!
//! **End.** A session expires with its last run, which every request about it renews. Removing it takes that run and the record at once.
//!
//! # Modules
//!
//! Each module imports only those below it in this list:
//!
//! - `image_holds` keeps the images of sessions and environments on the container engine.
//! - `environments` builds and names starting points.
//! - `service` is what the APIs call, on any node.
//! - `host` has the containers on this node. The engine reaches it only as a
//!   [`SessionHost`](quorun_engine::session_host::SessionHost).
//! - `containers` carries out runs in one container, and makes its checkpoints.
//! - `released` reads the forms of released versions.
//! - `archive` reads the files in a checkpoint.
//! - `dockerfile`, `policy`, `run_plan` and `error` need no I/O.
//!
//! The tests in `tests/simulation` run the engine and the host on a simulated network.

mod archive;
mod containers;
mod dockerfile;
pub mod environments;
mod error;
mod host;
mod image_holds;
mod policy;
mod released;
mod run_plan;
mod service;
mod tar_stream;

pub use archive::{Archive, Entry};
pub use containers::WHOLE_OUTPUT;
pub use dockerfile::Dockerfile;
pub use error::Error;
pub use host::{Host, HostParts};
pub use policy::{Policy, Sizes};
pub use quorun_warden::checkpoint;
pub use quorun_warden::protocol::container::{FileInfo, HOME, Process, Status, USER};
pub use run_plan::{LANGUAGES, RunPlan, check_language, session_limits};
pub use service::changes::{Change, Diff, Difference, RunState};
pub use service::links::session_links;
pub use service::live::RunningCommand;
pub use service::reading::{FileStream, Place};
pub use service::run::{Run, Source};
pub use service::{BUSY_TIMEOUT, Parts, Sessions, User, deadline};

pub use crate::containers::{Completeness, Loss, LossKind, Restored, RunReport};
