//! Single append requests, mostly heartbeats.
//!
//! They share a [`HeartbeatStream`], which stays open between heartbeats, because a separate call
//! for each would cost both sides several times as much as the message itself.

use std::time::Duration;

use futures::StreamExt as _;
use openraft::RPCTypes;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use quorun_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::APPEND_TIMEOUT;
use crate::conversions;
use crate::network::client::{Connection, ConsensusClient, RaftRpcError, unreachable_peer};
use crate::types::TypeConfig;

/// Append stream that stays open for single requests.
#[derive(Debug)]
pub(crate) struct HeartbeatStream {
    requests: mpsc::Sender<v1::AppendRequest>,
    replies: Streaming<v1::AppendReply>,
}

impl HeartbeatStream {
    /// Opens a stream with its first request. The peer must accept the call within `time_limit`.
    async fn open(
        mut client: ConsensusClient,
        first: v1::AppendRequest,
        time_limit: Duration,
    ) -> Result<Self, NoReply> {
        let (requests, outgoing) = mpsc::channel(1);
        let first = futures::stream::once(std::future::ready(first));
        let call = client.stream_append(first.chain(ReceiverStream::new(outgoing)));
        let replies = tokio::time::timeout(time_limit, call)
            .await
            .map_err(|_| NoReply::Timeout(time_limit))??
            .into_inner();
        Ok(Self { requests, replies })
    }

    /// Sends another request. Its reply is the next one on the stream.
    async fn send(&mut self, request: v1::AppendRequest) -> Result<(), NoReply> {
        let sent = self.requests.send(request).await;
        sent.map_err(|_| NoReply::ended())
    }

    async fn reply(&mut self) -> Result<v1::AppendReply, NoReply> {
        tokio::time::timeout(APPEND_TIMEOUT, self.replies.message())
            .await
            .map_err(|_| NoReply::Timeout(APPEND_TIMEOUT))??
            .ok_or_else(NoReply::ended)
    }
}

/// Reason why there is no reply.
#[derive(Debug)]
enum NoReply {
    Timeout(Duration),
    Broken(Status),
}

impl NoReply {
    fn ended() -> Self {
        Self::Broken(Status::unavailable("the stream has ended"))
    }
}

impl From<Status> for NoReply {
    fn from(status: Status) -> Self {
        Self::Broken(status)
    }
}

impl Connection {
    /// Sends one request and waits for its reply. If the caller stops waiting, the stream is
    /// dropped together with the reply.
    pub(super) async fn append_one(
        &mut self,
        request: &AppendEntriesRequest<TypeConfig>,
        time_limit: Duration,
    ) -> Result<AppendResult<TypeConfig>, RaftRpcError> {
        let rpc_error = |this: &Self, why| match why {
            NoReply::Timeout(time_limit) => this.timeout(RPCTypes::AppendEntries, time_limit),
            NoReply::Broken(status) => unreachable_peer(&status),
        };
        let message = conversions::append_request_to_proto(request);
        let (stream, reply) = match self.append_on_open_stream(&message).await {
            Ok(Some(answered)) => answered,
            Ok(None) => {
                let mut stream = HeartbeatStream::open(self.client()?, message, time_limit)
                    .await
                    .map_err(|why| rpc_error(self, why))?;
                let reply = stream.reply().await.map_err(|why| rpc_error(self, why))?;
                (stream, reply)
            }
            Err(why) => return Err(rpc_error(self, why)),
        };
        self.clocks.received(self.target, reply.clock_ms);
        let result = conversions::append_reply_from_proto(reply)
            .map_err(|error| unreachable_peer(&error.into()))?;
        // The peer ends the stream after a refusal.
        if result.is_ok() {
            self.heartbeat_stream = Some(stream);
        }
        Ok(result)
    }

    /// Sends the request on the open stream. Returns `None` if there is no stream, or if it has
    /// broken, for example because the peer's process has ended. The caller then opens a new one.
    /// Peers tolerate an append that arrives twice.
    async fn append_on_open_stream(
        &mut self,
        message: &v1::AppendRequest,
    ) -> Result<Option<(HeartbeatStream, v1::AppendReply)>, NoReply> {
        let Some(mut stream) = self.heartbeat_stream.take() else {
            return Ok(None);
        };
        let answered = match stream.send(message.clone()).await {
            Ok(()) => stream.reply().await,
            Err(why) => Err(why),
        };
        match answered {
            Ok(reply) => Ok(Some((stream, reply))),
            Err(NoReply::Broken(_)) => Ok(None),
            Err(late) => Err(late),
        }
    }
}
