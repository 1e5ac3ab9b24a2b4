//! The `quorun session files` commands.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::bail;
use clap::Subcommand;
use http::Method;
use quorun_api::session::{SessionDiff, SessionFiles, SessionRun};
use quorun_client::target::Target;
use quorun_client::{Client, parse};
use serde_json::{Value, json};

use super::path;
use crate::files::{receive, remove, save};
use crate::pages::escaped;
use crate::run::job::name_of;
use crate::system::expand_wildcards;
use crate::table::table;
use crate::uploads::Uploads;

/// Files of a session.
#[derive(Debug, Subcommand)]
pub enum SessionFilesCommand {
    /// List the files
    #[command(visible_alias = "ls")]
    List {
        /// ID of the session
        session: String,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Download a file to stdout, or to disk with --output
    Get {
        /// ID of the session
        session: String,
        /// Path of the file
        #[arg(required_unless_present = "all")]
        path: Option<String>,
        /// Download all files as a tar archive
        #[arg(long, conflicts_with = "path")]
        all: bool,
        /// Write to FILE instead of stdout
        #[arg(long, short, value_name = "FILE")]
        output: Option<PathBuf>,
        /// Replace FILE if it exists
        #[arg(long, requires = "output")]
        force: bool,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Upload files, replacing any with the same paths
    Put {
        /// ID of the session
        session: String,
        /// Files to add
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Remove files, or directories recursively
    #[command(visible_alias = "rm")]
    Delete {
        /// ID of the session
        session: String,
        /// Path of each file
        #[arg(required = true, value_name = "PATH")]
        paths: Vec<String>,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
}

/// Runs a `quorun session files` command.
pub async fn files(command: SessionFilesCommand) -> anyhow::Result<ExitCode> {
    match command {
        SessionFilesCommand::List { session, target } => list(&session, &target).await,
        SessionFilesCommand::Get {
            session,
            path: file,
            all: _,
            output,
            force,
            target,
        } => {
            let path = match file {
                Some(file) => file_path(&session, &file)?,
                None => format!("{}/archive", path(&session)?),
            };
            save(output.as_deref(), force, async |write| {
                receive(&target.client()?, &path, write).await
            })
            .await
        }
        SessionFilesCommand::Put {
            session,
            files,
            target,
        } => put(&session, &files, &target).await,
        SessionFilesCommand::Delete {
            session,
            paths: names,
            target,
        } => {
            let paths = names.iter().map(|name| file_path(&session, name));
            let paths = paths.collect::<anyhow::Result<Vec<_>>>()?;
            remove(&target.client()?, &names, &paths).await
        }
    }
}

fn file_path(session: &str, file: &str) -> anyhow::Result<String> {
    Ok(format!("{}/files/{}", path(session)?, escaped(file)))
}

async fn list(session: &str, target: &Target) -> anyhow::Result<ExitCode> {
    let path = format!("{}/files", path(session)?);
    let body: Value = target.client()?.ask(Method::GET, &path, None).await?;
    if target.json {
        println!("{body:#}");
        return Ok(ExitCode::SUCCESS);
    }
    let mut rows = vec![["path", "size", "changed"].map(str::to_owned).to_vec()];
    let files = parse::<SessionFiles>(&body)?.files.into_iter();
    rows.extend(files.map(|file| vec![file.path, file.size.to_string(), file.modified_at]));
    print!("{}", table(&rows));
    Ok(ExitCode::SUCCESS)
}

/// Prints the paths that differ between two runs.
pub async fn diff(
    session: &str,
    from: Option<u32>,
    to: Option<u32>,
    target: &Target,
) -> anyhow::Result<ExitCode> {
    let runs = [("from", from), ("to", to)].into_iter();
    let runs = runs.filter_map(|(name, run)| Some(format!("{name}={}", run?)));
    let path = format!("{}/diff?{}", path(session)?, Vec::from_iter(runs).join("&"));
    let body: Value = target.client()?.ask(Method::GET, &path, None).await?;
    if target.json {
        println!("{body:#}");
        return Ok(ExitCode::SUCCESS);
    }
    let word = |value: Value| value.as_str().unwrap_or_default().to_owned();
    let heads = ["change", "type", "mode", "size", "path"];
    let mut rows = vec![heads.map(str::to_owned).to_vec()];
    rows.extend(
        parse::<SessionDiff>(&body)?
            .changes
            .into_iter()
            .map(|path| {
                let (change, kind) = (word(json!(path.change)), word(json!(path.kind)));
                vec![change, kind, path.mode, path.size.to_string(), path.path]
            }),
    );
    print!("{}", table(&rows));
    Ok(ExitCode::SUCCESS)
}

/// Stores files in the cluster. Returns references to them for a session.
pub async fn stored(client: &Client, files: &[PathBuf]) -> anyhow::Result<Vec<Value>> {
    let uploads = Uploads::new(client);
    let mut stored = Vec::new();
    for file in expand_wildcards(files).iter() {
        let name = name_of(file)?;
        stored.push(json!({ "name": name, "sha256": uploads.file(file).await?.sha256 }));
    }
    Ok(stored)
}

async fn put(session: &str, files: &[PathBuf], target: &Target) -> anyhow::Result<ExitCode> {
    let path = format!("{}/runs", path(session)?);
    let client = target.client()?;
    let files = expand_wildcards(files);
    let request = json!({ "files": stored(&client, &files).await? });
    let body = crate::retry::post_once(&client, &path, &request).await?;
    let SessionRun { job, not_saved, .. } = parse(&body)?;
    if let Some(why) = not_saved {
        let said = job.stderr.unwrap_or_default();
        bail!("the files may not have been saved: {why}\n{said}");
    }
    if target.json {
        println!("{body:#}");
    } else {
        for file in files.iter() {
            println!("{}", name_of(file)?);
        }
    }
    Ok(ExitCode::SUCCESS)
}
