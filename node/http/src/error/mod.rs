//! Error responses: problem details (RFC 9457) that say what is wrong and what is expected. The
//! error types are in [`error_types`](crate::error::types).
//!
//! `type` is a stable URN and not a URL. The response has a `Link` header with the relation `help`,
//! which refers to the documentation of the type on the node itself. The link is not a member of
//! the body for two reasons: the body is the same on every node and behind every proxy, while the
//! link is relative to the requested address; and programs that read the body have no use for it.

mod cluster;
mod languages;
mod tokens;
pub(crate) mod types;

use axum::response::{IntoResponse, Response};
use http::{HeaderName, HeaderValue, StatusCode, Uri, header};
use quorun_engine::admission::{LimitExceeded, Resource, Scope};
use quorun_engine::submission::{self, Invalid, InvalidKind};
use quorun_engine::wording::QUOTED;
pub use quorun_engine::wording::{cut, quoted};
use quorun_engine::{files, jobs};
use serde_json::{Map, Value};
pub use types::ErrorType;
use types::PAGES;

/// Maximum length of a field's name, in characters. The name can contain text from the request.
const FIELD: usize = 200;
/// Number of characters that are kept at the beginning and at the end of a long detail. Both parts
/// are informative when the middle is text from the request.
const DETAIL_BEGINNING: usize = 200;
const DETAIL_END: usize = 600;

/// Error response.
#[derive(Debug)]
pub struct ApiError {
    kind: ErrorType,
    members: Map<String, Value>,
    retry_after: Option<u64>,
    close: bool,
}

/// What an error response says, for those who give it another form. It is in the response's
/// extensions.
#[derive(Clone, Debug)]
pub struct Explanation {
    /// Part of the request that is invalid.
    pub field: Option<String>,
    /// Description of this occurrence.
    pub detail: String,
}

impl ApiError {
    /// Creates an error of a type, with a description of this occurrence.
    pub fn new(kind: ErrorType, detail: impl Into<String>) -> Self {
        let mut problem = Self {
            kind,
            members: Map::new(),
            retry_after: None,
            close: false,
        };
        problem.put("detail", detail.into().into());
        problem
    }

    /// Error for a path that does not exist.
    pub fn unknown_path(uri: &Uri) -> Self {
        Self::new(
            ErrorType::UnknownPath,
            format!(
                "unknown path {}; to run a program, POST it to /lang/{{language}} or /v1/jobs",
                uri.path()
            ),
        )
    }

    /// Error for an invalid part of the request. `field` names that part.
    pub fn invalid(field: &str, detail: impl Into<String>) -> Self {
        Self::new(ErrorType::InvalidRequest, detail).with("field", field)
    }

    /// Error for a value that is not among the allowed ones.
    pub fn no_such(field: &str, value: &str, should: &str) -> Self {
        Invalid::no_such(field, value, should).into()
    }

    /// Error for a number that exceeds its limit.
    pub fn over_limit(field: &str, value: u64, limit: u64) -> Self {
        Invalid::over_limit(field, value, limit).into()
    }

    /// Error for a text or a list that exceeds its length limit. `of` is the unit.
    pub fn too_long(field: &str, value: usize, limit: usize, of: &str) -> Self {
        Invalid::too_long(field, value, limit, of).into()
    }

    /// Error for a body, or a part of it, that exceeds its size limit in bytes.
    pub fn too_large(field: &str, limit: u64) -> Self {
        Invalid::too_large(field, limit).into()
    }

    /// Adds the names of the settings that define the limit, if the error is about a size limit.
    pub fn set_by(mut self, settings: &str) -> Self {
        if self.kind == ErrorType::TooLarge {
            let detail = self.text("detail").unwrap_or_default();
            let detail = format!("{detail} ({settings})");
            self.put("detail", detail.into());
        }
        self
    }

