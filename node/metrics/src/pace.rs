//! The pace of operations that can block, such as syncs of a disk.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Number of finished operations whose durations are kept.
const RECENT: usize = 3;
/// Time for which a slow operation is remembered, however many quick ones follow it.
const PEAK_KEPT: Duration = Duration::from_secs(10);

/// Record of one kind of operations. It can be read while they block. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Pace(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// Starts of the unfinished operations, oldest first.
    unfinished: Vec<Instant>,
    recent: [Duration; RECENT],
    last_end: Option<Instant>,
    /// End and duration of the slowest operation within [`PEAK_KEPT`].
    peak: Option<(Instant, Duration)>,
}

/// Reading of a [`Pace`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Times {
    /// Age of the oldest unfinished operation.
    pub pending: Duration,
    /// Time for which operations have been pending while none has finished.
    pub stalled: Duration,
    /// Shortest duration of the last three operations. One slow operation does not raise it.
    pub fastest: Duration,
    /// Longest duration of the operations that have finished lately.
    pub slowest: Duration,
}

/// An unfinished operation. It ends when it is dropped.
#[derive(Debug)]
#[must_use = "an operation ends when it is dropped"]
pub struct Operation {
    pace: Pace,
    began: Instant,
}

impl Pace {
    /// Records the start of an operation.
    pub fn begin(&self) -> Operation {
        let mut state = self.0.lock();
        let began = Instant::now();
        state.unfinished.push(began);
        Operation {
            pace: self.clone(),
            began,
        }
    }

    /// Awaits a future as one operation.
    pub async fn measure<T>(&self, work: impl Future<Output = T>) -> T {
        let _operation = self.begin();
        work.await
    }

    /// Returns the current reading.
    #[must_use]
    pub fn times(&self) -> Times {
        let state = self.0.lock();
        let pending = state
            .unfinished
            .first()
            .map_or(Duration::ZERO, Instant::elapsed);
        Times {
            pending,
            stalled: state
                .last_end
                .map_or(pending, |end| end.elapsed().min(pending)),
            fastest: state.recent.into_iter().fold(Duration::MAX, Duration::min),
            slowest: state.recent.into_iter().fold(state.peak(), Duration::max),
        }
    }
}

impl State {
    fn peak(&self) -> Duration {
        match self.peak {
            Some((end, took)) if end.elapsed() < PEAK_KEPT => took,
            _ => Duration::ZERO,
        }
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        let now = Instant::now();
        let took = now - self.began;
        let mut state = self.pace.0.lock();
        if let Some(index) = state
            .unfinished
            .iter()
            .position(|began| *began == self.began)
        {
            state.unfinished.remove(index);
        }

        state.recent.rotate_right(1);
        state.recent[0] = took;
        state.last_end = Some(now);
        if took >= state.peak() {
            state.peak = Some((now, took));
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn unfinished_operation_is_visible() {
        let pace = Pace::default();
        let blocked = pace.begin();
        pace.measure(advance(2 * SECOND)).await;
        advance(SECOND).await;
        assert_eq!(pace.times().pending, 3 * SECOND);
        assert_eq!(pace.times().stalled, SECOND);

        drop(blocked);
        advance(SECOND).await;
        assert_eq!(pace.times().pending, Duration::ZERO);
        assert_eq!(pace.times().stalled, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_operation_is_remembered_for_a_while() {
        let pace = Pace::default();
        pace.measure(advance(4 * SECOND)).await;
        assert_eq!(pace.times().fastest, Duration::ZERO);
        for _ in 0..RECENT {
            pace.measure(advance(SECOND)).await;
        }
        assert_eq!(pace.times().fastest, SECOND);
        assert_eq!(pace.times().slowest, 4 * SECOND);

        advance(PEAK_KEPT).await;
        assert_eq!(pace.times().slowest, SECOND);
    }
}
