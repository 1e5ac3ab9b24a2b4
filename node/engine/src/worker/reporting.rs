//! Reports: how the end of an attempt reaches the ledger, the metrics and the trace.

use std::time::{Duration, Instant};

use quorun_consensus::ProposeError;
use quorun_ledger::{Command, Completion, KNOWN_TO_ALL, Reply};
use quorun_model::{JobId, JobResult, Verdict};
use tracing::{info, warn};

use super::{Assignment, Attempt, Inner, REPORT_DEADLINE, Report};
use crate::ledger;
use crate::traces::Span;

/// Pause before a repeated refusal, for each earlier one, and its maximum.
const DECLINE_PAUSE: Duration = Duration::from_millis(200);
const LONGEST_DECLINE_PAUSE: Duration = Duration::from_secs(2);

/// Records the end of an attempt in its span.
pub(super) fn record_span(span: &mut Span, report: &Report) {
    match report {
        Report::Result(result) => {
            span.set("quorun.verdict", result.outcome.verdict.as_str());
            span.set("quorun.wall_us", result.outcome.wall_us);
            span.has_failed = result.outcome.verdict == Verdict::InternalError;
        }
        Report::Defer(reason) => span.set("quorun.deferred", reason.as_str()),
        Report::Release(reason) | Report::Decline(reason) => {
            span.set("quorun.given_back", reason.as_str());
            span.has_failed = true;
        }
    }
}

impl Inner {
    /// Tells the ledger how an attempt has ended.
    pub(super) async fn send_report(&self, assignment: &Assignment, report: Report) {
        let (job, attempt) = assignment.attempt;
        let node = self.node;

        let completion = match report {
            Report::Result(result) => self.report_result(assignment, result).await,
            Report::Defer(reason) => {
                info!(reason, "attempt deferred");
                let command = Command::Defer {
                    job,
                    attempt,
                    node,
                    reason,
                };
                self.commit_command(command).await
            }
            Report::Decline(reason) => {
                warn!(reason, "attempt given back");
                assignment
                    .cancel
                    .run_until_cancelled(self.pause_if_declined_before(job))
                    .await;
                let command = Command::Decline {
                    job,
                    attempt,
                    node,
                    reason,
                };
                self.give_back_attempt(assignment.attempt, command).await
            }
            Report::Release(reason) => {
                warn!(reason, "attempt given back");
                let command = Command::Release {
                    job,
                    attempt,
                    node,
                    reason,
                };
                self.give_back_attempt(assignment.attempt, command).await
            }
        };

        if completion == Some(Completion::Fenced) {
            info!("the report was fenced: the job has another attempt or has ended");
        }
    }

    /// Waits before this node declines a job again. The ledger has returned the job because no other
    /// node can take it now, and gives it up after some refusals. Those must not pass within the
    /// moment that another node needs to join or to restart.
    async fn pause_if_declined_before(&self, job: JobId) {
        let record = ledger::read_few(&self.consensus, move |view| view.job(job)).await;
        if let Ok(Some(job)) = record
            && job.declined_by.contains(&self.node)
        {
            tokio::time::sleep((DECLINE_PAUSE * job.declines).min(LONGEST_DECLINE_PAUSE)).await;
        }
    }

    /// Commits a result, and then counts and logs it.
    async fn report_result(
        &self,
        assignment: &Assignment,
        mut result: Box<JobResult>,
    ) -> Option<Completion> {
        result.outcome.seal_notices();
        // A leader of the previous release refuses a command with a field that it does not know.
        quorun_ledger::restrict_result(&mut result, self.consensus.rules().max(KNOWN_TO_ALL));

        let ended_at = Instant::now();
        let verdict = result.outcome.verdict;
        let ran = Duration::from_micros(result.outcome.wall_us);
        let executed = Duration::from_micros(result.output.attempt_us.unwrap_or(0));

        let _span = assignment.begin_span("commit result");
        let completion = self
            .store_and_commit_result(assignment.attempt, result, &assignment.cancel)
            .await;

        self.metrics.program.took(ran);
        if completion.is_some() {
            self.metrics.result.since(ended_at);
            self.metrics.ended(verdict, completion);
        }
        info!(
            verdict = verdict.as_str(),
            ?completion,
            ?executed,
            "attempt ended"
        );
        completion
    }

    /// Commits a command that returns a job to the queue, or ends it if that was its last attempt.
    async fn give_back_attempt(&self, attempt: Attempt, command: Command) -> Option<Completion> {
        self.metrics.given_back();
        // The leader must know that this node accepts no work before the job can be assigned again.
        self.membership.report_now(REPORT_DEADLINE).await;

        let completion = self.commit_command(command).await;
        if completion != Some(Completion::Fenced) && self.was_given_up(attempt).await {
            self.metrics.ended(Verdict::InternalError, completion);
        }
        completion
    }

    /// Returns whether the ledger has ended a job after this node gave its attempt back.
    async fn was_given_up(&self, (job, attempt): Attempt) -> bool {
        if self.membership.draining() || ledger::catch_up(&self.consensus).await.is_err() {
            return false;
        }
        let record = ledger::read_few(&self.consensus, move |view| view.job(job)).await;
        let last = record.ok().flatten().filter(|job| job.attempt == attempt);
        last.and_then(|job| job.outcome)
            .is_some_and(|outcome| outcome.verdict == Verdict::InternalError)
    }

    /// Proposes a report until it is committed or fenced. Returns `None` if the node shuts down
    /// before that, or after an unexpected reply. In the first case the job is requeued when the
    /// node's next incarnation announces itself.
    pub(super) async fn commit_command(&self, command: Command) -> Option<Completion> {
        loop {
            let deadline = tokio::time::Instant::now() + REPORT_DEADLINE;
            match self.consensus.propose(command.clone(), deadline).await {
                Ok(Reply::Completed(completion)) => return Some(completion),
                Ok(other) => {
                    warn!(?other, "a report was answered with something else");
                    return None;
                }
                Err(ProposeError::Stopped) => return None,
                Err(error) => warn!(%error, "report not committed yet, proposing it again"),
            }
        }
    }
}
