//! Runs the jobs of a request, or joins those that an earlier request has submitted.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use quorun_api::words::ScoreReason;
use quorun_model::{IdempotencyKey, JobId, JobSpec, Outcome, Output, Party, Score, Verdict};
use sha2::{Digest as _, Sha256};
use tokio::sync::Notify;

use super::outcome::{Error, Judged, Stop};
use crate::admission::Permit;
use crate::caller::Principal;
use crate::jobs::{self, Accepted, Details, Jobs};
use crate::ledger;
use crate::submission::{self, Draft, Submissions};

/// Number of times that a job is sent if the cluster fails to judge it, for example because its node is
/// overloaded.
const TRIES: u32 = 3;
/// Time for which a job is awaited. The request ends long before.
const TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

/// The requests that can join a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// Those with the same idempotency key.
    Request,
    /// All of the same owner in this period of time.
    Period(u64),
}

/// Runner of the jobs of one request.
pub struct Runner<'a> {
    pub submissions: &'a Submissions,
    pub caller: &'a Principal,
    jobs: &'a Jobs,
    /// Reservation of the request, beside which each job gets its own.
    memory: &'a Permit,
    /// Idempotency key of the request.
    key: &'a str,
    /// Number of its jobs that are being submitted, or have not ended.
    active: AtomicUsize,
    ended: Notify,
}

impl<'a> Runner<'a> {
    pub fn new(
        submissions: &'a Submissions,
        jobs: &'a Jobs,
        caller: &'a Principal,
        memory: &'a Permit,
        key: &'a str,
    ) -> Self {
        Self {
            submissions,
            caller,
            jobs,
            memory,
            key,
            active: AtomicUsize::new(0),
            ended: Notify::new(),
        }
    }

    /// Returns the result of a job. `digest` covers all that `draft` depends on.
    pub fn run<'b>(
        &'b self,
        digest: [u8; 32],
        sharing: Sharing,
        draft: &'b (dyn Fn() -> Draft + Sync),
    ) -> BoxFuture<'b, Result<Judged, Stop>> {
        Box::pin(async move {
            let mut tries = 0;
            loop {
                tries += 1;
                // A shared job that is lost must not be lost for all later requests.
                let sharing = if tries == 1 {
                    sharing
                } else {
                    Sharing::Request
                };
                let key = self.key_of(digest, sharing, tries);
                let (job, details) = self.finish(key, draft).await?;

                let judged = match &details {
                    Some(Details {
                        job: record,
                        output,
                        ..
                    }) => record
                        .outcome
                        .as_ref()
                        .map(|outcome| judged(job, outcome, output)),
                    None => None,
                };
                let judged = judged.unwrap_or_else(|| Judged {
                    score: None,
                    job: Some(job),
                    ..Judged::zero(
                        ScoreReason::InternalError,
                        Some("its job was removed".to_owned()),
                    )
                });
                let is_wanted_no_more =
                    judged.reason == ScoreReason::Cancelled && sharing == Sharing::Request;
                match judged.score {
                    Some(_) => return Ok(judged),
                    None if tries == TRIES || is_wanted_no_more => {
                        return Err(Stop::Lost(Box::new(judged)));
                    }
                    None => {}
                }
            }
        })
    }

    fn key_of(&self, digest: [u8; 32], sharing: Sharing, tries: u32) -> IdempotencyKey {
        let scope = match sharing {
            Sharing::Request => format!("{tries} {}", self.key),
            Sharing::Period(period) => format!("period {period}"),
        };
        let hash = Sha256::new_with_prefix(digest)
            .chain_update(scope)
            .finalize();
        IdempotencyKey {
            // No key of a client has a control character.
            key: format!("\u{3}{}", hex::encode(&hash[..16])),
            fingerprint: [0; 16],
        }
    }

    /// Submits or joins a job, and waits for its end. If the queue or the owner has no room, the job
    /// waits for another one of the request. The request fails only if it has none.
    async fn finish(
        &self,
        key: IdempotencyKey,
        draft: &(dyn Fn() -> Draft + Sync),
    ) -> Result<(JobId, Option<Details>), Error> {
        loop {
            self.active.fetch_add(1, Ordering::Relaxed);
            let finished = self.try_to_finish(&key, draft).await;
            let others = self.active.fetch_sub(1, Ordering::Relaxed) - 1;
            match finished {
                Err(error) if others > 0 && is_overload(&error) => self.ended.notified().await,
                finished => {
                    self.ended.notify_one();
                    return finished;
                }
            }
        }
    }

    async fn try_to_finish(
        &self,
        key: &IdempotencyKey,
        draft: &(dyn Fn() -> Draft + Sync),
    ) -> Result<(JobId, Option<Details>), Error> {
        let deadline = Instant::now() + TIMEOUT;
        let (job, finished) = match self.find(key).await? {
            Some(job) => (job, self.jobs.wait(job, deadline).await),
            None => {
                let spec = self.submissions.prepare(self.caller, draft()).await?;
                let mut accepted = self.submit(spec, key.clone()).await?;
                (
                    accepted.job,
                    self.jobs.finish(&mut accepted, deadline).await,
                )
            }
        };
        match finished {
            Err(jobs::Error::NotFound(_)) => Ok((job, None)),
            finished => Ok((job, finished?)),
        }
    }

    /// Returns the job that has a key in this node's ledger. That saves a commit; a submission would
    /// find the job too.
    async fn find(&self, key: &IdempotencyKey) -> Result<Option<JobId>, jobs::Error> {
        let owner = self.caller.owner().map(|owner| owner.name);
        let key = key.key.clone();
        let known = ledger::read_few(self.jobs.consensus(), move |view| {
            view.key(owner.as_deref(), &key)
        });
        Ok(known.await?.map(|record| record.job))
    }

    fn submit(&self, spec: JobSpec, key: IdempotencyKey) -> BoxFuture<'_, Result<Accepted, Error>> {
        Box::pin(async move {
            let bytes = spec.payload_size();
            let memory = self.memory.another(bytes).map_err(Error::Busy)?;
            let permit = self
                .jobs
                .admit(Instant::now(), self.caller, None, bytes, memory)
                .await?;
            Ok(self.submissions.enqueue(permit, spec, Some(key)).await?)
        })
    }
}

