//! Connections that the programs of a job have opened to the network.

use serde::{Deserialize, Serialize};

/// Maximum number of [`Connections`] in the output of a job.
pub const MAX_CONNECTIONS: usize = 100;

/// Host of the entry that has all connections for which there was no other entry.
pub const OTHER_HOSTS: &str = "*";

/// Connections to a port of a host that have ended in the same way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Connections {
    /// Host as the program named it.
    pub host: String,
    /// Port.
    pub port: u16,
    /// How they ended.
    pub outcome: ConnectionOutcome,
    /// Number of connections.
    pub count: u64,
    /// Bytes from the program.
    pub sent: u64,
    /// Bytes to the program.
    pub received: u64,
}

/// How a connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConnectionOutcome {
    /// The host was connected.
    Connected,
    /// The job or the node does not allow the host, or its address.
    Refused,
    /// The host was not found, or did not answer.
    Failed,
    /// The job had reached its limit on transferred bytes.
    OverLimit,
}
