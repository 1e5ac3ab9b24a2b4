//! Grades: the lasting records of submissions to problems.
//!
//! A grade begins when its job is accepted, and outlives that job. History, results and rejudgings
//! read only grades. A [`Grade`] is small, and its two large parts have records of their own: the
//! program, and a [`Report`] of each job whose result counts or may come to count.
//!
//! The grades of a problem form a [series](Series). Removing the problem ends the series, which
//! hides all of its grades at once. [`Command::TidyGrades`](crate::Command::TidyGrades) then removes
//! them in batches, and a new problem with the same name begins another series.
//!
//! The same command enforces the [`Quota`] of each submitting owner, always at the cost of the end
//! user who holds the most. It also carries out the [`Migration`].

pub mod released;

use bytes::Bytes;
use quorun_model::codec::is_default;
use quorun_model::file::FileHash;
use quorun_model::job::{
    Compile, GroupResult, JobId, JobSpec, Judgement, Outcome, Output, Score, TestResult, Verdict,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::problem::ProblemContent;

/// Size up to which a report has each output of the compiler and of the failed case, in bytes.
const REPORTED_OUTPUT: usize = 4096;

/// Identity of a problem from its first submission to its removal: the ID of that submission.
pub type Series = JobId;

/// The record of a submission to a problem.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grade {
    /// ID of its first job.
    pub id: JobId,
    /// The owner who has submitted; empty without tokens.
    pub owner: String,
    /// The end user of that owner; empty if there is none.
    pub end_user: String,
    /// Owner of the problem.
    pub author: String,
    /// Name of the problem, without its owner.
    pub problem: String,
    /// Identity of the problem.
    pub series: Series,
    /// Time of the submission, in Unix milliseconds.
    pub submitted_ms: u64,
    /// Language of the program. The grades of version 0.3.0 lack it.
    pub language: Option<String>,
    /// Labels of the first job.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<String>,
    /// The job whose result counts.
    pub job: JobId,
    /// The result that counts, once the job has finished.
    pub result: Option<Judgement>,
    /// The judging that has given the result.
    pub assessment: Assessment,
    /// Whether the program and the reports are kept.
    pub program: Keeping,
    /// Their stored size, in bytes.
    pub bytes: u64,
    /// Number of further submissions to the problem, whose grades have given way to a quota.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dropped: u32,
}

impl Grade {
    /// Returns the name by which an owner refers to the problem: `NAME` or `OWNER/NAME`.
    #[must_use]
    pub fn problem_for(&self, owner: &str) -> String {
        if self.author == owner || self.author.is_empty() {
            return self.problem.clone();
        }
        format!("{}/{}", self.author, self.problem)
    }

    /// Returns whether another owner or an end user has submitted, and so may not see hidden tests.
    #[must_use]
    pub fn has_outside_submitter(&self) -> bool {
        let is_shared = self.author != self.owner && !self.author.is_empty();
        is_shared || !self.end_user.is_empty()
    }

    /// Returns the owners in whose lists the grade appears.
    pub(crate) fn viewers(&self) -> Vec<&str> {
        let mut viewers = vec![self.owner.as_str(), self.author.as_str()];
        viewers.dedup();
        viewers
    }
}

/// Returns whether a verdict is about the program, and so has a score.
///
/// The ledger holds a number for the other verdicts too, because nodes of all versions must store
/// the same. That number is neither shown nor compared.
#[must_use]
pub const fn has_score(verdict: Verdict) -> bool {
    !matches!(verdict, Verdict::InternalError | Verdict::Cancelled)
}

/// Returns a key by which a better result is greater. Any score is better than none.
#[must_use]
pub fn rank(result: Option<Judgement>) -> Option<(Option<Score>, bool)> {
    let Judgement { verdict, judged } = result?;
    if !has_score(verdict) {
        return Some((None, false));
    }
    Some((
        judged.map(|judged| judged.score),
        verdict == Verdict::Accepted,
    ))
}

/// What has judged a job, and what it has measured. Fields are `None` as far as that is unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assessment {
    /// The problem's [hash of what judges](ProblemContent::judging_hash).
    pub hash: Option<FileHash>,
    /// Build of the environment, if the job had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub environment: Option<UsedBuild>,
    /// CPU time, in microseconds.
    pub cpu_us: Option<u64>,
    /// Peak memory, in KiB.
    pub memory_kb: Option<u64>,
    /// CPU time of all test cases, in microseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runtime_us: Option<u64>,
}

impl Assessment {
    /// Returns what judges a job. `current` is the current version of its problem.
    pub(crate) fn of(spec: &JobSpec, current: &ProblemContent) -> Self {
        let mut hash = spec.problem.as_ref().map(|problem| problem.manifest.hash);
        if hash == Some(current.manifest.hash) {
            hash = Some(current.judging_hash());
        }
        let environment = spec.environment.as_ref().and_then(|environment| {
            Some(UsedBuild {
                owner: environment.owner.clone()?,
                name: environment.name.clone(),
                build: environment.build.as_ref()?.id,
            })
        });
        Self {
            hash,
            environment,
            ..Self::default()
        }
    }

