//! Unit tests: the test files run as a plain program that prints a report, which becomes the job's
//! cases. [`quorun_languages::frameworks`] makes these programs.
//!
//! Except in Python, a program can read the test files beside it. So hidden files get a second [`Round`], from which only
//! verdicts reach the submitter. Names and messages come from the sandbox, and so go where only the
//! problem's owner sees them.
//!
//! A submission can remove tests from a report, or add some. So the score is a share of the tests of
//! a yardstick, or of a declared total. With neither, the result says that its total is unverified.

mod grading;
mod modes;
mod round;
mod run;
mod sandboxes;
mod sheet;

use quorun_languages::frameworks::{Fault, Runner};
use quorun_model::job::{JobResult, Verdict};
use quorun_sandbox::health::Unavailable;
use tokio_util::sync::CancellationToken;

use self::grading::Grading;
use self::round::{Round, refusal};
use self::run::{Part, Run};
use self::sandboxes::Sandboxes;
use crate::judging::calls::bytecode::Bytecode;
use crate::judging::cases::is_unjudged;
use crate::running::runner::ProgramRunner;
use crate::running::task::Task;

/// Judges a task by its unit tests.
pub(crate) async fn judge_unit_tests(
    runner: &ProgramRunner,
    bytecode: &Bytecode,
    mut task: Task,
    cancel: &CancellationToken,
) -> Result<JobResult, Unavailable> {
    modes::mark_executables(&mut task).await?;
    let Some(tests) = task.spec.checker.unit_tests() else {
        return Ok(JobResult::internal_error("the task lacks unit tests"));
    };
    let framework = match Runner::choose(&task.language, tests) {
        Ok(framework) => framework,
        Err(fault) => return Ok(refusal(&fault, runner.capabilities())),
    };

    let rounds = Round::all(&task, tests, framework);
    let sandboxes = Sandboxes {
        programs: runner,
        bytecode,
        framework,
        cancel,
    };
    let grading = Grading::new(tests, task.spec.has_outside_submitter());
    let mut result = Box::pin(run_rounds(sandboxes, rounds, grading)).await?;
    result.output.framework = Some(framework.name().into());
    Ok(result)
}

async fn run_rounds(
    sandboxes: Sandboxes<'_>,
    rounds: Vec<Round<'_>>,
    mut grading: Grading<'_>,
) -> Result<JobResult, Unavailable> {
    let runner = sandboxes.programs;
    let mut built = None;
    for round in rounds {
        let (whole, left_out) = match round.whole() {
            Ok(prepared) => prepared,
            Err(error) => {
                grading.reject(&error);
                break;
            }
        };
        let reusing = match built.take() {
            Some(built) => Box::pin(sandboxes.reuse(&built, &whole)).await?,
            None => None,
        };
        let run = sandboxes
            .run_tests(reusing.as_ref().unwrap_or(&whole))
            .await?;

        // A run without the submission shows whether the tests themselves are broken.
        if let Some(control) = round.control(&run) {
            let control = runner.run_unwatched(&control, sandboxes.cancel).await?;
            if let Some(refusal) = round.refusal(&run, control, runner.capabilities()) {
                return Ok(refusal);
            }
        }

        // Only a model solution is believed without a control run.
        if let Some(directory) = round.idle_directory(&run)
            && (grading.lists_tests()
                || sandboxes
                    .lacks_tests(&round.without_submission(), directory)
                    .await?)
        {
            let fault = Fault::EmptyDirectory(directory.clone());
            return Ok(refusal(&fault, runner.capabilities()));
        }

        let has_yardstick = grading.has_yardstick();
        let is_uncompiled = run.outcome.verdict == Verdict::CompileError && run.is_unloaded();
        let parts = round.parts(&whole, &run, &left_out);
        if run.is_built() {
            built = Some(whole);
        }
        let mut run = run_parts(sandboxes, run, parts, has_yardstick).await?;
        if is_uncompiled {
            let without_strays = run_without_strays(sandboxes, &round, &run, has_yardstick).await?;
            run = without_strays.unwrap_or(run);
        }
        grading.add(run, left_out, round.is_hidden);
        if grading.is_settled() {
            break;
        }
    }
    Ok(grading.finish())
}

/// Gives each test file a run of its own, if they have not loaded together in the run `whole`.
async fn run_parts(
    sandboxes: Sandboxes<'_>,
    whole: Run,
    parts: Vec<Part>,
    has_yardstick: bool,
) -> Result<Run, Unavailable> {
    let mut runs = Vec::new();
    for part in parts {
        let run = sandboxes.run_tests(&part.task).await?;
        runs.push((part, run));
    }
    Ok(whole.with_parts(runs, has_yardstick))
}

/// Returns the first run that gets further than `with_all` without some of the sources that the
/// solution lacks.
async fn run_without_strays(
    sandboxes: Sandboxes<'_>,
    round: &Round<'_>,
    with_all: &Run,
    has_yardstick: bool,
) -> Result<Option<Run>, Unavailable> {
    for strays in round.strays() {
        let task = round.task_without(&strays);
        let round = round.with_task(&task);
        let Ok((whole, left_out)) = round.whole() else {
            continue;
        };
        let run = sandboxes.run_tests(&whole).await?;
        let parts = round.parts(&whole, &run, &left_out);
        let mut run = run_parts(sandboxes, run, parts, has_yardstick).await?;
        let is_better = if with_all.report.tests.is_empty() {
            !run.report.tests.is_empty()
        } else {
            run.count_passed() > with_all.count_passed()
        };
        if is_better || is_unjudged(run.outcome.verdict) {
            run.unbuilt = strays;
            return Ok(Some(run));
        }
    }
    Ok(None)
}
