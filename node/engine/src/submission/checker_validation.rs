//! The part of a validation that shows whether the checker of a function rejects anything.
//!
//! An empty submission lacks the function, so it never reaches the checker. A further job therefore
//! prints falsified results of the solution, which the checker reads like returned values. Any one of
//! them may happen to be right, so a single rejection suffices.

use quorun_languages::file;
use quorun_model::job::GroupTree;
use quorun_model::{Checker, JobSpec, TestCase, TestResult, Verdict};
use serde_json::{Value, json};

use super::draft::Draft;
use super::rules::Rules;

/// Maximum number of the cases whose results are falsified.
const MAX_CASES: usize = 8;
/// Programs that print the file `result`, by language.
const PRINTERS: [(&str, &str); 2] = [
    ("bash", "printf %s \"$(< result)\""),
    ("python", "print(end=open('result').read())"),
];
/// A number that few problems permit, and that fits an `int`.
const LARGE: i64 = 1_987_654_321;

/// Ways to falsify a result. All but the last keep its shape, so that a careless checker can read it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Falsification {
    Zero,
    Opposite,
    /// Values from the arguments, for problems that ask for anything but those.
    Echo,
    Excess,
}

impl Falsification {
    const ALL: [Self; 4] = [Self::Zero, Self::Opposite, Self::Echo, Self::Excess];

    fn apply(self, value: &Value, arguments: &Value) -> Value {
        match (self, value) {
            (Self::Echo, Value::Number(_) | Value::String(_)) => {
                first_alike(arguments, value).unwrap_or(value).clone()
            }
            (Self::Excess, Value::Null | Value::Number(_)) => json!(LARGE),
            (_, Value::Null) => Value::Null,
            (Self::Zero, Value::Number(_)) => json!(0),
            (Self::Opposite, Value::Number(number)) => json!(-1 - number.as_i64().unwrap_or(0)),
            (Self::Zero, Value::Bool(_)) => json!(false),
            (_, Value::Bool(truth)) => json!(!truth),
            (Self::Zero, Value::String(_)) => json!(""),
            (Self::Opposite, Value::String(text)) => json!("?".repeat(text.chars().count())),
            (Self::Excess, Value::String(text)) => json!(format!("{text}?{text}!")),
            (_, Value::Array(items)) => {
                let mut items =
                    Vec::from_iter(items.iter().map(|item| self.apply(item, arguments)));
                if self == Self::Excess {
                    items.push(items.last().cloned().unwrap_or(LARGE.into()));
                }
                Value::Array(items)
            }
            (_, Value::Object(members)) => {
                let mut members = members.clone();
                for member in members.values_mut() {
                    *member = self.apply(member, arguments);
                }
                if self == Self::Excess {
                    members.insert(LARGE.to_string(), LARGE.into());
                }
                Value::Object(members)
            }
        }
    }
}

/// Returns the first item in nested lists that has the type of `model`.
fn first_alike<'a>(value: &'a Value, model: &Value) -> Option<&'a Value> {
    match (value, model) {
        (Value::Array(items), _) => items.iter().find_map(|item| first_alike(item, model)),
        (Value::Number(_), Value::Number(_)) | (Value::String(_), Value::String(_)) => Some(value),
        _ => None,
    }
}

impl Rules<'_> {
    /// Returns the job that tries the checker of a solution's job, still without its results. Returns
    /// `None` if there is no such checker, or no language to print them.
    pub(super) fn checker_validation(&self, solution: &JobSpec) -> Option<JobSpec> {
        let checker = solution.checker.calls()?.checker.clone()?;
        let printer = PRINTERS.iter().find_map(|(language, source)| {
            if !self.languages.is_offered(self.languages.find(language)?) {
                return None;
            }
            let draft = Draft {
                language: (*language).to_owned(),
                source: Some((*source).to_owned()),
                requires: solution.requires.clone(),
                ..Draft::default()
            };
            self.check(draft).ok()
        })?;
        Some(JobSpec {
            checker: Checker::Program(checker),
            stop_on_failure: true,
            labels: solution.labels.clone(),
            environment: solution.environment.clone(),
            ..printer
        })
    }
}

/// Returns the cases of that job, from those of the problem and the solution's results.
pub(super) fn falsified_cases(problem: &JobSpec, results: &[TestResult]) -> Vec<TestCase> {
    let groups = GroupTree::of(problem);
    let mut cases = Vec::new();
    for falsification in Falsification::ALL {
        for (case, result) in problem.tests.iter().zip(results).step_by(stride(results)) {
            let arguments: Value =
                serde_json::from_slice(case.stdin.inline().unwrap_or_default()).unwrap_or_default();
            let falsified = falsification.apply(&returned_value(result), &arguments);
            cases.push(TestCase {
                stdin: case.stdin.clone(),
                expected: case.expected.clone(),
                hidden: case.hidden,
                checker_args: groups.checker_args(case).map(<[String]>::to_vec),
                files: vec![file("result", falsified.to_string())],
                ..TestCase::default()
            });
        }
    }
    cases
}

/// Returns the distance between the cases that are falsified.
fn stride(results: &[TestResult]) -> usize {
    results.len().div_ceil(MAX_CASES).max(1)
}

/// Returns the value of a result, or an empty one of its type if the result has only its beginning.
fn returned_value(result: &TestResult) -> Value {
    let text = result.returned.as_deref().unwrap_or_default();
    serde_json::from_str(text).unwrap_or_else(|_| match text.chars().next() {
        Some('[') => json!([]),
        Some('{') => json!({}),
        Some('"') => json!(""),
        _ => json!(0),
    })
}

/// Result of a checker's validation.
pub(super) enum Finding {
    /// The checker has rejected a result.
    Rejects,
    /// It has accepted wrong results, and has rejected none.
    AcceptsAll,
    /// It has shown neither.
    Unproven,
}

/// Reads the results of a job that has these cases, and has stopped at the first failure.
pub(super) fn finding(
    cases: &[TestCase],
    results: &[TestResult],
    solution: &[TestResult],
) -> Finding {
    let originals = solution.iter().step_by(stride(solution)).cycle();
    let mut accepted = 0;
    let mut has_accepted_change = false;
    for ((case, result), original) in cases.iter().zip(results).zip(originals) {
        match result.outcome.verdict {
            Verdict::WrongAnswer => return Finding::Rejects,
            // Points within a group cannot be compared, because this job has no groups.
            Verdict::Accepted if original.group.is_some() && original.points.is_some() => {}
            // A checker that gives partial credit accepts a poor result, and says so by its score.
            Verdict::Accepted
                if (result.score(), result.points) != (original.score(), original.points) =>
            {
                return Finding::Rejects;
            }
            Verdict::Accepted => accepted += 1,
            _ => break,
        }
        has_accepted_change |=
            case.files[0].content.inline() != Some(returned_value(original).to_string().as_bytes());
    }

    // A checker that never rejects can still crash on a result of another shape.
    let same_shape = cases.len() - cases.len() / Falsification::ALL.len();
    if has_accepted_change && accepted >= same_shape {
        Finding::AcceptsAll
    } else {
        Finding::Unproven
    }
}
