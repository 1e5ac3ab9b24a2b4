//! Slots of the node. Each job has one. A job can borrow others for its test cases, as long as no
//! further job needs them.
//!
//! The ledger assigns jobs as if no slot was borrowed. A new job therefore takes a borrowed slot back
//! at once, and never waits for it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Time for which a slot must have been free before it can be borrowed. A job that waits in the queue
/// gets the slot of another one sooner than that.
const SETTLED: Duration = Duration::from_millis(100);

/// Longest wait for a slot.
const PATIENCE: Duration = Duration::from_secs(30);

/// The slots of the node. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Slots {
    state: Arc<Mutex<State>>,
    /// Signals that a slot is free.
    freed: Arc<Notify>,
}

#[derive(Debug)]
struct State {
    /// Free slots with the time since when they have been free, the longest first.
    free: Vec<(Instant, usize)>,
    /// Borrowed slots by number.
    borrowed: BTreeMap<u64, Borrowed>,
    next: u64,
}

#[derive(Debug)]
struct Borrowed {
    /// Time since when no job has had the slot.
    free_since: Instant,
    index: usize,
    /// Ends the run in the slot.
    cancel: CancellationToken,
}

/// Slot of a job.
#[derive(Debug)]
pub(crate) struct JobSlot {
    slots: Slots,
    /// `None` if the node had more jobs than slots when this one began.
    pub(crate) index: Option<usize>,
}

/// Slot that a job has borrowed.
#[derive(Debug)]
pub(crate) struct SpareSlot {
    slots: Slots,
    number: u64,
    pub(crate) index: usize,
    cancel: CancellationToken,
}

impl Slots {
    pub(crate) fn new(slots: usize) -> Self {
        Self {
            state: Arc::new(Mutex::new(State {
                free: std::iter::repeat(Instant::now()).zip(0..slots).collect(),
                borrowed: BTreeMap::new(),
                next: 0,
            })),
            freed: Arc::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the slot of a new job. If none is free, the one that was borrowed last is taken back.
    pub(crate) fn take(&self) -> JobSlot {
        let mut state = self.state();
        let index = state.free.pop().map(|(_, index)| index).or_else(|| {
            let (_, borrowed) = state.borrowed.pop_last()?;
            borrowed.cancel.cancel();
            Some(borrowed.index)
        });
        JobSlot {
            slots: self.clone(),
            index,
        }
    }

    /// Like [`take`](Self::take), but waits a while if all slots have jobs. The node's own jobs, which
    /// ask languages for their versions, are unknown to the ledger.
    pub(crate) async fn take_own(&self) -> JobSlot {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let freed = self.freed.notified();
            let slot = self.take();
            if slot.index.is_some() || tokio::time::timeout_at(deadline, freed).await.is_err() {
                return slot;
            }
        }
    }

    /// Waits until a slot can be borrowed. A run in it must end when its token, a child of `cancel`, is
    /// cancelled.
    pub(crate) async fn borrow(&self, cancel: &CancellationToken) -> SpareSlot {
        loop {
            let freed = self.freed.notified();
            tokio::pin!(freed);
            // From here on, no free slot is missed.
            freed.as_mut().enable();
            let settled = match self.try_borrow(cancel) {
                Ok(slot) => return slot,
                Err(settled) => settled,
            };
            let settles = async {
                match settled {
                    Some(settled) => tokio::time::sleep_until(settled).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = freed => {}
                () = settles => {}
            }
        }
    }

    /// Borrows a slot. If that is not possible now, returns when it may be, unless a job must end
    /// first.
    fn try_borrow(&self, cancel: &CancellationToken) -> Result<SpareSlot, Option<Instant>> {
        let mut state = self.state();
        let (free_since, index) = *state.free.first().ok_or(None)?;
        let settled = free_since + SETTLED;
        if Instant::now() < settled {
            return Err(Some(settled));
        }
        state.free.remove(0);
        let (number, cancel) = (state.next, cancel.child_token());
        state.next += 1;
        let borrowed = Borrowed {
            free_since,
            index,
            cancel: cancel.clone(),
        };
        state.borrowed.insert(number, borrowed);
        Ok(SpareSlot {
            slots: self.clone(),
            number,
            index,
            cancel,
        })
    }
}

impl SpareSlot {
    /// Returns the token that ends the run in the slot.
    pub(crate) fn cancel(&self) -> &CancellationToken {
        &self.cancel
    }

    /// Returns whether a job has got the slot.
    pub(crate) fn is_needed(&self) -> bool {
        !self.slots.state().borrowed.contains_key(&self.number)
    }
}

impl Drop for JobSlot {
    fn drop(&mut self) {
        if let Some(index) = self.index {
            self.slots.state().free.push((Instant::now(), index));
            self.slots.freed.notify_waiters();
        }
    }
}

impl Drop for SpareSlot {
    fn drop(&mut self) {
        let mut state = self.slots.state();
        if let Some(Borrowed { free_since, .. }) = state.borrowed.remove(&self.number) {
            let behind = state
                .free
                .partition_point(|(since, _)| *since <= free_since);
            state.free.insert(behind, (free_since, self.index));
            drop(state);
            self.slots.freed.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn new_job_takes_borrowed_slot_back() {
        let slots = Slots::new(3);
        let job = slots.take();
        let over = CancellationToken::new();
        assert!(slots.borrow(&over).now_or_never().is_none());
        let [first, second] = [slots.borrow(&over).await, slots.borrow(&over).await];
        assert!(slots.borrow(&over).now_or_never().is_none());
        let new = slots.take();
        assert!(second.is_needed() && second.cancel().is_cancelled());
        assert!(!first.is_needed() && !first.cancel().is_cancelled());
        drop(second);
        // The slot of a job that has ended is first offered to waiting jobs.
        drop(job);
        assert!(slots.borrow(&over).now_or_never().is_none());
        let again = slots.borrow(&over).await;
        drop([first, again]);
        // These slots were free for long.
        assert!(slots.borrow(&over).now_or_never().is_some());
        // There can be more jobs than slots for a moment, but not more borrowed ones.
        let jobs = [(); 4].map(|()| slots.take());
        drop((new, jobs));
        assert_eq!(slots.state().free.len(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn borrowed_slot_ends_with_its_job() {
        let slots = Slots::new(1);
        let over = CancellationToken::new();
        let slot = slots.borrow(&over).await;
        over.cancel();
        assert!(slot.cancel().is_cancelled() && !slot.is_needed());
    }

    #[tokio::test(start_paused = true)]
    async fn pinned_job_waits_for_its_own_slot() {
        let slots = Slots::new(1);
        let first = slots.take();
        assert_eq!(slots.take_own().await.index, None);
        let (second, ()) = tokio::join!(biased; slots.take_own(), async { drop(first) });
        assert_eq!(second.index, Some(0));
    }
}
