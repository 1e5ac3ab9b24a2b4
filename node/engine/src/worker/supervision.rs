//! Guards around the execution of an attempt. It gets a report even if it hangs or panics.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::Ordering;
use std::time::Instant;

use futures::FutureExt;
use quorun_model::{JobResult, JobSpec, Outcome, Output, Verdict};
use quorun_sandbox::deadline::Aborted;
use quorun_sandbox::{cpu_meter, deadline};
use tracing::warn;

use super::{Assignment, Inner, Report, SHUTTING_DOWN};
use crate::metrics::Abort;

impl Inner {
    /// Executes an attempt, measures it, and returns what is to be reported.
    pub(super) async fn supervise_attempt(&self, assignment: &Assignment, spec: JobSpec) -> Report {
        let began = Instant::now();
        // Boxed, because the guards would each reserve room for a copy.
        let execution = Box::pin(self.execute_spec(assignment, spec));
        let execution = AssertUnwindSafe(self.enforce_deadline(assignment, execution));
        let (report, cpu_us) = cpu_meter::measure(execution.catch_unwind()).await;

        // Without a report after a panic, the job would stay assigned and occupy the slot for as
        // long as this node lives.
        let Ok(mut report) = report else {
            let reason = "the node that ran the job has a bug; its log has the place";
            return Report::Release(reason.to_owned());
        };

        if let Report::Result(result) = &mut report {
            result.output.attempt_us = u64::try_from(began.elapsed().as_micros()).ok();
            result.output.total_cpu_us = cpu_us;
            if let Some(saved) = &result.output.saved {
                self.metrics.session_run(saved.failure.is_none());
            }
        }
        report
    }

    /// Awaits an execution, and drops it if it outlasts its deadline or ignores its cancellation.
    async fn enforce_deadline(
        &self,
        assignment: &Assignment,
        execution: impl Future<Output = Result<JobResult, Report>>,
    ) -> Report {
        let execution = async {
            let report = match execution.await {
                Ok(result) => Report::Result(Box::new(result)),
                Err(report) => report,
            };
            // `has_begun` can only be asked inside the supervised future.
            match self.hand_back_if_leaving(report) {
                Report::Release(reason) if !deadline::has_begun() => Report::Decline(reason),
                report => report,
            }
        };

        match deadline::supervise(execution, &assignment.cancel).await {
            Ok(report) => report,
            Err(reason) => self.hand_back_if_leaving(self.record_abort(reason)),
        }
    }

    /// Replaces the result of an attempt that this node has cancelled in order to stop.
    fn hand_back_if_leaving(&self, report: Report) -> Report {
        match report {
            Report::Result(result)
                if result.outcome.verdict == Verdict::Cancelled
                    && self.handing_back.load(Ordering::Acquire) =>
            {
                Report::Release(SHUTTING_DOWN.to_owned())
            }
            report => report,
        }
    }

    /// Logs and counts an attempt that was dropped, and returns its report.
    fn record_abort(&self, reason: Aborted) -> Report {
        warn!(%reason, "attempt aborted");
        self.judge.doubt();

        match reason {
            Aborted::Deadline { has_begun } => {
                self.metrics.aborted(Abort::Deadline);
                match has_begun {
                    true => Report::Release(reason.to_string()),
                    false => Report::Decline(reason.to_string()),
                }
            }
            Aborted::Cancellation => {
                self.metrics.aborted(Abort::Cancellation);
                Report::Result(Box::new(JobResult {
                    outcome: Outcome::without_run(Verdict::Cancelled, reason.to_string()),
                    output: Output::default(),
                }))
            }
        }
    }
}
