//! `/v1/sessions/{id}/files`: the files in a session's home directory.

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::Response;
use http::{HeaderMap, StatusCode};
use quorun_api::session::{PathEntries, SessionFile, SessionFiles};
use quorun_sessions::Entry;

use super::paths::{self, Base, PathCall};
use super::{Parts, SessionClient, parts};
use crate::app::App;
use crate::error::ApiError;
use crate::render::json::Json;
use crate::render::values;
use crate::request::path_parameters::path;
use crate::request::query::RawQuery;

/// List the files of a session
#[utoipa::path(
    get, path = "/v1/sessions/{id}/files", operation_id = "list_session_files", tag = "sessions",
    description = "Lists the regular files that the session has written to its home directory, as of its last checkpoint (snapshot).",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("wake" = Option<bool>, Query, description = "With `false`, the request neither restores the session nor counts as a use of it"),
    ),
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
    description = "Downloads a file from the home directory. The content is current, also while commands run.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("path" = String, Path, description = "Path relative to the home directory"),
        ("user" = Option<String>, Query, description = "User whose permissions apply; by default that of the session"),
        ("depth" = Option<u32>, Query, format = Int64, maximum = 4_294_967_295_u32, description = "Return metadata instead of content: 0 for the path itself, or the number of directory levels to list"),
        ("type" = Option<String>, Query, description = "`archive` returns the content of a directory as a tar archive"),
        ("wake" = Option<bool>, Query, description = "With `false`, the request neither restores the session nor counts as a use of it"),
    ),
    responses((status = 200, description = "The file's content, an archive, or metadata with `depth`",
        headers(("Quorun-File-Bytes" = u64, description = "Total size of the files in an archive")), content(
        (String = "application/octet-stream"),
        (String = "application/x-tar"),
        (PathEntries = "application/json", example = json!(paths::example())),
    ))),
    extensions(("x-problems" = json!(["unknown-session", "unknown-session-file", "permission-denied", "wrong-path-type", "machine-failed", "older-nodes", "session-parked", "session-busy", "file-quota", "owner-busy", "queue-full", "disk-full", "no-quorum", "unconfirmed", "node-failing", "attempts-lost"]))),
)]
pub async fn get_file(
    client: SessionClient,
    of: Parts,
    query: RawQuery,
) -> Result<Response, ApiError> {
    let call = PathCall::new(client, Base::Home, parts(of)?, query).await?;
    call.get(None).await
}

/// Write a file of a session
#[utoipa::path(
    put, path = "/v1/sessions/{id}/files/{path}", operation_id = "put_session_file", tag = "sessions",
    description = "Uploads a file to the home directory, and creates its parent directories. It can be as large as a stored file. The upload counts as a run, but does not wait for other runs.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("path" = String, Path, description = "Path relative to the home directory"),
        ("user" = Option<String>, Query, description = "User whose permissions apply; by default that of the session"),
        ("mode" = Option<String>, Query, description = "File permissions in octal; by default an existing file keeps its permissions"),
        ("type" = Option<String>, Query, description = "`folder` creates a directory if it does not exist, and `archive` also unpacks the body, a tar archive, into it"),
        ("target" = Option<String>, Query, description = "Makes a symbolic link with this target"),
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "Unique key, such as a UUID, that makes it safe to retry the request; printable ASCII"),
    ),
    request_body(content = Option<String>, content_type = "application/octet-stream", description = "The content", example = json!("hello\n")),
    responses((status = 204, description = "Written")),
    extensions(("x-problems" = json!(["form-body", "idempotency-conflict", "file-not-stored", "unknown-session", "unknown-session-file", "permission-denied", "wrong-path-type", "machine-failed", "older-nodes", "session-busy", "file-quota", "owner-busy", "queue-full", "disk-full", "no-quorum", "unconfirmed", "node-failing", "attempts-lost"]))),
)]
pub async fn put_file(
    State(app): State<App>,
    client: SessionClient,
    of: Parts,
    query: RawQuery,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let call = PathCall::new(client, Base::Home, parts(of)?, query).await?;
    call.put(&app, &headers, body).await
}

/// Remove a file of a session
#[utoipa::path(
    delete, path = "/v1/sessions/{id}/files/{path}", operation_id = "remove_session_file", tag = "sessions",
    description = "Deletes a file, or a directory recursively, in the home directory. This counts as a run, but does not wait for other runs.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("path" = String, Path, description = "Path relative to the home directory"),
        ("user" = Option<String>, Query, description = "User whose permissions apply; by default that of the session"),
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "Unique key, such as a UUID, that makes it safe to retry the request; printable ASCII"),
    ),
    responses((status = 204, description = "The path was deleted")),
    extensions(("x-problems" = json!(["idempotency-conflict", "unknown-session", "unknown-session-file", "permission-denied", "wrong-path-type", "machine-failed", "older-nodes", "session-busy", "file-quota", "owner-busy", "queue-full", "disk-full", "no-quorum", "unconfirmed", "node-failing", "attempts-lost"]))),
)]
pub async fn remove_file(
    client: SessionClient,
    of: Parts,
    query: RawQuery,
    headers: HeaderMap,
) -> Result<StatusCode, ApiError> {
    let call = PathCall::new(client, Base::Home, parts(of)?, query).await?;
    call.remove(&headers).await
}
