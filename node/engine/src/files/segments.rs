//! Segments that a session's container writes. They get their records only when a checkpoint is committed.
//! Until then, this node counts them towards the owner's quota, and keeps those that the container builds on.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorun_files::Upload;
use quorun_model::FileHash;
use quorun_sandbox::{NewFile, OutputStore};

use super::{Error, Files};

/// Place for the segments of one container. Cheap to clone.
#[derive(Clone)]
pub struct Segments {
    files: Files,
    owner: String,
    /// Sizes of the segments that may have no record.
    written: Arc<Mutex<BTreeMap<FileHash, u64>>>,
}

impl Files {
    /// Returns the place for the segments of a new container.
    pub fn segments(&self, owner: String) -> Segments {
        Segments {
            files: self.clone(),
            owner,
            written: Arc::default(),
        }
    }
}

impl Segments {
    fn written(&self) -> MutexGuard<'_, BTreeMap<FileHash, u64>> {
        self.written.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the segments on this node's disk that have no record, and forgets the others.
    async fn unrecorded(&self) -> Result<BTreeMap<FileHash, u64>, Error> {
        let inner = &self.files.inner;
        let hashes = Vec::from_iter(self.written().keys().copied());
        for hash in hashes {
            let is_here = inner.store.has(hash) || inner.store.is_rescued(hash);
            if !is_here || inner.find(None, hash).await?.is_some() {
                self.written().remove(&hash);
            }
        }
        Ok(self.written().clone())
    }

    /// Protects segments from the removal of files without a record, for the delay of that removal.
    pub fn keep(&self, hashes: &[FileHash]) {
        let written = self.written();
        for hash in hashes.iter().filter(|hash| written.contains_key(hash)) {
            // A checkpoint reports a segment that is gone.
            let store = &self.files.inner.store;
            let _ = store.renew(*hash) || store.is_rescued(*hash);
        }
    }

    /// Removes the segments without a record, except those that are `needed`.
    pub async fn discard(&self, needed: &[FileHash]) -> Result<(), Error> {
        for hash in self.unrecorded().await?.into_keys() {
            if !needed.contains(&hash) {
                self.files.inner.store.remove(hash, Duration::ZERO).await?;
            }
        }
        Ok(())
    }
}

impl OutputStore for Segments {
    fn create(&self, _size: u64) -> BoxFuture<'_, Result<Box<dyn NewFile>, String>> {
        Box::pin(async move {
            let created = self.files.upload_output(&self.owner).await;
            let upload = created.map_err(|error| error.to_string())?;
            let segments = self.clone();
            Ok(Box::new(NewSegment { segments, upload }) as Box<dyn NewFile>)
        })
    }
}

struct NewSegment {
    segments: Segments,
    upload: Upload,
}

impl NewFile for NewSegment {
    fn write(&mut self, content: Bytes) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let written = self.upload.write(content).await;
            written.map_err(|error| error.to_string())
        })
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<FileHash, String>> {
        let Self { segments, upload } = *self;
        let finish = async move {
            let (hash, size) = upload.finish(None).await?;
            segments.written().insert(hash, size);
            let mut unrecorded = segments.unrecorded().await?;
            unrecorded.insert(hash, size);
            let size = unrecorded.values().sum();
            segments
                .files
                .check_room(&segments.owner, hash, size)
                .await?;
            Ok(hash)
        };
        Box::pin(async move { finish.await.map_err(|error: Error| error.to_string()) })
    }
}
