//! The argument `timeout_ms`. A job has the cluster's maxima, and a run in a session has none.

use quorun_api::submission::LimitsRequest;
use quorun_engine::jobs::Details;
use quorun_engine::submission::LONGEST_RUN_MS;
use quorun_ledger::session::SessionLimits;
use quorun_model::{Limits, Verdict};
use serde_json::{Value, json};

/// Time limit of a job without the argument, in milliseconds.
const JOB_MS: u64 = 10_000;
/// Time limit of a run without the argument, in milliseconds, unless its session has one.
const RUN_MS: u64 = 60_000;

pub fn schema_for_job(maxima: &Limits) -> Value {
    let about = format!(
        "Time limit in milliseconds; {JOB_MS} by default. {}",
        describe_maxima(maxima)
    );
    json!({ "type": "integer", "minimum": 1, "description": about })
}

pub fn schema_for_run() -> Value {
    let about = format!("Time limit in milliseconds; by default that of the session, or {RUN_MS}");
    json!({ "type": "integer", "minimum": 1, "maximum": LONGEST_RUN_MS, "description": about })
}

pub fn limits_of_job(timeout_ms: Option<u64>, maxima: &Limits) -> LimitsRequest {
    let wall_ms = timeout_ms.unwrap_or(JOB_MS).clamp(1, maxima.wall_ms);
    LimitsRequest {
        cpu_ms: Some(wall_ms.min(maxima.cpu_ms)),
        wall_ms: Some(wall_ms),
        ..LimitsRequest::default()
    }
}

pub fn limits_of_run(timeout_ms: Option<u64>, session: &SessionLimits) -> LimitsRequest {
    // Several processors together use more CPU time than has passed.
    let cpu_ms = match timeout_ms {
        Some(_) => LONGEST_RUN_MS,
        None => session.cpu_ms.unwrap_or(LONGEST_RUN_MS),
    };
    LimitsRequest {
        cpu_ms: Some(cpu_ms),
        wall_ms: Some(timeout_ms.or(session.wall_ms).unwrap_or(RUN_MS).max(1)),
        ..LimitsRequest::default()
    }
}

/// Returns a note if a job has asked for more than its maximum, or has run into one. The argument of a
/// task is no longer known.
pub fn note_of_job(details: &Details, timeout_ms: Option<u64>, maxima: &Limits) -> Option<String> {
    let has_reached_maximum = details.job.outcome.as_ref().is_some_and(|outcome| {
        outcome.verdict == Verdict::TimeLimit
            && (outcome.cpu_us / 1000 >= maxima.cpu_ms || outcome.wall_us / 1000 >= maxima.wall_ms)
    });
    let is_lowered = timeout_ms > Some(maxima.wall_ms);
    (has_reached_maximum || is_lowered).then(|| describe_maxima(maxima))
}

fn describe_maxima(maxima: &Limits) -> String {
    format!(
        "For run_code, timeout_ms is lowered to at most {} ms, and {} ms of CPU time; a session has no such maximum",
        maxima.wall_ms, maxima.cpu_ms
    )
}
