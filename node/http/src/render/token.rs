//! Representation of a token.

use quorun_api::token::{EndUserLimits, Token};
use quorun_api::words::{self, Origin, TokenRole};
use quorun_ledger::token::{Grant, Role, Scope, StoredToken, id_of};
use quorun_model::Priority;

use super::values::{priority, time};

/// Returns a token of the file.
pub fn of_file(id: String, grant: &Grant) -> Token {
    Token {
        burst: grant.burst,
        created_at: None,
        description: None,
        end_user_limits: EndUserLimits {
            burst: grant.end_user_limits.burst,
            max_jobs: grant.end_user_limits.max_jobs,
            requests_per_s: grant.end_user_limits.requests_per_s,
        },
        expired: false,
        expires_at: None,
        id,
        inherits: grant.inherits,
        max_jobs: grant.max_jobs,
        max_priority: priority(grant.max_priority.unwrap_or(Priority::High)),
        name: grant.name.clone(),
        queue_percent: grant.queue_percent,
        replaced_by: None,
        requests_per_s: grant.requests_per_s,
        requires: grant.requires.clone(),
        role: role(grant.role),
        root: grant.root,
        scopes: scopes(Scope::ALL.iter().filter(|scope| grant.has_scope(**scope))),
        source: Origin::File,
        token: None,
    }
}

/// Returns a token of the cluster.
pub fn of_cluster(stored: &StoredToken, now_ms: u64) -> Token {
    Token {
        created_at: Some(time(stored.created_ms)),
        description: stored.description.clone(),
        expired: stored.has_expired(now_ms),
        expires_at: stored.expires_ms.map(time),
        replaced_by: stored.replaced_by.map(id_of),
        source: Origin::Cluster,
        ..of_file(id_of(stored.key.hash), &stored.grant)
    }
}

/// Returns a token as an example for the OpenAPI document.
pub fn example(secret: Option<&str>) -> Token {
    let grant = Grant {
        name: "site".to_owned(),
        role: Role::Submit,
        ..Grant::default()
    };
    Token {
        created_at: Some(time(1_767_225_600_000)),
        source: Origin::Cluster,
        token: secret.map(str::to_owned),
        ..of_file("3f1c09a2b7de".to_owned(), &grant)
    }
}

/// Returns the word for a role.
pub const fn role(role: Role) -> TokenRole {
    match role {
        Role::Read => TokenRole::Read,
        Role::Submit => TokenRole::Submit,
        Role::Admin => TokenRole::Admin,
    }
}

/// Returns the words for scopes.
pub fn scopes<'a>(scopes: impl IntoIterator<Item = &'a Scope>) -> Vec<words::Scope> {
    let words = scopes.into_iter().map(|scope| match scope {
        Scope::Jobs => words::Scope::Jobs,
        Scope::Sessions => words::Scope::Sessions,
        Scope::Problems => words::Scope::Problems,
        Scope::Files => words::Scope::Files,
        Scope::Environments => words::Scope::Environments,
    });
    words.collect()
}
