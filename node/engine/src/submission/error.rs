//! Errors of submissions.

use quorun_languages::signature::Mismatch;
use serde_json::Value;

use crate::languages::registry::Snapshot;
use crate::wording::{nearest, quoted};
use crate::{files, jobs, languages};

/// Reasons why a job or a problem is not accepted.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The draft has a mistake.
    #[error(transparent)]
    Invalid(#[from] Invalid),
    /// The cluster has rejected the job, or cannot be reached.
    #[error(transparent)]
    Jobs(#[from] jobs::Error),
    /// No node can get the image of the job's language.
    #[error(transparent)]
    Language(languages::Error),
    /// A job of a problem's validation has no result, and the problem is not to blame.
    #[error("the cluster could not try the problem: {0}")]
    NotTried(String),
    /// A file or a problem cannot be stored or read.
    #[error(transparent)]
    Files(#[from] files::Error),
}

/// A mistake in a request: where it is, what is wrong, and what is allowed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct Invalid {
    /// Kind of the mistake.
    pub kind: InvalidKind,
    /// Path of the field that has the mistake, such as `tests[3].weight`.
    pub field: String,
    /// Description for people.
    pub detail: String,
    /// Value of the field, or its size. Values that may be secrets are left out.
    pub value: Option<Box<Value>>,
    /// Bound that the value violates.
    pub limit: Option<Box<Value>>,
}

/// Kinds of mistakes that clients can tell apart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InvalidKind {
    /// A field is missing, has a wrong value, or conflicts with another one.
    Field,
    /// Content exceeds its size limit.
    TooLarge,
    /// The token of the request does not allow the value.
    NotAllowed,
    /// The program is empty.
    EmptySource,
    /// The cluster has no such language.
    UnknownLanguage {
        /// Names of the languages that it has.
        known: Vec<String>,
    },
    /// The owner has no such problem.
    UnknownProblem {
        /// Name of the problem.
        name: String,
    },
    /// The owner has no such environment, or no build of it is ready.
    UnknownEnvironment {
        /// Name of the environment.
        name: String,
    },
    /// The owner has no such stored file.
    UnknownFile {
        /// Hash of the file.
        hash: quorun_model::FileHash,
    },
}

impl From<Mismatch> for Invalid {
    fn from(mismatch: Mismatch) -> Self {
        Self::new(&mismatch.path, mismatch.to_string())
    }
}

impl Invalid {
    /// Error for a field that is missing, has a wrong value, or conflicts with another one.
    pub fn new(field: &str, detail: impl Into<String>) -> Self {
        Self::of_kind(InvalidKind::Field, field, detail)
    }

    pub(super) fn of_kind(kind: InvalidKind, field: &str, detail: impl Into<String>) -> Self {
        Self {
            kind,
            field: field.to_owned(),
            detail: detail.into(),
            value: None,
            limit: None,
        }
    }

    /// Error for a value that is not among the allowed ones.
    #[must_use]
    pub fn no_such(field: &str, value: &str, should: &str) -> Self {
        let detail = format!("{field} is {}; it should be {should}", quoted(value));
        Self::new(field, detail).with_value(value)
    }

    /// Error for a field that a temporary token cannot set.
    #[must_use]
    pub fn not_allowed(field: &str) -> Self {
        let detail = format!("{field} is not allowed with this temporary token");
        Self::of_kind(InvalidKind::NotAllowed, field, detail)
    }

    /// Error for a language or an environment that a temporary token does not list.
    #[must_use]
    pub fn not_listed(field: &str, name: &str) -> Self {
        let detail = format!(
            "{field}: this temporary token does not list {} in its `{field}s`",
            quoted(name)
        );
        Self::of_kind(InvalidKind::NotAllowed, field, detail).with_value(name)
    }

    /// Error for a number that exceeds what the token allows.
    #[must_use]
    pub fn above_token(field: &str, value: impl Into<Value>, limit: impl Into<Value>) -> Self {
        let value = value.into();
        let limit = limit.into();
        let detail = format!("{field}: this token allows at most {limit}, not {value}");
        Self::of_kind(InvalidKind::NotAllowed, field, detail)
            .with_value(value)
            .with_limit(limit)
    }

    /// Error for a number that exceeds its limit.
    #[must_use]
    pub fn over_limit(field: &str, value: u64, limit: u64) -> Self {
        let detail = format!("{field} is {value}; at most {limit} is allowed");
        Self::new(field, detail).with_value(value).with_limit(limit)
    }

    /// Error for a text or a list that exceeds its length limit. `of` is the unit.
    #[must_use]
    pub fn too_long(field: &str, value: usize, limit: usize, of: &str) -> Self {
        let detail = format!("{field} has {value} {of}; at most {limit} are allowed");
        Self::new(field, detail).with_value(value).with_limit(limit)
    }

    /// Error for content that exceeds its size limit in bytes.
    #[must_use]
    pub fn too_large(field: &str, limit: u64) -> Self {
        let detail = format!("{field} is larger than {limit} bytes, the limit of this cluster");
        Self::of_kind(InvalidKind::TooLarge, field, detail).with_limit(limit)
    }

    /// Error for a name that no language has. It lists the languages and suggests the nearest.
    #[must_use]
    pub fn unknown_language(languages: &Snapshot, name: &str) -> Self {
        let known = languages.advertised();
        let known: Vec<String> = known.map(|known| known.language.name.clone()).collect();
        let all = known.join(", ");
        let meant = nearest(name, known.iter().map(String::as_str));
        let advice = match (languages.missing_image(name), meant) {
            (Some(missing), _) => format!("{missing}; available languages: {all}"),
            (None, Some(meant)) => format!("did you mean {meant}? Available languages: {all}"),
            (None, None) => format!("available languages: {all}"),
        };
        let detail = format!("unknown language {}; {advice}", quoted(name));
        Self::of_kind(InvalidKind::UnknownLanguage { known }, "language", detail).with_value(name)
    }

    /// Adds the value of the field, or its size.
    #[must_use]
    pub fn with_value(mut self, value: impl Into<Value>) -> Self {
        self.value = Some(Box::new(value.into()));
        self
    }

    /// Adds the bound that the value violates.
    #[must_use]
    pub fn with_limit(mut self, limit: impl Into<Value>) -> Self {
        self.limit = Some(Box::new(limit.into()));
        self
    }

    /// Adds the name of the setting that defines the limit.
    pub fn set_by(mut self, setting: &str) -> Self {
        self.detail = format!("{} ({setting})", self.detail);
        self
    }

    /// Prefixes the name of the field, because the field is nested in another one. If the detail
    /// begins with the name, it gets the prefix too.
    #[must_use]
    pub fn within(mut self, prefix: &str) -> Self {
        if self.detail.starts_with(&self.field) {
            self.detail.insert_str(0, prefix);
        }
        self.field.insert_str(0, prefix);
        self
    }
}
