//! Error responses of the OpenAPI document.

use std::collections::BTreeSet;

use quorun_api::problem::Problem;
use utoipa::ToSchema;
use utoipa::openapi::header::{Header, HeaderBuilder};
use utoipa::openapi::path::Operation;
use utoipa::openapi::response::Response;
use utoipa::openapi::schema::{ObjectBuilder, Type};
use utoipa::openapi::{Components, ContentBuilder, Ref, RefOr, ResponseBuilder};

use crate::error::types::ErrorType;

/// Content type of every error response.
const PROBLEM: &str = "application/problem+json";

/// Headers that many responses have in common.
fn headers() -> [(&'static str, Header); 4] {
    let text = |description: &str| {
        HeaderBuilder::new()
            .schema(Some(ObjectBuilder::new().schema_type(Type::String)))
            .description(Some(description))
            .build()
    };
    let seconds = ObjectBuilder::new()
        .schema_type(Type::Integer)
        .minimum(Some(0));
    [
        (
            "Retry-After",
            HeaderBuilder::new()
                .schema(Some(seconds))
                .description(Some("Time to wait before retrying, in seconds"))
                .build(),
        ),
        (
            "WWW-Authenticate",
            text("Authentication challenge; absent if only the request's origin is rejected"),
        ),
        (
            "RateLimit-Policy",
            text("Rate limit of the token, if it has one"),
        ),
        (
            "RateLimit",
            text("Remaining quota of the token, if it has a rate limit"),
        ),
    ]
}

fn refer(response: &mut Response, name: &str) {
    let at = format!("#/components/headers/{name}");
    response
        .headers
        .insert(name.to_owned(), RefOr::Ref(Ref::new(at)));
}

/// Error responses that most calls have in common. The document defines each once.
const SHARED: [(&str, u16, &[&str]); 8] = [
    ("Unauthorized", 401, &["no-token", "unknown-token"]),
    ("Forbidden", 403, &["not-allowed", "foreign-origin"]),
    ("UnknownJob", 404, &["unknown-job"]),
    ("SlowBody", 408, &["slow-body"]),
    ("TooLarge", 413, &["too-large"]),
    ("EncodedBody", 415, &["encoded-body"]),
    ("InvalidRequest", 422, &["invalid-request"]),
    ("TooMany", 429, &["rate-limited", "client-busy"]),
];

/// Adds the shared headers and responses.
pub fn add_shared(components: &mut Components) {
    for (name, header) in headers() {
        components.headers.insert(name.to_owned(), header.into());
    }
    for (name, status, kinds) in SHARED {
        let answer = answer(status, &of_status(kinds, status), true);
        components.responses.insert(name.to_owned(), answer.into());
    }
}

/// Returns those of the error types that have this status, in the order of the registry.
fn of_status(kinds: &[impl AsRef<str>], status: u16) -> Vec<ErrorType> {
    let all = ErrorType::ALL.iter().copied();
    all.filter(|kind| kind.described().status.as_u16() == status)
        .filter(|kind| {
            kinds
                .iter()
                .any(|one| one.as_ref() == kind.described().slug)
        })
        .collect()
}

/// Builds the response for error types that share this status. `of_token`: the call needs a token.
fn answer(status: u16, kinds: &[ErrorType], of_token: bool) -> Response {
    let lines: Vec<String> = kinds
        .iter()
        .map(|kind| kind.described())
        .map(|kind| format!("`{}`: {}", kind.slug, kind.title))
        .collect();
    let example = kinds.first().and_then(|kind| kind.examples().next());
    let content = ContentBuilder::new()
        .schema(Some(Ref::from_schema_name(Problem::name())))
        .example(example)
        .build();
    let mut answer = ResponseBuilder::new()
        .description(lines.join("  \n"))
        .content(PROBLEM, content)
        .build();
    match status {
        401 | 403 => refer(&mut answer, "WWW-Authenticate"),
        429 | 503 => refer(&mut answer, "Retry-After"),
        _ => {}
    }
    if of_token {
        add_standing(&mut answer);
    }
    answer
}

/// Adds a response for each status of these error types. `of_token`: the call needs a token.
pub fn add(operation: &mut Operation, kinds: &[String], of_token: bool) {
    let answers = &mut operation.responses.responses;
    if of_token {
        for own in answers.values_mut() {
            if let RefOr::T(own) = own {
                add_standing(own);
            }
        }
    }
    let all = ErrorType::ALL.iter().map(|kind| kind.described());
    let statuses: BTreeSet<u16> = all.map(|kind| kind.status.as_u16()).collect();
    for status in statuses {
        let kinds = of_status(kinds, status);
        if kinds.is_empty() {
            continue;
        }
        let shared = SHARED
            .iter()
            .find(|(_, of, usual)| of_token && *of == status && of_status(usual, status) == kinds);
        match (answers.get_mut(&status.to_string()), shared) {
            // The call already has a response with this status.
            (Some(RefOr::T(own)), _) => {
                let problem = answer(status, &kinds, of_token);
                own.description = format!("{}; or  \n{}", own.description, problem.description);
                own.content.extend(problem.content);
                own.headers.extend(problem.headers);
            }
            (_, Some((name, _, _))) => {
                let at = format!("#/components/responses/{name}");
                answers.insert(status.to_string(), RefOr::Ref(Ref::new(at)));
            }
            (_, None) => {
                let problem = answer(status, &kinds, of_token);
                answers.insert(status.to_string(), problem.into());
            }
        }
    }
}

/// Adds the headers with the state of the token's rate limit.
fn add_standing(answer: &mut Response) {
    refer(answer, "RateLimit-Policy");
    refer(answer, "RateLimit");
}
