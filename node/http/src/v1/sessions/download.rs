//! All files of a session in one response.

use axum::extract;
use axum::extract::rejection::PathRejection;
use axum::response::Response;
use futures::StreamExt as _;
use quorun_engine::admission::Resource;
use quorun_sessions::Entry;

use super::{SessionClient, content};
use crate::error::ApiError;
use crate::request::path_parameters::path;

/// Get all files of a session
#[utoipa::path(
    get, path = "/v1/sessions/{id}/archive", operation_id = "get_session_archive", tag = "sessions",
    description = "Downloads what the session has written to its home directory, as a tar archive with directories, links, permissions and times.",
    params(("id" = String, Path, format = Uuid, description = "The session")),
    responses((status = 200, description = "The archive", body = String, content_type = "application/x-tar")),
    extensions(("x-problems" = json!(["unknown-session", "session-busy", "no-quorum", "node-failing"]))),
)]
pub async fn archive(
    client: SessionClient,
    id: Result<extract::Path<String>, PathRejection>,
) -> Result<Response, ApiError> {
    let id = path(id)?;
    let (archive, entries) = client.sessions.files(&client.user.principal, &id).await?;
    let session = client.sessions.find(&client.user.principal, &id).await?;
    let size = entries
        .iter()
        .map(|entry| size_of::<Entry>() + 2 * entry.name.len())
        .sum::<usize>();
    let size = size.min(client.requester.largest_body()) as u64;
    let memory = client.requester.acquire(Resource::BodyBytes, size)?;
    let session_use = client.sessions.keep_in_use(&session);
    let pieces = archive.tar(entries).inspect(move |_| {
        let _held = &session_use;
    });
    Ok(content::of_archive(pieces, memory))
}
