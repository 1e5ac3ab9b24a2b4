//! `/v1/files`: files that clients store. Their contents pass through in pieces and are never in
//! memory as a whole.

pub(crate) mod batch;
pub(crate) mod byte_range;
pub(crate) mod users;

use std::io;

use axum::Extension;
use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{ConnectInfo, FromRef, Path, State};
use axum::response::{IntoResponse, Response};
use byte_range::ByteRange;
use bytes::Bytes;
use futures::stream;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use quorun_api::file::{FileList, StoredFile, describe_users};
use quorun_engine::admission::{AdmissionControl, Client, Resource};
use quorun_engine::files::{Content, Files, OwnedFile};
use quorun_engine::metrics::Metrics;
use quorun_ledger::FileFilter;
use quorun_ledger::view::FileUsers;
use quorun_model as model;
use quorun_model::FileHash;
use utoipa::ToSchema;

use super::jobs::list as lists;
use crate::access::Caller;
use crate::app::App;
use crate::error::{ApiError, ErrorType, quoted};
use crate::render::json::Json;
use crate::render::{etag, values};
use crate::request::path_parameters::path;
use crate::request::query::{Parameters, RawQuery, allows_stale};
use crate::request::{body, cursor, schemas};

/// Memory that an upload takes, in bytes: two pieces for the disk, and what the connection has read.
const MEMORY: u64 = 512 << 10;
/// Default number of files on a page.
const PAGE: usize = 50;
/// Maximum number of files on a page.
const MAX_PAGE: usize = 500;
const CREATED_AT: HeaderName = HeaderName::from_static("quorun-created-at");
const EXPIRES_AT: HeaderName = HeaderName::from_static("quorun-expires-at");
const NEEDED_BY: HeaderName = HeaderName::from_static("quorun-needed-by");

/// Content of a file.
#[derive(ToSchema)]
#[schema(value_type = String, format = Binary)]
#[expect(dead_code, reason = "it describes bodies, and is never made")]
struct FileContent(Bytes);

/// Services that an upload uses.
#[derive(Clone)]
pub struct Uploads {
    files: Files,
    admission: AdmissionControl,
    metrics: Metrics,
}

impl FromRef<App> for Uploads {
    fn from_ref(app: &App) -> Self {
        Self {
            files: app.files.clone(),
            admission: app.admission.clone(),
            metrics: app.metrics.clone(),
        }
    }
}

/// Store a file under its SHA-256
#[utoipa::path(
    put, path = "/v1/files/{sha256}", operation_id = "put_file", tag = "files",
    description = "Uploads a file and verifies its hash. After a successful response, the file survives the loss of any single node. Uploading it again extends its retention.",
    params(("sha256" = String, Path, pattern = "^[0-9A-Fa-f]{64}$", description = "SHA-256 of the content")),
    request_body(content = Option<FileContent>, content_type = "application/octet-stream", description = "The content", example = json!("hello\n")),
    responses(
        (status = 201, description = "Stored", body = StoredFile, example = json!(example())),
        (status = 200, description = "The file was already stored", body = StoredFile, example = json!(example())),
    ),
    extensions(("x-problems" = json!([
        "wrong-hash", "file-quota", "file-not-stored", "form-body", "older-nodes", "disk-full", "no-quorum", "unconfirmed", "node-failing",
    ]))),
)]
pub async fn put(
    State(uploads): State<Uploads>,
    ConnectInfo(client): ConnectInfo<Client>,
    Extension(caller): Extension<Caller>,
    hash: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    match parse_hash(&path(hash)?) {
        Ok(expected) => store(&uploads, client, &caller, Some(expected), &headers, body).await,
        Err(problem) => Err(body::reject(problem, &headers, body).await),
    }
}

/// Store a file
#[utoipa::path(
    post, path = "/v1/files", operation_id = "add_file", tag = "files",
    description = "Uploads a file and returns its SHA-256. If you know the hash, use `PUT /v1/files/{sha256}`.",
    request_body(content = Option<FileContent>, content_type = "application/octet-stream", description = "The content", example = json!("hello\n")),
    responses(
        (status = 201, description = "Stored", body = StoredFile,
            headers(("Location" = String, description = "URL of the file")), example = json!(example())),
        (status = 200, description = "The file was already stored", body = StoredFile,
            headers(("Location" = String, description = "URL of the file")), example = json!(example())),
    ),
    extensions(("x-problems" = json!([
        "file-quota", "file-not-stored", "form-body", "older-nodes", "disk-full", "no-quorum", "unconfirmed", "node-failing",
    ]))),
)]
pub async fn add(
    State(uploads): State<Uploads>,
    ConnectInfo(client): ConnectInfo<Client>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    store(&uploads, client, &caller, None, &headers, body).await
}

