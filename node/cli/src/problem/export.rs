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
use quorun_api::problems::{Problem, ProblemList};
use quorun_client::Client;
use quorun_client::error::{ErrorResponse, usage};
use quorun_client::target::Target;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::PackageArgs;
use super::earlier::{Earlier, say};
use super::push::{PushOptions, print_stored};
use super::stale::is_set;
use crate::files::download;
use crate::pages::{all_pages, escaped, problem_path};
use crate::partial_file::{PartialFile, free};
use crate::run::validation::Destination;
use crate::run::visibility::{Visible, hide_cases, list};
use crate::uploads::{self, Uploads};

/// File with the body of `PUT /v1/problems/{name}`.
const REQUEST: &str = "quorun-problem.json";
/// Directory with the stored files, each named by its SHA-256.
const FILES: &str = "files";
/// File in that directory by which an import notices that a yardstick no longer fits the tests.
const MEASURED: &str = "yardstick.sha256";

/// Fields that judge nothing, so that a problem keeps them if the export has none. Each comes with
/// those that belong to it.
const KEPT: [&[&str]; 4] = [
    &["title"],
    &["statement", "statement_format", "pictures"],
    &["starter"],
    &["keep_programs"],
];

/// Problems to export.
#[derive(Debug, clap::Args)]
pub struct PullArgs {
    /// Names of the problems. Admins can also name OWNER/NAME
    #[arg(required_unless_present = "all", value_name = "NAME")]
    problems: Vec<String>,
    /// Export all problems of the token's owner
    #[arg(long, conflicts_with = "problems")]
    all: bool,
    /// Write each problem to DIR/NAME
    #[arg(long, short, value_name = "DIR", default_value = ".")]
    output: PathBuf,
    /// Update earlier exports. Files that they have are not downloaded again
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    target: Target,
}

