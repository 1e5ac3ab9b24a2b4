//! Cancellation of a job.
//!
//! A job ends as soon as its cancellation is committed, and its result never changes. The worker's
//! report comes too late for that. So the cancelling node reads the live output, as a follower does, and
//! puts it into the command.

use std::pin::pin;
use std::time::Duration;

use futures::StreamExt as _;
use quorun_ledger::{Command, Rejection, Reply};
use quorun_model::{JobId, JobState, Output, RULES_SAFE_DEFAULTS};
use quorun_sandbox::attempt::text::complete_len;

use super::follow::{FollowUntil, JobEvent};
use super::{Error, Jobs};
use crate::ledger;
use crate::streams::cursor::StreamCursor;

/// Time for which a cancellation waits for the output. A node that hangs must not prevent it.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(2);

impl Jobs {
    /// Proposes the cancellation of a job.
    pub(super) async fn propose_cancellation(&self, job: JobId) -> Result<(), Error> {
        let mut command = Command::Cancel { job };
        if self.consensus().rules() >= RULES_SAFE_DEFAULTS
            && let Some((attempt, limit)) = self.running_attempt(job).await?
            && let Some(output) = Box::pin(self.output_so_far(job, limit)).await
        {
            command = Command::CancelAttempt {
                job,
                attempt,
                output: Box::new(output),
            };
        }

        match self.propose(command, job).await? {
            Reply::Cancelled => Ok(()),
            Reply::Rejected(Rejection::UnknownJob) => Err(Error::NotFound(job)),
            Reply::Rejected(Rejection::AlreadyFinished) => Err(Error::AlreadyFinished(job)),
            _ => Err(Error::Unknown { job }),
        }
    }

    /// Returns the attempt of a running job, and its limit for each stream of output, in bytes.
    async fn running_attempt(&self, id: JobId) -> Result<Option<(u32, usize)>, Error> {
        let job = ledger::read_few(self.consensus(), move |view| view.job(id)).await?;
        let Some(job) = job.filter(|job| job.state == JobState::Running) else {
            return Ok(None);
        };
        let spec = ledger::read(self.consensus(), move |view| view.spec(id)).await?;
        Ok(spec.map(|spec| (job.attempt, (spec.limits.output_kb << 10) as usize)))
    }

    /// Returns up to `limit` bytes of each stream that a running job has printed, if there are any.
    async fn output_so_far(&self, job: JobId, limit: usize) -> Option<Output> {
        let mut streams = [Vec::new(), Vec::new()];
        let reading = async {
            let mut events = pin!(self.follow(job, StreamCursor::from_id(None), FollowUntil::Now));
            while let Some(Ok((event, _))) = events.next().await {
                if let JobEvent::Output { stream, data, .. } = event {
                    // The log of a command in the background goes on beyond the limit.
                    let kept = &mut streams[stream.index()];
                    kept.extend_from_slice(&data[..data.len().min(limit - kept.len())]);
                }
            }
        };
        let _ = tokio::time::timeout(OUTPUT_TIMEOUT, reading).await;
        if streams.iter().all(Vec::is_empty) {
            return None;
        }

        let [(stdout, stdout_truncated), (stderr, stderr_truncated)] = streams.map(|mut kept| {
            let is_full = kept.len() == limit;
            if is_full {
                kept.truncate(complete_len(&kept));
            }
            (kept.into(), is_full)
        });
        Some(Output {
            stdout,
            stderr,
            stdout_truncated,
            stderr_truncated,
            ..Output::default()
        })
    }
}
