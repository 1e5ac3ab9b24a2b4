//! OpenAPI 3.1 description of this API: as JSON (`GET /openapi.json`) and as a web page in [`page`].
//!
//! Each handler describes its call with `#[utoipa::path]`, and the route is made from that
//! description, so every route has one. This module adds what many calls have in common:
//!
//! - the role that a call needs, from the table in `authorization`
//! - the errors of all bodies, queries and paths
//! - the headers of all responses
//!
//! A call lists only its other error types, in `x-problems`. That extension is removed from the
//! published document.

mod errors;
pub mod page;

use std::sync::LazyLock;

use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use quorun_engine::VERSION;
use utoipa::ToSchema;
use utoipa::openapi::path::{Operation, ParameterIn};
use utoipa::openapi::schema::{SchemaType, Type};
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityScheme};
use utoipa::openapi::tag::TagBuilder;
use utoipa::openapi::{
    Components, Info, LicenseBuilder, OpenApi, RefOr, Required, Schema, SecurityRequirement,
    ServerBuilder,
};

use crate::middleware::{authorization, scopes};
use crate::render::etag;
use crate::request::query::operations;
use crate::request::schemas;

/// Extension in which a call lists its own error types.
const OWN_PROBLEMS: &str = "x-problems";
/// Name of the security scheme.
const BEARER: &str = "bearer";

/// Groups of calls, in the order of the document.
const TAGS: [(&str, &str); 13] = [
    ("run", "Run a program in one request."),
    ("jobs", "Submit, read, list and cancel jobs."),
    ("many", "Several jobs in one request."),
    (
        "live",
        "Live output and interactive input of running programs.",
    ),
    ("files", "Files that survive the loss of a node."),
    (
        "sessions",
        "Containers that keep their disk and their variables between runs.",
    ),
    ("problems", "Test cases and checkers that submissions name."),
    (
        "usage",
        "Usage by owner and end user, and the removal of an end user's data.",
    ),
    ("rejudgings", "Jobs that are judged again."),
    ("languages", "Supported languages. Changes need an admin."),
    (
        "cluster",
        "Status and membership of nodes. Changes need an admin.",
    ),
    ("tokens", "API keys, and temporary tokens for browsers."),
    ("description", "Documentation of this API."),
];

const ABOUT: &str = "Run untrusted code in sandboxes. You can send any request to any node. Unknown fields and parameters are rejected.\n\nErrors are problem details (RFC 9457) with a stable `type`; each endpoint lists the types that it can return.\n\nIf authentication is enabled, requests need an API token in `Authorization: Bearer TOKEN`. If the token has a rate limit, the `RateLimit` header of each response has the remaining quota.";

/// Builds the OpenAPI document.
#[must_use]
pub fn document() -> OpenApi {
    let mut document = crate::routes().into_openapi();
    document.info = Info::builder()
        .title("Quorun")
        .version(VERSION)
        .description(Some(ABOUT))
        .license(Some(
            LicenseBuilder::new()
                .name("Apache-2.0")
                .identifier(Some("Apache-2.0"))
                .build(),
        ))
        .build();
    // Relative to the address of the document, so that the document is the same on every node.
    let here = ServerBuilder::new().url("/").description(Some("This node"));
    document.servers = Some(vec![here.build()]);
    document.tags = Some(
        TAGS.iter()
            .map(|(name, about)| {
                TagBuilder::new()
                    .name(*name)
                    .description(Some(*about))
                    .build()
            })
            .collect(),
    );
    let components = document.components.get_or_insert_with(Components::new);
    add_schemas(components);
    components.add_security_scheme(
        BEARER,
        SecurityScheme::Http(
            HttpBuilder::new()
                .scheme(HttpAuthScheme::Bearer)
                .description(Some(
                    "An API token or a temporary token, if the cluster requires authentication",
                ))
                .build(),
        ),
    );
    errors::add_shared(components);
    for (path, item) in &mut document.paths.paths {
        for (method, operation) in operations(item) {
            finish(path, &method, operation);
        }
    }
    document
}