pub async fn pull(args: &PullArgs) -> anyhow::Result<ExitCode> {
    let client = args.target.client()?;
    let references = if args.all {
        own_names(&client).await?
    } else {
        args.problems.clone()
    };

    let mut directories = Vec::new();
    for reference in &references {
        let directory = args
            .output
            .join(reference.rsplit('/').next().unwrap_or(reference));
        if directories.contains(&directory) {
            return Err(usage(&anyhow!(
                "two problems would be written to {}",
                directory.display()
            )));
        }
        check_destination(&directory, args.force).map_err(|error| usage(&error))?;
        directories.push(directory);
    }

    let mut pulled = Vec::new();
    for (reference, directory) in references.iter().zip(&directories) {
        let problem = export(&client, reference, directory).await?;
        if !args.target.json {
            println!(
                "{}: version {}, {} tests",
                directory.display(),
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

async fn own_names(client: &Client) -> anyhow::Result<Vec<String>> {
    let rights: Value = client.ask(Method::GET, "/v1/token", None).await?;
    let parts = |page: ProblemList| (page.problems, page.next_cursor);
    let mut problems = all_pages(client, "/v1/problems", parts).await?;
    problems.retain(|problem| problem.owner.as_deref() == rights["name"].as_str());
    Ok(problems.into_iter().map(|problem| problem.name).collect())
}

/// Rejects a directory with other content, such as the problem's package: `push` would ignore that
/// beside an export.
fn check_destination(directory: &Path, force: bool) -> anyhow::Result<()> {
    free(&directory.join(REQUEST), force)?;
    let files = directory.join(FILES);
    ensure!(
        !files.is_symlink(),
        "{} is a symbolic link",
        files.display()
    );
    if directory.exists() && !is_export(directory) {
        let label = directory.display();
        for entry in fs::read_dir(directory).with_context(|| label.to_string())? {
            ensure!(
                entry?.file_name() == FILES,
                "{label} has other files; choose a directory with --output"
            );
        }
    }
    Ok(())
}

async fn export(client: &Client, reference: &str, directory: &Path) -> anyhow::Result<Problem> {
    let path = problem_path(reference, "include=export");
    let mut problem: Problem = client.ask(Method::GET, &path, None).await?;
    let request = problem
        .content
        .take()
        .context("the node has sent no content")?;
    if let Some(name) = request.get("environment") {
        eprintln!("warning: {reference} needs the environment {name}, which is not exported");
    }

    let files = directory.join(FILES);
    fs::create_dir_all(&files).with_context(|| format!("create {}", files.display()))?;
    let hashes = stored_files(&request)?;
    for sha256 in &hashes {
        let path = files.join(sha256);
        if !path.is_symlink() && uploads::hash(&path).is_ok_and(|(own, _)| own == *sha256) {
            continue;
        }
        let mut partial = PartialFile::create_beside(&path)?;
        let mut write = |piece: &[u8]| partial.file.write_all(piece).context("write the file");
        download(client, sha256, &mut write).await?;
        partial
            .finish(&path)
            .with_context(|| format!("write {}", path.display()))?;
    }
    if let Some(digest) = digest_of_measured(&request) {
        replace_file(&files.join(MEASURED), &digest)?;
    }
    replace_file(&directory.join(REQUEST), &format!("{request:#}\n"))?;

    // An earlier export can have files that the problem no longer names.
    for entry in fs::read_dir(&files)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if uploads::path(&name).is_ok() && !hashes.contains(name.as_str()) {
            fs::remove_file(files.join(name))?;
        }
    }
    Ok(problem)
}

/// Writes a file. It replaces a symbolic link, and never the link's target.
fn replace_file(path: &Path, text: &str) -> anyhow::Result<()> {
    let mut partial = PartialFile::create_beside(path)?;
    let written = partial.file.write_all(text.as_bytes());
    written
        .and_then(|()| partial.finish(path))
        .with_context(|| format!("write {}", path.display()))
}

/// Returns a digest of what the yardstick of a validation depends on, if the request has one.
fn digest_of_measured(request: &Value) -> Option<String> {
    request["unit_tests"]["yardstick"].get("solution_files")?;
    let measured = json!([
        request["unit_tests"],
        request["included"],
        request["compile_args"]
    ]);
    Some(hex::encode(Sha256::digest(measured.to_string())))
}

/// Returns whether `pull` has written this directory.
pub fn is_export(directory: &Path) -> bool {
    directory.join(REQUEST).is_file()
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
    let earlier = Earlier::find(&client, path, options.replace).await?;
    let replaced = earlier.problem.as_ref();
    let unit_tests = request["unit_tests"].clone();
    // Cases that were added by hand can lack the field `hidden`.
    if let Some(Value::Array(cases)) = request.get_mut("tests") {
        hide_cases(cases, Visible::Samples);
    }
    earlier.keep_hidden(&mut request, None);
    // Its yardstick would not fit files that become hidden.
    ensure!(
        request["unit_tests"] == unit_tests,
        usage(&anyhow!(
            "the export shows test files that the stored problem hides; pull it again, or choose another --name"
        ))
    );
    let mut kept = Vec::new();
    for fields in KEPT {
        let first = fields[0];
        if request[first].is_null() && is_set(first, &earlier.kept()[first]) {
            kept.push(first.to_owned());
            for field in fields {
                if let Some(value) = earlier.kept().get(field) {
                    request[field] = value.clone();
                }
            }
        }
    }

    // In another cluster, the names of the original can belong to strangers.
    let original = request["shared_with"].take();
    request["shared_with"] = json!(list(&earlier.kept()["shared_with"]));
    options.set_audience(&mut request, replaced);
    if !original.is_null() && request["shared_with"] != original {
        eprintln!("warning: the original is shared with {original}; for the same, add --share");
    }

    // An export has all that judges, so it is no patch.
    let destination = Destination {
        patched: None,
        ..earlier.destination()
    };
    let mut stored = destination.send(&client, &request).await;
    let refusal = stored.as_ref().err().and_then(|error| error.downcast_ref());
    if refusal.map(ErrorResponse::status) == Some(StatusCode::PAYLOAD_TOO_LARGE) {
        // The other cluster may have allowed more inline content.
        uploads.replace_large(&mut request).await?;
        stored = destination.send(&client, &request).await;
    }
    drop(uploads);

    let stored = stored?;
    if options.replace {
        earlier.report_dropped(&request);
    }
    say(
        "kept from the earlier version, unless you give --replace",
        &kept,
    );
    print_stored(&name, &request, &stored, target)
}

/// Returns the name and the request of an export, with the options applied.
fn read_request(args: &PackageArgs, options: &PushOptions) -> anyhow::Result<(String, Value)> {
    let PackageArgs {
        package: directory,
        name,
        plain,
        allow_incomplete: _,
        links_within,
        scoring,
        language,
        text,
    } = args;
    let path = directory.join(REQUEST);
    let label = path.display();
    let reads_package = *plain
        || links_within.is_some()
        || scoring.is_some()
        || !language.is_empty()
        || text.encoding.is_some();
    ensure!(
        !reads_package && !options.converts_package(),
        "an export takes only --name, --label, --no-labels, --share, --replace, --starter-may-pass, --environment and --require; \
         change other settings in {label}"
    );

    let bytes = fs::read(&path).with_context(|| label.to_string())?;
    let mut request =
        Value::Object(serde_json::from_slice(&bytes).with_context(|| label.to_string())?);
    if let Some(digest) = digest_of_measured(&request) {
        ensure!(
            fs::read_to_string(directory.join(FILES).join(MEASURED))
                .is_ok_and(|own| own.trim() == digest),
            "the tests in {label} have changed since their validation; remove unit_tests.yardstick, and add a solution"
        );
    }
    options.set_placement(&mut request);
    options.permit_starter(&mut request);

    if let Some(name) = name {
        return Ok((name.clone(), request));
    }
    let directory = directory.canonicalize()?;
    let name = directory
        .file_name()
        .context("name the problem with --name")?;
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
