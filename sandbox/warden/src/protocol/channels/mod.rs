//! Channels: many streams of messages over one connection.
//!
//! Each direction of a channel has at most [`WINDOW`] bytes in transit, and the connection is always
//! read. A download that nobody reads therefore cannot hold up a signal.

mod stream;

use std::collections::HashMap;
use std::io;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, BufWriter};
use tokio::sync::{Semaphore, mpsc, watch};

pub use self::stream::ChannelStream;

/// Size of the messages in which streams of bytes are sent.
pub const PIECE: usize = 64 << 10;
/// Maximum size of a message, in bytes.
pub const MAX_MESSAGE: usize = 8 << 20;
const WINDOW: u32 = 512 << 10;
/// Number of open channels from which the other side can open no more.
const MAX_CHANNELS: usize = 1024;
/// Time that the other side has to close a connection that this side no longer needs.
const LINGER: Duration = Duration::from_secs(5);

/// Kinds of frames. Each has the number of its channel and a length, and `MESSAGE` that many bytes.
const OPEN: u8 = 0;
const MESSAGE: u8 = 1;
const TAKEN: u8 = 2;
const SENDER_GONE: u8 = 3;
const RECEIVER_GONE: u8 = 4;

/// End of a direction. It is the length in `SENDER_GONE`, which a node of 0.3.0 ignores and sends as 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Finished = 0,
    Aborted = 1,
}

/// Ends of the two directions of a channel. The first end of each stays.
#[derive(Debug, Default)]
struct Ends {
    incoming: Option<End>,
    outgoing: Option<End>,
}

/// Role in a connection. The two sides give their channels different numbers.
#[derive(Clone, Copy, Debug)]
pub enum Side {
    /// The side that has made the connection.
    Client,
    /// The other one.
    Server,
}

#[derive(Debug)]
struct Frame {
    kind: u8,
    channel: u32,
    length: u32,
    message: Vec<u8>,
}

#[derive(Debug)]
struct Shared {
    frames: mpsc::UnboundedSender<Frame>,
    /// `None` when the connection has ended.
    open: Mutex<Option<HashMap<u32, Open>>>,
    next: AtomicU32,
}

#[derive(Debug)]
struct Open {
    messages: Option<mpsc::UnboundedSender<Vec<u8>>>,
    /// Part of the window that this side may still use.
    room: Arc<Semaphore>,
    /// Part of the window that the other side has used.
    used: u32,
    ends: watch::Sender<Ends>,
}

impl Open {
    fn end_incoming(&mut self, end: End) {
        self.ends
            .send_modify(|ends| ends.incoming = ends.incoming.or(Some(end)));
        self.messages = None;
    }

    fn refuse_outgoing(&self) {
        self.ends
            .send_modify(|ends| ends.outgoing = ends.outgoing.or(Some(End::Aborted)));
        self.room.close();
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.end_incoming(End::Aborted);
        self.refuse_outgoing();
    }
}

/// A connection. It is closed when all its handles and channels are dropped.
#[derive(Clone, Debug)]
pub struct Connection(Arc<Shared>);

/// Entry of a channel in its connection, which both halves hold.
#[derive(Debug)]
struct Registration(Connection, u32);

impl Drop for Registration {
    fn drop(&mut self) {
        self.0.channels().as_mut().map(|open| open.remove(&self.1));
    }
}

impl Registration {
    fn send(&self, kind: u8, length: u32, message: Vec<u8>) {
        let channel = self.1;
        // The halves learn of a connection's end from their queues.
        let _ = self.0.0.frames.send(Frame {
            kind,
            channel,
            length,
            message,
        });
    }
}

/// Returns the part of the window that a message of this length takes.
fn cost(length: usize) -> u32 {
    (length + 64).min(WINDOW as usize / 2) as u32
}

fn closed() -> io::Error {
    io::Error::new(
        io::ErrorKind::BrokenPipe,
        "the connection to the session's container has ended",
    )
}

/// Closes all channels, however the connection's future ends.
struct Closing(Weak<Shared>);

