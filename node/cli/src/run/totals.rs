//! The comparison of a class's unit tests, if neither a solution nor a declaration lists them.
//!
//! A crash removes tests from a report, and a student's own tests add to it. So the class is measured
//! by the largest list of any hand-in, without the tests that this hand-in has brought itself.

use std::collections::{BTreeMap, BTreeSet};

use quorun_api::job::{Job, TestResult};
use quorun_api::words::Verdict;
use quorun_api::yardstick::ExpectedTest;
use quorun_languages::frameworks::pairing::{Found, Wanted, pair, pair_names};
use serde_json::{Value, json};

/// Difference below which two sums of points are equal.
const TOLERANCE: f64 = 0.005;
/// Least number of accepted hand-ins that outweigh the further failures of others.
const QUORUM: usize = 3;

/// The tests that the run of a hand-in has reported.
pub struct Listing<'a> {
    job: &'a Job,
    tests: Vec<(&'a ExpectedTest, &'a TestResult)>,
    /// Words that the hand-in's files have, and those of the teacher lack.
    own_words: &'a BTreeSet<String>,
    /// Number of the hand-ins that have exactly these names.
    witnesses: usize,
}

/// The result of a hand-in by the tests of its class.
pub struct Correction {
    /// Members of its job that change.
    pub members: Value,
    pub note: String,
}

/// Returns the identifiers of a text.
pub fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|sign: char| !sign.is_alphanumeric() && sign != '_')
        .filter(|word| word.starts_with(char::is_alphabetic))
}

impl<'a> Listing<'a> {
    /// Returns nothing if the job has not listed its tests. Its score is then 0, or it has none.
    pub fn new(job: &'a Job, own_words: &'a BTreeSet<String>) -> Option<Self> {
        let listed = &job.yardstick.as_ref()?.tests.0;
        let tests = listed.iter().zip(job.tests.as_ref()?).collect();
        Some(Self {
            job,
            tests,
            own_words,
            witnesses: 1,
        })
    }

    fn names(&self) -> Vec<&'a str> {
        Vec::from_iter(self.tests.iter().map(|(test, _)| test.name.as_str()))
    }

    fn total(&self) -> f64 {
        self.tests.iter().map(|(test, _)| points(test)).sum()
    }

    fn earned(&self) -> f64 {
        self.tests
            .iter()
            .map(|(test, result)| points(test) * share(result))
            .sum()
    }

    /// Returns the list without the tests whose names come from the hand-in. That cannot be so for
    /// `common` words.
    fn without_own_tests(&self, common: &BTreeSet<&str>) -> Self {
        let is_own = |word: &str| self.own_words.contains(word) && !common.contains(word);
        let mut tests = self.tests.clone();
        tests.retain(|(test, _)| !words(&test.name).any(is_own));
        Self { tests, ..*self }
    }

    /// Returns the result by the tests of `reference`, unless the hand-in has run just these.
    pub fn measure(&self, reference: &Self) -> Option<Correction> {
        let total = reference.total();
        if (self.total() - total).abs() < TOLERANCE && !self.has_substitutes(reference) {
            return None;
        }

        let wanted = reference
            .names()
            .into_iter()
            .map(|name| Wanted { name, prefix: None });
        let found = self.tests.iter().map(|(test, result)| Found {
            name: &test.name,
            has_failed: !test.skipped && share(result) < 1.0,
        });
        let pairs = pair(&Vec::from_iter(wanted), &Vec::from_iter(found));

        let mut earned = 0.0;
        let mut passed = 0;
        let mut missing = Vec::new();
        for ((expected, _), index) in reference.tests.iter().zip(pairs) {
            match index.map(|index| self.tests[index]) {
                Some((test, result)) if !test.skipped => {
                    earned += points(expected) * share(result);
                    passed += usize::from(result.verdict == Some(Verdict::Accepted));
                }
                _ if points(expected) > 0.0 => missing.push(*expected),
                _ => {}
            }
        }
        // A report can deduct points.
        let earned = f64::min(earned, (self.job.score? + 1e-6) * self.total());

        let mut note = format!(
            "its run has tests for {} points, and is measured by the {} of the class",
            rounded(self.total()),
            rounded(total)
        );
        let mut members = json!({
            "score": rounded(earned / total), "tests_passed": passed, "tests_total": reference.tests.len(),
        });
        if let Some(first) = missing.first() {
            let name = if first.hidden {
                "a hidden one"
            } else {
                &first.name
            };
            let message = format!("{} of the tests did not run, such as {name}", missing.len());
            note.extend(["; ", &message]);
            if self.job.verdict == Some(Verdict::Accepted) {
                members["verdict"] = json!(Verdict::WrongAnswer);
                members["message"] = json!(message);
            }
        }
        Some(Correction { members, note })
    }

    /// Returns whether the hand-in has earned something in a test that `other` lacks.
    fn passes_beyond(&self, other: &Self) -> bool {
        let pairs = pair_names(&self.names(), &other.names(), true);
        self.tests
            .iter()
            .zip(pairs)
            .any(|((_, result), pair)| pair.is_none() && share(result) > 0.0)
    }

    /// Returns whether other tests stand in for some of `reference`. Unless several hand-ins have
    /// its names, these may only be random.
    fn has_substitutes(&self, reference: &Self) -> bool {
        let names = self.names();
        let pairs = pair_names(&names, &reference.names(), true);
        names.iter().zip(pairs).any(|(name, pair)| {
            pair.is_none()
                && (reference.witnesses > 1
                    || words(name).any(|word| self.own_words.contains(word)))
        })
    }
}

