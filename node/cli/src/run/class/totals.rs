//! The comparison of a class's unit tests, if neither a solution nor a declaration lists them.
//!
//! A crash removes tests from a report, and a student's own tests add to it. Nothing shows which of
//! two lists is the right one, so such a class gets no scores.

use quorun_api::job::Job;
use quorun_api::words::NoticeKind;
use quorun_languages::frameworks::pairing::pair_names;
use quorun_languages::frameworks::report::MAX_TESTS;

/// Difference below which two sums of points are equal.
const TOLERANCE: f64 = 0.005;

/// Returns whether a job's score is a share of the tests that its own run has reported.
pub fn is_unverified(job: &Job) -> bool {
    let mut notices = job.notices.iter();
    notices.any(|notice| notice.kind == NoticeKind::TotalUnverified)
}

/// Comparison of the runs of a class, which it gets one by one.
#[derive(Default)]
pub struct Totals {
    /// Hand-in whose tests are worth the most, with their points.
    largest: Option<(String, f64)>,
    /// Hand-in with a score above 0 whose tests are worth the least. A 0 is the same by any list.
    smallest: Option<(String, f64)>,
    /// Names of the tests that anybody has passed.
    passed: Vec<String>,
    /// Each hand-in that has added to them, with the points of all of them so far.
    sums: Vec<(String, f64)>,
}

impl Totals {
    /// Adds the job of a hand-in. With `compares_names`, it can have put its own tests in the place
    /// of others.
    pub fn add(&mut self, name: &str, job: &Job, compares_names: bool) {
        let Some(total) = total(job).filter(|_| is_unverified(job)) else {
            return;
        };
        if self.largest.as_ref().is_none_or(|(_, most)| total >= *most) {
            self.largest = Some((name.to_owned(), total));
        }
        if job.score <= Some(0.0) {
            return;
        }
        if self
            .smallest
            .as_ref()
            .is_none_or(|(_, least)| total < *least)
        {
            self.smallest = Some((name.to_owned(), total));
        }
        // That many tests fit into no list.
        if !compares_names || self.passed.len() > MAX_TESTS {
            return;
        }

        let listed = job.yardstick.iter().flat_map(|list| &list.tests.0);
        let results = listed.zip(job.tests.iter().flatten());
        let passed = results.filter(|(_, result)| result.score > Some(0.0));
        let passed = Vec::from_iter(passed.map(|(test, _)| test));
        let own = Vec::from_iter(passed.iter().map(|test| test.name.as_str()));
        let known = Vec::from_iter(self.passed.iter().map(String::as_str));
        let pairs = pair_names(&own, &known, true);
        for (test, _) in passed.iter().zip(pairs).filter(|(_, pair)| pair.is_none()) {
            let sum = self.sums.last().map_or(0.0, |(_, sum)| *sum);
            let points = test.points.unwrap_or_default();
            self.passed.push(test.name.clone());
            self.sums.push((name.to_owned(), sum + points));
        }
    }

    /// Describes how the runs differ in their tests, if that affects a score.
    pub fn difference(&self) -> Option<String> {
        let (largest, most) = self.largest.as_ref()?;
        if let Some((name, own)) = &self.smallest
            && own + TOLERANCE < *most
        {
            return Some(format!(
                "the tests that have run are worth {most} for {largest}, but {own} for {name}"
            ));
        }

        // The tests that anybody passes must fit into one list.
        let (name, _) = self.sums.iter().find(|(_, sum)| *sum > most + TOLERANCE)?;
        Some(format!(
            "{name} has run other tests than the hand-ins before it"
        ))
    }
}

/// Returns the points of the tests that a job has run. A job of a stored problem shows only their number.
fn total(job: &Job) -> Option<f64> {
    match &job.yardstick {
        Some(list) => Some(list.tests.0.iter().filter_map(|test| test.points).sum()),
        None if job.problem.is_some() => job.tests_total.map(f64::from),
        None => None,
    }
}