impl Drop for Closing {
    fn drop(&mut self) {
        if let Some(shared) = self.0.upgrade() {
            *Connection(shared).channels() = None;
        }
    }
}

impl Connection {
    /// Returns a connection, the channels that the other side opens, and the future that moves the bytes.
    pub fn new(
        reader: impl AsyncRead + Unpin,
        writer: impl AsyncWrite + Unpin,
        side: Side,
    ) -> (
        Self,
        mpsc::UnboundedReceiver<Channel>,
        impl Future<Output = io::Result<()>>,
    ) {
        let (frames, waiting) = mpsc::unbounded_channel();
        let (opened, accepted) = mpsc::unbounded_channel();
        let shared = Arc::new(Shared {
            frames,
            open: Mutex::new(Some(HashMap::new())),
            next: AtomicU32::new(side as u32),
        });
        let closing = Closing(Arc::downgrade(&shared));
        let moving = async move {
            tokio::select! {
                ended = read(BufReader::new(reader), &closing, opened) => ended,
                ended = write(BufWriter::new(writer), waiting) => ended,
            }
        };
        (Self(shared), accepted, moving)
    }

    /// Opens a channel and sends its first message.
    ///
    /// # Errors
    /// Returns an error if the connection has ended.
    pub async fn open(&self, first: &impl Serialize) -> io::Result<Channel> {
        let channel = self.register(self.0.next.fetch_add(2, Ordering::Relaxed));
        channel.sender.registration.send(OPEN, 0, Vec::new());
        channel.sender.send(first).await?;
        Ok(channel)
    }

    /// Returns whether the connection has ended.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.channels().is_none()
    }

    fn channels(&self) -> MutexGuard<'_, Option<HashMap<u32, Open>>> {
        self.0.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn register(&self, number: u32) -> Channel {
        let (sender, messages) = mpsc::unbounded_channel();
        let room = Arc::new(Semaphore::new(WINDOW as usize));
        let ends = watch::Sender::default();
        let open = Open {
            messages: Some(sender),
            room: Arc::clone(&room),
            used: 0,
            ends: ends.clone(),
        };
        self.channels().as_mut().map(|all| all.insert(number, open));
        let registration = Arc::new(Registration(self.clone(), number));
        Channel {
            sender: Sender {
                registration: Arc::clone(&registration),
                room,
                ends: ends.clone(),
                end: End::Aborted,
            },
            receiver: Receiver {
                registration,
                messages,
                taken: 0,
                ends,
            },
        }
    }

    /// Handles a frame about an open channel. Those about other channels have crossed their end.
    fn receive(&self, frame: Frame) -> io::Result<()> {
        let mut channels = self.channels();
        let Some(open) = channels
            .as_mut()
            .and_then(|all| all.get_mut(&frame.channel))
        else {
            return Ok(());
        };
        let length = frame.length as usize;
        match frame.kind {
            MESSAGE if open.used + cost(length) <= WINDOW => {
                open.used += cost(length);
                open.messages
                    .as_ref()
                    .map(|messages| messages.send(frame.message));
            }
            TAKEN if open.room.available_permits() + length <= WINDOW as usize => {
                open.room.add_permits(length);
            }
            SENDER_GONE if length == End::Finished as usize => open.end_incoming(End::Finished),
            SENDER_GONE => open.end_incoming(End::Aborted),
            RECEIVER_GONE => open.refuse_outgoing(),
            _ => return Err(io::Error::other("the other side has broken the protocol")),
        }
        Ok(())
    }
}