/// Adds schemas that only the text of the document refers to, not a body.
fn add_schemas(components: &mut Components) {
    use quorun_api::event::{OutputEvent, ReplacedEvent, ShownEvent, StateEvent, TestEvent};
    fn add<T: ToSchema>(components: &mut Components) {
        let mut schemas = vec![(T::name().into_owned(), T::schema())];
        T::schemas(&mut schemas);
        components.schemas.extend(schemas);
    }
    add::<quorun_api::problem::Problem>(components);
    add::<StateEvent>(components);
    add::<OutputEvent>(components);
    add::<TestEvent>(components);
    add::<ReplacedEvent>(components);
    add::<ShownEvent>(components);
    // utoipa does not add the schemas of parameters either.
    add::<schemas::Consistency>(components);
    add::<schemas::EncodingWord>(components);
    add::<schemas::Shown>(components);
    add::<schemas::Include>(components);
    add::<schemas::Order>(components);
    add::<crate::v1::cluster::backup::FileChoice>(components);
    add::<crate::v1::problems::Part>(components);
}

/// Adds the parts that calls have in common.
fn finish(path: &str, method: &http::Method, operation: &mut Operation) {
    let mut kinds = own_problems(operation);
    let role = authorization::role(method, path);
    let mut needs = role.map_or_else(
        || "Needs no token.".to_owned(),
        |role| format!("Needs a token with the role `{}`.", role.name()),
    );
    if scopes::admits_temporary(method, path) {
        needs += " Temporary tokens can use it.";
    }
    operation.description = Some(match &operation.description {
        Some(text) if !text.is_empty() => format!("{text}\n\n{needs}"),
        _ => needs,
    });
    operation.security = Some(match role {
        Some(_) => vec![SecurityRequirement::new::<_, [&str; 0], &str>(BEARER, [])],
        None => vec![],
    });
    for parameter in operation.parameters.iter_mut().flatten() {
        let RefOr::T(parameter) = parameter else {
            continue;
        };
        if let Some(schema) = &mut parameter.schema {
            not_null(schema);
        }
        match parameter.parameter_in {
            ParameterIn::Path => kinds.push("malformed-path".to_owned()),
            _ => kinds.push("invalid-request".to_owned()),
        }
    }
    if let Some(RefOr::T(body)) = &mut operation.request_body {
        for content in body.content.values_mut() {
            // A nullable body may also be omitted.
            if let RefOr::T(content) = content
                && let Some(schema) = &mut content.schema
                && not_null(schema)
            {
                body.required = Some(Required::False);
            }
        }
        let of_all = ["incomplete-body", "slow-body", "too-large", "encoded-body"];
        kinds.extend(of_all.map(ToOwned::to_owned));
        if body.content.contains_key("application/json") {
            kinds.extend(["not-json", "invalid-request"].map(ToOwned::to_owned));
        }
    }
    if role.is_some() {
        let of_tokens = [
            "no-token",
            "unknown-token",
            "not-allowed",
            "foreign-origin",
            "rate-limited",
            "no-quorum",
        ];
        kinds.extend(of_tokens.map(ToOwned::to_owned));
    }
    kinds.extend(["client-busy", "node-busy"].map(ToOwned::to_owned));
    errors::add(operation, &kinds, role.is_some());
}

fn own_problems(operation: &mut Operation) -> Vec<String> {
    let Some(extensions) = &mut operation.extensions else {
        return Vec::new();
    };
    let own = extensions.remove(OWN_PROBLEMS);
    if extensions.is_empty() {
        operation.extensions = None;
    }
    let own = own.and_then(|own| serde_json::from_value(own).ok());
    let mut own: Vec<String> = own.unwrap_or_default();
    // Every call that reads the ledger can find that this node's copy differs from the others.
    if own.iter().any(|kind| kind == "node-failing") {
        own.push("ledger-differs".to_owned());
    }
    own
}

/// Removes `null` from the schema of an optional parameter, which is omitted instead. Returns
/// whether the schema allowed `null`.
fn not_null(schema: &mut RefOr<Schema>) -> bool {
    if let RefOr::T(Schema::OneOf(either)) = schema
        && let Some(some) = either.items.iter().find(|item| !is_null(item))
    {
        *schema = some.clone();
        return true;
    }
    let RefOr::T(schema) = schema else {
        return false;
    };
    let schema_type = match schema {
        Schema::Object(object) => &mut object.schema_type,
        Schema::Array(array) => &mut array.schema_type,
        _ => return false,
    };
    let SchemaType::Array(types) = schema_type else {
        return false;
    };
    let before = types.len();
    types.retain(|one| *one != Type::Null);
    let was_there = types.len() < before;
    if let [one] = types.as_slice() {
        *schema_type = SchemaType::Type(one.clone());
    }
    was_there
}

