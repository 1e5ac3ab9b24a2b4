//! Rejudgings: finished jobs are judged again, and the new results are compared with the old ones before
//! they count.
//!
//! A rejudging has a record of its own, and one for each job that it judges again. The leader creates
//! the new jobs in batches, and proposes the next batch when enough of them have finished. Everything
//! that it needs to continue is in the records.

use std::collections::BTreeSet;

use quorun_model::content::StoredContent;
use quorun_model::job::{Job, JobId, Verdict};
pub use quorun_model::job::{Judgement, Rejudge, RejudgingId, Replacement};
use quorun_model::program::Limits;
use serde::{Deserialize, Serialize};

use crate::grades::{Assessment, Grade};

/// Jobs to judge again: those in the list, or otherwise those that match the filter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    /// Owner whose jobs are judged again. `None` selects the jobs of all owners.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// The jobs, in ascending order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub jobs: Vec<JobId>,
    /// Only jobs of one of these problems.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub problems: BTreeSet<String>,
    /// Only jobs in one of these languages.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub languages: BTreeSet<String>,
    /// Only jobs that have all of these labels.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub labels: BTreeSet<String>,
    /// Only jobs whose verdict that counts is one of these.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub verdicts: BTreeSet<Verdict>,
    /// Only jobs submitted at this time or later, in Unix milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_ms: Option<u64>,
    /// Only jobs submitted before this time, in Unix milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<u64>,
}

impl Selection {
    /// Returns whether a submission that the filter finds, or the list names, is judged again.
    #[must_use]
    pub fn has_grade(&self, grade: &Grade) -> bool {
        grade.result.is_some()
            && self
                .owner
                .as_ref()
                .is_none_or(|owner| *owner == grade.author)
    }

    /// Returns whether a job that the filter finds, or the list names, is judged again.
    #[must_use]
    pub fn has(&self, job: &Job) -> bool {
        let counts = Judgement::that_counts(job);
        self.may_have(job)
            && counts.is_some_and(|counts| {
                self.verdicts.is_empty() || self.verdicts.contains(&counts.verdict)
            })
    }

    /// Like [`has`](Self::has), whatever the job's result is or will be. Jobs of rejudgings and runs
    /// of sessions are never judged again.
    #[must_use]
    pub fn may_have(&self, job: &Job) -> bool {
        job.rejudge.is_none()
            && job.run.is_none()
            && self
                .owner
                .as_ref()
                .is_none_or(|owner| owner == job.owner_of_tests())
            && job.is_for(&self.problems)
    }
}

/// Progress of a rejudging.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// The new jobs are being created.
    #[default]
    Selecting,
    /// All new jobs exist. When they have finished, the new results can be applied.
    Judging,
    /// The new results are being applied.
    Applying,
    /// The new results count.
    Applied,
    /// The records are being removed.
    Removing,
}

/// Record of a rejudging.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejudging {
    /// The jobs that it judges again.
    pub selection: Selection,
    /// Time of its creation, in Unix milliseconds.
    pub created_ms: u64,
    /// [Steady time](quorun_model::time) of its creation, unless that equals the date.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub steady_ms: Option<u64>,
    /// Progress.
    pub phase: Phase,
    /// Last job that the current phase has dealt with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub behind: Option<JobId>,
    /// Number of new jobs.
    pub jobs: u32,
    /// Number of new jobs that have finished.
    pub finished: u32,
    /// Number of jobs whose verdict or score differs.
    pub changed: u32,
    /// Numbers of finished jobs by verdict, sorted.
    pub verdicts: Vec<VerdictChange>,
    /// Number of results that were not applied, because a later one counts already.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub superseded: u32,
    /// Number of selected submissions that are not judged again, because their programs are gone.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub without_program: u32,
}

#[allow(clippy::trivially_copy_pass_by_ref)] // for serde
const fn is_zero(count: &u32) -> bool {
    *count == 0
}

impl Rejudging {
    /// Returns whether all results are there.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.phase != Phase::Selecting && self.finished == self.jobs
    }
}

/// Number of jobs with these verdicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerdictChange {
    /// Verdict that counted when the job was selected.
    pub before: Verdict,
    /// New verdict.
    pub after: Verdict,
    /// Number of jobs.
    pub jobs: u32,
}

/// Record of a job that is judged again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RejudgedJob {
    /// The new job.
    pub job: JobId,
    /// Result that counted when the job was selected.
    pub before: Judgement,
    /// Result of the new job, once it has finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<Judgement>,
    /// What judges the new job, if the old one has a grade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assessment: Option<Assessment>,
}

impl RejudgedJob {
    /// Returns whether the new verdict or score differs.
    #[must_use]
    pub fn is_changed(&self) -> bool {
        self.after.is_some_and(|after| after.differs(&self.before))
    }
}

/// A new job that a batch creates. Everything else is as in the old one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewJob {
    /// ID of the new job.
    pub id: JobId,
    /// The job that is judged again.
    pub of: JobId,
    /// Manifest of the problem's current version, if the job names a problem that still exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest: Option<StoredContent>,
    /// Limits, if they follow from that version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<Limits>,
    /// Requirements of that version, which the job gets in addition to its own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub requires: Vec<String>,
    /// Environment of the new job, in place of that of the old one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub environment: Option<Box<quorun_model::job::JobEnvironment>>,
}
