//! Names of the Model Context Protocol, by which language models use `POST /mcp`.

use serde_json::Value;

/// Revision whose requests stand alone.
pub const MODERN: &str = "2026-07-28";
/// Field of `_meta` with the revision of a request.
pub const VERSION: &str = "io.modelcontextprotocol/protocolVersion";
/// Field of `_meta` with the capabilities of the client.
pub const CAPABILITIES: &str = "io.modelcontextprotocol/clientCapabilities";
/// Maximum number of messages in a batch.
pub const MAX_BATCH: usize = 16;

/// Returns whether a message is one that gets no answer.
#[must_use]
pub fn is_notification(message: &Value) -> bool {
    message.get("id").is_none() && message.get("method").is_some()
}

/// Returns the HTTP headers that repeat parts of a request, and these parts as far as it has them.
#[must_use]
pub fn headers(request: &Value) -> [(&'static str, Option<&str>); 3] {
    let (method, params) = (request["method"].as_str(), &request["params"]);
    let name = match method {
        Some("tools/call") => params["name"].as_str(),
        Some("tasks/get" | "tasks/update" | "tasks/cancel") => params["taskId"].as_str(),
        _ => None,
    };
    [
        ("mcp-protocol-version", params["_meta"][VERSION].as_str()),
        ("mcp-method", method),
        ("mcp-name", name),
    ]
}
