//! Pauses in which one run has the node to itself.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::deadline::Step;

/// Longest wait for other runs to end. The run then takes place beside them.
const PATIENCE: Duration = Duration::from_secs(10);

/// More runs than a node ever has at once.
const ALL: u32 = 1 << 20;

/// Lets a run have the node to itself. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Quiet(Arc<Semaphore>);

impl Default for Quiet {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(ALL as usize)))
    }
}

impl Quiet {
    /// Waits until a run may begin. The permit must be kept until it has ended.
    pub(crate) async fn enter(
        &self,
        alone: bool,
        cancel: &CancellationToken,
    ) -> Option<OwnedSemaphorePermit> {
        let _step = Step::begin(PATIENCE);
        let permit = self
            .0
            .clone()
            .acquire_many_owned(if alone { ALL } else { 1 });
        cancel
            .run_until_cancelled(tokio::time::timeout(PATIENCE, permit))
            .await?
            .ok()?
            .ok()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn second_run_is_alone_but_does_not_wait_for_ever() {
        let (quiet, cancel) = (Quiet::default(), CancellationToken::new());
        let other = quiet.enter(false, &cancel).await.unwrap();
        assert!(quiet.enter(true, &cancel).await.is_none());
        drop(other);
        let _alone = quiet.enter(true, &cancel).await.unwrap();
        assert!(quiet.enter(false, &cancel).now_or_never().is_none());
    }
}
