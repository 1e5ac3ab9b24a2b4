//! Copies into a session.

use std::fs;
use std::path::{MAIN_SEPARATOR, Path, PathBuf, is_separator};

use anyhow::{Context, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorun_api::session::{PathType, SessionRun};
use quorun_client::error::{ErrorResponse, usage};
use quorun_client::{RequestBody, parse, success_body};
use serde_json::{Value, json};

use super::{CONCURRENCY, HOME, PERMISSIONS, Transfer, join, label, own_name};
use crate::pages::escaped;
use crate::retry::post_once;
use crate::system;
use crate::uploads::content;

/// Mode that a new directory has in a session.
const DIRECTORY_MODE: u32 = 0o755;

impl Transfer<'_> {
    /// Copies a local path, and returns the path of the copy.
    pub(super) async fn upload(&self, source: &str, destination: &str) -> anyhow::Result<String> {
        let found = fs::symlink_metadata(source).with_context(|| source.to_owned());
        found.map_err(|error| usage(&error))?;
        let mut top = join(HOME, destination);
        if (destination.ends_with('/') || self.is_directory(&top, true).await?)
            && let Some(name) = own_name(source, is_separator)
        {
            top = join(&top, name);
        }
        let mut pending = vec![(PathBuf::from(source), top.clone())];
        let (mut files, mut new_directories) = (Vec::new(), Vec::new());
        while let Some((local, remote)) = pending.pop() {
            let found = fs::symlink_metadata(&local).with_context(|| label(&local))?;
            let mode = system::mode(&local, &found).with_context(|| label(&local))? & PERMISSIONS;
            if found.is_dir() {
                if !self.is_directory(&remote, remote == top).await? {
                    self.make(&remote, "type=folder").await?;
                    new_directories
                        .extend((mode != DIRECTORY_MODE).then(|| (remote.clone(), mode)));
                }
                for child in fs::read_dir(&local).with_context(|| label(&local))? {
                    let name = child?.file_name();
                    match name.to_str() {
                        Some(name) => pending.push((local.join(name), join(&remote, name))),
                        None => self.skip(local.join(name), "its name is not UTF-8"),
                    }
                }
            } else if found.is_symlink() {
                match fs::read_link(&local)?.to_str() {
                    Some(target) => {
                        let target = target.replace(MAIN_SEPARATOR, "/");
                        self.make(&remote, &format!("target={}", escaped(&target)))
                            .await?;
                    }
                    None => self.skip(&local, "its target is not UTF-8"),
                }
            } else if found.is_file() {
                self.bar.inc_length(found.len());
                files.push((local, self.url(&remote, &format!("mode={mode:03o}"))));
            } else {
                self.skip(&local, "it is not a file, a directory or a link");
            }
        }
        let sent = stream::iter(files).map(|(local, url)| async move {
            self.send(&local, &url).await.with_context(|| label(&local))
        });
        sent.buffer_unordered(CONCURRENCY)
            .try_collect::<()>()
            .await?;
        // Last and from the inside, because a mode can close its directory.
        for (directory, mode) in new_directories.into_iter().rev() {
            self.set_mode(&directory, mode).await?;
        }
        Ok(top)
    }

    /// Returns whether a path of the session is a directory.
    async fn is_directory(&self, path: &str, follows_link: bool) -> anyhow::Result<bool> {
        let is_missing = |refused: &ErrorResponse| refused.is("unknown-session-file");
        match self.stat(path).await {
            Ok(entry) if follows_link && entry.kind == PathType::Link => {
                Ok(self.list(path, 1).await.is_ok())
            }
            Ok(entry) => Ok(entry.kind == PathType::Folder),
            Err(error) if error.downcast_ref().is_some_and(is_missing) => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn set_mode(&self, directory: &str, mode: u32) -> anyhow::Result<()> {
        let request =
            json!({ "command": format!("chmod {mode:o} ."), "cwd": directory, "user": self.user });
        let runs = format!("{}/runs", self.session);
        let SessionRun { job, .. } = parse(&post_once(&self.client, &runs, &request).await?)?;
        ensure!(
            job.exit_code == Some(0),
            "the mode of {} was not set; see: quorun logs {}",
            label(directory),
            job.id
        );
        Ok(())
    }

    /// Makes a directory or a link.
    async fn make(&self, path: &str, query: &str) -> anyhow::Result<()> {
        self.put(&self.url(path, query), 0, &RequestBody::default)
            .await
    }

    async fn send(&self, local: &Path, url: &str) -> anyhow::Result<()> {
        // Opened here, because an error of the body would look like one of the node.
        let (length, bar) = (fs::File::open(local)?.metadata()?.len(), &self.bar);
        self.put(url, length, &|| content(local.to_owned(), bar))
            .await
    }

    async fn put(
        &self,
        url: &str,
        length: u64,
        open: &(dyn Fn() -> RequestBody + Send + Sync),
    ) -> anyhow::Result<()> {
        let answer = self.client.upload(url, length, open).await?;
        if !answer.status().is_success() {
            success_body::<Value>(answer).await?;
        }
        Ok(())
    }
}
