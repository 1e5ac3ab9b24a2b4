//! Access rules of the HTTP API. `authorization` applies them to requests.
//!
//! - `authenticator`: lookup of what a client presents, which gives one of the `tokens`
//! - `secret`, `file`, `temporary`: secrets of tokens, the token file, and signed tokens for browsers
//! - `retry`: secrets that a repeated request gets again
//! - `rate`: rate limits of tokens and end users
//! - `config`: settings of the access rules
//! - `hosts`: names by which a node without tokens may be called
//! - `tls`: TLS for clients
//! - `reload`: reloading of files when they change
//!
//! The ledger enforces the maximum number of jobs of an owner.

pub mod authenticator;
pub mod config;
pub mod file;
pub mod hosts;
pub mod rate;
pub mod reload;
pub(crate) mod retry;
pub mod secret;
pub mod temporary;
pub mod tls;
pub mod tokens;

use std::sync::Arc;

use quorun_engine::caller::{Principal, Reach};
use quorun_model::{Job, Owner, Priority};
use tokens::{Role, Scope, Token};

/// Client that makes a request, as far as access to jobs is concerned.
#[derive(Clone, Debug)]
pub enum Caller {
    /// Any client of a node without tokens. It may do everything and owns no jobs.
    Anybody,
    /// Client with this token.
    Bearer(Arc<Token>),
}

impl Caller {
    /// Returns the caller as the engine knows it.
    #[must_use]
    pub fn principal(&self) -> Principal {
        let (Self::Bearer(token), Some(owner)) = (self, self.owner()) else {
            return Principal::ANYBODY;
        };
        let reach = match self.only() {
            None => Reach::All,
            Some(_) if self.inherits() => Reach::OwnAndInherited,
            Some(_) => Reach::Own,
        };
        let claims = token.temporary.as_ref();
        Principal::new(owner, reach, self.max_priority())
            .with_root(token.grant.root || token.grant.role == Role::Admin)
            .with_requirements(token.grant.requires.clone())
            .with_end_user(
                claims.map(|claims| claims.end_user.clone()),
                token.grant.end_user_limits.max_jobs,
            )
            .with_restrictions(claims.map(|claims| claims.restrictions.clone()))
    }

    /// Returns the caller's token.
    #[must_use]
    pub fn token(&self) -> Option<&Token> {
        match self {
            Self::Anybody => None,
            Self::Bearer(token) => Some(token),
        }
    }

    /// Returns whether the caller has a scope.
    #[must_use]
    pub fn has_scope(&self, scope: Scope) -> bool {
        self.token()
            .is_none_or(|token| token.grant.has_scope(scope))
    }

    /// Returns whether the caller is an end user with a temporary token.
    #[must_use]
    pub fn is_end_user(&self) -> bool {
        self.token().is_some_and(|token| token.temporary.is_some())
    }

    /// Returns whether the caller may see and change a job. For other callers, the job does not
    /// exist.
    #[must_use]
    pub fn sees(&self, job: &Job) -> bool {
        self.principal().sees(job)
    }

    /// Returns whether the caller has access to what belongs to an owner. The name is empty for what
    /// has no owner.
    #[must_use]
    pub fn reaches(&self, owner: &str) -> bool {
        self.principal().reaches(owner)
    }

    /// Returns whether the caller has a token that can use what has no owner, because it was stored
    /// before the cluster had tokens.
    #[must_use]
    pub fn inherits(&self) -> bool {
        matches!(self, Self::Bearer(token) if token.grant.inherits || token.grant.role == Role::Admin)
    }

    /// Returns the owner whose jobs are the only ones that this caller sees, or `None` if it sees
    /// all jobs.
    #[must_use]
    pub fn only(&self) -> Option<&str> {
        match self {
            Self::Anybody => None,
            Self::Bearer(token) if token.grant.role == Role::Admin => None,
            Self::Bearer(token) => Some(&token.grant.name),
        }
    }

    /// Returns the owner of the jobs that this caller submits, with the limits that the ledger
    /// enforces.
    #[must_use]
    pub fn owner(&self) -> Option<Owner> {
        match self {
            Self::Anybody => None,
            Self::Bearer(token) => Some(Owner {
                name: token.grant.name.clone(),
                max_jobs: token.grant.max_jobs,
                queue_percent: token.grant.queue_percent,
            }),
        }
    }

    /// Returns the highest priority that the caller's jobs can have.
    #[must_use]
    pub fn max_priority(&self) -> Priority {
        match self {
            Self::Anybody => Priority::High,
            Self::Bearer(token) => token.grant.max_priority.unwrap_or(Priority::High),
        }
    }
}
