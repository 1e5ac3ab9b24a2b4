//! Calls to the peers: gRPC over persistent connections. Each peer has one connection for consensus,
//! one for snapshots, one for files and one for everything else. Every call is checked for the right
//! node and cluster.

mod append;
mod check;
pub(crate) mod chunks;
mod client;
mod exchange;
mod link;
mod quarantine;
mod server;
mod socket;
#[cfg(test)]
mod tests;

pub use self::check::Identity;
pub use self::client::{CompilationsClient, FilesClient, PeerClient, PeerTransport};
pub(crate) use self::client::{Connections, ConsensusClient, Peers, never_sent};
pub(crate) use self::exchange::{Exchange, IdleExchanges, LARGE_REQUEST, NoReply};
pub(crate) use self::server::PeerServer;
#[cfg(test)]
pub(crate) use self::server::server_builder;
pub(crate) use self::socket::incoming;

/// Maximum size of a message in bytes. Batches stay far below it, but a single job may be as large
/// as its limits allow.
pub(crate) const MAX_MESSAGE: usize = 64 << 20;
