//! `/v1/sessions/{id}/root`: the whole file system of a session.

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::Response;
use http::{HeaderMap, StatusCode};
use quorun_api::session::PathEntries;

use super::paths::{self, Base, PathCall};
use super::{Parts, SessionClient, parts};
use crate::app::App;
use crate::error::ApiError;
use crate::request::path_parameters::path;
use crate::request::query::RawQuery;

/// List the root directory of a session
#[utoipa::path(
    get, path = "/v1/sessions/{id}/root", operation_id = "list_session_root", tag = "sessions",
    description = "A parked session is restored first.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("user" = Option<String>, Query, description = "User whose permissions apply; by default that of the session"),
        ("depth" = Option<u32>, Query, format = Int64, maximum = 4_294_967_295_u32, description = "Number of levels, 1 by default; 0 for the directory itself"),
        ("type" = Option<String>, Query, description = "`archive` returns all files as a tar archive"),
        ("wake" = Option<bool>, Query, description = "With `false`, the request neither restores the session nor counts as a use of it"),
    ),
    responses((status = 200, description = "The paths, or an archive", content(
        (PathEntries = "application/json", example = json!(paths::example())),
        (String = "application/x-tar"),
    ))),
    extensions(("x-problems" = json!(["unknown-session", "unknown-session-file", "permission-denied", "wrong-path-type", "machine-failed", "older-nodes", "session-parked", "session-busy", "file-quota", "owner-busy", "queue-full", "disk-full", "no-quorum", "unconfirmed", "node-failing", "attempts-lost"]))),
)]
pub async fn list(
    client: SessionClient,
    id: Result<Path<String>, PathRejection>,
    query: RawQuery,
) -> Result<Response, ApiError> {
    let call = PathCall::new(client, Base::Root, (path(id)?, String::new()), query).await?;
    call.get(Some(1)).await
}

/// Get any file of a session
#[utoipa::path(
    get, path = "/v1/sessions/{id}/root/{path}", operation_id = "get_session_path", tag = "sessions",
    description = "Downloads a file by its absolute path. The content is current, also while commands run.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("path" = String, Path, description = "Path below `/`"),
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
pub async fn get_path(
    client: SessionClient,
    of: Parts,
    query: RawQuery,
) -> Result<Response, ApiError> {
    let call = PathCall::new(client, Base::Root, parts(of)?, query).await?;
    call.get(None).await
}

/// Write any file of a session
#[utoipa::path(
    put, path = "/v1/sessions/{id}/root/{path}", operation_id = "put_session_path", tag = "sessions",
    description = "Uploads a file to an absolute path, and creates its parent directories. It can be as large as a stored file. The upload counts as a run, but does not wait for other runs.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("path" = String, Path, description = "Path below `/`"),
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
pub async fn put_path(
    State(app): State<App>,
    client: SessionClient,
    of: Parts,
    query: RawQuery,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let call = PathCall::new(client, Base::Root, parts(of)?, query).await?;
    call.put(&app, &headers, body).await
}

/// Remove any file of a session
#[utoipa::path(
    delete, path = "/v1/sessions/{id}/root/{path}", operation_id = "remove_session_path", tag = "sessions",
    description = "Deletes a file, or a directory recursively, by its absolute path. This counts as a run, but does not wait for other runs.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("path" = String, Path, description = "Path below `/`"),
        ("user" = Option<String>, Query, description = "User whose permissions apply; by default that of the session"),
        ("Idempotency-Key" = Option<String>, Header, min_length = 1, max_length = 255, pattern = "^[ -~]+$",
            description = "Unique key, such as a UUID, that makes it safe to retry the request; printable ASCII"),
    ),
    responses((status = 204, description = "The path was deleted")),
    extensions(("x-problems" = json!(["idempotency-conflict", "unknown-session", "unknown-session-file", "permission-denied", "wrong-path-type", "machine-failed", "older-nodes", "session-busy", "file-quota", "owner-busy", "queue-full", "disk-full", "no-quorum", "unconfirmed", "node-failing", "attempts-lost"]))),
)]
pub async fn remove_path(
    client: SessionClient,
    of: Parts,
    query: RawQuery,
    headers: HeaderMap,
) -> Result<StatusCode, ApiError> {
    let call = PathCall::new(client, Base::Root, parts(of)?, query).await?;
    call.remove(&headers).await
}
