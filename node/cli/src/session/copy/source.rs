//! The local side of a copy into a session.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{MAIN_SEPARATOR, Path, PathBuf};

use anyhow::{Context, ensure};
use tar::{Builder, EntryType, Header};

use super::{PERMISSIONS, Progress, SPECIAL, label};
use crate::batches::archived_size;
use crate::system;

/// A path to be copied.
pub(super) struct Item {
    pub(super) local: PathBuf,
    /// Path in the copy, which is `.` for the copy itself.
    pub(super) name: String,
    pub(super) mode: u32,
    pub(super) kind: Kind,
}

pub(super) enum Kind {
    Directory,
    File { size: u64 },
    Link { target: String },
}

/// Lists a path and all below it, each directory before its content. Reports what cannot be copied.
pub(super) fn walk(source: &Path, progress: &Progress) -> anyhow::Result<Vec<Item>> {
    let mut items = Vec::new();
    let mut pending = vec![(source.to_owned(), ".".to_owned())];
    while let Some((local, name)) = pending.pop() {
        let found = fs::symlink_metadata(&local).with_context(|| label(&local))?;
        let mode = system::mode(&local, &found).with_context(|| label(&local))? & PERMISSIONS;
        let kind = if found.is_dir() {
            let prefix = if name == "." {
                String::new()
            } else {
                format!("{name}/")
            };
            for child in fs::read_dir(&local).with_context(|| label(&local))? {
                let child = child?.file_name();
                match child.to_str() {
                    Some(child) => pending.push((local.join(child), format!("{prefix}{child}"))),
                    None => progress.skip(local.join(child), "its name is not UTF-8"),
                }
            }
            Kind::Directory
        } else if found.is_symlink() {
            let target = fs::read_link(&local)?;
            let Some(target) = target.to_str() else {
                progress.skip(&local, "its target is not UTF-8");
                continue;
            };
            let target = target.replace(MAIN_SEPARATOR, "/");
            Kind::Link { target }
        } else if found.is_file() {
            Kind::File { size: found.len() }
        } else {
            progress.skip(&local, SPECIAL);
            continue;
        };
        items.push(Item {
            local,
            name,
            mode,
            kind,
        });
    }
    Ok(items)
}

/// Returns a tar archive of paths.
pub(super) fn pack(items: &[Item]) -> anyhow::Result<Vec<u8>> {
    let mut archive = Builder::new(Vec::new());
    for item in items {
        let appended = item.append_to(&mut archive);
        appended.with_context(|| label(&item.local))?;
    }
    Ok(archive.into_inner()?)
}

impl Item {
    /// Returns the most that it takes in an archive, in bytes.
    pub(super) fn archived_size(&self) -> u64 {
        match &self.kind {
            Kind::Directory => archived_size(&[&self.name], 0),
            Kind::File { size } => archived_size(&[&self.name], *size),
            Kind::Link { target } => archived_size(&[&self.name, target], 0),
        }
    }

    fn append_to(&self, archive: &mut Builder<Vec<u8>>) -> anyhow::Result<()> {
        let mut header = Header::new_gnu();
        header.set_mode(self.mode);
        header.set_size(0);
        match &self.kind {
            Kind::Directory => {
                header.set_entry_type(EntryType::Directory);
                archive.append_data(&mut header, &self.name, io::empty())?;
            }
            Kind::Link { target } => {
                header.set_entry_type(EntryType::Symlink);
                // The library would tidy up a target that fits into the header.
                if header.set_link_name_literal(target).is_ok() {
                    archive.append_data(&mut header, &self.name, io::empty())?;
                } else {
                    archive.append_link(&mut header, &self.name, target)?;
                }
            }
            Kind::File { .. } => {
                // It can have changed since the walk.
                let file = File::open(&self.local)?;
                let size = file.metadata()?.len();
                header.set_size(size);
                let mut content = file.take(size);
                archive.append_data(&mut header, &self.name, &mut content)?;
                ensure!(content.limit() == 0, "it has shrunk during the copy");
            }
        }
        Ok(())
    }
}
