//! Tries: a task whose sandbox breaks starts over once on this node, within the same attempt.

use futures::future::BoxFuture;
use quorun_model::job::{JobResult, Outcome, Output, Verdict};
use quorun_sandbox::attempt::input::Input;
use quorun_sandbox::attempt::output_log::OutputLog;
use quorun_sandbox::health::Unavailable;
use tokio_util::sync::CancellationToken;

use super::runner::ProgramRunner;
use super::task::Task;

/// One of the tries at a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Try {
    First,
    /// Compiles the program anew, in case a cached artefact has caused the failure.
    Second,
}

/// Reason why a try ends before its last step.
#[derive(Debug)]
pub(crate) enum EarlyEnd {
    /// The task has its result already: it does not compile, say, or was cancelled.
    Finished(Box<JobResult>),
    /// The sandbox broke, or could not be created. Another one may work.
    Retry(String),
    /// This node cannot run the job now. Another one may be able to.
    Unavailable(Unavailable),
}

impl EarlyEnd {
    pub(crate) fn finished(result: JobResult) -> Self {
        Self::Finished(Box::new(result))
    }

    pub(super) fn cancelled(message: &str) -> Self {
        Self::finished(JobResult {
            outcome: Outcome::without_run(Verdict::Cancelled, message),
            output: Output::default(),
        })
    }

    pub(super) const fn unavailable(reason: String) -> Self {
        Self::Unavailable(Unavailable { reason })
    }
}

/// Input, output and cancellation of a task.
pub(crate) struct TaskIo {
    pub(crate) output: OutputLog,
    pub(crate) input: Input,
    pub(crate) cancel: CancellationToken,
}

impl TaskIo {
    /// Returns the streams of a task that no client may follow.
    pub(crate) fn unwatched(cancel: &CancellationToken) -> Self {
        Self {
            output: OutputLog::default(),
            input: Input::none(),
            cancel: cancel.clone(),
        }
    }
}

/// A try that is under way.
pub(crate) type TryFuture<'a> = BoxFuture<'a, Result<JobResult, EarlyEnd>>;

impl ProgramRunner {
    /// Takes a task to its result, with a second try if the sandbox of the first one breaks.
    pub(crate) async fn retry_if_broken(
        &self,
        task: &Task,
        io: &mut TaskIo,
        perform_try: impl for<'a> Fn(&'a Self, &'a Task, &'a mut TaskIo, Try) -> TryFuture<'a>,
    ) -> Result<JobResult, Unavailable> {
        let result = self.perform_tries(task, io, perform_try).await;
        if result.is_err() {
            // Only a probe can tell whether the job or this node is at fault. A node that fails its
            // jobs quickly looks like the least busy one, and would get most of them. So the attempt
            // keeps its slot until the node's health is known.
            io.cancel.run_until_cancelled(self.health.verify()).await;
        }
        result
    }

    async fn perform_tries(
        &self,
        task: &Task,
        io: &mut TaskIo,
        perform_try: impl for<'a> Fn(&'a Self, &'a Task, &'a mut TaskIo, Try) -> TryFuture<'a>,
    ) -> Result<JobResult, Unavailable> {
        let mut reason = String::new();
        for current_try in [Try::First, Try::Second] {
            self.health.check()?;
            io.output.restart();
            reason = match perform_try(self, task, io, current_try).await {
                Ok(result) => return Ok(result),
                Err(EarlyEnd::Finished(result)) => return Ok(*result),
                Err(EarlyEnd::Unavailable(unavailable)) => return Err(unavailable),
                // Shutting down ends all sandboxes, so this needs no warning in the log.
                Err(EarlyEnd::Retry(_)) if self.pool.is_closed() => {
                    return Err(Unavailable::shutting_down());
                }
                Err(EarlyEnd::Retry(reason)) => reason,
            };
            tracing::warn!(job = %task.job, attempt = task.attempt, "{reason}");

            // If the container engine has stopped, its warm sandboxes break one after the other. It
            // is therefore checked before the next try.
            let check = Box::pin(self.pool.backend().check());
            if let Some(Err(reason)) = io.cancel.run_until_cancelled(check).await {
                return Err(self.health.set_unavailable(reason));
            }
            if io.input.is_used() {
                self.health.doubt();
                return Ok(JobResult::internal_error(format!(
                    "{reason}; the input that the program has received cannot be repeated"
                )));
            }
        }
        Err(Unavailable { reason })
    }
}
