//! Removal of a finished job before its retention period is over.

use futures::future::BoxFuture;
use quorun_ledger::{Command, Rejection, Reply};
use quorun_model::JobId;

use super::{Error, Jobs};
use crate::ledger;

impl Jobs {
    /// Removes a finished job together with its submission and output.
    ///
    /// # Errors
    /// Returns an error if there is no such job, it has not finished, its callback is still to be
    /// delivered, or the cluster did not confirm.
    pub fn purge(&self, job: JobId) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let inner = &self.inner;
            inner.linearize().await?;
            let exists = ledger::read_few(&inner.consensus, move |view| {
                Ok(view.job(job)?.is_some() || view.grade(job)?.is_some())
            })
            .await?;
            if !exists {
                return Err(Error::NotFound(job));
            }
            match inner.propose(Command::Purge { job }, job).await? {
                Reply::Purged => Ok(()),
                Reply::Rejected(Rejection::UnknownJob) => Err(Error::NotFound(job)),
                Reply::Rejected(Rejection::NotFinished) => Err(Error::Unfinished(job)),
                Reply::Rejected(Rejection::Undelivered) => Err(Error::Undelivered(job)),
                _ => Err(Error::Unknown { job }),
            }
        })
    }
}
