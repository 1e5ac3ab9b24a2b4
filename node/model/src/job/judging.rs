//! Test cases, checkers, and the results of judging.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::groups::{Earned, GroupResult, GroupTree, Points, TestGroup};
use super::yardstick::Yardstick;
use super::{Outcome, Verdict};
use crate::codec::is_false;
use crate::content::Content;
use crate::file::FileHash;
use crate::program::{Limits, SourceFile};

/// Share of a whole, in millionths. It is an integer, so that no host can round it differently.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Score(u32);

impl Score {
    /// No points.
    pub const NONE: Self = Self(0);
    /// All points.
    pub const FULL: Self = Self(1_000_000);

    /// Creates a score from millionths. Values above [`FULL`](Self::FULL) are reduced to it.
    #[must_use]
    pub const fn from_millionths(millionths: u32) -> Self {
        if millionths > Self::FULL.0 {
            Self::FULL
        } else {
            Self(millionths)
        }
    }

    /// Converts a number, rounded to a millionth. Returns `None` if it is not from 0 to 1.
    #[must_use]
    pub fn new(score: f64) -> Option<Self> {
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "it is from 0 to a million"
        )]
        (0.0..=1.0)
            .contains(&score)
            .then(|| Self((score * f64::from(Self::FULL.0)).round() as u32))
    }

    /// Returns the score in millionths.
    #[must_use]
    pub const fn millionths(self) -> u32 {
        self.0
    }
}

/// A test case: one input for the program. Each test case runs in a clean environment of its own.
///
/// Fields that were added later are omitted while they have their default, so that all versions
/// encode an old record alike (see `docs/internals/decisions/0003-encoding.md`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestCase {
    /// Standard input of the program.
    #[serde(default, skip_serializing_if = "Content::is_nothing")]
    pub stdin: Content,
    /// Expected output. `None` accepts any output. It never reaches the program's sandbox.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected: Option<Content>,
    /// Name chosen by the submitter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Weight of the case in the job's score, relative to the other cases.
    #[serde(
        default = "TestCase::usual_weight",
        skip_serializing_if = "TestCase::is_usual_weight"
    )]
    pub weight: u32,
    /// True if the output of this case is shown only to clients that ask for it.
    #[serde(default, skip_serializing_if = "is_false")]
    pub hidden: bool,
    /// CPU time in milliseconds, if it differs from the job's limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_ms: Option<u64>,
    /// Wall-clock time in milliseconds, if it differs from the job's limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wall_ms: Option<u64>,
    /// Index of the group to which the case belongs directly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<u32>,
    /// Arguments of the program. They follow those of the job.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub args: Vec<String>,
    /// Files that the program finds in its directory in this case.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<SourceFile>,
    /// Arguments that replace those of the checker program and of the group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checker_args: Option<Vec<String>>,
    /// True if its assertion needs the program's process.
    #[serde(default, skip_serializing_if = "is_false")]
    pub is_shared: bool,
    /// Name of the file in which the program finds `stdin`. Its standard input is then empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input_file: Option<String>,
    /// Name of the file that takes the place of the program's standard output.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output_file: Option<String>,
}

impl TestCase {
    const fn usual_weight() -> u32 {
        1
    }

    const fn is_usual_weight(value: &u32) -> bool {
        *value == Self::usual_weight()
    }

    /// Returns the limits for this case, given those of the job.
    #[must_use]
    pub fn limits(&self, job: &Limits) -> Limits {
        Limits {
            cpu_ms: self.cpu_ms.unwrap_or(job.cpu_ms),
            wall_ms: self.wall_ms.unwrap_or(job.wall_ms),
            ..*job
        }
    }
}

impl Default for TestCase {
    fn default() -> Self {
        Self {
            stdin: Content::default(),
            expected: None,
            name: None,
            weight: Self::usual_weight(),
            hidden: false,
            cpu_ms: None,
            wall_ms: None,
            group: None,
            args: Vec::new(),
            files: Vec::new(),
            checker_args: None,
            is_shared: false,
            input_file: None,
            output_file: None,
        }
    }
}

/// Maximum difference between a number and the expected one. It is finite and not negative.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Tolerance(f64);

impl Tolerance {
    /// Creates a tolerance. Returns `None` if it is negative or not finite.
    #[must_use]
    pub fn new(distance: f64) -> Option<Self> {
        // Adding 0.0 turns -0.0 into 0.0.
        (distance.is_finite() && distance >= 0.0).then_some(Self(distance + 0.0))
    }

