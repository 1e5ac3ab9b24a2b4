//! Time limits of problems, which must hold up before a jury.
//!
//! A program may run past its CPU limit, so that its result says by how much it missed. If it ends
//! within that margin, or ran out of wall-clock time while it waited for a processor, the case runs a
//! second time, while no other job's program runs on the node. That run counts.

use std::sync::Arc;
use std::time::Duration;

use quorun_ledger::job::{Limits, Outcome, Party, Reason};
use quorun_warden::protocol::{End, LimitHit};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use super::cases::is_over;
use crate::deadline::Step;

/// Number of second runs that may fail before a job gets no more. They hold up the node.
const MOST_IN_VAIN: u32 = 2;

/// Longest wait for other runs to end. The run then takes place beside them.
const PATIENCE: Duration = Duration::from_secs(20);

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

/// Returns the limits at which the program of a problem is stopped.
pub(crate) fn with_margin(limits: Limits) -> Limits {
    let margin = limits.cpu_ms.min(1000).max(limits.cpu_ms / 10);
    Limits {
        cpu_ms: limits.cpu_ms + margin,
        ..limits
    }
}

/// Gives a run that has used its margin the verdict for that.
pub(crate) fn enforce(outcome: &mut Outcome, limits: &Limits) {
    if outcome.cpu_us > limits.cpu_ms * 1000 && !is_over(outcome.verdict) {
        let how = if outcome.exit_code.is_some() {
            "ended"
        } else {
            "was stopped"
        };
        let message = format!(
            "more than {} ms of CPU time: it {how} after {} ms",
            limits.cpu_ms,
            outcome.cpu_us.div_ceil(1000)
        );
        outcome.fail(Party::Program.failed(Reason::CpuTime), message);
    }
}

/// Second runs of a job.
#[derive(Debug, Default)]
pub(crate) struct SecondRuns {
    /// Reason why the current run is a second one.
    reason: Option<String>,
    /// Remark for the result of the current case.
    remark: Option<String>,
    in_vain: u32,
}

impl SecondRuns {
    pub(crate) fn is_second(&self) -> bool {
        self.reason.is_some()
    }

    /// Returns whether a run that has ended so is to be repeated.
    pub(crate) fn repeats(&mut self, end: &End, limits: &Limits) -> bool {
        let End::Ran(report) = end else { return false };
        let is_over = report.cpu_us > limits.cpu_ms * 1000;
        if let Some(reason) = self.reason.take() {
            self.remark = Some(format!("second run; the first {reason}"));
            self.in_vain += u32::from(is_over || report.limit.is_some());
            return false;
        }
        self.reason = match report.limit {
            _ if self.in_vain >= MOST_IN_VAIN => None,
            None if is_over => Some(format!(
                "took {} ms of CPU time",
                report.cpu_us.div_ceil(1000)
            )),
            Some(LimitHit::Wall) if report.delayed_us > report.wall_us / 4 => Some(format!(
                "waited {} ms for a processor",
                report.delayed_us / 1000
            )),
            _ => None,
        };
        self.is_second()
    }

    /// Ends a test case. Its message says if it ran twice.
    pub(crate) fn finish(&mut self, message: &mut Option<String>) {
        self.reason = None;
        if let Some(remark) = self.remark.take() {
            *message = Some(match message {
                Some(message) => format!("{message} ({remark})"),
                None => remark,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use quorun_warden::protocol::Report;

    use super::*;

    fn repeats(
        runs: &mut SecondRuns,
        limit: Option<LimitHit>,
        cpu_ms: u64,
        delayed_ms: u64,
    ) -> bool {
        let report = Report {
            limit,
            cpu_us: cpu_ms * 1000,
            delayed_us: delayed_ms * 1000,
            wall_us: 2_500_000,
            ..Report::default()
        };
        runs.repeats(
            &End::Ran(report),
            &Limits {
                cpu_ms: 1000,
                ..Limits::default()
            },
        )
    }

    #[test]
    fn only_doubtful_runs_are_repeated() {
        for (limit, cpu_ms, delayed_ms, expected) in [
            (None, 1000, 0, false),
            (None, 1001, 0, true),
            (Some(LimitHit::Cpu), 2000, 0, false),
            (Some(LimitHit::Wall), 5, 10, false),
            (Some(LimitHit::Wall), 600, 1900, true),
        ] {
            assert_eq!(
                repeats(&mut SecondRuns::default(), limit, cpu_ms, delayed_ms),
                expected,
                "{limit:?}, {cpu_ms}"
            );
        }
    }

    #[test]
    fn second_runs_end_when_they_change_nothing() {
        let mut runs = SecondRuns::default();
        for second_ms in [900, 900, 900, 1100, 1100] {
            assert!(repeats(&mut runs, None, 1200, 0));
            assert!(!repeats(&mut runs, None, second_ms, 0));
        }
        assert!(!repeats(&mut runs, None, 1200, 0));
    }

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
