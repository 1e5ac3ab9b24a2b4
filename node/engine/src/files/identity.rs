//! Random identity of the cluster. The cluster's id follows from the settings, so it does not tell a
//! cluster from an empty one with the same settings. The identity does, and the object storage has it.

use std::time::Duration;

use quorun_ledger::Command;
use tracing::{debug, warn};
use uuid::Uuid;

use super::{Error, Files};
use crate::ledger;

/// Interval at which a node looks whether the cluster has an identity, or can get one.
const EVERY: Duration = Duration::from_millis(100);

impl Files {
    /// Returns the identity of the cluster if it has one, and whether it has any stored file. The
    /// read is linearizable unless `stale` is set.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached.
    pub async fn identity(&self, stale: bool) -> Result<(Option<Uuid>, bool), Error> {
        if !stale {
            self.inner.linearize().await?;
        }
        let read = ledger::read_few(&self.inner.consensus, |view| {
            Ok((view.identity()?, view.all_files()?.files > 0))
        });
        Ok(read.await?)
    }

    /// Waits until the cluster has an identity, and returns it.
    pub async fn wait_for_identity(&self) -> Uuid {
        loop {
            if let Ok((Some(identity), _)) = self.identity(true).await {
                return identity;
            }
            tokio::time::sleep(EVERY).await;
        }
    }

    /// Gives the cluster an identity, if this node leads.
    pub(super) async fn draw_identity(&self) {
        let consensus = &self.inner.consensus;
        let mut status = consensus.status();
        while status.wait_for(|now| now.leading).await.is_ok() {
            match ledger::read_few(consensus, |view| view.identity()).await {
                Ok(Some(_)) => return,
                Ok(None) => self.propose_identity().await,
                Err(error) => debug!(%error, "the cluster's identity was not read"),
            }
            tokio::time::sleep(EVERY).await;
        }
    }

    async fn propose_identity(&self) {
        let mut random = [0; 16];
        if let Err(error) = getrandom::fill(&mut random) {
            warn!(%error, "the system has no random numbers for the cluster's identity");
            return;
        }
        let identity = uuid::Builder::from_random_bytes(random).into_uuid();
        if let Err(error) = self.inner.propose(Command::Identify { identity }).await {
            debug!(%error, "the cluster has no identity yet");
        }
    }
}