    /// Returns the difference.
    #[must_use]
    pub const fn get(self) -> f64 {
        self.0
    }
}

impl PartialEq for Tolerance {
    fn eq(&self, other: &Self) -> bool {
        self.0.to_bits() == other.0.to_bits()
    }
}

impl Eq for Tolerance {}

/// Method to compare a program's output with the expected output.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Checker {
    /// Compares lines. Ignores blanks at the end of a line and empty lines at the end.
    #[default]
    Lines,
    /// Compares bytes.
    Exact,
    /// Compares words. Ignores the white space between them.
    Tokens,
    /// Compares words like `Tokens`, but allows numbers to differ slightly.
    Floats {
        /// Maximum absolute difference.
        absolute: Tolerance,
        /// Maximum difference as a fraction of the expected number.
        relative: Tolerance,
    },
    /// Runs a program supplied by the submitter.
    Program(Box<CheckerProgram>),
    /// Compares words with options that `Tokens` and `Floats` do not have.
    Words(Words),
    /// Runs a program supplied by the submitter that talks to the tested program while both run.
    Interactor(Box<CheckerProgram>),
    /// Calls a function of the program or runs assertions, and ignores the output.
    Calls(Box<Calls>),
    /// Looks for the expected text in the output, also within a word.
    #[serde(rename = "contains")]
    Substring,
    /// Looks for a match of the expected text, which is a regular expression.
    Regex,
    /// Runs test files, whose report takes the place of test cases.
    UnitTests(Box<UnitTests>),
    /// Looks for the expected text in the output, where it must not begin or end within a word.
    ContainsWords,
}

/// Test files, and how they run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UnitTests {
    /// The files. The hidden ones come last.
    pub files: Vec<SourceFile>,
    /// Number of the hidden files.
    pub hidden: usize,
    /// Name of the framework, unless the files show it.
    pub framework: Option<String>,
    /// Command that takes the place of a framework.
    pub command: Vec<String>,
    /// Pattern of the files to which that command writes its report, unless it prints it.
    pub report: Option<String>,
    /// Weights of tests, by parts of their names.
    pub weights: BTreeMap<String, u32>,
    /// Time limit of each test, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub test_ms: Option<u64>,
    /// True if the subtests of a test are listed, and share its weight.
    #[serde(skip_serializing_if = "is_false")]
    pub subtests: bool,
    /// Text that a command without a report prints at its end. Its exit code then decides.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub success: Option<String>,
    /// Paths of the files that a complete submission has. Whatever else the tests lack is a library.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub submitted_files: Vec<String>,
    /// The tests that each run must report.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub yardstick: Option<Yardstick>,
    /// Points of all tests, as their author declares them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total_points: Option<Points>,
    /// True if the result lists its tests as a yardstick.
    #[serde(skip_serializing_if = "is_false")]
    pub list_tests: bool,
    /// Working directories. The test files within each run apart from the others.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub start_in: Vec<String>,
    /// Whether the tests run apart from the program. With `None`, those do that can.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub isolate_tests: Option<bool>,
}

impl UnitTests {
    /// Value of `report` which declares that the command prints its report.
    pub const STDOUT: &str = "-";
    /// Program with which a command runs testers that have their own `main`.
    pub const TESTER: &str = "quorun-tester";

    /// Returns the paths at which the tests expect the files of a submission, as far as they are known.
    #[must_use]
    pub fn layout(&self) -> &[String] {
        match &self.yardstick {
            Some(yardstick) if yardstick.is_proven() => &yardstick.solution_files,
            _ => &self.submitted_files,
        }
    }

    /// Returns the visible files and the hidden ones.
    #[must_use]
    pub fn by_visibility(&self) -> (&[SourceFile], &[SourceFile]) {
        self.files
            .split_at(self.files.len().saturating_sub(self.hidden))
    }

    fn payload_size(&self) -> usize {
        let words = self
            .command
            .iter()
            .chain(self.weights.keys())
            .chain(&self.success)
            .chain(&self.submitted_files)
            .chain(&self.start_in)
            .map(String::len);
        self.files
            .iter()
            .map(|file| file.name.len() + file.content.inline_size())
            .chain(words)
            .chain(self.yardstick.as_ref().map(Yardstick::payload_size))
            .sum()
    }
}