fn is_null(schema: &RefOr<Schema>) -> bool {
    matches!(schema, RefOr::T(Schema::Object(object)) if object.schema_type == SchemaType::Type(Type::Null))
}

/// Returns the OpenAPI document as formatted JSON, as in `docs/openapi.json`.
///
/// # Errors
/// Returns an error if the document cannot be serialized.
pub fn printed() -> Result<String, serde_json::Error> {
    Ok(document().to_pretty_json()? + "\n")
}

/// Static response that is built on the first request, because most nodes never get one.
struct CachedResponse {
    content: Bytes,
    tag: String,
}

impl CachedResponse {
    fn new(content: impl Into<Bytes>) -> Self {
        let content = content.into();
        Self {
            tag: etag::of(&content),
            content,
        }
    }

    fn answer(&self, asked: &HeaderMap, headers: &[(HeaderName, &str)]) -> Response {
        let mut response = if etag::is_known(&self.tag, asked) {
            StatusCode::NOT_MODIFIED.into_response()
        } else {
            self.content.clone().into_response()
        };
        let of_all = [
            (header::ETAG, self.tag.as_str()),
            // The document changes with the version of the program, and revalidation is cheap.
            (header::CACHE_CONTROL, "no-cache"),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        ];
        for (name, value) in headers.iter().chain(&of_all) {
            if let Ok(value) = HeaderValue::from_str(value) {
                response.headers_mut().insert(name, value);
            }
        }
        response
    }
}

static JSON: LazyLock<CachedResponse> =
    LazyLock::new(|| CachedResponse::new(document().to_json().unwrap_or_default() + "\n"));

