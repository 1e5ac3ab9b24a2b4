//! Refusals of tests whose verdicts would prove nothing, or whose results would give them away.

use quorun_ledger::Manifest;
use quorun_model::job::Yardstick;
use quorun_model::{Checker, SourceFile, TestCase, UnitTests};
use quorun_text::pattern::matches_anything;

use super::error::Invalid;

/// Rejects a case that `counts` and would accept any answer. `other_remedy` continues the list of
/// what can be done about it.
pub(super) fn check_judged(
    tests: &[TestCase],
    checker: &Checker,
    counts: impl Fn(&TestCase) -> bool,
    other_remedy: &str,
) -> Result<(), Invalid> {
    let has_idle_pattern = |case: &TestCase| {
        let expected = case.expected.as_ref().and_then(|text| text.inline());
        *checker == Checker::Regex && expected.is_some_and(matches_anything)
    };
    let is_unchecked = |case: &TestCase| {
        counts(case) && (checker.accepts_anything(case) || has_idle_pattern(case))
    };
    let Some(n) = tests.iter().position(is_unchecked) else {
        return Ok(());
    };
    let (name, answer) = match checker.calls() {
        Some(_) => ("returns", "result"),
        None => ("expected", "output"),
    };
    let field = format!("tests[{n}].{name}");
    let fault = match tests[n].expected {
        Some(_) => format!("is found in any {answer}; correct it"),
        None => format!(
            "is missing, so any {answer} would pass; add it or a checker program, {other_remedy}"
        ),
    };
    let detail = format!(
        "{field} {fault}, or set accept_any_output (--accept-any-output) if it is enough that the program does not fail"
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

/// Rejects an edit without a solution that would lose the yardstick from the validation of the problem.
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

/// Rejects a copy of a solution's source among the files that submitters can read. A file with the
/// same name is one that they share, such as a helper.
pub(super) fn check_solution_is_secret(
    solution: &[SourceFile],
    manifest: &Manifest,
    starter_may_pass: bool,
) -> Result<(), Invalid> {
    let tests = manifest.judging.checker.unit_tests();
    let visible = tests.map_or(&[][..], |tests| tests.by_visibility().0);
    let starter = if starter_may_pass {
        &[][..]
    } else {
        &manifest.starter
    };

    for (field, files) in [("unit_tests", visible), ("starter", starter)] {
        for file in files {
            let is_blank = file
                .content
                .inline()
                .is_some_and(|text| text.trim_ascii().is_empty());
            let copies = Vec::from_iter(solution.iter().filter(|own| own.content == file.content));
            let is_shared = copies.iter().any(|own| file_name(own) == file_name(file));
            if !is_blank && !is_shared && !copies.is_empty() {
                let name = &file.name;
                let detail = format!(
                    "{field} has {name}, which is a copy of the solution, and which submitters could read; remove it there"
                );
                return Err(Invalid::new(field, detail).with_value(name.as_str()));
            }
        }
    }
    Ok(())
}

fn file_name(file: &SourceFile) -> Option<&str> {
    file.name.rsplit('/').next()
}

/// Hides the cases of an edit that the stored problem hides and shows nowhere, unless they have the
/// field `hidden`. `unmarked` has the indices of those without it.
pub(super) fn keep_hidden(cases: &mut [TestCase], stored: &[TestCase], unmarked: &[usize]) {
    let is_same = |one: &TestCase, other: &TestCase| {
        let has_input = one.stdin.size() > 0 || !one.args.is_empty();
        one.name.is_some() && one.name == other.name
            || one.stdin == other.stdin
                && one.args == other.args
                && (has_input || one.expected == other.expected)
    };
    for (_, case) in cases
        .iter_mut()
        .enumerate()
        .filter(|(n, _)| unmarked.contains(n))
    {
        let mut earlier = stored.iter().filter(|own| is_same(own, case)).peekable();
        let is_secret = earlier.peek().is_some() && earlier.all(|own| own.hidden);
        case.hidden = is_secret;
    }
}
