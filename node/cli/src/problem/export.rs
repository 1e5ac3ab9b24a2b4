//! Exports of problems: `quorun problem pull`, and `push` of its result.
//!
//! An export is a directory with the request that stores the problem, and with each stored file that
//! the request names. The request is written last, so a directory that has it is complete.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, anyhow, ensure};
use http::{Method, StatusCode};
use quorun_api::problems::Problem;
use quorun_client::error::usage;
use quorun_client::target::Target;
use quorun_client::{Client, success_body};
use serde_json::{Map, Value, json};

use super::PackageArgs;
use super::push::{PushOptions, print_stored};
use crate::files::{download, save};
use crate::pages::{escaped, problem_path};
use crate::partial_file::{PartialFile, free};
use crate::uploads::{self, Uploads};

/// File with the body of `PUT /v1/problems/{name}`.
const REQUEST: &str = "quorun-problem.json";
/// Directory with the stored files, each named by its SHA-256.
const FILES: &str = "files";

/// Problems to export.
#[derive(Debug, clap::Args)]
pub struct PullArgs {
    /// Names of the problems. Admins can also name OWNER/NAME
    #[arg(required = true, value_name = "NAME")]
    problems: Vec<String>,
    /// Write each problem to DIR/NAME
    #[arg(long, short, value_name = "DIR", default_value = ".")]
    output: PathBuf,
    /// Replace earlier exports
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    target: Target,
}

pub async fn pull(args: &PullArgs) -> anyhow::Result<ExitCode> {
    let mut folders = Vec::new();
    for reference in &args.problems {
        let folder = args
            .output
            .join(reference.rsplit('/').next().unwrap_or(reference));
        if folders.contains(&folder) {
            return Err(usage(&anyhow!(
                "two problems would be written to {}",
                folder.display()
            )));
        }
        check_destination(&folder, args.force).map_err(|error| usage(&error))?;
        folders.push(folder);
    }

    let client = args.target.client()?;
    let mut pulled = Vec::new();
    for (reference, folder) in args.problems.iter().zip(&folders) {
        let problem = export(&client, reference, folder).await?;
        if !args.target.json {
            println!(
                "{}: version {}, {} tests",
                folder.display(),
                problem.version,
                problem.tests
            );
        }
        pulled.push(problem);
    }
    if args.target.json {
        println!("{:#}", json!({ "problems": pulled }));
    }
    Ok(ExitCode::SUCCESS)
}

/// Rejects a directory with other content, such as the problem's package: `push` would ignore that
/// beside an export.
fn check_destination(folder: &Path, force: bool) -> anyhow::Result<()> {
    free(&folder.join(REQUEST), force)?;
    if folder.exists() && !is_export(folder) {
        let label = folder.display();
        for entry in fs::read_dir(folder).with_context(|| label.to_string())? {
            ensure!(
                entry?.file_name() == FILES,
                "{label} has other files; choose a directory with --output"
            );
        }
    }
    Ok(())
}

async fn export(client: &Client, reference: &str, folder: &Path) -> anyhow::Result<Problem> {
    let path = problem_path(reference, "include=export");
    let mut problem: Problem = client.ask(Method::GET, &path, None).await?;
    let request = problem
        .content
        .take()
        .context("the node has sent no content")?;
    if let Some(name) = request.get("environment") {
        eprintln!("warning: {reference} needs the environment {name}, which is not exported");
    }

    let files = folder.join(FILES);
    fs::create_dir_all(&files).with_context(|| format!("create {}", files.display()))?;
    for sha256 in stored_files(&request)? {
        save(Some(&files.join(sha256)), true, async |write| {
            download(client, sha256, write).await
        })
        .await?;
    }

    let path = folder.join(REQUEST);
    let mut partial = PartialFile::create_beside(&path)?;
    let written = partial.file.write_all(format!("{request:#}\n").as_bytes());
    written
        .and_then(|()| partial.finish(&path))
        .with_context(|| format!("write {}", path.display()))?;
    Ok(problem)
}

/// Returns whether `pull` has written this directory.
pub fn is_export(folder: &Path) -> bool {
    folder.join(REQUEST).is_file()
}

/// Stores the problem of an export.
pub async fn import(
    args: &PackageArgs,
    options: &PushOptions,
    target: &Target,
) -> anyhow::Result<ExitCode> {
    let (name, mut request) = read_request(args, options).map_err(|error| usage(&error))?;
    let client = target.client()?;
    let uploads = Uploads::new(&client);
    for sha256 in stored_files(&request)? {
        let file = args.package.join(FILES).join(sha256);
        // A stranger's export must not upload other files through a link.
        let (actual, _) = uploads::hash(&file).with_context(|| file.display().to_string())?;
        ensure!(
            actual == sha256,
            "{} has changed: its SHA-256 is {actual}",
            file.display()
        );
        uploads.file(&file).await?;
    }

    let path = format!("/v1/problems/{}", escaped(&name));
    let mut response = client.send(Method::PUT, &path, Some(&request)).await?;
    if response.status() == StatusCode::PAYLOAD_TOO_LARGE {
        // The other cluster may have allowed more inline content.
        uploads.replace_large(&mut request).await?;
        response = client.send(Method::PUT, &path, Some(&request)).await?;
    }
    drop(uploads);
    print_stored(&name, &success_body(response).await?, target)
}

/// Returns the name and the request of an export, with the options applied.
fn read_request(args: &PackageArgs, options: &PushOptions) -> anyhow::Result<(String, Value)> {
    let PackageArgs {
        package: folder,
        name,
        plain,
        links_within,
        scoring,
        language,
    } = args;
    let path = folder.join(REQUEST);
    let label = path.display();
    let reads_package =
        *plain || links_within.is_some() || scoring.is_some() || !language.is_empty();
    ensure!(
        !reads_package && !options.converts_package(),
        "an export takes only --name, --label, --share, --environment and --require; \
         change other settings in {label}"
    );

    let bytes = fs::read(&path).with_context(|| label.to_string())?;
    let mut fields: Map<String, Value> =
        serde_json::from_slice(&bytes).with_context(|| label.to_string())?;
    // In another cluster, these names can belong to strangers.
    let shared_with = fields.remove("shared_with");
    let mut request = Value::Object(fields);
    options.set_placement(&mut request);
    options.set_audience(&mut request);
    if let Some(owners) = shared_with
        && request.get("shared_with").is_none()
    {
        eprintln!(
            "warning: the original is shared with {owners}; to share this problem, add --share"
        );
    }

    if let Some(name) = name {
        return Ok((name.clone(), request));
    }
    let folder = folder.canonicalize()?;
    let name = folder.file_name().context("name the problem with --name")?;
    Ok((name.to_string_lossy().into_owned(), request))
}

/// Returns the hashes of the stored files that a request names. Each is safe as the name of a file.
fn stored_files(request: &Value) -> anyhow::Result<BTreeSet<&str>> {
    let mut hashes = BTreeSet::new();
    let mut unvisited = vec![request];
    while let Some(value) = unvisited.pop() {
        for field in ["sha256", "stdin_sha256", "expected_sha256"] {
            if let Some(sha256) = value[field].as_str() {
                uploads::path(sha256)?;
                hashes.insert(sha256);
            }
        }
        match value {
            Value::Array(items) => unvisited.extend(items),
            Value::Object(fields) => unvisited.extend(fields.values()),
            _ => {}
        }
    }
    Ok(hashes)
}