    /// Adds a member. Long strings are truncated.
    pub fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        debug_assert!(
            self.kind.has(name),
            "{name} is not among the members of {:?}",
            self.kind
        );
        self.put(name, value.into());
        self
    }

    fn put(&mut self, name: &str, value: Value) {
        let value = match value {
            Value::String(text) => Value::String(match name {
                "detail" => without_middle(text, DETAIL_BEGINNING, DETAIL_END),
                "field" => cut(&text, FIELD).into_owned(),
                // It is a path that the node has made.
                "build" => text,
                _ => cut(&text, QUOTED).into_owned(),
            }),
            value => value,
        };
        self.members.insert(name.to_owned(), value);
    }

    fn text(&self, name: &str) -> Option<&str> {
        self.members.get(name).and_then(Value::as_str)
    }

    /// Closes the connection after the response, so that the rest of the request is not read.
    pub fn close(mut self) -> Self {
        self.close = true;
        self
    }

    /// Returns the status of the response.
    pub const fn status(&self) -> StatusCode {
        self.kind.described().status
    }

    /// Returns whether the problem has this type.
    pub fn is(&self, kind: ErrorType) -> bool {
        self.kind == kind
    }

    /// Returns the description of this occurrence.
    pub fn detail(&self) -> &str {
        self.text("detail").unwrap_or_default()
    }

    /// Moves the error to a part of the request, such as a job of a batch.
    pub fn of_part(mut self, part: &str) -> Self {
        let field = match self.text("field") {
            None | Some("body" | "Idempotency-Key") => part.to_owned(),
            Some(field) => format!("{part}.{field}"),
        };
        let detail = format!("{part}: {}", self.detail());
        // A part can have an error of any type, so `with` and its check of the member's name do not
        // fit here.
        self.put("field", field.into());
        self.put("detail", detail.into());
        self
    }

    /// Returns the body of the response.
    pub fn to_json(&self) -> Value {
        let mut body = Map::new();
        body.insert("type".to_owned(), self.kind.uri().into());
        body.insert("title".to_owned(), self.kind.described().title.into());
        body.insert("status".to_owned(), self.status().as_u16().into());
        body.extend(self.members.clone());
        Value::Object(body)
    }

    /// Tells the client to retry after one second.
    pub fn retry(self) -> Self {
        self.retry_after(1)
    }

    /// Tells the client to retry after this number of seconds.
    pub fn retry_after(mut self, seconds: u64) -> Self {
        debug_assert!(self.kind.described().retry, "{:?}", self.kind);
        self.retry_after = Some(seconds);
        self
    }
}

/// Removes the middle of a text that is longer than both parts together.
fn without_middle(text: String, beginning: usize, end: usize) -> String {
    let Some(left) = text.chars().count().checked_sub(beginning + end + 1) else {
        return text;
    };
    let end = text.chars().skip(beginning + left + 1);
    text.chars()
        .take(beginning)
        .chain(['…'])
        .chain(end)
        .collect()
}

impl ApiError {
    /// Serializes the body. It ends with a newline, like every JSON response.
    fn line(&self) -> String {
        self.to_json().to_string() + "\n"
    }

    /// Serializes the whole HTTP/1.1 response, for connections that the HTTP server does not answer
    /// itself. `more` contains additional header lines.
    pub fn into_http(self, more: &str) -> Vec<u8> {
        let body = self.line();
        let (parts, _) = self.into_response().into_parts();
        let mut text = format!("HTTP/1.1 {}\r\n{more}", parts.status);
        for (name, value) in &parts.headers {
            // This module sets all of the values, and they are ASCII.
            text += &format!("{name}: {}\r\n", value.to_str().unwrap_or_default());
        }
        text += &format!("content-length: {}\r\n\r\n{body}", body.len());
        text.into_bytes()
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut response = (self.status(), self.line()).into_response();
        response.extensions_mut().insert(Explanation {
            field: self.text("field").map(ToOwned::to_owned),
            detail: self.detail().to_owned(),
        });
        let headers = response.headers_mut();
        headers.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/problem+json"),
        );
        let slug = self.kind.described().slug;
        if let Ok(link) = HeaderValue::from_str(&format!("<{PAGES}/{slug}>; rel=\"help\"")) {
            headers.insert(header::LINK, link);
        }
        if let Some(seconds) = self.retry_after {
            headers.insert(header::RETRY_AFTER, seconds.into());
        }
        if self.close {
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        headers.insert(
            HeaderName::from_static("x-content-type-options"),
            HeaderValue::from_static("nosniff"),
        );
        response
    }
}

impl From<LimitExceeded> for ApiError {
    fn from(full: LimitExceeded) -> Self {
        let (field, what) = match full.resource {
            Resource::Connections => ("connections", "open connections"),
            Resource::Waiting => ("waiting", "requests that wait for a job"),
            Resource::BodyBytes => ("body_bytes", "bytes of requests and responses in progress"),
        };
        let LimitExceeded {
            value,
            limit,
            retry_s,
            ..
        } = full;
        let problem = match full.scope {
            Scope::EndUser => Self::new(
                ErrorType::ClientBusy,
                format!(
                    "this end user would have {value} {what} at this node, but the limit is {limit}; wait for some to finish"
                ),
            ),
            Scope::Client => Self::new(
                ErrorType::ClientBusy,
                format!(
                    "this address would have {value} {what} at this node, but the limit is {limit}; wait for some to finish"
                ),
            ),
            Scope::Node => Self::new(
                ErrorType::NodeBusy,
                format!(
                    "this node would have {value} {what}, but the limit is {limit}; retry later or use another node"
                ),
            ),
        };
        problem
            .with("field", field)
            .with("value", value)
            .with("limit", limit)
            .retry_after(retry_s)
    }
}