/// Returns whether the end of another job can make room for one that got this error.
const fn is_overload(error: &Error) -> bool {
    use jobs::Error::{OwnerBusy, QueueFull, QueueHeavy};
    matches!(
        error,
        Error::Busy(_)
            | Error::Submission(submission::Error::Jobs(
                OwnerBusy(_) | QueueFull { .. } | QueueHeavy { .. }
            ))
    )
}

/// Returns the result that a finished job stands for.
fn judged(job: JobId, outcome: &Outcome, output: &Output) -> Judged {
    let is_of_tests = outcome
        .cause()
        .is_some_and(|cause| cause.party != Party::Cluster);
    let is_undecided = outcome.verdict == Verdict::InternalError && is_of_tests;
    let reason = match outcome.verdict {
        Verdict::Accepted => ScoreReason::Accepted,
        Verdict::WrongAnswer => ScoreReason::WrongAnswer,
        Verdict::CompileError => ScoreReason::CompileError,
        Verdict::RuntimeError => ScoreReason::RuntimeError,
        Verdict::TimeLimit => ScoreReason::TimeLimit,
        Verdict::MemoryLimit => ScoreReason::MemoryLimit,
        Verdict::OutputLimit => ScoreReason::OutputLimit,
        Verdict::Cancelled => ScoreReason::Cancelled,
        Verdict::InternalError if is_undecided => ScoreReason::WrongAnswer,
        Verdict::InternalError => ScoreReason::InternalError,
    };
    let earned = outcome.judged.map_or(0, |judged| judged.score.millionths());
    let score = match reason {
        ScoreReason::Cancelled | ScoreReason::InternalError => None,
        _ if is_undecided => Some(0.0),
        _ => Some(f64::from(earned) / f64::from(Score::FULL.millionths())),
    };

    // The deciding case has more details than the job.
    let cases = output
        .tests
        .iter()
        .filter(|case| !case.skipped && !case.is_secret());
    let mut deciding = cases.filter(|case| case.outcome.verdict == outcome.verdict);
    let detail = deciding.find_map(|case| match (&case.outcome.message, &case.checker) {
        (Some(message), Some(words)) => Some(format!("{message}: {words}")),
        (message, words) => message.as_ref().or(words.as_ref()).cloned(),
    });
    Judged {
        score,
        reason,
        message: detail.or_else(|| outcome.public_message().map(str::to_owned)),
        job: Some(job),
        plain_assertions: false,
        isolated: output.tests.iter().filter_map(|case| case.isolated).min(),
        is_undecided,
    }
}
