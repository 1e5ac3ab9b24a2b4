//! Validation of the sessions and runs that end users ask for with temporary tokens.
//!
//! It looks at the requests, because later nothing tells a stored file that the client has named from
//! one that it has uploaded. The patterns have no `..`, so a new field does not compile until it is
//! allowed or rejected here.

use quorun_api::session::{RunRequest, SessionRequest};
use quorun_api::submission::{FilesRequest, LimitsRequest};
use quorun_engine::admission::Permit;
use quorun_engine::caller::Principal;
use quorun_engine::submission::{Invalid, check_maxima};
use quorun_model::IdempotencyKey;

use super::client::SessionClient;
use crate::error::{ApiError, ErrorType};

/// Number of an end user's sessions from which its temporary tokens cannot create another.
const MAX_SESSIONS: usize = 4;

/// Checks a new session against the caller's token, whose limits become its defaults. Hold the permit
/// until the session exists: it bounds the requests that pass the count of sessions together.
pub(super) async fn restrict_session(
    client: &SessionClient,
    request: &mut SessionRequest,
    key: Option<&IdempotencyKey>,
) -> Result<Option<Permit>, ApiError> {
    let caller = &client.user.principal;
    let Some(restrictions) = caller.restrictions() else {
        return Ok(None);
    };
    #[rustfmt::skip] // list of fields
    let SessionRequest {
        image, environment, files, limits, ttl_s, idle_s, network,
        language: _, entrypoint: _, user: _, sudo: _, cwd: _, start: _, env: _, labels: _, end_user: _,
        permissions: _, ready: _, ready_timeout_s: _, links: _,
    } = request;

    for (field, is_set) in [("image", image.is_some()), ("network", !network.is_empty())] {
        if is_set {
            return Err(Invalid::not_allowed(field).into());
        }
    }
    if let Some(name) = environment
        && !restrictions.environments.contains(name)
    {
        return Err(Invalid::not_listed("environment", name).into());
    }
    check_files(files.as_ref())?;

    let usual = client.sessions.default_settings();
    for (field, asked, most) in [
        ("ttl_s", *ttl_s, usual.retention_ms / 1000),
        ("idle_s", idle_s.map(u64::from), usual.idle_s.into()),
    ] {
        if asked > Some(most) {
            return Err(Invalid::above_token(field, asked, most).into());
        }
    }

    let maxima = restrictions.limits.clone().unwrap_or_default();
    check_maxima(limits, &maxima)?;
    *limits = LimitsRequest {
        cpu_ms: limits.cpu_ms.or(maxima.cpu_ms),
        wall_ms: limits.wall_ms.or(maxima.wall_ms),
        memory_kb: limits.memory_kb.or(maxima.memory_kb),
        processes: limits.processes.or(maxima.processes),
        output_kb: limits.output_kb.or(maxima.output_kb),
        open_files: limits.open_files.or(maxima.open_files),
        file_kb: limits.file_kb.or(maxima.file_kb),
        stack_kb: limits.stack_kb.or(maxima.stack_kb),
        disk_mb: limits.disk_mb.or(maxima.disk_mb),
        cpus: limits.cpus.or(maxima.cpus),
    };

    let permit = client.requester.waiting_slot()?;

    // A repeated request gets its session, which may be the one that has reached the limit.
    let sessions = &client.sessions;
    let count = sessions.list(caller, None, None, MAX_SESSIONS).await?.len();
    if count >= MAX_SESSIONS && sessions.repeated_creation(caller, key).await?.is_none() {
        let detail = format!("this end user has {MAX_SESSIONS} sessions; remove one first");
        return Err(ApiError::new(ErrorType::TooManySessions, detail).with("limit", MAX_SESSIONS));
    }
    Ok(Some(permit))
}

/// Checks a run against the caller's token.
pub(super) fn check_run(caller: &Principal, request: &RunRequest) -> Result<(), Invalid> {
    let Some(restrictions) = caller.restrictions() else {
        return Ok(());
    };
    #[rustfmt::skip] // list of fields
    let RunRequest {
        files, limits,
        code: _, language: _, context: _, command: _, background: _, user: _, interactive: _,
        terminal: _, stdin: _, cwd: _, env: _, repeat: _, on_output_limit: _,
    } = request;
    check_files(files.as_ref())?;

    // A command in the background has no time limit by default, so a timeout raises nothing.
    let mut maxima = restrictions.limits.clone().unwrap_or_default();
    maxima.cpu_ms.get_or_insert(u64::MAX);
    maxima.wall_ms.get_or_insert(u64::MAX);
    check_maxima(limits, &maxima)
}

/// Rejects stored files, among which are the owner's hidden tests.
fn check_files(files: Option<&FilesRequest>) -> Result<(), Invalid> {
    match files.and_then(|files| files.0.iter().position(|file| file.sha256.is_some())) {
        Some(n) => Err(Invalid::not_allowed(&format!("files[{n}].sha256"))),
        None => Ok(()),
    }
}
