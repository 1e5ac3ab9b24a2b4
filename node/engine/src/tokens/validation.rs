//! Validation of tokens, in requests and in the token file. No error repeats a text, which could be
//! a secret in the wrong place.

use std::collections::BTreeSet;

use quorun_ledger::token::{EndUserLimits, Grant};
use quorun_model::Requirement;

use crate::submission::Invalid;

/// Prefix of every token.
pub const MARK: &str = "quorun_";
/// Maximum length of an owner's name, in bytes.
const MAX_NAME: usize = 64;
/// Maximum length of a description, in characters.
const MAX_DESCRIPTION: usize = 256;

/// Validates the rights of a token, and gives its requirements their usual form.
///
/// # Errors
/// Returns the first mistake.
pub fn check_grant(mut grant: Grant) -> Result<Grant, Invalid> {
    check_name(&grant.name)?;
    if grant.scopes.as_ref().is_some_and(BTreeSet::is_empty) {
        return Err(Invalid::new(
            "scopes",
            "scopes is empty; leave it out for all scopes",
        ));
    }
    check_limits("", grant.max_jobs, grant.requests_per_s, grant.burst)?;
    check_end_user_limits("end_user_limits.", grant.end_user_limits)?;
    if let Some(percent) = grant.queue_percent
        && !(1..=100).contains(&percent)
    {
        let detail = format!("queue_percent is {percent}; it should be 1 to 100");
        return Err(Invalid::new("queue_percent", detail));
    }

    for text in &mut grant.requires {
        let Ok(requirement) = text.parse::<Requirement>() else {
            let detail = "requires should list requirements like gvisor, zone=eu or memory>=32g";
            return Err(Invalid::new("requires", detail));
        };
        *text = requirement.to_string();
    }
    Ok(grant)
}

/// Validates the limits of an end user, whose fields begin with `prefix`.
///
/// # Errors
/// Returns the first mistake.
pub fn check_end_user_limits(prefix: &str, limits: EndUserLimits) -> Result<(), Invalid> {
    check_limits(
        prefix,
        limits.max_jobs.map(u64::from),
        limits.requests_per_s,
        limits.burst,
    )
}

fn check_limits(
    prefix: &str,
    max_jobs: Option<u64>,
    requests_per_s: Option<u32>,
    burst: Option<u32>,
) -> Result<(), Invalid> {
    let (name, mistake) = match (max_jobs, requests_per_s, burst) {
        (Some(0), _, _) => ("max_jobs", "should be at least 1"),
        (_, Some(0), _) => ("requests_per_s", "should be at least 1"),
        (_, _, Some(0)) => ("burst", "should be at least 1"),
        (_, None, Some(_)) => ("burst", "cannot be set without requests_per_s"),
        _ => return Ok(()),
    };
    let field = format!("{prefix}{name}");
    Err(Invalid::new(&field, format!("{field} {mistake}")))
}

/// Validates the name of an owner. It appears in keys of the ledger, in logs and in responses.
///
/// # Errors
/// Returns an error if the name is invalid.
pub fn check_name(name: &str) -> Result<(), Invalid> {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    let begins_well = name.starts_with(|first: char| first.is_ascii_alphanumeric());
    if !begins_well || name.len() > MAX_NAME || !name.bytes().all(plain) {
        let detail = format!(
            "name should be 1 to {MAX_NAME} letters, digits, dots, underscores and hyphens, beginning with a letter or digit"
        );
        return Err(Invalid::new("name", detail));
    }
    // A token that was entered as the name would be logged with the first job.
    if name.starts_with(MARK) {
        let detail = format!("name begins with {MARK}; it should be the owner, not the token");
        return Err(Invalid::new("name", detail));
    }
    Ok(())
}

/// Validates the description of a token.
///
/// # Errors
/// Returns an error if it is too long, or has control characters.
pub fn check_description(text: &str) -> Result<(), Invalid> {
    let length = text.chars().count();
    if length > MAX_DESCRIPTION {
        return Err(Invalid::too_long(
            "description",
            length,
            MAX_DESCRIPTION,
            "characters",
        ));
    }
    if text.contains(char::is_control) {
        return Err(Invalid::new(
            "description",
            "description cannot have control characters",
        ));
    }
    Ok(())
}
