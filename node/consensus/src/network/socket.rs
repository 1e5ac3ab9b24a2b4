//! TCP sockets between the nodes.
//!
//! Most messages are a single packet that no other follows, so only a timer reveals their loss.
//! Linux waits at least 200 ms, and a job needs about ten messages in a row. Both ends of a
//! connection therefore lower that minimum. The kernel still adds the measured round trip, and backs
//! off as usual.

use std::os::fd::AsFd;

use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use nix::sys::socket::setsockopt;
use nix::{getsockopt_impl, libc, setsockopt_impl, sockopt_impl};
use tokio::net::{TcpListener, TcpStream};
use tonic::transport::Uri;
use tonic::transport::server::TcpIncoming;
use tower::{BoxError, ServiceExt as _};

use super::client::CONNECT;

/// Minimum retransmission timeout in microseconds. It is the lowest that every tick rate allows.
const MIN_RTO_US: usize = 20_000;
/// Number of the socket option, from `linux/tcp.h`.
const TCP_RTO_MIN_US: libc::c_int = 45;

sockopt_impl!(MinRto, Both, libc::IPPROTO_TCP, TCP_RTO_MIN_US, usize);

fn retransmit_early(socket: &impl AsFd) {
    // Linux has the option since 6.15. With older kernels, the operator can set it on a route.
    let _ = setsockopt(socket, MinRto, &MIN_RTO_US);
}

/// Returns the connections of the peer port.
pub(crate) fn incoming(listener: std::net::TcpListener) -> std::io::Result<TcpIncoming> {
    listener.set_nonblocking(true)?;
    // Accepted sockets inherit it.
    retransmit_early(&listener);
    Ok(TcpIncoming::from(TcpListener::from_std(listener)?).with_nodelay(Some(true)))
}

/// Opens a connection to a peer.
pub(super) async fn connect(peer: Uri) -> Result<TokioIo<TcpStream>, BoxError> {
    let mut connector = HttpConnector::new();
    connector.enforce_http(false);
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(CONNECT));
    let stream = connector.oneshot(peer).await?;
    retransmit_early(stream.inner());
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;
    use nix::sys::socket::getsockopt;

    use super::*;

    #[tokio::test]
    async fn both_ends_retransmit_early() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        // An older kernel answers with the same error for every socket.
        let expected = getsockopt(&listener, MinRto).map(|_| MIN_RTO_US);
        let mut incoming = incoming(listener).unwrap();
        let dialed = connect(url.parse().unwrap()).await.unwrap().into_inner();
        for stream in [dialed, incoming.next().await.unwrap().unwrap()] {
            assert_eq!(getsockopt(&stream, MinRto), expected);
            assert!(stream.nodelay().unwrap());
        }
    }
}
