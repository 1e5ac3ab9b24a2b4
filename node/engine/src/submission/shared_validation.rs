//! The part of a validation that finds the tests in Python which need the program's process.
//!
//! A solution that fails apart from its tests runs once more, in their process. If it passes then, the
//! problem marks the tests that have failed at first. No submission has that effect.

use std::collections::BTreeSet;
use std::time::Instant;

use quorun_languages::Family;
use quorun_languages::frameworks::Runner;
use quorun_model::job::Yardstick;
use quorun_model::{Checker, JobSpec, Language, TestResult, Verdict};

use super::error::Error;
use super::service::Submissions;
use super::validation::Tried;
use crate::jobs::SubmissionPermit;

/// Maximum number of tests that the warning names.
const MAX_NAMED: usize = 5;

/// Returns whether the tests of this job run apart from the program only if they can.
pub(super) fn may_share(solution: &JobSpec, language: &Language) -> bool {
    if Family::of(language) != Some(Family::Python) || solution.checker.isolate_tests().is_some() {
        return false;
    }
    match &solution.checker {
        Checker::Calls(calls) => !calls.is_function() && !calls.plain_assertions,
        Checker::UnitTests(tests) => Runner::choose(language, tests).is_ok_and(Runner::is_python),
        _ => false,
    }
}

/// Lets the solution run all its cases, so that only those that fail get a mark. Returns the job of
/// its second run.
pub(super) fn prepare(solution: &mut JobSpec) -> Box<JobSpec> {
    solution.stop_on_failure = false;
    solution.reveals_failure = false;
    for group in &mut solution.groups {
        group.stop_on_failure = false;
        group.require_pass.clear();
    }
    Box::new(solution.clone())
}

fn has_passed(test: &TestResult) -> bool {
    !test.skipped && test.outcome.verdict == Verdict::Accepted
}

/// Returns whether a run of the solution may have failed for being apart from its tests.
fn may_need_process(run: &Tried) -> bool {
    let tests = &run.output.tests;
    // An older node says nothing of it, and always shares the process.
    let has_run_apart = tests.is_empty() || tests.iter().any(|test| test.isolated == Some(true));
    has_run_apart
        && !matches!(
            run.outcome.verdict,
            Verdict::Accepted | Verdict::InternalError | Verdict::CompileError
        )
}

impl Submissions {
    /// Repeats the assertions that a solution has not passed, in its process. If all pass then, marks
    /// them in the problem, and replaces the solution's run.
    pub(super) async fn try_shared_assertions(
        &self,
        (mut spec, permit): (JobSpec, SubmissionPermit),
        solution: &mut Tried,
        problem: &mut JobSpec,
        deadline: Instant,
    ) -> Result<(), Error> {
        if !may_need_process(solution) {
            return Ok(());
        }
        for (n, case) in spec.tests.iter_mut().enumerate() {
            case.is_shared |= !solution.output.tests.get(n).is_some_and(has_passed);
        }
        let marks = Vec::from_iter(spec.tests.iter().map(|case| case.is_shared));

        if let Some(again) = self.run_if_passed(spec, permit, deadline).await? {
            for (case, is_shared) in problem.tests.iter_mut().zip(marks) {
                case.is_shared = is_shared;
            }
            *solution = again;
        }
        Ok(())
    }

    /// Repeats unit tests that a solution has not passed, in its process. If all pass then, that run
    /// replaces the others, and its yardstick has the marks.
    pub(super) async fn try_shared_unit_tests(
        &self,
        (mut spec, permit): (JobSpec, SubmissionPermit),
        runs: &mut Vec<Tried>,
        deadline: Instant,
    ) -> Result<(), Error> {
        let Some(failed) = runs.first().filter(|run| may_need_process(run)) else {
            return Ok(());
        };
        if let Checker::UnitTests(tests) = &mut spec.checker {
            tests.isolate_tests = Some(false);
            tests.list_tests = true;
        }
        let Some(mut again) = self.run_if_passed(spec, permit, deadline).await? else {
            return Ok(());
        };

        // A yardstick lists the tests in the order of the results, and also names the hidden ones.
        let apart = failed.output.yardstick.as_deref();
        let listed = apart.iter().flat_map(|own| &own.tests);
        let mut passed_apart = BTreeSet::new();
        for (test, result) in listed.zip(&failed.output.tests) {
            if (result.skipped || has_passed(result)) && result.isolated == Some(true) {
                passed_apart.insert(&test.name);
            }
        }

        if let Some(Yardstick {
            tests,
            private_files,
            ..
        }) = again.output.yardstick.as_deref_mut()
        {
            *private_files = apart.map_or_else(Vec::new, |own| own.private_files.clone());
            for (test, result) in tests.iter_mut().zip(&mut again.output.tests) {
                test.is_shared = !passed_apart.contains(&test.name);
                result.isolated = Some(!test.is_shared);
            }
        }
        *runs = vec![again];
        Ok(())
    }

    async fn run_if_passed(
        &self,
        spec: JobSpec,
        permit: SubmissionPermit,
        deadline: Instant,
    ) -> Result<Option<Tried>, Error> {
        let runs = self.run_all(vec![(spec, permit)], deadline).await?;
        let mut runs = runs.into_iter();
        Ok(runs.find(|run| run.outcome.verdict == Verdict::Accepted))
    }
}

/// Tells the author which tests have shared the solution's process, while they could have run apart.
pub(super) fn warning(solution: &Tried) -> Option<String> {
    let mut shared = Vec::new();
    for (n, test) in solution.output.tests.iter().enumerate() {
        if test.isolated == Some(false) && !test.skipped {
            // The message of a hidden unit test is its name.
            let name = test.name.as_ref().or(test.checker.as_ref());
            shared.push(name.cloned().unwrap_or_else(|| format!("tests[{n}]")));
        }
    }
    if shared.is_empty() {
        return None;
    }

    let count = shared.len();
    if count > MAX_NAMED {
        shared.truncate(MAX_NAMED);
        shared.push("…".to_owned());
    }
    Some(format!(
        "isolate_tests: a program can reach the tests that need its process ({count}): {}",
        shared.join(", ")
    ))
}
