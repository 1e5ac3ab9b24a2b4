//! The ledger together with the stored files that it names, for a backup.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use quorun_consensus::{Backup, ClusterId};
use quorun_files::Kept;
use quorun_ledger::StoreError;
use quorun_model::FileHash;

use super::{Error, Files};
use crate::ledger::{self, ReadFailed};

/// Contents of a backup.
pub struct BackedUp {
    /// The ledger.
    pub ledger: Backup,
    /// Stored files with their sizes. Those that this node lacks are first, because only this node
    /// keeps files that are removed meanwhile.
    pub files: Vec<(FileHash, u64)>,
    /// Guard that keeps the files on this node. `None` if an object storage has them.
    pub kept: Option<Kept>,
}

impl Files {
    /// Begins a backup of everything that was acknowledged before this call.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached, or the ledger cannot be read.
    pub fn back_up(&self, cluster: ClusterId) -> BoxFuture<'_, Result<BackedUp, Error>> {
        Box::pin(async move {
            let inner = &self.inner;
            if inner.consensus.is_worker_node() {
                let reason = "a worker node has no copy of them".to_owned();
                return Err(ReadFailed::Store(StoreError::Io(reason)).into());
            }
            inner.linearize().await?;
            let kept = inner.objects.is_none().then(|| inner.store.keep_all());
            // The ledger changes while it is saved. Files of either moment can be in the backup.
            let mut files = self.all().await?;
            let backup = inner.consensus.back_up(cluster, crate::VERSION).await;
            let ledger =
                backup.map_err(|error| ReadFailed::Store(StoreError::Io(error.to_string())))?;
            files.extend(self.all().await?);
            let mut files = Vec::from_iter(files);
            files.sort_by_key(|(hash, _)| inner.store.has(*hash));
            Ok(BackedUp {
                ledger,
                files,
                kept,
            })
        })
    }

    /// Returns all files of the ledger with their sizes.
    async fn all(&self) -> Result<BTreeMap<FileHash, u64>, Error> {
        let all = ledger::read(&self.inner.consensus, |view| {
            let (mut all, mut last) = (BTreeMap::new(), None);
            while let Some(hash) = view.next_file(last)? {
                if let Some((_, file)) = view.find_file(None, hash)? {
                    all.insert(hash, file.size);
                }
                last = Some(hash);
            }
            Ok(all)
        });
        Ok(all.await?)
    }
}
