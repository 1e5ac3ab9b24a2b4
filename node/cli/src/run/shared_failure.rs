//! A failure of the whole class, which points to the tests and not to the students.

use std::collections::{BTreeMap, BTreeSet};

use quorun_api::job::Job;
use quorun_api::words::Verdict;
use serde_json::Value;

use super::cases;
use super::grader::earns_nothing;
use crate::outcome;

/// Describes how a class fails as a whole, if it does. Either most hand-ins fail alike in something
/// that nobody passes, or nobody earns more than the `empty` submission.
pub fn describe(jobs: &[&Job], empty: Option<&Job>, judging: &Value) -> Option<String> {
    // A job without a score has its own cause, such as an overloaded node.
    let jobs = Vec::from_iter(
        jobs.iter()
            .copied()
            .filter(|job| outcome::score(job).is_some()),
    );
    if jobs.len() < 2
        || jobs
            .iter()
            .any(|job| job.verdict == Some(Verdict::Accepted))
    {
        return None;
    }

    let tests = jobs
        .iter()
        .flat_map(|job| job.tests.iter().flatten().enumerate());
    let passed = tests.filter(|(_, test)| test.verdict == Some(Verdict::Accepted));
    // A test without a name is known by its place.
    let passed = BTreeSet::from_iter(passed.map(|(index, test)| test.name.as_ref().ok_or(index)));

    let mut counts = BTreeMap::<(usize, String), usize>::new();
    for job in &jobs {
        let tests = job.tests.iter().flatten().enumerate();
        let failed = Vec::from_iter(tests.filter(|(_, test)| cases::failed(test)));
        if failed.is_empty() {
            *counts
                .entry((0, cases::first_failure(job, judging)))
                .or_default() += 1;
        }
        for (index, test) in failed {
            if !passed.contains(&test.name.as_ref().ok_or(index)) {
                *counts
                    .entry((index, cases::failure(index, test, judging)))
                    .or_default() += 1;
            }
        }
    }

    // Of equally common failures, that of the first test is shown.
    let ((_, failure), count) = counts.into_iter().rev().max_by_key(|(_, count)| *count)?;
    let total = jobs.len();
    if count * 2 > total {
        Some(format!(
            "nobody passes, and {count} of {total} fail in the same way: {failure}"
        ))
    } else if jobs.iter().all(|job| earns_nothing(job, empty)) {
        Some(format!(
            "nobody earns more than an empty submission; for example: {failure}"
        ))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use quorun_api::job::TestResult;

    use super::*;

    /// Returns a failed job with a test for each letter, which is its message. A dot passes.
    fn job(letters: &str) -> Job {
        let test = |letter: char| TestResult {
            message: Some(Some(letter.to_string())),
            verdict: Some(if letter == '.' {
                Verdict::Accepted
            } else {
                Verdict::WrongAnswer
            }),
            ..TestResult::default()
        };
        Job {
            message: Some("no build".to_owned()),
            score: Some(if letters.contains('.') { 0.5 } else { 0.0 }),
            tests: Some(letters.chars().map(test).collect()),
            tests_total: Some(2),
            verdict: Some(Verdict::WrongAnswer),
            ..Job::default()
        }
    }

    fn described(class: &[&str]) -> Option<String> {
        let jobs = Vec::from_iter(class.iter().copied().map(job));
        describe(&Vec::from_iter(&jobs), None, &Value::Null)
    }

    #[test]
    fn common_failure_is_found() {
        for (class, end) in [
            (&["", ""][..], "2 of 2 fail in the same way: no build"),
            (&[".x", "ax", ""], "2 of 3 fail in the same way: test 2: x"),
            (&["ab", "cd"], "for example: test 1: a"),
        ] {
            let text = described(class).unwrap();
            assert!(text.ends_with(end), "{text}");
        }
    }

    #[test]
    fn internal_errors_are_not_counted() {
        let lost = Job {
            verdict: Some(Verdict::InternalError),
            ..job("x")
        };
        assert_eq!(
            describe(&[&lost, &lost, &job("x")], None, &Value::Null),
            None
        );
    }

    #[test]
    fn failures_of_students_are_not_common() {
        for class in [&["xx"][..], &[".a", ".b"], &[".x", ".x", "a."]] {
            assert_eq!(described(class), None, "{class:?}");
        }
    }
}
