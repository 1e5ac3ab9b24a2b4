//! Connections of clients: their admission, and how they are closed.
//!
//! - A connection above the limit gets an error and is closed. Its request is read only to the end
//!   of the head.
//! - A request can be answered from its head alone, while the client is still sending. The
//!   connection is then read for a moment after it was closed for writing, and the data is
//!   discarded. Otherwise the client's system would discard the response.
//! - A client that does not read its response loses the connection after [`UNREAD`].

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use quorun_engine::admission::{AdmissionControl, Client, LimitExceeded, Permit, Resource};
use quorun_engine::metrics::Metrics;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{Sleep, sleep, timeout};
use tracing::debug;

use crate::error::ApiError;

/// Maximum time for which incoming data is discarded after the last response.
const LINGER: Duration = Duration::from_secs(2);
/// Maximum amount of incoming data that is discarded, in bytes.
const LINGER_BYTES: usize = 64 << 20;
/// Maximum time to wait for the head of a request on a rejected connection.
const HEAD: Duration = Duration::from_secs(1);
/// Maximum size of that head, in bytes.
const HEAD_BYTES: usize = 16 << 10;
/// Time after which a response is dropped if the client reads nothing of it.
pub const UNREAD: Duration = Duration::from_secs(60);
/// Maximum number of rejected connections that get a response at one time. Others are closed
/// without one.
const TURNED_AWAY: usize = 256;
/// Maximum number of waiting connections that are accepted at shutdown, so that a flood of new ones
/// cannot delay it. Linux keeps no more by default.
const BACKLOG: usize = 4096;

/// Accepts client connections within the limits of the node.
pub struct Clients {
    listener: TcpListener,
    gate: Gate,
}

/// Admission of connections.
struct Gate {
    admission: AdmissionControl,
    metrics: Metrics,
    /// True if clients use TLS. A rejected connection then gets no response.
    secure: bool,
    turned_away: Arc<Semaphore>,
}

impl Clients {
    /// Accepts connections from a listener.
    pub fn new(
        listener: TcpListener,
        admission: AdmissionControl,
        metrics: Metrics,
        secure: bool,
    ) -> Self {
        let gate = Gate {
            admission,
            metrics,
            secure,
            turned_away: Arc::new(Semaphore::new(TURNED_AWAY)),
        };
        Self { listener, gate }
    }

    /// Returns the next connection that is within the limits.
    pub async fn accept(&mut self) -> (Connection, Client) {
        loop {
            // axum's `accept` logs errors, and waits if there are no file descriptors left.
            let listener = &mut self.listener;
            let (stream, address) = axum::serve::Listener::accept(listener).await;
            if let Some(admitted) = self.gate.admit(stream, address) {
                return admitted;
            }
        }
    }

    /// Stops listening. Returns the connections that the kernel has established already. It would
    /// reset them otherwise, although their clients may have sent a request.
    pub fn close(self) -> Vec<(Connection, Client)> {
        // The runtime may not know yet of the latest connections, so this asks the kernel. The
        // listener does not block.
        let waiting: Vec<_> = match self.listener.into_std() {
            Ok(listener) => std::iter::from_fn(|| listener.accept().ok())
                .take(BACKLOG)
                .collect(),
            Err(_) => Vec::new(),
        };
        let admit = |(stream, address): (std::net::TcpStream, SocketAddr)| {
            stream.set_nonblocking(true).ok()?;
            self.gate.admit(TcpStream::from_std(stream).ok()?, address)
        };
        waiting.into_iter().filter_map(admit).collect()
    }
}

impl Gate {
    /// Returns a connection if it is within the limits, and turns it away otherwise.
    fn admit(&self, stream: TcpStream, address: SocketAddr) -> Option<(Connection, Client)> {
        // Otherwise a small response would wait for the acknowledgement of the previous one.
        let _ = stream.set_nodelay(true);
        let client = Client::from(address);
        let full = match self.admission.acquire(client, Resource::Connections, 1) {
            Ok(held) => return Some((Connection::new(stream, held), client)),
            Err(full) => full,
        };
        self.metrics.refused(&full);
        debug!(%address, ?full, "a connection was turned away");
        if !self.secure
            && let Ok(permit) = Arc::clone(&self.turned_away).try_acquire_owned()
        {
            tokio::spawn(async move {
                // The connection is closed whether or not the client has received the response.
                let _ = turn_away(stream, full).await;
                drop(permit);
            });
        }
        None
    }
}

/// Sends an error to a connection above the limit, and closes it.
async fn turn_away(mut stream: TcpStream, full: LimitExceeded) -> io::Result<()> {
    let mut head = Vec::new();
    let arrives = async {
        while head.len() < HEAD_BYTES && !head.windows(4).any(|end| end == b"\r\n\r\n") {
            if stream.read_buf(&mut head).await? == 0 {
                break;
            }
        }
        io::Result::Ok(())
    };
    // A client that has sent nothing by then gets the response all the same.
    if let Ok(arrived) = timeout(HEAD, arrives).await {
        arrived?;
    }
    let answer = ApiError::from(full).close().into_http("");
    stream.write_all(&answer).await?;
    stream.shutdown().await?;
    let mut scratch = [0; 4096];
    let rest = async {
        let mut left = LINGER_BYTES;
        while left > 0 {
            match stream.read(&mut scratch).await {
                Ok(0) | Err(_) => return,
                Ok(read) => left = left.saturating_sub(read),
            }
        }
    };
    // The connection is closed whether or not the client has closed its side.
    let _ = timeout(LINGER, rest).await;
    Ok(())
}

/// Connection of a client.
pub struct Connection {
    stream: TcpStream,
    closing: Closing,
    /// Timer that runs while the client reads nothing.
    stalled: Option<Pin<Box<Sleep>>>,
    _held: Permit,
}

/// Progress of closing a connection.
enum Closing {
    Open,
    /// The sending side is closed, and incoming data is discarded.
    Lingers {
        until: Pin<Box<Sleep>>,
        left: usize,
    },
    Over,
}

impl Connection {
    const fn new(stream: TcpStream, held: Permit) -> Self {
        Self {
            stream,
            closing: Closing::Open,
            stalled: None,
            _held: held,
        }
    }
}

impl Connection {
    /// Fails a write that the client has blocked for longer than [`UNREAD`].
    fn unless_stalled<T>(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.stalled = None;
            return written;
        }
        let stalled = self.stalled.get_or_insert_with(|| Box::pin(sleep(UNREAD)));
        ready!(stalled.as_mut().poll(cx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.unless_stalled(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.unless_stalled(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        loop {
            match &mut this.closing {
                Closing::Open => {
                    ready!(Pin::new(&mut this.stream).poll_shutdown(cx))?;
                    this.closing = Closing::Lingers {
                        until: Box::pin(sleep(LINGER)),
                        left: LINGER_BYTES,
                    };
                }
                Closing::Lingers { until, left } => {
                    let mut scratch = [0; 4096];
                    let mut buffer = ReadBuf::new(&mut scratch);
                    let over = match Pin::new(&mut this.stream).poll_read(cx, &mut buffer) {
                        Poll::Ready(Ok(())) => {
                            let read = buffer.filled().len();
                            *left = left.saturating_sub(read);
                            read == 0 || *left == 0
                        }
                        Poll::Ready(Err(_)) => true,
                        Poll::Pending => {
                            ready!(until.as_mut().poll(cx));
                            true
                        }
                    };
                    if over || until.as_mut().poll(cx).is_ready() {
                        this.closing = Closing::Over;
                    }
                }
                Closing::Over => return Poll::Ready(Ok(())),
            }
        }
    }
}
