//! Problems that submissions are judged by. (Errors are described by [`problem`](super::problem).)

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::bounded::{BoundedMap, BoundedVec};
use super::judging::{GroupRequest, GroupsRequest, InteractorRequest};
use super::program::MAX_ARGS;
use super::rejudging::Judgement;
use super::signature::Signature;
use super::submission::{
    CheckerRequest, FileRequest, FilesRequest, LimitsRequest, RequirementsRequest, TestRequest,
    TestsRequest, UnitTestsRequest, requirements,
};
use super::words::Verdict;
use super::yardstick::Yardstick;
use super::{Nullable, present};

/// Maximum number of languages that a problem names.
pub const MAX_LANGUAGES: usize = 256;

/// Maximum number of labels of a problem.
pub const MAX_LABELS: usize = 32;

/// Maximum size of a statement, and of all starter files, in bytes.
pub const MAX_STATEMENT: usize = 256 << 10;

/// Maximum size of all pictures of a statement, in bytes.
pub const MAX_PICTURES: usize = 2 << 20;

/// Default of `tolerance`.
pub const DEFAULT_TOLERANCE: f64 = 1e-9;

/// Key in `included` of the files for languages that have none of their own.
pub const DEFAULT_INCLUDED: &str = "default";

/// A problem to store. `tests` and the related fields have the same format as in a job.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ProblemContent)]
pub struct ProblemRequest {
    /// Display title.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 256)]
    pub title: Option<String>,
    /// Labels such as `easy`, `arrays` or `published`, of 1 to 128 bytes each. Lists and temporary
    /// tokens select by them. Everybody who sees the problem can read them.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 32)]
    pub labels: BoundedVec<String, MAX_LABELS>,
    /// Problem statement. Comments in its markup are hidden from the owners with whom the problem
    /// is shared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statement: Option<String>,
    /// Format of the statement; `text` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(pattern = "^(text|markdown|latex|html)$")]
    pub statement_format: Option<String>,
    /// Images that the statement refers to: PNG, JPEG, GIF, WebP or SVG. They cannot be stored
    /// files.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<FileRequest>)]
    pub pictures: FilesRequest,
    /// Starter code for submissions. They cannot be stored files.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<FileRequest>)]
    pub starter: FilesRequest,
    /// Other owners who can submit to the problem, or `*` for all.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 2000)]
    pub shared_with: BoundedVec<String, 2000>,
    /// Test cases. A problem needs them or `unit_tests`.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<TestRequest>, min_items = 1, max_items = 1000)]
    pub tests: TestsRequest,
    /// Stop after the first test case that is not accepted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stop_on_failure: bool,
    /// With `first_failure`, judging stops at the first failed test case, and the submitter sees that
    /// case even if it is hidden.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub feedback: Option<Feedback>,
    /// Method that compares the output with the expected output.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checker: Option<CheckerRequest>,
    /// Program that interacts with the submission in each test case, instead of a checker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interactor: Option<Box<InteractorRequest>>,
    /// Program that computes the points from the results of all test cases. It has the fields of an
    /// interactor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grader: Option<Box<InteractorRequest>>,
    /// Test groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<GroupRequest>>, max_items = 1000)]
    pub groups: Option<GroupsRequest>,
    /// Maximum number of passes per test case, for multi-pass problems.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 100)]
    pub passes: Option<u32>,
    /// Maximum number of test cases that run at the same time, on slots that no other job needs.
    /// The default is 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 64)]
    pub parallel: Option<u32>,
    /// Function that each test case calls with its `arguments`, such as `twice` or `Solution.twoSum`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 128)]
    pub function: Option<String>,
    /// Typed signature of the function or class that the test cases call, or the tables of an SQL
    /// problem. Use it instead of `function`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signature: Option<Box<Signature>>,
    /// For functions that modify an argument in place: zero-based index of the argument that holds
    /// the result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result_argument: Option<usize>,
    /// Permitted difference between a returned number and the expected one; 1e-9 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 0)]
    pub tolerance: Option<f64>,
    /// Accept the items of a returned list in any order.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub any_order: bool,
    /// Depths at which lists may have any order: 0 for the result, 1 for its items, and so on.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<usize>, max_items = 16)]
    pub any_order_depths: BoundedVec<usize, 16>,
    /// Code that runs after the program and before the `assertion` of a test case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub setup: Option<String>,
    /// Let calls of the function, or assertions, run in the same process.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub share_process: bool,
    /// Start the language's runtime once, and give each call of the function a fresh copy of the
    /// program in it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reuse_runtime: bool,
    /// Run each assertion as one script with the program. It passes if it reaches its end.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub plain_assertions: bool,
    /// `false` runs assertions or unit tests in the program's process. `true` refuses tests that need
    /// that process. By default, tests in Python run apart from the program if they can.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolate_tests: Option<bool>,
    /// Test files of a framework such as pytest or JUnit, instead of `tests`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit_tests: Option<Box<UnitTestsRequest>>,
    /// Resource limits of submissions. Omitted limits default to the language's. A submission can
    /// override them.
    #[serde(default)]
    pub limits: LimitsRequest,
    /// Multipliers for the CPU and wall-clock time limits, by language. They also apply to the
    /// default limits, and to those of single test cases.
    #[serde(default, skip_serializing_if = "is_empty")]
    #[schema(value_type = BTreeMap<String, f64>)]
    pub time_factors: BoundedMap<f64, MAX_LANGUAGES>,
    /// Maximum size of a submission, in KiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, format = "uint64")]
    pub source_kb: Option<u64>,
    /// Languages in which the problem may be solved; all of them by default.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 256)]
    pub languages: BoundedVec<String, MAX_LANGUAGES>,
    /// Judge submissions only on nodes whose labels meet all of these requirements.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(schema_with = requirements)]
    pub requires: RequirementsRequest,
    /// Environment in which submissions run, also those of other owners: `NAME`, `NAME:TAG` or `NAME:BUILD`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 384)]
    pub environment: Option<String>,
    /// Files that are added to submissions, by language. `default` has those for the other languages.
    #[serde(default, skip_serializing_if = "is_empty")]
    #[schema(value_type = BTreeMap<String, Vec<FileRequest>>)]
    pub included: BoundedMap<FilesRequest, MAX_LANGUAGES>,
    /// Accept answers instead of a program, with the language `text`: one file for each test case,
    /// whose name begins with the last argument of the case.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub answers: bool,
    /// Extra compiler arguments.
    #[serde(default, skip_serializing_if = "CompileArgs::is_empty")]
    pub compile_args: CompileArgs,
    /// Reference solution. The problem is stored only if this solution passes and an empty
    /// submission fails. The solution itself is stored only with `keep_solution`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub solution: Option<Box<SolutionRequest>>,
    /// Keep the `solution`, so that it supplies the expected values of `custom_tests`. Other owners never
    /// see it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_solution: bool,
    /// Keep the programs of submissions after their jobs have expired, for history and rejudging. The
    /// default is true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_programs: Option<bool>,
    /// Compute missing expected values of `tests` by running the `solution`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fill_expected: bool,
    /// Permit test cases without an expected value, which pass whenever the program does not fail.
    /// A patch that has `tests` must repeat it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_any_output: bool,
    /// Permit a `starter` that passes all tests unchanged, as for a refactoring. It is not stored,
    /// so send it with each change that is tried.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub starter_may_pass: bool,
}

