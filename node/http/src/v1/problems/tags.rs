//! Entity tags of problems, and the preconditions that name them.
//!
//! A tag has the version and the [stamp](Problem::stamp): `"3-5f3a9c01d27be648"`. That of a response
//! goes on with a digest of its body. `If-Match` ignores that digest, and also takes a bare version.

use http::{HeaderMap, header};
use quorun_api::problems as api;
use quorun_engine::files::Error;
use quorun_engine::languages::Precondition;
use quorun_engine::problems::{Base, Current};
use quorun_ledger::Problem;

use crate::error::ApiError;
use crate::render::etag;
use crate::request::{idempotency, precondition};

/// Returns the tag of a problem.
pub fn of(problem: &Problem) -> String {
    format!("\"{}-{:016x}\"", problem.version, problem.stamp())
}

/// Returns the tag of a response that shows a problem.
pub fn of_response(shown: &api::Problem, body: &[u8]) -> String {
    match &shown.etag {
        Some(tag) => format!("{}{}", tag.trim_end_matches('"'), &etag::of(body)[1..]),
        None => etag::of_version(shown.version, body),
    }
}

/// What a request expects of the problem that it changes.
pub struct Expectation {
    precondition: Precondition,
    /// The tags of `If-Match`.
    tags: Vec<String>,
    /// True if the request has an idempotency key, so an earlier try may have made its change.
    may_be_retry: bool,
}

impl Expectation {
    pub fn parse(headers: &HeaderMap) -> Result<Self, ApiError> {
        let tags = precondition::list(headers, &header::IF_MATCH)?;
        Ok(Self {
            precondition: precondition::parse(headers)?,
            tags: tags.into_iter().map(str::to_owned).collect(),
            may_be_retry: idempotency::has_key(headers)?,
        })
    }

    pub fn is_conditional(&self) -> bool {
        self.precondition != Precondition::Anything
    }

    /// Returns the state to which a change applies. A retry whose precondition no longer holds succeeds
    /// only if its change is already there (RFC 9110, section 13.1.1).
    pub fn base(&self, name: &str, current: &Current) -> Result<Base, Error> {
        match self.check(name, current.problem.as_ref()) {
            Ok(()) => Ok(current.base),
            Err(_) if self.may_be_retry && current.problem.is_some() => Ok(Base::ALREADY_CHANGED),
            Err(error) => Err(error),
        }
    }

    /// Returns an error unless the problem is as expected.
    pub fn check(&self, name: &str, current: Option<&Problem>) -> Result<(), Error> {
        let holds = match (&self.precondition, current) {
            (Precondition::Anything, _)
            | (Precondition::Some, Some(_))
            | (Precondition::None, None) => true,
            (Precondition::Versions(_), Some(problem)) => {
                let stamp = format!("{:016x}", problem.stamp());
                let mut tags = self.tags.iter().filter_map(|tag| etag::parse(tag));
                tags.any(|(version, digest)| {
                    version == problem.version && digest.is_none_or(|own| own.starts_with(&stamp))
                })
            }
            (Precondition::Some | Precondition::Versions(_), None)
            | (Precondition::None, Some(_)) => false,
        };
        if holds {
            return Ok(());
        }
        Err(Error::ProblemChanged {
            name: name.to_owned(),
            version: current.map_or(0, |problem| problem.version),
        })
    }
}
