//! Problems that submissions are judged by. (Errors are described by [`problem`](super::problem).)

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::bounded::{BoundedMap, BoundedVec};
use super::judging::{GroupRequest, GroupsRequest, InteractorRequest};
use super::submission::{
    CheckerRequest, FileRequest, FilesRequest, LimitsRequest, RequirementsRequest, TestRequest,
    TestsRequest, requirements,
};

/// Maximum number of languages that a problem names.
pub const MAX_LANGUAGES: usize = 256;

/// Key in `included` of the files for languages that have none of their own.
pub const DEFAULT_INCLUDED: &str = "default";

/// A problem to store. `tests` and what belongs to them are as in a submission.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ProblemContent)]
pub struct ProblemRequest {
    /// Title for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 256)]
    pub title: Option<String>,
    /// Test cases.
    #[schema(value_type = Vec<TestRequest>, min_items = 1, max_items = 1000)]
    pub tests: TestsRequest,
    /// Stop after the first test case that is not accepted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stop_on_failure: bool,
    /// Method that compares the output with the expected output.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checker: Option<CheckerRequest>,
    /// Program that talks to the submission in each test case, in place of a checker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interactor: Option<Box<InteractorRequest>>,
    /// Test groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<GroupRequest>>, max_items = 1000)]
    pub groups: Option<GroupsRequest>,
    /// Most passes of a test case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 100)]
    pub passes: Option<u32>,
    /// Most test cases that run at the same time, on slots that no other job needs; 1 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 64)]
    pub parallel: Option<u32>,
    /// Function that each test case calls with its `arguments`, such as `twice` or `Solution.twoSum`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 128)]
    pub function: Option<String>,
    /// Permitted difference between a returned number and the expected one; 1e-9 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 0)]
    pub tolerance: Option<f64>,
    /// Accept the items of a returned list in any order.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub any_order: bool,
    /// Code that runs after the program and before the `assertion` of a test case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub setup: Option<String>,
    /// Let calls of the function, or assertions, run in the same process.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub share_process: bool,
    /// Limits of submissions; those of the language apply to the others. A submission can change them.
    #[serde(default)]
    pub limits: LimitsRequest,
    /// Factors by which languages have more or less CPU time and wall-clock time.
    #[serde(default, skip_serializing_if = "is_empty")]
    #[schema(value_type = BTreeMap<String, f64>)]
    pub time_factors: BoundedMap<f64, MAX_LANGUAGES>,
    /// Maximum size of a submission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    pub source_kb: Option<u64>,
    /// Languages in which the problem may be solved; all of them by default.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 256)]
    pub languages: BoundedVec<String, MAX_LANGUAGES>,
    /// Judge submissions only on nodes whose labels meet all of these requirements.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(schema_with = requirements)]
    pub requires: RequirementsRequest,
    /// Files that are added to submissions, by language. `default` has those for the other languages.
    #[serde(default, skip_serializing_if = "is_empty")]
    #[schema(value_type = BTreeMap<String, Vec<FileRequest>>)]
    pub included: BoundedMap<FilesRequest, MAX_LANGUAGES>,
    /// Accept answers in place of a program, with the language `text`: one file for each test case,
    /// whose name begins with the last argument of the case.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub answers: bool,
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
    /// With `include=content`: a request that stores the same problem.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<ProblemRequest>)]
    pub content: Option<Value>,
    /// Time of the first version.
    #[schema(format = DateTime)]
    pub created_at: String,
    pub name: String,
    /// Owner of the problem; null if it was stored without a token.
    #[schema(required = true)]
    pub owner: Option<String>,
    /// Number of test cases.
    pub tests: u32,
    #[schema(required = true)]
    pub title: Option<String>,
    /// Number of changes, from 1.
    pub version: u64,
}

/// A page of a list of problems.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct ProblemList {
    /// Cursor of the next page; null on the last one.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
    pub problems: Vec<Problem>,
}
