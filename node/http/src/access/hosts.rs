//! Names by which a node without tokens may be called.
//!
//! This prevents DNS rebinding: the request of a foreign page whose domain now resolves to this
//! machine names that domain.

use std::net::IpAddr;

use http::HeaderMap;

/// Header with which a proxy says that it has checked the name, as TLS does. Browsers let no page
/// set a header that begins with `Sec-`.
const CHECKED_BY_PROXY: &str = "sec-quorun-proxy";

/// Names that a node accepts as the host of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostNames {
    /// All names, because other machines reach the node.
    Any,
    /// Addresses and `localhost`.
    Loopback,
    /// Those of `Loopback`, the names that containers have for each other, and those that a proxy
    /// has checked.
    Container,
}

impl HostNames {
    /// Returns whether a request with these headers may name this host.
    #[must_use]
    pub fn admits(self, host: &str, headers: &HeaderMap) -> bool {
        let host = host.to_ascii_lowercase();
        let top = host.rsplit('.').next().unwrap_or_default();
        let is_loopback =
            top == "localhost" || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        // Nobody can register `node1`, `node1.quorun_default` or `host.docker.internal`.
        let is_private = !top.is_empty() && (top == host || top.contains('_') || top == "internal");
        match self {
            Self::Any => true,
            Self::Loopback => is_loopback,
            Self::Container => is_loopback || is_private || headers.contains_key(CHECKED_BY_PROXY),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_are_called_only_by_names_that_nobody_can_register() {
        let none = HeaderMap::new();
        for host in ["localhost", "10.0.0.1", "[::1]"] {
            assert!(HostNames::Container.admits(host, &none), "{host}");
        }
        for host in [
            "node1",
            "Quorun-node1-1",
            "node1.quorun_default",
            "host.docker.internal",
        ] {
            assert!(HostNames::Container.admits(host, &none), "{host}");
            assert!(!HostNames::Loopback.admits(host, &none), "{host}");
        }
        for host in [
            "page.example",
            "page.example.",
            "example.",
            "a_b.example",
            "internal.example",
            "",
        ] {
            assert!(!HostNames::Container.admits(host, &none), "{host}");
            assert!(HostNames::Any.admits(host, &none), "{host}");
        }
    }

    #[test]
    fn only_a_header_that_pages_cannot_set_marks_a_proxy() {
        let with = |name: &str| HeaderMap::from_iter([(name.parse().unwrap(), 1.into())]);
        let marked = with("Sec-Quorun-Proxy");
        assert!(HostNames::Container.admits("site.example", &marked));
        assert!(!HostNames::Loopback.admits("site.example", &marked));
        assert!(!HostNames::Container.admits("site.example", &with("X-Forwarded-For")));
    }
}
