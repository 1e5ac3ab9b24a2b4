//! The comparison of a class's unit tests, if neither a solution nor a declaration lists them.
//!
//! A crash removes tests from a report, and a student's own tests add to it. Nothing shows which of
//! two lists is the right one, so such a class gets no scores.

use quorun_api::job::Job;
use quorun_api::words::NoticeKind;
use quorun_languages::frameworks::pairing::pair_names;

/// Difference below which two sums of points are equal.
const TOLERANCE: f64 = 0.005;

/// Returns whether a job's score is a share of the tests that its own run has reported.
pub fn is_unverified(job: &Job) -> bool {
    let mut notices = job.notices.iter();
    notices.any(|notice| notice.kind == NoticeKind::TotalUnverified)
}

/// Describes how the runs of named hand-ins differ in their tests, if that affects a score. With
/// `compares_names`, a submission can have put its own tests in the place of others.
pub fn difference(class: &[(&str, &Job)], compares_names: bool) -> Option<String> {
    let totals = class.iter().filter(|(_, job)| is_unverified(job));
    let totals = Vec::from_iter(totals.filter_map(|(name, job)| Some((*name, *job, total(job)?))));
    let (largest, _, most) = totals
        .iter()
        .max_by(|one, other| one.2.total_cmp(&other.2))?;

    // A score of 0 is the same by any list.
    let scored = Vec::from_iter(totals.iter().filter(|(_, job, _)| job.score > Some(0.0)));
    if let Some((name, _, own)) = scored.iter().find(|(_, _, own)| own + TOLERANCE < *most) {
        return Some(format!(
            "the tests that have run are worth {most} for {largest}, but {own} for {name}"
        ));
    }
    if !compares_names {
        return None;
    }

    // The tests that anybody passes must fit into one list.
    let mut names = Vec::new();
    let mut points = 0.0;
    for (name, job, _) in scored {
        let listed = job.yardstick.iter().flat_map(|list| &list.tests.0);
        let results = listed.zip(job.tests.iter().flatten());
        let passed = results.filter(|(_, result)| result.score > Some(0.0));
        let passed = Vec::from_iter(passed.map(|(test, _)| test));
        let own = Vec::from_iter(passed.iter().map(|test| test.name.as_str()));
        for (test, pair) in passed.into_iter().zip(pair_names(&own, &names, true)) {
            if pair.is_none() {
                names.push(test.name.as_str());
                points += test.points.unwrap_or_default();
            }
        }
        if points > most + TOLERANCE {
            return Some(format!(
                "{name} has run other tests than the hand-ins before it"
            ));
        }
    }
    None
}

/// Returns the points of the tests that a job has run. A job of a stored problem shows only their number.
fn total(job: &Job) -> Option<f64> {
    match &job.yardstick {
        Some(list) => Some(list.tests.0.iter().filter_map(|test| test.points).sum()),
        None if job.problem.is_some() => job.tests_total.map(f64::from),
        None => None,
    }
}
