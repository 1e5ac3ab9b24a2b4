//! Translation of requests about tokens.

use std::collections::BTreeSet;

use axum::body::Body;
use http::HeaderMap;
use quorun_api::token::TokenRequest;
use quorun_api::words::{self, TokenRole};
use quorun_engine::tokens::check_grant;
use quorun_ledger::token::{Grant, Role, Scope};
use quorun_model::Priority;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::access::Caller;
use crate::access::tokens::{Token, end_user_limits};
use crate::error::{ApiError, ErrorType};
use crate::request::body;

/// Maximum size of a request's body, in bytes.
const MAX_BODY: usize = 64 << 10;

/// Reads a JSON body, which may be empty. Also returns it as it was sent, for its fingerprint.
pub(super) async fn read<T: DeserializeOwned>(
    headers: &HeaderMap,
    body: Body,
) -> Result<(T, Value), ApiError> {
    let bytes = body::read(headers, body, MAX_BODY).await?;
    let json: &[u8] = if bytes.is_empty() { b"{}" } else { &bytes };
    Ok((
        body::json(json)?,
        serde_json::from_slice(json).unwrap_or_default(),
    ))
}

/// Returns the token of a caller who changes tokens. A node that checks none must not issue any.
pub(super) fn issuer(caller: &Caller) -> Result<&Token, ApiError> {
    let detail =
        "authentication is disabled on this node; start all nodes with --tokens FILE first";
    caller
        .token()
        .ok_or_else(|| ApiError::new(ErrorType::TokensDisabled, detail))
}

/// Returns the error for a secret or a key that cannot be made.
pub(super) fn internal(error: &anyhow::Error) -> ApiError {
    ApiError::new(ErrorType::Internal, format!("{error:#}"))
}

/// Validates `expires_in_s`, and returns it in milliseconds.
pub(super) fn lifetime_ms(seconds: u64, longest_s: u64) -> Result<u64, ApiError> {
    if seconds == 0 {
        return Err(ApiError::invalid(
            "expires_in_s",
            "expires_in_s should be at least 1",
        ));
    }
    if seconds > longest_s {
        return Err(ApiError::over_limit("expires_in_s", seconds, longest_s));
    }
    Ok(seconds * 1000)
}

/// Returns the rights that a request asks for.
pub(super) fn grant(request: TokenRequest) -> Result<Grant, ApiError> {
    let role = match request.role {
        TokenRole::Read => Role::Read,
        TokenRole::Submit => Role::Submit,
        TokenRole::Admin => Role::Admin,
        TokenRole::Unknown => return Err(unknown_word("role", "read, submit or admin")),
    };
    let max_priority = request.max_priority.map(|word| {
        Priority::named(&word.to_string())
            .ok_or_else(|| unknown_word("max_priority", "high, normal or low"))
    });
    Ok(check_grant(Grant {
        name: request.name,
        role,
        scopes: request.scopes.map(|words| scopes(&words.0)).transpose()?,
        requests_per_s: request.requests_per_s,
        burst: request.burst,
        max_jobs: request.max_jobs,
        queue_percent: request.queue_percent,
        max_priority: max_priority.transpose()?,
        inherits: request.inherits.unwrap_or_default(),
        root: request.root.unwrap_or_default(),
        requires: request.requires.unwrap_or_default().0,
        end_user_limits: end_user_limits(request.end_user_limits.unwrap_or_default()),
    })?)
}

/// Parses the scopes of a request.
pub(super) fn scopes(words: &[words::Scope]) -> Result<BTreeSet<Scope>, ApiError> {
    let scopes = words.iter().enumerate().map(|(n, word)| {
        let found = Scope::ALL
            .into_iter()
            .find(|scope| scope.name() == word.to_string());
        found.ok_or_else(|| {
            unknown_word(
                &format!("scopes[{n}]"),
                "jobs, sessions, problems, files or environments",
            )
        })
    });
    scopes.collect()
}

fn unknown_word(field: &str, should: &str) -> ApiError {
    ApiError::invalid(field, format!("{field} should be {should}"))
}
