//! Connections of a program to the network.
//!
//! A sandbox has no network. If its warden was started with [`NETWORK_OPTION`], programs can connect to
//! a port of 127.0.0.1, which their environment names as their HTTP proxy. The warden accepts there and
//! exchanges the bytes with the node, where the proxy is. Each direction of a connection has at most
//! [`WINDOW`] bytes in transit, so that a slow reader delays only its own connection.

use serde::{Deserialize, Serialize};

/// Option of a warden whose programs may have a network.
pub const NETWORK_OPTION: &str = "--network";

/// Variables by which programs find their HTTP proxy.
pub const PROXY_VARIABLES: [&str; 4] = ["http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY"];

/// Maximum number of connections that the warden has accepted at one time. Further ones wait.
pub const MAX_CONNECTIONS: usize = 64;

/// Maximum number of connections through the gateway of a session at one time, and that of its lookups.
pub const MAX_DIRECT: usize = 256;

/// Header of a request that the gateway sends for a program that knows of no proxy.
pub const DIRECT_HEADER: &str = "quorun-direct";

/// Maximum number of bytes of a connection that were sent in one direction and are not yet reported
/// as [`Message::Taken`].
pub const WINDOW: usize = 64 << 10;

/// Maximum number of internet sockets of a run at one time. Their buffers do not count into the memory
/// of a sandbox on all hosts.
pub const MAX_SOCKETS: u64 = 1024;

/// Maximum size of the two buffers of a job's internet socket, in KiB.
pub const SOCKET_KB: u64 = 256;

/// Least, default and largest size of each of these buffers, in bytes.
const SOCKET_BUFFER: &str = "4096 65536 131072";

/// The kernel's settings for the network namespace of a sandbox. No memory limit need count the buffers
/// of its sockets, so the warden limits their number.
pub const SOCKET_SETTINGS: [(&str, &str); 3] = [
    ("net.ipv4.tcp_rmem", SOCKET_BUFFER),
    ("net.ipv4.tcp_wmem", SOCKET_BUFFER),
    // A closed connection would keep its port from the next job for a minute.
    ("net.ipv4.tcp_max_tw_buckets", "0"),
];

/// Returns the number of internet sockets whose buffers fit into a memory limit.
#[must_use]
pub fn most_sockets(memory_kb: u64) -> u64 {
    (memory_kb / SOCKET_KB).min(MAX_SOCKETS)
}

/// A message about a connection, from either side.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    /// Number of the connection. A run never uses a number again.
    pub connection: u32,
    /// The message.
    pub message: Message,
}

/// Content of a [`Traffic`]. A connection has ended after [`Message::End`] from both sides, or after
/// [`Message::Reset`] from one. Messages about a connection that has ended are ignored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// The program has opened the connection. Only the warden sends this.
    Open,
    /// The next bytes, at most [`MAX_OUTPUT`](super::MAX_OUTPUT).
    Data {
        /// The bytes.
        #[serde(with = "serde_bytes")]
        data: Vec<u8>,
    },
    /// So many bytes from the other side have been passed on.
    Taken {
        /// Number of bytes since the last such message.
        bytes: u32,
    },
    /// This side sends no more bytes.
    End,
    /// The connection is aborted.
    Reset,
}
