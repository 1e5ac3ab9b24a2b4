//! Passes of a test case: runs of the program that follow each other because the checker asks for
//! them. Each has the input that the checker made in the one before.

use bytes::Bytes;
use quorun_model::job::{JobSpec, Outcome, Reason};

use super::checker::{self, CheckResult, CheckedRun};

/// The step that follows a pass.
pub(crate) enum AfterPass {
    NextPass,
    CaseEnds,
}

/// Passes of the current test case that have ended.
#[derive(Debug, Default)]
pub(crate) struct Passes {
    ended: u32,
    /// Input of the next pass. `None` for that of the test case.
    input: Option<Bytes>,
    /// Highest CPU time, in microseconds.
    cpu_us: u64,
    /// Highest wall-clock time, in microseconds.
    wall_us: u64,
    /// Highest memory, in KiB.
    memory_kb: u64,
}

impl Passes {
    /// Returns the input of the current pass, or `None` for that of the test case.
    pub(crate) fn input(&self) -> Option<&Bytes> {
        self.input.as_ref()
    }

    /// Ends a pass. If the checker asks for more passes than the job allows, its result becomes an
    /// error.
    pub(crate) fn end_pass(&mut self, run: &mut CheckedRun, spec: &JobSpec) -> AfterPass {
        self.track_peaks(&run.result.outcome);
        let Some(checked) = &mut run.check else {
            return AfterPass::CaseEnds;
        };
        let Some(input) = checked.next_pass.take() else {
            return AfterPass::CaseEnds;
        };

        self.ended += 1;
        let reason = match spec.passes {
            Some(allowed) if self.ended < allowed => {
                self.input = Some(input);
                return AfterPass::NextPass;
            }
            Some(allowed) => format!(
                "pass {} was asked for, but the job has at most {allowed}",
                self.ended + 1
            ),
            None => "another pass was asked for, but the job has no passes".to_owned(),
        };
        let cause = checker::party(spec).failed(Reason::InvalidResult);
        *checked = CheckResult {
            checker_message: checked.checker_message.take(),
            ..CheckResult::failed(cause, reason)
        };
        AfterPass::CaseEnds
    }

    fn track_peaks(&mut self, outcome: &Outcome) {
        self.cpu_us = self.cpu_us.max(outcome.cpu_us);
        self.wall_us = self.wall_us.max(outcome.wall_us);
        self.memory_kb = self.memory_kb.max(outcome.memory_kb);
    }

    /// Ends the test case. Its outcome gets the highest figures of all passes.
    pub(crate) fn end_case(&mut self, outcome: &mut Outcome) {
        self.track_peaks(outcome);
        outcome.cpu_us = self.cpu_us;
        outcome.wall_us = self.wall_us;
        outcome.memory_kb = self.memory_kb;
        *self = Self::default();
    }
}
