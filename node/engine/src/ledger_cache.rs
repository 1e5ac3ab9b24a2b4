//! A value that is derived from the ledger, and kept in memory for frequent use.

use std::sync::Arc;

use tokio::sync::{Mutex, watch};

use crate::ledger::ReadFailed;

/// The latest value that was read. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct LedgerCache<T> {
    value: watch::Sender<T>,
    reading: Arc<Mutex<()>>,
}

impl<T: Clone> LedgerCache<T> {
    pub(crate) fn new(value: T) -> Self {
        Self {
            value: watch::Sender::new(value),
            reading: Arc::default(),
        }
    }

    pub(crate) fn current(&self) -> T {
        self.value.borrow().clone()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<T> {
        self.value.subscribe()
    }

    /// Replaces the value with the result of `read`, which must not begin before it is polled.
    ///
    /// Calls take turns. Otherwise a slow read could replace the result of a later one, and its
    /// outdated value would stay until the next change.
    pub(crate) async fn refresh(
        &self,
        read: impl Future<Output = Result<T, ReadFailed>>,
    ) -> Result<(), ReadFailed> {
        let _turn = self.reading.lock().await;
        self.value.send_replace(read.await?);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::future::maybe_done;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn slow_read_does_not_replace_a_later_one() {
        let cache = LedgerCache::new("initial");
        let clone = cache.clone();
        let (answer, slow) = oneshot::channel();
        let mut first = pin!(cache.refresh(async { Ok(slow.await.unwrap()) }));
        let mut second = pin!(maybe_done(clone.refresh(async { Ok("new") })));
        assert!(futures::poll!(&mut first).is_pending());
        let _ = futures::poll!(&mut second);

        answer.send("old").unwrap();
        first.await.unwrap();
        second.await;
        assert_eq!(cache.current(), "new");
    }
}
