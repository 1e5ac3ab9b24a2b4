//! The yardstick of unit tests: the list by which all submissions are measured.

use serde::{Deserialize, Serialize};

use super::groups::Points;
use crate::codec::is_false;

/// The tests that each run must report, as a solution has run them or their author declares them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Yardstick {
    /// The tests. Listed subtests take the place of their test.
    pub tests: Vec<ExpectedTest>,
    /// Paths of the files of the solution that has passed them. A declared list has none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub solution_files: Vec<String>,
    /// Paths of test files that the tests have read and the solution has not. No program sees them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub private_files: Vec<String>,
}

/// A test of a [`Yardstick`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ExpectedTest {
    /// Its full name.
    pub name: String,
    /// Constant beginning of the name, if the rest differs between runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// Points that it is worth.
    pub points: Points,
    /// True if the test files skip it.
    #[serde(skip_serializing_if = "is_false")]
    pub skipped: bool,
    /// True if only the owner of the tests may see its name.
    #[serde(skip_serializing_if = "is_false")]
    pub hidden: bool,
    /// The run that has it, unless all have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub only_in: Option<TestRun>,
    /// True if it needs the program's process.
    #[serde(skip_serializing_if = "is_false")]
    pub is_shared: bool,
}

/// One of the two runs of unit tests that have hidden files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TestRun {
    /// The run without the hidden files.
    Visible,
    /// The run with them.
    Hidden,
}

impl Yardstick {
    /// Difference below which two sums of points are equal. The shares of subtests are rounded.
    pub const TOLERANCE: f64 = 0.005;

    /// Returns whether a solution has passed the tests, so that they are known to work.
    #[must_use]
    pub const fn is_proven(&self) -> bool {
        !self.solution_files.is_empty()
    }

    /// Returns the points of all tests.
    #[must_use]
    pub fn total(&self) -> f64 {
        self.tests.iter().map(|test| test.points.get()).sum()
    }

    /// Returns the yardstick of the visible files alone, if any of their tests counts.
    pub fn of_visible_files(mut self) -> Option<Self> {
        self.tests
            .retain(|test| test.only_in != Some(TestRun::Hidden));
        (self.total() > 0.0).then_some(self)
    }

    pub(super) fn payload_size(&self) -> usize {
        let names = self.tests.iter().map(|test| &test.name);
        let prefixes = self.tests.iter().flat_map(|test| &test.prefix);
        let paths = self.solution_files.iter().chain(&self.private_files);
        let texts = names.chain(prefixes).chain(paths);
        texts.map(String::len).sum()
    }
}
