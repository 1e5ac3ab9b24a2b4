//! The `quorun` program: a node of a cluster, and the command line to talk to one.
//!
//! [`settings`] reads options, environment and file; [`config`] checks them as a whole; [`node`]
//! composes the parts of a node and runs them.

mod command;
mod config;
mod cores;
mod dev;
mod doctor;
mod file_store;
mod identity;
mod join;
mod node;
mod restore;
mod roster;
mod serve;
mod settings;
mod stderr;
mod telemetry;
mod token;
mod up;
mod usage;

use std::process::ExitCode;

use tikv_jemallocator::Jemalloc;

/// Memory that a job needs is often allocated on one thread and freed on another. With glibc's
/// allocator this took a quarter of a node's CPU time under load (docs/internals/decisions/0025-jemalloc.md).
/// `.cargo/config.toml` contains the allocator's settings.
#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

fn main() -> ExitCode {
    let code = command::main();
    stderr::end(None);
    code
}
