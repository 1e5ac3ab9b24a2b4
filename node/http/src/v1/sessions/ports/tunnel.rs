//! `GET /v1/sessions/{id}/tunnel/{port}`: one TCP connection within a WebSocket.

use std::time::Duration;

use axum::extract::State;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::response::Response;
use bytes::Bytes;
use futures::stream::{SplitSink, SplitStream};
use futures::{SinkExt as _, StreamExt as _};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

use super::connection::{self, Lease, SOCKET_IDLE};
use crate::app::Shutdown;
use crate::error::{ApiError, ErrorType};
use crate::v1::sessions::{Parts, SessionClient, parts};

/// Subprotocol. A browser needs one beside that with its token.
const PROTOCOL: &str = "quorun.tunnel.v1";
/// Maximum size of a client's message, in bytes.
const MAX_MESSAGE: usize = 256 << 10;
/// Maximum size of a message to the client, in bytes.
const PIECE: usize = 32 << 10;
/// Time of silence after which the client gets a ping, which fails if it is gone.
const PING: Duration = Duration::from_secs(15);
/// Maximum time for the closing handshake.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Connect to a port of a session
#[utoipa::path(
    get, path = "/v1/sessions/{id}/tunnel/{port}", operation_id = "open_session_tunnel", tag = "sessions",
    description = "A WebSocket whose binary messages, of up to 256 KiB, are the bytes of one TCP connection. An empty message ends one direction. The subprotocol `quorun.tunnel.v1` is optional.\n\nAn HTTP server needs no tunnel: requests of any method and WebSockets to `/v1/sessions/{id}/ports/{port}/{path}` are passed on to it.",
    params(
        ("id" = String, Path, format = Uuid, description = "The session"),
        ("port" = u16, Path, minimum = 1, maximum = 65535, description = "Port on the session's loopback"),
    ),
    responses((status = 101, description = "The connection is open")),
    extensions(("x-problems" = json!(["invalid-request", "not-a-websocket", "unknown-session", "port-closed", "machine-failed", "older-nodes", "no-quorum", "node-failing"]))),
)]
pub async fn open(
    client: SessionClient,
    State(shutdown): State<Shutdown>,
    of: Parts,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Result<Response, ApiError> {
    let (id, port) = parts(of)?;
    let port = super::port(&port)?;
    let session = client.session(&id).await?;
    let upgrade = upgrade.map_err(|error| {
        ApiError::new(
            ErrorType::NotAWebSocket,
            format!(
                "the request does not open a WebSocket: {}",
                error.body_text()
            ),
        )
    })?;
    let (stream, lease) = connection::open(&client, shutdown, &session, port).await?;
    Ok(upgrade
        .protocols([PROTOCOL])
        .read_buffer_size(PIECE)
        .max_message_size(MAX_MESSAGE)
        .max_frame_size(MAX_MESSAGE)
        .on_upgrade(move |socket| serve(socket, stream, lease)))
}

fn close(code: u16, reason: &str) -> CloseFrame {
    CloseFrame {
        code,
        reason: reason.into(),
    }
}

async fn serve(socket: WebSocket, stream: impl AsyncRead + AsyncWrite, lease: Lease) {
    let (mut sink, mut source) = socket.split();
    let (reader, writer) = tokio::io::split(stream);
    let moving = async {
        let mut sending = std::pin::pin!(to_client(reader, &mut sink));
        let end = {
            let mut receiving = std::pin::pin!(to_server(&mut source, writer));
            tokio::select! {
                end = &mut receiving => end?,
                sent = &mut sending => {
                    sent?;
                    return receiving.await;
                }
            }
        };
        // The client can still send pings, or leave.
        tokio::select! {
            sent = sending => sent?,
            () = drain(&mut source) => {}
        }
        Ok(end)
    };
    let end = tokio::select! {
        end = moving => end.unwrap_or_else(|early| early),
        reason = lease.expired(SOCKET_IDLE) => close(close_code::AWAY, &reason),
    };
    let handshake = async {
        // The client may be gone.
        let _ = sink.send(Message::Close(Some(end))).await;
        drain(&mut source).await;
    };
    let _ = timeout(CLOSE_TIMEOUT, handshake).await;
}

async fn drain(source: &mut SplitStream<WebSocket>) {
    while let Some(Ok(_)) = source.next().await {}
}

/// Passes on the server's bytes and their end.
async fn to_client(
    mut reader: impl AsyncRead + Unpin,
    sink: &mut SplitSink<WebSocket, Message>,
) -> Result<(), CloseFrame> {
    let broken = || close(close_code::ERROR, "the connection has broken");
    loop {
        let mut piece = Vec::with_capacity(PIECE);
        let (is_last, message) = match timeout(PING, reader.read_buf(&mut piece)).await {
            Ok(read) => (read.map_err(|_| broken())? == 0, Message::binary(piece)),
            Err(_) => (false, Message::Ping(Bytes::new())),
        };
        sink.send(message).await.map_err(|_| broken())?;
        if is_last {
            return Ok(());
        }
    }
}

/// Passes on the client's bytes and their end. Returns the frame that follows the server's last bytes,
/// or as an error one that does not wait for them.
async fn to_server(
    source: &mut SplitStream<WebSocket>,
    mut writer: impl AsyncWrite + Unpin,
) -> Result<CloseFrame, CloseFrame> {
    loop {
        match source.next().await {
            Some(Ok(Message::Binary(bytes))) if bytes.is_empty() => {
                // The server may have closed first.
                let _ = writer.shutdown().await;
                return Ok(close(close_code::NORMAL, ""));
            }
            Some(Ok(Message::Binary(bytes))) => {
                if writer.write_all(&bytes).await.is_err() {
                    return Ok(close(
                        close_code::ERROR,
                        "the server has closed the connection before it had all bytes",
                    ));
                }
            }
            Some(Ok(Message::Ping(_) | Message::Pong(_))) => {}
            Some(Ok(Message::Close(frame))) => {
                if frame.is_none_or(|frame| frame.code == close_code::NORMAL) {
                    let _ = writer.shutdown().await;
                }
                return Err(close(close_code::NORMAL, ""));
            }
            None => return Err(close(close_code::NORMAL, "")),
            Some(Ok(Message::Text(_)) | Err(_)) => {
                return Err(close(
                    close_code::POLICY,
                    "messages must be binary, and have at most 256 KiB",
                ));
            }
        }
    }
}
