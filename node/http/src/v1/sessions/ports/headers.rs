//! Headers on their way to a session's server and back.

use http::request::Parts;
use http::{HeaderMap, HeaderValue, header};

use crate::middleware::token_protocol;

/// Headers of one connection (RFC 9110, 7.6.1).
const OF_CONNECTION: [&str; 7] = [
    "connection",
    "expect",
    "keep-alive",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "upgrade",
];
/// Headers of an answer that a browser applies to other pages of its origin.
const OF_ORIGIN: [&str; 8] = [
    "alt-svc",
    "clear-site-data",
    "nel",
    "report-to",
    "service-worker-allowed",
    "set-cookie",
    "strict-transport-security",
    "www-authenticate",
];
/// Headers that shared caches prefer to `Cache-Control`.
const OF_CACHES: [&str; 4] = [
    "cdn-cache-control",
    "expires",
    "surrogate-control",
    "x-accel-expires",
];
/// Policy that gives a page an opaque origin, because it lacks `allow-same-origin`. A browser enforces
/// all policies of an answer, so the server cannot lift it.
const SANDBOX: &str = "sandbox allow-scripts allow-forms allow-popups allow-modals allow-downloads";

/// Origin of the address by which a client reaches a server.
#[derive(Clone, Debug)]
pub enum PageOrigin {
    /// That of the API and the console.
    OfNode {
        /// Part of the address's path before that of the server.
        prefix: String,
    },
    /// A host name that leads only to this port of this session.
    Own,
}

/// Destination of a request in a session.
pub struct Destination {
    /// Port of the server.
    pub port: u16,
    /// Path for the server, encoded and without the query.
    pub path: String,
    /// Origin of the client's address.
    pub origin: PageOrigin,
    /// Headers that the server gets in place of those of the request.
    pub headers: HeaderMap,
}

impl Destination {
    /// Returns the headers that the server gets.
    pub(super) fn request_headers(&self, request: &Parts) -> HeaderMap {
        let mut headers = request.headers.clone();
        remove_those_of_connection(&mut headers);
        headers.remove(header::AUTHORIZATION);
        let protocols = items(&headers, "sec-websocket-protocol", ',')
            .filter(|name| !name.starts_with(token_protocol::PREFIX));
        let protocols = Vec::from_iter(protocols).join(", ");
        set(&mut headers, "sec-websocket-protocol", &protocols);
        let host = request.uri.authority().map(http::uri::Authority::as_str);
        let host = host
            .or_else(|| request.headers.get(header::HOST)?.to_str().ok())
            .unwrap_or_default();
        set(&mut headers, "x-forwarded-host", host);
        match &self.origin {
            PageOrigin::OfNode { prefix } => {
                headers.remove(header::COOKIE);
                // Development servers refuse other names.
                set(&mut headers, "host", &format!("localhost:{}", self.port));
                set(&mut headers, "x-forwarded-prefix", prefix);
            }
            PageOrigin::Own => {
                // HTTP/2 sends each cookie in a header of its own.
                let cookies = Vec::from_iter(items(&headers, "cookie", ';')).join("; ");
                set(&mut headers, "cookie", &cookies);
                set(&mut headers, "host", host);
            }
        }
        headers.extend(self.headers.clone());
        headers
    }

    /// Turns the headers of the server's answer into those that the client gets.
    pub(super) fn adapt_answer(&self, headers: &mut HeaderMap) {
        if headers.remove(header::TRANSFER_ENCODING).is_some() {
            headers.remove(header::CONTENT_LENGTH);
        }
        remove_those_of_connection(headers);
        // A proxy before the node would answer with another of its pages.
        headers.remove("x-accel-redirect");
        // A shared cache would give the answer to clients without a token, even as a file of the console.
        for name in OF_CACHES {
            headers.remove(name);
        }
        set(headers, "cache-control", "private, no-store");
        let PageOrigin::OfNode { prefix } = &self.origin else {
            return confine_cookies(headers);
        };
        for name in OF_ORIGIN {
            headers.remove(name);
        }
        headers.append(
            header::CONTENT_SECURITY_POLICY,
            HeaderValue::from_static(SANDBOX),
        );
        if let Some(location) = headers
            .get(header::LOCATION)
            .and_then(|value| value.to_str().ok())
        {
            let path = location
                .strip_prefix(&format!("http://localhost:{}", self.port))
                .unwrap_or(location);
            if path.starts_with('/') && !path.starts_with("//") && !path.starts_with(prefix) {
                let location = format!("{prefix}{path}");
                set(headers, "location", &location);
            }
        }
    }
}

/// Removes the `Domain` of new cookies, with which they would reach the hosts of other sessions.
fn confine_cookies(headers: &mut HeaderMap) {
    for (name, value) in headers {
        if name != header::SET_COOKIE {
            continue;
        }
        let parts = value.as_bytes().split(|byte| *byte == b';').enumerate();
        let kept: Vec<&[u8]> = parts
            .filter(|(n, part)| {
                *n == 0
                    || !part
                        .trim_ascii()
                        .to_ascii_lowercase()
                        .starts_with(b"domain")
            })
            .map(|(_, part)| part)
            .collect();
        let cookie: Vec<u8> = kept.join(&b';');
        *value = HeaderValue::from_bytes(&cookie).unwrap_or(HeaderValue::from_static(""));
    }
}

/// Returns the items of a header that is a list.
fn items<'a>(
    headers: &'a HeaderMap,
    name: &'static str,
    separator: char,
) -> impl Iterator<Item = &'a str> {
    let values = headers
        .get_all(name)
        .into_iter()
        .filter_map(|value| str::from_utf8(value.as_bytes()).ok());
    values
        .flat_map(move |value| value.split(separator))
        .map(str::trim)
}

/// Replaces a header. An empty value removes it.
pub(super) fn set(headers: &mut HeaderMap, name: &'static str, value: &str) {
    match HeaderValue::from_str(value) {
        Ok(value) if !value.is_empty() => headers.insert(name, value),
        _ => headers.remove(name),
    };
}

fn remove_those_of_connection(headers: &mut HeaderMap) {
    let names = items(headers, "connection", ',').chain(OF_CONNECTION);
    for name in Vec::from_iter(names.map(str::to_owned)) {
        headers.remove(name);
    }
}
