//! The files on a node's disk as a cache: with an object storage, and on a worker node. The files
//! that were used least recently leave it when it is full.

use std::collections::BTreeSet;
use std::time::Duration;

use quorun_model::FileHash;
use tokio::time::timeout;
use tracing::{debug, warn};

use super::objects::not_stored;
use super::{Error, Files};
use crate::ledger;

/// Interval at which the size of the cache is checked, unless a file enters it.
const CHECK_EVERY: Duration = Duration::from_secs(60);

impl Files {
    /// Returns whether this node keeps only files that it has used.
    pub(super) fn is_cache(&self) -> bool {
        self.inner.objects.is_some() || self.inner.consensus.is_worker_node()
    }

    /// Removes files from the cache while it is too large.
    pub(super) async fn bound_cache(&self) {
        while self.is_cache() {
            let mut kept = BTreeSet::new();
            while let Some(hash) = self
                .inner
                .store
                .surplus(self.inner.limits.cache_bytes, &kept)
            {
                match self.evict(hash).await {
                    Ok(true) => debug!(%hash, "file removed from the cache"),
                    Ok(false) => drop(kept.insert(hash)),
                    Err(error) => {
                        warn!(%error, "the cache of files is too large");
                        break;
                    }
                }
            }
            let _ = timeout(CHECK_EVERY, self.inner.cached.notified()).await;
        }
    }

    /// Removes a file from the cache. Returns `false` if it may be nowhere else, and no record names
    /// it: it is being uploaded, or will be removed soon.
    async fn evict(&self, hash: FileHash) -> Result<bool, Error> {
        let storage = self.inner.objects.as_ref().map(|objects| &objects.storage);
        let is_stored = match storage {
            Some(storage) => storage.has(hash).await.map_err(not_stored)?,
            None => false,
        };
        if !is_stored {
            let named = ledger::read_few(&self.inner.consensus, move |view| view.has_file(hash));
            if !named.await? {
                return Ok(false);
            }
            if let Some(storage) = storage {
                self.store_object(storage, hash).await?;
            }
        }
        Ok(self.inner.store.remove(hash, Duration::ZERO).await?)
    }
}
