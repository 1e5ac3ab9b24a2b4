//! Results of answers, and the reasons why an answer can lack one.

use quorun_api::words::{RowFault, ScoreReason};
use quorun_model::JobId;

use super::problem::Problem;
use crate::admission::LimitExceeded;
use crate::submission::{self, Invalid};
use crate::{files, jobs};

/// The result of a program.
#[derive(Clone, Debug)]
pub struct Judged {
    /// Share of the tests that it has passed. `None` if the row or the cluster is at fault.
    pub score: Option<f64>,
    /// Verdict of the first test that has failed, or why there is none.
    pub reason: ScoreReason,
    /// Details of the reason.
    pub message: Option<String>,
    /// Job that has decided the result.
    pub job: Option<JobId>,
    /// True if plain assertions have judged it.
    pub plain_assertions: bool,
    /// True if all tests ran in another process. `None` if no test says so.
    pub isolated: Option<bool>,
    /// True if the tests have decided nothing, which a wrong program can bring about.
    pub(super) is_undecided: bool,
}

impl Judged {
    /// Returns the score 0, without a job.
    pub(super) const fn zero(reason: ScoreReason, message: Option<String>) -> Self {
        Self {
            score: Some(0.0),
            reason,
            message,
            job: None,
            plain_assertions: false,
            isolated: None,
            is_undecided: false,
        }
    }

    pub(super) fn has_passed(&self) -> bool {
        self.score.is_some_and(|score| score >= 1.0)
    }

    pub(super) fn has_earned(&self) -> bool {
        self.score.is_some_and(|score| score > 0.0)
    }

    /// Returns the message, or else the reason.
    pub(super) fn detail(&self) -> String {
        let message = self.message.clone();
        message.unwrap_or_else(|| self.reason.to_string())
    }
}

/// The reason why a row cannot judge answers.
#[derive(Clone, Debug)]
pub struct Fault {
    /// Kind of the fault.
    pub kind: RowFault,
    /// Description for people.
    pub message: String,
    /// Job that shows the fault.
    pub job: Option<JobId>,
    /// Error that the row's jobs get.
    pub refusal: Option<Invalid>,
}

impl Fault {
    pub(super) fn unreadable(reason: impl std::fmt::Display) -> Self {
        Self {
            kind: RowFault::Unreadable,
            message: format!("the tests cannot be read: {reason}"),
            job: None,
            refusal: None,
        }
    }

    /// Returns the fault of a row whose solution is asked for, but missing.
    pub(super) fn no_solution() -> Self {
        Self {
            kind: RowFault::Unreadable,
            message: "the row has no solution of its own".to_owned(),
            job: None,
            refusal: None,
        }
    }

    /// Returns a fault that a program of the row has shown.
    pub(super) fn shown_by(judged: &Judged, kind: RowFault, finding: &str, detail: &str) -> Self {
        let job = judged.job.map(|job| format!(" (job {job})"));
        Self {
            kind,
            message: format!("{finding}{}: {detail}", job.unwrap_or_default()),
            job: judged.job,
            refusal: None,
        }
    }

    /// Returns the result of each answer to the row.
    pub(super) fn result(&self) -> Judged {
        Judged {
            score: None,
            job: self.job,
            ..Judged::zero(ScoreReason::BadRow, Some(self.message.clone()))
        }
    }
}

/// Reasons why a request for scores fails as a whole.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The request is invalid, or the cluster does not take its jobs or files.
    #[error(transparent)]
    Submission(#[from] submission::Error),
    /// This node has no memory for the jobs.
    #[error("this node has no memory for the jobs")]
    Busy(LimitExceeded),
}

impl Error {
    /// Returns whether a job has a field that some nodes do not know.
    pub(super) const fn needs_newer_nodes(&self) -> bool {
        matches!(
            self,
            Self::Submission(submission::Error::Jobs(jobs::Error::OlderNodes))
        )
    }
}

impl From<Invalid> for Error {
    fn from(error: Invalid) -> Self {
        Self::Submission(error.into())
    }
}

impl From<jobs::Error> for Error {
    fn from(error: jobs::Error) -> Self {
        Self::Submission(error.into())
    }
}

impl From<files::Error> for Error {
    fn from(error: files::Error) -> Self {
        Self::Submission(error.into())
    }
}

/// Reasons why a step of scoring has no result.
#[derive(Debug)]
pub enum Stop {
    /// The row is at fault.
    BadRow(Box<Fault>),
    /// A job was cancelled, or the cluster has failed to judge it. The result has no score.
    Lost(Box<Judged>),
    /// The request fails.
    Failed(Box<Error>),
}

impl Stop {
    /// Blames an invalid job on the row, or on the options if the field is theirs: no other row would
    /// get past those.
    pub fn refused(problem: &Problem, invalid: Invalid) -> Self {
        let field = invalid.field.as_str();
        let name = match field.split(['.', '[']).next() {
            Some("limits") | None => field,
            Some(root) => root,
        };
        if !problem.fields_of_options.contains(name) {
            return Self::from(Fault {
                kind: RowFault::Refused,
                message: invalid.detail.clone(),
                job: None,
                refusal: Some(invalid),
            });
        }
        let prefix = if name == "language" { "" } else { "job." };
        Error::from(invalid.within(prefix)).into()
    }
}

impl From<Fault> for Stop {
    fn from(fault: Fault) -> Self {
        Self::BadRow(Box::new(fault))
    }
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Failed(Box::new(error))
    }
}
