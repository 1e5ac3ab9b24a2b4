//! Whether the disk takes files.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::blocking::blocking;
use crate::store::FileStore;

/// Pause before the first probe after a failure. It doubles with each probe that fails.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(16);

impl FileStore {
    /// Returns the error of the last write that failed, until a probe has succeeded. Never blocks.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.inner.failure.borrow().clone()
    }

    /// Returns the age of the oldest unfinished read or write. Never blocks.
    #[must_use]
    pub fn oldest_operation(&self) -> Duration {
        self.inner.operations.times().pending
    }

    /// Returns a count that grows while any file is being written.
    #[must_use]
    pub fn writes(&self) -> u64 {
        self.inner.writes.load(Ordering::Relaxed)
    }

    /// Probes the disk after a failure, and frees rescued files. Never returns.
    pub async fn maintain(&self) {
        let mut pause = FIRST_PAUSE;
        loop {
            tokio::time::sleep(pause).await;
            self.inner.rescued.expire();
            if self.failure().is_none() {
                continue;
            }

            let store = self.clone();
            if blocking(move || store.observed(|| store.probe()))
                .await
                .is_ok()
            {
                self.inner.failure.send_replace(None);
                pause = FIRST_PAUSE;
            } else {
                pause = (2 * pause).min(MAX_PAUSE);
            }
        }
    }

    /// Performs a write to the disk, and records its duration and its failure.
    pub(crate) fn observed<T>(&self, write: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let _operation = self.inner.operations.begin();
        self.inner.writes.fetch_add(1, Ordering::Relaxed);
        write().inspect_err(|error| {
            self.inner.failure.send_replace(Some(error.to_string()));
        })
    }

    fn probe(&self) -> io::Result<()> {
        let path = self.temporary();
        let mut file = File::create_new(&path)?;
        let written = file.write_all(&[1; 4096]).and_then(|()| file.sync_all());
        written.and(fs::remove_file(&path))
    }
}
