//! Calls that define, disable and remove languages while the cluster runs. They are for admins.

use std::time::Duration;

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode, header};
use quorun_api::language::{Language, LanguageChange};
use quorun_engine::languages::{Catalogue, Changed, Precondition};
use serde::de::DeserializeOwned;

use super::definition::DefinitionRequest;
use crate::error::ApiError;
use crate::render::json::Json;
use crate::render::language::render;
use crate::request::path_parameters::path;
use crate::request::query::{Parameters, RawQuery, wait_time};
use crate::request::{body, precondition};

/// Maximum size of a request body, in bytes.
const MAX_BODY: usize = 64 * 1024;

/// Parts that the requests to change a language have in common.
struct ChangeRequest<T> {
    name: String,
    body: T,
    expected: Precondition,
    /// Time for which the response waits for the nodes.
    wait: Duration,
}

impl<T: DeserializeOwned> ChangeRequest<T> {
    async fn read(
        name: Result<Path<String>, PathRejection>,
        query: RawQuery,
        headers: &HeaderMap,
        body: Body,
    ) -> Result<Self, ApiError> {
        let wait = wait_time(Parameters::new(query)?.one("wait")?)?.unwrap_or_default();
        let name = path(name)?;
        let expected = precondition::parse(headers)?;
        let bytes = body::read(headers, body, MAX_BODY).await?;
        Ok(Self {
            name,
            body: body::json(&bytes)?,
            expected,
            wait,
        })
    }
}

/// Define or redefine a language
#[utoipa::path(
    put, path = "/v1/languages/{name}", operation_id = "put_language", tag = "languages",
    description = "Adds a language to the whole cluster. The definition overrides one of the same name in the nodes' configuration files. The request is idempotent.",
    params(
        ("name" = String, Path, min_length = 1, max_length = 40, pattern = "^[a-z0-9+#._-]+$", description = "Its name"),
        ("wait" = Option<f64>, Query, minimum = 0,
            description = "Time to wait until every live node has loaded the language or failed to, in seconds; capped at 300"),
        ("If-Match" = Option<String>, Header, pattern = "^([*]|(W/)?\"[0-9]+(-[0-9a-f]+)?(-gzip|-zstd|-br)?\"(, ?(W/)?\"[0-9]+(-[0-9a-f]+)?(-gzip|-zstd|-br)?\")*)$", description = "Update only if the language has this version (its `ETag`, in quotes), or with `*` only if it exists"),
        ("If-None-Match" = Option<String>, Header, pattern = "^\\*$", description = "With `*`, create the language only if it does not exist"),
    ),
    request_body(content = DefinitionRequest, example = json!({
        "image": "nickblah/lua:5.4", "source": "main.lua", "run": ["lua", "{source}"], "aliases": ["lua5"],
        "extensions": ["lua"], "version_command": ["lua", "-v"], "limits": { "memory_kb": 131_072 },
        "example": "print(\"hello\")",
    })),
    responses(
        (status = 201, description = "The language was created", body = Language, headers(("ETag" = String, description = "Its version")), example = json!(super::example_of_change())),
        (status = 200, description = "The language was replaced", body = Language, headers(("ETag" = String, description = "Its version")), example = json!(super::example_of_change())),
        (status = 204, description = "The language was removed by a concurrent request"),
    ),
    extensions(("x-problems" = json!([
        "language-changed", "name-taken", "too-many-languages", "older-nodes", "no-quorum", "unconfirmed", "node-failing", "node-ending",
    ]))),
)]
pub async fn put(
    State(catalogue): State<Catalogue>,
    name: Result<Path<String>, PathRejection>,
    query: RawQuery,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let request = ChangeRequest::<DefinitionRequest>::read(name, query, &headers, body).await?;
    let language = request.body.named(request.name)?;
    let changed = catalogue.define(language, request.expected, request.wait);
    Ok(respond(changed.await?))
}

