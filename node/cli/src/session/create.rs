//! The `quorun session create` command.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use quorun_client::target::Target;
use serde_json::json;

use super::files::stored;
use super::{SESSIONS, created, links};
use crate::run::job;

/// Settings of a new session.
#[derive(Args, Debug)]
pub struct CreateArgs {
    /// Files to upload to the new session
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Language of the code: python, javascript or bash
    #[arg(long, value_name = "NAME", default_value = "python")]
    lang: String,
    /// Container image: a language's image, or another that the operator allows
    #[arg(long, value_name = "NAME")]
    image: Option<String>,
    /// Environment to start from, instead of an image
    #[arg(long, value_name = "NAME", conflicts_with = "image")]
    environment: Option<String>,
    /// Start the environment's ENTRYPOINT and CMD in the background
    #[arg(long, requires = "environment")]
    entrypoint: bool,
    /// User to run code and commands as, such as root [default: user]
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Prevent programs from becoming root with sudo
    #[arg(long)]
    no_sudo: bool,
    /// Give users only the rights that the image gives them, as in docker run
    #[arg(long, value_name = "SOURCE", value_parser = ["image"], conflicts_with = "no_sudo")]
    permissions: Option<String>,
    /// Working directory [default: /home/user]
    #[arg(long, value_name = "DIR")]
    cwd: Option<String>,
    /// Environment variable of each run; repeatable
    #[arg(long, value_name = "NAME=VALUE")]
    env: Vec<String>,
    /// Command to start in the background, also after each restore; repeatable
    #[arg(long, value_name = "COMMAND")]
    start: Option<Vec<String>>,
    /// Readiness check: a command that succeeds once the servers are up. Runs wait for it after
    /// each restore
    #[arg(long, value_name = "COMMAND")]
    ready: Option<String>,
    /// Timeout of the readiness check, in seconds [default: 120]
    #[arg(long, value_name = "SECONDS")]
    ready_timeout_s: Option<u32>,
    /// Allow network access to this host; repeatable
    #[arg(long, value_name = "HOST")]
    network: Option<Vec<String>>,
    /// Host name that leads to another session, such as db=ID; repeatable
    #[arg(long, value_name = "NAME=SESSION")]
    link: Vec<String>,
    /// Resource limit, such as wall_ms=10000 for each run, cpus=2 or disk_mb=2048; repeatable
    #[arg(long, value_name = "NAME=NUMBER")]
    limit: Vec<String>,
    /// Time to keep the session after its last use, in seconds
    #[arg(long, value_name = "SECONDS")]
    ttl_s: Option<u64>,
    /// Idle timeout, in seconds. The session is then parked: its container stops until the next run
    #[arg(long, value_name = "SECONDS")]
    idle_s: Option<u32>,
    /// End user to whom the session belongs
    #[arg(long, value_name = "NAME")]
    end_user: Option<String>,
    #[command(flatten)]
    target: Target,
}

/// Creates a session, and prints its id.
pub async fn create(args: &CreateArgs) -> anyhow::Result<ExitCode> {
    let client = args.target.client()?;
    let mut request = json!({
        "language": args.lang, "image": args.image, "environment": args.environment,
        "user": args.user, "cwd": args.cwd, "start": args.start, "network": args.network,
        "ready": args.ready, "ready_timeout_s": args.ready_timeout_s,
        "entrypoint": args.entrypoint.then_some(true), "permissions": args.permissions,
        "ttl_s": args.ttl_s, "idle_s": args.idle_s, "sudo": args.no_sudo.then_some(false),
        "env": job::variables(&args.env)?, "limits": job::limits(&args.limit)?,
        "files": stored(&client, &args.files).await?, "end_user": args.end_user,
        "links": links(&args.link)?,
    });
    if let Some(fields) = request.as_object_mut() {
        // Not every field of the request can be null.
        fields.retain(|_, value| !value.is_null());
    }
    created(&client, SESSIONS, &request, &args.target).await
}
