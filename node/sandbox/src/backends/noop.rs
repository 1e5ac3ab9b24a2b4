//! Executor that runs nothing. It serves to measure the performance of the cluster around it.

use quorun_model::job::{JobResult, Outcome, Output, Verdict};

/// Message of every job, so that its result is not mistaken for a real one.
pub const MESSAGE: &str = "nothing was executed: the node has the no-op executor";

/// Returns the result of every attempt: accepted, without output.
pub fn result() -> JobResult {
    let mut outcome = Outcome::without_run(Verdict::Accepted, MESSAGE);
    outcome.exit_code = Some(0);
    JobResult {
        outcome,
        output: Output::default(),
    }
}
