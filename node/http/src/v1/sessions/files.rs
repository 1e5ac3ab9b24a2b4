//! `/v1/sessions/{id}/files`: the files of a session, between its runs.

use axum::body::Body;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode, header};
use quorun_api::session::{SessionFile, SessionFiles};
use quorun_engine::sessions::Entry;

use super::{Parts, SessionClient, parts};
use crate::error::ApiError;
use crate::render::json::Json;
use crate::render::values;
use crate::request::path_parameters::path;

/// List the files of a session
#[utoipa::path(
    get, path = "/v1/sessions/{id}/files", operation_id = "list_session_files", tag = "sessions",
    params(("id" = String, Path, format = Uuid, description = "The session")),
    responses((status = 200, description = "The files", body = SessionFiles, example = json!({ "files": [
        { "modified_at": "2026-01-01T00:00:00.000Z", "path": "data.csv", "size": 8 }] }))),
    extensions(("x-problems" = json!(["unknown-session", "session-busy", "no-quorum", "node-failing"]))),
)]
pub async fn list_files(
    client: SessionClient,
    id: Result<Path<String>, PathRejection>,
) -> Result<Json<SessionFiles>, ApiError> {
    let (_, files) = client
        .sessions
        .files(&client.user.principal, &path(id)?)
        .await?;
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
pub async fn get_file(client: SessionClient, of: Parts) -> Result<Response, ApiError> {
    let (id, path) = parts(of)?;
    send(&client, &id, &path).await
}

/// Returns a response with the content of a file of a session.
pub async fn send(client: &SessionClient, id: &str, path: &str) -> Result<Response, ApiError> {
    let (archive, file) = client
        .sessions
        .file(&client.user.principal, id, path)
        .await?;
    let about = [
        (header::CONTENT_TYPE, "application/octet-stream"),
        (header::CONTENT_LENGTH, &file.size.to_string()),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    Ok((about, Body::from_stream(archive.stream(file))).into_response())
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
    client: SessionClient,
    of: Parts,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let (id, path) = parts(of)?;
    client.sessions.find(&client.user.principal, &id).await?;
    let (_admission, content) = client.requester.admit_bytes(&headers, body, false).await?;
    client
        .sessions
        .write_file(&client.user, &id, &path, content)
        .await?;
    Ok(StatusCode::NO_CONTENT)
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
pub async fn remove_file(client: SessionClient, of: Parts) -> Result<StatusCode, ApiError> {
    let (id, path) = parts(of)?;
    client.sessions.remove_file(&client.user, &id, path).await?;
    Ok(StatusCode::NO_CONTENT)
}
