//! Entity tags of problems, and the preconditions that name them.
//!
//! A tag has the version and the [stamp](Problem::stamp): `"3-5f3a9c01d27be648"`. That of a response
//! goes on with a digest of its body. `If-Match` ignores that digest, and also takes a bare version.

use http::{HeaderMap, header};
use quorun_api::problems as api;
use quorun_engine::files::Error;
use quorun_engine::languages::Precondition;
use quorun_ledger::Problem;

use crate::error::ApiError;
use crate::render::etag;
use crate::request::precondition;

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
    /// What `If-Match` has behind the version.
    digest: Option<String>,
}

impl Expectation {
    pub fn parse(headers: &HeaderMap) -> Result<Self, ApiError> {
        let tag = headers.get(header::IF_MATCH);
        let parts = tag.and_then(|tag| tag.to_str().ok()?.split_once('-'));
        Ok(Self {
            precondition: precondition::parse(headers)?,
            digest: parts.map(|(_, digest)| digest.to_owned()),
        })
    }

    pub fn is_conditional(&self) -> bool {
        self.precondition != Precondition::Anything
    }

    /// Returns an error unless the problem is as expected.
    pub fn check(&self, name: &str, current: Option<&Problem>) -> Result<(), Error> {
        let holds = match (self.precondition, current) {
            (Precondition::Anything, _)
            | (Precondition::Some, Some(_))
            | (Precondition::None, None) => true,
            (Precondition::Version(version), Some(problem)) => {
                let stamp = format!("{:016x}", problem.stamp());
                let digest = self.digest.as_ref();
                version == problem.version && digest.is_none_or(|own| own.starts_with(&stamp))
            }
            (Precondition::Some | Precondition::Version(_), None)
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
