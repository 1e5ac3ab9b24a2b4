//! The `quorun session update` command.

use std::process::ExitCode;

use clap::{ArgGroup, Args};
use http::Method;
use quorun_client::target::Target;
use serde_json::{Value, json};

use super::{links, path};

/// New settings of a session.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("change").required(true).multiple(true)))]
pub struct UpdateArgs {
    /// ID of the session
    session: String,
    /// Command to start after each fork, rewind and restore; repeatable. It does not start now
    #[arg(long, value_name = "COMMAND", group = "change")]
    start: Vec<String>,
    /// Remove the start commands and the ready command
    #[arg(long, conflicts_with_all = ["start", "ready"], group = "change")]
    no_start: bool,
    /// Readiness check: a command that succeeds once the servers are up; '' removes it
    #[arg(long, value_name = "COMMAND", group = "change")]
    ready: Option<String>,
    /// Timeout of the readiness check, in seconds
    #[arg(long, value_name = "SECONDS", group = "change")]
    ready_timeout_s: Option<u32>,
    /// Host name that leads to another session, such as db=ID; repeatable. These replace all links
    #[arg(long, value_name = "NAME=SESSION", group = "change")]
    link: Vec<String>,
    /// Remove all links
    #[arg(long, conflicts_with = "link", group = "change")]
    no_links: bool,
    #[command(flatten)]
    target: Target,
}

/// Changes the settings of a session.
pub async fn update(args: &UpdateArgs) -> anyhow::Result<ExitCode> {
    let mut request = json!({});
    if args.no_start || !args.start.is_empty() {
        request["start"] = json!(args.start);
    }
    if let Some(ready) = &args.ready {
        request["ready"] = json!(ready);
    }
    if let Some(seconds) = args.ready_timeout_s {
        request["ready_timeout_s"] = json!(seconds);
    }
    if args.no_links || !args.link.is_empty() {
        request["links"] = json!(links(&args.link)?.unwrap_or_default());
    }

    let session = path(&args.session)?;
    let client = args.target.client()?;
    let body: Value = client.ask(Method::PATCH, &session, Some(&request)).await?;
    if args.target.json {
        println!("{body:#}");
    } else {
        println!("{} is updated", args.session);
    }
    Ok(ExitCode::SUCCESS)
}
