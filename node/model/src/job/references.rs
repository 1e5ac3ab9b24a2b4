//! References of a job to its request, its problem and its rejudging.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Job, JobId, Judged, Verdict};
use crate::codec::is_false;
use crate::content::StoredContent;
use crate::file::FileHash;

/// Idempotency key of a submission. A retry with the same key joins the first job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotencyKey {
    /// The key.
    pub key: String,
    /// Digest of the request. Detects a key that is reused for a different request.
    pub fingerprint: [u8; 16],
}

/// Reference of a job to the problem that it is judged by.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobProblem {
    /// Name of the problem, or `OWNER/NAME` for a shared one.
    pub name: String,
    /// Manifest of the version that the job is judged by.
    pub manifest: StoredContent,
    /// True if the job takes only the test cases and the checker. Only stored jobs of 1.1.0 and
    /// earlier have that.
    #[serde(default, skip_serializing_if = "is_false")]
    pub tests_only: bool,
    /// True if the submission has set limits of its own, in place of the problem's.
    #[serde(default, skip_serializing_if = "is_false")]
    pub own_limits: bool,
    /// True if the job earns no grade. It has its own tests, or takes those that are not hidden.
    #[serde(default, skip_serializing_if = "is_false")]
    pub samples_only: bool,
}

impl JobProblem {
    /// Returns the owner of a shared problem.
    #[must_use]
    pub fn sharer(&self) -> Option<&str> {
        Some(self.name.split_once('/')?.0)
    }
}

impl Job {
    /// Returns the owner of the shared problem that the job is judged by. That owner sees the job too.
    #[must_use]
    pub fn sharer(&self) -> Option<&str> {
        Some(self.problem.as_ref()?.split_once('/')?.0)
    }

    /// Returns the owner of the job's test cases, who alone can see the hidden ones and rejudge it.
    #[must_use]
    pub fn owner_of_tests(&self) -> &str {
        self.sharer().or(self.owner.as_deref()).unwrap_or_default()
    }

    /// Returns whether another owner or an end user has submitted the job, and so may not see its
    /// hidden tests.
    #[must_use]
    pub fn has_outside_submitter(&self) -> bool {
        self.sharer().is_some() || self.end_user.is_some()
    }

    /// Returns the name of the job's problem without its owner.
    #[must_use]
    pub fn problem_name(&self) -> Option<&str> {
        self.problem.as_ref()?.rsplit('/').next()
    }

    /// Returns whether a filter by these problems has the job. An empty one has all jobs.
    #[must_use]
    pub fn is_for(&self, problems: &BTreeSet<String>) -> bool {
        problems.is_empty()
            || self
                .problem
                .as_deref()
                .into_iter()
                .chain(self.problem_name())
                .any(|name| problems.contains(name))
    }
}

/// Reference of a job or a problem to the environment in which programs run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobEnvironment {
    /// Name as the client has given it, perhaps with an owner and a tag.
    pub name: String,
    /// Owner of the environment, once the client's access is confirmed. Submissions to a problem take
    /// it from there, and so need no access of their own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Build that the name stood for when the job was accepted. A problem has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub build: Option<PinnedBuild>,
}

impl JobEnvironment {
    /// Returns a reference that is not looked up yet.
    #[must_use]
    pub fn named(name: String) -> Box<Self> {
        Box::new(Self {
            name,
            ..Self::default()
        })
    }
}

/// Build of an environment. A job holds its files until it has finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinnedBuild {
    /// ID of the build.
    pub id: Uuid,
    /// Name of the image that it begins with.
    pub image: String,
    /// File with its settings and its checkpoint.
    pub result: StoredContent,
    /// Files with the segments of that checkpoint.
    pub segments: Vec<FileHash>,
}

/// Permanent ID of a rejudging: a UUID that the node generates that is asked for it.
pub type RejudgingId = Uuid;

/// Reference of a new job to the one that it judges again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejudge {
    /// The rejudging.
    pub rejudging: RejudgingId,
    /// The job that is judged again.
    pub job: JobId,
}

/// The job whose result counts instead of an older one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacement {
    /// The job.
    pub job: JobId,
    /// Its result.
    pub result: Judgement,
}

/// Part of a result that is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Judgement {
    /// The verdict.
    pub verdict: Verdict,
    /// Passed test cases, score and points, if the job has test cases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub judged: Option<Judged>,
}

impl Judgement {
    /// Returns the result of a job, or `None` if it has not finished.
    #[must_use]
    pub fn of(job: &Job) -> Option<Self> {
        let outcome = job.outcome.as_ref()?;
        Some(Self {
            verdict: outcome.verdict,
            judged: outcome.judged,
        })
    }

    /// Returns the result that counts for a job: its own, unless another job has replaced it.
    #[must_use]
    pub fn that_counts(job: &Job) -> Option<Self> {
        let replaced = job.replaced_by.as_ref();
        replaced.map(|new| new.result).or_else(|| Self::of(job))
    }

    /// Returns whether the verdict, the score or the points differ.
    #[must_use]
    pub fn differs(&self, other: &Self) -> bool {
        let earned = |result: &Self| {
            let judged = result.judged?;
            Some((judged.score, judged.earned.map(|earned| earned.points)))
        };
        self.verdict != other.verdict || earned(self) != earned(other)
    }
}
