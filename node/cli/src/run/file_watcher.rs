//! File watcher of `quorun run --watch`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use notify::{RecommendedWatcher, RecursiveMode, Watcher};
use tokio::sync::mpsc;

/// Time without events after which a change is complete. Editors save a file in several steps.
const QUIET: Duration = Duration::from_millis(100);

/// Notifications about changes of a set of files.
pub struct FileWatcher {
    changed: mpsc::UnboundedReceiver<()>,
    /// True if a change has been received, but not reported yet.
    is_pending: bool,
    _watcher: RecommendedWatcher,
}

impl FileWatcher {
    /// Watches the directories of the files, because many editors replace a file instead of writing to
    /// it.
    pub fn of<'a>(files: impl Iterator<Item = &'a Path>) -> anyhow::Result<Self> {
        let mut names = Vec::new();
        for file in files {
            names.push(
                resolve_directory(file).with_context(|| format!("watch {}", file.display()))?,
            );
            // The file that a link leads to, or the spelling on a disk that ignores case.
            names.extend(file.canonicalize());
        }
        let files = names.clone();
        let (tell, changed) = mpsc::unbounded_channel();
        let mut watcher =
            notify::recommended_watcher(move |event: notify::Result<notify::Event>| {
                let Ok(event) = event else { return };
                let writes = !event.kind.is_access();
                if writes && event.paths.iter().any(|path| names.contains(path)) {
                    // The receiver may be gone when the process ends.
                    let _ = tell.send(());
                }
            })
            .context("watch files")?;
        let mut directories: Vec<&Path> = files.iter().filter_map(|file| file.parent()).collect();
        directories.sort_unstable();
        directories.dedup();
        for directory in directories {
            watcher
                .watch(directory, RecursiveMode::NonRecursive)
                .with_context(|| format!("watch {}", directory.display()))?;
        }
        Ok(Self {
            changed,
            is_pending: false,
            _watcher: watcher,
        })
    }

    /// Waits for a change, and then until no further change follows. This method is cancel safe.
    pub async fn next(&mut self) {
        if !self.is_pending && self.changed.recv().await.is_none() {
            std::future::pending::<()>().await;
        }
        self.is_pending = true;
        while let Ok(Some(())) = tokio::time::timeout(QUIET, self.changed.recv()).await {}
        self.is_pending = false;
    }
}

/// Returns the path of a file without links in its directories. That is how macOS reports changes.
fn resolve_directory(file: &Path) -> std::io::Result<PathBuf> {
    let file = std::path::absolute(file)?;
    match (file.parent(), file.file_name()) {
        (Some(directory), Some(name)) => Ok(directory.canonicalize()?.join(name)),
        _ => file.canonicalize(),
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn change_survives_cancelled_wait() {
        let mut watcher = FileWatcher::of(std::iter::empty()).unwrap();
        let (sender, receiver) = mpsc::unbounded_channel();
        watcher.changed = receiver;
        sender.send(()).unwrap();
        assert!(watcher.next().now_or_never().is_none());

        let timeout = Duration::from_secs(30);
        tokio::time::timeout(timeout, watcher.next()).await.unwrap();
    }

    #[tokio::test]
    async fn watcher_reports_only_watched_files() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("a.py");
        std::fs::write(&file, "1").unwrap();
        let mut changes = FileWatcher::of([file.as_path()].into_iter()).unwrap();
        std::fs::write(directory.path().join("other"), "1").unwrap();
        std::fs::write(&file, "2").unwrap();
        let timeout = Duration::from_secs(30);
        tokio::time::timeout(timeout, changes.next()).await.unwrap();
        let new = directory.path().join("new");
        std::fs::write(&new, "3").unwrap();
        std::fs::rename(&new, &file).unwrap();
        tokio::time::timeout(timeout, changes.next()).await.unwrap();
        assert!(changes.changed.try_recv().is_err());
    }
}
