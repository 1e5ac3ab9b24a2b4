//! What the jobs of a class say together about their tests.

use std::collections::BTreeSet;

use anyhow::anyhow;
use quorun_api::job::Job;
use quorun_client::error::usage;
use quorun_text::report::is_named;

use super::report::Columns;
use super::shared_failure::Failures;
use super::totals::{self, Totals};
use crate::printable;
use crate::run::grader::Grader;

/// Sums of the jobs so far.
pub struct Tally<'a> {
    grader: &'a Grader<'a>,
    /// The job of an empty submission.
    pub empty: Option<&'a Job>,
    pub columns: Columns,
    pub failures: Failures,
    pub frameworks: BTreeSet<String>,
    totals: Totals,
    has_unverified_total: bool,
    /// Keys of `weights` that name no test so far. A hidden test has no name here, so it may fit any.
    unused_weights: Vec<&'a String>,
    has_tests: bool,
}

impl<'a> Tally<'a> {
    pub fn new(grader: &'a Grader<'a>, empty: Option<&'a Job>) -> Self {
        let weights = grader.judging["unit_tests"]["weights"].as_object();
        Self {
            grader,
            empty,
            columns: Columns::default(),
            failures: Failures::default(),
            frameworks: BTreeSet::new(),
            totals: Totals::default(),
            has_unverified_total: false,
            unused_weights: weights.iter().flat_map(|own| own.keys()).collect(),
            has_tests: false,
        }
    }

    /// Adds the job of the hand-in with this name.
    pub fn add(&mut self, name: &str, job: &Job) {
        let judging = self.grader.judging;
        let has_command = !judging["unit_tests"]["command"].is_null();
        self.columns.add(job, self.grader.yardstick.get());
        self.failures.add(job, self.empty, judging);
        self.frameworks.extend(job.framework.clone());
        self.totals.add(name, job, has_command);
        self.has_unverified_total |= totals::is_unverified(job);
        for test in job.tests.iter().flatten() {
            let name = test.name.as_deref();
            self.has_tests = true;
            self.unused_weights
                .retain(|key| name.is_some_and(|name| !is_named(name, key)));
        }
    }

    /// Returns whether nothing shows yet that the unit tests can give a point to any hand-in.
    pub fn lacks_evidence(&self) -> bool {
        self.grader.args.solution.is_empty()
            && !self.grader.judging["unit_tests"].is_null()
            && !self.failures.has_points()
    }

    /// Returns whether a later run can show that the scores so far rest on too few tests.
    fn may_lack_total(&self) -> bool {
        self.grader.lacks_total() || self.grader.args.problem.is_some() && self.has_unverified_total
    }

    /// Returns whether no later job can take the scores so far away.
    pub fn are_scores_certain(&self) -> bool {
        !self.may_lack_total() && !self.lacks_evidence()
    }

    /// Rejects scores that rest on different unit tests, or on a weight without a test.
    pub fn check_tests(&self) -> anyhow::Result<()> {
        if let Some(key) = self.unused_weights.first().filter(|_| self.has_tests) {
            return Err(usage(&anyhow!(
                "the weight of {key} names no test, so nobody gets a score; correct or remove it"
            )));
        }
        if !self.may_lack_total() {
            return Ok(());
        }

        let remedy = if self.grader.args.problem.is_some() {
            "store the problem with --solution, --expected-test or --total-points"
        } else {
            "list the tests with --solution, --expected-test or --total-points"
        };
        if let Some(difference) = self.totals.difference() {
            let difference = printable::line(&difference);
            return Err(usage(&anyhow!(
                "nobody gets a score, because {difference}; {remedy}"
            )));
        }
        eprintln!("quorun: only the runs show which tests there are; to be certain, {remedy}");
        Ok(())
    }
}
