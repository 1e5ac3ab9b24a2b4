//! Custom tests: own inputs, with which a job runs in place of its problem's tests.

use quorun_languages::CaseFormat;
use quorun_ledger::Manifest;
use quorun_model::{Checker, JobSpec, Limits, TestCase};

use super::calls::take_call;
use super::draft::DraftTest;
use super::error::Invalid;
use super::rules::Rules;

impl Rules<'_> {
    /// Validates the custom tests of a job with these limits.
    pub(super) fn custom_tests(
        &self,
        tests: Vec<DraftTest>,
        manifest: &Manifest,
        limits: &Limits,
    ) -> Result<Vec<TestCase>, Invalid> {
        const FIELD: &str = "custom_tests";
        if let Some(feature) = without_plain_answers(manifest) {
            return Err(Invalid::new(
                FIELD,
                format!("{FIELD} cannot be used for a problem with {feature}"),
            ));
        }
        if tests.is_empty() {
            let detail = format!("{FIELD} is empty; leave it out to submit to the problem");
            return Err(Invalid::new(FIELD, detail).with_value(0).with_limit(1));
        }
        let cases = self.cases_like(tests, &manifest.judging, limits);
        cases.map_err(|error| error.within("custom_"))
    }

    /// Validates cases as if they were the `tests` of a problem.
    fn cases_like(
        &self,
        mut tests: Vec<DraftTest>,
        problem: &JobSpec,
        limits: &Limits,
    ) -> Result<Vec<TestCase>, Invalid> {
        let format = match problem.checker.calls() {
            Some(calls) => CaseFormat::of(calls)?,
            None => None,
        };
        for (n, test) in tests.iter_mut().enumerate() {
            take_call(test, format.as_ref())
                .map_err(|error| error.within(&format!("tests[{n}].")))?;
        }
        let cases = self.tests(tests, &problem.checker, limits)?;

        // The solution runs in the same slot.
        let solution_ms = problem
            .solution
            .as_ref()
            .map_or(0, |own| own.limits.wall_ms);
        let both = Limits {
            wall_ms: limits.wall_ms + solution_ms,
            ..*limits
        };
        self.check_wall(&cases, &problem.checker, &both, None)?;
        Ok(cases)
    }
}

/// Returns the feature because of which a case of this problem is not one input with one answer.
pub(super) fn without_plain_answers(manifest: &Manifest) -> Option<&'static str> {
    match &manifest.judging.checker {
        Checker::UnitTests(_) => Some("unit_tests"),
        Checker::Interactor(_) => Some("an interactor"),
        Checker::Calls(calls) if !calls.is_function() => Some("assertions"),
        _ if manifest.judging.passes.is_some() => Some("passes"),
        _ if manifest.answers => Some("answers"),
        _ => None,
    }
}