/// Disable or enable a language
#[utoipa::path(
    patch, path = "/v1/languages/{name}", operation_id = "patch_language", tag = "languages",
    description = "Also works for languages from the nodes' configuration files. Jobs that are already accepted still run.",
    params(
        ("name" = String, Path, description = "Name or alias of the language"),
        ("wait" = Option<f64>, Query, minimum = 0,
            description = "Time to wait until every live node has loaded the language or failed to, in seconds; capped at 300"),
        ("If-Match" = Option<String>, Header, pattern = "^([*]|(W/)?\"[0-9]+(-[0-9a-f]+)?(-gzip|-zstd|-br)?\"(, ?(W/)?\"[0-9]+(-[0-9a-f]+)?(-gzip|-zstd|-br)?\")*)$", description = "Proceed only if the language has this version (its `ETag`, in quotes)"),
    ),
    request_body(content = LanguageChange, example = json!({ "disabled": true })),
    responses(
        (status = 200, description = "So it is", body = Language, headers(("ETag" = String, description = "Its version")), example = json!(super::example_of_change())),
        (status = 204, description = "The language was removed by a concurrent request"),
    ),
    extensions(("x-problems" = json!([
        "unknown-language", "language-changed", "too-many-languages", "older-nodes", "no-quorum", "unconfirmed", "node-failing",
        "node-ending",
    ]))),
)]
pub async fn patch(
    State(catalogue): State<Catalogue>,
    name: Result<Path<String>, PathRejection>,
    query: RawQuery,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let ChangeRequest {
        name,
        body: LanguageChange { disabled },
        expected,
        wait,
    } = ChangeRequest::read(name, query, &headers, body).await?;
    let changed = catalogue.set_disabled(&name, disabled, expected, wait);
    Ok(respond(changed.await?))
}

/// Remove the cluster's definition of a language
#[utoipa::path(
    delete, path = "/v1/languages/{name}", operation_id = "delete_language", tag = "languages",
    description = "If the nodes' configuration files define the language too, that definition applies again.",
    params(
        ("name" = String, Path, description = "Its name"),
        ("If-Match" = Option<String>, Header, pattern = "^([*]|(W/)?\"[0-9]+(-[0-9a-f]+)?(-gzip|-zstd|-br)?\"(, ?(W/)?\"[0-9]+(-[0-9a-f]+)?(-gzip|-zstd|-br)?\")*)$", description = "Proceed only if the language has this version (its `ETag`, in quotes)"),
    ),
    responses(
        (status = 200, description = "The definition from the configuration files applies again", body = Language,
            headers(("ETag" = String, description = "Its version")), example = json!(super::example_of_change())),
        (status = 204, description = "It is gone"),
    ),
    extensions(("x-problems" = json!([
        "unknown-language", "language-changed", "language-of-file", "no-quorum", "unconfirmed", "node-failing", "node-ending",
    ]))),
)]
pub async fn remove(
    State(catalogue): State<Catalogue>,
    name: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let name = path(name)?;
    let expected = precondition::parse(&headers)?;
    Ok(respond(catalogue.remove(&name, expected).await?))
}

