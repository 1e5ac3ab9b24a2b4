//! Request bodies: size and time limits, character encodings, and JSON errors that name the field.

use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, header};
use http_body::Body as _;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use quorun_api::bounded;
use quorun_text as text;
use serde::Deserialize as _;
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor,
};
use serde_json::Value;
use serde_json::value::RawValue;
use serde_path_to_error::Segment;

use super::{suggestions, values};
use crate::error::{ApiError, ErrorType, cut};

/// Number of bytes and time for which a rejected body is still read. A client that sends its whole
/// body before it reads the response would otherwise get a connection error instead of the reason.
const DISCARD_BYTES: usize = 16 * 1024 * 1024;
const DISCARD_TIME: Duration = Duration::from_secs(5);

/// Maximum size of a rejected request's body that is read and discarded, in bytes, so that the
/// connection can be reused. With a larger body, the connection is closed.
const SMALL: u64 = 16 << 10;
/// Maximum time for reading that body.
const SMALL_TIME: Duration = Duration::from_secs(1);

/// Maximum time for a body to arrive. It limits how long a slow client can hold memory.
const BODY_TIME: Duration = Duration::from_secs(30);

/// Reads a small JSON body, for which no memory is reserved, and converts it to UTF-8.
pub async fn read(headers: &HeaderMap, body: Body, limit: usize) -> Result<Bytes, ApiError> {
    let bytes = as_utf8(headers, body, limit).await?;
    values::check(&bytes, values::MOST)?;
    Ok(bytes)
}

/// Reads a JSON body and converts it to UTF-8, as its byte-order mark says.
pub(super) async fn as_utf8(
    headers: &HeaderMap,
    body: Body,
    limit: usize,
) -> Result<Bytes, ApiError> {
    let bytes = raw(headers, body, limit).await?;
    let decoded = text::decode(&bytes, None).map_err(|error| {
        let error = why_not_text(headers, &error);
        ApiError::new(ErrorType::NotJson, format!("the body {error}")).with("field", "body")
    })?;
    Ok(match decoded {
        Cow::Borrowed(text) => bytes.slice_ref(text.as_bytes()),
        Cow::Owned(text) => text.into(),
    })
}

/// Says why a body is no text. The declared `charset` only improves this message, because clients
/// often declare one by default.
pub fn why_not_text(headers: &HeaderMap, error: &text::NotText) -> String {
    match charset(headers) {
        Some(name) if !name.eq_ignore_ascii_case("utf-8") => {
            format!("is declared as {name}; save it as UTF-8")
        }
        _ => error.to_string(),
    }
}

/// Returns the `charset` that the client declares for its body.
fn charset(headers: &HeaderMap) -> Option<&str> {
    let content_type = headers.get(header::CONTENT_TYPE)?.to_str().ok()?;
    let mut parameters = content_type.split(';').skip(1);
    let value = parameters.find_map(|parameter| {
        let (name, value) = parameter.split_once('=')?;
        let named = name.trim().eq_ignore_ascii_case("charset");
        named.then(|| value.trim().trim_matches('"'))
    });
    value.filter(|value| !value.is_empty())
}

/// Returns whether the declared content type begins with `kind`.
fn is_declared(headers: &HeaderMap, kind: &str) -> bool {
    let content_type = headers.get(header::CONTENT_TYPE);
    let declared = content_type.map_or(&[][..], HeaderValue::as_bytes);
    declared
        .get(..kind.len())
        .is_some_and(|start| start.eq_ignore_ascii_case(kind.as_bytes()))
}

/// Returns whether the body consists of `name=value&…` pairs with at least one percent escape.
///
/// curl declares every body to be a form, so the content decides. No JSON looks like this, and no
/// program that does anything.
fn is_encoded_form(headers: &HeaderMap, body: &[u8]) -> bool {
    let is_escape = |behind: &[u8]| {
        let digits = behind.get(..2);
        digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
    };
    let is_part = |part: &[u8]| {
        let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"*-._+%".contains(byte);
        let mut escapes = part.split(|byte| *byte == b'%').skip(1);
        part.iter().all(is_plain) && escapes.all(is_escape)
    };
    let is_pair = |pair: &[u8]| {
        let mut parts = pair.splitn(2, |byte| *byte == b'=');
        let name = parts.next().unwrap_or_default();
        !name.is_empty() && is_part(name) && parts.next().is_some_and(is_part)
    };
    is_declared(headers, "application/x-www-form-urlencoded")
        && body.contains(&b'%')
        && body.split(|byte| *byte == b'&').all(is_pair)
}