/// Information that a submitter gets about hidden test cases, beyond their verdicts.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Feedback {
    FirstFailure,
}

/// Compiler arguments of a problem: one list for all of its `languages`, or lists by language, such as
/// `{"cpp": ["-fsanitize=address"]}`.
#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
pub enum CompileArgs {
    #[schema(value_type = Vec<String>)]
    Common(BoundedVec<String, MAX_ARGS>),
    #[schema(value_type = BTreeMap<String, Vec<String>>)]
    ByLanguage(BoundedMap<BoundedVec<String, MAX_ARGS>, MAX_LANGUAGES>),
}

impl CompileArgs {
    fn is_empty(&self) -> bool {
        match self {
            Self::Common(args) => args.is_empty(),
            Self::ByLanguage(lists) => is_empty(lists),
        }
    }
}

impl Default for CompileArgs {
    fn default() -> Self {
        Self::Common(BoundedVec::default())
    }
}

/// Not derived, because an untagged enum could not report which item is wrong.
impl<'de> Deserialize<'de> for CompileArgs {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
            type Value = CompileArgs;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a list of arguments, or an object with a list for each language")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<CompileArgs, A::Error> {
                BoundedVec::deserialize(SeqAccessDeserializer::new(list)).map(CompileArgs::Common)
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<CompileArgs, A::Error> {
                BoundedMap::deserialize(MapAccessDeserializer::new(map))
                    .map(CompileArgs::ByLanguage)
            }
        }
        deserializer.deserialize_any(Either)
    }
}

