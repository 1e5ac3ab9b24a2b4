//! The form of requests, and the errors of the protocol.

use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::{HeaderMap, StatusCode};
use quorun_api::mcp::{CAPABILITIES, MODERN, VERSION};
use serde_json::{Map, Value, json};

use quorun_http::render::json::Json;

/// Revisions with a handshake, the newest first.
pub const LEGACY: [&str; 3] = ["2025-11-25", "2025-06-18", "2025-03-26"];
/// Extension for calls that go on as tasks.
pub const TASKS: &str = "io.modelcontextprotocol/tasks";

/// Error of the protocol.
#[derive(Debug)]
pub struct Fault {
    pub status: StatusCode,
    code: i64,
    message: String,
    data: Option<Value>,
}

impl Fault {
    pub fn new(status: StatusCode, code: i64, message: impl Into<String>) -> Self {
        Self {
            status,
            code,
            message: message.into(),
            data: None,
        }
    }

    /// Error for parameters of the wrong form.
    pub fn parameters(message: impl Into<String>) -> Self {
        Self::new(StatusCode::OK, -32602, message)
    }

    /// Error for a client that asks about a task, but has not declared that it knows tasks.
    pub fn needs_tasks() -> Self {
        Self {
            data: Some(json!({ "requiredCapabilities": { "extensions": { TASKS: {} } } })),
            ..Self::new(
                StatusCode::BAD_REQUEST,
                -32021,
                format!("the client has not declared the extension {TASKS}"),
            )
        }
    }

    pub fn into_message(self, id: &Value) -> Value {
        let mut error = json!({ "code": self.code, "message": self.message });
        if let Some(data) = self.data {
            error["data"] = data;
        }
        json!({ "jsonrpc": "2.0", "id": id, "error": error })
    }

    pub fn answer(self, id: &Value) -> Response {
        (self.status, Json(self.into_message(id))).into_response()
    }
}

/// A request whose form is valid.
#[derive(Debug)]
pub struct Request {
    pub method: String,
    pub params: Map<String, Value>,
    /// True for the revision whose requests stand alone.
    pub modern: bool,
}

impl Request {
    /// Validates a message and its headers.
    pub fn new(message: &Value, headers: &HeaderMap) -> Result<Self, Fault> {
        let bad = |code, text: String| Fault::new(StatusCode::BAD_REQUEST, code, text);
        let method = message.get("method").and_then(Value::as_str);
        let method = method.filter(|_| message["jsonrpc"] == "2.0");
        let method = method.ok_or_else(|| bad(-32600, "not a JSON-RPC request".to_owned()))?;
        let params = message.get("params").and_then(Value::as_object);
        let meta = params.and_then(|params| params.get("_meta")?.as_object());
        let version = meta
            .and_then(|meta| meta.get(VERSION))
            .and_then(Value::as_str);
        let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let named = header("mcp-protocol-version");
        let request = |modern| Self {
            method: method.to_owned(),
            params: params.cloned().unwrap_or_default(),
            modern,
        };
        let Some(version) = version else {
            return match named {
                _ if method == "initialize" => Ok(request(false)),
                Some(MODERN) => Err(bad(-32602, format!("_meta has no {VERSION}"))),
                Some(named) if !LEGACY.contains(&named) => Err(unsupported(named)),
                _ => Ok(request(false)),
            };
        };
        // A header with another version is a mismatch, which is reported below.
        if version != MODERN && named.is_none_or(|named| named == version) {
            return Err(unsupported(version));
        }
        if !meta.is_some_and(|meta| meta.contains_key(CAPABILITIES)) {
            return Err(bad(-32602, format!("_meta has no {CAPABILITIES}")));
        }
        for (name, expected) in quorun_api::mcp::headers(message) {
            let given = header(name).map(decoded);
            if expected.is_some() && given.as_deref() != expected {
                let text = format!("the header {name} differs from the body, or is missing");
                return Err(bad(-32020, text));
            }
        }
        Ok(request(true))
    }

    /// Returns whether the client knows tasks.
    pub fn knows_tasks(&self) -> bool {
        let extensions = &self
            .params
            .get("_meta")
            .map(|meta| &meta[CAPABILITIES]["extensions"]);
        self.modern && extensions.is_some_and(|extensions| extensions.get(TASKS).is_some())
    }

    /// Adds what results of the current revision have.
    pub fn complete(&self, mut result: Value) -> Value {
        if self.modern {
            result["resultType"] = "complete".into();
        }
        result
    }
}

fn unsupported(version: &str) -> Fault {
    let mut fault = Fault::new(
        StatusCode::BAD_REQUEST,
        -32022,
        "unsupported protocol version",
    );
    fault.data = Some(json!({ "supported": [MODERN], "requested": version }));
    fault
}

/// Decodes a header, whose value may be in base64.
fn decoded(value: &str) -> String {
    let encoded = value
        .strip_prefix("=?base64?")
        .and_then(|rest| rest.strip_suffix("?="));
    let bytes = encoded.and_then(|text| BASE64.decode(text).ok());
    let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
    text.unwrap_or_else(|| value.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        let pairs = pairs
            .iter()
            .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        pairs
            .collect::<Vec<(http::HeaderName, http::HeaderValue)>>()
            .into_iter()
            .collect()
    }

    #[test]
    fn headers_agree_with_body() {
        let message = |version: &str| {
            json!({
                "jsonrpc": "2.0", "id": 1, "method": "tools/call",
                "params": { "name": "run_code", "_meta": { VERSION: version, CAPABILITIES: { "extensions": { TASKS: {} } } } },
            })
        };
        let code = |message: &Value, pairs: &[(&'static str, &str)]| {
            Request::new(message, &headers(pairs))
                .map(|request| request.knows_tasks())
                .map_err(|fault| fault.code)
        };
        let version = ("mcp-protocol-version", MODERN);
        let (method, name) = (("mcp-method", "tools/call"), ("mcp-name", "run_code"));
        assert_eq!(code(&message(MODERN), &[version, method, name]), Ok(true));
        let encoded = ("mcp-name", "=?base64?cnVuX2NvZGU=?=");
        assert_eq!(
            code(&message(MODERN), &[version, method, encoded]),
            Ok(true)
        );
        assert_eq!(code(&message(MODERN), &[version, method]), Err(-32020));
        assert_eq!(
            code(&message(MODERN), &[version, name, ("mcp-method", "ping")]),
            Err(-32020)
        );
        assert_eq!(
            code(&message("2027-01-01"), &[version, method, name]),
            Err(-32020)
        );
        let later = ("mcp-protocol-version", "2027-01-01");
        assert_eq!(code(&message(later.1), &[later, method, name]), Err(-32022));
        let legacy = json!({ "jsonrpc": "2.0", "id": 1, "method": "ping" });
        assert_eq!(code(&legacy, &[]), Ok(false));
        assert_eq!(code(&legacy, &[version]), Err(-32602));
        assert_eq!(
            code(&legacy, &[("mcp-protocol-version", "2025-06-18")]),
            Ok(false)
        );
        assert_eq!(code(&legacy, &[("mcp-protocol-version", "1")]), Err(-32022));
        assert_eq!(code(&json!({ "method": "ping" }), &[]), Err(-32600));
        assert_eq!(code(&json!([]), &[]), Err(-32600));
    }
}
