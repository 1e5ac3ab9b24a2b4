//! `GET /`: entry point for new users, with links to the other pages. Browsers get the console.

use std::sync::Arc;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderValue, Uri, header};
use quorun_engine::VERSION;
use quorun_engine::cluster::Cluster;
use serde::Serialize;
use utoipa::ToSchema;

use super::address;
use super::console;
use crate::app::Options;
use crate::render::json::Json;

/// Name and version of the service, and paths of its pages.
#[derive(Debug, Serialize, ToSchema)]
pub struct Index {
    /// `Quorun`.
    name: &'static str,
    /// Version of this node.
    version: &'static str,
    /// Documentation of this API as a web page.
    docs: &'static str,
    /// OpenAPI document of this API.
    openapi: &'static str,
    /// Documentation of the error types.
    errors: &'static str,
    /// Check whether the process runs.
    health: &'static str,
    /// Check whether the node is ready.
    readiness: &'static str,
}

const INDEX: Index = Index {
    name: "Quorun",
    version: VERSION,
    docs: "/docs",
    openapi: "/openapi.json",
    errors: "/errors",
    health: "/healthz",
    readiness: "/readyz",
};

/// Get an overview
#[utoipa::path(
    get, path = "/", operation_id = "get_index", tag = "description",
    description = "Returns an overview with links: as JSON with `Accept: application/json`, as the web console for browsers, and otherwise as text.",
    responses((status = 200, description = "Overview of the service", content(
        (Index = "application/json", example = json!({
            "name": "Quorun", "version": "0.3.0", "docs": "/docs", "openapi": "/openapi.json", "errors": "/errors",
            "health": "/healthz", "readiness": "/readyz",
        })),
        (String = "text/plain", example = json!("Quorun 0.3.0 runs untrusted code in sandboxes.\n")),
        (String = "text/html", example = json!("<!doctype html>")),
    ))),
)]
pub async fn show(
    State(options): State<Arc<Options>>,
    State(cluster): State<Cluster>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let media = preferred(&headers);
    let address = address::asked_by(&uri, &headers, options.access.certificate.is_some());
    let page = match media {
        Media::Page => console::page(&cluster, &address, &headers).await,
        Media::Json | Media::Text => None,
    };
    let vary = if page.is_some() {
        "accept, accept-encoding"
    } else {
        "accept"
    };
    let mut response = match (page, media) {
        (Some(page), _) => page,
        (None, Media::Json) => Json(INDEX).into_response(),
        (None, _) => text(&address).into_response(),
    };
    let headers = response.headers_mut();
    headers.insert(header::VARY, HeaderValue::from_static(vary));
    headers.insert(
        header::X_CONTENT_TYPE_OPTIONS,
        HeaderValue::from_static("nosniff"),
    );
    response
}

fn text(address: &str) -> String {
    let Index {
        name,
        version,
        docs,
        openapi,
        errors,
        health,
        readiness,
    } = INDEX;
    format!(
        "{name} {version} runs untrusted code in sandboxes.\n\n  \
         curl --data-binary 'print(6 * 7)' {address}/lang/python\n\n\
         {docs:14} API documentation\n\
         {openapi:14} OpenAPI description\n\
         {errors:14} what each type of error means\n\
         {health:14} whether this process runs\n\
         {readiness:14} whether this node can take requests and work\n"
    )
}

/// Form of the overview.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Media {
    Text,
    Json,
    /// The web console.
    Page,
}

/// Returns the form that the `Accept` header prefers. Only browsers name `text/html`.
fn preferred(headers: &HeaderMap) -> Media {
    let lines = headers.get_all(header::ACCEPT).iter();
    let (mut json, mut text, mut page) = (0.0_f32, 0.0_f32, 0.0_f32);
    for range in lines
        .filter_map(|line| line.to_str().ok())
        .flat_map(|line| line.split(','))
    {
        let mut parts = range.split(';').map(str::trim);
        let kind = parts.next().unwrap_or_default().to_ascii_lowercase();
        let weight = parts.find_map(|part| part.strip_prefix("q=")?.parse().ok());
        let weight = weight.unwrap_or(1.0);
        match kind.as_str() {
            "application/json" => json = json.max(weight),
            "text/plain" | "text/*" => text = text.max(weight),
            "text/html" => page = page.max(weight),
            _ => {}
        }
    }
    if json > text.max(page) {
        Media::Json
    } else if page > text {
        Media::Page
    } else {
        Media::Text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accept_header_selects_the_form() {
        for (accept, media) in [
            (&[][..], Media::Text),
            (&["*/*"], Media::Text),
            (&["application/json"], Media::Json),
            (&["Application/JSON; charset=utf-8"], Media::Json),
            (&["application/json, text/plain, */*"], Media::Text),
            (&["text/html,application/xhtml+xml,*/*;q=0.8"], Media::Page),
            (&["text/html;q=0.5, text/plain"], Media::Text),
            (&["text/plain;q=0.5, application/json;q=0.6"], Media::Json),
            (&["text/plain", "application/json"], Media::Text),
            (&["application/json;q=0"], Media::Text),
            (&["application/json;q=none"], Media::Json),
            (&[",;,;q=1", ";"], Media::Text),
        ] {
            let mut headers = HeaderMap::new();
            for line in accept {
                headers.append(header::ACCEPT, line.parse().unwrap());
            }
            assert_eq!(preferred(&headers), media, "{accept:?}");
        }
    }

    #[test]
    fn text_and_json_list_the_same_pages() {
        let output = text("http://host:1");
        let json = serde_json::to_value(INDEX).unwrap();
        for value in json.as_object().unwrap().values() {
            assert!(output.contains(value.as_str().unwrap()), "{value}");
        }
        assert!(output.contains(" http://host:1/lang/python\n"));
    }
}
