//! The web console: its page at `GET /` for browsers, and the files that the page loads.
//!
//! All files are sent as they are stored, compressed with gzip. Every browser accepts that.

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri, header};
use quorun_console::{File, PAGE};
use quorun_engine::cluster::Cluster;

use crate::error::ApiError;
use crate::middleware::siblings;
use crate::render::etag;
use crate::request::path_parameters::path;

/// `Content-Security-Policy` of the page, except for the nodes that it may call. Frames with `data:` are
/// sandboxed and show what programs have returned.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' blob: data:; \
     base-uri 'none'; form-action 'none'; frame-ancestors 'none'; frame-src 'self' data:; \
     require-trusted-types-for 'script'; trusted-types 'none'; connect-src 'self'";

/// Returns the page for a client that asked at `address`, or `None` if the client does not accept it.
pub async fn page(cluster: &Cluster, address: &str, headers: &HeaderMap) -> Option<Response> {
    let takes_gzip = headers.get(header::ACCEPT_ENCODING)?.to_str().ok()?;
    let file = quorun_console::file(PAGE).filter(|_| takes_gzip.contains("gzip"))?;
    let nodes = siblings::others(cluster, address).await;
    let policy = format!("{POLICY}{}", siblings::sources(address, &nodes));
    let tag = etag::of(&[file.gzip, policy.as_bytes()].concat());
    let more = [
        (header::CONTENT_SECURITY_POLICY, policy.as_str()),
        (header::CACHE_CONTROL, "no-cache"),
        (header::REFERRER_POLICY, "no-referrer"),
        (
            HeaderName::from_static("cross-origin-opener-policy"),
            "same-origin",
        ),
    ];
    Some(answer(file, &tag, headers, &more))
}

/// Returns a file that the page loads.
pub async fn file(
    name: Result<Path<String>, PathRejection>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let file = quorun_console::file(&path(name)?).filter(|file| file.name != PAGE);
    let file = file.ok_or_else(|| ApiError::unknown_path(&uri))?;
    // The name changes with the content.
    let more = [(header::CACHE_CONTROL, "public, max-age=31536000, immutable")];
    Ok(answer(file, &etag::of(file.gzip), &headers, &more))
}

fn answer(file: File, tag: &str, asked: &HeaderMap, more: &[(HeaderName, &str)]) -> Response {
    let mut response = if etag::is_known(tag, asked) {
        StatusCode::NOT_MODIFIED.into_response()
    } else {
        let content = [
            (header::CONTENT_TYPE, file.media_type()),
            (header::CONTENT_ENCODING, "gzip"),
        ];
        (content, file.gzip).into_response()
    };
    let of_all = [
        (header::ETAG, tag),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    for (name, value) in of_all.iter().chain(more) {
        if let Ok(value) = HeaderValue::from_str(value) {
            response.headers_mut().insert(name, value);
        }
    }
    response
}
