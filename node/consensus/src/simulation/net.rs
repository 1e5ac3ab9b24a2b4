//! Adapter between turmoil's connections and tonic.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::Stream;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;
use tonic::transport::server::Connected;
use tonic::transport::{Channel, Endpoint, Uri};
use turmoil::net::{TcpListener, TcpStream};

use super::{PortFault, port_fault_of};

/// One end of a connection.
pub(crate) struct Socket {
    stream: TcpStream,
    is_accepted: bool,
}

impl Connected for Socket {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // Nothing wakes the reader after a fault, except the timer of its keep-alive pings.
        match port_fault_of(self.stream.local_addr()?.ip()) {
            Some(PortFault::Deaf) => Poll::Pending,
            Some(PortFault::Blocked) if self.is_accepted => Poll::Pending,
            _ => Pin::new(&mut self.stream).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// Listens on a port of this host and returns its incoming connections.
pub(crate) async fn listen(
    port: u16,
) -> io::Result<impl Stream<Item = io::Result<Socket>> + Send + 'static> {
    let listener = TcpListener::bind(("0.0.0.0", port)).await?;
    Ok(futures::stream::unfold(listener, |listener| async {
        let accepted = listener.accept().await.map(|(stream, _)| Socket {
            stream,
            is_accepted: true,
        });
        Some((accepted, listener))
    }))
}

/// Creates a channel whose connections go through the simulated network.
pub(crate) fn connect_lazy(endpoint: &Endpoint) -> Channel {
    endpoint.connect_with_connector_lazy(tower::service_fn(|uri: Uri| async move {
        let host = uri.host().unwrap_or_default().to_owned();
        let port = uri.port_u16().unwrap_or(80);
        super::connecting();
        if port_fault_of(turmoil::lookup(host.as_str())) == Some(PortFault::Blocked) {
            return std::future::pending().await;
        }
        let began = Instant::now();
        match TcpStream::connect((host, port)).await {
            Ok(stream) => Ok(TokioIo::new(Socket {
                stream,
                is_accepted: false,
            })),
            // turmoil reports a lost connection attempt as an immediate refusal. No host can answer
            // without delay, so the attempt stays pending instead.
            Err(_) if began.elapsed().is_zero() => std::future::pending().await,
            Err(error) => Err::<_, io::Error>(error),
        }
    }))
}