/// Options of test cases that call a function or are assertions. The `stdin` of such a case has the
/// arguments in JSON or the assertion, and `expected` has the function's value in JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Calls {
    /// Name of the function, such as `Solution.twoSum`. `None` for a signature, and for assertions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub function: Option<String>,
    /// Code that runs between the program and the assertions.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub setup: String,
    /// Maximum difference between a returned number and the expected one.
    pub tolerance: Tolerance,
    /// Accepts the items of a returned list in any order.
    #[serde(default, skip_serializing_if = "is_false")]
    pub any_order: bool,
    /// Lets test cases run in the same process.
    #[serde(default, skip_serializing_if = "is_false")]
    pub share_process: bool,
    /// Lets test cases run in the same runtime, each with a fresh copy of the program.
    #[serde(default, skip_serializing_if = "is_false")]
    pub reuse_runtime: bool,
    /// Names and types of what is called, in JSON. It takes the place of `function`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signature: Option<String>,
    /// Index of the argument whose value after the call is the result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result_argument: Option<usize>,
    /// Depths at which lists may have any order. The result itself has the depth 0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub any_order_depths: Vec<usize>,
    /// Program that judges the result, in place of the comparison.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checker: Option<Box<CheckerProgram>>,
    /// Lets an assertion pass if it reaches its end, without further evidence.
    #[serde(default, skip_serializing_if = "is_false")]
    pub plain_assertions: bool,
    /// Whether assertions run apart from the program. With `None`, those do that can.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolate_tests: Option<bool>,
}

impl Calls {
    /// Returns whether the cases have arguments. Otherwise they are assertions.
    #[must_use]
    pub const fn is_function(&self) -> bool {
        self.function.is_some() || self.signature.is_some()
    }

    /// Returns all depths at which lists may have any order.
    #[must_use]
    pub fn unordered_depths(&self) -> Vec<usize> {
        let mut depths = self.any_order_depths.clone();
        if self.any_order {
            depths.push(0);
        }
        depths
    }

    fn payload_size(&self) -> usize {
        self.setup.len() + self.signature.as_ref().map_or(0, String::len)
    }
}

/// Options of a comparison word by word.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Words {
    /// Maximum absolute difference between two numbers, and the maximum as a fraction of the expected
    /// one. Without them, numbers are compared as text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tolerance: Option<(Tolerance, Tolerance)>,
    /// Ignores the case of the letters A to Z.
    #[serde(default, skip_serializing_if = "is_false")]
    pub ignore_case: bool,
    /// Requires the same white space.
    #[serde(default, skip_serializing_if = "is_false")]
    pub same_space: bool,
    /// Keeps rounding and the relative tolerance from letting a number pass for another integer.
    #[serde(default, skip_serializing_if = "is_false")]
    pub exact_integers: bool,
}

/// Returns whether this is the default checker. Used by serde to skip the field.
pub(crate) fn is_lines(checker: &Checker) -> bool {
    matches!(checker, Checker::Lines)
}

impl Checker {
    /// Returns whether it looks for the expected text anywhere in the output.
    #[must_use]
    pub const fn is_search(&self) -> bool {
        matches!(self, Self::ContainsWords | Self::Substring | Self::Regex)
    }

    /// Returns whether it accepts any answer to this case.
    #[must_use]
    pub fn accepts_anything(&self, case: &TestCase) -> bool {
        let Some(expected) = &case.expected else {
            return match self {
                Self::Program(_) | Self::Interactor(_) | Self::UnitTests(_) => false,
                Self::Calls(calls) => calls.is_function() && calls.checker.is_none(),
                _ => true,
            };
        };
        // Every output contains the empty text.
        self.is_search()
            && expected
                .inline()
                .is_some_and(|text| text.trim_ascii().is_empty())
    }

    /// Returns the files of a program or of unit tests.
    #[must_use]
    pub fn files(&self) -> &[SourceFile] {
        match self {
            Self::UnitTests(tests) => &tests.files,
            _ => self.program().map_or(&[], |program| &program.files),
        }
    }

    pub(crate) fn files_mut(&mut self) -> &mut [SourceFile] {
        match self {
            Self::Program(program) | Self::Interactor(program) => &mut program.files,
            Self::UnitTests(tests) => &mut tests.files,
            Self::Calls(calls) => match &mut calls.checker {
                Some(program) => &mut program.files,
                None => &mut [],
            },
            _ => &mut [],
        }
    }

    /// Returns the submitter's program, if there is one.
    #[must_use]
    pub fn program(&self) -> Option<&CheckerProgram> {
        match self {
            Self::Program(program) | Self::Interactor(program) => Some(program),
            Self::Calls(calls) => calls.checker.as_deref(),
            _ => None,
        }
    }

