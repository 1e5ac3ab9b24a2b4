//! Addresses of the cluster's nodes, as a browser sees them.
//!
//! The web console continues at another node if the one that served it has died. To the browser that
//! is another origin, so each node admits pages whose origin is the advertised HTTP address of a node
//! of its cluster.

use std::net::IpAddr;

use http::uri::Authority;
use http::{HeaderValue, Uri};
use quorun_engine::cluster::Cluster;

use crate::access::config;

/// Marks a request from the console of another node.
#[derive(Clone, Copy, Debug)]
pub struct FromSibling;

/// Returns whether a page was loaded from a node of the cluster.
pub async fn is_node(cluster: &Cluster, origin: &HeaderValue) -> bool {
    let Ok(page) = Uri::try_from(origin.as_bytes()) else {
        return false;
    };
    addresses(cluster)
        .await
        .iter()
        .any(|node| is_at(&page, node))
}

/// Returns the addresses of the other nodes for a console that the client has loaded from `page`.
///
/// Returns none unless this is the node's advertised address: behind a proxy the other addresses
/// mean nothing to the client, and the proxy finds another node.
pub async fn others(cluster: &Cluster, page: &str) -> Vec<String> {
    let Ok(page) = Uri::try_from(page) else {
        return Vec::new();
    };
    let mut nodes = addresses(cluster).await;
    let all = nodes.len();
    nodes.retain(|node| !is_at(&page, node));
    if nodes.len() == all {
        nodes.clear();
    }
    nodes
}

async fn addresses(cluster: &Cluster) -> Vec<String> {
    let nodes = cluster.http_addresses().await.into_iter();
    nodes
        .filter(|http| http.parse::<Authority>().is_ok())
        .collect()
}

/// Returns whether a page was loaded from this address of a node. All names of the loopback
/// interface are equal.
fn is_at(page: &Uri, node: &str) -> bool {
    let (Some(of_page), Ok(node)) = (page.authority(), node.parse::<Authority>()) else {
        return false;
    };
    let usual = if page.scheme_str() == Some("https") {
        443
    } else {
        80
    };
    let port = |of: &Authority| of.port_u16().unwrap_or(usual);
    let same_host = of_page.host().eq_ignore_ascii_case(node.host());
    port(of_page) == port(&node)
        && (same_host || is_loopback(of_page.host()) && is_loopback(node.host()))
}

fn is_loopback(host: &str) -> bool {
    let literal = host.trim_start_matches('[').trim_end_matches(']');
    let address = literal.parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || address.is_ok_and(config::is_loopback)
}

/// Returns the sources of a `Content-Security-Policy` that let a page call these nodes.
pub fn sources(page: &str, nodes: &[String]) -> String {
    let (http, socket) = if page.starts_with("https:") {
        ("https", "wss")
    } else {
        ("http", "ws")
    };
    let sources = nodes
        .iter()
        .map(|node| format!(" {http}://{node} {socket}://{node}"));
    sources.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_belongs_to_the_node_at_its_address() {
        let is_at = |page: &str, node| is_at(&page.parse().unwrap(), node);
        for (page, node) in [
            ("http://10.0.0.1:8080", "10.0.0.1:8080"),
            ("http://Node1:8080", "node1:8080"),
            ("https://node1", "node1:443"),
            ("http://localhost:8080", "127.0.0.1:8080"),
            ("http://[::1]:8080", "localhost:8080"),
        ] {
            assert!(is_at(page, node), "{page} {node}");
        }
        for (page, node) in [
            ("http://10.0.0.1:8081", "10.0.0.1:8080"),
            ("http://10.0.0.2:8080", "10.0.0.1:8080"),
            ("http://evil.example:8080", "127.0.0.1:8080"),
            ("http://localhost.evil.example:8080", "localhost:8080"),
            ("http://node1", "node1:443"),
            ("/", "node1:80"),
            ("http://node1", ""),
        ] {
            assert!(!is_at(page, node), "{page} {node}");
        }
    }
}
