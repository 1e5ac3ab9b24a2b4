//! Test cases and their groups, in any format.

use std::collections::BTreeMap;

use crate::files::PackageFile;
use crate::grading::{Grading, Passes};
use crate::programs::PackageProgram;

/// A group of test cases.
#[derive(Clone, Debug, PartialEq)]
pub struct Group {
    /// Path below `data`, such as `secret/large`.
    pub name: String,
    /// How the score follows from those of the cases and groups in it.
    pub aggregation: Aggregation,
    /// Maximum score, unless it is unbounded.
    pub max_score: Option<f64>,
    /// Groups whose cases must all be accepted before this one counts.
    pub require_pass: Vec<String>,
    /// The other cases need not run after one that was not accepted.
    pub stops: bool,
    /// Cases of the group, in their order.
    pub tests: Vec<Test>,
    /// Groups in the group, in their order.
    pub groups: Vec<Group>,
    pub(crate) grading: Grading,
    pub(crate) passes: Passes,
}

/// Way to compute the score of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aggregation {
    /// The maximum score if all cases are accepted, otherwise 0.
    PassFail,
    /// Sum of the scores.
    Sum,
    /// Least score.
    Min,
}

/// A test case.
#[derive(Clone, Debug, PartialEq)]
pub struct Test {
    /// Path below `data` without extension, such as `secret/large/1`.
    pub name: String,
    /// Standard input, or the input of the validator of an interactive problem.
    pub input: PackageFile,
    /// Answer for the validator.
    pub answer: PackageFile,
    /// Arguments of the submission.
    pub args: Vec<String>,
    /// Arguments of the validator.
    pub validator_args: Vec<String>,
    /// Arguments of the input validators, by their names. The empty name stands for all.
    pub(crate) input_args: BTreeMap<String, Vec<String>>,
    /// Files that are added to the directory of the submission, by name.
    pub files: BTreeMap<String, PackageFile>,
    /// The case is a sample, which users may see.
    pub is_public: bool,
    /// Score of an accepted output, unless the validator sets it: without a bound, it must.
    pub points: Option<f64>,
}

impl Group {
    pub(crate) fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            aggregation: Aggregation::Sum,
            max_score: None,
            require_pass: Vec::new(),
            stops: false,
            tests: Vec::new(),
            groups: Vec::new(),
            grading: Grading::default(),
            passes: Passes::Fully,
        }
    }

    /// Returns the cases of the group and of the groups in it.
    #[must_use]
    pub fn all_tests(&self) -> Vec<&Test> {
        self.tests
            .iter()
            .chain(self.groups.iter().flat_map(Self::all_tests))
            .collect()
    }

    /// Returns the points that the cases of the group share, or the bound of the groups in it.
    #[must_use]
    pub fn points(&self) -> Option<f64> {
        let own = self.combine(self.tests.iter().map(|test| test.points));
        own.filter(|_| self.groups.is_empty()).or(self.max_score)
    }

    /// Returns the points of a perfect submission, unless they are unbounded.
    #[must_use]
    pub fn most(&self) -> Option<f64> {
        let inner = self.combine(self.groups.iter().map(Self::most));
        inner.into_iter().chain(self.points()).reduce(f64::min)
    }

    fn combine(&self, parts: impl Iterator<Item = Option<f64>>) -> Option<f64> {
        let parts = parts.collect::<Option<Vec<f64>>>()?.into_iter();
        match self.aggregation {
            Aggregation::Sum => parts.reduce(|sum, part| sum + part),
            Aggregation::Min => parts.reduce(f64::min),
            Aggregation::PassFail => None,
        }
    }

    /// Returns the name of the first group, from this one down, whose settings meet a condition.
    pub(crate) fn find(&self, meets: &dyn Fn(&Grading) -> bool) -> Option<String> {
        if meets(&self.grading) {
            return Some(self.name.clone());
        }
        self.groups.iter().find_map(|inner| inner.find(meets))
    }

    /// Returns whether the default grader accepts the group if exactly these cases are accepted.
    #[must_use]
    pub fn accepts(&self, passed: &dyn Fn(&str) -> bool) -> bool {
        let cases = self.tests.iter().map(|test| passed(&test.name));
        let mut parts = cases.chain(self.groups.iter().map(|inner| inner.accepts(passed)));
        match self.grading.flags.passes {
            Passes::Fully => parts.all(|part| part),
            Passes::Partly => parts.any(|part| part),
            Passes::Always => true,
        }
    }

    /// Multiplies all points in the group. The factor 0 also ends unbounded ones.
    pub(crate) fn scale(&mut self, factor: f64) {
        let own = self.tests.iter_mut().map(|test| &mut test.points);
        for points in own.chain([&mut self.max_score]) {
            *points = points
                .map(|points| points * factor)
                .or((factor == 0.0).then_some(0.0));
        }
        self.groups.iter_mut().for_each(|inner| inner.scale(factor));
    }
}

impl Test {
    pub(crate) fn new(name: String, input: PackageFile, answer: PackageFile) -> Self {
        Self {
            name,
            input,
            answer,
            args: Vec::new(),
            validator_args: Vec::new(),
            input_args: BTreeMap::new(),
            files: BTreeMap::new(),
            is_public: false,
            points: None,
        }
    }

    /// Returns the arguments with which an input validator checks this case.
    #[must_use]
    pub fn args_of(&self, validator: &PackageProgram) -> Vec<&String> {
        let name = validator.path.rsplit('/').next().unwrap_or_default();
        let stem = name.rsplit_once('.').map_or(name, |(stem, _)| stem);
        let own = [name, stem, ""]
            .into_iter()
            .find_map(|name| self.input_args.get(name));
        own.into_iter().flatten().chain(&self.args).collect()
    }
}
