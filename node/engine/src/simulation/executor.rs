//! Executor of a simulated node: simulated time passes instead of a program running in a sandbox.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorun_executor::{JobStreams, Task};
use quorun_ledger::{JobId, JobResult, NodeId, Outcome, Output, Verdict};
use tokio_util::sync::CancellationToken;

use super::history::Shared;
use crate::worker::{JobExecutor, NotRun};

pub(super) struct SimulatedExecutor {
    /// Node and incarnation.
    pub(super) process: (NodeId, u64),
    pub(super) history: Shared,
}

/// Returns the duration of an attempt: up to 1 s, for some jobs up to 4 s. Another node can
/// therefore take over the job before the attempt ends.
fn duration(job: JobId, attempt: u32) -> Duration {
    let [.., kind, last] = *job.as_bytes();
    let factor = if kind.is_multiple_of(8) { 16 } else { 4 };
    Duration::from_millis(5 + u64::from(last.wrapping_mul(attempt as u8)) * factor)
}

impl JobExecutor for SimulatedExecutor {
    fn execute(
        &self,
        task: Task,
        _streams: JobStreams,
        cancel: CancellationToken,
    ) -> BoxFuture<'_, Result<JobResult, NotRun>> {
        let Task { job, attempt, .. } = task;
        Box::pin(async move {
            tokio::select! {
                biased;
                () = cancel.cancelled() => Ok(JobResult {
                    outcome: Outcome::without_run(Verdict::Cancelled, "cancelled"),
                    output: Output::default(),
                }),
                () = tokio::time::sleep(duration(job, attempt)) => {
                    // The output identifies the process that has printed it.
                    let (node, incarnation) = self.process;
                    let printed = format!("{job} {attempt} {node} {incarnation}");
                    let mut history = self.history.lock().unwrap();
                    history.executed(self.process, job, attempt, printed.clone());
                    Ok(JobResult {
                        outcome: Outcome {
                            exit_code: Some(0),
                            message: None,
                            ..Outcome::without_run(Verdict::Accepted, "")
                        },
                        output: Output {
                            stdout: Bytes::from(printed),
                            ..Output::default()
                        },
                    })
                }
            }
        })
    }
}
