//! The Connect protocol with JSON, as far as E2B's clients use it. A stream consists of frames: a byte
//! of flags, the length of the message in four bytes, and the message.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::{HeaderMap, StatusCode, header};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use quorun_http::error::ApiError;
use quorun_http::request::body;

const COMPRESSED: u8 = 1;
/// Flag of the last frame.
const LAST: u8 = 2;
/// Length of what precedes a message.
pub const HEAD: usize = 5;

/// Returns the word for an error with this status.
pub const fn code(status: StatusCode) -> &'static str {
    match status {
        StatusCode::BAD_REQUEST => "invalid_argument",
        StatusCode::UNAUTHORIZED => "unauthenticated",
        StatusCode::FORBIDDEN => "permission_denied",
        StatusCode::NOT_FOUND => "not_found",
        StatusCode::CONFLICT => "already_exists",
        StatusCode::GONE => "data_loss",
        StatusCode::PAYLOAD_TOO_LARGE
        | StatusCode::INSUFFICIENT_STORAGE
        | StatusCode::TOO_MANY_REQUESTS => "resource_exhausted",
        StatusCode::NOT_IMPLEMENTED => "unimplemented",
        StatusCode::BAD_GATEWAY | StatusCode::SERVICE_UNAVAILABLE => "unavailable",
        StatusCode::GATEWAY_TIMEOUT => "deadline_exceeded",
        _ => "internal",
    }
}

fn frame(flags: u8, message: &Value) -> Bytes {
    let message = message.to_string();
    let length = u32::try_from(message.len()).unwrap_or(u32::MAX);
    [&[flags][..], &length.to_be_bytes(), message.as_bytes()]
        .concat()
        .into()
}

/// Returns a message of a stream.
pub fn message(message: &Value) -> Bytes {
    frame(0, message)
}

/// Returns the end of a stream, with an error if there was one.
pub fn end(error: Option<(StatusCode, &str)>) -> Bytes {
    let error =
        error.map(|(status, text)| json!({ "error": { "code": code(status), "message": text } }));
    frame(LAST, &error.unwrap_or_else(|| json!({})))
}

/// Returns a stream.
pub fn stream(body: Body) -> Response {
    ([(header::CONTENT_TYPE, "application/connect+json")], body).into_response()
}

/// Returns a stream that consists of an error. Its status is 200, because clients look for errors only
/// in the stream.
pub fn failed(status: StatusCode, text: &str) -> Response {
    stream(end(Some((status, text))).into())
}

/// Returns the time within which a client wants its call to end, in milliseconds.
pub fn timeout_ms(headers: &HeaderMap) -> Option<u64> {
    let asked = headers.get("connect-timeout-ms")?;
    asked.to_str().ok()?.parse().ok()
}

/// Reads the only message of a stream.
pub fn read<T: DeserializeOwned>(stream: &[u8]) -> Result<T, ApiError> {
    let wrong = |text: &str| ApiError::invalid("body", text);
    let (head, message) = stream
        .split_first_chunk::<HEAD>()
        .ok_or_else(|| wrong("the body has no message of Connect"))?;
    let [flags, length @ ..] = *head;
    if flags & COMPRESSED != 0 {
        return Err(wrong("the message is compressed; send it as it is"));
    }
    let length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
    let message = message
        .get(..length)
        .ok_or_else(|| wrong("the message is shorter than its length says"))?;
    body::json(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_framed() {
        let shown = json!({ "a": 1 });
        let framed = message(&shown);
        assert_eq!(&framed[..], b"\0\0\0\0\x07{\"a\":1}");
        assert_eq!(read::<Value>(&framed).unwrap(), shown);
        let end = end(Some((StatusCode::NOT_FOUND, "gone")));
        assert_eq!(
            (end[0], &end[HEAD..]),
            (
                2,
                &br#"{"error":{"code":"not_found","message":"gone"}}"#[..]
            )
        );
        for wrong in [
            &b""[..],
            b"\0\0\0\0",
            b"\0\0\0\0\x03{}",
            b"\x01\0\0\0\x02{}",
            b"\0\0\0\0\x02[]",
        ] {
            assert!(read::<Value>(wrong).is_err(), "{wrong:?}");
        }
    }
}
