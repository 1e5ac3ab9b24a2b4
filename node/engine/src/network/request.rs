//! Reading of the requests that programs send to the proxy. Nothing here looks up a name or opens a
//! connection.

use http::header::{self, HeaderMap, HeaderValue};
use http::uri::{Authority, Scheme};
use http::{Request, Uri};
use hyper::server::conn::http1;

use crate::hosts::canonical;

/// Maximum size of the head of a request or response, in bytes.
pub(super) const HEAD: usize = 64 << 10;
/// Maximum length of the name of a host, in bytes, as in the DNS. The result of a job lists them.
const MAX_HOST: usize = 253;

/// Headers that concern a single connection. Those that `Connection` names are others.
const HOP_BY_HOP: [&str; 9] = [
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// Returns the settings of the proxy's server. hyper limits a head to 100 fields.
pub(super) fn server() -> http1::Builder {
    let mut server = http1::Builder::new();
    server.max_buf_size(HEAD);
    server
}

/// Returns the host and the port that a `CONNECT` asks for, unless it is malformed.
pub(super) fn tunnel(uri: &Uri) -> Option<(String, u16)> {
    let (host, port) = target(uri.authority()?)?;
    Some((host, port?))
}

/// Returns whether a connection begins with a request that the proxy can pass on, or `None` if that
/// takes more bytes. It can pass on neither TLS, HTTP/2 nor a WebSocket.
pub(super) fn is_plain(first: &[u8]) -> Option<bool> {
    if !first.first()?.is_ascii_uppercase() {
        return Some(false);
    }
    let text = String::from_utf8_lossy(first).to_ascii_lowercase();
    let (line, headers) = text.split_once('\n')?;
    if !line.contains(" http/1.") {
        return Some(false);
    }
    for header in headers.split_inclusive('\n') {
        if header.starts_with("upgrade:") && header.contains("websocket") {
            return Some(false);
        }
        if matches!(header, "\r\n" | "\n") {
            return Some(true);
        }
    }
    None
}

/// Gives a request the absolute URI of the host to which its program has connected, whichever host it
/// names itself. Returns `None` if it has no path.
pub(super) fn address_to<B>(request: &mut Request<B>, host: &str, port: u16) -> Option<()> {
    let authority = if port == 80 {
        host.to_owned()
    } else {
        format!("{host}:{port}")
    };
    let path = request.uri().path_and_query()?.clone();
    let uri = Uri::builder()
        .scheme(Scheme::HTTP)
        .authority(authority)
        .path_and_query(path);
    *request.uri_mut() = uri.build().ok()?;
    Some(())
}

/// Turns a request with an absolute URI into one for its host. Returns the host and the port, unless
/// the request is malformed.
pub(super) fn prepare<B>(request: &mut Request<B>) -> Option<(String, u16)> {
    let uri = request.uri().clone();
    let authority = uri
        .authority()
        .filter(|_| uri.scheme() == Some(&Scheme::HTTP))?;
    let (host, port) = target(authority)?;
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    let name = HeaderValue::from_str(authority.as_str()).ok()?;
    *request.uri_mut() = path.parse().ok()?;
    let headers = request.headers_mut();
    remove_hop_by_hop(headers);
    // The request goes to the host that was checked, whatever the program calls it.
    headers.insert(header::HOST, name);
    Some((host, port.unwrap_or(80)))
}

/// Returns the host and the port of a URI.
fn target(authority: &Authority) -> Option<(String, Option<u16>)> {
    // `Authority` passes over a user and over a port that is no number.
    let port = match authority.as_str().strip_prefix(authority.host())? {
        "" | ":" => None,
        rest => {
            let is_number = |port: &&str| port.bytes().all(|byte| byte.is_ascii_digit());
            Some(rest.strip_prefix(':').filter(is_number)?.parse().ok()?)
        }
    };
    let host = canonical(authority.host()).filter(|host| host.len() <= MAX_HOST)?;
    Some((host, port))
}

pub(super) fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let named: Vec<http::HeaderName> = headers
        .get_all(header::CONNECTION)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|names| names.split(','))
        .filter_map(|name| name.trim().parse().ok())
        .collect();
    for name in named {
        headers.remove(name);
    }
    for name in HOP_BY_HOP {
        headers.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use bytes::Bytes;
    use http::{Method, Response};
    use http_body_util::{BodyExt as _, Empty};
    use hyper::body::Incoming;
    use hyper::service::service_fn;
    use hyper_util::rt::TokioIo;
    use url::Url;

    use super::*;

    /// Returns whether a request is accepted. Its host must be the one that the server would see.
    fn accepts(request: &mut Request<Incoming>) -> bool {
        if request.method() == Method::CONNECT {
            return tunnel(request.uri()).is_some();
        }
        let Some((host, port)) = prepare(request) else {
            return false;
        };
        let headers = request.headers();
        assert!(HOP_BY_HOP.iter().all(|name| !headers.contains_key(*name)));
        assert_eq!(headers.get_all(header::HOST).iter().count(), 1);
        assert!(request.uri().authority().is_none() && request.uri().path().starts_with('/'));
        let named = Url::parse(&format!(
            "http://{}/",
            headers[header::HOST].to_str().unwrap()
        ))
        .unwrap();
        assert_eq!(canonical(named.host_str().unwrap()), Some(host));
        assert_eq!(named.port_or_known_default(), Some(port));
        true
    }

    /// Reads the requests of a connection in memory. Returns how many were accepted.
    fn accepted(input: &[u8]) -> usize {
        let count = &Cell::new(0);
        let service = service_fn(|mut request: Request<Incoming>| async move {
            let is_accepted = accepts(&mut request);
            let is_whole = request.into_body().collect().await.is_ok();
            count.set(count.get() + usize::from(is_accepted && is_whole));
            Ok::<_, !>(Response::new(Empty::<Bytes>::new()))
        });
        let stream = TokioIo::new(tokio::io::join(input, tokio::io::sink()));
        let served = server().half_close(true).serve_connection(stream, service);
        // A malformed request ends the connection with an error.
        let _ = futures::executor::block_on(served);
        count.get()
    }

    #[test]
    fn proxy_request_survives_any_input() {
        let examples = [
            "GET http://A.example:8080/a?b HTTP/1.1\r\nHost: b.example\r\nConnection: X-Hop\r\nX-Hop: 1\r\n\r\n",
            "POST http://[2001:db8::1]/ HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n1;a\r\nx\r\n0\r\nA: b\r\n\r\n",
            "PUT http://192.0.2.1 HTTP/1.0\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\nx",
            "CONNECT xn--bcher-kva.example.:443 HTTP/1.1\r\nProxy-Connection: keep-alive\r\n\r\n",
        ];
        let inputs = quorun_fuzz::Inputs {
            examples: examples.map(Vec::from).into(),
            words: &[
                "@",
                ":",
                "[",
                "]",
                "%",
                ".",
                "?",
                "#",
                "//",
                "0x",
                "\r\n",
                "Upgrade: a\r\n",
            ],
            cases: 5000,
        };
        inputs.check(|input| accepted(input) > 0);
    }

    #[test]
    fn only_http_1_is_read_in_tunnel() {
        for (first, expected) in [
            ("", None),
            ("GET / HTTP/1.1\r\nA: b\r\n", None),
            ("GET / HTTP/1.1\r\nUpgrade: h2c\r\n\r\n", Some(true)),
            ("GET / HTTP/1.1\r\nUpgrade: WebSocket\r\n\r\n", Some(false)),
            ("PRI * HTTP/2.0\r\n", Some(false)),
            ("\x16", Some(false)),
        ] {
            assert_eq!(is_plain(first.as_bytes()), expected, "{first:?}");
        }
    }

    #[test]
    fn request_in_tunnel_cannot_choose_its_host() {
        for target in ["/a", "//b.example/a", "http://b.example:81/a"] {
            let mut request = Request::get(target)
                .header("host", "b.example")
                .body(())
                .unwrap();
            address_to(&mut request, "a.example", 80).unwrap();
            assert_eq!(prepare(&mut request), Some(("a.example".to_owned(), 80)));
            assert_eq!(request.headers()["host"], "a.example");
        }
    }

    #[test]
    fn only_port_may_follow_host() {
        let port = |host: &str| {
            let mut request = Request::get(format!("http://{host}/")).body(()).ok()?;
            prepare(&mut request).map(|(_, port)| port)
        };
        assert_eq!(["a", "a:", "[::1]:81"].map(port), [80, 80, 81].map(Some));
        for host in ["a:65536", "a:+80", "a:b", "[::1]b", "a@a", "a:1@a", "b@a"] {
            assert_eq!(port(host), None, "{host}");
        }
    }

    #[test]
    fn head_and_host_are_limited() {
        let get = |host: &str, fields: &str| {
            accepted(format!("GET http://{host}/ HTTP/1.1\r\n{fields}\r\n").as_bytes())
        };
        assert_eq!(get(&"a".repeat(MAX_HOST), &"A: b\r\n".repeat(100)), 1);
        assert_eq!(get(&"a".repeat(MAX_HOST + 1), ""), 0);
        assert_eq!(get("a", &"A: b\r\n".repeat(101)), 0);
        assert_eq!(get("a", &format!("A: {}\r\n", "b".repeat(2 * HEAD))), 0);
    }
}