async fn store(
    uploads: &Uploads,
    client: Client,
    caller: &Caller,
    expected: Option<FileHash>,
    headers: &HeaderMap,
    mut body: Body,
) -> Result<Response, ApiError> {
    let owner = caller.owner().map(|owner| owner.name).unwrap_or_default();
    let received = receive(uploads, client, &owner, expected, headers, &mut body).await;
    let (hash, size) = match received {
        Ok(received) => received,
        Err(problem) => return Err(body::reject(problem, headers, body).await),
    };
    let (file, created) = uploads.files.add(&owner, hash, size).await?;
    let status = if created {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    };
    let location = [(header::LOCATION, format!("/v1/files/{hash}"))];
    let users = uploads.files.users(owner.clone(), hash).await?;
    let shown = show(owner, hash, &file, &users, |at| uploads.files.date_of(at));
    Ok((status, location, Json(shown)).into_response())
}

/// Writes a body to this node's disk. Returns its hash and its size.
pub async fn receive(
    uploads: &Uploads,
    client: Client,
    owner: &str,
    expected: Option<FileHash>,
    headers: &HeaderMap,
    body: &mut Body,
) -> Result<(FileHash, u64), ApiError> {
    let limit = uploads.files.limits().file_bytes;
    let too_large = || ApiError::too_large("body", limit).set_by("--max-stored-file-mb");
    let length = body::length(headers);
    if let Some(length) = length.filter(|length| *length > limit) {
        return Err(too_large().with("value", length));
    }
    body::check_encoding(headers)?;
    let memory = uploads
        .admission
        .acquire(client, Resource::BodyBytes, MEMORY);
    let _memory = memory.inspect_err(|full| uploads.metrics.refused(full))?;
    let (mut upload, quota) = uploads.files.upload(owner, expected).await?;
    quota.check(length.unwrap_or(0))?;
    let mut size = 0;
    while let Some(piece) = body::next_piece(body).await? {
        size += piece.len() as u64;
        if size > limit {
            return Err(too_large());
        }
        quota.check(size)?;
        let written = upload.write(piece).await;
        written.map_err(quorun_engine::files::Error::from)?;
    }
    let finished = upload.finish(expected).await;
    Ok(finished.map_err(quorun_engine::files::Error::from)?)
}

/// Get the content of a file
#[utoipa::path(
    get, path = "/v1/files/{sha256}", operation_id = "get_file", tag = "files",
    description = "Downloads a stored file from any node. `HEAD` checks whether it exists. Both extend its retention.",
    params(
        ("sha256" = String, Path, description = "SHA-256 of the content"),
        ("Range" = Option<String>, Header, description = "Part of the file, such as `bytes=0-99`"),
        ("If-Range" = Option<String>, Header, description = "`ETag` of the part that the client has"),
        ("If-None-Match" = Option<String>, Header, description = "`ETag` of the file that the client has"),
    ),
    responses(
        (status = 200, description = "The content", body = FileContent, content_type = "application/octet-stream",
            headers(("ETag" = String, description = "The SHA-256, in quotes"), ("Quorun-Created-At" = String, description = "Time of the first upload"), ("Quorun-Expires-At" = String, description = "Earliest expiry time of the file"), ("Quorun-Needed-By" = String, description = "Resources that use the file, if any"))),
        (status = 206, description = "The part", body = FileContent, content_type = "application/octet-stream",
            headers(("Content-Range" = String, description = "Returned byte range and total size of the file"))),
        (status = 304, description = "Not modified"),
    ),
    extensions(("x-problems" = json!(["unknown-file", "no-such-range", "file-unavailable", "disk-full", "no-quorum", "node-failing"]))),
)]
pub async fn get(
    State(files): State<Files>,
    Extension(caller): Extension<Caller>,
    hash: Result<Path<String>, PathRejection>,
    method: Method,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let hash = file_hash(hash)?;
    let OwnedFile { owner, file, .. } = files.visible_to(&caller.principal(), hash).await?;
    let users = files.users(owner, hash).await?;
    let tag = format!("\"{hash}\"");
    let about = [
        (header::ETAG, tag.clone()),
        (header::ACCEPT_RANGES, "bytes".to_owned()),
        (CREATED_AT, values::time(file.created_ms)),
        (
            EXPIRES_AT,
            values::time(files.date_of(users::kept_until(&file, &users))),
        ),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff".to_owned()),
    ];
    let needed_by = describe_users(&users::show(&users), users.more);
    let needed_by = (!needed_by.is_empty()).then_some([(NEEDED_BY, needed_by)]);
    if etag::is_known(&tag, &headers) {
        return Ok((StatusCode::NOT_MODIFIED, about, needed_by, ()).into_response());
    }
    let range = ByteRange::of(&headers, &tag, file.size);
    let (status, from, to) = match range {
        ByteRange::Whole => (StatusCode::OK, 0, file.size),
        ByteRange::Part(from, to) => (StatusCode::PARTIAL_CONTENT, from, to),
        ByteRange::Outside => {
            let size = file.size;
            let detail = format!("the file has {size} bytes, and the range starts beyond its end");
            let problem = ApiError::new(ErrorType::NoSuchRange, detail)
                .with("field", "Range")
                .with("limit", size);
            let range = [(header::CONTENT_RANGE, format!("bytes */{size}"))];
            return Ok((range, problem).into_response());
        }
    };
    // A record without content, as after a restore, is no file.
    let content = files.open(hash).await?;
    let content = if method == Method::HEAD {
        Body::empty()
    } else {
        Body::from_stream(stream::try_unfold((content, from), move |(content, at)| {
            next(content, at, to)
        }))
    };
    let mut response = (status, about, needed_by, content).into_response();
    let headers = response.headers_mut();
    headers.insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static("application/octet-stream"),
    );
    headers.insert(header::CONTENT_LENGTH, (to - from).into());
    if status == StatusCode::PARTIAL_CONTENT
        && let Ok(part) = format!("bytes {from}-{}/{}", to - 1, file.size).parse()
    {
        headers.insert(header::CONTENT_RANGE, part);
    }
    Ok(response)
}

