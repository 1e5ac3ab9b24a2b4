//! Test harness for tests with whole nodes.
//!
//! A [`Cluster`] consists of real `quorun serve` processes with their own ports and directories. They
//! exit with the test, however it ends. Tests wait for conditions with [`eventually`] and never for
//! a fixed time. Its deadline is long because the host may be busy.
//!
//! - `QUORUN_BIN`: program under test. By default cargo builds it in the profile of the tests.
//! - `QUORUN_OLD_BIN`: the last release, for the tests of the rolling upgrade.
//! - `QUORUN_KEEP=1`: keeps the data directories and logs of the nodes.

pub mod ca;
pub mod chaos;
pub mod client;
pub mod cluster;
pub mod engine;
pub mod engine_proxy;
pub mod events;
pub mod execution_recorder;
pub mod failover_client;
pub mod figures;
pub mod mcp_conformance;
pub mod mix;
pub mod node;
mod packages;
pub mod ports;
pub mod program;
pub mod proxy;
pub mod python;
pub mod raw;
mod settle;
pub mod shared;
pub mod shim;
pub mod sick_cluster;
pub mod slots;
pub mod tokens;
pub mod toolchains;
pub mod typescript;
pub mod wait;

pub use ca::Ca;
pub use client::{Answer, Client};
pub use cluster::{Cluster, Plan};
pub use engine::Engine;
pub use execution_recorder::ExecutionRecorder;
pub use figures::Figures;
pub use node::Node;
pub use python::Python;
pub use quorun_model::Executor;
pub use shared::SharedCluster;
pub use shim::Shim;
pub use tokens::Tokens;
pub use typescript::TypeScript;
pub use wait::{LONG, eventually, say, within};
