//! The path of a job with test cases, from its task to its score.

use quorun_languages::{Plan, assertion_checks, joins_assertion, quotations};
use quorun_model::job::{JobResult, Output};
use quorun_sandbox::attempt::output_log::OutputLog;
use quorun_sandbox::health::Unavailable;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::calls::bytecode::Bytecode;
use super::case_runner::{CaseRunner, Role, named_files};
use super::cases::{Cases, is_unjudged};
use super::checker::{JobChecker, checker_task};
use super::grader;
use super::secrecy::conceal_measurements;
use super::solution::{self, SolutionAnswers};
use super::spare::SpareRunners;
use super::summary::{summarize_cases, with_score};
use crate::running::runner::ProgramRunner;
use crate::running::task::Task;
use crate::running::tries::{EarlyEnd, TaskIo, Try};
use crate::running::verdict;
use crate::running::work::CaseKind;

/// Judges a task by its test cases.
pub(crate) async fn judge_test_cases(
    runner: &ProgramRunner,
    bytecode: &Bytecode,
    mut task: Task,
    kind: CaseKind,
    mut io: TaskIo,
) -> Result<JobResult, Unavailable> {
    // Custom tests have no expected values, so the problem's solution answers them first.
    let mut answers = SolutionAnswers::default();
    if let Some(mut solution) = solution::take_task(&mut task) {
        let mut io = TaskIo::unwatched(&io.cancel);
        let run = Box::pin(test_program(runner, bytecode, &mut solution, kind, &mut io)).await?;
        if is_unjudged(run.outcome.verdict) {
            let output = Output::default();
            return Ok(with_score(&task, JobResult { output, ..run }));
        }
        answers = SolutionAnswers::fill_expected(&mut task, &run);
    }
    if answers.will_change_verdicts() {
        // Clients must not see a verdict that will not count.
        io.output = OutputLog::default();
    }

    let mut result = Box::pin(test_program(runner, bytecode, &mut task, kind, &mut io)).await?;
    answers.add_to_result(&task, &mut result);
    if task.spec.collects_answers
        && let Some(file) = result.output.files.first_mut()
    {
        *file = task.files.output(&file.name, file.content.clone()).await;
    }

    let mut result = with_score(&task, result);
    if let Some(grader) = grader::prepare_task(&task, &mut result) {
        let run = Box::pin(runner.run_unwatched(&grader, &io.cancel)).await?;
        grader::apply_grade(&task, &run, &mut result);
    }
    conceal_measurements(&task.spec, &mut result);
    Ok(result)
}

/// Adds the harness or the flags that a task needs, and runs all its cases.
async fn test_program(
    runner: &ProgramRunner,
    bytecode: &Bytecode,
    task: &mut Task,
    kind: CaseKind,
    io: &mut TaskIo,
) -> Result<JobResult, Unavailable> {
    let assertion = read_joined_assertion(task).await?;
    if let Err(refusal) = task.rewrite(|plan| plan.prepare(assertion.as_deref())) {
        return Ok(verdict::refused(&refusal));
    }
    named_files::remove_submitted(&mut task.spec);
    if let Some(compiler) = bytecode.compiler(task) {
        bytecode.keep(task, runner.run_unwatched(&compiler, &io.cancel).await?);
    }
    bytecode.install(task);

    let tries = runner.retry_if_broken(task, io, |runner, task, io, current_try| {
        Box::pin(try_cases(runner, task, kind, io, current_try))
    });
    let mut result = tries.await?;

    if let Some(assertion) = &assertion {
        result = Box::pin(blame_assertion(runner, task, assertion, result, &io.cancel)).await?;
    }
    if kind == CaseKind::Calls
        && let Some(compile) = &mut result.output.compile
        && let Some(messages) = quotations::without_imports(&compile.stderr)
    {
        compile.stderr = messages.into();
    }
    Ok(result)
}

/// Performs one try at all cases of a task. It keeps no result of an earlier try.
async fn try_cases(
    runner: &ProgramRunner,
    task: &Task,
    kind: CaseKind,
    io: &mut TaskIo,
    current_try: Try,
) -> Result<JobResult, EarlyEnd> {
    let cases = Cases::new(task, &io.output, &io.cancel);
    let checker = checker_task(task)?;
    let checker = checker.as_ref();
    let mut judge =
        checker.map(|checker| JobChecker::new(runner, &task.spec, checker, current_try));

    // The interactor comes first, so that the program does not wait for it. If it does not compile,
    // the first case says so.
    if kind == CaseKind::Dialogue
        && let Some(interactor) = &mut judge
        && let Err(early_end) = interactor.prepare_sandbox(&io.cancel).await
    {
        let check = interactor.interpret_early_end(early_end)?;
        if let Some(turn) = cases.begin() {
            let result = JobResult::internal_error("no further test case is run");
            turn.end(result, Some(check), true);
        }
        return Ok(summarize_cases(&cases, None));
    }

    let (lease, program) = match runner
        .prepare_program(task, current_try, cases.over())
        .await
    {
        Ok(prepared) => prepared,
        Err(early_end) => {
            if let Some(judge) = judge {
                judge.release_sandbox();
            }
            return Err(early_end);
        }
    };
    let program = program.with_warm_starts(&runner.warm_starts);
    let run_on_own_slot = |sender| {
        CaseRunner::new(runner, &cases, kind, program, judge, Role::Main(sender)).run_cases(lease)
    };

    let Some(spare_runners) = SpareRunners::if_parallel(runner, &cases, kind, checker) else {
        return run_on_own_slot(None).await;
    };
    let (sender, programs) = oneshot::channel();
    let on_own_slot = async {
        let result = run_on_own_slot(Some(sender)).await;
        cases.over().cancel();
        result
    };
    let on_spare_slots = spare_runners.borrow_slots(programs);
    let (result, ()) = tokio::join!(Box::pin(on_own_slot), Box::pin(on_spare_slots));
    result
}

/// Reads the assertion that becomes a part of the program's source, if there is one.
async fn read_joined_assertion(task: &Task) -> Result<Option<String>, Unavailable> {
    match (task.spec.checker.calls(), &task.spec.tests[..]) {
        (Some(calls), [case]) if joins_assertion(&task.language, calls) => {
            let code = task.files.read(&case.stdin).await;
            let code = code.map_err(|reason| Unavailable { reason })?;
            Ok(Some(String::from_utf8_lossy(&code).into_owned()))
        }
        _ => Ok(None),
    }
}

/// Returns the result of a task, or the fault of its joined assertion if that has caused it.
async fn blame_assertion(
    runner: &ProgramRunner,
    task: &Task,
    assertion: &str,
    result: JobResult,
    cancel: &CancellationToken,
) -> Result<JobResult, Unavailable> {
    for check in assertion_checks(&task.language, &task.spec, assertion, &result) {
        let Plan { language, spec } = check.plan.clone();
        let run = runner
            .run_unwatched(&task.auxiliary(language, spec), cancel)
            .await?;
        if let Some(outcome) = check.fault(&run) {
            let output = Output::default();
            return Ok(JobResult { outcome, output });
        }
    }
    Ok(result)
}
