//! `/v1/sessions/{id}/files`: the files of a session, between its runs.

use axum::body::Body;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode, header};
use quorun_api::bounded::BoundedVec;
use quorun_api::session::{SessionFile, SessionFiles};
use quorun_api::submission::FileRequest;

use super::archive::{Archive, Entry};
use super::run::{Settings, Step};
use super::{Parts, chain, change, parts, state_of};
use crate::error::{ApiError, ErrorType, quoted};
use crate::render::json::Json;
use crate::render::values;
use crate::request::path_parameters::path;
use crate::v1::sessions::Guest;

/// Returns the files, folders and links of a session, with the archive that has them.
pub async fn all(guest: &Guest, id: &str) -> Result<(Archive, Vec<Entry>), ApiError> {
    guest.app.jobs.linearize().await?;
    let head = chain::find(guest, id).await?;
    let state = state_of(guest, head.job).await?;
    let is_empty = state.is_empty();
    let archive = Archive::new(guest.app.clone(), state);
    let files = if is_empty {
        Vec::new()
    } else {
        archive.entries().await?
    };
    Ok((archive, files))
}

/// List the files of a session
#[utoipa::path(
    get, path = "/v1/sessions/{id}/files", operation_id = "list_session_files", tag = "sessions",
    params(("id" = String, Path, format = Uuid, description = "The session")),
    responses((status = 200, description = "The files", body = SessionFiles, example = json!({ "files": [
        { "modified_at": "2026-01-01T00:00:00.000Z", "path": "data.csv", "size": 8 }] }))),
    extensions(("x-problems" = json!(["unknown-session", "session-busy", "no-quorum", "node-failing"]))),
)]
pub async fn list_files(
    guest: Guest,
    id: Result<Path<String>, PathRejection>,
) -> Result<Json<SessionFiles>, ApiError> {
    let (_, files) = all(&guest, &path(id)?).await?;
    let files = files
        .into_iter()
        .filter(Entry::is_file)
        .map(|file| SessionFile {
            modified_at: values::time(file.mtime / 1_000_000),
            path: file.path,
            size: file.size,
        });
    Ok(Json(SessionFiles {
        files: files.collect(),
    }))
}

/// Get a file of a session
#[utoipa::path(
    get, path = "/v1/sessions/{id}/files/{path}", operation_id = "get_session_file", tag = "sessions",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("path" = String, Path, description = "Path of the file"),
    ),
    responses((status = 200, description = "Its content", body = String, content_type = "application/octet-stream")),
    extensions(("x-problems" = json!(["unknown-session", "unknown-session-file", "session-busy", "no-quorum", "node-failing"]))),
)]
pub async fn get_file(guest: Guest, of: Parts) -> Result<Response, ApiError> {
    let (id, path) = parts(of)?;
    send(&guest, &id, &path).await
}

/// Returns a response with the content of a file of a session.
pub async fn send(guest: &Guest, id: &str, path: &str) -> Result<Response, ApiError> {
    let (archive, file) = find(guest, id, path).await?;
    let about = [
        (header::CONTENT_TYPE, "application/octet-stream"),
        (header::CONTENT_LENGTH, &file.size.to_string()),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    Ok((about, archive.body(file)).into_response())
}

/// Returns a file of a session, with the archive that has it.
pub async fn find(guest: &Guest, id: &str, path: &str) -> Result<(Archive, Entry), ApiError> {
    let (archive, files) = all(guest, id).await?;
    let Some(file) = files
        .into_iter()
        .find(|file| file.is_file() && file.path == path)
    else {
        let text = format!("the session has no file {}", quoted(path));
        let problem = ApiError::new(ErrorType::UnknownSessionFile, text);
        return Err(problem.with("path", path));
    };
    Ok((archive, file))
}

/// Write a file of a session
#[utoipa::path(
    put, path = "/v1/sessions/{id}/files/{path}", operation_id = "put_session_file", tag = "sessions",
    description = "After the run that is under way. The content can be as large as a JSON body, 20 MiB by default. For a larger one, store a file and name its `sha256` in the `files` of a run.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("path" = String, Path, description = "Path of the file"),
    ),
    request_body(content = Option<String>, content_type = "application/octet-stream", description = "The content", example = json!("hello\n")),
    responses((status = 204, description = "Written")),
    extensions(("x-problems" = json!(["invalid-request", "unknown-session", "session-busy", "file-quota", "owner-busy", "queue-full", "disk-full", "no-quorum", "unconfirmed", "node-failing", "attempts-lost"]))),
)]
pub async fn put_file(
    guest: Guest,
    of: Parts,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let (id, path) = parts(of)?;
    chain::find(&guest, &id).await?;
    let (_admission, content) = guest.admit_bytes(&headers, body, false).await?;
    write_file(&guest, &id, &path, content).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Writes a file of a session.
pub async fn write_file(
    guest: &Guest,
    id: &str,
    path: &str,
    content: bytes::Bytes,
) -> Result<(), ApiError> {
    let stored = guest
        .app
        .submissions
        .store(&guest.principal(), content)
        .await?;
    let file = || FileRequest {
        name: path.to_owned(),
        content: None,
        content_base64: None,
        sha256: Some(stored.to_string()),
    };
    let step = |_: &mut Settings| Step {
        files: Some(BoundedVec(vec![file()])),
        ..Step::default()
    };
    change(guest, id, step).await.map(drop)
}

/// Remove a file of a session
#[utoipa::path(
    delete, path = "/v1/sessions/{id}/files/{path}", operation_id = "remove_session_file", tag = "sessions",
    description = "Or a folder with all that is in it.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("path" = String, Path, description = "Path of the file"),
    ),
    responses((status = 204, description = "It is not there any more")),
    extensions(("x-problems" = json!(["invalid-request", "unknown-session", "session-busy", "file-quota", "owner-busy", "queue-full", "disk-full", "no-quorum", "unconfirmed", "node-failing", "attempts-lost"]))),
)]
pub async fn remove_file(guest: Guest, of: Parts) -> Result<StatusCode, ApiError> {
    let (id, path) = parts(of)?;
    let step = |_: &mut Settings| Step {
        removed: vec![path.clone()],
        ..Step::default()
    };
    change(&guest, &id, step).await?;
    Ok(StatusCode::NO_CONTENT)
}
