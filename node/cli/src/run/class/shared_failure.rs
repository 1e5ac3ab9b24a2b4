//! A failure of the whole class, which points to the tests and not to the students.

use std::collections::{BTreeMap, BTreeSet};

use quorun_api::job::Job;
use quorun_api::words::Verdict;
use serde_json::Value;

use crate::run::cases;
use crate::run::grader::earns_nothing;
use crate::{outcome, printable};

/// Maximum number of different failures that are counted. A common one is among the first.
const MAX_FAILURES: usize = 20_000;
/// Maximum length of a failure, in characters.
const MAX_LENGTH: usize = 500;

/// The failures of a class, which it gets one by one.
#[derive(Default)]
pub struct Failures {
    /// Number of the jobs with a score.
    total: usize,
    has_accepted: bool,
    has_points: bool,
    /// Tests that anybody has passed. One without a name is known by its place.
    passed: BTreeSet<Result<String, usize>>,
    counts: BTreeMap<Failure, usize>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Failure {
    index: usize,
    text: String,
    /// The test that has failed, unless none has run.
    test: Option<Result<String, usize>>,
}

impl Failures {
    /// Adds the job of a hand-in. `empty` is that of an empty submission.
    pub fn add(&mut self, job: &Job, empty: Option<&Job>, judging: &Value) {
        // A job without a score has its own cause, such as an overloaded node.
        if outcome::score(job).is_none() {
            return;
        }
        self.total += 1;
        self.has_points |= !earns_nothing(job, empty);
        self.has_accepted |= job.verdict == Some(Verdict::Accepted);
        if self.has_accepted {
            return;
        }

        if !job.tests.iter().flatten().any(cases::failed) || !cases::has_run_a_test(job) {
            return self.count(0, &cases::first_failure(job, judging), None);
        }
        for (index, test) in job.tests.iter().flatten().enumerate() {
            let known_by = test.name.clone().ok_or(index);
            if cases::failed(test) {
                self.count(index, &cases::failure(index, test, judging), Some(known_by));
            } else if test.verdict.is_some() && self.passed.len() < MAX_FAILURES {
                self.passed.insert(known_by);
            }
        }
    }

    fn count(&mut self, index: usize, text: &str, test: Option<Result<String, usize>>) {
        let text = printable::beginning(text, MAX_LENGTH);
        let failure = Failure { index, text, test };
        if self.counts.len() < MAX_FAILURES || self.counts.contains_key(&failure) {
            *self.counts.entry(failure).or_default() += 1;
        }
    }

    /// Returns whether anybody earns more than an empty submission.
    pub const fn has_points(&self) -> bool {
        self.has_points
    }

    /// Describes how the class fails as a whole, if it does. Either most hand-ins fail alike in
    /// something that nobody passes, or nobody earns more than an empty submission.
    pub fn describe(&self) -> Option<String> {
        let total = self.total;
        if total < 2 || self.has_accepted {
            return None;
        }

        // Of equally common failures, that of the first test is shown.
        let is_passed = |own: &Failure| own.test.iter().any(|test| self.passed.contains(test));
        let counts = self.counts.iter().filter(|(own, _)| !is_passed(own));
        let (Failure { text, .. }, count) = counts.rev().max_by_key(|(_, count)| **count)?;
        if count * 2 > total {
            Some(format!(
                "nobody passes, and {count} of {total} fail in the same way: {text}"
            ))
        } else if !self.has_points {
            Some(format!(
                "nobody earns more than an empty submission; for example: {text}"
            ))
        } else {
            None
        }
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

    fn describe(jobs: &[&Job]) -> Option<String> {
        let mut failures = Failures::default();
        for job in jobs {
            failures.add(job, None, &Value::Null);
        }
        failures.describe()
    }

    fn described(class: &[&str]) -> Option<String> {
        let jobs = Vec::from_iter(class.iter().copied().map(job));
        describe(&Vec::from_iter(&jobs))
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
        assert_eq!(describe(&[&lost, &lost, &job("x")]), None);
    }

    #[test]
    fn failures_of_students_are_not_common() {
        for class in [&["xx"][..], &[".a", ".b"], &[".x", ".x", "a."]] {
            assert_eq!(described(class), None, "{class:?}");
        }
    }
}
