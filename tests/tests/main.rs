//! Tests with whole nodes.
//!
//! They spend most of their time waiting, so many of them run at the same time.

#![allow(clippy::unwrap_used)]

#[macro_use(test)]
extern crate quorun_harness;

mod access;
mod attacks;
mod attacks_zygotes;
mod authoring;
mod backup;
mod bad_input;
mod bench;
mod bodies;
mod calls;
mod chaos;
mod class;
mod collector;
mod dev;
mod dialogues;
mod disk_full;
mod divergence;
mod docker;
mod drop_in;
mod e2b;
mod end_users;
mod engine_faults;
mod engines;
mod environments;
mod executor_nodes;
mod federation;
mod files;
mod jobs;
mod keeping;
mod labels;
mod languages;
mod load;
mod mcp;
mod membership;
mod metrics;
mod native;
mod native_nodes;
mod network;
mod objects;
mod observability;
mod operator;
mod outputs;
mod overload;
mod owners;
mod rejudging;
mod resources;
mod sessions;
mod settings;
mod shim;
mod short_of_disk;
mod sick;
mod stalls;
mod starting;
mod storage;
mod submissions;
mod tokens;

use std::process::ExitCode;

/// Number of tests that run at the same time.
const THREADS: usize = 8;

fn main() -> ExitCode {
    // Some tests start this program again: to keep a shared cluster, or to harm the process.
    if quorun_tests::shared::run_child() || shim::run_child() || storage::store::run_child() {
        return ExitCode::SUCCESS;
    }
    quorun_harness::run(THREADS)
}
