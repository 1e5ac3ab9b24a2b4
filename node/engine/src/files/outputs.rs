//! Output files of jobs that are too large for the result.
//!
//! The node that runs a job writes them to its disk while they leave the sandbox. Before it reports
//! the result, it stores them like an upload. The owner gets the records together with the result, so
//! that an attempt whose result does not count leaves none.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use quorun_files::Upload;
use quorun_model::{FileHash, JobResult, OutputFile};
use quorun_sandbox::{NewFile, OutputStore};
use tokio::time::Instant;
use tracing::warn;

use super::copies::AT_ONCE;
use super::{Error, Files};

/// Pause between two tries to store a file.
const PAUSE: Duration = Duration::from_secs(2);
/// Time for which files that are only in memory wait for a healthy majority.
const RESCUE_TIMEOUT: Duration = Duration::from_secs(10);

/// Place for the output files of a job.
pub struct Outputs {
    files: Files,
    owner: String,
}

impl Files {
    /// Returns the place for the output files of a job.
    #[must_use]
    pub fn outputs(&self, owner: String) -> Outputs {
        let files = self.clone();
        Outputs { files, owner }
    }

    /// Begins to write an output file or a segment. It does not need this node's disk if the object
    /// storage or the other voters can keep it.
    pub(super) async fn upload_output(&self, owner: &str) -> Result<Upload, Error> {
        let inner = &self.inner;
        let voters = inner.consensus.status().borrow().voters.clone();
        let is_dispensable = voters.len() > 2 || !voters.contains(&inner.node);
        if is_dispensable || inner.objects.is_some() {
            return Ok(inner.store.upload_or_rescue().await?);
        }
        Ok(self.upload(owner, None).await?.0)
    }

    /// Makes sure that the output files of a result survive the loss of this node, for at least
    /// [`Self::report_within`]. Says so in the result if one still cannot be stored after
    /// `limit`. Returns the maximum total size of an owner's files.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached. The result cannot be committed either then.
    pub fn store_outputs<'a>(
        &'a self,
        result: &'a mut JobResult,
        limit: Duration,
    ) -> BoxFuture<'a, Result<u64, Error>> {
        Box::pin(async move {
            let failures = self.store_files(&mut result.output.files, limit).await?;
            if let Some(saved) = &mut result.output.saved {
                for segment in saved.checkpoint.stored_files() {
                    if let Some(reason) = failures.get(&segment.hash) {
                        saved.failure = Some(reason.clone());
                    }
                }
            }
            Ok(self.inner.limits.owner_bytes)
        })
    }

    /// Like [`Self::store_outputs`], for files without a result. Marks those that cannot be stored,
    /// and returns the reasons.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached.
    pub fn store_files<'a>(
        &'a self,
        files: &'a mut [OutputFile],
        mut limit: Duration,
    ) -> BoxFuture<'a, Result<BTreeMap<FileHash, String>, Error>> {
        Box::pin(async move {
            let hashes: BTreeSet<FileHash> = files.iter().filter_map(|file| file.stored).collect();
            if hashes.iter().any(|hash| self.inner.store.is_rescued(*hash)) {
                limit = limit.min(RESCUE_TIMEOUT);
            }

            let mut failures = BTreeMap::new();
            for (hash, stored) in self.store_until(&hashes, Instant::now() + limit).await? {
                let Err(error) = stored else { continue };
                let reason = error.to_string();
                warn!(%hash, reason, "an output file was not stored");
                for file in files.iter_mut().filter(|file| file.stored == Some(hash)) {
                    file.stored = None;
                    file.not_stored = Some(reason.clone());
                }
                failures.insert(hash, reason);
            }
            Ok(failures)
        })
    }

    /// Stores files, again and again while the storage fails. Each try includes all of them, because
    /// a copy that no record names is not kept for long.
    async fn store_until(
        &self,
        hashes: &BTreeSet<FileHash>,
        deadline: Instant,
    ) -> Result<BTreeMap<FileHash, Result<(), Error>>, Error> {
        let store = |hash| async move {
            // If the copy is gone, `replicate` says so.
            let _ = self.inner.store.renew(hash);
            (hash, self.replicate(hash).await)
        };
        loop {
            let stored = futures::stream::iter(hashes.iter().copied()).map(store);
            let stored: BTreeMap<_, _> = stored.buffer_unordered(AT_ONCE).collect().await;
            // A file that this node has lost does not come back.
            let may_pass = |stored: &Result<(), Error>| {
                !matches!(stored, Ok(()) | Err(Error::Unavailable(_) | Error::Disk(_)))
            };
            if !stored.values().any(may_pass) {
                return Ok(stored);
            }
            self.inner.linearize().await?;
            if Instant::now() >= deadline {
                return Ok(stored);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

impl OutputStore for Outputs {
    fn create(&self, size: u64) -> BoxFuture<'_, Result<Box<dyn NewFile>, String>> {
        Box::pin(async move {
            let limit = self.files.limits().file_bytes;
            if size > limit {
                return Err(format!("a stored file may have {limit} bytes"));
            }
            let created = self.files.upload_output(&self.owner).await;
            let upload = created.map_err(|error| error.to_string())?;
            Ok(Box::new(NewOutput {
                files: self.files.clone(),
                owner: self.owner.clone(),
                upload,
            }) as Box<dyn NewFile>)
        })
    }
}

struct NewOutput {
    files: Files,
    owner: String,
    upload: Upload,
}

impl NewFile for NewOutput {
    fn write(&mut self, content: Bytes) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let written = self.upload.write(content).await;
            written.map_err(|error| error.to_string())
        })
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<FileHash, String>> {
        Box::pin(async move {
            let finish = async {
                let (hash, size) = self.upload.finish(None).await?;
                // An owner who has this very file needs no room for it.
                self.files.check_room(&self.owner, hash, size).await?;
                Ok::<_, Error>(hash)
            };
            finish.await.map_err(|error| error.to_string())
        })
    }
}
