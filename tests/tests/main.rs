//! Tests with whole nodes. Each module is a suite of `./deploy.sh test --suite NAME`.
//!
//! They spend most of their time waiting, so many of them run at the same time.

#![allow(clippy::unwrap_used)]

#[macro_use(test)]
extern crate quorun_harness;

mod clients;
mod cluster;
mod sandbox;
mod upgrade;

use std::process::ExitCode;

/// Number of tests that run at the same time.
const THREADS: usize = 8;

fn main() -> ExitCode {
    // Some tests start this program again: to keep a shared cluster, or to harm the process.
    if quorun_tests::shared::run_child()
        || cluster::shim::run_child()
        || cluster::storage::store::run_child()
    {
        return ExitCode::SUCCESS;
    }
    quorun_harness::run(THREADS)
}
