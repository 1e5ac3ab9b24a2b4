//! Files of a caller, including those that it [inherits](Principal::inherits) from the
//! time before the cluster had tokens. Its own come first. A job can use only what its owner has, so
//! the first job that needs an inherited file gives the owner a copy.

use futures::future::BoxFuture;
use quorun_model::FileHash;

use super::{Error, Files, OwnedFile};
use crate::caller::Principal;

impl Files {
    /// Returns a file that the caller wants to read.
    ///
    /// # Errors
    /// Returns an error if the caller has no access to such a file, or the cluster cannot be reached.
    pub fn visible_to<'a>(
        &'a self,
        caller: &'a Principal,
        hash: FileHash,
    ) -> BoxFuture<'a, Result<OwnedFile, Error>> {
        Box::pin(async move {
            // This node's ledger may still have a file that was removed through another. Without a
            // majority, the files that it has are still served.
            let _ = self.inner.linearize().await;
            match self.get(caller.only(), hash).await {
                Err(Error::NotFound(_)) if caller.inherits() => self.get(Some(""), hash).await,
                found => found,
            }
        })
    }

    /// Returns a file for a job or a problem of the caller.
    pub(crate) async fn usable_by(
        &self,
        caller: &Principal,
        hash: FileHash,
    ) -> Result<OwnedFile, Error> {
        let owner = caller.owner_name();
        match self.get(Some(owner), hash).await {
            Err(Error::NotFound(_)) if caller.inherits() => {
                self.get(Some(""), hash).await?;
                self.share_with(owner, vec![hash]).await?;
                self.get(Some(owner), hash).await
            }
            found => found,
        }
    }

    /// Returns the hash of the caller's file with this name.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached.
    pub fn named_by<'a>(
        &'a self,
        caller: &'a Principal,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<FileHash>, Error>> {
        Box::pin(async move {
            match self.named(caller.owner_name(), name).await? {
                None if caller.inherits() => self.named("", name).await,
                found => Ok(found),
            }
        })
    }
}
