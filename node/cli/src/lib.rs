//! Client commands, which use a cluster's HTTP API: `quorun run`, `jobs`, `logs`, `cluster` and
//! others.

// Declared first, because the modules below use its macros.
#[macro_use]
pub mod out;

mod backup;
mod batches;
pub mod cluster;
mod cluster_wait;
mod cluster_watch;
mod command;
pub mod completions;
pub mod end_users;
pub mod environment;
pub mod eval;
pub mod files;
pub mod health;
pub mod jobs;
mod languages_set;
#[cfg(target_os = "linux")]
pub mod local;
pub mod mcp;
mod outcome;
mod pages;
mod partial_file;
mod printable;
pub mod problem;
mod progress;
pub mod rejudge;
mod retry;
pub mod roster;
pub mod run;
pub mod session;
mod stream;
pub mod submissions;
mod system;
mod table;
pub mod text_files;
pub mod token;
mod upload_many;
mod uploads;
mod websocket;

pub use command::ClientCommand;

/// Exit code of `quorun run` and `quorun logs` if Quorun, not the program, is the reason. These
/// commands otherwise exit with the program's code. `docker run` uses 125 in the same way.
pub const NOT_RUN: u8 = 125;
