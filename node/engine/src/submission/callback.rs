//! Validation of the callback of a job: its URL, headers and secret.

use std::collections::BTreeMap;

use http::{HeaderName, HeaderValue, Uri};
use quorun_model::{Callback, Secret};
use url::{Host, Url};

use super::error::Invalid;
use crate::callbacks;
use crate::wording::cut;

const MAX_URL: usize = 2048;
const MAX_NAME: usize = 64;
const MAX_VALUE: usize = 1024;
const MIN_SECRET: usize = 8;
const MAX_SECRET: usize = 256;

/// Headers that a callback cannot set: they belong to the connection, or Quorun sets them itself.
const RESERVED: [&str; 18] = [
    "host",
    "content-length",
    "content-type",
    "content-encoding",
    "transfer-encoding",
    "connection",
    "keep-alive",
    "proxy-connection",
    "proxy-authenticate",
    "proxy-authorization",
    "te",
    "trailer",
    "upgrade",
    "expect",
    "http2-settings",
    "forwarded",
    "via",
    "date",
];

/// Validates a callback. Returns it with its URL and the names of its headers in normalized form.
pub fn check(request: Callback, allow_private: bool) -> Result<Callback, Invalid> {
    let url = url(&request.url, allow_private)?;
    let mut headers = BTreeMap::new();
    for (name, value) in request.headers {
        let field = format!("callback.headers.{name}");
        let name = header_name(&field, &name)?;
        let text = value.reveal();
        if text.len() > MAX_VALUE || HeaderValue::from_str(text).is_err() || !text.is_ascii() {
            return Err(Invalid::new(
                &field,
                format!("{field} should have at most {MAX_VALUE} printable ASCII characters"),
            )
            .with_limit(MAX_VALUE));
        }
        if headers.insert(name, value).is_some() {
            let detail = format!("{field} is given twice; header names are case-insensitive");
            return Err(Invalid::new(&field, detail));
        }
    }
    if let Some(secret) = request.secret.as_ref().map(Secret::reveal)
        && (!(MIN_SECRET..=MAX_SECRET).contains(&secret.len()) || secret.contains(char::is_control))
    {
        return Err(Invalid::new(
            "callback.secret",
            format!(
                "callback.secret should have {MIN_SECRET} to {MAX_SECRET} bytes and no control characters"
            ),
        )
        .with_limit(if secret.len() < MIN_SECRET {
                MIN_SECRET
            } else {
                MAX_SECRET
            },
        ));
    }
    Ok(Callback {
        url,
        headers,
        ..request
    })
}

/// Validates a URL and returns it in normalized form.
fn url(text: &str, allow_private: bool) -> Result<String, Invalid> {
    let wrong = |what: &str| Invalid::new("callback.url", format!("callback.url {what}"));
    if text.len() > MAX_URL {
        return Err(Invalid::too_long(
            "callback.url",
            text.len(),
            MAX_URL,
            "bytes",
        ));
    }
    let mut url = Url::parse(text).map_err(|error| {
        wrong(&format!(
            "is not a URL: {error}; it looks like https://host/path"
        ))
    })?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(wrong(&format!(
            "has the scheme {}; it should be http or https",
            cut(url.scheme(), 20)
        )));
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err(wrong(
            "has a user name or a password in it; send them as a header in callback.headers",
        ));
    }
    let is_local = match url.host() {
        Some(Host::Ipv4(address)) => !callbacks::is_public(address.into()),
        Some(Host::Ipv6(address)) => !callbacks::is_public(address.into()),
        Some(Host::Domain(name)) => callbacks::is_local_name(name),
        None => return Err(wrong("has no host")),
    };
    if is_local && !allow_private {
        return Err(wrong(
            "is not on the public internet; to allow private addresses, start the nodes with --callback-allow-private",
        ));
    }
    if url.port() == Some(0) {
        return Err(wrong("has the port 0"));
    }
    url.set_fragment(None);
    // Percent-encoding makes the URL longer.
    if url.as_str().len() > 3 * MAX_URL || url.as_str().parse::<Uri>().is_err() {
        return Err(wrong("is too long"));
    }
    Ok(url.into())
}

fn header_name(field: &str, name: &str) -> Result<String, Invalid> {
    let name = name.to_ascii_lowercase();
    let reserved = RESERVED.contains(&name.as_str()) || name.starts_with("quorun-");
    if reserved {
        return Err(Invalid::new(
            field,
            format!(
                "{field} is a header that Quorun sets itself, or that belongs to the connection"
            ),
        )
        .with_value(name));
    }
    if name.len() > MAX_NAME || HeaderName::from_bytes(name.as_bytes()).is_err() {
        return Err(Invalid::new(
            field,
            format!(
                "{field} is not the name of a header; it should be a token of at most {MAX_NAME} characters"
            ),
        )
        .with_value(name)
        .with_limit(MAX_NAME));
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn request(url: &str) -> Callback {
        Callback {
            url: url.to_owned(),
            ..Callback::default()
        }
    }

    #[test]
    fn validates_target_addresses() {
        for url in [
            "http://127.0.0.1/",
            "http://127.1/",
            "http://2130706433/",
            "http://0x7f.0.0.1/",
            "http://0177.0.0.1/",
            "https://[::1]:8443/x",
            "http://[::ffff:10.0.0.1]/",
            "http://169.254.169.254/latest/meta-data",
            "http://１２７.0.0.1/",
            "http:/10.0.0.1/",
            "http:10.0.0.1",
            "http://127.0.0.1./",
            "http://localhost:9123/hook",
            "http://LOCALHOST./",
            "http://ｌocalhost/",
            "http://a.localhost/",
            "http://host.docker.internal/",
            "http://web:3000/hook",
        ] {
            check(request(url), false).unwrap_err();
            check(request(url), true).unwrap();
        }
        for url in [
            "",
            "/path",
            "host",
            "ftp://host/",
            "file:///etc/passwd",
            "gopher://host/",
            "javascript:alert(1)",
            "http://",
            "http://user@host/",
            "http://user:pass@host/",
            "http://host:0/",
            "http://host:65536/",
            "http://ho st/",
            "http://[::1/",
        ] {
            check(request(url), true).unwrap_err();
        }
        assert_eq!(
            check(request("HTTPS://Host.Example:443/a b#c"), false)
                .unwrap()
                .url,
            "https://host.example/a%20b"
        );
    }

    proptest! {
        #[test]
        fn accepted_callbacks_can_be_sent(
            url in "(https?://)?[a-z0-9.:\\[\\]@/?#% é-]{0,40}|.{0,40}",
            name in "[A-Za-z-]{0,20}|.{0,20}", value in ".{0,20}", secret in prop::option::of(".{0,20}"),
        ) {
            let (headers, secret) = ([(name, Secret::new(value))].into(), secret.map(Secret::new));
            if let Ok(callback) = check(Callback { url, headers, secret, ..Callback::default() }, true) {
                prop_assert!(callback.url.parse::<Uri>().is_ok());
                let again = check(request(&callback.url), true).unwrap();
                prop_assert_eq!(again.url, callback.url);
                for (name, value) in callback.headers {
                    prop_assert!(HeaderName::from_bytes(name.as_bytes()).is_ok());
                    prop_assert!(HeaderValue::from_str(value.reveal()).is_ok());
                }
            }
        }
    }
}
