//! The directory of a build as a tar archive. An unchanged directory gives the same bytes, so its steps stay cached.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, anyhow};
use quorun_patterns::IgnoreRules;
use tar::{EntryType, Header};

use crate::system;
use crate::text_files::TextArgs;

const IGNORE_FILE: &str = ".dockerignore";

/// An archive in a temporary file. Dropping it removes the file.
pub struct Archive {
    pub path: PathBuf,
}

struct Packer<'a> {
    root: &'a Path,
    rules: IgnoreRules,
    /// True if the rules are not those of the root's file, which the node must then not see.
    has_own_rules: bool,
    archive: tar::Builder<BufWriter<File>>,
}

impl Archive {
    /// Packs a directory, without what the `.dockerignore` of a Dockerfile or else of the directory excludes.
    pub fn of(root: &Path, dockerfile: &Path, text: TextArgs) -> anyhow::Result<Self> {
        let mut own = dockerfile.as_os_str().to_owned();
        own.push(IGNORE_FILE);
        let has_own_rules = Path::new(&own).exists();
        let file = if has_own_rules {
            own.into()
        } else {
            root.join(IGNORE_FILE)
        };
        let text = file.exists().then(|| text.read(&file)).transpose()?;
        let rules = IgnoreRules::read(&text.unwrap_or_default())
            .map_err(|why| anyhow!("{}: {why}", file.display()))?;
        let name = format!("quorun-context-{}.tar", uuid::Uuid::now_v7());
        let made = Self {
            path: std::env::temp_dir().join(name),
        };
        let file = system::create_private_file(&made.path)
            .with_context(|| made.path.display().to_string())?;
        let mut packer = Packer {
            root,
            rules,
            has_own_rules,
            archive: tar::Builder::new(BufWriter::new(file)),
        };
        packer.directory("", &made.path)?;
        packer.archive.into_inner()?.flush()?;
        Ok(made)
    }
}

impl Drop for Archive {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

impl Packer<'_> {
    /// Adds what is in a directory, whose path is empty or ends with a slash. `own` is the archive's file.
    fn directory(&mut self, directory: &str, own: &Path) -> anyhow::Result<()> {
        let place = self.root.join(directory);
        let entries = fs::read_dir(&place).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let mut entries = entries.with_context(|| place.display().to_string())?;
        entries.sort_by_key(fs::DirEntry::file_name);
        for entry in entries {
            let name = entry.file_name();
            let path = format!("{directory}{}", name.to_string_lossy());
            let is_excluded = self.rules.excludes(&path)
                || self.has_own_rules && path == IGNORE_FILE
                || Some(name.as_os_str()) == own.file_name();
            if !is_excluded {
                let added = self.add(&entry.path(), &Path::new(directory).join(name));
                added.with_context(|| entry.path().display().to_string())?;
            }
            if entry.file_type()?.is_dir() && (!is_excluded || self.rules.has_exceptions()) {
                self.directory(&format!("{path}/"), own)?;
            }
        }
        Ok(())
    }

    fn add(&mut self, place: &Path, path: &Path) -> io::Result<()> {
        let found = fs::symlink_metadata(place)?;
        let mut header = Header::new_gnu();
        let modified = found.modified()?.duration_since(SystemTime::UNIX_EPOCH);
        header.set_mtime(modified.unwrap_or_default().as_secs());
        header.set_uid(0);
        header.set_gid(0);
        header.set_size(0);
        if found.is_symlink() {
            header.set_entry_type(EntryType::Symlink);
            header.set_mode(0o777);
            return self
                .archive
                .append_link(&mut header, path, fs::read_link(place)?);
        }
        header.set_mode(system::mode(place, &found)? & 0o7777);
        if found.is_dir() {
            header.set_entry_type(EntryType::Directory);
            self.archive.append_data(&mut header, path, io::empty())
        } else if found.is_file() {
            header.set_size(found.len());
            let content = File::open(place)?.take(found.len());
            self.archive.append_data(&mut header, path, content)
        } else {
            eprintln!("quorun: {} is left out: it is not a file", place.display());
            Ok(())
        }
    }
}
