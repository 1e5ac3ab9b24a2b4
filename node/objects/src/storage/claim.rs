//! The object `quorun-cluster`, which names the cluster to which a storage belongs.
//!
//! It has the cluster's id, and behind a space its identity. Programs that do not know identities
//! accept only the id alone, so the identity is added when no such node is left.

use futures::TryStreamExt as _;
use object_store::path::Path;
use object_store::{ObjectStoreExt as _, PutMode};
use quorun_model::FileHash;

use super::ObjectStorage;
use crate::error::Error;

/// Name of the object.
const NAME: &str = "quorun-cluster";

/// The cluster to which a storage belongs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// Id of the cluster. All clusters with the same settings have the same one.
    pub cluster: String,
    /// Random identity of the cluster, once it has one.
    pub identity: Option<String>,
}

impl ObjectStorage {
    fn claim_path(&self) -> Path {
        self.inner.prefix.clone().join(NAME)
    }

    /// Returns the cluster to which the storage belongs, if it belongs to one.
    ///
    /// # Errors
    /// Returns an error if the storage cannot be read.
    pub async fn owner(&self) -> Result<Option<Claim>, Error> {
        // A missing bucket has no objects, but it cannot be listed.
        self.has(FileHash::new([0; 32])).await?;
        let read = async {
            match self.inner.store.get(&self.claim_path()).await {
                Ok(found) => found.bytes().await.map(Some),
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                Err(error) => Err(error),
            }
        };
        Ok(self.step(read).await?.map(|content| {
            let text = String::from_utf8_lossy(&content);
            let mut words = text.split_whitespace().map(str::to_owned);
            Claim {
                cluster: words.next().unwrap_or_default(),
                identity: words.next(),
            }
        }))
    }

    /// Makes the storage belong to a cluster, unless it belongs to one.
    ///
    /// # Errors
    /// Returns an error if the storage cannot be written.
    pub async fn own(&self, cluster: &str) -> Result<(), Error> {
        let (store, path) = (&self.inner.store, self.claim_path());
        let content = format!("{cluster}\n");
        let create = store.put_opts(&path, content.clone().into(), PutMode::Create.into());
        // Servers that do not know conditions refuse them in different ways.
        let created = self.step(async { Ok(create.await.is_ok()) }).await?;
        if !created && self.owner().await?.is_none() {
            self.step(store.put(&path, content.into())).await?;
        }
        Ok(())
    }

    /// Adds the identity of the cluster to which the storage belongs.
    ///
    /// # Errors
    /// Returns an error if the storage cannot be written.
    pub async fn identify(&self, cluster: &str, identity: &str) -> Result<(), Error> {
        let (path, content) = (self.claim_path(), format!("{cluster} {identity}\n"));
        let written = self.step(self.inner.store.put(&path, content.into()));
        written.await.map(drop)
    }

    /// Returns whether the storage has files that were stored since it belongs to its cluster.
    ///
    /// # Errors
    /// Returns an error if the storage cannot be read, or belongs to no cluster.
    pub async fn is_used(&self) -> Result<bool, Error> {
        let store = &self.inner.store;
        let claim = self.step(store.get(&self.claim_path())).await?.meta;
        let mut objects = store.list(Some(&self.inner.prefix));
        while let Some(object) = self.step(objects.try_next()).await? {
            if object.last_modified >= claim.last_modified && self.parse(&object).is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
