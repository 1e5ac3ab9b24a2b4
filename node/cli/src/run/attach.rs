//! Interactive session input: `quorun run --interactive`, and every run whose stdin does not end
//! soon.
//!
//! A WebSocket carries stdin to the program and its output back. If the node goes away, the client
//! attaches through another node and resumes the output where it stopped. Input that was sent in
//! the last moments before that may be lost.

use std::collections::VecDeque;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use futures::{Sink, SinkExt, StreamExt};
use http::Method;
use quorun_api::attach::{
    CLOSE, PROTOCOL, SIGNAL, SIZE, STATE, STDERR, STDIN, STDOUT, State, Terminal,
};
use quorun_api::job::Job;
use quorun_client::Client;
use quorun_client::error::NoAnswer;
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::{self, Message};

use super::input::StdinReader;
use super::write;
use crate::system::{self, RawMode, Resizes, Signal, Signals};
use crate::websocket::{self, ConnectError, Socket};

/// Maximum time without a connection to any node. Nodes end the stdin of a program that has had no
/// client for this long.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause before the next connection attempt.
const PAUSE: Duration = Duration::from_millis(250);
/// Wall time limit of an interactive job in milliseconds, unless the user sets one or the cluster's
/// maximum is lower.
pub const WALL_MS: u64 = 600_000;

/// Adds the members of an interactive submission. If this process runs on a terminal, the program
/// gets one of the same size.
pub fn add_to(request: &mut Value) {
    request["interactive"] = true.into();
    if on_a_terminal()
        && let Some(terminal) = size()
    {
        request["terminal"] = json!(terminal);
    }
}

fn on_a_terminal() -> bool {
    std::io::stdin().is_terminal() && std::io::stdout().is_terminal()
}

/// Returns the size of this terminal, limited to the API's range of 1 to 1000.
fn size() -> Option<Terminal> {
    let (rows, columns) = system::terminal_size()?;
    Some(Terminal {
        rows: rows.clamp(1, 1000).into(),
        columns: columns.clamp(1, 1000).into(),
    })
}

/// Position in the output: the attempt, and the number of bytes received of its stdout and stderr.
#[derive(Default)]
struct OutputPosition {
    attempt: u32,
    printed: [u64; 2],
}

/// Input for the program. It outlives the connection that carries it.
struct InputMessages {
    stdin: StdinReader,
    signals: Signals,
    resizes: Resizes,
    /// True once a part of stdin was read, or its end.
    has_read: bool,
    /// True once stdin has ended.
    ended: bool,
    /// Number of signals received by this process.
    received: u32,
    /// Messages for signals that arrived while another message was being sent.
    pending: VecDeque<Message>,
}

impl InputMessages {
    fn begin(stdin: StdinReader) -> anyhow::Result<Self> {
        Ok(Self {
            stdin,
            signals: Signals::listen()?,
            resizes: Resizes::listen()?,
            has_read: false,
            ended: false,
            received: 0,
            pending: VecDeque::new(),
        })
    }

    /// Returns the next message to send.
    async fn next(&mut self) -> anyhow::Result<Message> {
        if let Some(pending) = self.pending.pop_front() {
            return Ok(pending);
        }
        loop {
            tokio::select! {
                stdin = self.stdin.next(), if !self.ended => {
                    self.has_read = true;
                    return Ok(match stdin {
                        Some(stdin) => frame(STDIN, &stdin),
                        None => {
                            self.ended = true;
                            frame(CLOSE, &[STDIN])
                        }
                    });
                }
                signal = self.signals.next() => return self.signal(signal),
                () = self.resizes.next() => {
                    if let Some(size) = size() {
                        return Ok(frame(SIZE, json!(size).to_string().as_bytes()));
                    }
                }
            }
        }
    }

    /// Collects signals while a message is being sent. A program that does not read may block that
    /// for as long as it runs. Returns an error at the third signal.
    async fn collect_signals(&mut self) -> anyhow::Error {
        loop {
            let signal = self.signals.next().await;
            match self.signal(signal) {
                Ok(message) => self.pending.push_back(message),
                Err(error) => return error,
            }
        }
    }

    /// Returns the message that forwards a signal. The program may handle a signal and continue, so
    /// the third one returns an error instead, which ends this process.
    fn signal(&mut self, signal: Signal) -> anyhow::Result<Message> {
        self.received += 1;
        if self.received > 2 {
            bail!("interrupted before the program had ended");
        }
        let signal = json!(quorun_api::attach::Signal {
            signal: signal.name().to_owned()
        });
        Ok(frame(SIGNAL, signal.to_string().as_bytes()))
    }

    /// Sends all input over a connection until the connection breaks. Returns the reason for that.
    async fn all(
        &mut self,
        mut sink: impl Sink<Message, Error = tungstenite::Error> + Unpin,
    ) -> anyhow::Result<String> {
        loop {
            let message = self.next().await?;
            let sent = tokio::select! {
                sent = sink.send(message) => sent,
                error = self.collect_signals() => return Err(error),
            };
            if let Err(error) = sent {
                return Ok(error.to_string());
            }
        }
    }
}

fn frame(channel: u8, data: &[u8]) -> Message {
    let mut bytes = Vec::with_capacity(1 + data.len());
    bytes.push(channel);
    bytes.extend_from_slice(data);
    Message::Binary(bytes.into())
}

/// Reason why a connection ended.
enum ConnectionEnd {
    /// The program has ended. Holds the job without its output.
    Program(Box<Job>),
    /// The node is gone, or asks the client to attach through another one. Holds the reason.
    Retry(String),
}