/// Get this document
#[utoipa::path(
    get, path = "/openapi.json", operation_id = "get_openapi", tag = "description",
    description = "This API as OpenAPI 3.1. `quorun openapi` prints the same.",
    params(("If-None-Match" = Option<String>, Header, description = "The `ETag` of an earlier response")),
    responses(
        (status = 200, description = "The document", body = Object, content_type = "application/json",
            headers(("ETag" = String, description = "Changes with the document"))),
        (status = 304, description = "Not modified"),
    ),
)]
pub async fn json(headers: HeaderMap) -> Response {
    JSON.answer(
        &headers,
        &[
            (header::CONTENT_TYPE, "application/json"),
            (header::CONTENT_SECURITY_POLICY, "default-src 'none'"),
        ],
    )
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::Value;

    use super::*;
    use crate::error::types::ErrorType;

    const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/openapi.json");

    #[test]
    fn document_matches_golden_file() {
        let made = printed().unwrap();
        if std::env::var_os("QUORUN_WRITE_DOCS").is_some() {
            std::fs::write(GOLDEN, made).unwrap();
            return;
        }
        let kept = std::fs::read_to_string(GOLDEN).unwrap_or_default();
        let hint = "docs/openapi.json is not what the code makes; QUORUN_WRITE_DOCS=1 writes it";
        assert!(made == kept, "{hint}");
    }

    /// Collects every `$ref` of a document.
    fn references(value: &Value, found: &mut BTreeSet<String>) {
        match value {
            Value::Object(object) => {
                if let Some(Value::String(at)) = object.get("$ref") {
                    found.insert(at.clone());
                }
                object.values().for_each(|value| references(value, found));
            }
            Value::Array(list) => list.iter().for_each(|value| references(value, found)),
            _ => {}
        }
    }

    #[test]
    fn references_resolve() {
        let document = serde_json::to_value(document()).unwrap();
        let mut found = BTreeSet::new();
        references(&document, &mut found);
        assert!(found.len() > 50);
        for at in found {
            let there = document.pointer(at.trim_start_matches('#'));
            assert!(there.is_some(), "{at}");
        }
    }

    #[test]
    fn calls_list_existing_error_types() {
        let mut document = crate::routes().into_openapi();
        let mut named = 0;
        for item in document.paths.paths.values_mut() {
            for (_, operation) in operations(item) {
                for kind in own_problems(operation) {
                    assert!(ErrorType::of_slug(&kind).is_some(), "{kind}");
                    named += 1;
                }
            }
        }
        assert!(named > 50);
    }

    #[test]
    fn calls_have_ids_and_examples() {
        let document = serde_json::to_value(document()).unwrap();
        let paths = document["paths"].as_object().unwrap();
        let calls = paths.values().flat_map(|item| item.as_object().unwrap());
        let mut ids = BTreeSet::new();
        for (method, call) in calls {
            let id = call["operationId"].as_str().unwrap();
            assert!(ids.insert(id.to_owned()), "{id} is there twice");
            let tag = call["tags"][0].as_str().unwrap();
            assert!(TAGS.iter().any(|(known, _)| *known == tag), "{id}: {tag}");
            assert!(call["summary"].is_string(), "{id}");
            if let Some(body) = call.get("requestBody") {
                assert!(method != "get" && method != "delete", "{id}");
                for content in body["content"].as_object().unwrap().values() {
                    let there = content.get("example").or(content.get("examples"));
                    assert!(there.is_some(), "{id}: no example of a body");
                }
            }
            // The document and the page are their own examples.
            if tag == "description" {
                continue;
            }
            for (status, answer) in call["responses"].as_object().unwrap() {
                for (media, content) in answer["content"].as_object().into_iter().flatten() {
                    if ["application/octet-stream", "application/x-tar"].contains(&media.as_str()) {
                        continue;
                    }
                    assert!(content.get("example").is_some(), "{id}: {status} {media}");
                }
            }
        }
        assert_eq!(ids.len(), 99);
    }

    /// Checks the limits that the attributes repeat as literals, because attributes take no
    /// constants.
    #[test]
    fn documented_limits_match_constants() {
        use quorun_api::submission::{
            MAX_ARGS, MAX_ENV, MAX_FILES, MAX_LABELS, MAX_OUTPUTS, MAX_TESTS,
        };
        use quorun_engine::submission;

        use crate::request::idempotency;
        use crate::v1::jobs::{batch, cancel, ids, list};
        let document = serde_json::to_value(document()).unwrap();
        let of = |at: &str| {
            let at = format!("/components/schemas/{at}");
            let there = document.pointer(&at);
            there.unwrap_or_else(|| panic!("{at}")).clone()
        };
        for (at, bound) in [
            ("Submission/properties/files/maxItems", MAX_FILES),
            ("CheckerObject/properties/files/maxItems", MAX_FILES),
            ("Submission/properties/args/maxItems", MAX_ARGS),
            (
                "Submission/properties/args/items/maxLength",
                submission::MAX_WORD,
            ),
            ("Submission/properties/env/maxProperties", MAX_ENV),
            ("Submission/properties/labels/maxItems", MAX_LABELS),
            (
                "Submission/properties/labels/items/maxLength",
                submission::MAX_LABEL,
            ),
            (
                "Submission/properties/isolation_key/maxLength",
                submission::MAX_ISOLATION_KEY,
            ),
            ("Submission/properties/tests/maxItems", MAX_TESTS),
            ("Submission/properties/outputs/maxItems", MAX_OUTPUTS),
            ("TestCase/properties/name/maxLength", submission::MAX_NAME),
            (
                "TestCase/properties/weight/maximum",
                submission::MAX_WEIGHT as usize,
            ),
            (
                "Terminal/properties/rows/maximum",
                submission::MAX_TERMINAL_SIZE as usize,
            ),
            ("Batch/properties/jobs/maxItems", batch::MAX_JOBS),
            (
                "ScoreRequest/properties/answers/maxItems",
                quorun_api::score::MAX_ANSWERS,
            ),
            ("WaitForJobs/properties/ids/maxItems", ids::MAX_IDS),
            ("CancelJobs/properties/ids/maxItems", ids::MAX_IDS),
        ] {
            assert_eq!(of(at), bound, "{at}");
        }
        let least = serde_json::to_value(quorun_engine::limits::LEAST).unwrap();
        for (name, least) in least.as_object().unwrap() {
            let described = of(&format!("Limits/properties/{name}/minimum"));
            assert_eq!(described, *least, "{name}");
        }
        let parameter = |path: &str, method: &str, name: &str| {
            let parameters = document["paths"][path][method]["parameters"].as_array();
            let mut parameters = parameters.unwrap().iter();
            parameters.find(|p| p["name"] == name).unwrap()["schema"].clone()
        };
        for (method, most) in [("get", list::MAX_PAGE), ("delete", cancel::MAX_CANCELLED)] {
            let limit = parameter("/v1/jobs", method, "limit");
            assert_eq!(limit["maximum"], most, "{method}");
        }
        for path in ["/v1/jobs", "/v1/jobs/batch", "/lang/{language}"] {
            let key = parameter(path, "post", "Idempotency-Key");
            assert_eq!(key["maxLength"], idempotency::MAX_KEY);
        }
    }
}
