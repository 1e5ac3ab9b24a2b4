//! Access rules of the HTTP API. `authorization` applies them to requests.
//!
//! - `tokens`: API tokens and their roles
//! - `rate`: rate limits of the tokens
//! - `config`: settings of the access rules
//! - `hosts`: names by which a node without tokens may be called
//! - `tls`: TLS for clients
//! - `reload`: reloading of files when they change
//!
//! The ledger enforces the maximum number of jobs of an owner.

pub mod config;
pub mod hosts;
pub mod rate;
pub mod reload;
pub mod tls;
pub mod tokens;

use std::sync::Arc;

use quorun_engine::caller::{Principal, Reach};
use quorun_ledger::{Job, Owner, Priority};

use tokens::{Role, Token};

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
        Principal::new(owner, reach, self.max_priority())
            .with_root(token.root || token.role == Role::Admin)
            .with_requirements(token.requires.clone())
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
        matches!(self, Self::Bearer(token) if token.inherits || token.role == Role::Admin)
    }

    /// Returns the owner whose jobs are the only ones that this caller sees, or `None` if it sees
    /// all jobs.
    #[must_use]
    pub fn only(&self) -> Option<&str> {
        match self {
            Self::Anybody => None,
            Self::Bearer(token) if token.role == Role::Admin => None,
            Self::Bearer(token) => Some(&token.name),
        }
    }

    /// Returns the owner of the jobs that this caller submits, with the limits that the ledger
    /// enforces.
    #[must_use]
    pub fn owner(&self) -> Option<Owner> {
        match self {
            Self::Anybody => None,
            Self::Bearer(token) => Some(Owner {
                name: token.name.clone(),
                max_jobs: token.max_jobs,
                queue_percent: token.queue_percent,
            }),
        }
    }

    /// Returns the highest priority that the caller's jobs can have.
    #[must_use]
    pub fn max_priority(&self) -> Priority {
        match self {
            Self::Anybody => Priority::High,
            Self::Bearer(token) => token.max_priority.unwrap_or(Priority::High),
        }
    }
}
