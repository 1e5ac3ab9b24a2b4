//! Errors of the client: as messages for people, and as problems (RFC 9457) for programs.

use http::StatusCode;
use quorun_api::problem::Problem;
use serde::Deserialize as _;
use serde_json::{Value, json};

/// Prefix of the problem types of nodes.
const NODE_PREFIX: &str = "urn:quorun:error:";
/// Prefix of this program's own problem types.
const CLI_PREFIX: &str = "urn:quorun:cli:";
/// Problem types of requests that can never succeed unchanged, because the command line or a file
/// that it names is wrong.
const USAGE: [&str; 4] = [
    "invalid-request",
    "empty-source",
    "too-large",
    "unknown-language",
];

/// Error response of a node.
#[derive(Debug)]
pub struct ErrorResponse {
    status: StatusCode,
    body: Value,
    problem: Problem,
    usage: bool,
    words: Option<String>,
}

impl ErrorResponse {
    /// Creates the error from a node's status and body.
    pub fn new(status: StatusCode, body: Value) -> Self {
        let mut refused = Self {
            status,
            problem: Problem::deserialize(&body).unwrap_or_default(),
            body,
            usage: false,
            words: None,
        };
        refused.usage = USAGE.iter().any(|slug| refused.is(slug));
        refused
    }

    /// Returns `true` if the problem has this type, such as `unknown-job`.
    pub fn is(&self, slug: &str) -> bool {
        self.problem.r#type.strip_prefix(NODE_PREFIX) == Some(slug)
    }

    /// Returns the status of the answer.
    pub const fn status(&self) -> StatusCode {
        self.status
    }

    /// Returns the request field that the problem is about.
    pub fn field(&self) -> Option<&str> {
        self.problem.field.as_deref()
    }

    /// Marks the error as caused by the state of the cluster and not by the command line.
    pub const fn not_usage(mut self) -> Self {
        self.usage = false;
        self
    }

    /// Replaces the message for people, who see a command line and not HTTP. The JSON form stays
    /// the same.
    pub fn with_message(mut self, words: String) -> Self {
        self.words = Some(words);
        self
    }
}

impl std::fmt::Display for ErrorResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.words {
            Some(words) => write!(f, "{}: {words}", self.status),
            None if self.is("no-token") => write!(
                f,
                "{}: missing API token; set QUORUN_TOKEN, or pass --token-file FILE (or QUORUN_TOKEN_FILE)",
                self.status
            ),
            None => write!(f, "{}: {}", self.status, problem(&self.body)),
        }
    }
}

impl std::error::Error for ErrorResponse {}

/// A mistake in the user's input.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UsageError(pub String);

/// Marks an error as the user's mistake, so that the program exits with code 2.
#[must_use]
pub fn usage(error: &anyhow::Error) -> anyhow::Error {
    UsageError(format!("{error:#}")).into()
}

/// No node has answered.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NoAnswer(pub String);

/// Returns `true` if the user can fix the error by changing the command line.
pub fn is_usage(error: &anyhow::Error) -> bool {
    let refused = error.downcast_ref::<ErrorResponse>();
    error.is::<UsageError>() || refused.is_some_and(|refused| refused.usage)
}

/// Returns the error as a problem. A node's own problem is returned unchanged.
pub fn to_json(error: &anyhow::Error) -> Value {
    if let Some(refused) = error.downcast_ref::<ErrorResponse>() {
        return refused.body.clone();
    }
    let (slug, title) = if error.is::<UsageError>() {
        ("usage", "Invalid command line")
    } else if error.is::<NoAnswer>() {
        ("no-answer", "No node responded")
    } else {
        ("failed", "The command failed")
    };
    json!({ "type": format!("{CLI_PREFIX}{slug}"), "title": title, "detail": format!("{error:#}") })
}

/// Returns the message of a problem and the field that it is about.
pub fn problem(value: &Value) -> String {
    let problem = Problem::deserialize(value).unwrap_or_default();
    let words = [problem.detail, problem.title];
    let text = words.into_iter().find(|text| !text.is_empty());
    let text = text.unwrap_or_else(|| value.to_string());
    match problem.field {
        Some(field) if !text.contains(&field) => format!("{text} (field: {field})"),
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use anyhow::Context as _;

    use super::*;

    fn refused(slug: &str) -> ErrorResponse {
        let body = json!({ "type": format!("{NODE_PREFIX}{slug}"), "detail": "so it is" });
        ErrorResponse::new(StatusCode::CONFLICT, body)
    }

    #[test]
    fn node_problem_is_unchanged() {
        let error = anyhow::Error::new(refused("unknown-job")).context("more words");
        assert_eq!(to_json(&error)["type"], "urn:quorun:error:unknown-job");
        assert_eq!(to_json(&error)["detail"], "so it is");
        assert!(!is_usage(&error));
        assert!(is_usage(&refused("invalid-request").into()));
        assert!(!is_usage(&refused("unknown-language").not_usage().into()));
        let other = refused("language-of-file").with_message("say it so".to_owned());
        assert_eq!(other.to_string(), "409 Conflict: say it so");
        assert_eq!(to_json(&other.into())["detail"], "so it is");
    }

    #[test]
    fn client_errors_have_own_types() {
        let kind = |error: &anyhow::Error| to_json(error)["type"].clone();
        let usage: anyhow::Error = UsageError("x".to_owned()).into();
        assert_eq!(kind(&usage), "urn:quorun:cli:usage");
        let silent = Err::<(), _>(std::io::Error::other("cut"));
        let silent = silent.context(NoAnswer("nothing".to_owned())).unwrap_err();
        assert_eq!(kind(&silent), "urn:quorun:cli:no-answer");
        assert_eq!(to_json(&silent)["detail"], "nothing: cut");
        assert_eq!(kind(&anyhow::anyhow!("x")), "urn:quorun:cli:failed");
    }

    #[test]
    fn problem_includes_field() {
        let render = |value| problem(&value);
        assert_eq!(
            render(json!({"detail": "no", "field": "x.y"})),
            "no (field: x.y)"
        );
        assert_eq!(
            render(json!({"detail": "x.y is 1", "field": "x.y"})),
            "x.y is 1"
        );
        assert_eq!(render(json!({"title": "Bad"})), "Bad");
        assert_eq!(render(json!([1])), "[1]");
    }
}
