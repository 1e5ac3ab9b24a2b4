//! Runs jobs in sandboxes, and judges them. This crate knows neither the cluster nor the back ends.
//!
//! [`start`] returns a [`Judge`], the handle that runs jobs, and a future that maintains the
//! sandboxes. That future must be polled for as long as the handle is used. To follow a job, begin at
//! [`Judge::execute`].
//!
//! # Layers
//!
//! A module imports only from the rows below its own (`tests/scripts/import_cycles.py` checks it).
//!
//! | module | job |
//! | --- | --- |
//! | `judge` | the public handle: chooses the path for a kind of [`Work`], and keeps the node's faults out of verdicts |
//! | `judging` | test cases, calls and unit tests |
//! | `running` | compiles and runs one program |
//!
//! # Terms
//!
//! - An *attempt* is the execution of a job on one node. The ledger counts and repeats attempts.
//! - A *task* is a program with its tests: that of the job, or one that serves it, such as a checker.
//! - A *try* takes a task from its source to its result. A broken sandbox causes a second try.
//! - A *run* is one start of a program. A try with test cases has many.

mod judge;
mod judging;
mod running;

pub use judge::{JobStreams, Judge, TrialResult, start, start_with};
pub use judging::checker_files;
pub use running::compiling::{Compilations, OtherNodes};
pub use running::request::OUTPUT_EXCESS;
pub use running::task::Task;
pub use running::verdict::overloaded;
pub use running::work::{CaseKind, Work};
