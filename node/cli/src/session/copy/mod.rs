//! The `quorun session cp` command.
//!
//! Paths of a session are strings, because a `Path` follows the rules of this host.

mod destination;
mod download;
mod source;
mod upload;

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, anyhow, ensure};
use clap::Args;
use http::Method;
use indicatif::ProgressBar;
use quorun_api::session::{PathEntries, PathEntry};
use quorun_client::Client;
use quorun_client::error::usage;
use quorun_client::target::Target;
use serde_json::json;

use crate::pages::escaped;
use crate::{printable, progress};

/// Directory in which relative paths of a session begin.
const HOME: &str = "/home/user";
/// Bits of a mode that are copied. Set-user-ID and its like are not among them.
const PERMISSIONS: u32 = 0o777;
/// Reason why a named pipe, a socket or a device is skipped.
const SPECIAL: &str = "it is not a file, a directory or a link";

/// Paths to copy between.
#[derive(Args, Debug)]
pub struct CopyArgs {
    /// Local path or SESSION:PATH. Use DIR/. to copy only the contents of a directory
    source: String,
    /// SESSION:PATH, or local path. If it is a directory or ends with /, the copy goes into it
    destination: String,
    /// Session user whose file permissions apply [default: the session's]
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    #[command(flatten)]
    target: Target,
}

/// A copy that is under way.
struct Transfer<'a> {
    client: Client,
    /// API path of the session.
    session: String,
    user: Option<&'a str>,
    progress: Progress,
}

/// What the user learns about a copy.
#[derive(Clone)]
struct Progress {
    bar: ProgressBar,
    /// Number of paths that cannot be copied.
    skipped: Arc<AtomicU64>,
}

impl Transfer<'_> {
    /// Returns the API path of an absolute path in the session.
    fn url(&self, path: &str, query: &str) -> String {
        let path = escaped(path.trim_matches('/'));
        let url = format!("{}/root/{path}", self.session);
        let user = self.user.map(|user| format!("&user={}", escaped(user)));
        format!(
            "{}?{query}{}",
            url.trim_end_matches('/'),
            user.unwrap_or_default()
        )
    }

    async fn list(&self, path: &str, depth: u32) -> anyhow::Result<Vec<PathEntry>> {
        let url = self.url(path, &format!("depth={depth}"));
        let listed: PathEntries = self.client.ask(Method::GET, &url, None).await?;
        Ok(listed.entries)
    }

    async fn stat(&self, path: &str) -> anyhow::Result<PathEntry> {
        self.list(path, 0)
            .await?
            .pop()
            .context("the node has not described the path")
    }
}

impl Progress {
    fn skip(&self, path: impl AsRef<Path>, reason: &str) {
        self.skipped.fetch_add(1, Ordering::Relaxed);
        self.bar
            .suspend(|| eprintln!("quorun: skipped {}: {reason}", label(path)));
    }
}

fn label(path: impl AsRef<Path>) -> String {
    printable::line(&path.as_ref().to_string_lossy())
}

/// Splits `SESSION:PATH` into the session's API path and the path. Returns `None` for a local path.
fn in_session(argument: &str) -> Option<(String, &str)> {
    let (id, path) = argument.split_once(':')?;
    let path = if path == "~" {
        ""
    } else {
        path.strip_prefix("~/").unwrap_or(path)
    };
    Some((super::path(id).ok()?, path))
}

/// Returns the path of the session that `path` means in a directory.
fn join(directory: &str, path: &str) -> String {
    if path.starts_with('/') {
        path.to_owned()
    } else {
        format!("{}/{path}", directory.trim_end_matches('/'))
    }
}

/// Returns the name that the copy of `source` has in a directory, or `None` if only its content is
/// copied.
fn own_name(source: &str, is_separator: fn(char) -> bool) -> Option<&str> {
    let name = source.rsplit(is_separator).find(|name| !name.is_empty());
    name.filter(|name| !matches!(*name, "." | ".."))
}

/// Copies a file, a link or a directory.
pub async fn copy(args: &CopyArgs) -> anyhow::Result<ExitCode> {
    let (source, destination) = (in_session(&args.source), in_session(&args.destination));
    let is_download = source.is_some();
    let (session, path) = source.xor(destination).ok_or_else(|| {
        usage(&anyhow!(
            "exactly one of the paths must be SESSION:PATH, with the id of a session"
        ))
    })?;
    let transfer = Transfer {
        client: args.target.client()?,
        session,
        user: args.user.as_deref(),
        progress: Progress {
            bar: progress::bar(0),
            skipped: Arc::default(),
        },
    };
    let copy = if is_download {
        transfer.download(path, &args.destination).await?
    } else {
        transfer.upload(&args.source, path).await?
    };
    let skipped = transfer.progress.skipped.load(Ordering::Relaxed);
    ensure!(
        skipped == 0,
        "the copy is incomplete; skipped paths: {skipped}"
    );
    if args.target.json {
        println!("{:#}", json!({ "path": copy }));
    }
    Ok(ExitCode::SUCCESS)
}
