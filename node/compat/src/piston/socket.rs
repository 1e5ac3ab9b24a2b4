//! A WebSocket whose messages count towards the node's memory for bodies while they arrive.
//!
//! A message can be as large as a submission, and has no head that announces its size.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::response::{IntoResponse as _, Response};
use futures::{SinkExt as _, StreamExt as _};
use http::{HeaderMap, StatusCode, header};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use quorun_engine::admission::{LimitExceeded, Permit};
use quorun_http::error::ApiError;
use quorun_http::request::values;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

/// Returns the response that accepts a valid request for a WebSocket.
pub fn accept(headers: &HeaderMap) -> Response {
    let key = headers.get(header::SEC_WEBSOCKET_KEY);
    let key = derive_accept_key(key.map_or(&[], |key| key.as_bytes()));
    let headers = [
        (header::CONNECTION, "upgrade"),
        (header::UPGRADE, "websocket"),
        (header::SEC_WEBSOCKET_ACCEPT, &key),
    ];
    (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
}

/// The server's end of a WebSocket.
pub struct Socket(WebSocketStream<Metered>);

impl Socket {
    /// Begins to speak the protocol. A message may have `limit` bytes, and `memory` grows with it.
    pub async fn new(connection: Upgraded, limit: usize, memory: Permit) -> Self {
        let metered = Metered {
            connection: TokioIo::new(connection),
            memory,
            reserved: 0,
            received: 0,
            refusal: None,
        };
        let config = WebSocketConfig::default()
            .max_message_size(Some(limit))
            .max_frame_size(Some(limit));
        Self(WebSocketStream::from_raw_socket(metered, Role::Server, Some(config)).await)
    }

    /// Sends a message. Returns whether the connection has taken it.
    pub async fn send(&mut self, message: Message) -> bool {
        self.0.send(message).await.is_ok()
    }

    /// Returns the content of the next message, or `None` if the client has left. Returns an error
    /// if the message has too many values, or the node has no memory for it.
    pub async fn receive(&mut self) -> Result<Option<bytes::Bytes>, ApiError> {
        loop {
            let message = self.0.next().await;
            let metered = self.0.get_mut();
            if let Some(refusal) = metered.refusal.take() {
                return Err(refusal.into());
            }
            let content = match message {
                Some(Ok(data @ (Message::Text(_) | Message::Binary(_)))) => data.into_data(),
                Some(Ok(Message::Close(_)) | Err(_)) | None => return Ok(None),
                Some(Ok(control)) => {
                    metered.complete(control.len());
                    continue;
                }
            };

            metered.complete(content.len());
            let parsed = values::check(&content, values::MOST)?;
            metered.reserve(content.len() as u64 + parsed)?;
            return Ok(Some(content));
        }
    }

    /// Reads and drops the client's messages, until it has answered the closing one.
    pub async fn drain(&mut self) {
        while let Some(Ok(_)) = self.0.next().await {}
    }
}

/// A connection that reserves memory for what is read from it.
struct Metered {
    connection: TokioIo<Upgraded>,
    /// It never shrinks, because the buffer of the protocol does not either.
    memory: Permit,
    reserved: u64,
    /// Bytes that were read and are not part of a complete message yet.
    received: u64,
    /// Reason for which reading has failed.
    refusal: Option<LimitExceeded>,
}

impl Metered {
    /// Notes that a message of this length has arrived.
    fn complete(&mut self, length: usize) {
        /// Size of the shortest head of a client's frame, in bytes.
        const HEAD: u64 = 6;
        self.received = self.received.saturating_sub(length as u64 + HEAD);
    }

    fn reserve(&mut self, bytes: u64) -> Result<(), LimitExceeded> {
        self.memory.grow(bytes.saturating_sub(self.reserved))?;
        self.reserved = self.reserved.max(bytes);
        Ok(())
    }
}

impl AsyncRead for Metered {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.connection).poll_read(context, buffer))?;
        self.received += (buffer.filled().len() - before) as u64;

        let received = self.received;
        if let Err(refusal) = self.reserve(received) {
            self.refusal = Some(refusal);
            return Poll::Ready(Err(io::ErrorKind::OutOfMemory.into()));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Metered {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.connection).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_shutdown(context)
    }
}