/// A reference solution, with these fields of a submission.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Solution)]
pub struct SolutionRequest {
    pub language: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<FileRequest>)]
    pub files: FilesRequest,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entrypoint: Option<String>,
}

/// The jobs that validated a problem before it was stored.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
#[schema(as = Trial)]
pub struct Validation {
    /// Job of an empty submission.
    #[schema(format = Uuid)]
    pub empty: String,
    /// Job of the reference solution, if there is one.
    #[schema(required = true, format = Uuid)]
    pub solution: Option<String>,
}

fn is_empty<V, const MOST: usize>(map: &BoundedMap<V, MOST>) -> bool {
    map.0.is_empty()
}

/// A stored problem.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[schema(as = StoredProblem)]
pub struct Problem {
    /// Time of the current version.
    #[schema(format = DateTime)]
    pub changed_at: String,
    /// With `include`: a request that stores the same problem. Those with whom it is shared get only
    /// statement, pictures, starter files, limits, languages, signature and visible cases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<ProblemRequest>)]
    pub content: Option<Value>,
    /// Time of the first version.
    #[schema(format = DateTime)]
    pub created_at: String,
    /// Tag of this version for `If-Match`, with its quotes. Only for the problem's owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub etag: Option<String>,
    /// Labels, sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<String>,
    /// Paths at which the unit tests expect a submission's files: those of the solution, or
    /// `submitted_files`. Only in the response to `GET` of one problem.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub layout: Vec<String>,
    pub name: String,
    /// Owner of the problem; null if it was stored without a token.
    #[schema(required = true)]
    pub owner: Option<String>,
    /// With `signature`: index of the argument whose value after the call is the result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub result_argument: Option<usize>,
    /// Other owners who can submit to it. They themselves do not see this list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shared_with: Vec<String>,
    /// Signature of the problem, if it has one. Only in the response to `GET` of one problem.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<Signature>)]
    pub signature: Option<Value>,
    /// With `signature`: generated starter code, by language.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub starters: Option<BTreeMap<String, String>>,
    /// Number of test cases; 0 with unit tests.
    pub tests: u32,
    #[schema(required = true)]
    pub title: Option<String>,
    /// Only in the response to a change that was tried.
    #[serde(rename = "trial", default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub validation: Option<Validation>,
    /// Version number, which starts at 1 and increases with each change.
    pub version: u64,
    /// Parts that were dropped, fields that have no effect, and what the validation could not show. Only
    /// in the response to a change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The unit tests by which submissions are measured. Only in the response to a change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub yardstick: Option<Yardstick>,
}

/// A page of a list of problems.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct ProblemList {
    /// Cursor of the next page; null on the last one.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
    pub problems: Vec<Problem>,
}

