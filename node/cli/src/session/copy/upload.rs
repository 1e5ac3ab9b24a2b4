//! Copies into a session.
//!
//! A directory travels as tar archives, each of which is one run. A large file travels alone.

use std::fs;
use std::path::{Path, is_separator};

use anyhow::{Context, ensure};
use bytes::Bytes;
use quorun_api::session::{PathType, SessionRun};
use quorun_client::error::{ErrorResponse, usage};
use quorun_client::{RequestBody, parse, success_body};
use serde_json::{Value, json};

use super::source::{Item, Kind, pack, walk};
use super::{HOME, Transfer, join, label, own_name};
use crate::batches::{ARCHIVE_END, groups};
use crate::pages::escaped;
use crate::retry::post_once;
use crate::uploads::{content, in_pieces};

/// Maximum size of an archive, in bytes. A node reads that much of a body that it refuses.
const ARCHIVE: u64 = 16 << 20;
/// Maximum size of a command, in bytes. Linux allows an argument twice as much.
const COMMAND: u64 = 64 << 10;
/// Permissions that the owner of a directory needs to fill it.
const OPEN: u32 = 0o700;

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

        let mut items = walk(Path::new(source), &self.progress)?;
        let commands = self.open_directories(&top, &mut items).await?;
        self.send_all(&top, &items).await?;
        // Last and from the inside, because these modes close their directories.
        for commands in groups(&commands, COMMAND, |command| command.len() as u64 + 4) {
            self.set_modes(&top, &commands.join(" && ")).await?;
        }
        Ok(top)
    }

    /// Gives directories modes with which later requests can fill them. Returns the commands that
    /// close the new ones again, innermost first.
    async fn open_directories(&self, top: &str, items: &mut [Item]) -> anyhow::Result<Vec<String>> {
        let is_closed =
            |item: &Item| matches!(item.kind, Kind::Directory) && item.mode & OPEN != OPEN;
        let has_earlier = items.iter().any(is_closed) && self.is_directory(top, true).await?;

        let mut commands = Vec::new();
        for item in items.iter_mut().rev().filter(|item| is_closed(item)) {
            let remote = remote_of(top, item);
            if !(has_earlier && self.is_directory(&remote, remote == top).await?) {
                let name = shlex::try_quote(&item.name)?;
                commands.push(format!("chmod {:o} ./{name}", item.mode));
            }
            item.mode |= OPEN;
        }
        Ok(commands)
    }

    async fn send_all(&self, top: &str, items: &[Item]) -> anyhow::Result<()> {
        let bar = &self.progress.bar;
        let size = |items: &[Item]| items.iter().map(Item::archived_size).sum::<u64>();
        bar.set_length(size(items));

        let mut limit = ARCHIVE;
        let mut rest = items;
        while let Some(&group) = groups(rest, limit - ARCHIVE_END, Item::archived_size).first() {
            let before = bar.position();
            bar.set_message(label(&group[0].local));
            match self.send(top, group).await {
                Ok(()) => {
                    rest = &rest[group.len()..];
                    bar.set_position(before + size(group));
                }
                // The cluster's limit for a file applies to archives too.
                Err(error) if group.len() > 1 && limit > 1 << 20 && is_too_large(&error) => {
                    limit /= 2;
                    bar.set_position(before);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn send(&self, top: &str, group: &[Item]) -> anyhow::Result<()> {
        let bar = &self.progress.bar;
        if let [item] = group {
            let remote = remote_of(top, item);
            match &item.kind {
                Kind::File { .. } => {
                    let url = self.url(&remote, &format!("mode={:03o}", item.mode));
                    let sent = self.send_file(&item.local, &url).await;
                    return sent.with_context(|| label(&item.local));
                }
                Kind::Link { target } => {
                    let url = self.url(&remote, &format!("target={}", escaped(target)));
                    return self.put(&url, 0, &RequestBody::default).await;
                }
                Kind::Directory => {}
            }
        }

        // The root itself has no address for an upload.
        let top = if top.trim_matches('/').is_empty() {
            "/./."
        } else {
            top
        };
        let archive = Bytes::from(pack(group)?);
        let open = || in_pieces(archive.clone(), bar);
        self.put(&self.url(top, "type=archive"), archive.len() as u64, &open)
            .await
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

    async fn set_modes(&self, top: &str, command: &str) -> anyhow::Result<()> {
        let request = json!({ "command": command, "cwd": top, "user": self.user });
        let runs = format!("{}/runs", self.session);
        let SessionRun { job, .. } = parse(&post_once(&self.client, &runs, &request).await?)?;
        ensure!(
            job.exit_code == Some(0),
            "the modes in {} were not set; see: quorun logs {}",
            label(top),
            job.id
        );
        Ok(())
    }

    async fn send_file(&self, local: &Path, url: &str) -> anyhow::Result<()> {
        // Opened here, because an error of the body would look like one of the node.
        let length = fs::File::open(local)?.metadata()?.len();
        let bar = &self.progress.bar;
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

/// Returns the path that an item gets in the session.
fn remote_of(top: &str, item: &Item) -> String {
    match item.name.as_str() {
        "." => top.to_owned(),
        name => join(top, name),
    }
}

fn is_too_large(error: &anyhow::Error) -> bool {
    let refused = error.downcast_ref::<ErrorResponse>();
    refused.is_some_and(|refused| refused.is("too-large"))
}