fn a_form(sent_by: &str) -> ApiError {
    let detail = format!(
        "the body is a form, as sent by {sent_by}; send the source code as the raw body: curl --data-binary @FILE"
    );
    ApiError::new(ErrorType::FormBody, detail).with("field", header::CONTENT_TYPE.as_str())
}

/// Reads a body of at most `limit` bytes that is not an encoded form.
pub async fn raw(headers: &HeaderMap, body: Body, limit: usize) -> Result<Bytes, ApiError> {
    let bytes = whole(headers, body, limit).await?;
    if is_encoded_form(headers, &bytes) {
        return Err(a_form("a web page or curl --data-urlencode"));
    }
    Ok(bytes)
}

/// Reads a body of at most `limit` bytes. A larger body is rejected and not kept in memory. Whoever
/// parses it must check its [`values`] first.
pub async fn whole(headers: &HeaderMap, mut body: Body, limit: usize) -> Result<Bytes, ApiError> {
    let too_large = |size: Option<u64>| {
        let problem = ApiError::too_large("body", limit as u64);
        match size {
            Some(size) => problem.with("value", size),
            None => problem,
        }
    };
    let announced = headers
        .get(header::CONTENT_LENGTH)
        .and_then(|v| v.to_str().ok()?.parse::<u64>().ok());
    if announced.is_some_and(|length| length > limit as u64) {
        // A client that sent `Expect: 100-continue` does not send the body after an error.
        if !headers.contains_key(header::EXPECT) {
            discard(body).await;
        }
        return Err(too_large(announced));
    }
    if let Err(problem) = check_encoding(headers) {
        discard(body).await;
        return Err(problem);
    }
    let arriving = Limited::new(&mut body, limit).collect();
    let Ok(arrived) = tokio::time::timeout(BODY_TIME, arriving).await else {
        return Err(too_slow(&format!(
            "the body took longer than {BODY_TIME:?}"
        )));
    };
    match arrived {
        Ok(collected) => Ok(collected.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => {
            discard(body).await;
            Err(too_large(None))
        }
        Err(error) => Err(broken_off(&error)),
    }
}

/// Returns an error if the body is not sent as it is.
pub fn check_encoding(headers: &HeaderMap) -> Result<(), ApiError> {
    if is_declared(headers, "multipart/") {
        return Err(a_form("curl -F"));
    }
    let encoding = headers.get(header::CONTENT_ENCODING);
    let Some(encoding) =
        encoding.filter(|encoding| !encoding.as_bytes().eq_ignore_ascii_case(b"identity"))
    else {
        return Ok(());
    };
    Err(ApiError::new(
        ErrorType::EncodedBody,
        "the body has a Content-Encoding; send it uncompressed",
    )
    .with("field", header::CONTENT_ENCODING.as_str())
    .with("value", String::from_utf8_lossy(encoding.as_bytes())))
}

fn too_slow(detail: &str) -> ApiError {
    ApiError::new(ErrorType::SlowBody, detail)
        .with("field", "body")
        .with("limit", BODY_TIME.as_secs())
}

fn broken_off(error: &impl fmt::Display) -> ApiError {
    let detail = format!("the body is incomplete: {error}");
    ApiError::new(ErrorType::IncompleteBody, detail).with("field", "body")
}

/// Returns the next piece of a body that is not kept in memory, or `None` at its end.
pub async fn next_piece(body: &mut Body) -> Result<Option<Bytes>, ApiError> {
    loop {
        let Ok(frame) = tokio::time::timeout(BODY_TIME, body.frame()).await else {
            return Err(too_slow(&format!("the upload stalled for {BODY_TIME:?}")));
        };
        match frame.transpose().map_err(|error| broken_off(&error))? {
            None => return Ok(None),
            Some(frame) => {
                if let Ok(piece) = frame.into_data() {
                    return Ok(Some(piece));
                }
            }
        }
    }
}

/// Returns the length of the body, if the client declares it.
pub fn length(headers: &HeaderMap) -> Option<u64> {
    headers
        .get(header::CONTENT_LENGTH)?
        .to_str()
        .ok()?
        .parse()
        .ok()
}

/// Completes the rejection of a request whose body was not read: discards a small body, or has the
/// connection closed.
pub async fn reject(problem: ApiError, headers: &HeaderMap, mut body: Body) -> ApiError {
    if body.is_end_stream() {
        return problem;
    }
    let asks_first = headers.contains_key(header::EXPECT);
    if asks_first || length(headers).is_none_or(|length| length > SMALL) {
        return problem.close();
    }
    let rest = async { while let Some(Ok(_)) = body.frame().await {} };
    match tokio::time::timeout(SMALL_TIME, rest).await {
        Ok(()) => problem,
        Err(_) => problem.close(),
    }
}

/// Reads and discards the rest of a body, within the limits of size and time.
async fn discard(mut body: Body) {
    let rest = async {
        let mut read = 0;
        while let Some(Ok(frame)) = body.frame().await {
            read += frame.data_ref().map_or(0, Bytes::len);
            if read > DISCARD_BYTES {
                return;
            }
        }
    };
    // The response is the same whether the rest has arrived or the time is up.
    let _ = tokio::time::timeout(DISCARD_TIME, rest).await;
}

/// Parses a JSON object.
///
/// Invalid JSON results in status 400. JSON that does not match `T` results in status 422, with the
/// name of the field.
pub fn json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ApiError> {
    // serde would also accept an array with the values of the fields in order.
    if bytes.trim_ascii_start().first() != Some(&b'{') {
        return match serde_json::from_slice::<IgnoredAny>(bytes) {
            Ok(_) => Err(ApiError::invalid(
                "body",
                "the body should be a JSON object",
            )),
            Err(error) => Err(not_json(&error)),
        };
    }
    let mut deserializer = serde_json::Deserializer::from_slice(bytes);
    let value = serde_path_to_error::deserialize(&mut deserializer).map_err(|error| {
        if error.inner().is_data() || is_no_word(bytes, error.inner()) {
            of_another_shape(bytes, &error)
        } else {
            not_json(error.inner())
        }
    })?;
    deserializer.end().map_err(|error| not_json(&error))?;
    Ok(value)
}

/// Start of the message of `serde_json` for an enum whose value is no string.
const NO_WORD: &str = "expected value";

/// Returns whether valid JSON has another type in the place of an enum, which `serde_json` reports as
/// a syntax error.
fn is_no_word(bytes: &[u8], error: &serde_json::Error) -> bool {
    error.to_string().starts_with(NO_WORD) && serde_json::from_slice::<IgnoredAny>(bytes).is_ok()
}

/// Top-level fields that may hold secrets. Errors do not echo values from them, nor from a wrong
/// value in their place.
const SECRET: [&str; 3] = ["callback", "env", "zygote"];

fn of_another_shape(
    bytes: &[u8],
    error: &serde_path_to_error::Error<serde_json::Error>,
) -> ApiError {
    let (path, message) = (error.path(), error.inner().to_string());
    let named = |what: &str| {
        let name = message.strip_prefix(what)?.split('`').nth(1)?;
        Some(name.to_owned())
    };
    let mut field = path.to_string();
    let of_field = ["missing field ", "duplicate field "]
        .iter()
        .find_map(|what| named(what));
    let absent = of_field.is_some() || message.starts_with("unknown field ");
    if let Some(name) = of_field
        && path
            .iter()
            .next_back()
            .is_none_or(|last| !is_key(last, &name))
    {
        field = match field.as_str() {
            "." => name,
            _ => format!("{field}.{name}"),
        };
    }
    // The error cannot name a field without a name.
    if matches!(field.as_str(), "." | "") {
        field = "body".to_owned();
    }
    if let Some((count, most)) = bounded::too_many(&message) {
        return ApiError::too_long(&field, count, most, "items");
    }
    let root = path.iter().next();
    let secret = root.is_some_and(|root| SECRET.iter().any(|name| is_key(root, name)));
    let name = cut(&field, 200);
    let detail = translate(&name, &message, secret);
    let problem = ApiError::invalid(&field, detail);
    match value_at(bytes, path) {
        Some(value) if !secret && !absent => problem.with("value", value),
        _ => problem,
    }
}

/// Translates a message of serde: describes what is wrong with the field and what is expected.
fn translate(field: &str, message: &str, secret: bool) -> String {
    let message = message.rsplit_once(" at line ").map_or(message, |(m, _)| m);
    if message.starts_with("missing field ") {
        return format!("{field} is missing");
    }
    if message == NO_WORD {
        return format!("{field} should be a string");
    }
    if message.starts_with("duplicate field ") {
        return format!("{field} is given twice; send it once");
    }
    if message.starts_with("unknown field ") {
        let last = field.rsplit('.').next().unwrap_or(field);
        let known = message.rsplit_once("`, expected ").map_or("", |(_, k)| k);
        let known: Vec<&str> = known.split('`').skip(1).step_by(2).collect();
        return match suggestions::field(last, &known) {
            Some(meant) => format!("{field}: unknown field; did you mean {meant}?"),
            None if known.is_empty() => format!("{field}: unknown field"),
            None => format!("{field}: unknown field; valid fields: {}", known.join(", ")),
        };
    }
    let Some((there, expected)) = message.rsplit_once(", expected ") else {
        return format!("{field}: {message}");
    };
    let expected = match expected {
        "u8" => "a whole number from 0 to 255",
        "u16" => "a whole number from 0 to 65535",
        "u32" => "a whole number from 0 to 4294967295",
        "u64" | "usize" => "a whole number from 0",
        "f32" | "f64" => "a number",
        "a boolean" => "true or false",
        "a sequence" => "a list",
        "a map" => "an object",
        other if other.starts_with("struct ") => "an object",
        other => other,
    };
    let there = there.split_once(": ").map_or(there, |(_, there)| there);
    let there = match there.split([' ', '`']).next().unwrap_or_default() {
        "map" => "an object",
        "sequence" => "a list",
        "string" => "a string",
        "null" | "unit" => "null",
        _ if secret => "that",
        _ => there.split('`').nth(1).unwrap_or("that"),
    };
    format!("{field} should be {expected}, not {there}")
}

fn is_key(segment: &Segment, name: &str) -> bool {
    matches!(segment, Segment::Map { key } if key == name)
}

/// Returns the value at a path of a JSON text, if it is neither a list nor an object.
fn value_at(bytes: &[u8], path: &serde_path_to_error::Path) -> Option<Value> {
    let path: Vec<&Segment> = path.iter().collect();
    let mut found = None;
    let search = ValueSearch {
        path: &path,
        found: &mut found,
    };
    // Parsing stops with an error once the value is found, because the rest is not needed.
    let _ = search.deserialize(&mut serde_json::Deserializer::from_slice(bytes));
    found.filter(|value| !value.is_array() && !value.is_object())
}

/// Finds one value of a JSON text without keeping the others.
struct ValueSearch<'a> {
    path: &'a [&'a Segment],
    found: &'a mut Option<Value>,
}

