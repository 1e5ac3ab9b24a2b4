//! The `quorun health` command.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use futures::future::LocalBoxFuture;
use http::{Method, StatusCode};
use quorun_client::error::NoAnswer;
use quorun_client::target::Target;

/// Maximum time to wait for a node's response.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Check a node.
#[derive(Args, Debug)]
pub struct HealthArgs {
    #[command(flatten)]
    target: Target,
}

/// Prints the node's readiness. Exits with 0 if it is ready, otherwise with 1.
pub fn health(args: HealthArgs) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        let client = args.target.client()?;
        let answer = client.json(Method::GET, "/readyz", None);
        let (status, body) = tokio::time::timeout(TIMEOUT, answer)
            .await
            .with_context(|| NoAnswer(format!("no response within {TIMEOUT:?}")))??;
        println!("{body}");
        Ok(if status == StatusCode::OK {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        })
    })
}