async fn read(
    mut reader: impl AsyncRead + Unpin,
    shared: &Closing,
    opened: mpsc::UnboundedSender<Channel>,
) -> io::Result<()> {
    while let Ok(kind) = reader.read_u8().await {
        let (channel, length) = (reader.read_u32().await?, reader.read_u32().await?);
        if length as usize > MAX_MESSAGE {
            return Err(io::Error::other(
                "the other side has sent too long a message",
            ));
        }
        let mut message = vec![0; if kind == MESSAGE { length as usize } else { 0 }];
        reader.read_exact(&mut message).await?;
        let Some(connection) = shared.0.upgrade().map(Connection) else {
            continue;
        };
        if kind != OPEN {
            connection.receive(Frame {
                kind,
                channel,
                length,
                message,
            })?;
            continue;
        }
        let count = connection
            .channels()
            .as_ref()
            .filter(|all| !all.contains_key(&channel))
            .map_or(MAX_CHANNELS, HashMap::len);
        // Dropping the channel refuses it.
        let channel = connection.register(channel);
        if count < MAX_CHANNELS {
            let _ = opened.send(channel);
        }
    }
    Ok(())
}

async fn write(
    mut writer: impl AsyncWrite + Unpin,
    mut frames: mpsc::UnboundedReceiver<Frame>,
) -> io::Result<()> {
    while let Some(frame) = frames.recv().await {
        let written = async {
            writer.write_u8(frame.kind).await?;
            writer.write_u32(frame.channel).await?;
            writer.write_u32(frame.length).await?;
            writer.write_all(&frame.message).await?;
            if frames.is_empty() {
                writer.flush().await
            } else {
                Ok(())
            }
        };
        // The last messages of the other side may still wait to be read.
        if written.await.is_err() {
            break;
        }
    }
    let ended = writer.shutdown().await;
    tokio::time::sleep(LINGER).await;
    ended
}

/// The two directions of a channel.
#[derive(Debug)]
pub struct Channel {
    /// Messages to the other side.
    pub sender: Sender,
    /// Messages from it.
    pub receiver: Receiver,
}

impl Channel {
    /// Passes on the messages of two channels to each other, until both directions have ended.
    pub async fn join(self, other: Self) {
        async fn pass(mut from: Receiver, to: Sender) {
            let mut ends = to.ends.subscribe();
            loop {
                let message = tokio::select! {
                    message = from.bytes() => message,
                    _ = ends.wait_for(|ends| ends.outgoing.is_some()) => return,
                };
                let Some(message) = message else { break };
                if to.send_bytes(message).await.is_err() {
                    return;
                }
            }
            if from.is_finished() {
                to.finish();
            }
        }
        tokio::join!(
            pass(self.receiver, other.sender),
            pass(other.receiver, self.sender)
        );
    }
}

/// Sending half of a channel. Dropping it ends the messages.
#[derive(Debug)]
pub struct Sender {
    registration: Arc<Registration>,
    room: Arc<Semaphore>,
    ends: watch::Sender<Ends>,
    /// End that dropping reports.
    end: End,
}

impl Sender {
    /// Ends the messages, and tells the receiver that none is missing.
    fn finish(mut self) {
        self.end = End::Finished;
        self.ends
            .send_modify(|ends| ends.outgoing = ends.outgoing.or(Some(End::Finished)));
    }

    /// Returns whether the receiver is gone.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.room.is_closed()
    }

    /// Sends a value as one message.
    ///
    /// # Errors
    /// Returns an error if the value is too large, or the receiver is gone.
    pub async fn send(&self, value: &impl Serialize) -> io::Result<()> {
        self.send_bytes(postcard::to_vec(value).map_err(io::Error::other)?)
            .await
    }

    /// Sends bytes as one message.
    ///
    /// # Errors
    /// Like [`send`](Self::send).
    pub async fn send_bytes(&self, message: Vec<u8>) -> io::Result<()> {
        if message.len() > MAX_MESSAGE {
            let text = format!(
                "a request to a session's container may have {} MiB",
                MAX_MESSAGE >> 20
            );
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        self.room
            .acquire_many(cost(message.len()))
            .await
            .map_err(|_| closed())?
            .forget();
        self.registration
            .send(MESSAGE, message.len() as u32, message);
        Ok(())
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        self.registration
            .send(SENDER_GONE, self.end as u32, Vec::new());
    }
}