impl<'de> DeserializeSeed<'de> for ValueSearch<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        if self.path.is_empty() {
            let raw = <&RawValue>::deserialize(deserializer)?.get();
            if !raw.starts_with(['[', '{']) {
                *self.found = serde_json::from_str(raw).ok();
            }
            return Ok(());
        }
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ValueSearch<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("what the path leads through")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let Some((first, path)) = self.path.split_first() else {
            return Ok(());
        };
        while let Some(key) = map.next_key::<Cow<'_, str>>()? {
            if is_key(first, &key) {
                let found = self.found;
                return map.next_value_seed(ValueSearch { path, found });
            }
            map.next_value::<IgnoredAny>()?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        let Some((Segment::Seq { index }, path)) = self.path.split_first() else {
            return Ok(());
        };
        for _ in 0..*index {
            if list.next_element::<IgnoredAny>()?.is_none() {
                return Ok(());
            }
        }
        let found = self.found;
        list.next_element_seed(ValueSearch { path, found })?;
        Ok(())
    }
}

fn not_json(error: &serde_json::Error) -> ApiError {
    ApiError::new(
        ErrorType::NotJson,
        format!("the body cannot be parsed as JSON in UTF-8: {error}"),
    )
    .with("field", "body")
}

#[cfg(test)]
mod tests {
    use futures::{StreamExt, stream};