    /// Returns the unit tests, if there are any.
    #[must_use]
    pub fn unit_tests(&self) -> Option<&UnitTests> {
        match self {
            Self::UnitTests(tests) => Some(tests),
            _ => None,
        }
    }

    /// Returns the options of calls, if the test cases are calls.
    #[must_use]
    pub fn calls(&self) -> Option<&Calls> {
        match self {
            Self::Calls(calls) => Some(calls),
            _ => None,
        }
    }

    /// Returns whether tests must, or must not, run apart from the program.
    #[must_use]
    pub fn isolate_tests(&self) -> Option<bool> {
        match self {
            Self::Calls(calls) => calls.isolate_tests,
            Self::UnitTests(tests) => tests.isolate_tests,
            _ => None,
        }
    }

    /// Returns the size of the payload in bytes, without its encoding.
    pub fn payload_size(&self) -> usize {
        let program = self.program().into_iter();
        program
            .map(|program| {
                let files = program.files.iter();
                let files: usize = files
                    .map(|file| file.name.len() + file.content.inline_size())
                    .sum();
                files + program.args.iter().map(String::len).sum::<usize>()
            })
            .chain(self.calls().map(Calls::payload_size))
            .chain(self.unit_tests().map(UnitTests::payload_size))
            .sum()
    }
}

/// Protocol of a checker program.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Protocol {
    /// The arguments and exit codes of testlib.
    #[default]
    Testlib,
    /// The arguments, exit codes and files of Kattis and `DOMjudge`.
    Kattis,
}

impl Protocol {
    #[expect(
        clippy::trivially_copy_pass_by_ref,
        reason = "serde passes it like this"
    )]
    fn is_testlib(&self) -> bool {
        *self == Self::Testlib
    }
}

/// A program that checks the output. It is compiled once for each attempt, and runs once for each
/// test case in a sandbox of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckerProgram {
    /// Name of its language.
    pub language: String,
    /// Source files, at least one.
    pub files: Vec<SourceFile>,
    /// The file that is passed to the language's commands.
    pub entrypoint: String,
    /// Resource limits of each run.
    pub limits: Limits,
    /// Protocol of the program.
    #[serde(default, skip_serializing_if = "Protocol::is_testlib")]
    pub protocol: Protocol,
    /// Arguments that follow those of the protocol.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub args: Vec<String>,
}

/// Result of a test case.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestResult {
    /// Verdict and measurements.
    pub outcome: Outcome,
    /// Beginning of the program's standard output.
    #[serde(default, skip_serializing_if = "Bytes::is_empty")]
    pub stdout: Bytes,
    /// Beginning of the program's standard error.
    #[serde(default, skip_serializing_if = "Bytes::is_empty")]
    pub stderr: Bytes,
    /// True if `stdout` is incomplete.
    #[serde(default)]
    pub stdout_truncated: bool,
    /// True if `stderr` is incomplete.
    #[serde(default)]
    pub stderr_truncated: bool,
    /// Name of the test case, chosen by the submitter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// True if the output of this case is shown only to clients that ask for it.
    #[serde(default, skip_serializing_if = "is_false")]
    pub hidden: bool,
    /// Score given by the checker, if it does not follow from the verdict.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub score: Option<Score>,
    /// Message of the checker, or text of the exception. Either can quote the case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checker: Option<String>,
    /// Index of the group to which the case belongs directly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<u32>,
    /// Message of the checker to the author of the program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub team_message: Option<String>,
    /// Points given by the checker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub points: Option<Points>,
    /// True if the case was not run because of its groups. Its outcome has no meaning then.
    #[serde(default, skip_serializing_if = "is_false")]
    pub skipped: bool,
    /// Beginning of the value that the function has returned, in JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returned: Option<String>,
    /// Arguments of the function, if the case is not secret.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub arguments: Vec<Argument>,
    /// Beginning of the value that such a case expects, or of what a model solution has printed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected: Option<String>,
    /// Type of the exception or crash. It is public, so a secret case has one of a fixed list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exception: Option<String>,
    /// True if the submitter sees this failed case, hidden or not.
    #[serde(default, skip_serializing_if = "is_false")]
    pub revealed: bool,
    /// Beginning of the input, if the case is not secret and calls no function.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stdin: Option<String>,
    /// CPU time without the start of the interpreter or JVM, in microseconds. A harness in the
    /// program's process reports it, so it decides no verdict.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_us: Option<u64>,
    /// Whether an assertion or a unit test has run apart from the program. Other cases have `None`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolated: Option<bool>,
}

