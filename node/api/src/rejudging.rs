//! Rejudgings: jobs that are judged again, and the comparison of their results.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

use super::bounded::BoundedVec;
use super::words::{RejudgingState, Verdict};

/// Maximum number of jobs that a request can name.
pub const MAX_JOBS: usize = 1000;
/// Maximum number of names in a filter.
pub const MAX_NAMES: usize = 100;

/// Finished jobs to judge again: those in `ids`, or those that match all the other fields.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = RejudgingRequest)]
pub struct RejudgingRequest {
    /// IDs of the jobs.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<Uuid>, max_items = 1000)]
    pub ids: BoundedVec<String, MAX_JOBS>,
    /// Jobs that name one of these problems.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 100)]
    pub problems: BoundedVec<String, MAX_NAMES>,
    /// Jobs in one of these languages.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 100)]
    pub languages: BoundedVec<String, MAX_NAMES>,
    /// Jobs that have all of these labels.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 100)]
    pub labels: BoundedVec<String, MAX_NAMES>,
    /// Jobs with one of these verdicts.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<Verdict>, max_items = 100)]
    pub verdicts: BoundedVec<String, MAX_NAMES>,
    /// Jobs submitted at or after this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    pub submitted_after: Option<String>,
    /// Jobs submitted before this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    pub submitted_before: Option<String>,
}

/// A rejudging.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct Rejudging {
    /// Number of jobs whose new verdict or score differs.
    pub changed: u32,
    #[schema(format = DateTime)]
    pub created_at: String,
    /// Number of jobs that have a new result.
    pub finished: u32,
    pub id: Uuid,
    /// Number of jobs that are judged again. It grows while the state is `selecting`.
    pub jobs: u32,
    /// Why nothing is judged again, if the selection has found nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub message: Option<String>,
    /// True if a problem was removed, or what judges it has changed, since the new jobs were created.
    /// Such a rejudging cannot be applied. False once it is `applying` or `applied`.
    #[serde(default)]
    #[schema(required = true)]
    pub outdated: bool,
    /// Owner whose jobs are judged again; null for those of all owners.
    #[schema(required = true)]
    pub owner: Option<String>,
    /// The problems that it concerns, as far as they are known: `NAME`, or `OWNER/NAME` for another
    /// owner's problem.
    #[serde(default)]
    #[schema(required = true)]
    pub problems: Vec<String>,
    pub state: RejudgingState,
    /// Number of results that were not applied, because those of a later rejudging count already.
    #[serde(default)]
    #[schema(required = true)]
    pub superseded: u32,
    /// A job from before the rejudging that has not finished. It is awaited while the state is
    /// `selecting`, and otherwise left out. Only in the response to a `GET` of one rejudging.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub unfinished: Option<Uuid>,
    /// Numbers of jobs by old and new verdict.
    pub verdicts: Vec<VerdictChange>,
    /// Number of selected submissions that keep their results, because their programs are gone.
    #[serde(default)]
    #[schema(required = true)]
    pub without_program: u32,
}

/// Number of jobs with these verdicts.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize, ToSchema)]
pub struct VerdictChange {
    pub after: Verdict,
    pub before: Verdict,
    pub jobs: u32,
}

/// All rejudgings.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct RejudgingList {
    pub rejudgings: Vec<Rejudging>,
}

/// Result of a job, as far as it is compared.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize, ToSchema)]
pub struct Judgement {
    /// ID of the job.
    pub id: Uuid,
    /// Maximum possible `points`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub max_points: Option<f64>,
    /// Points of a job with test groups, or whose checker gives points.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub points: Option<f64>,
    /// Weighted score of a job with tests, from 0 to 1.
    #[schema(required = true)]
    pub score: Option<f64>,
    #[schema(required = true)]
    pub tests_passed: Option<u32>,
    #[schema(required = true)]
    pub tests_total: Option<u32>,
    /// Verdict; null until the job has finished.
    #[schema(required = true)]
    pub verdict: Option<Verdict>,
}

/// A job that is judged again.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct RejudgedJob {
    /// The new job.
    pub after: Judgement,
    /// The old job, with the result that counted when it was selected.
    pub before: Judgement,
    /// The end user who has submitted, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub end_user: Option<String>,
    /// The owner who has submitted; null without authentication, or if that is no longer known.
    #[schema(required = true)]
    pub owner: Option<String>,
    /// The job's problem: `NAME`, or `OWNER/NAME` for another owner's.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub problem: Option<String>,
    /// ID of the submission's record in `/v1/submissions`, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub submission: Option<Uuid>,
}

/// A page of the jobs of a rejudging.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct RejudgedJobs {
    pub jobs: Vec<RejudgedJob>,
    /// Cursor of the next page; null on the last one.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}
