//! Calls to a live session that change nothing in the ledger, from this node or from another one.
//!
//! Each has a connection with one channel. The host first says whether it has the container, and then
//! sends a reply, as a warden does.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use quorun_engine::jobs::DEADLINE;
use quorun_engine::streams::input_channel::InputEvent;
use quorun_model::{JobId, NodeId};
use quorun_proto::v1::MachineBytes;
use quorun_warden::protocol::channels::{Channel, Connection, PIECE, Side};
use quorun_warden::protocol::container::Call;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, DuplexStream};
use tokio::time::timeout;
use tokio_util::io::{ReaderStream, StreamReader};
use uuid::Uuid;

use super::Host;
use super::hosted::{Held, Hosted, InUse};
use super::links::{self, Entry};

/// Version of these calls and of the warden's messages that they carry. Nodes with different ones refuse
/// each other's calls, so it stays that of the previous release while the types only gain variants.
const VERSION: u32 = 15;
/// Time for which a call waits for a container that a run is about to start.
const START_TIMEOUT: Duration = Duration::from_secs(1);
/// Time in which a node must say whether it has a container.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which a call waits for one of the [`MAX_CALLS`] places.
pub(super) const PLACE_TIMEOUT: Duration = Duration::from_secs(30);

/// Number of connections and downloads of a session from which further ones wait. A connection takes
/// two of its sockets.
pub(super) const MAX_CALLS: usize = 256;