impl From<Invalid> for ApiError {
    fn from(invalid: Invalid) -> Self {
        let detail = invalid.detail;
        let mut error = match invalid.kind {
            InvalidKind::Field => Self::new(ErrorType::InvalidRequest, detail),
            InvalidKind::NotAllowed => Self::new(ErrorType::NotAllowed, detail),
            InvalidKind::TooLarge => Self::new(ErrorType::TooLarge, detail),
            InvalidKind::EmptySource => Self::new(ErrorType::EmptySource, detail),
            InvalidKind::UnknownLanguage { known } => {
                Self::new(ErrorType::UnknownLanguage, detail).with("languages", known)
            }
            InvalidKind::UnknownProblem { name } => {
                Self::new(ErrorType::UnknownProblem, detail).with("problem", name)
            }
            InvalidKind::UnknownEnvironment { name } => {
                Self::new(ErrorType::UnknownEnvironment, detail).with("environment", name)
            }
            InvalidKind::UnknownFile { hash } => {
                Self::new(ErrorType::UnknownFile, detail).with("sha256", hash.to_string())
            }
        };
        for (name, member) in [("value", invalid.value), ("limit", invalid.limit)] {
            if let Some(member) = member {
                error = error.with(name, *member);
            }
        }
        error.with("field", invalid.field)
    }
}

impl From<submission::Error> for ApiError {
    fn from(error: submission::Error) -> Self {
        match error {
            submission::Error::Invalid(error) => error.into(),
            submission::Error::Jobs(error) => error.into(),
            submission::Error::Language(error) => error.into(),
            submission::Error::NotTried(_) => {
                Self::new(ErrorType::NotTried, error.to_string()).retry_after(10)
            }
            submission::Error::Files(error) => error.into(),
        }
    }
}

impl From<jobs::Error> for ApiError {
    fn from(error: jobs::Error) -> Self {
        let detail = error.to_string();
        match error {
            jobs::Error::KeyConflict { job } => Self::new(ErrorType::IdempotencyConflict,
                format!("{detail}; use a new key for a new request"),
            )
            .with("field", "Idempotency-Key")
            .with("job", job.to_string()),
            jobs::Error::QueueFull {
                jobs,
                limit,
                retry_s,
            } => Self::new(ErrorType::QueueFull,
                if jobs < limit {
                    format!("the batch does not fit in the queue, which has {jobs} of at most {limit} jobs; retry later or send a smaller batch")
                } else {
                    detail
                },
            )
            .with("field", "queue.jobs")
            .with("value", jobs)
            .with("limit", limit)
            .retry_after(retry_s),
            jobs::Error::QueueHeavy {
                bytes,
                limit,
                retry_s,
            } => Self::new(ErrorType::QueueFull,
                detail,
            )
            .with("field", "queue.bytes")
            .with("value", bytes)
            .with("limit", limit)
            .retry_after(retry_s),
            jobs::Error::QueueVaried { limit, retry_s } => Self::new(ErrorType::QueueFull, detail)
                .with("field", "requires")
                .with("value", limit)
                .with("limit", limit)
                .retry_after(retry_s),
            jobs::Error::OwnerBusy(busy) => Self::new(ErrorType::OwnerBusy,
                detail,
            )
            .with("field", busy.field)
            .with("value", busy.value)
            .with("limit", busy.limit)
            .retry_after(busy.retry_s),
            jobs::Error::TooManySessions { limit } => Self::new(ErrorType::TooManySessions, detail).with("limit", limit),
            jobs::Error::SessionQuota { bytes, limit } => Self::new(ErrorType::FileQuota, detail)
                .with("value", bytes)
                .with("limit", limit),
            jobs::Error::DiskFull(low) => Self::new(ErrorType::DiskFull,
                format!("{detail}; other nodes may still take jobs"),
            )
            .with("left_mib", low.left_mib)
            .retry(),
            jobs::Error::LanguageDisabled(language) => Self::new(ErrorType::LanguageDisabled,
                format!("{detail}; ask an admin to enable it"),
            )
            .with("field", "language")
            .with("language", language),
            jobs::Error::LanguageNotReady(language) => Self::new(ErrorType::LanguageNotReady,
                format!("{detail}; /v1/languages/{language} shows its status on each node"),
            )
            .with("field", "language")
            .with("language", language)
            .retry(),
            jobs::Error::NotFound(job) => Self::new(ErrorType::UnknownJob,
                detail,
            )
            .with("job", job.to_string()),
            jobs::Error::AlreadyFinished(job) => Self::new(ErrorType::AlreadyFinished,
                format!("{detail}, and a result never changes"),
            )
            .with("job", job.to_string()),
            jobs::Error::Unfinished(job) => Self::new(ErrorType::Unfinished,
                format!("{detail}; cancel it first, or wait for it to finish"),
            )
            .with("job", job.to_string()),
            jobs::Error::Undelivered(job) => Self::new(ErrorType::Undelivered,
                format!("{detail}; it can be removed once it is delivered, or has failed permanently"),
            )
            .with("job", job.to_string()),
            jobs::Error::OlderNodes => Self::new(ErrorType::OlderNodes,
                format!("{detail}; upgrade all nodes first, and try again a few seconds after the last one"),
            ),
            jobs::Error::NotDeliverable(job) => Self::new(ErrorType::NotDeliverable,
                detail,
            )
            .with("job", job.to_string()),
            jobs::Error::NoLeader | jobs::Error::Stopped => Self::new(ErrorType::NoQuorum,
                format!("{detail}; try again, at any node"),
            )
            .retry(),
            jobs::Error::Unknown { job } => Self::new(ErrorType::Unconfirmed,
                format!(
                    "{detail}: look for job {job}, or send the request again with the same Idempotency-Key"
                ),
            )
            .with("job", job.to_string())
            .retry(),
            jobs::Error::Ledger(_) => Self::new(ErrorType::NodeFailing,
                format!("{detail}; try another node"),
            )
            .retry(),
        }
    }
}

