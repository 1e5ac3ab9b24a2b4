//! Connection from a client to the input of an interactive program, which runs on this node or on
//! another one.

use futures::StreamExt;
use futures::future::BoxFuture;
use quorun_consensus::Handle;
use quorun_model::{JobId, NodeId, Terminal};
use quorun_proto::v1::{AttachRequest, AttachTo, Blank, TerminalSize, attach_request};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;

use crate::streams::input_channel::{ClientEnd, InputChannels, InputEvent};

/// Maximum number of input events that are buffered for another node.
const BUFFERED_EVENTS: usize = 4;

/// Error that says that the last input may not have reached the program.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ConnectionLost(String);

/// Connection to the input of a program on any node.
#[derive(Debug)]
pub enum InputConnection {
    /// The program runs on this node.
    Local(ClientEnd),
    /// The program runs on another node.
    Remote {
        /// Input events for that node.
        events: mpsc::Sender<AttachRequest>,
        /// Answer of that node, once there is one: `Ok` if it accepts no more input, or the reason
        /// why it cannot be reached.
        closed: watch::Receiver<Option<Result<(), String>>>,
    },
}

impl InputConnection {
    /// Opens the input channel to an attempt that the ledger shows on node `node`. If that is this
    /// node and its worker has not noticed the assignment yet, the call waits. Drop the future when
    /// the attempt is over.
    pub fn open<'a>(
        channels: &'a InputChannels,
        consensus: &'a Handle,
        me: NodeId,
        node: NodeId,
        job: JobId,
        attempt: u32,
    ) -> BoxFuture<'a, Result<Self, ConnectionLost>> {
        Box::pin(async move {
            if node == me {
                let mut opened = channels.opened();
                loop {
                    if let Some(client_end) = channels.attach((job, attempt)) {
                        return Ok(Self::Local(client_end));
                    }
                    // This cannot fail, because `channels` holds the sender.
                    let _ = opened.changed().await;
                }
            }
            let mut client = consensus.peer(node).ok_or_else(|| {
                ConnectionLost(format!("node {node}, which runs the job, is not known"))
            })?;
            let (events, to_node) = mpsc::channel(BUFFERED_EVENTS);
            let first = attach_request::Said::Attempt(AttachTo {
                job: job.to_string(),
                attempt,
            });
            let first = AttachRequest { said: Some(first) };
            let requests = futures::stream::iter([first]).chain(ReceiverStream::new(to_node));
            let (report_end, closed) = watch::channel(None);
            // The task ends after the channel is dropped: no more events are sent, and the node
            // answers.
            tokio::spawn(async move {
                let answer = client.attach(requests).await;
                report_end.send_replace(Some(match answer {
                    Ok(_) => Ok(()),
                    Err(status) => Err(status.message().to_owned()),
                }));
            });
            Ok(Self::Remote { events, closed })
        })
    }

    /// Sends an input event. Waits while the program does not read earlier input.
    ///
    /// # Errors
    /// Returns an error if the node that runs the program cannot be reached.
    pub fn send(&mut self, event: InputEvent) -> BoxFuture<'_, Result<(), ConnectionLost>> {
        Box::pin(async move {
            match self {
                Self::Local(client_end) => client_end.send(event).await,
                Self::Remote { events, .. } => {
                    let request = AttachRequest {
                        said: Some(to_wire(event)),
                    };
                    if events.send(request).await.is_err() {
                        return self.closed().await;
                    }
                }
            }
            Ok(())
        })
    }

    /// Waits until the attempt is over or the connection to its node is lost.
    ///
    /// # Errors
    /// Returns an error if the node that runs the program cannot be reached.
    pub fn closed(&mut self) -> BoxFuture<'_, Result<(), ConnectionLost>> {
        Box::pin(async move {
            match self {
                Self::Local(client_end) => {
                    client_end.closed().await;
                    Ok(())
                }
                Self::Remote { closed, .. } => {
                    match closed.wait_for(Option::is_some).await.as_deref() {
                        Ok(Some(Err(reason))) => Err(ConnectionLost(format!(
                            "the node that runs the job does not listen: {reason}"
                        ))),
                        Ok(_) => Ok(()),
                        Err(_) => Err(ConnectionLost("this node is ending".to_owned())),
                    }
                }
            }
        })
    }
}

fn to_wire(event: InputEvent) -> attach_request::Said {
    match event {
        InputEvent::Stdin(data) => attach_request::Said::Stdin(data),
        InputEvent::Eof => attach_request::Said::Eof(Blank {}),
        InputEvent::Signal(number) => attach_request::Said::Signal(number.unsigned_abs()),
        InputEvent::Size(size) => attach_request::Said::Size(TerminalSize {
            rows: size.rows.into(),
            columns: size.columns.into(),
        }),
    }
}

/// Converts an input event from a peer. Returns `None` if it is invalid or not an input event.
pub fn from_wire(request: AttachRequest) -> Option<InputEvent> {
    Some(match request.said? {
        attach_request::Said::Attempt(_) => return None,
        attach_request::Said::Stdin(data) => InputEvent::Stdin(data),
        attach_request::Said::Eof(_) => InputEvent::Eof,
        attach_request::Said::Signal(number) => InputEvent::Signal(number.try_into().ok()?),
        attach_request::Said::Size(size) => InputEvent::Size(Terminal {
            rows: size.rows.try_into().ok()?,
            columns: size.columns.try_into().ok()?,
        }),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn event() -> impl Strategy<Value = InputEvent> {
        prop_oneof![
            any::<Vec<u8>>().prop_map(|data| InputEvent::Stdin(data.into())),
            Just(InputEvent::Eof),
            (1..64_i32).prop_map(InputEvent::Signal),
            any::<(u16, u16)>()
                .prop_map(|(rows, columns)| InputEvent::Size(Terminal { rows, columns })),
        ]
    }

    proptest! {
        #[test]
        fn input_events_survive_the_wire(event in event()) {
            let request = AttachRequest { said: Some(to_wire(event.clone())) };
            prop_assert_eq!(from_wire(request), Some(event));
        }

        #[test]
        fn invalid_events_from_peers_are_dropped(number: u32, rows: u32, columns: u32) {
            let request = |said| AttachRequest { said: Some(said) };
            let signal = from_wire(request(attach_request::Said::Signal(number)));
            prop_assert_eq!(signal.is_some(), i32::try_from(number).is_ok());
            let size = attach_request::Said::Size(TerminalSize { rows, columns });
            let small = rows.max(columns) <= u16::MAX.into();
            prop_assert_eq!(from_wire(request(size)).is_some(), small);
        }
    }
}
