//! Deadline of an attempt: the guard that ends it whatever it waits for.
//!
//! An attempt is a finite sequence of [steps](Step), such as the runs of its test cases. Each step
//! has a time limit that follows from the job's limits, and enforces it with a timeout of its own.
//! [`supervise`] does not rely on that. It drops the attempt
//!
//! - [`SLACK`] after the limits of all current steps have run out,
//! - [`SLACK`] after the end of the last step, if no other one has begun, and
//! - [`CANCEL_GRACE_S`] seconds after a cancellation.
//!
//! Dropping an attempt discards its sandboxes. The deadline is a task-local value, so steps must run
//! in the attempt's own task. Outside [`supervise`] they have no effect.

use std::cell::RefCell;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

/// Time limit of the pull of an image.
pub const PULL_TIMEOUT: Duration = Duration::from_mins(30);
/// Time that an attempt may spend beyond the limit of a step, or between two steps.
const SLACK: Duration = Duration::from_secs(60);
/// Time in which a cancelled attempt must end, in seconds.
const CANCEL_GRACE_S: u32 = 5;
/// Time that a sandbox gets to stop then. It is shorter, so that the attempt ends by itself.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(3);

tokio::task_local! {
    static LIMITS: RefCell<Limits>;
}

/// Times until which an attempt is known to be on schedule.
struct Limits {
    /// End of the last step, or start of the attempt.
    progress: Instant,
    /// Times at which the limits of the current steps run out.
    steps: Vec<Instant>,
    /// Number of effects that the attempt may have had.
    effects: u32,
    cancel: CancellationToken,
}

impl Limits {
    /// Returns the deadline. The end of a step can bring it forward, but not to before `SLACK` from
    /// then.
    fn deadline(&self) -> Instant {
        let steps = self.steps.iter().copied();
        steps.fold(self.progress, Instant::max) + SLACK
    }
}

/// Reason why an attempt was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Aborted {
    /// The attempt has passed its deadline.
    #[error("it was stalled for {} s beyond its time limits", SLACK.as_secs())]
    Deadline {
        /// See [`has_begun`].
        has_begun: bool,
    },
    /// The attempt went on after its cancellation.
    #[error("it did not stop within {CANCEL_GRACE_S} s after its cancellation")]
    Cancellation,
}

/// Part of an attempt that has a time limit of its own. It lasts until it is dropped.
#[derive(Debug)]
#[must_use = "a step ends when it is dropped"]
pub struct Step {
    limit: Duration,
    until: Instant,
}

impl Step {
    /// Begins a step that takes at most `limit`.
    pub fn begin(limit: Duration) -> Self {
        let until = Instant::now() + limit;
        let _ = LIMITS.try_with(|limits| limits.borrow_mut().steps.push(until));
        Self { limit, until }
    }

    /// Begins a step that should take no time, such as a read from the disk. It has only the slack.
    pub fn brief() -> Self {
        Self::begin(Duration::ZERO)
    }

    /// Grants the step its whole limit again, because it has made progress.
    pub(crate) fn renew(&mut self) {
        *self = Self::begin(self.limit);
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        let _ = LIMITS.try_with(|limits| {
            let mut limits = limits.borrow_mut();
            limits.progress = Instant::now();
            if let Some(index) = limits.steps.iter().position(|until| *until == self.until) {
                limits.steps.swap_remove(index);
            }
        });
    }
}

/// Notes that the current attempt may have an effect, such as the start of its program.
pub fn note_begun() {
    let _ = LIMITS.try_with(|limits| limits.borrow_mut().effects += 1);
}

/// Takes back one [`note_begun`], whose program is known not to have started.
pub(crate) fn note_not_started() {
    let _ = LIMITS.try_with(|limits| limits.borrow_mut().effects -= 1);
}

/// Returns whether the current attempt may have had an effect. If not, it can be repeated freely.
#[must_use]
pub fn has_begun() -> bool {
    LIMITS
        .try_with(|limits| limits.borrow().effects > 0)
        .unwrap_or(true)
}

/// Returns whether the current attempt is cancelled as a whole, so that nobody needs its result.
pub fn is_cancelled() -> bool {
    LIMITS
        .try_with(|limits| limits.borrow().cancel.is_cancelled())
        .unwrap_or(false)
}

