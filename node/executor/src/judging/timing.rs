//! Time limits of problems, which must hold up before a jury.
//!
//! A program may run past its limits, so that its result says by how much it missed. If it ends
//! within that margin, the case runs a second time, while no other job's program runs on the node.
//! That run counts.

use quorun_ledger::job::{Limits, Outcome, Party, Reason, Verdict};
use quorun_warden::protocol::End;
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;

use super::cases::is_over;
use crate::quiet::Quiet;
use crate::verdict::counted_wall_us;

/// Number of second runs of a job, and of those among them that fail or are not alone. They hold up the
/// node.
const MAX_SECOND_RUNS: u32 = 10;
const MAX_IN_VAIN: u32 = 2;

/// Returns the limits at which the program of a problem is stopped.
pub(crate) fn with_margin(limits: Limits) -> Limits {
    let margin = limits.cpu_ms.min(1000).max(limits.cpu_ms / 10);
    Limits {
        cpu_ms: limits.cpu_ms + margin,
        wall_ms: limits.wall_ms + margin,
        ..limits
    }
}

/// Returns the limit that these times exceed: its reason and name, its value, and the time, in ms.
fn exceeded(
    cpu_us: u64,
    wall_us: u64,
    limits: &Limits,
) -> Option<(Reason, &'static str, u64, u64)> {
    let times = [
        (Reason::CpuTime, "CPU", limits.cpu_ms, cpu_us.div_ceil(1000)),
        (
            Reason::WallTime,
            "wall-clock",
            limits.wall_ms,
            wall_us.div_ceil(1000),
        ),
    ];
    times.into_iter().find(|(_, _, limit, took)| took > limit)
}

/// Gives a run that has used its margin the verdict for that.
pub(crate) fn enforce(outcome: &mut Outcome, limits: &Limits) {
    if let Some((reason, name, limit, took)) = exceeded(outcome.cpu_us, outcome.wall_us, limits)
        && !is_over(outcome.verdict)
        && outcome.verdict != Verdict::MemoryLimit
    {
        let how = if outcome.exit_code.is_some() {
            "ended"
        } else {
            "was stopped"
        };
        let message = format!("more than {limit} ms of {name} time: it {how} after {took} ms");
        outcome.fail(Party::Program.failed(reason), message);
    }
}

/// Second runs of a job.
#[derive(Debug, Default)]
pub(crate) struct SecondRuns {
    /// The current run is a second one.
    is_second: bool,
    count: u32,
    in_vain: u32,
}

impl SecondRuns {
    /// Waits until the next run may begin, as [`Quiet::enter`] does.
    pub(crate) async fn enter(
        &mut self,
        quiet: &Quiet,
        cancel: &CancellationToken,
    ) -> Option<OwnedSemaphorePermit> {
        let permit = quiet.enter(self.is_second, cancel).await;
        self.in_vain += u32::from(self.is_second && permit.is_none());
        permit
    }

    /// Returns why a run that has ended so is to be repeated, if it is.
    pub(crate) fn reason(&mut self, end: &End, limits: &Limits) -> Option<String> {
        let End::Ran(report) = end else { return None };
        let missed = exceeded(report.cpu_us, counted_wall_us(report, limits), limits);
        if std::mem::take(&mut self.is_second) {
            self.count += 1;
            self.in_vain += u32::from(missed.is_some() || report.limit.is_some());
            return None;
        }
        if report.limit.is_some() || self.count >= MAX_SECOND_RUNS || self.in_vain >= MAX_IN_VAIN {
            return None;
        }

        let (_, name, _, took) = missed?;
        self.is_second = true;
        Some(format!("took {took} ms of {name} time"))
    }

    /// Ends a test case.
    pub(crate) const fn finish(&mut self) {
        self.is_second = false;
    }
}

#[cfg(test)]
mod tests {
    use quorun_warden::protocol::{LimitHit, Report};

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
            wall_us: (2500 + delayed_ms) * 1000,
            ..Report::default()
        };
        runs.reason(
            &End::Ran(report),
            &Limits {
                cpu_ms: 1000,
                wall_ms: 2500,
                ..Limits::default()
            },
        )
        .is_some()
    }

    #[test]
    fn only_doubtful_runs_are_repeated() {
        for (limit, cpu_ms, delayed_ms, expected) in [
            (None, 1000, 0, false),
            (None, 1001, 0, true),
            (Some(LimitHit::Cpu), 2000, 0, false),
            (Some(LimitHit::Wall), 5, 10, false),
            (None, 600, 1900, false),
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
}
