//! Containers of sessions. Each has a writable root, and serves one session.
//!
//! The [supply](quorun_sandbox::containers) makes them ahead. A [`Container`] begins with a checkpoint (`container`), and
//! makes further ones (`saving`). It repeats the `entrypoint` only if that has left more than files.
//!
//! Once its servers are `ready`, it carries out any number of runs at once (`run`). Each `process` of a
//! run is followed by an event loop (`supervision`), which reads its `clock`, keeps what it has
//! `printed`, and ends with its `verdict`. The container limits memory and processes (`size`). Code runs
//! in the kernel, a process that stays (`cells`).
//!
//! Each run has a `report` with each `loss`, such as those in the `notice` of a restore, and
//! the `limits` that were reached. `links` lead to other sessions. The caller
//! decides which session has a container, when it has to `stop` and with which `end_reason`, and commits
//! the checkpoints.

mod cells;
mod clock;
mod container;
mod end_reason;
mod entrypoint;
mod limits;
mod links;
mod loss;
mod notice;
mod printed;
mod process;
mod ready;
mod report;
mod run;
mod saving;
mod size;
mod stop;
mod supervision;
#[cfg(test)]
mod tests;
mod uploads;
mod verdict;

pub use self::container::Container;
pub use self::end_reason::EndReason;
pub use self::links::{LinkConnection, Peers};
pub use self::loss::{Loss, LossKind};
pub use self::printed::WHOLE_OUTPUT;
pub use self::report::{Completeness, Restored, RunReport};
pub use self::run::{AssignedRun, RunOutcome};
