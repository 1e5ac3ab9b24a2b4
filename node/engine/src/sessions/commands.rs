//! Properties of a command that a client needs before it types into it.

use quorun_ledger::JobState;

use super::{Error, Run, Sessions, deadline};

impl Sessions {
    /// Returns whether a run has a terminal.
    ///
    /// # Errors
    /// Returns an error if the run is gone.
    pub async fn has_terminal(&self, run: Run) -> Result<bool, Error> {
        Ok(self.spec(run.job).await?.terminal.is_some())
    }

    /// Waits until a run has left the queue.
    ///
    /// # Errors
    /// Returns an error if the run is gone, or stays there.
    pub async fn wait_for_start(&self, run: Run) -> Result<(), Error> {
        let (mut watch, deadline) = (self.node.jobs.watch(run.job), deadline());
        while self.details(run).await?.job.state == JobState::Queued {
            let changed = tokio::time::timeout_at(deadline.into(), watch.changed());
            if changed.await.is_err() {
                return Err(self.late(run.job).await);
            }
        }
        Ok(())
    }
}
