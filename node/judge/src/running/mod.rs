//! Compiles and runs one program. This module decides nothing about its answers.
//!
//! The [`runner`] leases a sandbox for a [`task`] and provides its [`program`], from the compiler cache
//! ([`artefacts`]) if possible. Each run is one [`request`] to the warden, whose report becomes an
//! outcome in [`verdict`]. [`single_run`] is the whole path of a program without tests.
//! [`slots`] and the [`run_lock`] govern how many programs run at once.

pub(crate) mod artefacts;
pub(crate) mod compiling;
pub(crate) mod program;
pub(crate) mod request;
pub(crate) mod run_lock;
pub(crate) mod runner;
mod single_run;
pub(crate) mod slots;
pub(crate) mod task;
pub(crate) mod tries;
pub(crate) mod verdict;
pub(crate) mod work;