/// Returns the next piece of a file before `to`, and the place after it.
async fn next(
    mut content: Content,
    at: u64,
    to: u64,
) -> io::Result<Option<(Bytes, (Content, u64))>> {
    if at >= to {
        return Ok(None);
    }
    let mut piece = content.read(at).await.map_err(io::Error::other)?;
    piece.truncate(usize::try_from(to - at).unwrap_or(usize::MAX));
    if piece.is_empty() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let next = at + piece.len() as u64;
    Ok(Some((piece, (content, next))))
}

/// Remove a file
#[utoipa::path(
    delete, path = "/v1/files/{sha256}", operation_id = "remove_file", tag = "files",
    description = "Other owners who have stored the same content keep it. An admin removes it for all owners. A file that is needed stays.",
    params(("sha256" = String, Path, description = "SHA-256 of the content")),
    responses((status = 204, description = "Removed")),
    extensions(("x-problems" = json!(["unknown-file", "file-needed", "no-quorum", "unconfirmed", "node-failing"]))),
)]
pub async fn remove(
    State(files): State<Files>,
    Extension(caller): Extension<Caller>,
    hash: Result<Path<String>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    let hash = file_hash(hash)?;
    let only = caller.only().map(ToOwned::to_owned);
    match files.remove(only, hash).await {
        Ok(()) => Ok(StatusCode::NO_CONTENT),
        Err(quorun_engine::files::Error::Needed { hash, owner, users }) => {
            Err(users::needed(hash, &owner, &users))
        }
        Err(error) => Err(error.into()),
    }
}

/// List files
#[utoipa::path(
    get, path = "/v1/files", operation_id = "list_files", tag = "files",
    description = "Returns stored files, sorted by owner and SHA-256. Each request scans at most 10,000 files, so a page can be short or empty and still have a cursor.",
    params(
        ("created_after" = Option<String>, Query, format = DateTime, description = "Files created at this time or later"),
        ("created_before" = Option<String>, Query, format = DateTime, description = "Files created before this time"),
        ("min_size" = Option<u64>, Query, description = "Files of at least this size, in bytes"),
        ("limit" = Option<usize>, Query, minimum = 1, maximum = 500, description = "Page size; 50 by default"),
        ("cursor" = Option<String>, Query, description = "`next_cursor` of the previous page"),
        ("consistency" = Option<schemas::Consistency>, Query, description = "Consistency of the read"),
    ),
    responses((status = 200, description = "A page", body = FileList,
        example = json!({ "files": [example()], "next_cursor": null, "max_file_bytes": 1 << 30, "quota_bytes": 10_u64 << 30, "used_bytes": 6 }))),
    extensions(("x-problems" = json!(["no-quorum", "node-failing"]))),
)]
pub async fn list(
    State(files): State<Files>,
    Extension(caller): Extension<Caller>,
    query: RawQuery,
) -> Result<Json<FileList>, ApiError> {
    let parameters = Parameters::new(query)?;
    let stale = allows_stale(&parameters)?;
    let mut filter = filter(&parameters)?;
    filter.owner = caller.only().map(ToOwned::to_owned);
    let limit = lists::limit(&parameters, PAGE, MAX_PAGE)?;
    let behind = match parameters.one("cursor")? {
        None => None,
        Some(text) => Some(cursor::read_position(text, &filter)?),
    };
    let page = files.list(filter.clone(), behind, limit, stale).await?;
    let used_bytes = files.used_bytes(caller.principal().owner_name()).await?;
    let max_file_bytes = files.limits().file_bytes;
    let quota_bytes = files.limits().owner_bytes;
    let date_of = |at| files.date_of(at);
    let files = page.files.into_iter();
    Ok(Json(FileList {
        max_file_bytes,
        quota_bytes,
        used_bytes,
        files: files
            .map(|listed| {
                show(
                    listed.owner,
                    listed.hash,
                    &listed.file,
                    &listed.users,
                    date_of,
                )
            })
            .collect(),
        next_cursor: page
            .next
            .map(|position| cursor::after_position(&position, &filter)),
    }))
}

