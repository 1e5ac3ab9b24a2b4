//! A leg of a connection that is the kernel's TCP.

use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, AsRawFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use rustix::net::{Shutdown, sockopt};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;

use super::{Endpoint, Waiting, aborted};

/// Interval at which the kernel asks a silent peer whether its socket still exists.
const KEEPALIVE: Duration = Duration::from_secs(20);
/// Interval at which unacknowledged bytes are counted. No event reports that there are none.
const CHECK_EVERY: Duration = Duration::from_millis(20);

/// Makes a TCP socket notice a peer that is gone, and send a reset if it is closed before
/// [`finish_socket`].
///
/// # Errors
/// Returns an error if the kernel refuses an option.
pub fn prepare_socket(socket: impl AsFd) -> io::Result<()> {
    sockopt::set_socket_linger(&socket, Some(Duration::ZERO))?;
    sockopt::set_tcp_nodelay(&socket, true)?;
    sockopt::set_tcp_keepidle(&socket, KEEPALIVE)?;
    sockopt::set_tcp_keepintvl(&socket, KEEPALIVE)?;
    Ok(sockopt::set_socket_keepalive(&socket, true)?)
}

/// Finishes the outgoing direction of a socket. The kernel delivers its bytes even after a close.
///
/// # Errors
/// Returns an error if the connection is broken.
pub fn finish_socket(socket: impl AsFd) -> io::Result<()> {
    sockopt::set_socket_linger(&socket, None)?;
    Ok(rustix::net::shutdown(&socket, Shutdown::Write)?)
}

/// A TCP socket as an [`Endpoint`].
#[derive(Debug)]
pub struct Socket {
    stream: Arc<TcpStream>,
    /// True once a call has reported an abort. The kernel does that once, and then shows a plain end.
    is_aborted: bool,
}

impl Socket {
    /// Takes over a connected socket.
    ///
    /// # Errors
    /// Like [`prepare_socket`].
    pub fn new(stream: TcpStream) -> io::Result<Self> {
        prepare_socket(&stream)?;
        Ok(Self {
            stream: Arc::new(stream),
            is_aborted: false,
        })
    }

    fn note(&mut self, error: io::Error) -> io::Error {
        // This kind means that the peer had finished before it left.
        self.is_aborted |= error.kind() != ErrorKind::BrokenPipe;
        error
    }
}

fn has_unacknowledged_bytes(stream: &TcpStream) -> bool {
    let mut count: libc::c_int = 0;
    // SAFETY: the call writes one integer, which outlives it.
    let result = unsafe { libc::ioctl(stream.as_raw_fd(), libc::TIOCOUTQ, &raw mut count) };
    result == 0 && count > 0
}

impl Endpoint for Socket {
    fn peer_gone(&self) -> Waiting {
        let stream = Arc::clone(&self.stream);
        Box::pin(async move { drop(stream.ready(Interest::ERROR).await) })
    }

    fn delivered(&self) -> Waiting {
        let stream = Arc::clone(&self.stream);
        Box::pin(async move {
            while stream.peer_addr().is_ok() && has_unacknowledged_bytes(&stream) {
                tokio::time::sleep(CHECK_EVERY).await;
            }
        })
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            ready!(self.stream.poll_read_ready(context))?;
            return Poll::Ready(match self.stream.try_read_buf(buffer) {
                Ok(0) if self.is_aborted => Err(aborted()),
                Ok(_) => Ok(()),
                Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
                Err(error) => Err(self.note(error)),
            });
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.stream.poll_write_ready(context))?;
            match self.stream.try_write(bytes) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written.map_err(|error| self.note(error))),
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(finish_socket(&self.stream))
    }
}
