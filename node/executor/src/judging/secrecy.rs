//! The outcome of a job whose submitter may not see its hidden tests.
//!
//! A program chooses its exit code, its signal, its times and its memory, and could spell out a
//! hidden input with them. They stay with the hidden test, where only its owner sees them. An
//! accepted job keeps all measurements, because a ranking needs them and its submitter has nothing
//! left to gain.

use quorun_ledger::job::{Outcome, Party, Reason};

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
