//! A leg of a connection within one process.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::sync::watch;

use super::{Endpoint, Waiting, aborted};

/// One end of a connection in memory.
#[derive(Debug)]
pub struct Pipe {
    stream: DuplexStream,
    has_finished: watch::Sender<bool>,
    peer_has_finished: watch::Receiver<bool>,
}

impl Pipe {
    /// Returns both ends. Each direction holds at most `size` bytes.
    #[must_use]
    pub fn pair(size: usize) -> (Self, Self) {
        let (one, other) = tokio::io::duplex(size);
        let (of_one, from_one) = watch::channel(false);
        let (of_other, from_other) = watch::channel(false);
        let end = |stream, has_finished, peer_has_finished| Self {
            stream,
            has_finished,
            peer_has_finished,
        };
        (end(one, of_one, from_other), end(other, of_other, from_one))
    }
}

impl Endpoint for Pipe {
    fn peer_gone(&self) -> Waiting {
        let own = self.has_finished.subscribe();
        let mut peer = self.peer_has_finished.clone();
        Box::pin(async move {
            while peer.changed().await.is_ok() {}
            if *own.borrow() && *peer.borrow() {
                std::future::pending::<()>().await;
            }
        })
    }
}

impl AsyncRead for Pipe {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        if room > 0 && buffer.remaining() == room && !*self.peer_has_finished.borrow() {
            return Poll::Ready(Err(aborted()));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.has_finished.send_replace(true);
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
