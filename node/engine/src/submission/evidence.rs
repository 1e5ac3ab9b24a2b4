//! Refusals of tests whose verdicts would prove nothing, or whose results would give them away.

use quorun_ledger::job::Yardstick;
use quorun_ledger::{Checker, TestCase, UnitTests};

use super::error::Invalid;

/// Rejects a case that `counts` and would accept any answer. `other_remedy` continues the list of
/// what can be done about it.
pub(super) fn check_judged(
    tests: &[TestCase],
    checker: &Checker,
    counts: impl Fn(&TestCase) -> bool,
    other_remedy: &str,
) -> Result<(), Invalid> {
    let is_unchecked = |case: &TestCase| counts(case) && checker.accepts_anything(case);
    let Some(n) = tests.iter().position(is_unchecked) else {
        return Ok(());
    };
    let (name, answer) = match checker.calls() {
        Some(_) => ("returns", "result"),
        None => ("expected", "output"),
    };
    let field = format!("tests[{n}].{name}");
    let state = match tests[n].expected {
        Some(_) => "empty",
        None => "missing",
    };
    let detail = format!(
        "{field} is {state}, so any {answer} would pass; add it or a checker program, {other_remedy}, or set accept_any_output (--accept-any-output) if it is enough that the program does not fail"
    );
    Err(Invalid::new(&field, detail))
}

/// Rejects the unit tests of a problem if a submission could choose which tests it is measured by.
pub(super) fn check_measured(tests: &UnitTests, has_solution: bool) -> Result<(), Invalid> {
    // A command with a text of success is always one test.
    if tests.yardstick.is_some() || tests.success.is_some() {
        return Ok(());
    }
    let is_tester = |word: &String| word.contains(UnitTests::TESTER);
    let has_own_report = !tests.command.is_empty() && !tests.command.iter().any(is_tester);
    let danger = if tests.hidden > 0 {
        "could pass on the hidden files as the results of tests that it invents"
    } else if has_own_report && tests.total_points.is_none() {
        "could add tests to the report of the command, or keep some out of it"
    } else {
        return Ok(());
    };

    let remedy = if has_solution {
        "the number of tests differs between two runs of the solution, so make it the same, or"
    } else {
        "give a solution (--solution), or"
    };
    let detail = format!(
        "unit_tests has no yardstick, so a submission {danger}; {remedy} list the tests in unit_tests.yardstick"
    );
    Err(Invalid::new("unit_tests.yardstick", detail))
}

/// Rejects an edit without a solution that would lose the yardstick from the trial of the problem.
pub(super) fn check_keeps_yardstick(stored: &Checker, edited: &Checker) -> Result<(), Invalid> {
    let measured = stored
        .unit_tests()
        .and_then(|tests| tests.yardstick.as_ref());
    if measured.is_some_and(Yardstick::is_proven)
        && let Some(tests) = edited.unit_tests()
        && tests.yardstick.is_none()
        && tests.total_points.is_none()
    {
        let detail = "this change would drop the yardstick, by which all submissions are measured; give the solution (--solution) to measure it again, or replace the problem (PUT, --replace)";
        return Err(Invalid::new("solution", detail));
    }
    Ok(())
}
