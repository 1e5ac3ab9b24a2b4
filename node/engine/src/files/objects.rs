//! Files in an object storage. The storage has all files, and the disk of each node is a cache.
//!
//! - An upload is accepted once the storage has confirmed it.
//! - The leader removes objects that nothing needs (`sweep`), and stores files that only nodes have, such as
//!   those from the time before the storage.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorun_model::FileHash;
use quorun_objects::{Error as StorageError, ObjectStorage};
use quorun_proto::v1::{PeerReport, StoredFiles};
use tracing::{info, warn};
use uuid::Uuid;

use super::{Error, Files};
use crate::ledger;

/// Objects of a storage, by the file whose content they have.
pub(super) type Stored = BTreeMap<FileHash, BTreeSet<Uuid>>;

/// Settings of a node with an object storage.
#[derive(Clone, Debug)]
pub struct Objects {
    /// The storage.
    pub storage: ObjectStorage,
    /// Interval between two searches for objects that nothing needs, and the time for which they are
    /// kept at least. An upload must be able to add its record in this time.
    pub sweep: Duration,
    /// True if objects that the ledger has never recorded are removed as well.
    pub prune: bool,
}

#[expect(
    clippy::needless_pass_by_value,
    reason = "it is an argument of `map_err`"
)]
pub(super) fn not_stored(error: StorageError) -> Error {
    Error::NotStored(error.to_string())
}

/// Converts the error of a read. It becomes [`Error::Unavailable`] if the storage does not have the
/// file.
pub(super) fn not_read(storage: &ObjectStorage, hash: FileHash, error: StorageError) -> Error {
    match error {
        StorageError::Missing => Error::Unavailable(hash),
        StorageError::Damaged(found) => {
            warn!(%hash, %found, storage = storage.url(), "an object is damaged");
            Error::Damaged { hash, found }
        }
        StorageError::Disk(error) => error.into(),
        error => {
            warn!(%hash, storage = storage.url(), %error, "a file could not be read");
            let reason = format!("the object storage: {error}");
            Error::NotCopied { hash, reason }
        }
    }
}

impl Files {
    /// Returns the URL of the object storage. It is empty if the nodes keep the files.
    #[must_use]
    pub fn store_url(&self) -> &str {
        let objects = self.inner.objects.as_ref();
        objects.map_or("", |objects| objects.storage.url())
    }

    /// Warns of each node that has another storage than this one, once until it changes.
    pub fn compare_stores(&self, peers: &[PeerReport]) {
        let own = self.store_url();
        let stores = self.inner.stores.lock();
        let mut stores = stores.unwrap_or_else(PoisonError::into_inner);
        for report in peers.iter().filter_map(|peer| peer.report.as_ref()) {
            let Some(StoredFiles { store, .. }) = &report.files else {
                continue;
            };
            let before = stores.insert(report.id, store.clone());
            if store != own && before.as_ref() != Some(store) {
                warn!(
                    node = report.id,
                    its = store,
                    own,
                    "the nodes should have the same --file-store"
                );
            }
        }
    }

    /// Stores a file in the object storage, from this node's copy or that of another node.
    pub(super) async fn store_object(
        &self,
        storage: &ObjectStorage,
        hash: FileHash,
    ) -> Result<(), Error> {
        let content = self.reader(hash).await?;
        match storage.store(hash, &content).await {
            Ok(()) => Ok(()),
            Err(StorageError::Copy(error)) => {
                self.report_damage(hash, &error);
                Err(Error::Unavailable(hash))
            }
            Err(error) => {
                warn!(%hash, storage = storage.url(), %error, "a file could not be stored");
                Err(not_stored(error))
            }
        }
    }

    /// Copies a file from the object storage to the cache. Returns [`Error::Unavailable`] if the
    /// storage does not have it.
    pub(super) async fn fetch_object(
        &self,
        storage: &ObjectStorage,
        hash: FileHash,
    ) -> Result<(), Error> {
        let inner = &self.inner;
        let _alone = inner.copying.acquire(hash, 1).await;
        if inner.store.renew(hash) {
            return Ok(());
        }
        self.check_disk(hash).await?;
        let upload = inner.store.upload().await?;
        match storage.fetch(hash, upload).await {
            Ok(()) => {
                inner.copied.fetch_add(1, Ordering::Relaxed);
                inner.changed().insert(hash);
                inner.cached.notify_one();
                Ok(())
            }
            Err(error) => Err(not_read(storage, hash, error)),
        }
    }

    /// Stores all files of the ledger that the storage lacks. Returns the files of the ledger, and
    /// the objects that the storage had before.
    pub(super) async fn store_all_objects(
        &self,
        storage: &ObjectStorage,
    ) -> Result<(BTreeSet<FileHash>, Stored), Error> {
        self.inner.linearize().await?;
        // The ledger is read first. All its files are in the storage by now, unless they are from
        // the time before it.
        let named = ledger::read(&self.inner.consensus, |view| {
            let mut named = BTreeSet::new();
            while let Some(hash) = view.next_file(named.last().copied())? {
                named.insert(hash);
            }
            Ok(named)
        });
        let named = named.await?;
        let stored = storage.list().await.map_err(not_stored)?;
        let mut moved = 0;
        for hash in named.iter().filter(|hash| !stored.contains_key(hash)) {
            match self.store_object(storage, *hash).await {
                Ok(()) => moved += 1,
                // No copy is left, or the record was removed meanwhile.
                Err(Error::Unavailable(_)) => {}
                Err(error) => return Err(error),
            }
        }
        if moved > 0 {
            info!(moved, "all stored files are in the object storage now");
        }
        Ok((named, stored))
    }
}
