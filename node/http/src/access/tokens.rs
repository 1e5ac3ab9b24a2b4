//! A token that a node has accepted.

use quorun_ledger::token::{EndUserLimits, Grant, TokenHash, id_of};

use super::secret::Source;
use super::temporary::Claims;

pub use quorun_ledger::token::{Role, Scope};

/// A token without its secret.
#[derive(Clone, Debug)]
pub struct Token {
    /// Hash of its secret. A temporary token has that of its parent, and also its source.
    pub hash: TokenHash,
    /// Place where it is defined.
    pub source: Source,
    /// Its rights and limits.
    pub grant: Grant,
    /// Date of its expiry, in Unix milliseconds.
    pub expires_ms: Option<u64>,
    /// Its claims, if it is a temporary token.
    pub temporary: Option<Claims>,
}

impl Token {
    /// Returns the id by which lists and the audit log name it.
    #[must_use]
    pub fn id(&self) -> String {
        id_of(self.hash)
    }

    /// Returns whether it can make all calls that another token can make.
    pub(super) fn has_rights_of(&self, other: &Self) -> bool {
        let has_lost = |scope| other.grant.has_scope(scope) && !self.grant.has_scope(scope);
        self.grant.name == other.grant.name
            && self.grant.role >= other.grant.role
            && !Scope::ALL.into_iter().any(has_lost)
    }
}

/// Converts the `end_user_limits` of a request or of the file.
pub(crate) const fn end_user_limits(limits: quorun_api::token::EndUserLimits) -> EndUserLimits {
    EndUserLimits {
        max_jobs: limits.max_jobs,
        requests_per_s: limits.requests_per_s,
        burst: limits.burst,
    }
}
