//! Validation of `isolate_tests`, which says whether tests run apart from the program.

use quorun_languages::Family;
use quorun_model::{Checker, Language, TestCase};

use super::error::Invalid;

const FIELD: &str = "isolate_tests";

/// Validates the field and the marks of single cases, and stores the field in the checker.
pub(super) fn choose(
    asked: Option<bool>,
    checker: &mut Checker,
    cases: &[TestCase],
) -> Result<(), Invalid> {
    let marked = cases.iter().position(|case| case.is_shared);
    let marked = marked.map(|n| format!("tests[{n}].shared"));
    let (choice, shared_by) = match checker {
        Checker::Calls(calls) if calls.plain_assertions => {
            (&mut calls.isolate_tests, Some("plain_assertions".into()))
        }
        Checker::Calls(calls) if !calls.is_function() => (&mut calls.isolate_tests, marked),
        Checker::UnitTests(tests) => {
            let mut listed = tests.yardstick.iter().flat_map(|own| &own.tests);
            let shared_by = match listed.find(|test| test.is_shared) {
                _ if !tests.command.is_empty() => Some("unit_tests.command".into()),
                Some(_) => Some("a shared test in unit_tests.yardstick".into()),
                None => None,
            };
            (&mut tests.isolate_tests, shared_by)
        }
        _ => {
            let Some(field) = marked.or(asked.map(|_| FIELD.to_owned())) else {
                return Ok(());
            };
            let detail = format!(
                "{field} needs assertions or unit_tests; the expected values of other tests never enter the sandbox"
            );
            return Err(Invalid::new(&field, detail));
        }
    };

    if let (Some(true), Some(other)) = (asked, shared_by) {
        let detail =
            format!("{FIELD} cannot be true with {other}, which shares the program's process");
        return Err(Invalid::new(FIELD, detail));
    }
    *choice = asked;
    Ok(())
}

/// Rejects a language whose tests always share the program's process, if that is forbidden.
pub(super) fn check_language(checker: &Checker, language: &Language) -> Result<(), Invalid> {
    let framework = checker
        .unit_tests()
        .and_then(|own| own.framework.as_deref());
    let is_python = Family::of(language) == Some(Family::Python)
        || matches!(framework, Some("pytest" | "unittest"));
    if is_python || checker.isolate_tests() != Some(true) {
        return Ok(());
    }

    let detail = format!(
        "{FIELD} is true, but only tests in Python run apart from the program; use function or test cases"
    );
    Err(Invalid::new("language", detail).with_value(language.name.as_str()))
}
