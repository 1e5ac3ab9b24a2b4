//! A channel as a leg of a TCP connection.

use std::io::{self, Cursor};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{AcquireError, OwnedSemaphorePermit};

use super::{Channel, End, MESSAGE, PIECE, Receiver, Sender, closed, cost};
use crate::protocol::relay::{Endpoint, Waiting, aborted};

type Room = Pin<Box<dyn Future<Output = Result<OwnedSemaphorePermit, AcquireError>> + Send>>;

/// A channel whose messages are the bytes of a connection.
pub struct ChannelStream {
    /// `None` when this side has finished.
    sender: Option<Sender>,
    receiver: Receiver,
    unread: Cursor<Vec<u8>>,
    /// Waits for the part of the window that the next message can need.
    room: Option<Room>,
}

impl From<Channel> for ChannelStream {
    fn from(channel: Channel) -> Self {
        Self {
            sender: Some(channel.sender),
            receiver: channel.receiver,
            unread: Cursor::default(),
            room: None,
        }
    }
}

impl Endpoint for ChannelStream {
    fn peer_gone(&self) -> Waiting {
        let mut ends = self.receiver.ends.subscribe();
        Box::pin(async move {
            let is_gone =
                ends.wait_for(|ends| [ends.incoming, ends.outgoing].contains(&Some(End::Aborted)));
            drop(is_gone.await);
        })
    }
}

impl AsyncRead for ChannelStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.unread.position() == self.unread.get_ref().len() as u64 {
            match ready!(self.receiver.poll_bytes(context)) {
                Some(message) => self.unread = Cursor::new(message),
                None if self.receiver.is_finished() => return Poll::Ready(Ok(())),
                None => return Poll::Ready(Err(aborted())),
            }
        }
        Pin::new(&mut self.unread).poll_read(context, buffer)
    }
}

impl AsyncWrite for ChannelStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let Self { sender, room, .. } = &mut *self;
        let sender = sender.as_ref().ok_or_else(closed)?;
        let waiting = room.get_or_insert_with(|| {
            Box::pin(Arc::clone(&sender.room).acquire_many_owned(cost(PIECE)))
        });
        let acquired = ready!(waiting.as_mut().poll(context));
        *room = None;

        let length = bytes.len().min(PIECE);
        if let Some(used) = acquired.map_err(|_| closed())?.split(cost(length) as usize) {
            used.forget();
        }
        sender
            .registration
            .send(MESSAGE, length as u32, bytes[..length].to_vec());
        Poll::Ready(Ok(length))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(sender) = self.sender.take() {
            sender.finish();
        }
        Poll::Ready(Ok(()))
    }
}
