//! The commands that need the node's crates, and therefore Linux.

use std::process::ExitCode;

use anyhow::Context as _;
use clap::Subcommand;
use quorun_cli::out;

use crate::{dev, doctor, restore, serve, token};

/// Memory that a job needs is often allocated on one thread and freed on another. With glibc's
/// allocator this took a quarter of a node's CPU time under load (docs/internals/decisions/0025-jemalloc.md).
/// `.cargo/config.toml` contains the allocator's settings.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// Run one node of a cluster
    Serve(Box<serve::ServeArgs>),
    /// Run a whole cluster on this host, for development
    Dev(dev::DevArgs),
    Restore(restore::RestoreArgs),
    /// Create, list, rotate and revoke API tokens
    #[command(subcommand)]
    Token(token::TokenCommand),
    Bench(Box<quorun_bench::BenchArgs>),
    /// Check whether this host can run a node, and suggest fixes. Exits with 1 if there is a
    /// problem
    Doctor(doctor::DoctorArgs),
    /// Print the OpenAPI 3.1 description of the HTTP API
    Openapi,
}

impl NodeCommand {
    pub async fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Serve(args) => Box::pin(serve::serve(*args)).await,
            Self::Dev(args) => dev::dev(args).await,
            Self::Restore(args) => restore::restore(args).await,
            Self::Token(command) => Box::pin(token::token(command)).await,
            Self::Bench(args) => quorun_bench::bench(*args).await,
            Self::Doctor(args) => Box::pin(doctor::doctor(args)).await,
            Self::Openapi => {
                let document = quorun_http::openapi_json().context("make the document")?;
                out::write(document.as_bytes())?;
                Ok(ExitCode::SUCCESS)
            }
        }
    }
}
