//! The path of a program that runs once: a plain or interactive job, or an auxiliary program.

use quorun_model::job::{Cause, JobResult};
use quorun_sandbox::failure::reason_to_retry;
use quorun_sandbox::health::Unavailable;
use tokio_util::sync::CancellationToken;

use super::program::RunParams;
use super::runner::{ProgramRunner, occupy_sandbox};
use super::task::Task;
use super::tries::{EarlyEnd, TaskIo, Try, TryFuture};
use super::verdict::{self, SYNTAX_ERROR};
use super::work::Work;
use crate::running::run_lock::Access;

impl ProgramRunner {
    /// Runs a submitted program that has no tests.
    pub(crate) async fn run_submitted_program(
        &self,
        mut task: Task,
        mut io: TaskIo,
    ) -> Result<JobResult, Unavailable> {
        if let Err(refusal) = task.rewrite(|plan| plan.prepare(None)) {
            return Ok(verdict::refused(&refusal));
        }
        self.retry_if_broken(&task, &mut io, try_single_run).await
    }

    /// Runs a task whose files and commands are final, and which no client may follow.
    pub(crate) async fn run_unwatched(
        &self,
        task: &Task,
        cancel: &CancellationToken,
    ) -> Result<JobResult, Unavailable> {
        let mut io = TaskIo::unwatched(cancel);
        self.retry_if_broken(task, &mut io, try_single_run).await
    }
}

fn try_single_run<'a>(
    runner: &'a ProgramRunner,
    task: &'a Task,
    io: &'a mut TaskIo,
    current_try: Try,
) -> TryFuture<'a> {
    let TaskIo {
        output,
        input,
        cancel,
    } = io;
    Box::pin(async move {
        let (mut lease, program) = runner.prepare_program(task, current_try, cancel).await?;
        let mut program = program.with_warm_starts(&runner.warm_starts);
        let link = occupy_sandbox(&mut lease, task)?;
        program.enter_sandbox();

        let permit = match task.work {
            // A program that waits for a person would hold up all exclusive runs.
            Work::Interactive => None,
            _ => runner.run_lock.acquire(Access::Shared, cancel).await,
        };
        let params = RunParams::new(task.spec.stdin.clone(), task.spec.limits);
        let run = program.run_in_sandbox(params, link, output, input, cancel);
        let transcript = match run.await {
            Ok(transcript) => transcript,
            Err(interrupted) => {
                drop(permit);
                return runner
                    .discard_interrupted(task, lease, interrupted, output)
                    .await;
            }
        };
        if let Some(reason) = reason_to_retry(&transcript, input) {
            runner.release_without_archive(lease);
            return Err(EarlyEnd::Retry(reason));
        }

        let (stdout, stderr) = output.finish();
        let mut result = program.read_result(&task.spec.limits, transcript, stdout, stderr);
        if task.spec.output_order {
            result.output.order = output.order();
        }
        if program.has_syntax_error(&result, link, cancel).await {
            // The output stays in stdout and stderr, where clients that followed the job saw it.
            result.outcome.fail(Cause::SYNTAX_ERROR, SYNTAX_ERROR);
        }

        runner.release(lease, &program);
        Ok(result)
    })
}
