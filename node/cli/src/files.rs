//! The `quorun files` commands.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use clap::Subcommand;
use futures::future::LocalBoxFuture;
use http::Method;
use http_body_util::BodyExt as _;
use quorun_api::file::{FileList, describe_users};
use quorun_client::error::{problem, usage};
use quorun_client::target::Target;
use quorun_client::{Client, success_body};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::out;
use super::pages::all_pages;
use super::partial_file::{PartialFile, free};
use super::table::table;
use super::uploads::{Uploads, path};

/// Upload, download and manage stored files.
#[derive(Debug, Subcommand)]
pub enum FilesCommand {
    /// Upload files and print their SHA-256. Files that are already stored are skipped
    Put {
        /// Files to store, or - for stdin
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Download a file to stdout, or to disk with --output
    Get {
        /// SHA-256 of the file
        sha256: String,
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
    /// List the stored files
    List {
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Remove stored files, unless a job, session, problem or rejudging needs them
    Delete {
        /// SHA-256 of each file
        #[arg(required = true, value_name = "SHA256")]
        files: Vec<String>,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
}

/// Runs a `quorun files` command.
pub fn files(command: FilesCommand) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        match command {
            FilesCommand::Put { files, target } => put(&files, &target).await,
            FilesCommand::Get {
                sha256,
                output,
                force,
                target,
            } => get(&sha256, output.as_deref(), force, &target).await,
            FilesCommand::List { target } => list(&target).await,
            FilesCommand::Delete { files, target } => delete(&files, &target).await,
        }
    })
}

async fn put(files: &[PathBuf], target: &Target) -> anyhow::Result<ExitCode> {
    let client = target.client()?;
    let uploads = Uploads::new(&client);
    let mut stored = Vec::new();
    for file in crate::system::expand_wildcards(files).iter() {
        let one = uploads.file(file).await?;
        if !target.json {
            uploads.print(&format!("{}  {}", one.sha256, file.display()));
        }
        stored.push(one);
    }
    if target.json {
        println!("{:#}", json!({ "files": stored }));
    }
    Ok(ExitCode::SUCCESS)
}

async fn get(
    sha256: &str,
    output: Option<&Path>,
    force: bool,
    target: &Target,
) -> anyhow::Result<ExitCode> {
    path(sha256)?;
    save(output, force, async |write| {
        download(&target.client()?, sha256, write).await
    })
    .await
}

/// Takes the pieces of a download.
pub type Sink<'a> = dyn FnMut(&[u8]) -> anyhow::Result<()> + 'a;

/// Writes a download to a file, or to stdout.
pub async fn save(
    output: Option<&Path>,
    force: bool,
    download: impl AsyncFnOnce(&mut Sink<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<ExitCode> {
    let output = output.map(|file| free(file, force)).transpose();
    let Some(file) = output.map_err(|error| usage(&error))? else {
        download(&mut out::write).await?;
        return Ok(ExitCode::SUCCESS);
    };
    let mut unfinished = PartialFile::create_beside(&file)?;
    let mut write = |piece: &[u8]| unfinished.file.write_all(piece).context("write the file");
    download(&mut write).await?;
    let finished = unfinished.finish(&file);
    finished.with_context(|| format!("write {}", file.display()))?;
    Ok(ExitCode::SUCCESS)
}

/// Writes the content of a stored file, and verifies its hash.
pub async fn download(client: &Client, sha256: &str, write: &mut Sink<'_>) -> anyhow::Result<()> {
    let mut hash = Sha256::new();
    let mut hashed = |piece: &[u8]| {
        hash.update(piece);
        write(piece)
    };
    receive(client, &path(sha256)?, &mut hashed).await?;
    let right = hex::encode(hash.finalize()).eq_ignore_ascii_case(sha256);
    ensure!(
        right,
        "the file was damaged on its way: its SHA-256 is wrong"
    );
    Ok(())
}

/// Writes what a node returns for a path of the API.
pub async fn receive(client: &Client, path: &str, write: &mut Sink<'_>) -> anyhow::Result<()> {
    let mut body = open(client, path).await?.into_body();
    while let Some(frame) = body.frame().await {
        if let Ok(piece) = frame.context("the file was cut short")?.into_data() {
            write(&piece)?;
        }
    }
    Ok(())
}

/// Begins a download. An error status becomes an error.
pub async fn open(client: &Client, path: &str) -> anyhow::Result<quorun_client::Answer> {
    let answer = client.send(Method::GET, path, None).await?;
    if !answer.status().is_success() {
        success_body::<Value>(answer).await?;
        bail!("the node has not sent the file");
    }
    Ok(answer)
}

async fn list(target: &Target) -> anyhow::Result<ExitCode> {
    let client = target.client()?;
    let parts = |page: FileList| (page.files, page.next_cursor);
    let files = all_pages(&client, "/v1/files", parts).await?;
    if target.json {
        println!("{:#}", json!({ "files": files }));
        return Ok(ExitCode::SUCCESS);
    }
    let head = ["sha256", "size", "owner", "created", "expires", "needed by"];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    rows.extend(files.into_iter().map(|file| {
        let (expires, users) = if file.needed_by.is_empty() {
            (file.expires_at, "-".to_owned())
        } else {
            let users = describe_users(&file.needed_by, file.needed_by_more);
            ("-".to_owned(), users)
        };
        vec![
            file.sha256,
            file.size.to_string(),
            file.owner.unwrap_or_else(|| "-".to_owned()),
            file.created_at,
            expires,
            users,
        ]
    }));
    print!("{}", table(&rows));
    Ok(ExitCode::SUCCESS)
}

async fn delete(files: &[String], target: &Target) -> anyhow::Result<ExitCode> {
    let paths = files.iter().map(|sha256| path(sha256));
    let paths = paths.collect::<anyhow::Result<Vec<_>>>()?;
    remove(&target.client()?, files, &paths).await
}

/// Removes what these API paths stand for. Exits with 1 if something could not be removed.
pub async fn remove(
    client: &Client,
    names: &[String],
    paths: &[String],
) -> anyhow::Result<ExitCode> {
    let mut code = ExitCode::SUCCESS;
    for (name, path) in names.iter().zip(paths) {
        let answer = client.send(Method::DELETE, path, None).await?;
        if answer.status().is_success() {
            println!("{name} is removed");
            continue;
        }
        let (status, body) = quorun_client::read(answer).await?;
        eprintln!("quorun: {name}: {status}: {}", problem(&body));
        code = ExitCode::FAILURE;
    }
    Ok(code)
}
