//! Single append requests, mostly heartbeats.
//!
//! They share a [`HeartbeatStream`], which stays open between heartbeats, because a separate call
//! for each would cost both sides several times as much as the message itself.
//!
//! openraft has one heartbeat in flight, counts the leader's lease from its departure, and takes no
//! writes without a lease. With a round trip as long as the lease, it would never have one. So a
//! heartbeat does not wait beyond its interval, and a late reply counts for a later heartbeat. That
//! is safe, because neither commits nor [reads](crate::confirm) rely on the lease.

use std::collections::VecDeque;
use std::time::Duration;

use futures::StreamExt as _;
use openraft::RPCTypes;
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use quorun_proto::v1;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::APPEND_TIMEOUT;
use crate::conversions;
use crate::network::client::{
    CONNECT, Connection, ConsensusClient, RaftRpcError, unreachable_peer,
};
use crate::types::TypeConfig;

/// Append stream that stays open for single requests.
#[derive(Debug)]
pub(crate) struct HeartbeatStream {
    requests: mpsc::Sender<v1::AppendRequest>,
    replies: Streaming<v1::AppendReply>,
    /// Departures of the requests that have no reply yet.
    unanswered: VecDeque<Instant>,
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
        let replies = timeout(time_limit, call)
            .await
            .map_err(|_| NoReply::Timeout(time_limit))??
            .into_inner();
        Ok(Self {
            requests,
            replies,
            unanswered: [Instant::now()].into(),
        })
    }

    /// Sends another request.
    async fn send(&mut self, request: v1::AppendRequest) -> Result<(), NoReply> {
        let sent = timeout(APPEND_TIMEOUT, self.requests.send(request)).await;
        sent.map_err(|_| NoReply::Timeout(APPEND_TIMEOUT))?
            .map_err(|_| NoReply::ended())?;
        self.unanswered.push_back(Instant::now());
        Ok(())
    }

    fn is_overdue(&self) -> bool {
        self.unanswered
            .front()
            .is_some_and(|sent| sent.elapsed() >= APPEND_TIMEOUT)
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
    /// Sends one request and waits for a reply. If the caller stops waiting, the stream is dropped
    /// together with the reply.
    pub(super) async fn append_one(
        &mut self,
        request: &AppendEntriesRequest<TypeConfig>,
        option: &RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RaftRpcError> {
        let message = conversions::append_request_to_proto(request);
        let wait = if self.is_for_heartbeats {
            option.soft_ttl()
        } else {
            APPEND_TIMEOUT
        };

        let mut result = self.append_on_open_stream(&message, wait).await;
        // The peer's process may have ended. Peers tolerate an append that arrives twice.
        if let Err(NoReply::Broken(_)) = result {
            let time_limit = option.soft_ttl().max(CONNECT);
            result = match HeartbeatStream::open(self.client()?, message, time_limit).await {
                Ok(stream) => self.receive(stream, wait).await,
                Err(why) => Err(why),
            };
        }

        result.map_err(|why| match why {
            NoReply::Timeout(time_limit) => self.timeout(RPCTypes::AppendEntries, time_limit),
            NoReply::Broken(status) => unreachable_peer(&status),
        })
    }

    async fn append_on_open_stream(
        &mut self,
        message: &v1::AppendRequest,
        wait: Duration,
    ) -> Result<AppendResult<TypeConfig>, NoReply> {
        let mut stream = self.heartbeat_stream.take().ok_or_else(NoReply::ended)?;
        stream.send(message.clone()).await?;
        self.receive(stream, wait).await
    }

    /// Returns the last reply that arrives within `wait`, and keeps the stream if it is still of use.
    async fn receive(
        &mut self,
        mut stream: HeartbeatStream,
        wait: Duration,
    ) -> Result<AppendResult<TypeConfig>, NoReply> {
        let deadline = Instant::now() + wait;
        let mut last = Err(NoReply::Timeout(wait));
        while !stream.unanswered.is_empty()
            && let Ok(reply) = timeout_at(deadline, stream.replies.message()).await
        {
            let reply = reply?.ok_or_else(NoReply::ended)?;
            stream.unanswered.pop_front();
            self.clocks.received(self.target, reply.clock_ms);
            let result = conversions::append_reply_from_proto(reply).map_err(Status::from)?;
            // The peer ends the stream after a refusal.
            if result.is_err() {
                return Ok(result);
            }
            last = Ok(result);
        }

        if stream.unanswered.is_empty() || self.is_for_heartbeats && !stream.is_overdue() {
            self.heartbeat_stream = Some(stream);
        }
        last
    }
}
