//! Server of the peer port.

use std::time::Duration;

use futures::{Stream, StreamExt as _};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinHandle;
use tokio_rustls::server::TlsStream;
use tonic::service::{InterceptorLayer, Routes};
use tonic::transport::server::{Connected, Server};

use super::check::check;
use super::client::Peers;
use crate::error::Error;
use crate::options::Options;
use crate::peer_tls::PeerTls;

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
    /// Checks the addresses of the options.
    pub(crate) fn new(options: &Options) -> Result<Self, Error> {
        for member in options.members.values() {
            Peers::check_address(&member.peer)?;
        }
        Ok(Self(server_builder(), options.clone()))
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
            let served = match options.access.tls {
                Some(tls) => server.serve_with_incoming(secured(incoming, tls)).await,
                None => server.serve_with_incoming(incoming).await,
            };
            if let Err(error) = served {
                tracing::error!(node = options.id, %error, "the peer port is no longer served");
            }
        })
    }
}

/// Returns the connections whose TLS handshake has succeeded. No handshake waits for another.
fn secured<I, IO>(incoming: I, tls: PeerTls) -> impl Stream<Item = std::io::Result<TlsStream<IO>>>
where
    I: Stream<Item = std::io::Result<IO>>,
    IO: AsyncRead + AsyncWrite + Unpin,
{
    let handshakes = incoming.map(move |accepted| {
        let tls = tls.clone();
        async move {
            let stream = match accepted {
                Ok(stream) => stream,
                Err(error) => return Some(Err(error)),
            };
            match tls.accept(stream).await {
                Ok(stream) => Some(Ok(stream)),
                Err(error) => {
                    tracing::debug!(%error, "a TLS handshake on the peer port has failed");
                    None
                }
            }
        }
    });
    handshakes
        .buffer_unordered(usize::MAX)
        .filter_map(std::future::ready)
}
