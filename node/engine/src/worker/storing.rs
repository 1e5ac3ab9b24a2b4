//! Results with output files. The files must be stored before the result is reported, and the
//! attempt gives up its slot if that takes long.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quorun_ledger::{Command, Completion};
use quorun_model::{JobResult, JobSpec};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::{Inner, Report, SHUTTING_DOWN};
use crate::streams::output_log::Attempt;
use crate::{files, jobs};

/// Time for which an attempt keeps its slot while its output files are being stored.
const VACATE_AFTER: Duration = Duration::from_millis(500);
/// Time after which a result is reported without the files that could not be stored.
const STORE_TIMEOUT: Duration = Duration::from_mins(15);
/// Number of results without a slot from which jobs with output files are deferred. It bounds the
/// memory that results take during an outage.
const MAX_WAITING: usize = 64;

/// Number of results on this node that have given up their slots.
#[derive(Default)]
pub(super) struct WaitingResults(AtomicUsize);

/// One of the [`WaitingResults`].
struct Waiting<'a>(&'a WaitingResults);

impl WaitingResults {
    fn add(&self) -> Waiting<'_> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Waiting(self)
    }

    fn is_full(&self) -> bool {
        self.0.load(Ordering::Relaxed) >= MAX_WAITING
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

pub(super) fn has_stored_files(result: &JobResult) -> bool {
    result.output.files.iter().any(|file| file.stored.is_some())
}

fn has_checkpoint(result: &JobResult) -> bool {
    let saved = result.output.saved.as_ref();
    saved.is_some_and(|saved| saved.failure.is_none())
}

impl Inner {
    /// Defers a job that would store files while too many results wait for the storage.
    pub(super) fn check_room_for_outputs(&self, spec: &JobSpec) -> Result<(), Report> {
        let stores_files = spec.session.is_some() || !spec.outputs.is_empty();
        if stores_files && self.waiting_results.is_full() {
            let reason = "it has not confirmed the output files of earlier jobs";
            return Err(Report::Defer(reason.to_owned()));
        }
        Ok(())
    }

    /// Commits a result as [`Self::commit_command`] does, once its output files are stored.
    pub(super) async fn store_and_commit_result(
        &self,
        (job, attempt): Attempt,
        mut result: Box<JobResult>,
        cancel: &CancellationToken,
    ) -> Option<Completion> {
        let node = self.node;
        while has_stored_files(&result) {
            // A node that shuts down cancels its attempts. One that has just ended may still finish.
            let cancelled = async {
                cancel.cancelled().await;
                sleep(VACATE_AFTER).await;
            };
            let had_checkpoint = has_checkpoint(&result);
            let stored = tokio::select! {
                biased;
                stored = self.judge.store_outputs(&mut result, STORE_TIMEOUT) => stored,
                never = self.vacate_while_storing((job, attempt)) => match never {},
                () = cancelled => {
                    // In all other cases the job has ended or has another attempt.
                    let reason = SHUTTING_DOWN.to_owned();
                    return self.commit_command(Command::Release { job, attempt, node, reason }).await;
                }
            };

            if had_checkpoint && !has_checkpoint(&result) {
                self.metrics.checkpoint_failed();
            }
            let max_bytes = match stored {
                Ok(max_bytes) => max_bytes,
                Err(files::Error::Cluster(jobs::Error::Stopped)) => return None,
                Err(error) => {
                    warn!(%error, "output files not stored yet, trying again");
                    continue;
                }
            };

            // If the commit takes too long, the files may have been swept, and are stored again.
            let command = Command::CompleteWithFiles {
                job,
                attempt,
                node,
                result: result.clone(),
                max_bytes,
            };
            let limit = self.judge.report_within();
            if let Ok(reported) = timeout(limit, self.commit_command(command)).await {
                return reported;
            }
        }

        self.commit_command(Command::Complete {
            job,
            attempt,
            node,
            result: *result,
        })
        .await
    }

    /// Gives up the slot of an attempt after a moment. Never returns.
    async fn vacate_while_storing(&self, (job, attempt): Attempt) -> ! {
        sleep(VACATE_AFTER).await;
        let _waiting = self.waiting_results.add();
        let vacate = Command::Vacate {
            job,
            attempt,
            node: self.node,
            reason: Some("it has not confirmed the output files of the job yet".to_owned()),
            awaited: None,
        };
        self.commit_command(vacate).await;
        std::future::pending().await
    }
}