/// Returns the tests by which a class is measured, and the index of the hand-in that has run them.
pub fn reference<'a>(class: &[Listing<'a>]) -> Option<(usize, Listing<'a>)> {
    // A word that a run reports without the hand-in having it comes from the tool.
    let mut common = BTreeSet::new();
    let mut everywhere = None::<BTreeSet<&str>>;
    for listing in class {
        let reported = BTreeSet::from_iter(listing.names().into_iter().flat_map(words));
        common.extend(
            reported
                .iter()
                .filter(|word| !listing.own_words.contains(**word)),
        );
        everywhere = Some(match everywhere {
            Some(before) => &before & &reported,
            None => reported,
        });
    }
    common.extend(everywhere?);

    let lists = class
        .iter()
        .map(|listing| listing.without_own_tests(&common));
    let mut lists = Vec::from_iter(lists.enumerate());
    let mut counts = BTreeMap::<_, usize>::new();
    for (_, list) in &lists {
        *counts.entry(list.names()).or_default() += 1;
    }
    for (_, list) in &mut lists {
        list.witnesses = counts[&list.names()];
    }
    lists.sort_by(|(_, a), (_, b)| {
        let by_total = rounded(a.total()).total_cmp(&rounded(b.total()));
        by_total
            .then(a.earned().total_cmp(&b.earned()))
            .then(a.witnesses.cmp(&b.witnesses))
    });

    // Tools also report a failed hook or a late error as a test. So entries that nobody passes do not
    // enlarge the list of a majority that is accepted.
    let is_accepted = |list: &Listing<'_>| list.job.verdict == Some(Verdict::Accepted);
    if let Some(best) = lists.iter().rposition(|(_, list)| is_accepted(list)) {
        let (_, accepted) = &lists[best];
        let larger = &lists[best + 1..];
        let alike = lists
            .iter()
            .filter(|(_, list)| is_accepted(list) && list.total() + TOLERANCE > accepted.total());
        if alike.count() >= QUORUM.max(larger.len() + 1)
            && !larger.iter().any(|(_, list)| list.passes_beyond(accepted))
        {
            lists.truncate(best + 1);
        }
    }
    lists.pop().filter(|(_, list)| list.total() > 0.0)
}

fn points(test: &ExpectedTest) -> f64 {
    test.points.unwrap_or_default()
}

fn share(result: &TestResult) -> f64 {
    result.score.unwrap_or_default()
}

fn rounded(number: f64) -> f64 {
    (number * 1e6).round() / 1e6
}
