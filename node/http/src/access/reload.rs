//! Reloading of files while the node runs: on SIGHUP, and when they have changed.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tracing::warn;

/// Interval between two checks of the files.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Metadata that shows whether a file was written or replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stamp {
    inode: u64,
    size: u64,
    written: (i64, i64),
}

fn stamps(files: &[PathBuf]) -> Vec<Option<Stamp>> {
    files
        .iter()
        .map(|file| {
            let found = std::fs::metadata(file).ok()?;
            Some(Stamp {
                inode: found.ino(),
                size: found.size(),
                written: (found.mtime(), found.mtime_nsec()),
            })
        })
        .collect()
}

/// Calls `read` whenever one of the files has changed, and on SIGHUP. If a file changes during a
/// call, `read` is called again.
pub async fn whenever_changed(files: Vec<PathBuf>, mut read: impl FnMut()) {
    let mut hangup = match signal(SignalKind::hangup()) {
        Ok(hangup) => Some(hangup),
        Err(error) => {
            warn!(%error, "SIGHUP is not listened to; files are read anew only when they change");
            None
        }
    };
    let mut known = stamps(&files);
    loop {
        let signalled = tokio::select! {
            signalled = async { hangup.as_mut()?.recv().await }, if hangup.is_some() => signalled.is_some(),
            () = tokio::time::sleep(POLL_INTERVAL) => false,
        };
        let now = stamps(&files);
        if signalled || now != known {
            known = now;
            read();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_changed_files_are_reloaded() {
        let dir = tempfile::tempdir().unwrap();
        let (a, b) = (dir.path().join("a"), dir.path().join("b"));
        std::fs::write(&a, "1").unwrap();
        let reads = Arc::new(AtomicUsize::new(0));
        let counter = reads.clone();
        let files = vec![a.clone(), b.clone()];
        let watching = tokio::spawn(whenever_changed(files, move || {
            counter.fetch_add(1, Ordering::Relaxed);
        }));
        tokio::time::sleep(10 * POLL_INTERVAL).await;
        assert_eq!(reads.load(Ordering::Relaxed), 0);
        std::fs::write(&b, "new").unwrap();
        tokio::time::sleep(10 * POLL_INTERVAL).await;
        assert_eq!(reads.load(Ordering::Relaxed), 1);
        std::fs::rename(&b, &a).unwrap();
        tokio::time::sleep(10 * POLL_INTERVAL).await;
        assert_eq!(reads.load(Ordering::Relaxed), 2);
        watching.abort();
    }
}