/// Receiving half of a channel. Its methods are cancel safe.
#[derive(Debug)]
pub struct Receiver {
    registration: Arc<Registration>,
    messages: mpsc::UnboundedReceiver<Vec<u8>>,
    /// Cost of the messages that the sender does not know to be taken.
    taken: u32,
    ends: watch::Sender<Ends>,
}

impl Receiver {
    /// Returns the next message, or `None` if the sender or the connection is gone.
    pub async fn bytes(&mut self) -> Option<Vec<u8>> {
        std::future::poll_fn(|context| self.poll_bytes(context)).await
    }

    fn is_finished(&self) -> bool {
        self.ends.borrow().incoming == Some(End::Finished)
    }

    fn poll_bytes(&mut self, context: &mut Context<'_>) -> Poll<Option<Vec<u8>>> {
        let Some(message) = ready!(self.messages.poll_recv(context)) else {
            return Poll::Ready(None);
        };
        self.taken += cost(message.len());
        if self.taken >= WINDOW / 4 {
            let Registration(connection, number) = &*self.registration;
            if let Some(open) = connection
                .channels()
                .as_mut()
                .and_then(|all| all.get_mut(number))
            {
                open.used = open.used.saturating_sub(self.taken);
            }
            self.registration
                .send(TAKEN, std::mem::take(&mut self.taken), Vec::new());
        }
        Poll::Ready(Some(message))
    }

    /// Returns the next message as a value.
    ///
    /// # Errors
    /// Returns an error if there is none, or if it is something else.
    pub async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        postcard::from_bytes(&self.bytes().await.ok_or_else(closed)?).map_err(io::Error::other)
    }

    /// Receives a `Result` whose error is a text.
    ///
    /// # Errors
    /// Returns that error, and those of [`receive`](Self::receive).
    pub async fn reply<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        self.receive::<Result<T, String>>()
            .await?
            .map_err(io::Error::other)
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.registration.send(RECEIVER_GONE, 0, Vec::new());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_finished_stream_has_plain_end() -> io::Result<()> {
        let frame = |kind, length| [kind, 0, 0, 0, 0, 0, 0, 0, length];
        // The last one is a lost connection.
        for (last, is_finished) in [
            (frame(SENDER_GONE, 0), true),
            (frame(SENDER_GONE, 1), false),
            (frame(TAKEN, 0), false),
        ] {
            let input = [&frame(OPEN, 0)[..], &frame(MESSAGE, 1), b"x", &last].concat();
            let (_server, mut accepted, moving) =
                Connection::new(&input[..], tokio::io::sink(), Side::Server);
            moving.await?;
            let mut stream = ChannelStream::from(accepted.recv().await.ok_or_else(closed)?);
            assert_eq!(stream.read_u8().await?, b'x');
            assert_eq!(stream.read(&mut [0]).await.ok(), is_finished.then_some(0));
        }
        Ok(())
    }

    #[tokio::test]
    async fn unread_channel_holds_up_no_other() -> io::Result<()> {
        let (one, other) = tokio::io::duplex(1000);
        let ((a, b), (c, d)) = (tokio::io::split(one), tokio::io::split(other));
        let (client, _, moving) = Connection::new(a, b, Side::Client);
        let (_server, mut accepted, serving) = Connection::new(c, d, Side::Server);
        let (moving, _serving) = (tokio::spawn(moving), tokio::spawn(serving));
        let flood = client.open(&()).await?;
        let flooding =
            tokio::spawn(
                async move { while flood.sender.send_bytes(vec![0; PIECE]).await.is_ok() {} },
            );
        let mut unread = accepted.recv().await.ok_or_else(closed)?;
        for _ in 0..100 {
            unread.receiver.bytes().await.ok_or_else(closed)?;
        }
        let _signal = client.open(&"signal").await?;
        let mut second = accepted.recv().await.ok_or_else(closed)?;
        assert_eq!(second.receiver.receive::<String>().await?, "signal");
        assert!(unread.receiver.messages.len() <= WINDOW as usize / PIECE);
        drop(unread);
        flooding.await?;
        moving.abort();
        assert_eq!(second.receiver.bytes().await, None);
        Ok(())
    }
}