fn filter(parameters: &Parameters) -> Result<FileFilter, ApiError> {
    let min_size = match parameters.one("min_size")? {
        None => 0,
        Some(text) => text
            .parse::<i64>()
            .ok()
            .and_then(|size| u64::try_from(size).ok())
            .ok_or_else(|| ApiError::no_such("min_size", text, "a number of bytes"))?,
    };
    Ok(FileFilter {
        owner: None,
        from_ms: lists::time(parameters, "created_after")?,
        until_ms: lists::time(parameters, "created_before")?,
        min_size,
    })
}

/// Parses the hash that a client names for a content.
fn parse_hash(text: &str) -> Result<FileHash, ApiError> {
    let should = "the SHA-256 of the content, 64 hexadecimal digits";
    text.parse()
        .map_err(|_| ApiError::no_such("sha256", text, should))
}

/// Parses the hash in the path of a file.
fn file_hash(part: Result<Path<String>, PathRejection>) -> Result<FileHash, ApiError> {
    let text = path(part)?;
    text.parse().map_err(|_| {
        let quoted = quoted(&text);
        let detail =
            format!("{quoted} is not the SHA-256 of a file, which has 64 hexadecimal digits");
        ApiError::new(ErrorType::UnknownFile, detail).with("sha256", text)
    })
}

fn show(
    owner: String,
    hash: FileHash,
    file: &model::StoredFile,
    users: &FileUsers,
    date_of: impl Fn(u64) -> u64,
) -> StoredFile {
    StoredFile {
        created_at: values::time(file.created_ms),
        expires_at: values::time(date_of(users::kept_until(file, users))),
        needed_by: users::show(users),
        needed_by_more: users.more,
        owner: Some(owner).filter(|owner| !owner.is_empty()),
        sha256: hash.to_string(),
        size: file.size,
    }
}

fn example() -> StoredFile {
    let file = model::StoredFile {
        size: 52_428_800,
        created_ms: 1_767_225_600_000,
        expires_ms: 1_769_817_600_000,
    };
    show(
        "judge".to_owned(),
        FileHash::new([0xab; 32]),
        &file,
        &FileUsers::default(),
        |at| at,
    )
}

#[cfg(test)]
mod tests {
    use axum::extract::Query;
    use proptest::prelude::*;

    use super::*;
    use crate::fuzz;

    fn read(query: &http::Uri) -> Result<(), ApiError> {
        let parameters = Parameters::new(Query::try_from_uri(query))?;
        let filter = filter(&parameters)?;
        if let Some(cursor) = parameters.one("cursor")? {
            cursor::read_position(cursor, &filter)?;
        }
        Ok(())
    }

    #[test]
    fn invalid_filters_are_named() {
        for (query, field) in [
            ("cursor=x", "cursor"),
            ("created_after=yesterday", "created_after"),
            ("created_before=", "created_before"),
            ("min_size=-1", "min_size"),
        ] {
            let uri = format!("/?{query}").parse().unwrap();
            fuzz::assert_names(read(&uri), field, &query);
        }
    }

    proptest! {
        #[test]
        fn any_filter_is_accepted_or_explained(
            query in fuzz::queries(&["created_after", "created_before", "min_size", "cursor"]),
        ) {
            if let Err(problem) = read(&query) {
                fuzz::assert_actionable(&problem);
            }
        }
    }
}
