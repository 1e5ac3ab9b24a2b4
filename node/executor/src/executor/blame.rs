//! Keeps the faults of this machine from becoming the verdict of a program.

use quorun_languages::features::Feature;
use quorun_ledger::Language;
use quorun_ledger::job::{JobResult, Limits, Outcome, Output, Party, Reason, Verdict};
use tokio_util::sync::CancellationToken;

use super::Executor;
use super::trials::{Trial, is_rejected, reports};
use crate::attempt::deadline::{PULL_TIMEOUT, Step};
use crate::backends::{Backend, native};
use crate::running::task::Task;
use crate::sandboxes::health::Unavailable;

/// What a job asks of the machine.
pub(super) struct Demands {
    limits: Limits,
    feature: Option<Box<(Feature, Language)>>,
}

impl Demands {
    pub(super) fn of(task: &Task) -> Self {
        let feature = Feature::of_job(&task.language, &task.spec.checker, &task.spec.files);
        Self {
            limits: task.spec.limits,
            feature: feature.map(|feature| Box::new((feature, task.language.clone()))),
        }
    }
}

impl Executor {
    /// Returns the result of a failed job, or one without a score if this machine can be the cause.
    pub(super) async fn check_blame(
        &self,
        demands: Demands,
        result: JobResult,
        cancel: &CancellationToken,
    ) -> Result<JobResult, Unavailable> {
        if let Backend::Process(_) = self.runner.pool.backend()
            && let Some(limit) = native::find_cause(&demands.limits, &result)
        {
            let message = format!("the program may have failed only because {limit}");
            return Ok(without_score(Reason::Internal, message));
        }

        let Some((feature, language)) = demands.feature.map(|boxed| *boxed) else {
            return Ok(result);
        };
        let mut suspects = Vec::new();
        // One passed case shows that the harness works.
        let mut cases = result.output.tests.iter();
        if is_rejected(&result) && !cases.any(|case| case.outcome.verdict == Verdict::Accepted) {
            suspects.push(feature);
        }
        let has_sign = |report: &&[u8]| Feature::may_lack_library(&language, report);
        if matches!(feature, Feature::Functions | Feature::Signatures)
            && reports(&result).iter().any(has_sign)
        {
            suspects.push(Feature::Libraries);
        }

        for feature in suspects {
            // In a separate task, the trial does not count as the job's work.
            let _step = Step::begin(PULL_TIMEOUT);
            let executor = self.clone();
            let tried = language.clone();
            let trial = tokio::spawn(async move { executor.try_feature(&tried, feature).await });
            match cancel.run_until_cancelled(trial).await {
                Some(Ok(Ok(Some(Trial::Failed(reason))))) => {
                    let name = &language.name;
                    let message = format!("{name} lacks the feature {feature} here: {reason}");
                    return Ok(without_score(Reason::NotStarted, message));
                }
                Some(Ok(Ok(_))) => {}
                Some(Ok(Err(unavailable))) => return Err(unavailable),
                Some(Err(_)) => return Err(Unavailable::shutting_down()),
                None => {
                    return Ok(JobResult {
                        outcome: Outcome::without_run(Verdict::Cancelled, "cancelled"),
                        output: Output::default(),
                    });
                }
            }
        }
        Ok(result)
    }
}

fn without_score(reason: Reason, message: String) -> JobResult {
    JobResult {
        outcome: Outcome::failed(Party::Cluster.failed(reason), message),
        output: Output::default(),
    }
}
