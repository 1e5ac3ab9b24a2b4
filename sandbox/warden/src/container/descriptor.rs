//! Pipes, sockets and terminals as asynchronous streams.

use std::io;
use std::os::fd::OwnedFd;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use rustix::io::Errno;
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A descriptor that does not block. One reader and one writer can share it.
#[derive(Debug)]
pub(super) struct Descriptor(AsyncFd<OwnedFd>);

impl Descriptor {
    pub(super) fn new(fd: impl Into<OwnedFd>) -> io::Result<Self> {
        let fd = fd.into();
        rustix::io::ioctl_fionbio(&fd, true)?;
        // SAFETY: the descriptor is owned, and nothing replaces or closes it while it is registered.
        Ok(Self(unsafe { AsyncFd::register(fd) }?))
    }

    pub(super) fn fd(&self) -> &OwnedFd {
        self.0.get_ref()
    }
}

impl AsyncRead for &Descriptor {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            let mut ready = ready!(self.0.poll_read_ready(context))?;
            let is_closed = ready.ready().is_read_closed();
            match rustix::io::read(self.fd(), buffer.initialize_unfilled()) {
                Err(Errno::AGAIN) if !is_closed => ready.clear_ready(),
                // A terminal ends like this.
                Err(Errno::IO | Errno::AGAIN) => return Poll::Ready(Ok(())),
                read => {
                    return Poll::Ready(
                        read.map(|length| buffer.advance(length))
                            .map_err(Into::into),
                    );
                }
            }
        }
    }
}

impl AsyncWrite for &Descriptor {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        loop {
            let mut ready = ready!(self.0.poll_write_ready(context))?;
            match rustix::io::write(self.fd(), bytes) {
                Err(Errno::AGAIN) if !ready.ready().is_write_closed() => ready.clear_ready(),
                written => return Poll::Ready(written.map_err(Into::into)),
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