impl From<quorun_sessions::Error> for ApiError {
    fn from(error: quorun_sessions::Error) -> Self {
        use std::io::ErrorKind as Io;

        use quorun_sessions::Error;

        let detail = error.to_string();
        match error {
            Error::Unknown(id) => Self::new(ErrorType::UnknownSession, detail).with("session", id),
            Error::UnknownEnvironment { name, .. } => {
                Self::new(ErrorType::UnknownEnvironment, detail).with("environment", name)
            }
            Error::TooManyEnvironments(limit) => {
                Self::new(ErrorType::TooManyEnvironments, detail).with("limit", limit)
            }
            Error::EnvironmentExists(name) => {
                Self::new(ErrorType::EnvironmentExists, detail).with("environment", name)
            }
            Error::BuildKeyConflict(_) => {
                Self::new(ErrorType::IdempotencyConflict, detail).with("field", "Idempotency-Key")
            }
            Error::Parked => Self::new(ErrorType::SessionParked, detail),
            Error::Busy(job) | Error::AwaitsImage(job, _) => {
                Self::new(ErrorType::SessionBusy, detail).with("job", job.to_string())
            }
            Error::UnknownFile(path) => {
                let detail = format!("the session has no file {}", quoted(&path));
                Self::new(ErrorType::UnknownSessionFile, detail).with("path", path)
            }
            Error::Path { path, kind, .. } => {
                let kind = match kind {
                    Io::NotFound => ErrorType::UnknownSessionFile,
                    Io::PermissionDenied | Io::ReadOnlyFilesystem => ErrorType::PermissionDenied,
                    Io::IsADirectory | Io::NotADirectory | Io::AlreadyExists => {
                        ErrorType::WrongPathType
                    }
                    _ => return Self::invalid("path", detail),
                };
                Self::new(kind, detail).with("path", path)
            }
            Error::PortClosed(_) => Self::new(ErrorType::PortClosed, detail),
            Error::Container(_) => Self::new(ErrorType::ContainerFailed, detail).retry(),
            Error::AttemptsLost(_) => Self::new(ErrorType::AttemptsLost, detail).retry(),
            Error::Damaged(_) => Self::new(ErrorType::Internal, detail),
            Error::Overloaded(full) => full.into(),
            Error::Invalid(error) => error.into(),
            Error::Submission(error) => error.into(),
            Error::Jobs(error) => error.into(),
            Error::Files(error) => error.into(),
        }
    }
}