/// Runs work that reacts to `cancel` only if its host or its engine responds. Drops it, and returns
/// `None`, if it has not ended in the time that a sandbox gets to stop.
pub async fn until_stop_timeout<T>(
    work: impl Future<Output = T>,
    cancel: &CancellationToken,
) -> Option<T> {
    let overdue = async {
        cancel.cancelled().await;
        sleep(STOP_TIMEOUT).await;
    };
    tokio::select! {
        biased;
        ended = work => Some(ended),
        () = overdue => None,
    }
}

/// Runs an attempt, and drops it if it passes its deadline or ignores `cancel`.
///
/// # Errors
/// Returns an error if the attempt was dropped.
pub async fn supervise<T>(
    attempt: impl Future<Output = T>,
    cancel: &CancellationToken,
) -> Result<T, Aborted> {
    let limits = RefCell::new(Limits {
        progress: Instant::now(),
        steps: Vec::new(),
        effects: 0,
        cancel: cancel.clone(),
    });
    let supervised = async {
        tokio::select! {
            biased;
            ended = attempt => return Ok(ended),
            () = cancel_grace(cancel) => return Err(Aborted::Cancellation),
            () = overdue() => {}
        }
        Err(Aborted::Deadline {
            has_begun: has_begun(),
        })
    };
    LIMITS.scope(limits, supervised).await
}

async fn cancel_grace(cancel: &CancellationToken) {
    cancel.cancelled().await;
    // A pause of the whole host uses up only one of these seconds.
    for _ in 0..CANCEL_GRACE_S {
        sleep(Duration::from_secs(1)).await;
    }
}

async fn overdue() {
    loop {
        let (now, deadline) = (Instant::now(), LIMITS.with(|l| l.borrow().deadline()));
        if deadline <= now {
            return;
        }
        sleep_until(deadline.min(now + SLACK)).await;
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    /// Returns how an attempt ends, and after what time.
    async fn end_of(
        attempt: impl Future<Output = ()>,
        cancel: &CancellationToken,
    ) -> (Result<(), Aborted>, Duration) {
        let began = Instant::now();
        (supervise(attempt, cancel).await, began.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn step_that_ignores_its_limit_is_aborted() {
        let attempt = async {
            let _step = Step::begin(HOUR);
            note_begun();
            pending::<()>().await;
        };
        let ended = end_of(attempt, &CancellationToken::new()).await;
        assert_eq!(
            ended,
            (Err(Aborted::Deadline { has_begun: true }), HOUR + SLACK)
        );
    }

    #[tokio::test(start_paused = true)]
    async fn unused_time_of_a_step_does_not_cover_a_stall() {
        let ran = Duration::from_secs(90);
        let attempt = async {
            let step = Step::begin(HOUR);
            sleep(ran).await;
            drop(step);
            pending::<()>().await;
        };
        let ended = end_of(attempt, &CancellationToken::new()).await;
        assert_eq!(
            ended,
            (Err(Aborted::Deadline { has_begun: false }), ran + SLACK)
        );
    }

    #[tokio::test(start_paused = true)]
    async fn steps_within_their_limits_take_as_long_as_they_need() {
        let run = async |limit| {
            let mut step = Step::begin(limit);
            sleep(limit).await;
            step.renew();
            sleep(limit).await;
        };
        let attempt = async {
            for _ in 0..3 {
                tokio::join!(run(HOUR), run(SLACK));
            }
        };
        let ended = end_of(attempt, &CancellationToken::new()).await;
        assert_eq!(ended, (Ok(()), 6 * HOUR));
    }

    #[tokio::test(start_paused = true)]
    async fn attempt_that_ignores_its_cancellation_is_dropped() {
        let (cancel, dropped) = (CancellationToken::new(), CancellationToken::new());
        let attempt = async {
            let _held = (Step::begin(HOUR), dropped.clone().drop_guard());
            cancel.cancel();
            pending::<()>().await;
        };
        let ended = end_of(attempt, &cancel).await;
        assert_eq!(ended, (Err(Aborted::Cancellation), Duration::from_secs(5)));
        assert!(dropped.is_cancelled());
    }
}
