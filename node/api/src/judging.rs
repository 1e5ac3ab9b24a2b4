//! Judging of contest problems: test groups, interactors, and the points that they give.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::bounded::BoundedVec;
use super::program::{FileRequest, FilesRequest, LimitsRequest, MAX_ARGS};
use super::words::{Aggregation, Verdict};

/// Maximum number of test groups in a job.
pub const MAX_GROUPS: usize = 1_000;
/// Maximum number of passes of a test case.
pub const MAX_PASSES: u32 = 100;
/// Maximum number of test cases of a job that run at the same time.
pub const MAX_PARALLEL: u32 = 64;
/// Maximum number of points of a group or of a test case.
pub const MAX_POINTS: f64 = 1e9;

/// Arguments of a program.
pub type ArgsRequest = BoundedVec<String, MAX_ARGS>;

/// Groups of a submission.
pub type GroupsRequest = BoundedVec<GroupRequest, MAX_GROUPS>;

/// A test group. It contains the test cases that name it, and the groups whose names begin with its
/// name and a slash.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = TestGroup)]
pub struct GroupRequest {
    /// Name of the group, such as `secret` or `secret/2`.
    #[schema(min_length = 1, max_length = 128)]
    pub name: String,
    /// Maximum points for the group. By default, the points come from its test cases and subgroups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 0, maximum = 1000000000)]
    pub points: Option<f64>,
    /// Method that combines the points in the group; `sum` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Aggregation>)]
    pub aggregation: Option<String>,
    /// Names of earlier groups. The group runs only if all their test cases were accepted.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 1000)]
    pub require_pass: BoundedVec<String, MAX_GROUPS>,
    /// Skip the rest of the group after its first test case that is not accepted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stop_on_failure: bool,
    /// Arguments of the checker or interactor in this group, instead of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, max_items = 256)]
    pub checker_args: Option<ArgsRequest>,
}

/// A program that interacts with the tested program and judges it. It is called like a checker with
/// the protocol `kattis`.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Interactor)]
pub struct InteractorRequest {
    /// Name or alias of its language.
    pub language: String,
    /// The interactor, if it is a single file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The interactor, if it has several files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<FileRequest>>, min_items = 1, max_items = 100)]
    pub files: Option<FilesRequest>,
    /// Name of the file that is run or compiled; the first of `files` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 255)]
    pub entrypoint: Option<String>,
    /// Arguments that follow the names of the files.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 256)]
    pub args: ArgsRequest,
    /// Limits of the interactor. The time in which it waits for the program is added to `wall_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<LimitsRequest>,
}

/// Result of a test group.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize, ToSchema)]
pub struct GroupResult {
    /// Maximum points for the group.
    pub max_points: f64,
    pub name: String,
    /// Points that the program has earned in the group.
    pub points: f64,
    /// Verdict of the first test case that was not accepted; null if part of the group was not run
    /// for another reason.
    #[schema(required = true)]
    pub verdict: Option<Verdict>,
}