/// The best submission of each owner to each problem.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct Results {
    /// Cursor of the next page; null on the last one. Absent without `limit` and `cursor`.
    #[serde(
        default,
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(value_type = Option<String>)]
    pub next_cursor: Option<Nullable<String>>,
    pub owners: Vec<OwnerResults>,
    /// Names of the problems that occur in `owners`.
    pub problems: Vec<String>,
}

/// A row of the results.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct OwnerResults {
    /// End user of that owner. Each has a row of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub end_user: Option<String>,
    pub owner: String,
    pub problems: BTreeMap<String, BestSubmission>,
}

/// The latest submission with the highest score, and the total number of submissions.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
pub struct BestSubmission {
    pub best: Judgement,
    /// True if what judges the problem has changed since its result.
    #[serde(default)]
    pub outdated: bool,
    pub submissions: u32,
    /// Time of the best submission.
    #[serde(default)]
    #[schema(format = DateTime)]
    pub submitted_at: String,
}

impl BestSubmission {
    /// Returns its score. A failure of the cluster or of the tests has none.
    fn score(&self) -> Option<f64> {
        let is_judged = !matches!(
            self.best.verdict,
            Some(Verdict::InternalError | Verdict::Cancelled)
        );
        self.best.score.filter(|_| is_judged)
    }
}

impl Results {
    /// Returns a head, and a row for each owner. See [`ResultColumns`].
    #[must_use]
    pub fn rows(&self, with_times: bool) -> Vec<Vec<String>> {
        let mut columns = ResultColumns::default();
        columns.problems.extend(self.problems.iter().cloned());
        columns.add(&self.owners);
        let mut rows = vec![columns.head(with_times)];
        rows.extend(self.owners.iter().map(|row| columns.cells(row, with_times)));
        rows
    }
}

/// Columns of a table of results: the scores, their total, the problems whose scores are outdated if
/// anybody has such, and on request the times.
#[derive(Clone, Debug, Default)]
pub struct ResultColumns {
    pub problems: BTreeSet<String>,
    has_end_users: bool,
    has_outdated: bool,
}

impl ResultColumns {
    /// Adds the columns that these rows need.
    pub fn add(&mut self, rows: &[OwnerResults]) {
        for row in rows {
            self.problems.extend(row.problems.keys().cloned());
            self.has_end_users |= row.end_user.is_some();
            self.has_outdated |= row.problems.values().any(|own| own.outdated);
        }
    }

    #[must_use]
    pub fn head(&self, with_times: bool) -> Vec<String> {
        let mut head = vec!["owner".to_owned()];
        if self.has_end_users {
            head.push("end_user".to_owned());
        }
        head.extend(self.problems.iter().cloned());
        head.push("total".to_owned());
        if self.has_outdated {
            head.push("by an older version".to_owned());
        }
        if with_times {
            head.extend(
                self.problems
                    .iter()
                    .map(|name| format!("{name} submitted at")),
            );
        }
        head
    }

    /// Returns the cells of a row. One without a submission is empty.
    #[must_use]
    pub fn cells(&self, row: &OwnerResults, with_times: bool) -> Vec<String> {
        let score = |score: Option<f64>| match score {
            // Sums have rounding errors, and an empty one is -0.
            Some(score) => ((score * 1e6).round().abs() / 1e6).to_string(),
            None => "not judged".to_owned(),
        };
        let best = || self.problems.iter().map(|name| row.problems.get(name));

        let mut cells = vec![row.owner.clone()];
        if self.has_end_users {
            cells.push(row.end_user.clone().unwrap_or_default());
        }
        cells.extend(best().map(|own| own.map(|own| score(own.score())).unwrap_or_default()));
        cells.push(score(best().flatten().map(BestSubmission::score).sum()));
        if self.has_outdated {
            let outdated = row.problems.iter().filter(|(_, own)| own.outdated);
            cells.push(Vec::from_iter(outdated.map(|(name, _)| name.as_str())).join(" "));
        }
        if with_times {
            cells.extend(
                best().map(|own| own.map(|own| own.submitted_at.clone()).unwrap_or_default()),
            );
        }
        cells
    }
}
