//! `/v1/sessions/{id}/diff`: what runs have changed.

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use quorun_api::session::{ChangedPath, PathChange, PathType, SessionDiff};
use quorun_sessions::{Change, Diff, Difference};

use super::SessionClient;
use crate::error::ApiError;
use crate::render::json::Json;
use crate::request::path_parameters::path;
use crate::request::query::{Parameters, RawQuery};

/// Compare the files of two runs
#[utoipa::path(
    get, path = "/v1/sessions/{id}/diff", operation_id = "diff_session", tag = "sessions",
    description = "Contents are compared, not times. Waits for a run that is under way.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("from" = Option<u32>, Query, description = "Number of a run; by default the one that has ended before `to`"),
        ("to" = Option<u32>, Query, description = "Number of a run; by default the one that has ended last"),
        ("wake" = Option<bool>, Query, description = "With `false`, the request neither restores the session nor counts as a use of it"),
    ),
    responses((status = 200, description = "The paths that differ", body = SessionDiff, example = json!({ "changes": [
        { "change": "modified", "mode": "644", "path": "data.csv", "size": 12, "type": "file" }], "from": 0, "to": 1 }))),
    extensions(("x-problems" = json!(["invalid-request", "unknown-session", "session-busy", "no-quorum", "node-failing"]))),
)]
pub async fn diff(
    client: SessionClient,
    id: Result<Path<String>, PathRejection>,
    query: RawQuery,
) -> Result<Json<SessionDiff>, ApiError> {
    let parameters = Parameters::new(query)?;
    let run = |name| {
        let number = parameters.one(name)?.map(|text| {
            let wrong = |_| ApiError::no_such(name, text, "the number of a run");
            text.parse::<u32>().map_err(wrong)
        });
        number.transpose()
    };
    let (from, to) = (run("from")?, run("to")?);
    let _waits = client.requester.waiting_slot()?;
    let sessions = &client.sessions;
    let session = sessions.get(&client.user.principal, &path(id)?).await?;
    let Diff { from, to, changes } = sessions.diff(session, from, to).await?;
    let changes = changes.into_iter().filter_map(render).collect();
    Ok(Json(SessionDiff { changes, from, to }))
}

/// Returns a change as clients see it, unless only the time of a file differs.
fn render(Change { difference, entry }: Change) -> Option<ChangedPath> {
    let change = match difference {
        Difference::Added => PathChange::Added,
        Difference::Removed => PathChange::Removed,
        Difference::Modified { content, mode } => {
            (content || mode).then_some(PathChange::Modified)?
        }
    };
    let kind = if entry.is_directory() {
        PathType::Folder
    } else if entry.is_link() {
        PathType::Link
    } else if entry.is_fifo() {
        PathType::Fifo
    } else {
        PathType::File
    };
    Some(ChangedPath {
        change,
        mode: format!("{:03o}", entry.mode & 0o7777),
        path: entry.path,
        size: entry.size,
        kind,
    })
}
