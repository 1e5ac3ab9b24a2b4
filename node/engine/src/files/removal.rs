//! Removal of files on request, unless something needs them.

use futures::future::BoxFuture;
use quorun_ledger::view::{FileUsers, Selecting};
use quorun_ledger::{Command, Rejection, Reply};
use quorun_model::FileHash;

use super::{Error, Files};
use crate::ledger;

impl Files {
    /// Returns what needs an owner's file, according to this node's ledger.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub fn users(&self, owner: String, hash: FileHash) -> BoxFuture<'_, Result<FileUsers, Error>> {
        Box::pin(async move {
            let users = ledger::read(&self.inner.consensus, move |view| {
                view.file_users(&owner, hash, &mut Selecting::default())
            });
            Ok(users.await?)
        })
    }

    /// Removes a file of one owner, or of all owners.
    ///
    /// # Errors
    /// Returns an error if there is no such file, if it is needed, or if the cluster did not confirm.
    pub fn remove(&self, only: Option<String>, hash: FileHash) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let inner = &self.inner;
            // The ledger checks this as well, but not under older rules.
            self.check_unneeded(only.clone(), hash).await?;
            // A request for an unknown file adds nothing to the log.
            if inner.find(only.as_deref(), hash).await?.is_none() {
                return Err(Error::NotFound(hash));
            }
            let command = Command::RemoveFile {
                only: only.clone(),
                hash,
            };
            match inner.propose(command).await? {
                Reply::FileRemoved => {
                    // This node's ledger may be behind, and would still show the file.
                    let _ = inner.linearize().await;
                    Ok(())
                }
                Reply::Rejected(Rejection::UnknownFile) => Err(Error::NotFound(hash)),
                Reply::Rejected(Rejection::FileNeeded) => {
                    self.check_unneeded(only.clone(), hash).await?;
                    // The user has come and gone since the first check.
                    Err(Error::Needed {
                        hash,
                        owner: only.unwrap_or_default(),
                        users: FileUsers::default(),
                    })
                }
                _ => Err(Error::Unconfirmed),
            }
        })
    }

    async fn check_unneeded(&self, only: Option<String>, hash: FileHash) -> Result<(), Error> {
        self.inner.linearize().await?;
        let needed = ledger::read(&self.inner.consensus, move |view| {
            view.needed_file(only.as_deref(), hash)
        });
        match needed.await? {
            Some((owner, users)) => Err(Error::Needed { hash, owner, users }),
            None => Ok(()),
        }
    }
}
