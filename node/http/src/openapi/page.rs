//! `GET /docs`: the OpenAPI document as a web page, on which requests can be tried out.
//!
//! The page is Swagger UI. The program contains its files, and the `Content-Security-Policy` lets
//! the page load nothing from elsewhere. The console shows the page in a frame. All links are
//! relative, so that the page also works below the prefix of a reverse proxy.

use std::sync::LazyLock;

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::Response;
use http::{HeaderMap, Uri, header};

use super::CachedResponse;
use crate::error::ApiError;
use crate::request::path_parameters::path;

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'self'";

static PAGE: LazyLock<CachedResponse> =
    LazyLock::new(|| CachedResponse::new(include_str!("page.html")));

/// Files of the page with their names and content types. Those of Swagger UI are compressed.
static FILES: LazyLock<[(&str, &str, CachedResponse); 4]> = LazyLock::new(|| {
    let script = "text/javascript; charset=utf-8";
    let style = "text/css; charset=utf-8";
    [
        (
            "page.js",
            script,
            CachedResponse::new(include_str!("page.js")),
        ),
        (
            "page.css",
            style,
            CachedResponse::new(include_str!("page.css")),
        ),
        (
            "swagger-ui-bundle.js",
            script,
            CachedResponse::new(&include_bytes!("swagger-ui/swagger-ui-bundle.js.gz")[..]),
        ),
        (
            "swagger-ui.css",
            style,
            CachedResponse::new(&include_bytes!("swagger-ui/swagger-ui.css.gz")[..]),
        ),
    ]
});
/// First bytes of a file in gzip format.
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// Get the documentation page
#[utoipa::path(
    get, path = "/docs", operation_id = "get_docs", tag = "description",
    description = "Interactive API documentation, on which you can try requests. It loads nothing from other hosts.",
    params(("If-None-Match" = Option<String>, Header, description = "The `ETag` of an earlier response")),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html",
            headers(("ETag" = String, description = "Changes with the page"))),
        (status = 304, description = "Not modified"),
    ),
)]
pub async fn docs(headers: HeaderMap) -> Response {
    PAGE.answer(
        &headers,
        &[
            (header::CONTENT_TYPE, "text/html; charset=utf-8"),
            (header::CONTENT_SECURITY_POLICY, POLICY),
        ],
    )
}

/// Returns a file of the page.
pub async fn file(
    name: Result<Path<String>, PathRejection>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let name = path(name)?;
    let file = FILES.iter().find(|(known, _, _)| *known == name);
    let (_, content_type, file) = file.ok_or_else(|| ApiError::unknown_path(&uri))?;
    let mut own = vec![(header::CONTENT_TYPE, *content_type)];
    if file.content.starts_with(&GZIP) {
        own.push((header::CONTENT_ENCODING, "gzip"));
    }
    Ok(file.answer(&headers, &own))
}
