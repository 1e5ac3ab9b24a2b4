//! Removal of objects that nothing needs, by the leader.
//!
//! The ledger keeps a marker of each file that is gone, until the storage has no object of it. An
//! object with neither a record nor a marker is *unrecorded*. Its upload may have failed, but it may
//! also be the only copy of a file that a newer ledger knows. So it stays unless the operator says
//! otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use quorun_ledger::Command;
use quorun_model::FileHash;
use tokio::time::timeout;
use tracing::{debug, info, warn};
use uuid::Uuid;

use super::objects::{Stored, not_stored};
use super::{Error, Files, Objects};
use crate::ledger;

/// Interval at which a leader without an object storage removes the markers.
const FORGET_EVERY: Duration = Duration::from_secs(60);
/// Maximum number of markers that one command removes.
const AT_ONCE: usize = 500;

/// State that the leader keeps from one sweep to the next.
#[derive(Debug, Default)]
struct Unneeded {
    /// Objects that nothing needs, with the time since when this is known.
    since: BTreeMap<(FileHash, Uuid), Instant>,
    /// Number of unrecorded objects that was logged last.
    unrecorded: usize,
}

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
                let since = self.since.get(&(hash, object)).copied();
                now.insert((hash, object), since.unwrap_or_else(Instant::now));
            }
        }
        self.since = now;
        let old = self
            .since
            .iter()
            .filter(|(_, since)| since.elapsed() >= grace);
        old.map(|(object, _)| *object).collect()
    }
}

impl Files {
    /// Keeps the objects as the ledger has the files, while this node leads.
    pub(super) async fn sweep_while_leading(&self) {
        let objects = self.inner.objects.as_ref();
        let every = objects.map_or(FORGET_EVERY, |objects| objects.sweep);
        let mut status = self.inner.consensus.status();
        while status.wait_for(|now| now.leading).await.is_ok() {
            let mut unneeded = Unneeded::default();
            while status.borrow_and_update().leading {
                if let Some(objects) = objects
                    && let Err(error) = self.sweep(objects, &mut unneeded).await
                {
                    let storage = objects.storage.url();
                    warn!(storage, %error, "unused objects were not removed from the object storage");
                }
                let _ = timeout(every, status.wait_for(|now| !now.leading)).await;
                if objects.is_none()
                    && status.borrow().leading
                    && let Err(error) = self.forget_all().await
                {
                    debug!(%error, "the markers of removed files stay for now");
                }
            }
        }
    }

    async fn sweep(&self, objects: &Objects, unneeded: &mut Unneeded) -> Result<(), Error> {
        let storage = &objects.storage;
        // The markers are read before the objects, so that the list has all objects of their files.
        let (mut gone, until_ms) = self.gone_files().await?;
        let (named, stored) = self.store_all_objects(storage).await?;
        let mut left: BTreeMap<_, _> = stored
            .iter()
            .map(|(hash, all)| (*hash, all.len()))
            .collect();
        let old = unneeded.update(&named, stored, objects.sweep);
        // A file can have been removed between the two reads of the ledger.
        let (gone_now, _) = self.gone_files().await?;
        let (removable, unrecorded): (Vec<_>, Vec<_>) = old.into_iter().partition(|(hash, _)| {
            objects.prune || named.contains(hash) || gone_now.contains(hash)
        });
        if std::mem::replace(&mut unneeded.unrecorded, unrecorded.len()) < unrecorded.len() {
            info!(
                objects = unrecorded.len(),
                "objects that this cluster has never recorded stay in the object storage; --file-store-prune removes them"
            );
        }
        if !removable.is_empty() && !self.owns(objects).await? {
            warn!(
                storage = storage.url(),
                "the object quorun-cluster does not name this cluster, so no object is removed"
            );
            return Ok(());
        }
        for (hash, object) in removable {
            storage.remove(hash, object).await.map_err(not_stored)?;
            left.entry(hash).and_modify(|left| *left -= 1);
            debug!(%hash, %object, "object removed");
        }
        gone.retain(|hash| named.contains(hash) || left.get(hash).is_none_or(|left| *left == 0));
        self.forget(gone, until_ms).await
    }

    /// Returns whether the storage has the identity of this cluster, or both have none yet. Another
    /// cluster may have taken it over since this node started.
    async fn owns(&self, objects: &Objects) -> Result<bool, Error> {
        let claim = objects.storage.owner().await.map_err(not_stored)?;
        let (own, _) = self.identity(false).await?;
        let own = own.map(|identity| identity.to_string());
        Ok(claim.is_some_and(|claim| claim.identity == own))
    }

    /// Returns the files that are gone, and a time of the ledger from before it was read.
    async fn gone_files(&self) -> Result<(BTreeSet<FileHash>, u64), Error> {
        let read = ledger::read(&self.inner.consensus, |view| {
            let time_ms = view.counters()?.steady_ms();
            Ok((view.gone_files()?, time_ms))
        });
        Ok(read.await?)
    }

    /// Removes all markers, unless another member has an object storage.
    async fn forget_all(&self) -> Result<(), Error> {
        let members = self.members();
        let has_storage = {
            let stores = self.inner.stores.lock();
            let stores = stores.unwrap_or_else(PoisonError::into_inner);
            let mut urls = members.iter().filter_map(|node| stores.get(node));
            urls.any(|url| !url.is_empty())
        };
        if has_storage {
            return Ok(());
        }
        let (gone, until_ms) = self.gone_files().await?;
        self.forget(gone, until_ms).await
    }

    /// Removes markers. There are some only if all nodes know the command.
    async fn forget(&self, gone: BTreeSet<FileHash>, until_ms: u64) -> Result<(), Error> {
        for files in Vec::from_iter(gone).chunks(AT_ONCE) {
            let files = files.to_vec();
            let command = Command::ForgetFiles { files, until_ms };
            self.inner.propose(command).await?;
        }
        Ok(())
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
        let since = unneeded.since.keys().copied().collect::<Vec<_>>();
        assert_eq!(since, [(file(1), object(1)), (file(3), object(4))]);
    }
}
