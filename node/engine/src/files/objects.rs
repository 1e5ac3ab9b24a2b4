//! Files in an object storage. The storage has all files, and the disk of each node is a cache.
//!
//! - An upload is accepted once the storage has confirmed it.
//! - The leader removes objects that nothing needs, and stores files that only nodes have, such as
//!   those from the time before the storage.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorun_ledger::FileHash;
use quorun_objects::{Error as StorageError, ObjectStorage};
use quorun_proto::v1::{PeerReport, StoredFiles};
use tokio::time::timeout;
use tracing::{debug, info, warn};
use uuid::Uuid;

use super::{Error, Files};
use crate::ledger;

/// Objects of a storage, by the file whose content they have.
type Stored = BTreeMap<FileHash, BTreeSet<Uuid>>;

/// Settings of a node with an object storage.
#[derive(Clone, Debug)]
pub struct Objects {
    /// The storage.
    pub storage: ObjectStorage,
    /// Interval between two searches for objects that nothing needs, and the time for which they are
    /// kept at least. An upload must be able to add its record in this time.
    pub sweep: Duration,
}

/// Objects that nothing needs, with the time since when this is known.
#[derive(Debug, Default)]
struct Unneeded(BTreeMap<(FileHash, Uuid), Instant>);

impl Unneeded {
    /// Compares the objects with the files of the ledger. Returns the objects that nothing has needed
    /// in any comparison of the last `grace`.
    fn update(
        &mut self,
        named: &BTreeSet<FileHash>,
        stored: Stored,
        grace: Duration,
    ) -> Vec<(FileHash, Uuid)> {
        let mut now = BTreeMap::new();
        for (hash, mut objects) in stored {
            if named.contains(&hash) {
                // The others are from earlier uploads of the same file.
                objects.pop_last();
            }
            for object in objects {
                let since = self.0.get(&(hash, object)).copied();
                now.insert((hash, object), since.unwrap_or_else(Instant::now));
            }
        }
        self.0 = now;
        let old = self.0.iter().filter(|(_, since)| since.elapsed() >= grace);
        old.map(|(object, _)| *object).collect()
    }
}

#[expect(
    clippy::needless_pass_by_value,
    reason = "it is an argument of `map_err`"
)]
pub(super) fn not_stored(error: StorageError) -> Error {
    Error::NotStored(error.to_string())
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
        if inner.disk.low().is_some() {
            return Err(Error::DiskFull);
        }
        let upload = inner.store.upload().await?;
        match storage.fetch(hash, upload).await {
            Ok(()) => {
                inner.copied.fetch_add(1, Ordering::Relaxed);
                inner.changed().insert(hash);
                inner.cached.notify_one();
                Ok(())
            }
            Err(StorageError::Missing) => Err(Error::Unavailable(hash)),
            Err(StorageError::Disk(error)) => Err(error.into()),
            Err(error) => {
                warn!(%hash, storage = storage.url(), %error, "a file could not be read");
                let reason = format!("the object storage: {error}");
                Err(Error::NotCopied { hash, reason })
            }
        }
    }

    /// Keeps the objects as the ledger has the files, while this node leads.
    pub(super) async fn tend_objects(&self, objects: &Objects) {
        let mut status = self.inner.consensus.status();
        while status.wait_for(|now| now.leading).await.is_ok() {
            let mut unneeded = Unneeded::default();
            while status.borrow_and_update().leading {
                if let Err(error) = self.sweep(objects, &mut unneeded).await {
                    let storage = objects.storage.url();
                    warn!(storage, %error, "the object storage was not compared with the ledger");
                }
                let _ = timeout(objects.sweep, status.wait_for(|now| !now.leading)).await;
            }
        }
    }

    async fn sweep(&self, objects: &Objects, unneeded: &mut Unneeded) -> Result<(), Error> {
        let Objects { storage, sweep } = objects;
        let (named, stored) = self.store_all_objects(storage).await?;
        for (hash, object) in unneeded.update(&named, stored, *sweep) {
            storage.remove(hash, object).await.map_err(not_stored)?;
            debug!(%hash, %object, "object removed");
        }
        Ok(())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_object_of_a_file_is_kept_and_others_after_a_time() {
        let file = |n| FileHash::new([n; 32]);
        let object = |n| Uuid::from_u128(n);
        let named = [file(1), file(2)].into();
        let stored = || {
            let all = [
                (file(1), [object(1), object(2)].into()),
                (file(2), [object(3)].into()),
                (file(3), [object(4), object(5)].into()),
            ];
            BTreeMap::from(all)
        };
        let mut unneeded = Unneeded::default();
        let hour = Duration::from_secs(3_600);
        assert_eq!(unneeded.update(&named, stored(), hour), []);
        let old = [
            (file(1), object(1)),
            (file(3), object(4)),
            (file(3), object(5)),
        ];
        assert_eq!(unneeded.update(&named, stored(), Duration::ZERO), old);
        // A file that has got a record in time starts anew.
        let all = [file(1), file(2), file(3)].into();
        unneeded.update(&all, stored(), hour);
        let since = unneeded.0.keys().copied().collect::<Vec<_>>();
        assert_eq!(since, [(file(1), object(1)), (file(3), object(4))]);
    }
}