    use quorun_api::submission::JobRequest;

    use super::*;

    #[test]
    fn errors_suggest_known_fields() {
        for (job, says) in [
            (
                r#"{"source_code":"1"}"#,
                "source_code: unknown field; did you mean source?",
            ),
            (
                r#"{"input":"1"}"#,
                "input: unknown field; did you mean stdin?",
            ),
            (
                r#"{"tests":[{"expected_output":"1"}]}"#,
                "tests[0].expected_output: unknown field; did you mean expected?",
            ),
            (
                r#"{"limits":{"time_limit":1}}"#,
                "limits.time_limit: unknown field; did you mean cpu_ms?",
            ),
            (r#"{"source":"1"}"#, "language is missing"),
            (
                r#"{"limits":{"cpu_ms":"`1`, expected x"}}"#,
                "limits.cpu_ms should be a whole number from 0, not a string",
            ),
            (
                r#"{"limits":{"cpu_ms":-5}}"#,
                "limits.cpu_ms should be a whole number from 0, not -5",
            ),
            (r#"{"limits":7}"#, "limits should be an object, not 7"),
            (r#"{"language":7}"#, "language should be a string, not 7"),
            (
                r#"{"callback":77777}"#,
                "callback should be an object, not that",
            ),
            (
                r#"{"interactive":"yes"}"#,
                "interactive should be true or false, not a string",
            ),
            (
                r#"{"args":{}}"#,
                "args should be a list of at most 256, not an object",
            ),
        ] {
            let problem = json::<JobRequest>(job.as_bytes()).unwrap_err().to_json();
            assert_eq!(problem["detail"], says, "{job}");
        }
    }

    #[tokio::test]
    async fn json_accepts_every_unicode_encoding() {
        let text = r#"{"a": "é"}"#;
        let marked = format!("\u{feff}{text}");
        let wide = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
        let saved: [Vec<u8>; 4] = [
            text.into(),
            marked.as_str().into(),
            wide(u16::to_le_bytes),
            wide(u16::to_be_bytes),
        ];
        let mut headers = HeaderMap::new();
        let declared = "application/json; charset=\"ISO-8859-1\"";
        headers.insert(header::CONTENT_TYPE, declared.parse().unwrap());
        for saved in saved {
            let read = read(&headers, saved.into(), 100).await.unwrap();
            assert_eq!(read, text);
        }
        let latin = read(&headers, b"{\"a\": \"\xe9\"}"[..].into(), 100).await;
        let problem = latin.unwrap_err().to_json();
        let says = "the body is declared as ISO-8859-1; save it as UTF-8";
        assert_eq!(problem["detail"], says, "{problem}");
    }

    #[tokio::test]
    async fn rejects_forms_with_advice() {
        let mut headers = HeaderMap::new();
        let form = "Multipart/Form-Data; boundary=x";
        headers.insert(header::CONTENT_TYPE, form.parse().unwrap());
        let problem = raw(&headers, "--x".into(), 100).await.unwrap_err();
        assert_eq!(problem.status(), 415);
        let detail = problem.to_json()["detail"].to_string();
        assert!(detail.contains("--data-binary"), "{detail}");
        // curl also declares the body of `-d` and `--data-binary` to be a form.
        let form = "application/x-www-form-urlencoded";
        headers.insert(header::CONTENT_TYPE, form.parse().unwrap());
        for (body, is_form) in [
            ("source=print%281%29%0D%0A", true),
            ("language=python&source=print%281%29&stdin=", true),
            ("print(1)", false),
            ("a=1", false),
            ("print(7%2)", false),
            ("a=7%x", false),
            ("a=7%2", false),
            ("%41", false),
            ("{\"source\":\"%41\"}", false),
        ] {
            let read = raw(&headers, body.into(), 100).await;
            assert_eq!(read.is_err(), is_form, "{body}");
        }
    }

    fn body(chunks: Vec<Result<&'static str, std::io::Error>>, ends: bool) -> Body {
        let chunks = stream::iter(chunks);
        if ends {
            Body::from_stream(chunks)
        } else {
            Body::from_stream(chunks.chain(stream::pending()))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn bodies_are_limited_in_size_and_time() {
        let whole = read(&HeaderMap::new(), body(vec![Ok("ab"), Ok("c")], true), 3).await;
        assert_eq!(whole.unwrap(), "abc");
        let broken = std::io::Error::other("broken");
        for (body, kind) in [
            (body(vec![Ok("abcd")], true), ErrorType::TooLarge),
            (body(vec![Ok("ab"), Ok("cd")], false), ErrorType::TooLarge),
            (body(vec![Ok("ab")], false), ErrorType::SlowBody),
            (
                body(vec![Ok("ab"), Err(broken)], true),
                ErrorType::IncompleteBody,
            ),
        ] {
            let problem = read(&HeaderMap::new(), body, 3).await.unwrap_err();
            assert_eq!(problem.to_json()["type"], kind.uri());
            assert_eq!(problem.to_json()["field"], "body");
        }
    }
}
