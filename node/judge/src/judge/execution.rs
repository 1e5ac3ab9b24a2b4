//! The way into the judge: each kind of [`Work`] takes its own path from here.

use futures::future::BoxFuture;
use quorun_model::job::{JobResult, Outcome, Output, Verdict};
use quorun_sandbox::attempt::input::{Input, Interaction};
use quorun_sandbox::attempt::output_log::OutputLog;
use quorun_sandbox::health::Unavailable;
use tokio_util::sync::CancellationToken;

use super::Judge;
use super::blame::Demands;
use crate::judging::{judge_test_cases, judge_unit_tests};
use crate::running::task::Task;
use crate::running::tries::TaskIo;
use crate::running::work::Work;

/// Message of a job that was not run, so that its result is not mistaken for a real one.
const NOT_EXECUTED: &str = "nothing was executed: the node has the no-op executor";

/// Connections to the clients that follow a job or interact with it.
#[derive(Debug, Default)]
pub struct JobStreams {
    /// Log from which clients read the program's output while it runs, or the result of each test
    /// case as soon as the case has ended. The job's result contains all of it as well.
    pub output: OutputLog,
    /// Input of the program while it runs, if it is interactive. The task must not have test cases
    /// then.
    pub interaction: Option<Interaction>,
}

impl Judge {
    /// Runs a task to its end.
    ///
    /// If the sandbox breaks, the job and its output log start again. If the program has already
    /// received interactive input, the job ends with `internal_error` instead.
    ///
    /// # Errors
    ///
    /// Returns an error if this node cannot run the job, because its engine or its sandboxes fail or
    /// it is shutting down. There is no result then, and the attempt should be given back.
    pub fn execute(
        &self,
        task: Task,
        streams: JobStreams,
        cancel: CancellationToken,
    ) -> BoxFuture<'_, Result<JobResult, Unavailable>> {
        Box::pin(async move {
            let demands = Demands::of(&task);
            let result = self.run_task(task, streams, cancel.clone()).await?;
            if !has_failed(&result) {
                self.note_success(&demands, &result);
                return Ok(result);
            }
            Box::pin(self.check_blame(demands, result, &cancel)).await
        })
    }

    /// Runs a task. If it fails while the directory of sandboxes without containers is full or was
    /// removed, it has no result.
    pub(super) async fn run_task(
        &self,
        task: Task,
        streams: JobStreams,
        cancel: CancellationToken,
    ) -> Result<JobResult, Unavailable> {
        let backend = self.backend();
        let losses = backend.losses();
        let result = self.choose_path(task, streams, cancel).await?;

        if has_failed(&result) {
            let room = backend.check_room();
            room.map_err(|reason| self.runner.health.set_unavailable(reason))?;
            if backend.losses() != losses {
                let reason = "the job's sandbox was removed from TMPDIR".to_owned();
                return Err(Unavailable { reason });
            }
        }
        Ok(result)
    }

    fn choose_path(
        &self,
        mut task: Task,
        streams: JobStreams,
        cancel: CancellationToken,
    ) -> BoxFuture<'_, Result<JobResult, Unavailable>> {
        Box::pin(async move {
            debug_assert_eq!(task.work, Work::of(&task.spec));
            if !self.backend().declaration().runs_programs {
                return Ok(accepted_without_run());
            }
            let added = task.files.add_small_sources(&mut task.spec).await;
            added.map_err(|reason| Unavailable { reason })?;

            let slots = &self.runner.slots;
            let slot = match task.work {
                // It gives its slot up while it waits for a person.
                Work::Interactive => None,
                _ if self.runner.has_pinned_slots() => {
                    cancel.run_until_cancelled(slots.take_own()).await
                }
                _ => Some(slots.take()),
            };
            let runner = self
                .runner
                .in_slot(slot.as_ref().and_then(|slot| slot.index));

            let io = TaskIo {
                output: streams.output,
                input: streams.interaction.map_or_else(Input::none, Input::from),
                cancel,
            };
            // Judging is boxed, so that a plain job reserves no memory for its state.
            match task.work {
                Work::Plain => runner.run_submitted_program(task, io).await,
                Work::Interactive => {
                    // The pool's size follows from the slots, so this sandbox comes on top.
                    let _room = runner.pool.extra_room();
                    runner.run_submitted_program(task, io).await
                }
                Work::Cases(kind) => {
                    Box::pin(judge_test_cases(&runner, &self.bytecode, task, kind, io)).await
                }
                Work::UnitTests => {
                    Box::pin(judge_unit_tests(&runner, &self.bytecode, task, &io.cancel)).await
                }
                Work::SessionRun => Ok(JobResult::internal_error(
                    "a run of a session needs its container, not a sandbox",
                )),
            }
        })
    }
}

/// Returns the result of every attempt on a back end that runs no programs.
fn accepted_without_run() -> JobResult {
    let mut outcome = Outcome::without_run(Verdict::Accepted, NOT_EXECUTED);
    outcome.exit_code = Some(0);
    JobResult {
        outcome,
        output: Output::default(),
    }
}

fn has_failed(result: &JobResult) -> bool {
    !matches!(
        result.outcome.verdict,
        Verdict::Accepted | Verdict::Cancelled
    )
}

#[cfg(test)]
mod tests {
    use quorun_model::{Executor, job};
    use quorun_sandbox::{Health, Labels, Options};

    use super::*;

    #[tokio::test]
    async fn noop_accepts_jobs_without_sandbox() {
        let directory = tempfile::tempdir().unwrap();
        let labels = Labels {
            cluster: "noop".into(),
            node: 1,
            incarnation: 1,
        };
        let mut options = Options::new(Executor::Noop, 2, labels, directory.path().to_path_buf());
        options.images = vec![("image:1".into(), 1024)];
        let (judge, upkeep) = crate::start(options).unwrap();
        tokio::spawn(upkeep);
        let mut health = judge.health();
        health.wait_for(|h| *h == Health::Ready).await.unwrap();
        let task = crate::running::task::tests::task(job::Limits::default());
        let done = judge.execute(task, JobStreams::default(), CancellationToken::new());
        let done = done.await.unwrap();
        assert_eq!(done.outcome.verdict, Verdict::Accepted);
        assert_eq!(done.outcome.message.as_deref(), Some(NOT_EXECUTED));
        assert_eq!(done.output, Output::default());
        assert!(judge.sandboxes().values().all(|count| *count == 0));
        judge.shutdown().await;
    }
}