    pub(crate) fn add_measurements(&mut self, outcome: &Outcome, output: &Output) {
        self.runtime_us = output.runtime_us(outcome);
        self.cpu_us = Some(outcome.cpu_us);
        self.memory_kb = Some(outcome.memory_kb);
    }
}

/// The build of an environment in which a job has run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct UsedBuild {
    /// Owner of the environment.
    pub owner: String,
    /// Name as the client has given it, perhaps with an owner and a tag.
    pub name: String,
    /// ID of the build.
    pub build: Uuid,
}

/// Whether a grade has its program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Keeping {
    /// It has.
    Kept,
    /// The problem keeps no programs, the program has stored files, or its job was gone before the
    /// migration.
    NotKept,
    /// The program has given way to the owner's quota.
    OverQuota,
}

/// The part of a job's output that explains its result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Outcome of the job.
    pub outcome: Outcome,
    /// The compile step, if it has failed.
    pub compile: Option<Compile>,
    /// The first test case that has failed, with its index.
    pub failed_test: Option<(u32, TestResult)>,
    /// Results of the test groups.
    pub groups: Vec<GroupResult>,
}

impl Report {
    /// Returns the report of a job, unless its verdict says everything.
    pub(crate) fn of(outcome: &Outcome, output: &Output) -> Option<Self> {
        if outcome.verdict == Verdict::Accepted
            && outcome.message.is_none()
            && outcome.notices().is_empty()
            && output.groups.is_empty()
        {
            return None;
        }

        let mut compile = None;
        if outcome.verdict == Verdict::CompileError
            && let Some(mut step) = output.compile.clone()
        {
            step.truncated |= truncate(&mut step.stdout);
            step.truncated |= truncate(&mut step.stderr);
            compile = Some(step);
        }

        let has_failed =
            |test: &TestResult| !test.skipped && test.outcome.verdict != Verdict::Accepted;
        let first = (0..).zip(&output.tests).find(|(_, test)| has_failed(test));
        let failed_test = first.map(|(index, test)| {
            let mut test = test.clone();
            test.stdout_truncated |= truncate(&mut test.stdout);
            test.stderr_truncated |= truncate(&mut test.stderr);
            (index, test)
        });
        Some(Self {
            outcome: outcome.clone(),
            compile,
            failed_test,
            groups: output.groups.clone(),
        })
    }
}

/// Cuts an output to [`REPORTED_OUTPUT`], but not within a character. Returns whether it was longer.
fn truncate(output: &mut Bytes) -> bool {
    if output.len() <= REPORTED_OUTPUT {
        return false;
    }
    let end = match std::str::from_utf8(&output[..REPORTED_OUTPUT]) {
        Err(error) if error.error_len().is_none() => error.valid_up_to(),
        _ => REPORTED_OUTPUT,
    };
    output.truncate(end);
    true
}

/// Limits on the grades of each submitting owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// Maximum number of grades.
    pub grades: u64,
    /// Maximum stored size of their programs and reports, in bytes.
    pub bytes: u64,
}

/// Sums over the grades of an owner, or of one of its end users.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GradeTotals {
    /// Number of grades.
    pub grades: u64,
    /// Stored size of their programs and reports, in bytes.
    pub bytes: u64,
    /// Number of those whose program has given way to the quota.
    pub over_quota: u64,
    /// Sum of their [`Grade::dropped`].
    pub dropped: u64,
    /// Number of best scores that have given way to the quota. Only an owner's totals have it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lost: u64,
}

impl GradeTotals {
    pub(crate) fn of(grade: &Grade) -> Self {
        Self {
            grades: 1,
            bytes: grade.bytes,
            over_quota: (grade.program == Keeping::OverQuota).into(),
            dropped: grade.dropped.into(),
            lost: 0,
        }
    }

    /// Returns the sums after one of their terms has changed.
    pub(crate) const fn replace(self, old: Self, new: Self) -> Self {
        Self {
            grades: self.grades + new.grades - old.grades,
            bytes: self.bytes + new.bytes - old.bytes,
            over_quota: self.over_quota + new.over_quota - old.over_quota,
            dropped: self.dropped + new.dropped - old.dropped,
            lost: self.lost,
        }
    }
}

/// Progress of giving grades to the submissions from before the rules
/// [`RULES_ATTEMPTS`](quorun_model::RULES_ATTEMPTS). Until the last step, the [`released`] grades stay
/// current too, so results can be read throughout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Migration {
    /// The jobs from this key on have yet to get their grades.
    Jobs(Bytes),
    /// The released grades from this key on have yet to be copied.
    Grades(Bytes),
    /// The released grades are being removed.
    Removing,
}
