//! Tokens of requests for which browsers cannot set headers. A WebSocket has its token as a
//! subprotocol, and an `EventSource` in the query.

use axum::extract::Request;
use http::{HeaderMap, HeaderValue, header};

use crate::access::temporary::Unverified;

/// Prefix of the subprotocol.
pub const PREFIX: &str = "quorun.bearer.";

/// Moves the token of a WebSocket request from its subprotocols to the `Authorization` header.
///
/// The subprotocol is removed, so nothing can echo or log it.
pub fn take(headers: &mut HeaderMap) {
    let offered = headers.get(header::SEC_WEBSOCKET_PROTOCOL);
    let Some(offered) = offered.and_then(|offered| offered.to_str().ok()) else {
        return;
    };
    let parts = offered.split(',').map(str::trim);
    let (tokens, others): (Vec<_>, Vec<_>) = parts.partition(|part| part.starts_with(PREFIX));
    let [token] = tokens[..] else { return };
    let bearer = format!("Bearer {}", &token[PREFIX.len()..]);
    let (Ok(mut bearer), Ok(others)) = (
        HeaderValue::try_from(bearer),
        HeaderValue::try_from(others.join(", ")),
    ) else {
        return;
    };
    bearer.set_sensitive(true);
    headers.append(header::AUTHORIZATION, bearer);
    headers.insert(header::SEC_WEBSOCKET_PROTOCOL, others);
}

/// Copies the parameter `access_token` to the `Authorization` header, unless there is one. Proxies
/// log URLs, so only a temporary token counts.
pub fn take_from_query(request: &mut Request) {
    let query = request.uri().query().unwrap_or_default();
    let mut pairs = url::form_urlencoded::parse(query.as_bytes());
    let Some((_, token)) = pairs.find(|(name, _)| name == "access_token") else {
        return;
    };
    if Unverified::parse(token.as_bytes()).is_some()
        && let Ok(mut bearer) = HeaderValue::try_from(format!("Bearer {token}"))
    {
        bearer.set_sensitive(true);
        request
            .headers_mut()
            .entry(header::AUTHORIZATION)
            .or_insert(bearer);
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderName;

    use super::*;

    #[test]
    fn token_may_be_a_subprotocol() {
        let taken = |lines: &[(HeaderName, &str)]| {
            let mut headers = HeaderMap::new();
            for (name, value) in lines {
                headers.append(name, value.parse().unwrap());
            }
            take(&mut headers);
            let values = |name| -> Vec<String> {
                let values = headers.get_all(name).iter();
                values.map(|v| v.to_str().unwrap().to_owned()).collect()
            };
            let debug = format!("{headers:?}");
            let tokens = values(header::AUTHORIZATION);
            (tokens, values(header::SEC_WEBSOCKET_PROTOCOL), debug)
        };
        let protocol = header::SEC_WEBSOCKET_PROTOCOL;
        let both = "quorun.attach.v1, quorun.bearer.quorun_a-b_c";
        let (tokens, left, debug) = taken(&[(protocol.clone(), both)]);
        assert_eq!(tokens, ["Bearer quorun_a-b_c"]);
        assert_eq!(left, ["quorun.attach.v1"]);
        assert!(!debug.contains("quorun_a-b_c"), "{debug}");
        let (tokens, left, _) = taken(&[(protocol.clone(), "quorun.attach.v1")]);
        assert_eq!(
            (tokens.len(), &left[..]),
            (0, &["quorun.attach.v1".to_owned()][..])
        );
        // Two tokens are one too many, wherever they are.
        let twice = [(header::AUTHORIZATION, "Bearer x"), (protocol, both)];
        assert_eq!(taken(&twice).0.len(), 2);
    }
}
