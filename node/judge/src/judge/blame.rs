//! Keeps the faults of this host from becoming the verdict of a program.

use quorun_languages::features::Feature;
use quorun_model::Language;
use quorun_model::job::{JobResult, Limits, Outcome, Output, Party, Reason, Verdict};
use quorun_sandbox::attempt::deadline::{PULL_TIMEOUT, Step};
use quorun_sandbox::backend::Crash;
use quorun_sandbox::health::Unavailable;
use tokio_util::sync::CancellationToken;

use super::Judge;
use super::trials::{TrialResult, is_rejected};
use crate::running::task::Task;

/// Limits and features that a job needs from the host.
pub(super) struct Demands {
    limits: Limits,
    feature: Option<Box<(Feature, Language)>>,
    /// Optional features, which only the sources can show: a program prints what it likes.
    optional: Vec<Feature>,
}

impl Demands {
    pub(super) fn of(task: &Task) -> Self {
        let feature = Feature::of_job(&task.language, &task.spec.checker, &task.spec.files);
        Self {
            limits: task.spec.limits,
            feature: feature.map(|feature| Box::new((feature, task.language.clone()))),
            optional: Feature::optional_of(&task.language, &task.spec),
        }
    }
}

impl Judge {
    /// Takes an accepted job as proof of its feature.
    pub(super) fn note_success(&self, demands: &Demands, result: &JobResult) {
        if let Some((feature, language)) = demands.feature.as_deref()
            && result.outcome.verdict == Verdict::Accepted
        {
            self.trials.overrule(language, *feature);
        }
    }

    /// Returns the result of a failed job, or one without a score if this host can be the cause.
    pub(super) async fn check_blame(
        &self,
        demands: Demands,
        result: JobResult,
        cancel: &CancellationToken,
    ) -> Result<JobResult, Unavailable> {
        let crashes = crashes(&result);
        if let Some(limit) = self.backend().find_low_limit(&demands.limits, &crashes) {
            let message = format!("the program may have failed only because {limit}");
            return Ok(without_score(Reason::Internal, message));
        }

        let Some((feature, language)) = demands.feature.map(|boxed| *boxed) else {
            return Ok(result);
        };
        let mut suspects = Vec::new();
        // One passed case shows that the harness works.
        if is_rejected(&result) && !has_passed_case(&result) {
            suspects.push(feature);
        }
        for optional in demands.optional {
            let mut printed = crashes.iter().flat_map(|crash| &crash.printed);
            if printed.any(|text| optional.is_missed_in(&language, text)) {
                suspects.push(optional);
            }
        }

        for feature in suspects {
            // In a separate task, the trial does not count as the job's work.
            let _step = Step::begin(PULL_TIMEOUT);
            let judge = self.clone();
            let tried = language.clone();
            let trial = tokio::spawn(async move { judge.try_feature(&tried, feature).await });
            match cancel.run_until_cancelled(trial).await {
                Some(Ok(Ok(Some(TrialResult::Failed(reason))))) => {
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

/// Returns the steps of a job that have ended with an error. Wrong answers are none.
fn crashes(result: &JobResult) -> Vec<Crash<'_>> {
    let JobResult { outcome, output } = result;
    let has_crashed = |outcome: &Outcome| {
        matches!(
            outcome.verdict,
            Verdict::RuntimeError | Verdict::MemoryLimit
        )
    };
    let mut crashes = Vec::new();
    if let Some(compile) = output
        .compile
        .as_ref()
        .filter(|_| outcome.verdict == Verdict::CompileError)
    {
        crashes.push(Crash {
            signal: compile.signal,
            printed: vec![&compile.stderr, &compile.stdout],
        });
    }
    // Unit tests that cannot be loaded print why, whatever their verdict is.
    let is_unloaded = output.framework.is_some() && !has_passed_case(result);
    if is_unloaded || output.tests.is_empty() && has_crashed(outcome) {
        crashes.push(Crash {
            signal: outcome.signal,
            printed: vec![&output.stderr],
        });
    }
    for case in output
        .tests
        .iter()
        .filter(|case| has_crashed(&case.outcome))
    {
        // The crash of a unit test is in its message.
        let messages = [&case.checker, &case.outcome.message].into_iter().flatten();
        crashes.push(Crash {
            signal: case.outcome.signal,
            printed: Vec::from_iter(messages.map(String::as_bytes).chain([&case.stderr[..]])),
        });
    }
    crashes
}

fn has_passed_case(result: &JobResult) -> bool {
    let mut cases = result.output.tests.iter();
    cases.any(|case| case.outcome.verdict == Verdict::Accepted)
}

fn without_score(reason: Reason, message: String) -> JobResult {
    JobResult {
        outcome: Outcome::failed(Party::Cluster.failed(reason), message),
        output: Output::default(),
    }
}
