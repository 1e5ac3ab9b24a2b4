//! The parts that an author has given a problem, and those of them that a change drops.

use std::collections::BTreeSet;

use quorun_api::problems::{DEFAULT_TOLERANCE, ProblemRequest};
use quorun_api::submission::CheckerRequest;
use quorun_ledger::{Manifest, ProblemContent};
use serde_json::{Value, json};

use super::content;

/// Fields whose members are named one by one.
const NESTED: [&str; 5] = [
    "limits",
    "time_factors",
    "included",
    "compile_args",
    "unit_tests",
];

/// Returns a request that stores exactly this problem. It leaves out the defaults, which could
/// conflict with a field that an edit adds.
pub fn request(stored: &ProblemContent, manifest: &Manifest) -> ProblemRequest {
    let mut request = content::of_author(stored, manifest);
    let is_default = |checker: &mut CheckerRequest| matches!(checker, CheckerRequest::Name(name) if name == "lines");
    request.checker.take_if(is_default);
    request
        .tolerance
        .take_if(|own| own.total_cmp(&DEFAULT_TOLERANCE).is_eq());
    // Without `setup`, only the name of the field shows that a case is an assertion.
    let cases = &mut request.tests.0;
    let are_texts = cases.iter().all(|case| case.stdin.is_some());
    if request
        .setup
        .take_if(|setup| setup.is_empty() && are_texts)
        .is_some()
    {
        for case in cases {
            case.assertion = case.stdin.take();
        }
    }
    for case in &mut request.tests.0 {
        content::preserve_line_ends(case);
    }
    request
}

/// Returns the names of a problem's parts, such as `title` and `limits.cpu_ms`.
pub fn names(stored: &ProblemContent, manifest: &Manifest) -> BTreeSet<String> {
    let mut request = request(stored, manifest);
    // Only their presence counts, and they can be large.
    request.tests.0.truncate(1);
    // It is the same part as the solution.
    request.keep_solution = false;
    // It follows from the tests.
    request.accept_any_output = false;

    let mut names = BTreeSet::new();
    let is_given = |value: &Value| match value {
        Value::Null | Value::Bool(false) => false,
        Value::Array(items) => !items.is_empty(),
        Value::Object(members) => !members.is_empty(),
        _ => true,
    };
    for (field, value) in json!(request).as_object().into_iter().flatten() {
        match value.as_object() {
            Some(members) if NESTED.contains(&field.as_str()) => {
                let given = members.iter().filter(|(_, value)| is_given(value));
                names.extend(given.map(|(member, _)| format!("{field}.{member}")));
            }
            _ if is_given(value) => {
                names.insert(field.clone());
            }
            _ => {}
        }
    }
    names.extend(measured(manifest));
    names
}

/// Returns the names of the parts that a problem has from its solution. An edit can lose only these
/// without naming them.
pub fn measured(manifest: &Manifest) -> BTreeSet<String> {
    let tests = manifest.judging.checker.unit_tests();
    if tests.is_some_and(|tests| tests.yardstick.is_some()) {
        BTreeSet::from([YARDSTICK.to_owned()])
    } else {
        BTreeSet::new()
    }
}

const YARDSTICK: &str = "unit_tests.yardstick";

/// Returns a warning that names what the earlier version had, and the new one lacks.
pub fn warn_of_dropped(old: &BTreeSet<String>, new: &BTreeSet<String>) -> Option<String> {
    let dropped = Vec::from_iter(old.difference(new).map(String::as_str));
    match dropped[..] {
        [] => None,
        [YARDSTICK] => Some(format!(
            "dropped {YARDSTICK}, because what judges has changed; send the solution to measure it again"
        )),
        _ => Some(format!(
            "dropped from the earlier version: {}; an edit (PATCH) keeps what it does not name",
            dropped.join(", ")
        )),
    }
}
