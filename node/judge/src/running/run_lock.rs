//! Pauses in which one run has the node to itself.

use std::sync::Arc;
use std::time::Duration;

use quorun_sandbox::attempt::deadline::Step;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

/// Longest wait for other runs to end. The run then takes place beside them.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// More runs than a node ever has at once.
const ALL: u32 = 1 << 20;

/// The share of the node that a run asks for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Access {
    /// Other programs may run beside it.
    Shared,
    /// No other program runs, so that its time is not disturbed.
    Exclusive,
}

/// Lets a run have the node to itself. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct RunLock(Arc<Semaphore>);

impl Default for RunLock {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(ALL as usize)))
    }
}

impl RunLock {
    /// Waits until a run may begin. The permit must be kept until it has ended. After [`MAX_WAIT`] or a
    /// cancellation there is no permit, and the run goes ahead without one.
    pub(crate) async fn acquire(
        &self,
        access: Access,
        cancel: &CancellationToken,
    ) -> Option<OwnedSemaphorePermit> {
        let _step = Step::begin(MAX_WAIT);
        let permit = self.0.clone().acquire_many_owned(match access {
            Access::Shared => 1,
            Access::Exclusive => ALL,
        });
        cancel
            .run_until_cancelled(tokio::time::timeout(MAX_WAIT, permit))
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
        let run_lock = RunLock::default();
        let cancel = CancellationToken::new();
        let other = run_lock.acquire(Access::Shared, &cancel).await.unwrap();
        assert!(run_lock.acquire(Access::Exclusive, &cancel).await.is_none());
        drop(other);
        let _alone = run_lock.acquire(Access::Exclusive, &cancel).await.unwrap();
        assert!(
            run_lock
                .acquire(Access::Shared, &cancel)
                .now_or_never()
                .is_none()
        );
    }
}
