//! The local side of a copy out of a session.
//!
//! The session chooses names, types and links. These invariants keep it within the destination:
//!
//! - A local path is a directory of the copy joined with one plain name.
//! - Such a directory is never a link, and nothing replaces it.
//! - A file is renamed to its path, so it replaces a link instead of following it.

use std::collections::{HashMap, HashSet};
use std::fs;
use std::io::{self, BufWriter, ErrorKind, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use tar::EntryType;

use super::{PERMISSIONS, Progress, SPECIAL, join, label, own_name};
use crate::partial_file::PartialFile;
use crate::system::{self, IGNORES_CASE};

/// Number of bytes that are written to a file at a time.
const PIECE: usize = 32 << 10;

/// Writer of the paths of one copy.
pub(super) struct Destination {
    progress: Progress,
    /// Directories that the copy has made, with their modes.
    new_directories: Vec<(PathBuf, u32)>,
}

/// A directory of the copy.
struct Directory {
    local: PathBuf,
    /// Names in it, in lower case.
    taken: HashSet<String>,
}

impl Destination {
    pub(super) const fn new(progress: Progress) -> Self {
        Self {
            progress,
            new_directories: Vec::new(),
        }
    }

    /// Makes a directory at `top`, with the content of the session's directory `remote`.
    pub(super) fn unpack(
        mut self,
        remote: &str,
        top: &Path,
        mode: u32,
        mut archive: impl Read,
    ) -> anyhow::Result<()> {
        let top = self.directory(top, mode).with_context(|| label(top))?;
        // Those that were skipped have no value.
        let mut directories = HashMap::from([(Vec::new(), Some(top))]);

        let cut = "the copy was cut short; a program may have changed the files meanwhile";
        for entry in tar::Archive::new(&mut archive).entries()? {
            let mut entry = entry.context(cut)?;
            let path = entry.path_bytes();
            let path = path.strip_suffix(b"/").unwrap_or(&path).to_vec();
            let (parent, name) = match path.iter().rposition(|byte| *byte == b'/') {
                Some(slash) => (&path[..slash], &path[slash + 1..]),
                None => (&[][..], &path[..]),
            };
            let parent = directories.get_mut(parent);
            let parent = parent.context("the session has sent a path without its directory")?;

            let remote = join(remote, &String::from_utf8_lossy(&path));
            let local = parent.as_mut().and_then(|parent| {
                let local = parent.place_of(name);
                local
                    .inspect_err(|reason| self.progress.skip(&remote, reason))
                    .ok()
            });
            let mut directory = None;
            if let Some(local) = local {
                let written = self.write(&mut entry, &remote, &local);
                directory = written.with_context(|| label(&local))?;
            }
            if entry.header().entry_type() == EntryType::Directory {
                directories.insert(path, directory);
            }
        }
        // Only the end of the response shows that the archive is complete.
        io::copy(&mut archive, &mut io::sink()).context(cut)?;

        // Last and from the inside, because a mode can close its directory.
        for (directory, mode) in self.new_directories.into_iter().rev() {
            system::set_mode(&directory, mode).with_context(|| label(&directory))?;
        }
        Ok(())
    }

    /// Writes an entry of an archive. Returns it if it is a directory.
    fn write(
        &mut self,
        entry: &mut tar::Entry<'_, impl Read>,
        remote: &str,
        local: &Path,
    ) -> anyhow::Result<Option<Directory>> {
        let mode = entry.header().mode()?;
        match entry.header().entry_type() {
            EntryType::Directory => return self.directory(local, mode).map(Some),
            EntryType::Regular => self.file(local, mode, Some(entry.size()), entry)?,
            EntryType::Symlink => {
                let target = entry.link_name_bytes().context("the link has no target")?;
                match str::from_utf8(&target) {
                    Ok(target) => self.link(remote, target, local)?,
                    Err(_) => self.progress.skip(remote, "its target is not UTF-8"),
                }
            }
            _ => self.progress.skip(remote, SPECIAL),
        }
        Ok(None)
    }

    fn directory(&mut self, local: &Path, mode: u32) -> anyhow::Result<Directory> {
        if make_directory(local)? {
            self.new_directories
                .push((local.to_owned(), local_mode(mode)));
        }
        Ok(Directory {
            local: local.to_owned(),
            taken: HashSet::new(),
        })
    }

    pub(super) fn link(&self, remote: &str, target: &str, local: &Path) -> anyhow::Result<()> {
        check_replaceable(local)?;
        match system::create_link(target, local) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                fs::remove_file(local)?;
                system::create_link(target, local)?;
            }
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                self.progress.skip(remote, &error.to_string());
            }
            created => created?,
        }
        Ok(())
    }

    /// Writes a file, which must have `size` bytes if that is known.
    pub(super) fn file(
        &self,
        local: &Path,
        mode: u32,
        size: Option<u64>,
        content: impl Read,
    ) -> anyhow::Result<()> {
        let replaces = check_replaceable(local)?;
        // The file's own name may leave no room for a suffix.
        let unique = local.with_file_name(format!(".{}", uuid::Uuid::now_v7()));
        let partial = PartialFile::create_beside(&unique)?;
        let mut content = self.progress.bar.wrap_read(content);
        let mut file = BufWriter::with_capacity(PIECE, &partial.file);
        let copied = io::copy(&mut content, &mut file)?;
        file.into_inner().map_err(io::IntoInnerError::into_error)?;
        ensure!(
            size.is_none_or(|size| size == copied),
            "the file was cut short"
        );
        partial.set_mode(local_mode(mode))?;

        // A sync takes longer than all the rest, and only a file that is replaced can be lost without.
        if replaces {
            partial.file.sync_all()?;
        }
        Ok(partial.rename(local)?)
    }
}