impl From<files::Error> for ApiError {
    fn from(error: files::Error) -> Self {
        use files::Error;

        let detail = error.to_string();
        match error {
            Error::NotFound(hash) => {
                Self::new(ErrorType::UnknownFile, detail).with("sha256", hash.to_string())
            }
            Error::Needed { .. } => Self::new(ErrorType::FileNeeded, detail),
            Error::WrongHash(hash) => Self::new(
                ErrorType::WrongHash,
                format!(
                    "the body has the SHA-256 {hash}, not the one in the path; nothing was stored"
                ),
            )
            .with("field", "body")
            .with("sha256", hash.to_string()),
            Error::Quota { size, bytes, limit } | Error::Share { size, bytes, limit } => {
                Self::new(ErrorType::FileQuota, detail)
                    .with("value", bytes.saturating_add(size))
                    .with("limit", limit)
            }
            Error::NoProblem(name) => {
                Self::new(ErrorType::UnknownProblem, detail).with("problem", name)
            }
            Error::ProblemChanged { name, version } => Self::new(ErrorType::ProblemChanged, detail)
                .with("problem", name)
                .with("version", version),
            Error::TooManyProblems(limit) => {
                Self::new(ErrorType::TooManyProblems, detail).with("limit", limit)
            }
            Error::TooFewCopies { copies, needed, .. } => {
                Self::new(ErrorType::FileNotStored, detail)
                    .with("value", copies)
                    .with("limit", needed)
                    .retry()
            }
            Error::NotStored(_) => Self::new(ErrorType::FileNotStored, detail).retry(),
            Error::Unavailable(hash)
            | Error::NotCopied { hash, .. }
            | Error::Damaged { hash, .. } => Self::new(ErrorType::FileUnavailable, detail)
                .with("sha256", hash.to_string())
                .retry(),
            Error::DiskFull => Self::new(ErrorType::DiskFull, detail).retry(),
            Error::Disk(_) => Self::new(ErrorType::NodeFailing, detail).retry(),
            Error::Unconfirmed => Self::new(
                ErrorType::Unconfirmed,
                format!("{detail}; it is safe to retry"),
            )
            .retry(),
            Error::Cluster(error) => error.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_errors_have_error_types() {
        use jobs::Error;

        let job = quorun_model::JobId::from_slice(&[1; 16]).unwrap();
        for (error, kind) in [
            (Error::KeyConflict { job }, ErrorType::IdempotencyConflict),
            (Error::NotFound(job), ErrorType::UnknownJob),
            (Error::AlreadyFinished(job), ErrorType::AlreadyFinished),
            (Error::Unfinished(job), ErrorType::Unfinished),
            (Error::Undelivered(job), ErrorType::Undelivered),
            (Error::OlderNodes, ErrorType::OlderNodes),
            (Error::NotDeliverable(job), ErrorType::NotDeliverable),
            (Error::NoLeader, ErrorType::NoQuorum),
            (Error::Stopped, ErrorType::NoQuorum),
            (Error::Unknown { job }, ErrorType::Unconfirmed),
            (
                Error::Ledger(quorun_engine::ledger::ReadFailed::Stopped),
                ErrorType::NodeFailing,
            ),
            (
                Error::LanguageDisabled("a".to_owned()),
                ErrorType::LanguageDisabled,
            ),
            (
                Error::LanguageNotReady("a".to_owned()),
                ErrorType::LanguageNotReady,
            ),
        ] {
            let problem = ApiError::from(error);
            assert_eq!(problem.kind, kind);
            assert_eq!(
                problem.retry_after.is_some(),
                kind.described().retry,
                "{kind:?}"
            );
            let body = problem.to_json();
            assert_eq!(body["type"], kind.uri());
            let mut names = body.as_object().unwrap().keys();
            let usual = ["type", "title", "status", "detail"];
            assert!(names.all(|name| kind.has(name) || usual.contains(&name.as_str())));
        }
    }

    #[test]
    fn long_values_are_shortened() {
        assert_eq!(cut("aéb", 3), "aéb");
        assert_eq!(cut("aéb", 2), "aé…");
        for text in ["", "abcde", "ébcdé"] {
            assert_eq!(without_middle(text.to_owned(), 2, 3), text);
        }
        assert_eq!(without_middle("éàcdefé".to_owned(), 2, 3), "éà…efé");
        let problem = ApiError::invalid(&"f".repeat(1000), "d".repeat(10_000));
        let body = problem.with("value", "v".repeat(1000)).to_json();
        let length = |name: &str| body[name].as_str().map(|text| text.chars().count());
        assert_eq!(length("detail"), Some(801));
        assert_eq!(length("field"), Some(201));
        assert_eq!(length("value"), Some(101));
    }

    #[test]
    fn failed_container_asks_for_a_retry() {
        let broken = std::io::Error::from(std::io::ErrorKind::BrokenPipe);
        let error = ApiError::from(quorun_sessions::Error::from(broken));
        assert!(error.is(ErrorType::ContainerFailed));
        assert_eq!(error.into_response().headers()[header::RETRY_AFTER], "1");
    }
}
