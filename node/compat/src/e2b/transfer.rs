//! Downloads and uploads of files.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::body::Body;
use axum::extract::{Query, State};
use axum::response::IntoResponse;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use futures::{StreamExt as _, TryStreamExt as _};
use http::{HeaderMap, StatusCode, header};
use quorun_engine::admission::{Permit, Resource};
use quorun_engine::files::Files;
use quorun_http::render::json::Json;
use quorun_http::request::body;
use quorun_http::v1::files::{Uploads, receive};
use quorun_http::v1::sessions::SessionClient;
use quorun_model::action::{FileAction, FileCall};
use quorun_model::{Content, StoredContent};
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use super::account::Account;
use super::disk::Disk;
use super::state::{self, Found};
use super::{Answer, Failure, entry, gzip, inside, list};
use crate::home::absolute;

/// Maximum size of the names and values of a file's metadata, in bytes. They must fit into a block of
/// any node's file system.
const MAX_METADATA: usize = 3 << 10;
/// Maximum number of files in a form, and of its bytes between two pieces of a file.
const MAX_PARTS: usize = 10_000;
/// Maximum length of the path of such a file, in bytes.
const MAX_PATH: usize = 4096;
const MAX_UNREAD: usize = 8 << 20;
/// Size up to which a file stays in memory, and that of all such files, in bytes. The engine
/// stores and writes them together.
const SMALL: usize = 256 << 10;
const ALL_SMALL: usize = 32 << 20;

#[derive(Deserialize)]
pub struct Named {
    path: Option<String>,
    username: Option<String>,
    signature: Option<String>,
    /// In Unix seconds.
    signature_expiration: Option<u64>,
}

impl Named {
    /// Returns the sandbox of a request. A signed URL names it only by its signature, whose key is the
    /// id. So the signature grants nothing: the client must reach the sandbox anyway.
    async fn sandbox(
        &self,
        client: &SessionClient,
        headers: &HeaderMap,
        operation: &str,
    ) -> Result<Found, Failure> {
        let refused = |why| Err(Failure::new(StatusCode::UNAUTHORIZED, why));
        if self
            .signature_expiration
            .is_some_and(|end| end < client.sessions.time_ms() / 1000)
        {
            return refused("signature is already expired");
        }
        let Some(signature) = self
            .signature
            .as_ref()
            .filter(|_| !headers.contains_key("e2b-sandbox-id"))
        else {
            return inside(client, headers).await;
        };
        let [path, user] =
            [&self.path, &self.username].map(|text| text.clone().unwrap_or_default());
        let end = self
            .signature_expiration
            .map(|end| format!(":{end}"))
            .unwrap_or_default();
        let mut sessions = pin!(list::newest(client, None));
        while let Some(session) = sessions.try_next().await? {
            let digest = Sha256::digest(format!("{path}:{operation}:{user}:{}{end}", session.id));
            if *signature == format!("v1_{}", STANDARD_NO_PAD.encode(digest)) {
                return state::running(client, &session.id.to_string()).await;
            }
        }
        refused(
            "the signature is that of no sandbox; on a cluster with tokens, also send the header E2b-Sandbox-Id",
        )
    }
}

