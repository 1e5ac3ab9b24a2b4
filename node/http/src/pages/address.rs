//! Address by which a client reaches the node, for examples that the client can use unchanged.

use http::uri::Authority;
use http::{HeaderMap, Uri, header};

/// Address in examples if the client's is unknown.
pub const USUAL: &str = "http://127.0.0.1:8080";
/// Maximum length of host and port, in bytes. Host names have at most 253 bytes.
const MAX_LENGTH: usize = 260;

/// Returns the address of this node as the client sees it. `tls`: the node itself serves TLS.
///
/// The address comes from the request and is inserted into a page, within shell quotes. Anything
/// but a plain host and port is therefore replaced by [`USUAL`].
pub fn asked_by(uri: &Uri, headers: &HeaderMap, tls: bool) -> String {
    let host = uri.authority().map(Authority::as_str);
    let host = host.or_else(|| headers.get(header::HOST)?.to_str().ok());
    let Some(host) = host.filter(|host| is_one(host)) else {
        return USUAL.to_owned();
    };
    // A reverse proxy may have terminated TLS.
    let before = headers.get("x-forwarded-proto");
    let scheme = if tls || before.is_some_and(|scheme| scheme == "https") {
        "https"
    } else {
        "http"
    };
    format!("{scheme}://{host}")
}

fn is_one(host: &str) -> bool {
    let sound =
        |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | ':' | '[' | ']');
    host.len() <= MAX_LENGTH && host.chars().all(sound) && host.parse::<Authority>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(uri: &str, lines: &[(&'static str, &str)], tls: bool) -> String {
        let mut headers = HeaderMap::new();
        for (name, value) in lines {
            headers.append(*name, value.parse().unwrap());
        }
        asked_by(&uri.parse().unwrap(), &headers, tls)
    }

    #[test]
    fn returns_requested_address() {
        let host = |host| [("host", host)];
        assert_eq!(
            asked("/", &host("a-1.example"), false),
            "http://a-1.example"
        );
        assert_eq!(asked("/", &host("[::1]:8443"), true), "https://[::1]:8443");
        assert_eq!(asked("https://b:1/docs", &host("a"), true), "https://b:1");
        let behind = [("host", "a"), ("x-forwarded-proto", "https")];
        assert_eq!(asked("/", &behind, false), "https://a");
        let odd = [("host", "a"), ("x-forwarded-proto", "javascript")];
        assert_eq!(asked("/", &odd, false), "http://a");
    }

    #[test]
    fn ignores_invalid_hosts() {
        let long = "a".repeat(MAX_LENGTH + 1);
        for host in [
            "", "a'b", "a b", "<b>", "a/b", "a$(id)", "user@a", "a:b:c\"", "a;b", "%61", &long,
        ] {
            assert_eq!(asked("/", &[("host", host)], false), USUAL, "{host}");
        }
        assert_eq!(asked("/", &[], true), USUAL);
    }
}
