//! The outcome of a job whose submitter may not see its hidden tests.
//!
//! A program chooses its exit code, its signal, its times and its memory, and could spell out a
//! hidden input with them. They stay with the hidden test, where only its owner sees them. A job
//! with the full score keeps all measurements, because a ranking needs them and its submitter has
//! nothing left to gain.

use quorun_model::job::{JobResult, JobSpec, Outcome, Party, Reason, TestResult};

/// Returns the outcome of a hidden run with only its verdict and its kind of cause. A failure of
/// anybody but the program keeps its message.
pub(super) fn concealed(outcome: &Outcome) -> Outcome {
    let mut cause = outcome.recorded_cause;
    if let Some(cause) = &mut cause
        && matches!(cause.reason, Reason::Signal(_))
        && cause.party == Party::Program
    {
        cause.reason = Reason::EndedEarly;
    }
    let is_of_program = cause.is_some_and(|cause| cause.party == Party::Program);
    Outcome {
        recorded_cause: cause,
        message: outcome.message.clone().filter(|_| !is_of_program),
        ..Outcome::without_run(outcome.verdict, "")
    }
}

/// Leaves the hidden cases out of the measurements of a job whose verdict and score are final.
pub(super) fn conceal_measurements(spec: &JobSpec, result: &mut JobResult) {
    let JobResult { outcome, output } = result;
    let has_secrets = output.tests.iter().any(TestResult::is_secret);
    if !spec.has_outside_submitter() || !has_secrets || outcome.is_solved() {
        return;
    }
    let shown = || output.tests.iter().filter(|test| !test.is_secret());
    let most = |of: fn(&Outcome) -> u64| shown().map(|test| of(&test.outcome)).max().unwrap_or(0);
    outcome.cpu_us = most(|outcome| outcome.cpu_us);
    outcome.wall_us = most(|outcome| outcome.wall_us);
    outcome.memory_kb = most(|outcome| outcome.memory_kb);
}