/// A call to the host of a session.
#[derive(Debug, Deserialize, Serialize)]
pub enum HostRequest {
    /// Goes to the warden.
    Warden(#[serde(with = "crate::released::calls")] Call),
    /// Replies with the processes of the runs that are under way, by job. Waits for that of a job.
    Pids(Option<JobId>),
    /// Replies when an attempt has taken the input, with whether it is under way.
    Input(JobId, u32, InputEvent),
    /// Replies when the container's present state is committed.
    Save,
    /// Replies when the container has the session's present settings, or has ended.
    Refresh,
    /// Replies when a server has accepted the connection of a link, whose bytes follow.
    Link(Entry),
    /// Goes to the warden, and does not restart the container's idle time.
    Observe(#[serde(with = "crate::released::calls")] Call),
}

pub(super) fn outgoing(bytes: DuplexStream) -> impl Stream<Item = MachineBytes> {
    ReaderStream::with_capacity(bytes, PIECE).map(|bytes| MachineBytes {
        bytes: bytes.unwrap_or_default(),
    })
}

pub(super) fn incoming(messages: tonic::Streaming<MachineBytes>) -> impl AsyncRead + Unpin {
    StreamReader::new(
        messages
            .map(|message| -> io::Result<Bytes> { Ok(message.map_err(io::Error::other)?.bytes) }),
    )
}

impl Host {
    /// Makes a call to the container of a session's epoch. Returns `None` if the node has no such container.
    pub(crate) async fn send_request(
        &self,
        node: NodeId,
        (id, epoch): (Uuid, u64),
        request: &HostRequest,
    ) -> io::Result<Option<Channel>> {
        let asking = async {
            let (writer, sent) = tokio::io::duplex(PIECE);
            let reader: Box<dyn AsyncRead + Send + Unpin> = if node == self.0.node.node {
                Box::new(self.serve(sent))
            } else {
                let mut peer = self
                    .0
                    .node
                    .consensus
                    .peer(node)
                    .ok_or_else(|| io::Error::other("it is unknown"))?;
                Box::new(incoming(
                    peer.machine(outgoing(sent))
                        .await
                        .map_err(|status| io::Error::other(status.message().to_owned()))?
                        .into_inner(),
                ))
            };

            let (connection, _, moving) = Connection::new(reader, writer, Side::Client);
            tokio::spawn(moving);
            let mut channel = connection
                .open(&(VERSION, id, epoch, !matches!(request, HostRequest::Refresh)))
                .await?;
            if !channel.receiver.reply::<bool>().await? {
                return Ok(None);
            }
            // It comes last, so that a call which has failed here can be repeated.
            channel.sender.send(request).await.map(|()| Some(channel))
        };
        timeout(TIMEOUT, asking).await?
    }

    /// Answers the call in some bytes, and returns those of the answer.
    pub(super) fn serve(&self, reader: impl AsyncRead + Send + Unpin + 'static) -> DuplexStream {
        let (writer, answer) = tokio::io::duplex(PIECE);
        let (connection, mut channels, moving) = Connection::new(reader, writer, Side::Server);
        let host = self.clone();
        let answering = tokio::spawn(async move {
            let channel = timeout(TIMEOUT, channels.recv())
                .await?
                .ok_or(io::ErrorKind::UnexpectedEof)?;
            drop(connection);
            host.answer(channel).await
        });
        tokio::spawn(async move {
            let _ = moving.await;
            // The caller has gone. Its last bytes may still be on their way to a program.
            let stop = answering.abort_handle();
            let _ = timeout(TIMEOUT, answering).await;
            stop.abort();
        });
        answer
    }

    async fn answer(&self, mut channel: Channel) -> io::Result<()> {
        let (version, id, epoch, waits): (u32, Uuid, u64, bool) =
            channel.receiver.receive().await?;
        if version != VERSION {
            return channel
                .sender
                .send(&Err::<(), _>("it runs another version of Quorun"))
                .await;
        }

        let mut all = self.0.hosted.subscribe();
        if waits {
            let _ = timeout(
                START_TIMEOUT,
                all.wait_for(|all| all.get(&id).is_some_and(|hosted| hosted.epoch >= epoch)),
            )
            .await;
        }
        if waits
            && timeout(START_TIMEOUT, self.0.starting.acquire(id, 1))
                .await
                .is_err()
        {
            return channel
                .sender
                .send(&Err::<(), _>("it is still restoring the session"))
                .await;
        }

        let found = self.find(id).filter(|hosted| hosted.epoch == epoch);
        channel
            .sender
            .send(&Ok::<_, String>(found.is_some()))
            .await?;
        let Some(hosted) = found else { return Ok(()) };
        self.carry_out(hosted, channel).await
    }

    /// Receives the request for a container, and replies to it.
    async fn carry_out(&self, hosted: Arc<Hosted>, mut channel: Channel) -> io::Result<()> {
        let request: HostRequest = channel.receiver.receive().await?;
        let is_use = !matches!(request, HostRequest::Observe(_));
        let done = match request {
            HostRequest::Warden(Call::Status) => {
                let status = hosted.container.status().await?;
                return channel.sender.send(&Ok::<_, String>(status)).await;
            }
            HostRequest::Warden(call) | HostRequest::Observe(call) => {
                let _place = match call {
                    Call::Connect(_) | Call::Start(_) => {
                        Some(timeout(PLACE_TIMEOUT, hosted.calls.acquire()).await?)
                    }
                    _ => None,
                };
                if matches!(call, Call::Start(_)) && hosted.was_cleaned().await {
                    return Err(io::ErrorKind::BrokenPipe.into());
                }
                let _held = (!is_use).then(|| Held::new(Arc::clone(&hosted)));
                let _in_use = is_use.then(|| InUse::new(Arc::clone(&hosted)));
                if matches!(call, Call::Connect(_)) {
                    hosted.container.ready_for_connection().await?;
                }
                hosted.container.call(&call).await?.join(channel).await;
                return Ok(());
            }
            HostRequest::Pids(job) => {
                let mut pids = hosted.container.pids();
                let _ = timeout(
                    TIMEOUT,
                    pids.wait_for(|pids| job.is_none_or(|job| pids.contains_key(&job))),
                )
                .await;
                let pids = pids.borrow().clone();
                return channel.sender.send(&Ok::<_, String>(pids)).await;
            }
            HostRequest::Input(job, attempt, event) => {
                let mut input = self.0.node.inputs.attach((job, attempt));
                if let Some(input) = &mut input {
                    input.send(event).await;
                }
                return channel.sender.send(&Ok::<_, String>(input.is_some())).await;
            }
            HostRequest::Link(entry) => return links::enter(hosted, entry, channel).await,
            HostRequest::Save => self.save_now(&hosted).await,
            HostRequest::Refresh => match self
                .0
                .node
                .consensus
                .linearize((std::time::Instant::now() + DEADLINE).into())
                .await
            {
                Ok(()) => self.follow_ledger(&hosted).await.map(drop),
                Err(error) => Err(error.into()),
            },
        };
        channel
            .sender
            .send(&done.map_err(|error| error.to_string()))
            .await
    }
}
