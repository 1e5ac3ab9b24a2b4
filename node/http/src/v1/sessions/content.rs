//! Bytes on their way into a session and out of it. Large ones pass through in pieces.

use std::time::Duration;

use axum::body::Body;
use axum::extract::FromRef as _;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, future, stream};
use http::{HeaderMap, header};
use http_body::Body as _;
use quorun_engine::admission::{Permit, Resource};
use quorun_model::{Content, StoredContent};
use quorun_sessions::{Error, FileStream};

use super::client::{STREAM_MEMORY, SessionClient};
use crate::app::App;
use crate::error::ApiError;
use crate::request::body;
use crate::v1::files::{self, Uploads};

/// Size up to which an upload is part of its run, in bytes. That saves a round of the file store.
const INLINE: usize = 8 << 10;
/// Size up to which a file is read before its answer begins, in bytes.
const READ_AHEAD: usize = 64 << 10;

/// Time for which an archive is stored beyond its use. Each edit of a directory makes a new one, so
/// it expires like the segments of a checkpoint.
pub(super) const ARCHIVE_RETENTION: Duration = Duration::from_hours(1);

/// Receives the content of a file. A `retention` replaces the usual one if it is shorter.
pub(super) async fn receive(
    app: &App,
    client: &SessionClient,
    headers: &HeaderMap,
    mut body: Body,
    retention: Option<Duration>,
) -> Result<Content, ApiError> {
    let inline = INLINE.min(app.submissions.ceilings().source_bytes / 4);
    if body
        .size_hint()
        .exact()
        .is_some_and(|size| size <= inline as u64)
    {
        return Ok(body::whole(headers, body, inline).await?.into());
    }
    let (uploads, owner) = (Uploads::from_ref(app), client.user.principal.owner_name());
    match files::receive(
        &uploads,
        client.user.client,
        owner,
        None,
        headers,
        &mut body,
    )
    .await
    {
        Ok((hash, size)) => {
            app.files
                .add_for(&client.user.principal, hash, size, retention)
                .await?;
            Ok(Content::Stored(StoredContent { hash, size }))
        }
        Err(error) => Err(body::reject(error, headers, body).await),
    }
}

/// Returns a response with a file that had `size` bytes when it was opened. A large file that grows
/// meanwhile ends there, and one that shrinks breaks the response off.
pub(super) async fn of_file(
    client: &SessionClient,
    size: u64,
    mut content: FileStream,
) -> Result<Response, Error> {
    // The files in `/proc` and `/sys` do not know their sizes.
    let mut first = Vec::new();
    while first.len() <= READ_AHEAD {
        let Some(piece) = content.try_next().await? else {
            return Ok(response(
                Some(first.len() as u64),
                stream::iter([Ok::<_, Error>(first.into())]),
                Vec::new(),
            ));
        };
        first.extend_from_slice(&piece);
    }
    let memory = client
        .requester
        .acquire(Resource::BodyBytes, STREAM_MEMORY)
        .map_err(Error::Overloaded)?;
    let size = Some(size).filter(|size| *size >= first.len() as u64);
    let pieces = stream::iter([Ok(Bytes::from(first))]).chain(content).scan(
        size.unwrap_or(u64::MAX),
        |left, mut piece| {
            let is_due = *left > 0;
            if let Ok(piece) = &mut piece {
                piece.truncate(usize::try_from(*left).unwrap_or(usize::MAX));
                *left -= piece.len() as u64;
            }
            future::ready(is_due.then_some(piece))
        },
    );
    Ok(response(size, pieces, vec![memory]))
}

/// Returns a response with a tar archive. It holds `memory` until it is sent.
pub(super) fn of_archive<E: Into<axum::BoxError> + Send + 'static>(
    pieces: impl Stream<Item = Result<Bytes, E>> + Send + 'static,
    memory: Permit,
) -> Response {
    let kind = [(header::CONTENT_TYPE, "application/x-tar")];
    (kind, response(None, pieces, vec![memory])).into_response()
}

/// Returns a response with bytes that no browser takes for a page. It holds `permits` until it is sent.
pub(super) fn response<E: Into<axum::BoxError> + Send + 'static>(
    size: Option<u64>,
    pieces: impl Stream<Item = Result<Bytes, E>> + Send + 'static,
    permits: Vec<Permit>,
) -> Response {
    let about = [
        (header::CONTENT_TYPE, "application/octet-stream"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    let pieces = pieces.scan(permits, |_, piece| future::ready(Some(piece)));
    (
        about,
        size.map(|size| [(header::CONTENT_LENGTH, size)]),
        Body::from_stream(pieces),
    )
        .into_response()
}
