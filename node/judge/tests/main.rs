//! Tests of the executors, with real processes and containers.

#![allow(clippy::unwrap_used)]

#[macro_use(test)]
extern crate quorun_harness;

#[macro_use]
mod suite;

mod accuracy;
mod common;
mod docker;
mod forks;
mod native;
mod parallel;
mod process;
mod restart;
mod sandboxes;
mod sockets;
mod starts;

/// Number of tests that run at the same time. They mostly wait for the engine and for time limits.
const THREADS: usize = 4;

fn main() -> std::process::ExitCode {
    quorun_harness::run(THREADS)
}
