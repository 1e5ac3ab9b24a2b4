//! Access rules of the HTTP port.

use std::net::IpAddr;
use std::time::Duration;

use http::{HeaderValue, Uri};

use super::file::TokenFile;
use super::hosts::HostNames;
use super::tls::Certificate;

/// Origins of the web pages that may read responses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Origins {
    /// Only the origin of the node itself.
    #[default]
    None,
    /// These origins.
    Listed(Vec<HeaderValue>),
    /// All origins. A client with a token may use it from any page.
    Any,
}

impl Origins {
    /// Returns whether this setting allows an origin.
    #[must_use]
    pub fn admits(&self, origin: &HeaderValue) -> bool {
        match self {
            Self::None => false,
            Self::Listed(list) => list.contains(origin),
            Self::Any => true,
        }
    }

    /// Returns whether one of the listed origins has this host.
    #[must_use]
    pub fn name(&self, host: &str) -> bool {
        let of_host = |origin: &HeaderValue| {
            let uri = Uri::try_from(origin.as_bytes()).ok();
            uri.is_some_and(|uri| uri.host().is_some_and(|own| own.eq_ignore_ascii_case(host)))
        };
        matches!(self, Self::Listed(list) if list.iter().any(of_host))
    }
}

/// Access rules: tokens, origins, TLS.
#[derive(Clone, Debug)]
pub struct Access {
    /// API tokens. Without them, every client may do everything.
    pub tokens: Option<TokenFile>,
    /// Names by which the node may be called if it has no tokens.
    pub hosts: HostNames,
    /// True if `/metrics` needs no token.
    pub open_metrics: bool,
    /// Origins of the web pages that may read responses.
    pub origins: Origins,
    /// TLS for clients.
    pub certificate: Option<Certificate>,
    /// Time after which a connection without a request in progress is closed.
    pub idle: Duration,
}

/// Returns whether only this host can reach an address.
#[must_use]
pub fn is_loopback(address: IpAddr) -> bool {
    address.to_canonical().is_loopback()
}