impl Directory {
    /// Returns the local path of a name in it, or the reason why that has none.
    fn place_of(&mut self, name: &[u8]) -> Result<PathBuf, &'static str> {
        let name = str::from_utf8(name).map_err(|_| "its name is not UTF-8")?;
        let name = own_name(name, |sign| sign == '/').ok_or("it has no name")?;
        system::check_name(name)?;
        if IGNORES_CASE && !self.taken.insert(name.to_lowercase()) {
            return Err("its name differs from another only in case");
        }
        Ok(self.local.join(name))
    }
}

/// Returns the mode of a copy. A session must not let other users of this host write.
const fn local_mode(mode: u32) -> u32 {
    mode & PERMISSIONS & !0o022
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

/// Checks that a file or a link can take a path. Returns whether that exists.
fn check_replaceable(path: &Path) -> anyhow::Result<bool> {
    let Ok(found) = fs::symlink_metadata(path) else {
        return Ok(false);
    };
    ensure!(
        found.is_file() || found.is_symlink(),
        "a file or a link cannot replace a directory or a special file"
    );
    Ok(true)
}

#[cfg(all(test, unix))]
mod tests {
    use indicatif::ProgressBar;

    use super::*;

    /// Unpacks entries into `copy`, where each link leads to the directory `outside` beside it.
    fn unpack(entries: &[(&str, EntryType)]) -> anyhow::Result<u64> {
        let home = tempfile::tempdir()?;
        fs::create_dir(home.path().join("outside"))?;
        let mut archive = tar::Builder::new(Vec::new());
        for (name, kind) in entries {
            let mut header = tar::Header::new_gnu();
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_link_name("../outside")?;
            header.set_entry_type(*kind);
            header.set_mode(0o755);
            header.set_size(0);
            header.set_cksum();
            archive.append(&header, io::empty())?;
        }

        let progress = Progress {
            bar: ProgressBar::hidden(),
            skipped: std::sync::Arc::default(),
        };
        let destination = Destination::new(progress.clone());
        let archive = archive.into_inner()?;
        let unpacked = destination.unpack("/d", &home.path().join("copy"), 0o755, &archive[..]);
        assert_eq!(fs::read_dir(home.path())?.count(), 2);
        assert_eq!(fs::read_dir(home.path().join("outside"))?.count(), 0);
        unpacked.map(|()| progress.skipped.load(std::sync::atomic::Ordering::Relaxed))
    }

    #[test]
    fn archive_stays_within_its_destination() {
        use EntryType::{Directory, Link, Regular, Symlink};
        assert!(unpack(&[("../f", Regular)]).is_err());
        assert!(unpack(&[("a", Symlink), ("a/f", Regular)]).is_err());
        assert!(unpack(&[("a", Symlink), ("a/", Directory), ("a/f", Regular)]).is_err());
        assert!(unpack(&[("a/", Directory), ("a", Symlink), ("a/f", Regular)]).is_err());
        let skipped = [("../", Directory), ("../f", Regular), ("hard", Link)];
        assert_eq!(unpack(&skipped).unwrap(), 2);
    }
}
