//! `/v1/languages`: the languages of the cluster, with the limits of each and its state on every
//! node.
//!
//! All clients may read them. The calls that change them are for admins and are in `change`.

pub(crate) mod change;
pub(crate) mod definition;

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode, header};
use quorun_api::language::{Language, LanguageLimits, LanguageList, LanguageNode};
use quorun_api::words::{ImageState, Origin};
use quorun_engine::languages::Catalogue;

use crate::error::ApiError;
use crate::render::etag;
use crate::render::json::{Json, text};
use crate::render::language::render;
use crate::request::path_parameters::path;

/// Returns a language as an example for the OpenAPI document.
pub fn example() -> Language {
    let list = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    Language {
        aliases: list(&["lua5"]),
        changed_at: Some("2026-01-01T00:00:00.000Z".to_owned()),
        example: "print(\"hello\")".to_owned(),
        extensions: list(&["lua"]),
        image: "nickblah/lua:5.4".to_owned(),
        installed_version: Some("Lua 5.4.7".to_owned()),
        limits: LanguageLimits {
            cpu_ms: 2000,
            file_kb: 65_536,
            memory_kb: 131_072,
            open_files: 256,
            output_kb: 400,
            processes: 64,
            stack_kb: 65_536,
            wall_ms: 5000,
        },
        name: "lua".to_owned(),
        nodes: vec![LanguageNode {
            image_id: Some(Some("content:0a1b".to_owned())),
            node: 1,
            state: ImageState::Present,
            version: Some(Some("Lua 5.4.7".to_owned())),
            ..LanguageNode::default()
        }],
        offered: true,
        origin: Origin::Cluster,
        run: list(&["lua", "{source}"]),
        source: "main.lua".to_owned(),
        title: "lua".to_owned(),
        version: 1,
        version_command: Some(list(&["lua", "-v"])),
        ..Language::default()
    }
}

/// Returns the example language as in the response to a change.
pub fn example_of_change() -> Language {
    Language {
        ready: Some(true),
        ..example()
    }
}

/// List languages
#[utoipa::path(
    get, path = "/v1/languages", operation_id = "list_languages", tag = "languages",
    description = "Returns the supported languages, each with its default limits, an example, and the nodes that can run it.",
    responses((status = 200, description = "All languages", body = LanguageList, example = json!({ "languages": [example()] }))),
)]
pub async fn list(State(catalogue): State<Catalogue>) -> Json<LanguageList> {
    let listing = catalogue.list().await;
    let languages = listing.languages.all();
    let languages = languages.map(|known| render(listing.status(known)));
    Json(LanguageList {
        languages: languages.collect(),
    })
}

/// Get a language
#[utoipa::path(
    get, path = "/v1/languages/{name}", operation_id = "get_language", tag = "languages",
    description = "Includes the version of the compiler or interpreter. The first request can take up to 10 s, because the node asks the image for it.",
    params(
        ("name" = String, Path, description = "Name or alias of the language"),
        ("If-None-Match" = Option<String>, Header, description = "The `ETag` of an earlier response"),
    ),
    responses(
        (status = 200, description = "The language", body = Language,
            headers(("ETag" = String, description = "Changes with the response. `If-Match` compares only its version")), example = json!(example())),
        (status = 304, description = "Neither the language nor its state on any node has changed"),
    ),
    extensions(("x-problems" = json!(["unknown-language"]))),
)]
pub async fn get(
    State(catalogue): State<Catalogue>,
    name: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let name = path(name)?;
    let language = render(catalogue.get(&name).await?);
    let tag = etag::of_version(language.version, text(&language).as_bytes());
    let is_known = etag::is_known(&tag, &headers);
    let tag = [(header::ETAG, tag)];
    Ok(if is_known {
        (StatusCode::NOT_MODIFIED, tag).into_response()
    } else {
        (tag, Json(language)).into_response()
    })
}