/// An argument of a function, as a result shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Argument {
    /// Name of the parameter.
    pub name: String,
    /// Beginning of the value, in JSON.
    pub value: String,
}

impl TestResult {
    /// Creates the result of a case with this outcome and without any output.
    #[must_use]
    pub fn new(case: &TestCase, outcome: Outcome) -> Self {
        Self {
            outcome,
            stdout: Bytes::new(),
            stderr: Bytes::new(),
            stdout_truncated: false,
            stderr_truncated: false,
            name: case.name.clone(),
            hidden: case.hidden,
            score: None,
            checker: None,
            group: case.group,
            team_message: None,
            points: None,
            skipped: false,
            returned: None,
            arguments: Vec::new(),
            expected: None,
            exception: None,
            revealed: false,
            stdin: None,
            own_us: None,
            isolated: None,
        }
    }

    /// Creates the result of a case that is not run because of its groups.
    #[must_use]
    pub fn skipped(case: &TestCase) -> Self {
        Self {
            skipped: true,
            ..Self::new(case, Outcome::without_run(Verdict::Cancelled, "skipped"))
        }
    }

    /// Returns whether only the owner of the tests may see the case's data and output.
    #[must_use]
    pub const fn is_secret(&self) -> bool {
        self.hidden && !self.revealed
    }

    /// Returns the name of the exception, unless the outcome's message has it already.
    #[must_use]
    pub fn unmentioned_exception(&self) -> Option<&String> {
        let message = self.outcome.message.as_deref().unwrap_or_default();
        self.exception
            .as_ref()
            .filter(|name| !message.contains(*name))
    }

    /// Returns the verdict, or `None` if the case was skipped.
    #[must_use]
    pub fn verdict(&self) -> Option<Verdict> {
        (!self.skipped).then_some(self.outcome.verdict)
    }

    /// Returns the share of its weight that the case has earned.
    #[must_use]
    pub fn score(&self) -> Score {
        self.score.unwrap_or(match self.outcome.verdict {
            Verdict::Accepted => Score::FULL,
            _ => Score::NONE,
        })
    }
}

/// Summary of a job's test cases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Judged {
    /// Number of accepted cases.
    pub passed: u32,
    /// Number of all cases, including those that were not run.
    pub total: u32,
    /// Points earned, as a part of all points. Without groups, it is the average score of all cases,
    /// by weight. Cases that were not run count as 0.
    pub score: Score,
    /// Points of a job with groups, or whose checker gives points.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earned: Option<Earned>,
}

impl Judged {
    /// Summarizes the results of the first cases, and those of each group. Cases without a result
    /// were not run.
    #[must_use]
    pub fn of(
        cases: &[TestCase],
        groups: &[TestGroup],
        results: &[TestResult],
    ) -> (Self, Vec<GroupResult>) {
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        let accepted = |result: &&TestResult| result.verdict() == Some(Verdict::Accepted);
        let (groups, earned) = GroupTree::new(cases, groups).results(results);
        let has_points = !groups.is_empty() || results.iter().any(|case| case.points.is_some());
        let judged = Self {
            passed: count(results.iter().filter(accepted).count()),
            total: count(cases.len()),
            score: earned.points.score(earned.most),
            earned: has_points.then_some(earned),
        };
        (judged, groups)
    }
}

