//! Copies out of a session.
//!
//! The session chooses names, types and links, and can change them during the copy. These
//! invariants keep it within the destination:
//!
//! - A local path is a directory of the copy joined with one plain name.
//! - Such a directory is never a link, and nothing replaces it.
//! - A file is renamed to its path, so it replaces a link instead of following it.

use std::collections::HashSet;
use std::fs;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf, is_separator};

use anyhow::{Context, anyhow, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorun_api::session::{PathEntry, PathType};

use super::{CONCURRENCY, HOME, PERMISSIONS, Transfer, join, label, own_name};
use crate::files::receive;
use crate::partial_file::PartialFile;
use crate::system::{self, IGNORES_CASE};

impl Transfer<'_> {
    /// Copies a path of the session, and returns the path of the copy.
    pub(super) async fn download(&self, source: &str, destination: &str) -> anyhow::Result<String> {
        let mut entry = self.stat(&join(HOME, source)).await?;
        // As in cp, a slash leads through a link.
        if entry.kind == PathType::Link && (source.ends_with('/') || source.ends_with("/.")) {
            entry.kind = PathType::Folder;
        }
        let mut top = PathBuf::from(destination);
        if destination.ends_with(is_separator) {
            fs::create_dir_all(&top).with_context(|| label(&top))?;
        }
        // An earlier copy may have made this link.
        ensure!(
            !top.is_symlink(),
            "{destination} is a link; to copy into its directory, write {destination}/"
        );
        if top.is_dir()
            && let Some(name) = name_of(source)
        {
            system::check_name(name).map_err(|reason| anyhow!("{}: {reason}", label(source)))?;
            top.push(name);
        }
        let mut pending = vec![(entry, top.clone())];
        let (mut files, mut new_directories) = (Vec::new(), Vec::new());
        while let Some((entry, local)) = pending.pop() {
            let remote = entry.path.as_str();
            // Listings have this character in place of bytes that are not UTF-8.
            if entry.path.contains(char::REPLACEMENT_CHARACTER) && self.stat(remote).await.is_err()
            {
                self.skip(remote, "its name is not UTF-8");
                continue;
            }
            match entry.kind {
                PathType::Folder => {
                    if make_directory(&local).with_context(|| label(&local))? {
                        new_directories.push((local.clone(), mode(&entry)?));
                    }
                    let mut taken = HashSet::new();
                    for child in self.list(remote, 1).await? {
                        let name = name_of(&child.path);
                        let name = name.context("the session lists a path without a name")?;
                        if let Err(reason) = system::check_name(name) {
                            self.skip(&child.path, reason);
                        } else if IGNORES_CASE && !taken.insert(name.to_lowercase()) {
                            self.skip(&child.path, "its name differs from another only in case");
                        } else {
                            let path = local.join(name);
                            pending.push((child, path));
                        }
                    }
                }
                PathType::Link => self.link(&entry, &local).with_context(|| label(&local))?,
                PathType::File => {
                    self.bar.inc_length(entry.size);
                    files.push((entry, local));
                }
                PathType::Fifo | PathType::Other => {
                    self.skip(remote, "it is not a file, a directory or a link");
                }
            }
        }
        let saved = stream::iter(files).map(|(entry, local)| async move {
            self.save(&entry, &local)
                .await
                .with_context(|| label(&local))
        });
        saved
            .buffer_unordered(CONCURRENCY)
            .try_collect::<()>()
            .await?;
        // Last and from the inside, because a mode can close its directory.
        for (directory, mode) in new_directories.into_iter().rev() {
            system::set_mode(&directory, mode).with_context(|| label(&directory))?;
        }
        Ok(top.to_string_lossy().into_owned())
    }

    fn link(&self, entry: &PathEntry, local: &Path) -> anyhow::Result<()> {
        let target = entry.target.as_ref().context("the link has no target")?;
        check_replaceable(local)?;
        match system::create_link(target, local) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                fs::remove_file(local)?;
                system::create_link(target, local)?;
            }
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                self.skip(&entry.path, &error.to_string());
            }
            created => created?,
        }
        Ok(())
    }

    async fn save(&self, entry: &PathEntry, local: &Path) -> anyhow::Result<()> {
        check_replaceable(local)?;
        // The file's own name may leave no room for a suffix.
        let unique = local.with_file_name(format!(".{}", uuid::Uuid::now_v7()));
        let mut partial = PartialFile::create_beside(&unique)?;
        let mut write = |piece: &[u8]| {
            self.bar.inc(piece.len() as u64);
            Ok(partial.file.write_all(piece)?)
        };
        receive(&self.client, &self.url(&entry.path, ""), &mut write).await?;
        partial.set_mode(mode(entry)?)?;
        Ok(partial.finish(local)?)
    }
}

fn name_of(remote: &str) -> Option<&str> {
    own_name(remote, |sign| sign == '/')
}

fn mode(entry: &PathEntry) -> anyhow::Result<u32> {
    let mode = u32::from_str_radix(&entry.mode, 8).context("the node has sent an invalid mode")?;
    // A session must not let other users of this host write.
    Ok(mode & PERMISSIONS & !0o022)
}

/// Makes a directory unless it exists. Returns whether it is new.
fn make_directory(path: &Path) -> anyhow::Result<bool> {
    if let Ok(found) = fs::symlink_metadata(path) {
        ensure!(
            found.is_dir(),
            "a directory cannot replace a file or a link"
        );
        return Ok(false);
    }
    system::create_private_directory(path)?;
    Ok(true)
}

fn check_replaceable(path: &Path) -> anyhow::Result<()> {
    if let Ok(found) = fs::symlink_metadata(path) {
        ensure!(
            found.is_file() || found.is_symlink(),
            "a file or a link cannot replace a directory or a special file"
        );
    }
    Ok(())
}
