//! Origins of the jobs of a rejudging: who has submitted them, and which versions of which problems judge
//! them again.
//!
//! The ledger has these only job by job. A rejudging can have many jobs, and clients poll it. So each node
//! remembers the problems of the jobs that it has read.

use std::collections::BTreeMap;

use quorun_consensus::Records;
use quorun_ledger::grades::UsedBuild;
use quorun_ledger::rejudging::{RejudgedJob, Rejudging, RejudgingId};
use quorun_ledger::{StoreError, View};
use quorun_model::{FileHash, Job, JobId};

use super::SCANNED;

/// A problem, by its owner and its name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProblemName {
    owner: String,
    name: String,
}

impl ProblemName {
    fn of(job: &Job) -> Option<Self> {
        Some(Self {
            owner: job.owner_of_tests().to_owned(),
            name: job.problem_name()?.to_owned(),
        })
    }

    /// Returns the name by which an owner refers to the problem: `NAME` or `OWNER/NAME`.
    #[must_use]
    pub fn for_owner(&self, owner: &str) -> String {
        if self.owner == owner || self.owner.is_empty() {
            return self.name.clone();
        }
        format!("{}/{}", self.owner, self.name)
    }
}

/// Origin of a job that is judged again, as far as the ledger still knows it.
#[derive(Debug, Default)]
pub struct Origin {
    /// The owner who has submitted.
    pub owner: Option<String>,
    /// The end user of that owner.
    pub end_user: Option<String>,
    /// The problem.
    pub problem: Option<ProblemName>,
    /// True if the submission has a lasting record.
    pub has_grade: bool,
}

impl Origin {
    /// Reads it from the grade, or else from the old job, or else from the new one.
    pub(super) fn read(view: &View<Records>, old: JobId, new: JobId) -> Result<Self, StoreError> {
        if let Some(grade) = view.grade(old)? {
            let named = |name: String| Some(name).filter(|name| !name.is_empty());
            return Ok(Self {
                owner: named(grade.owner),
                end_user: named(grade.end_user),
                problem: Some(ProblemName {
                    owner: grade.author,
                    name: grade.problem,
                }),
                has_grade: true,
            });
        }

        let mut origin = Self::default();
        if let Some(job) = view.job(old)? {
            origin.problem = ProblemName::of(&job);
            origin.owner = job.owner;
            origin.end_user = job.end_user;
        } else if let Some(job) = view.job(new)? {
            origin.problem = ProblemName::of(&job);
            // A new job for a shared problem belongs to the owner of that.
            if job.sharer().is_none() {
                origin.owner = job.owner;
                origin.end_user = view.spec(new)?.and_then(|spec| spec.end_user);
            }
        }
        Ok(origin)
    }
}

/// A version of a problem that judges new jobs.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Version {
    problem: ProblemName,
    hash: Option<FileHash>,
    environment: Option<UsedBuild>,
}

/// The versions of problems that judge the jobs of a rejudging. Jobs are only appended to it.
#[derive(Clone, Default)]
pub(super) struct Versions {
    /// Each version with one of its submissions.
    found: BTreeMap<Version, JobId>,
    /// Last job that was read.
    behind: Option<JobId>,
}

impl Versions {
    /// Reads the jobs that were added since the last call.
    pub(super) fn catch_up(
        &mut self,
        view: &View<Records>,
        id: RejudgingId,
    ) -> Result<(), StoreError> {
        loop {
            let page = view.rejudged_jobs(id, false, self.behind, SCANNED, SCANNED)?;
            for (
                old,
                RejudgedJob {
                    job, assessment, ..
                },
            ) in page.jobs
            {
                if let Some(assessment) = assessment
                    && let Some(problem) = Origin::read(view, old, job)?.problem
                {
                    let version = Version {
                        problem,
                        hash: assessment.hash,
                        environment: assessment.environment,
                    };
                    self.found.insert(version, old);
                }
                self.behind = Some(old);
            }
            if page.next.is_none() {
                return Ok(());
            }
        }
    }

    /// Returns the problems, sorted.
    pub(super) fn problems(&self) -> Vec<ProblemName> {
        let mut problems = Vec::from_iter(self.found.keys().map(|version| version.problem.clone()));
        problems.dedup();
        problems
    }

    /// Returns the first problem that no longer judges as it has judged the new jobs.
    pub(super) fn first_changed(
        &self,
        view: &View<Records>,
        rejudging: &Rejudging,
    ) -> Result<Option<ProblemName>, StoreError> {
        for (version, submission) in &self.found {
            if version.has_changed(view, rejudging, *submission)? {
                return Ok(Some(version.problem.clone()));
            }
        }
        Ok(None)
    }
}

impl Version {
    fn has_changed(
        &self,
        view: &View<Records>,
        rejudging: &Rejudging,
        submission: JobId,
    ) -> Result<bool, StoreError> {
        let Some(current) = view.problem(&self.problem.owner, &self.problem.name)? else {
            return Ok(true);
        };
        // A problem that was removed and stored again has none of the submissions. The date alone does
        // not show that, because it can go back.
        if current.created_ms >= rejudging.created_ms && view.grade(submission)?.is_none() {
            return Ok(true);
        }
        if self
            .hash
            .is_some_and(|hash| hash != current.content.judging_hash())
        {
            return Ok(true);
        }
        match &self.environment {
            Some(used) => view.is_rebuilt(used),
            None => Ok(false),
        }
    }
}