/// An output file that the submission requested.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputFile {
    /// Name of the file, as requested.
    pub name: String,
    /// Size of the file in bytes, including the part that was not kept.
    #[serde(default)]
    pub size: u64,
    /// Beginning of the file.
    #[serde(default, skip_serializing_if = "Bytes::is_empty")]
    pub content: Bytes,
    /// True if `content` is incomplete.
    #[serde(default, skip_serializing_if = "is_false")]
    pub truncated: bool,
    /// Reason why the file is missing, if it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<String>,
    /// Hash of the whole file, if `content` is incomplete and the job's owner has the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored: Option<FileHash>,
    /// Reason why the owner does not have the whole file, although `content` is incomplete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_stored: Option<String>,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::codec;

    fn ended(verdict: Verdict, score: Option<u32>) -> TestResult {
        TestResult {
            score: score.map(Score::from_millionths),
            ..TestResult::new(&TestCase::default(), Outcome::without_run(verdict, ""))
        }
    }

    fn weighing(weights: &[u32]) -> Vec<TestCase> {
        let case = |weight: &u32| TestCase {
            weight: *weight,
            ..TestCase::default()
        };
        weights.iter().map(case).collect()
    }

    fn summary(cases: &[TestCase], results: &[TestResult]) -> Judged {
        Judged::of(cases, &[], results).0
    }

    #[test]
    fn score_is_rounded_down() {
        use Verdict::{Accepted, WrongAnswer};
        let judged = summary(
            &weighing(&[1_000_000, 1]),
            &[ended(Accepted, None), ended(WrongAnswer, None)],
        );
        assert_eq!((judged.passed, judged.total), (1, 2));
        assert_eq!(judged.score.millionths(), 999_999);
        let thirds = [
            ended(Accepted, None),
            ended(Accepted, None),
            ended(Accepted, None),
        ];
        assert_eq!(summary(&weighing(&[1; 3]), &thirds).score, Score::FULL);
        assert_eq!(
            summary(&weighing(&[1; 3]), &thirds[..2]).score.millionths(),
            666_666
        );
        // An accepted case can have less than the full score, and a rejected case more than none.
        let part = [
            ended(Accepted, Some(250_000)),
            ended(WrongAnswer, Some(750_000)),
        ];
        assert_eq!(
            summary(&weighing(&[1, 1]), &part).score.millionths(),
            500_000
        );
        assert_eq!(summary(&weighing(&[0]), &thirds[..1]).score, Score::NONE);
        assert_eq!(summary(&[], &[]).score, Score::NONE);
    }

    #[test]
    fn test_case_keeps_old_encoding() {
        #[derive(Serialize)]
        struct Former {
            stdin: Bytes,
            expected: Option<Bytes>,
        }
        let bytes = codec::encode(&Former {
            stdin: Bytes::from_static(b"1"),
            expected: Some(Bytes::from_static(b"2")),
        });
        let read: TestCase = codec::decode(&bytes).unwrap();
        assert_eq!((read.weight, read.hidden), (1, false));
        assert_eq!(codec::encode(&read), bytes);
    }

    #[test]
    fn test_case_overrides_limits() {
        let case = TestCase {
            cpu_ms: Some(7),
            ..TestCase::default()
        };
        let limits = case.limits(&Limits::default());
        assert_eq!(
            (limits.cpu_ms, limits.wall_ms),
            (7, Limits::default().wall_ms)
        );
        assert_eq!(limits.memory_kb, Limits::default().memory_kb);
    }

    #[test]
    fn tolerance_rejects_invalid_numbers() {
        for wrong in [-1.0, f64::NAN, f64::INFINITY, -f64::MIN_POSITIVE] {
            assert_eq!(Tolerance::new(wrong), None, "{wrong}");
        }
        assert_eq!(Tolerance::new(-0.0), Tolerance::new(0.0));
        let kept = Tolerance::new(1e-9).unwrap();
        let read: Tolerance = codec::decode(&codec::encode(&kept)).unwrap();
        assert_eq!(read, kept);
    }

    proptest! {
        /// The score is exact, within its bounds, and does not depend on the order of the cases.
        #[test]
        fn score_is_exact(
            cases in prop::collection::vec((0..=1_000_000_u32, prop::option::of(0..=1_000_000_u32), any::<bool>()), 1..1000),
            ran in 0..1000_usize,
        ) {
            let weights: Vec<u32> = cases.iter().map(|case| case.0).collect();
            let results: Vec<TestResult> = cases
                .iter()
                .take(ran)
                .map(|(_, score, right)| {
                    let verdict = if *right { Verdict::Accepted } else { Verdict::TimeLimit };
                    ended(verdict, *score)
                })
                .collect();
            let judged = summary(&weighing(&weights), &results);
            let got = |result: &TestResult| u128::from(result.score().millionths());
            let points: u128 = weights.iter().zip(&results).map(|(w, r)| u128::from(*w) * got(r)).sum();
            let weight: u128 = weights.iter().map(|w| u128::from(*w)).sum();
            let exact = points.checked_div(weight).unwrap_or(0);
            prop_assert_eq!(u128::from(judged.score.millionths()), exact);
            prop_assert!(judged.score <= Score::FULL);
            let full = weight > 0 && points == weight * 1_000_000;
            prop_assert_eq!(judged.score == Score::FULL, full);
            let mut turned_cases = weighing(&weights[..results.len()]);
            turned_cases.reverse();
            let mut turned_results = results.clone();
            turned_results.reverse();
            turned_cases.extend(weighing(&weights[results.len()..]));
            prop_assert_eq!(summary(&turned_cases, &turned_results).score, judged.score);
        }
    }
}
