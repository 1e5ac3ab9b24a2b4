//! Names by which a node without tokens may be called.
//!
//! This prevents DNS rebinding: the request of a foreign page whose domain now resolves to this
//! host names that domain.

use std::net::IpAddr;

/// Names that a node accepts as the host of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostNames {
    /// All names, because other hosts reach the node.
    Any,
    /// Addresses and `localhost`.
    Loopback,
    /// Those of `Loopback`, and the names that containers have for each other.
    Container,
}

impl HostNames {
    /// Returns whether a request may name this host.
    #[must_use]
    pub fn admits(self, host: &str) -> bool {
        let host = host.to_ascii_lowercase();
        let top = host.rsplit('.').next().unwrap_or_default();
        let is_loopback =
            top == "localhost" || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        // Nobody can register `node1`, `node1.quorun_default` or `host.docker.internal`.
        let is_private = !top.is_empty() && (top == host || top.contains('_') || top == "internal");
        match self {
            Self::Any => true,
            Self::Loopback => is_loopback,
            Self::Container => is_loopback || is_private,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_are_called_only_by_names_that_nobody_can_register() {
        for host in ["localhost", "10.0.0.1", "[::1]"] {
            assert!(HostNames::Container.admits(host), "{host}");
        }
        for host in [
            "node1",
            "Quorun-node1-1",
            "node1.quorun_default",
            "host.docker.internal",
        ] {
            assert!(HostNames::Container.admits(host), "{host}");
            assert!(!HostNames::Loopback.admits(host), "{host}");
        }
        for host in [
            "page.example",
            "page.example.",
            "example.",
            "a_b.example",
            "internal.example",
            "",
        ] {
            assert!(!HostNames::Container.admits(host), "{host}");
            assert!(HostNames::Any.admits(host), "{host}");
        }
    }
}
