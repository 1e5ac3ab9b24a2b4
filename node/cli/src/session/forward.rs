//! The `quorun session port-forward` command. Each TCP connection gets a WebSocket of its own.

use std::net::IpAddr;
use std::num::NonZeroU16;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use clap::Args;
use futures::future::try_join_all;
use futures::{SinkExt as _, StreamExt as _, TryStreamExt as _};
use http::Method;
use quorun_client::Client;
use quorun_client::target::Target;
use serde_json::{Value, json};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncWriteExt as _, Interest};
use tokio::net::{TcpListener, TcpStream};
use tokio_tungstenite::tungstenite::Message;
use tokio_util::io::ReaderStream;

use crate::printable;
use crate::websocket::{self, ConnectError, Socket};

/// Time for which a new connection tries one node after the other.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause after a failure to connect or to accept.
const PAUSE: Duration = Duration::from_millis(250);
/// Time of silence after which the kernel checks that the local program still has its socket.
const KEEPALIVE: Duration = Duration::from_secs(20);
/// Maximum size of a message, in bytes.
const PIECE: usize = 32 << 10;

/// Ports to forward.
#[derive(Args, Debug)]
pub struct ForwardArgs {
    /// ID of the session
    session: String,
    /// Port in the session, or LOCAL:REMOTE such as 8080:80. Local port 0 selects a free port
    #[arg(required = true, value_name = "[LOCAL:]PORT", value_parser = ports)]
    ports: Vec<(u16, NonZeroU16)>,
    /// Local listen address. Anyone who can reach it can connect without a token
    #[arg(long, value_name = "IP", default_value = "127.0.0.1")]
    address: IpAddr,
    #[command(flatten)]
    target: Target,
}

fn ports(text: &str) -> Result<(u16, NonZeroU16), &'static str> {
    let (local, remote) = text.split_once(':').unwrap_or((text, text));
    let ports = local.parse().ok().zip(remote.parse().ok());
    ports.ok_or("expected a port from 1 to 65535, or two such as 8080:80")
}

/// Forwards connections until a signal ends this process.
pub async fn forward(args: &ForwardArgs) -> anyhow::Result<ExitCode> {
    let (session, client) = (super::path(&args.session)?, args.target.client()?);
    client.ask::<Value>(Method::GET, &session, None).await?;
    let ports = args.ports.iter();
    try_join_all(ports.map(|ports| listen(args, &client, &session, *ports))).await?;
    Ok(ExitCode::SUCCESS)
}

async fn listen(
    args: &ForwardArgs,
    client: &Client,
    session: &str,
    (local, port): (u16, NonZeroU16),
) -> anyhow::Result<()> {
    let listener = TcpListener::bind((args.address, local)).await;
    let listener =
        listener.with_context(|| format!("listen on port {local} of {}", args.address))?;
    let address = listener.local_addr()?;
    if args.target.json {
        println!("{}", json!({ "address": address, "port": port }));
    } else {
        println!("{address} -> {port}");
    }
    loop {
        let mut stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                eprintln!("quorun: accept a connection on {address}: {error}");
                tokio::time::sleep(PAUSE).await;
                continue;
            }
        };
        let (client, path) = (client.clone(), format!("{session}/tunnel/{port}"));
        tokio::spawn(async move {
            if let Err(error) = relay(&client, &path, &mut stream).await {
                eprintln!(
                    "quorun: port {port}: {}",
                    printable::line(&format!("{error:#}"))
                );
            }
        });
    }
}

async fn connect(client: &Client, path: &str) -> anyhow::Result<Socket> {
    let deadline = Instant::now() + RETRY_TIMEOUT;
    loop {
        match websocket::connect(client, path, None).await {
            Ok(socket) => return Ok(socket),
            Err(ConnectError::Final(error)) => return Err(error),
            Err(ConnectError::Retry(reason)) => ensure!(Instant::now() < deadline, reason),
        }
        client.next_node();
        tokio::time::sleep(PAUSE).await;
    }
}

/// Copies both directions of a connection. An empty message ends one of them.
async fn relay(client: &Client, path: &str, stream: &mut TcpStream) -> anyhow::Result<()> {
    // Until the server has finished, a reset tells the local program that its data is incomplete.
    stream.set_zero_linger()?;
    SockRef::from(&*stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE))?;
    let (mut sink, mut source) = connect(client, path).await?.split();
    stream.set_nodelay(true)?;
    let (mut reader, mut writer) = stream.split();
    let send = async {
        let mut pieces = ReaderStream::with_capacity(&mut reader, PIECE);
        loop {
            let piece: Bytes = pieces.try_next().await?.unwrap_or_default();
            let is_last = piece.is_empty();
            // If the tunnel has closed, the other direction has the rest of its data and the reason.
            if sink.send(Message::Binary(piece)).await.is_err() {
                return anyhow::Ok(());
            }
            if is_last {
                break;
            }
        }
        reader.ready(Interest::ERROR).await?;
        bail!("the local program has left before the server had finished")
    };
    let receive = async {
        let mut is_complete = false;
        loop {
            match source.try_next().await {
                Ok(Some(Message::Binary(piece))) if piece.is_empty() => {
                    is_complete = true;
                    // The local program may have closed its side already.
                    let _ = SockRef::from(writer.as_ref()).set_linger(None);
                    let _ = writer.shutdown().await;
                }
                Ok(Some(Message::Binary(piece))) => writer.write_all(&piece).await?,
                Ok(Some(Message::Close(Some(close)))) if u16::from(close.code) != 1000 => {
                    bail!("the node has ended the connection: {}", close.reason);
                }
                Ok(Some(Message::Close(_)) | None) | Err(_) => {
                    ensure!(is_complete, "the connection to the session was lost");
                    return Ok(());
                }
                Ok(Some(_)) => {}
            }
        }
    };
    tokio::select! {
        Err(error) = send => Err(error),
        ended = receive => ended,
    }
}
