//! The lasting records of submissions to problems.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

use super::job::{Cause, Compilation, Notice, SubmittedFile, TestResult};
use super::judging::GroupResult;
use super::words::{ProgramState, Verdict};

/// A submission to a problem, with the result that counts. Lists omit the program and the fields that
/// explain the result.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct SubmissionRecord {
    /// Cause of the verdict.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub cause: Option<Cause>,
    /// The compile step, if it has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub compile: Option<Compilation>,
    #[schema(required = true)]
    pub cpu_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub end_user: Option<String>,
    /// Name of the file in `source_files` that is run or compiled.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub entrypoint: Option<String>,
    /// The first test case that has failed, as its submitter may see it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub failed_test: Option<TestResult>,
    /// Its position, from 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub failed_test_index: Option<u32>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<GroupResult>,
    /// ID of the first job.
    pub id: Uuid,
    /// The job that has given the result. It differs from `id` after a rejudging, and may have expired.
    pub job: Uuid,
    pub labels: Vec<String>,
    /// Name of the language; null if the job has expired under version 0.3.0.
    #[schema(required = true)]
    pub language: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub max_points: Option<f64>,
    #[schema(required = true)]
    pub memory_kb: Option<u64>,
    /// Explanation of the verdict.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub message: Option<String>,
    /// Facts about the result that its verdict does not show.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<Notice>,
    /// True if what judges the problem has changed since this result.
    pub outdated: bool,
    /// The owner who has submitted, if authentication is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub owner: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub points: Option<f64>,
    /// `NAME`, or `OWNER/NAME` for another owner's problem.
    pub problem: String,
    pub program: ProgramState,
    /// CPU time of all test cases, if any have run, as in a job.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub runtime_ms: Option<u64>,
    /// Weighted score, from 0 to 1.
    #[schema(required = true)]
    pub score: Option<f64>,
    /// The program, if it is one file with the language's usual name.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub source: Option<String>,
    /// The source in base64, if it is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub source_base64: Option<String>,
    /// The program's files, if it is not returned as `source`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub source_files: Option<Vec<SubmittedFile>>,
    #[schema(format = DateTime)]
    pub submitted_at: String,
    #[schema(required = true)]
    pub tests_passed: Option<u32>,
    #[schema(required = true)]
    pub tests_total: Option<u32>,
    /// Verdict; null until the first job has finished.
    #[schema(required = true)]
    pub verdict: Option<Verdict>,
}

/// A page of a list of submissions.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct SubmissionList {
    /// Cursor of the next page; null on the last one.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
    /// Absent for a temporary token.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub quota: Option<SubmissionQuota>,
    pub submissions: Vec<SubmissionRecord>,
}

/// Size of all submissions of the caller's owner, and its limits.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct SubmissionQuota {
    /// Number of records that have lost their programs to the quota.
    pub dropped_programs: u64,
    /// Number of submissions that have lost their records, and are only counted in the results.
    pub dropped_submissions: u64,
    /// Number of best scores that the quota has removed from the results.
    pub lost_scores: u64,
    pub max_program_bytes: u64,
    pub max_submissions: u64,
    /// Stored size of the programs, with the explanations of their results.
    pub program_bytes: u64,
    /// Number of records.
    pub submissions: u64,
}
