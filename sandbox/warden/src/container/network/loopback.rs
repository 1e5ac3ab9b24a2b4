//! The ports of loopback at which a session reaches the node's host.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// Ports of a host that is named without one.
const WEB_PORTS: [u16; 2] = [80, 443];

pub(super) type NodePorts = BTreeMap<SocketAddr, NodePort>;

#[derive(Clone)]
pub(super) struct NodePort {
    /// Name by which the node knows the host.
    pub(super) name: String,
    /// True if only a wildcard covers it. A server of the session then comes first.
    pub(super) is_implied: bool,
}

/// Returns the ports of the hosts that a session names, and of those that its wildcards imply.
pub(super) fn node_ports(named: &[String], implied: &[String]) -> NodePorts {
    let mut found = NodePorts::new();
    for host in implied.iter().chain(named) {
        let (name, ports) = name_and_ports(host);
        let entry = NodePort {
            name: name.to_owned(),
            is_implied: !named.contains(host),
        };
        for address in addresses(name) {
            for port in &ports {
                found.insert(SocketAddr::new(address, *port), entry.clone());
            }
        }
    }
    found
}

pub(super) fn name_and_ports(host: &str) -> (&str, Vec<u16>) {
    let with_port = host.rsplit_once(':');
    let with_port = with_port.and_then(|(name, port)| Some((name, vec![port.parse().ok()?])));
    with_port.unwrap_or_else(|| (host, WEB_PORTS.into()))
}

/// Returns the addresses of `localhost` or of an address on loopback. Other hosts have none.
pub(super) fn addresses(host: &str) -> Vec<IpAddr> {
    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) if address.is_loopback() => vec![address],
        _ if host == "localhost" => vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()],
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_named_ports_of_loopback_are_diverted() {
        let hosts = [
            "*",
            "*:5",
            "db.example:6",
            "192.0.2.1:7",
            "localhost:8",
            "127.0.0.2:9",
            "[::1]",
        ];
        let found = node_ports(&hosts.map(str::to_owned), &[]);
        assert_eq!(
            Vec::from_iter(found.keys().map(SocketAddr::to_string)),
            [
                "127.0.0.1:8",
                "127.0.0.2:9",
                "[::1]:8",
                "[::1]:80",
                "[::1]:443"
            ]
        );
    }
}