pub async fn read(client: SessionClient, Query(named): Query<Named>, headers: HeaderMap) -> Answer {
    let found = named.sandbox(&client, &headers, "read").await?;
    let disk = Disk::new(&client, &found.session, Account(named.username));
    let content = disk
        .open(&absolute(&named.path.unwrap_or_default()))
        .await?;
    // There is no length, because a process may be writing to the file.
    let about = [
        (header::CONTENT_TYPE, "application/octet-stream"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    Ok((about, Body::from_stream(content)).into_response())
}

/// Returns the metadata of an upload as extended attributes.
fn attributes(headers: &HeaderMap) -> Result<Vec<(String, String)>, Failure> {
    let all = Vec::from_iter(headers.iter().filter_map(|(name, value)| {
        let name = [entry::METADATA, name.as_str().strip_prefix("x-metadata-")?].concat();
        Some((name, String::from_utf8_lossy(value.as_bytes()).into_owned()))
    }));
    if all
        .iter()
        .map(|(name, value)| name.len() + value.len())
        .sum::<usize>()
        > MAX_METADATA
    {
        let text = format!("the metadata of a file can have at most {MAX_METADATA} bytes");
        return Err(Failure::new(StatusCode::BAD_REQUEST, text));
    }
    Ok(all)
}

pub async fn write(
    State(uploads): State<Uploads>,
    State(stored): State<Files>,
    client: SessionClient,
    Query(named): Query<Named>,
    mut headers: HeaderMap,
    body: Body,
) -> Answer {
    let found = named.sandbox(&client, &headers, "write").await?;
    let attributes = attributes(&headers)?;
    let mut files = Vec::new();
    let mut permits = Vec::new();
    let kind = headers.get(header::CONTENT_TYPE);
    let kind = kind.and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    if let Ok(boundary) = multer::parse_boundary(kind) {
        let wrong = |error: multer::Error| {
            let cause = std::error::Error::source(&error).unwrap_or(&error);
            let text = format!("the form cannot be read: {cause}");
            Failure::new(StatusCode::BAD_REQUEST, text)
        };
        let unread = Arc::new(AtomicUsize::new(0));
        let mut form = multer::Multipart::new(bounded(body, Arc::clone(&unread)), boundary);
        let mut room = ALL_SMALL;
        while let Some(part) = form.next_field().await.map_err(wrong)? {
            if part.name() != Some("file") {
                continue;
            }
            if files.len() == named.path.as_ref().map_or(MAX_PARTS, |_| 1) {
                let text = format!("a form can have {MAX_PARTS} files, and with ?path= only one");
                return Err(Failure::new(StatusCode::BAD_REQUEST, text));
            }
            let path = absolute(
                named
                    .path
                    .as_deref()
                    .or(part.file_name())
                    .unwrap_or_default(),
            );
            if path.len() > MAX_PATH {
                return Err(Failure::new(
                    StatusCode::BAD_REQUEST,
                    format!("a path can have {MAX_PATH} bytes"),
                ));
            }
            let unread = Arc::clone(&unread);
            let mut part = part
                .inspect_ok(move |_| unread.store(0, Ordering::Relaxed))
                .boxed()
                .fuse();
            let mut first = Vec::new();
            while first.len() <= SMALL
                && let Some(piece) = part.try_next().await.map_err(wrong)?
            {
                first.extend_from_slice(&piece);
            }
            // The engine makes a copy.
            let memory = || {
                client
                    .requester
                    .acquire(Resource::BodyBytes, 2 * first.len() as u64)
                    .ok()
            };
            let content =
                if let Some(permit) = (first.len() <= room.min(SMALL)).then(memory).flatten() {
                    permits.push(permit);
                    room -= first.len();
                    Content::Inline(first.into())
                } else {
                    let part = futures::stream::iter([Ok(bytes::Bytes::from(first))]).chain(part);
                    store(
                        &uploads,
                        &stored,
                        &client,
                        &HeaderMap::new(),
                        Body::from_stream(part),
                    )
                    .await?
                };
            files.retain(|(known, _)| *known != path);
            files.push((path, content));
        }
        if files.is_empty() {
            return Err(Failure::new(
                StatusCode::BAD_REQUEST,
                "the form has no part with the name \"file\"",
            ));
        }
    } else if let Some(permit) = memory_for_small(&client, &headers) {
        permits.push(permit);
        let content = Content::Inline(body::whole(&headers, body, SMALL).await?);
        files.push((absolute(&named.path.unwrap_or_default()), content));
    } else {
        // The reader of forms would keep in memory whatever a decoder yields.
        let body = gzip::decoded(&mut headers, body);
        let content = store(&uploads, &stored, &client, &headers, body).await?;
        files.push((absolute(&named.path.unwrap_or_default()), content));
    }
    let written = Vec::from_iter(
        files
            .iter()
            .map(|(path, _)| entry::brief(path, &attributes)),
    );
    let action = FileAction::Write {
        mode: None,
        attributes: Some(attributes),
    };
    let calls = Vec::from_iter(files.into_iter().map(|(path, content)| FileCall {
        path,
        action: action.clone(),
        content,
    }));
    Disk::new(&client, &found.session, Account(named.username))
        .change(calls)
        .await?;
    Ok(Json(written).into_response())
}

/// Reserves the memory for a body that is one small file. Storing it would take more, and so limit
/// the number of parallel writes.
fn memory_for_small(client: &SessionClient, headers: &HeaderMap) -> Option<Permit> {
    let length = body::length(headers)?;
    if length > SMALL as u64 || headers.contains_key(header::CONTENT_ENCODING) {
        return None;
    }
    client
        .requester
        .acquire(Resource::BodyBytes, 2 * length)
        .ok()
}

/// Returns the pieces of a form. Its reader keeps all in memory that it gets before a file's content.
fn bounded(
    body: Body,
    unread: Arc<AtomicUsize>,
) -> impl futures::Stream<Item = Result<bytes::Bytes, &'static str>> {
    futures::stream::try_unfold((body, unread), async |(mut body, unread)| {
        // Otherwise the reader would take further pieces before it hands one out.
        tokio::task::yield_now().await;
        let piece = body::next_piece(&mut body)
            .await
            .map_err(|_| "it was broken off or came too slowly")?;
        match unread.fetch_add(
            piece.as_ref().map_or(0, bytes::Bytes::len),
            Ordering::Relaxed,
        ) {
            ..MAX_UNREAD => Ok(piece.map(|piece| (piece, (body, unread)))),
            _ => Err("it has too much besides its files"),
        }
    })
}

/// Stores a file, which may be too large for the memory.
async fn store(
    uploads: &Uploads,
    stored: &Files,
    client: &SessionClient,
    headers: &HeaderMap,
    mut body: Body,
) -> Result<Content, Failure> {
    let owner = client.user.principal.owner_name();
    let (hash, size) =
        receive(uploads, client.user.client, owner, None, headers, &mut body).await?;
    stored.add(owner, hash, size).await?;
    Ok(Content::Stored(StoredContent { hash, size }))
}
