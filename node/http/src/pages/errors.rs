//! `GET /errors` and `GET /errors/{type}`: documentation of the error types, in Markdown. Every
//! error response links to the page of its type.

use std::fmt::Write as _;

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, header};

use crate::error::types::{ErrorDescription, ErrorType};
use crate::error::{ApiError, quoted};
use crate::request::path_parameters::path;

const MARKDOWN: HeaderValue = HeaderValue::from_static("text/markdown; charset=utf-8");

/// List error types
#[utoipa::path(
    get, path = "/errors", operation_id = "list_errors", tag = "description",
    description = "Explains each error type and its remedy. Every error response links to its section.",
    responses((status = 200, description = "The page, in Markdown", body = String, content_type = "text/markdown",
        example = json!("# Errors\n\n| type | status | title |\n"))),
)]
pub async fn all() -> Response {
    markdown(&format!("# Errors\n\n{}", page()))
}

/// Get an error type
#[utoipa::path(
    get, path = "/errors/{type}", operation_id = "get_error", tag = "description",
    params(("type" = String, Path, description = "Last part of the error's `type`, such as `queue-full`")),
    responses((status = 200, description = "Cause and remedy of the error, in Markdown", body = String, content_type = "text/markdown",
        example = json!("## queue-full\n"))),
    extensions(("x-problems" = json!(["unknown-path"]))),
)]
pub async fn one(slug: Result<Path<String>, PathRejection>) -> Result<Response, ApiError> {
    let slug = path(slug)?;
    let Some(kind) = ErrorType::of_slug(&slug) else {
        return Err(ApiError::new(
            ErrorType::UnknownPath,
            format!(
                "unknown error type {}; /errors lists all types",
                quoted(&slug)
            ),
        ));
    };
    Ok(markdown(&section(kind)))
}

/// Renders the status, the meaning and the remedy of an error type, in Markdown.
fn explanation(kind: ErrorType) -> String {
    let ErrorDescription {
        slug,
        status,
        title,
        means,
        remedy,
        retry,
        ..
    } = kind.described();
    let status = status.as_u16();
    let retry = if *retry { ", with `Retry-After`" } else { "" };
    format!("## {slug}\n\n{status}: **{title}**{retry}\n\n{means}\n\n{remedy}\n")
}

/// Renders the page of an error type: its explanation, its members and an example.
fn section(kind: ErrorType) -> String {
    let mut text = explanation(kind);
    let members = kind.described().members;
    if !members.is_empty() {
        text += "\n| member | |\n| --- | --- |\n";
        for (name, says) in members {
            let _ = writeln!(text, "| `{name}` | {says} |");
        }
    }
    for example in kind.examples() {
        let _ = write!(text, "\n```json\n{example:#}\n```\n");
    }
    text
}

/// Renders a table of all error types and a section for each, in Markdown.
fn page() -> String {
    let mut text = "| type | status | title |\n| --- | --- | --- |\n".to_owned();
    for kind in ErrorType::ALL {
        let ErrorDescription {
            slug,
            status,
            title,
            ..
        } = kind.described();
        let _ = writeln!(
            text,
            "| [`{slug}`](#{slug}) | {} | {title} |",
            status.as_u16()
        );
    }
    for kind in ErrorType::ALL {
        text += "\n";
        text += &section(*kind);
    }
    text
}

/// Replaces links to other pages of the documentation by their text, because a node does not have
/// them.
fn without_pages(text: &str) -> String {
    let mut left = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, behind)) = rest.split_once("](") {
        let link = behind.split_once(')').zip(before.rsplit_once('['));
        match link {
            Some(((target, next), (plain, name))) if target.contains(".md") => {
                left += plain;
                left += name;
                rest = next;
            }
            _ => {
                left += before;
                left += "](";
                rest = behind;
            }
        }
    }
    left + rest
}

fn markdown(text: &str) -> Response {
    let text = without_pages(text);
    let nosniff = HeaderValue::from_static("nosniff");
    let headers = [
        (header::CONTENT_TYPE, MARKDOWN),
        (header::X_CONTENT_TYPE_OPTIONS, nosniff),
    ];
    (headers, text).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Marker in `docs/reference/errors.md`. The text after it is generated from the list.
    const WRITTEN: &str = "<!-- From here on written by `QUORUN_WRITE_DOCS=1 cargo test`. -->\n\n";

    /// Renders the part of the manual: all explanations, with only the names of the members.
    fn manual() -> String {
        let sections = ErrorType::ALL.iter().map(|kind| {
            let members = kind.described().members.iter();
            let names: Vec<_> = members.map(|(name, _)| format!("`{name}`")).collect();
            match names.join(", ").as_str() {
                "" => explanation(*kind),
                names => format!("{}\nMembers: {names}\n", explanation(*kind)),
            }
        });
        sections.collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn page_matches_registry() {
        let file = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../docs/reference/errors.md"
        );
        let there = std::fs::read_to_string(file).unwrap();
        let (written_by_hand, there) = there.split_once(WRITTEN).unwrap();
        if std::env::var_os("QUORUN_WRITE_DOCS").is_some() {
            std::fs::write(file, format!("{written_by_hand}{WRITTEN}{}", manual())).unwrap();
        } else {
            let hint =
                "docs/reference/errors.md is not what the list says; QUORUN_WRITE_DOCS=1 writes it";
            assert!(there == manual(), "{hint}");
        }
    }

    #[test]
    fn links_refer_to_served_pages() {
        let text = "[`a`](#a) and [the limits](operations.md#limits), [x](https://x.example/)";
        let left = "[`a`](#a) and the limits, [x](https://x.example/)";
        assert_eq!(without_pages(text), left);
        assert!(!without_pages(&page()).contains(".md"));
    }
}
