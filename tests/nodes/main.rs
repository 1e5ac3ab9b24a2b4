//! Quorun's purpose, shown with real nodes: any node takes a job, and no fault of one node loses it.
//!
//! These tests are part of `cargo test`, so they must be quick, and need only a C compiler and
//! Python. All other tests with nodes are in `tests/tests`.

#![allow(clippy::unwrap_used)]

#[macro_use(test)]
extern crate quorun_harness;

mod attempts;
mod container;
mod failover;
mod jobs;
mod native;
mod sessions;
mod stalled_disk;

/// Number of tests that run at the same time. They mostly wait.
const THREADS: usize = 3;

fn main() -> std::process::ExitCode {
    quorun_tests::program::use_built(env!("CARGO_BIN_EXE_quorun"));
    quorun_harness::run(THREADS)
}
