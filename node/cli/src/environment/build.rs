//! The `quorun env build` command.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use http::Method;
use quorun_api::environment::Build;
use quorun_client::error::usage;
use quorun_client::parse;
use quorun_client::target::Target;
use serde_json::{Map, json};

use super::context::Archive;
use super::{follow, path};
use crate::retry::send_once;
use crate::run::job;
use crate::text_files::TextArgs;
use crate::uploads::Uploads;

/// An environment to build.
#[derive(Args, Debug)]
pub struct BuildArgs {
    /// Name of the environment, as NAME or NAME:TAG
    environment: String,
    /// Build context: the directory with the files that the Dockerfile copies
    #[arg(value_name = "DIR", default_value = ".")]
    directory: PathBuf,
    /// Path of the Dockerfile [default: DIR/Dockerfile]
    #[arg(long, short, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Build argument (ARG) of the Dockerfile; repeatable
    #[arg(long, value_name = "NAME=VALUE")]
    build_arg: Vec<String>,
    /// Stage to build [default: the last one]
    #[arg(long = "target", value_name = "NAME")]
    stage: Option<String>,
    /// Do not use the build cache
    #[arg(long)]
    no_cache: bool,
    /// Allow the build to access this host; repeatable [default: the nodes' --session-network]
    #[arg(long, value_name = "HOST")]
    network: Option<Vec<String>>,
    /// Resource limit of each build step, such as memory_kb=4194304; repeatable
    #[arg(long, value_name = "NAME=NUMBER")]
    limit: Vec<String>,
    /// Command that starts in the background with each session; repeatable
    #[arg(long, value_name = "COMMAND")]
    start: Option<Vec<String>>,
    /// Readiness check: a command that each new session retries until it succeeds
    #[arg(long, value_name = "COMMAND")]
    ready: Option<String>,
    /// Timeout of the readiness check, in seconds [default: 120]
    #[arg(long, value_name = "SECONDS")]
    ready_timeout_s: Option<u32>,
    #[command(flatten)]
    text: TextArgs,
    #[command(flatten)]
    target: Target,
}

/// Builds an environment, and shows its log on stderr.
pub async fn build(args: &BuildArgs) -> anyhow::Result<ExitCode> {
    let client = args.target.client()?;
    let file = args
        .file
        .clone()
        .unwrap_or_else(|| args.directory.join("Dockerfile"));
    let text = args.text.read(&file).map_err(|error| usage(&error))?;
    let mut values = Map::new();
    for option in &args.build_arg {
        let (name, value) = job::pair("--build-arg", option)?;
        values.insert(name.to_owned(), value.into());
    }
    let limits = job::limits(&args.limit)?;
    let archive = Archive::of(&args.directory, &file, args.text).map_err(|error| usage(&error))?;
    let label = format!("the files of {}", args.directory.display());
    let context = Uploads::new(&client)
        .file_as(&archive.path, label)
        .await?
        .sha256;
    drop(archive);
    let mut request = json!({
        "dockerfile": text, "context": context, "args": values,
        "target": args.stage, "cache": !args.no_cache, "network": args.network,
        "limits": limits, "start": args.start, "ready": args.ready,
        "ready_timeout_s": args.ready_timeout_s,
    });
    if let Some(fields) = request.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    let reference = &args.environment;
    let begin = format!("{}?wait=0", path(reference));
    let begun: Build = parse(&send_once(&client, Method::PUT, &begin, &request).await?)?;
    let name = reference.split(':').next().unwrap_or(reference);
    let print = |line: &str| eprintln!("{line}");
    let code = follow(&client, name, begun.id, &args.target, &print).await?;
    if code == ExitCode::SUCCESS && !args.target.json {
        println!("{reference} is ready");
    }
    Ok(code)
}
