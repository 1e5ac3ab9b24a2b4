//! Unit tests: the test files run as a plain program that prints a report, which becomes the job's
//! cases. [`quorun_languages::frameworks`] makes these programs.
//!
//! A program can read the files beside it. So hidden files get a second [`Round`], from which only
//! verdicts reach the submitter. Names and messages come from the sandbox, and so go where only the
//! problem's owner sees them.
//!
//! A submission can remove tests from a report, or add some. So the score is a share of the tests of
//! a yardstick, or of a declared total. With neither, the result says that its total is unverified.

mod grading;
mod modes;
mod round;
mod run;
mod sheet;

use quorun_languages::frameworks::Runner;
use quorun_ledger::job::JobResult;
use tokio_util::sync::CancellationToken;

use self::grading::Grading;
use self::round::{Round, refusal};
use crate::running::runner::ProgramRunner;
use crate::running::task::Task;
use crate::sandboxes::health::Unavailable;

/// Judges a task by its unit tests.
pub(crate) async fn judge_unit_tests(
    runner: &ProgramRunner,
    mut task: Task,
    cancel: &CancellationToken,
) -> Result<JobResult, Unavailable> {
    modes::mark_executables(&mut task).await?;
    let Some(tests) = task.spec.checker.unit_tests() else {
        return Ok(JobResult::internal_error("the task lacks unit tests"));
    };
    let framework = match Runner::choose(&task.language, tests) {
        Ok(framework) => framework,
        Err(fault) => return Ok(refusal(&fault, runner.pool.backend().kind())),
    };

    let rounds = Round::all(&task, tests, framework);
    let mut result = run_rounds(runner, rounds, Grading::new(tests), cancel).await?;
    result.output.framework = Some(framework.name().into());
    Ok(result)
}

async fn run_rounds(
    runner: &ProgramRunner,
    rounds: Vec<Round<'_>>,
    mut grading: Grading<'_>,
    cancel: &CancellationToken,
) -> Result<JobResult, Unavailable> {
    for round in rounds {
        let (whole, left_out) = match round.whole() {
            Ok(prepared) => prepared,
            Err(error) => {
                grading.reject(&error);
                break;
            }
        };
        let run = round.read(runner.run_unwatched(&whole, cancel).await?);

        // A run without the submission shows whether the tests themselves are broken.
        if let Some(control) = round.control(&run) {
            let control = runner.run_unwatched(&control, cancel).await?;
            if let Some(refusal) = round.refusal(&run, control, runner.pool.backend().kind()) {
                return Ok(refusal);
            }
        }

        // If the files do not load together, each gets a run of its own.
        let mut parts = Vec::new();
        for part in round.parts(&run, &left_out) {
            let result = runner.run_unwatched(&part.task, cancel).await?;
            parts.push((part, round.read(result)));
        }

        let run = run.with_parts(parts, grading.has_yardstick());
        grading.add(run, left_out, round.is_hidden);
        if grading.is_settled() {
            break;
        }
    }
    Ok(grading.finish())
}
