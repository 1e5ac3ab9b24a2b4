//! Jobs, sessions, problems and rejudgings that need a stored file, as clients see them.

use quorun_api::file::{self as api, FileUserKind, describe_users};
use quorun_ledger::view::{FileUser, FileUsers};
use quorun_model::{FileHash, Job, StoredFile};
use serde_json::json;

use crate::error::{ApiError, ErrorType};

/// Returns the users that were found.
pub fn show(users: &FileUsers) -> Vec<api::FileUser> {
    let shown = users.found.iter().map(|user| {
        let (kind, id, job) = match user {
            FileUser::Environment(name) => (FileUserKind::Environment, name.clone(), None),
            FileUser::Problem(name) => (FileUserKind::Problem, name.clone(), None),
            FileUser::Job(id) => (FileUserKind::Job, id.to_string(), None),
            FileUser::Rejudging(id) => (FileUserKind::Rejudging, id.to_string(), None),
            FileUser::Run(run) => match run.run_id() {
                Some(id) => {
                    let job = uuid::Uuid::from_bytes(*run.id.as_bytes());
                    (FileUserKind::Session, id.session.to_string(), Some(job))
                }
                None => (FileUserKind::Job, run.id.to_string(), None),
            },
        };
        api::FileUser { id, job, kind }
    });
    shown.collect()
}

/// Returns the steady time until which a file is kept at least. The state of a session
/// stays as long as its runs.
pub fn kept_until(file: &StoredFile, users: &FileUsers) -> u64 {
    let earliest_end = |run: &Job| run.since_ms().saturating_add(run.retention_ms);
    let runs = users.found.iter().filter_map(|user| match user {
        FileUser::Run(run) => Some(run.expires_ms().unwrap_or_else(|| earliest_end(run))),
        _ => None,
    });
    runs.fold(file.expires_ms, u64::max)
}

/// Returns the error for the removal of a file that is needed.
pub fn needed(hash: FileHash, owner: &str, users: &FileUsers) -> ApiError {
    let shown = show(users);
    let whose = match owner {
        "" => String::new(),
        owner => format!(" of {owner}"),
    };
    let names = match shown.is_empty() {
        true => "something that has ended since; try again".to_owned(),
        false => describe_users(&shown, users.more),
    };
    let detail = format!("the file{whose} is needed by {names}");
    ApiError::new(ErrorType::FileNeeded, detail)
        .with("sha256", hash.to_string())
        .with("needed_by", json!(shown))
}