/// Builds the response to a change, with the version of the language as its `ETag`.
fn respond(changed: Option<Changed>) -> Response {
    let Some(changed) = changed else {
        return StatusCode::NO_CONTENT.into_response();
    };
    let status = if changed.is_new {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    };
    let body = Language {
        ready: Some(changed.is_ready),
        ..render(changed.status)
    };
    let tag = [(header::ETAG, format!("\"{}\"", body.version))];
    (status, tag, Json(body)).into_response()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;
    use crate::fuzz;

    fn check(name: &str, bytes: &[u8]) -> Result<quorun_model::Language, ApiError> {
        let new = body::json::<DefinitionRequest>(bytes)?.named(name.to_owned())?;
        let ceilings = fuzz::rules().ceilings.limits;
        Ok(quorun_engine::languages::check(new.definition, &ceilings)?)
    }

    fn definition() -> Value {
        json!({
            "name": "a", "image": "alpine:3", "pin": true, "source": "main.a", "run": ["a", "{source}"], "compile": ["b"],
            "env": { "A": "1" }, "aliases": ["b"], "title": "A", "extensions": ["a"], "limits": { "cpu_ms": 1000 },
            "compile_limits": { "cpu_ms": 1000 }, "example": "1", "version_command": ["a", "-v"], "disabled": true,
        })
    }

    proptest! {
        #[test]
        fn any_definition_is_valid_or_explained(
            put in fuzz::bodies(&definition(), fuzz::NAMES),
            patch in fuzz::bodies(&json!({ "disabled": true }), fuzz::NAMES),
            headers in fuzz::headers(&["if-match", "if-none-match"]),
            name in prop_oneof![Just("a".to_owned()), any::<String>()],
        ) {
            let most = fuzz::rules().ceilings.limits;
            match check(&name, &put) {
                Ok(language) => {
                    prop_assert!(language.limits.cpu_ms <= most.cpu_ms);
                    prop_assert!(!language.run.is_empty());
                }
                Err(problem) => fuzz::assert_actionable(&problem),
            }
            if let Err(problem) = body::json::<LanguageChange>(&patch) {
                fuzz::assert_actionable(&problem);
            }
            if let Err(problem) = precondition::parse(&headers) {
                fuzz::assert_actionable(&problem);
            }
        }
    }

    #[test]
    fn invalid_definitions_are_named() {
        let check = |name: &str, definition: &Value| check(name, definition.to_string().as_bytes());
        for (field, value) in [
            ("image", json!(7)),
            ("image", json!("../containers/json")),
            ("image", json!("a".repeat(300))),
            ("source", json!("../x")),
            ("source", json!("")),
            ("run", json!([])),
            ("run", json!(["bash", "{compile_args}"])),
            ("run", json!("bash x")),
            ("run", json!(vec!["x"; 65])),
            ("run", json!(["x".repeat(5000)])),
            ("compile", json!(["{compile_args}", "{source}"])),
            ("compile", json!(["cc", "-x{compile_args}", "{source}"])),
            ("compile", json!(["cc", "{compile_args}", "{compile_args}"])),
            ("compile", json!([])),
            ("compile", json!(["a\u{0}"])),
            ("version_command", json!([""])),
            ("aliases", json!(["UPPER"])),
            ("aliases", json!(["a@1"])),
            ("aliases", json!(vec!["x"; 17])),
            ("title", json!("t".repeat(300))),
            ("extensions", json!([".py"])),
            ("env", json!([])),
            ("env", json!({ "A=B": "x" })),
            ("limits", json!({ "cpu_ms": 0 })),
            ("limits", json!({ "memory_kb": u64::MAX })),
            ("limits", json!({ "processes": 5_000_000_000_u64 })),
            ("limits", json!({ "wall_ms": -1 })),
            ("limits", json!({ "wall_ms": "5" })),
            ("compile_limits", json!({ "cpu_ms": 900_000 })),
            ("example", json!("e".repeat(20_000))),
            ("disabled", json!("yes")),
            ("pin", json!(1)),
            ("name", json!("other")),
            ("colour", json!("red")),
            ("source", Value::Null),
        ] {
            // An error inside an object names the member as well.
            let member = value.as_object().and_then(|object| object.keys().next());
            let named = match member {
                Some(member) => format!("{field}.{member}"),
                None => field.to_owned(),
            };
            let mut changed = definition();
            changed[field] = value;
            let problem = check("a", &changed).unwrap_err();
            fuzz::assert_actionable(&problem);
            let found = problem.to_json()["field"].to_string();
            assert!(found.starts_with(&format!("\"{named}")), "{named}: {found}");
        }
        for missing in ["image", "source", "run"] {
            let mut changed = definition();
            changed.as_object_mut().unwrap().remove(missing);
            fuzz::assert_names(check("a", &changed), missing, &missing);
        }
        for name in ["UPPER", "a b", "a@1", &"n".repeat(41), "\0"] {
            let mut unnamed = definition();
            unnamed.as_object_mut().unwrap().remove("name");
            fuzz::assert_names(check(name, &unnamed), "name", &name);
        }
    }

    #[test]
    fn unchanged_definition_is_valid() {
        check("a", definition().to_string().as_bytes()).unwrap();
    }
}