/// Parameters of an interactive session.
pub struct AttachOptions {
    /// Stdin of the program.
    pub stdin: StdinReader,
    /// True if stdin is data, not typed text. A gap in data would silently produce a wrong result.
    pub streamed: bool,
    /// True if the program's output is discarded.
    pub silent: bool,
}

/// Sends stdin to the program and prints its output, until the program has ended. Returns the job
/// without its output.
///
/// # Errors
/// Returns an error if the job cannot be reached any more, or at the third signal to this process.
/// If `streamed` is set and a part of stdin may be lost, cancels the job and returns an error.
pub async fn attach(client: &Client, id: &str, options: AttachOptions) -> anyhow::Result<Job> {
    let raw = on_a_terminal().then(RawMode::begin).flatten();
    let mut input = InputMessages::begin(options.stdin)?;
    let shows = !options.silent;
    let mut position = OutputPosition::default();
    let mut silent = Instant::now();
    let mut attached_before = false;
    let job = loop {
        let reason = match connect(client, id, &position).await {
            Ok(mut socket) => {
                if attached_before && options.streamed && input.has_read {
                    let path = format!("/v1/jobs/{id}");
                    let cancelled = client.ask::<Job>(Method::DELETE, &path, None).await;
                    let words = match cancelled {
                        Ok(_) => "it was cancelled".to_owned(),
                        Err(error) => format!("it could not be cancelled: {error:#}"),
                    };
                    bail!(
                        "the node that passed stdin on to job {id} has gone, and some of that may be lost; {words}. Input from a file (--stdin FILE) goes with the job"
                    );
                }
                if attached_before {
                    // The end of stdin may have been lost with the previous node, so send it again.
                    if input.ended {
                        input.pending.push_back(frame(CLOSE, &[STDIN]));
                    }
                    let note = "quorun: the node has gone; what was typed last may be lost\r\n";
                    write(true, note.as_bytes())?;
                }
                attached_before = true;
                match exchange(&mut socket, &mut input, &mut position, raw.is_some(), shows).await?
                {
                    ConnectionEnd::Program(job) => break *job,
                    ConnectionEnd::Retry(reason) => {
                        silent = Instant::now();
                        reason
                    }
                }
            }
            Err(ConnectError::Final(error)) => return Err(error),
            Err(ConnectError::Retry(reason)) => reason,
        };
        if silent.elapsed() > RECONNECT_TIMEOUT {
            let words = format!("job {id} cannot be reached any more: {reason}");
            return Err(NoAnswer(words).into());
        }
        client.next_node();
        tokio::time::sleep(PAUSE).await;
    };
    drop(raw);
    Ok(job)
}

async fn connect(
    client: &Client,
    id: &str,
    position: &OutputPosition,
) -> Result<Socket, ConnectError> {
    let last = match position.attempt {
        0 => String::new(),
        attempt => {
            let [stdout, stderr] = position.printed;
            format!("?last_event_id={attempt}-{stdout}-{stderr}")
        }
    };
    websocket::connect(
        client,
        &format!("/v1/jobs/{id}/attach{last}"),
        Some(PROTOCOL),
    )
    .await
}

/// WebSocket close codes that ask the client to attach through another node.
const REATTACH_CODES: [u16; 3] = [1001, 1012, 1013];

async fn exchange(
    socket: &mut Socket,
    input: &mut InputMessages,
    position: &mut OutputPosition,
    raw: bool,
    shows: bool,
) -> anyhow::Result<ConnectionEnd> {
    if let Some(size) = size().filter(|_| raw) {
        let size = json!(size).to_string();
        let _ = socket.send(frame(SIZE, size.as_bytes())).await;
    }
    let (sink, mut source) = socket.split();
    // Send and receive concurrently: a send may block until the program reads, and the program may
    // print before it does.
    let input = input.all(sink);
    tokio::pin!(input);
    loop {
        let message = tokio::select! {
            message = source.next() => message,
            broken = &mut input => return broken.map(ConnectionEnd::Retry),
        };
        let data = match message {
            Some(Ok(Message::Binary(data))) => data,
            Some(Ok(Message::Close(Some(close))))
                if !REATTACH_CODES.contains(&close.code.into()) =>
            {
                bail!("the node has ended the connection: {}", close.reason);
            }
            Some(Ok(Message::Close(_))) => {
                return Ok(ConnectionEnd::Retry("the node ends".to_owned()));
            }
            Some(Ok(_)) => continue,
            Some(Err(error)) => return Ok(ConnectionEnd::Retry(error.to_string())),
            None => return Ok(ConnectionEnd::Retry("the node has gone".to_owned())),
        };
        let Some((channel, data)) = data.split_first() else {
            continue;
        };
        match *channel {
            STDOUT => {
                position.printed[0] += data.len() as u64;
                if shows {
                    write(false, data)?;
                }
            }
            STDERR => {
                position.printed[1] += data.len() as u64;
                if shows {
                    write(true, data)?;
                }
            }
            STATE => {
                let state: State = serde_json::from_slice(data).context("the job's state")?;
                if let Some(job) = state.job {
                    return Ok(ConnectionEnd::Program(job));
                }
                let attempt = state.attempt.flatten();
                if let Some(attempt) = attempt.filter(|a| *a != position.attempt) {
                    *position = OutputPosition {
                        attempt,
                        printed: [0; 2],
                    };
                }
            }
            _ => {}
        }
    }
}
