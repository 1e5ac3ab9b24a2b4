//! Downloads that appear under their final name only when they are complete.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};

use crate::system;

/// Returns the path to write to. Returns an error if a file exists there and `force` is not set.
pub fn free(path: &Path, force: bool) -> anyhow::Result<PathBuf> {
    let found = match fs::metadata(path) {
        Ok(found) => found,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(path.to_owned()),
        Err(error) => return Err(error).with_context(|| path.display().to_string()),
    };
    let label = path.display();
    ensure!(found.is_file(), "{label} is not a regular file");
    ensure!(force, "{label} exists; --force replaces it");
    // Replace the target of a symbolic link, not the link.
    fs::canonicalize(path).with_context(|| label.to_string())
}

/// Temporary file that is removed when dropped, unless it was renamed.
pub struct PartialFile {
    /// The open file.
    pub file: File,
    path: Option<PathBuf>,
}

impl PartialFile {
    /// Creates the file in the directory of `path`.
    pub fn create_beside(path: &Path) -> anyhow::Result<Self> {
        let mut name = path.file_name().context("FILE has no name")?.to_owned();
        name.push(format!(".{}.unfinished", std::process::id()));
        let path = path.with_file_name(name);
        // Only the user may read it. A backup contains the sources of all jobs and the secrets of
        // their callbacks.
        let file = system::create_private_file(&path)
            .with_context(|| format!("create {}", path.display()))?;
        let path = Some(path);
        Ok(Self { file, path })
    }

    /// Sets the mode of the file.
    pub fn set_mode(&self, mode: u32) -> io::Result<()> {
        let path = self.path.as_deref();
        path.map_or(Ok(()), |path| system::set_mode(path, mode))
    }

    /// Renames the file to `path`.
    pub fn rename(mut self, path: &Path) -> io::Result<()> {
        if let Some(unfinished) = &self.path {
            fs::rename(unfinished, path)?;
        }
        self.path = None;
        Ok(())
    }

    /// Syncs the file to disk and renames it to `path`.
    pub fn finish(self, path: &Path) -> io::Result<()> {
        self.file.sync_all()?;
        self.rename(path)?;
        let directory = path
            .parent()
            .filter(|directory| !directory.as_os_str().is_empty());
        system::sync_directory(directory.unwrap_or(Path::new(".")))
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        if let Some(path) = &self.path
            && let Err(error) = fs::remove_file(path)
        {
            eprintln!("quorun: remove {}: {error}", path.display());
        }
    }
}
