//! Time limits of problems, which must hold up before a jury.
//!
//! A program may run past its limits, so that its result says by how much it missed. If it ends
//! within that margin, the case runs a second time, while no other job's program runs on the node.
//! That run counts.

use quorun_model::job::{Limits, Outcome, Party, Reason, Verdict};
use quorun_warden::protocol::End;
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;

use super::cases::is_unjudged;
use crate::running::program::RunParams;
use crate::running::run_lock::{Access, RunLock};
use crate::running::task::Task;
use crate::running::verdict::counted_wall_us;
use crate::running::work::CaseKind;

/// Maximum number of second runs for each slot and try, and of those among them that fail or are not
/// alone. They hold up the node.
const MAX_SECOND_RUNS: u32 = 10;
const MAX_IN_VAIN: u32 = 2;

/// A time limit that a run has exceeded.
struct Excess {
    reason: Reason,
    name: &'static str,
    limit_ms: u64,
    took_ms: u64,
}

fn find_excess(cpu_us: u64, wall_us: u64, limits: &Limits) -> Option<Excess> {
    let cpu = Excess {
        reason: Reason::CpuTime,
        name: "CPU",
        limit_ms: limits.cpu_ms,
        took_ms: cpu_us.div_ceil(1000),
    };
    let wall = Excess {
        reason: Reason::WallTime,
        name: "wall-clock",
        limit_ms: limits.wall_ms,
        took_ms: wall_us.div_ceil(1000),
    };
    [cpu, wall]
        .into_iter()
        .find(|time| time.took_ms > time.limit_ms)
}

/// The margins and second runs of the cases on one slot.
#[derive(Debug, Default)]
pub(crate) struct Timing {
    /// The warden stops each run at its limits, and none is repeated.
    lacks_margin: bool,
    /// The current run is a second one.
    is_second: bool,
    second_runs: u32,
    in_vain: u32,
}

impl Timing {
    /// Returns the timing of a task's cases. Only whole programs for a problem have a margin.
    pub(crate) fn of(task: &Task, kind: CaseKind) -> Self {
        Self {
            lacks_margin: task.spec.problem.is_none() || kind == CaseKind::Calls,
            ..Self::default()
        }
    }

    /// Lets a run go past its limits, and keeps the program for a second one.
    pub(crate) fn add_margin(&self, params: &mut RunParams) {
        if self.lacks_margin {
            return;
        }
        let limits = &mut params.limits;
        let margin_ms = limits.cpu_ms.min(1000).max(limits.cpu_ms / 10);
        limits.cpu_ms += margin_ms;
        limits.wall_ms += margin_ms;
        params.has_further_runs = true;
    }

    /// Waits until the next run may begin. A second run waits a while to have the node to itself.
    pub(crate) async fn wait_for_run_permit(
        &mut self,
        run_lock: &RunLock,
        cancel: &CancellationToken,
    ) -> Option<OwnedSemaphorePermit> {
        if !self.is_second {
            return run_lock.acquire(Access::Shared, cancel).await;
        }
        let permit = run_lock.acquire(Access::Exclusive, cancel).await;
        self.in_vain += u32::from(permit.is_none());
        permit
    }

    /// Returns why a run that has ended so is to be repeated, if it is.
    pub(crate) fn reason_to_repeat(&mut self, end: &End, limits: &Limits) -> Option<String> {
        let End::Ran(report) = end else { return None };
        let excess = find_excess(report.cpu_us, counted_wall_us(report, limits), limits);
        if std::mem::take(&mut self.is_second) {
            self.second_runs += 1;
            self.in_vain += u32::from(excess.is_some() || report.limit.is_some());
            return None;
        }

        let is_used_up = self.second_runs >= MAX_SECOND_RUNS || self.in_vain >= MAX_IN_VAIN;
        if self.lacks_margin || is_used_up || report.limit.is_some() {
            return None;
        }
        let Excess { name, took_ms, .. } = excess?;
        self.is_second = true;
        Some(format!("took {took_ms} ms of {name} time"))
    }

    /// Gives a run that has used its margin the verdict for that.
    pub(crate) fn enforce_limits(&self, outcome: &mut Outcome, limits: &Limits) {
        if self.lacks_margin
            || is_unjudged(outcome.verdict)
            || outcome.verdict == Verdict::MemoryLimit
        {
            return;
        }
        let Some(excess) = find_excess(outcome.cpu_us, outcome.wall_us, limits) else {
            return;
        };

        let how = match outcome.exit_code {
            Some(_) => "ended",
            None => "was stopped",
        };
        let message = format!(
            "more than {} ms of {} time: it {how} after {} ms",
            excess.limit_ms, excess.name, excess.took_ms
        );
        outcome.fail(Party::Program.failed(excess.reason), message);
    }

    /// Returns whether a run has gone on past its CPU limit.
    pub(crate) const fn has_used_cpu_margin(&self, outcome: &Outcome, limits: &Limits) -> bool {
        !self.lacks_margin && outcome.cpu_us > limits.cpu_ms * 1000
    }

    /// Ends a test case.
    pub(crate) const fn end_case(&mut self) {
        self.is_second = false;
    }
}

#[cfg(test)]
mod tests {
    use quorun_warden::protocol::{LimitHit, Report};

    use super::*;

    fn repeats(runs: &mut Timing, limit: Option<LimitHit>, cpu_ms: u64, delayed_ms: u64) -> bool {
        let report = Report {
            limit,
            cpu_us: cpu_ms * 1000,
            delayed_us: delayed_ms * 1000,
            wall_us: (2500 + delayed_ms) * 1000,
            ..Report::default()
        };
        runs.reason_to_repeat(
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
                repeats(&mut Timing::default(), limit, cpu_ms, delayed_ms),
                expected,
                "{limit:?}, {cpu_ms}"
            );
        }
    }

    #[test]
    fn second_runs_end_when_they_change_nothing() {
        let mut runs = Timing::default();
        for second_ms in [900, 900, 900, 1100, 1100] {
            assert!(repeats(&mut runs, None, 1200, 0));
            assert!(!repeats(&mut runs, None, second_ms, 0));
        }
        assert!(!repeats(&mut runs, None, 1200, 0));
    }
}
