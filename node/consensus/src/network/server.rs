//! Server of the peer port.

use std::time::Duration;

use futures::Stream;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinHandle;
use tonic::service::{InterceptorLayer, Routes};
use tonic::transport::server::{Connected, Server};

use super::check::check;
use super::client::{Peers, of_certificates};
use crate::error::Error;
use crate::options::Options;

const PING_EVERY: Duration = Duration::from_secs(5);
/// Maximum number of concurrent calls per connection. It is far above the expected number, because
/// the default limit is too low for long-lived streams.
const MAX_STREAMS: u32 = 16_384;

/// Returns a server with the HTTP/2 settings of the peer port.
pub(crate) fn server_builder() -> Server {
    Server::builder()
        .initial_stream_window_size(4 << 20)
        .initial_connection_window_size(16 << 20)
        .http2_keepalive_interval(Some(PING_EVERY))
        .max_concurrent_streams(Some(MAX_STREAMS))
        // A node that falls behind finds many calls that are cancelled already. By default h2 takes
        // more than 20 for an attack, and closes the connection.
        .http2_max_pending_accept_reset_streams(Some(MAX_STREAMS as usize))
}

/// Server of the peer port, before it has its services.
pub(crate) struct PeerServer(Server, Options);

impl PeerServer {
    /// Checks the addresses and certificates of the options.
    pub(crate) fn new(options: &Options) -> Result<Self, Error> {
        for member in options.members.values() {
            Peers::check_address(&member.peer)?;
        }
        let mut server = server_builder();
        if let Some(tls) = &options.access.tls {
            Peers::check_certificates(tls)?;
            server = server
                .tls_config(tls.server())
                .map_err(|error| of_certificates(&error))?;
        }
        Ok(Self(server, options.clone()))
    }

    /// Serves the connections in a task. Each call is checked for the right cluster and node first.
    pub(crate) fn spawn<I, IO>(self, routes: Routes, incoming: I) -> JoinHandle<()>
    where
        I: Stream<Item = std::io::Result<IO>> + Send + 'static,
        IO: AsyncRead + AsyncWrite + Connected + Unpin + Send + 'static,
    {
        let Self(server, options) = self;
        let check = check(options.cluster, options.id, options.access.secrets);
        let server = server
            .layer(InterceptorLayer::new(check))
            .add_routes(routes);
        tokio::spawn(async move {
            if let Err(error) = server.serve_with_incoming(incoming).await {
                tracing::error!(node = options.id, %error, "the peer port is no longer served");
            }
        })
    }
}
