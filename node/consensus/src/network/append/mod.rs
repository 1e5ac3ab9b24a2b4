//! Replication of entries and heartbeats to a peer.
//!
//! openraft requests append streams in two ways. Replication keeps one stream open for as long as
//! the node leads. A heartbeat is a stream with a single request: see [`heartbeat`].

mod heartbeat;

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::{FutureExt as _, Stream, StreamExt};
use openraft::RPCTypes;
use openraft::base::{BoxFuture, BoxStream};
use openraft::network::{NetStreamAppend, RPCOption};
use openraft::raft::{AppendEntriesRequest, AppendResult};
use parking_lot::Mutex;
use quorun_model::NodeId;
use quorun_proto::{QUIET_KEY, v1};
use tokio::sync::Notify;
use tonic::{Status, Streaming};

pub(super) use self::heartbeat::HeartbeatStream;
use super::client::{CONNECT, Connection, RaftRpcError, unreachable_peer};
use crate::clock::Clocks;
use crate::conversions;
use crate::types::{LogId, TypeConfig};

/// Time limit for a follower to answer an append. It allows for slow disks.
const APPEND_TIMEOUT: Duration = Duration::from_secs(2);

/// Request stream that ends when its [`CancelOnDrop`] is dropped.
///
/// A call passes its request stream to the connection, which may still poll it long after the
/// caller has given up. openraft builds the requests from state that it shares with the next call.
/// A late poll would have to wait for that call's lock, and might read entries that have been
/// purged, which is allowed as soon as no call is in progress. The stream must therefore end with
/// the call, whoever still holds it.
struct CancellableRequests<S>(Arc<Mutex<Option<S>>>);

/// Ends the [`CancellableRequests`] when it is dropped.
struct CancelOnDrop<S>(Arc<Mutex<Option<S>>>);

fn cancellable<S>(requests: S) -> (CancelOnDrop<S>, CancellableRequests<S>) {
    let requests = Arc::new(Mutex::new(Some(requests)));
    (
        CancelOnDrop(requests.clone()),
        CancellableRequests(requests),
    )
}

impl<S: Stream + Unpin> Stream for CancellableRequests<S> {
    type Item = S::Item;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<S::Item>> {
        match &mut *self.0.lock() {
            Some(requests) => requests.poll_next_unpin(cx),
            None => Poll::Ready(None),
        }
    }
}

impl<S> Drop for CancelOnDrop<S> {
    fn drop(&mut self) {
        let requests = self.0.lock().take();
        drop(requests);
    }
}

/// Counts the requests of a stream that the peer must answer.
#[derive(Debug, Default)]
struct DueReplies {
    count: AtomicU64,
    /// Notified when `count` has grown.
    more: Notify,
    /// `true` if the peer omits the replies to quiet requests.
    supports_quiet: AtomicBool,
}

/// Converts the requests of one stream to messages, in order.
struct RequestEncoder {
    due: Arc<DueReplies>,
    /// Last entry that was sent on this stream.
    last_sent: Option<LogId>,
}

impl RequestEncoder {
    fn encode(&mut self, request: &AppendEntriesRequest<TypeConfig>) -> v1::AppendRequest {
        let mut message = conversions::append_request_to_proto(request);
        match request.entries.last() {
            Some(last) => self.last_sent = Some(last.log_id),
            // Such a request only advances the commit index. The reply to the previous request
            // already confirms that the peer has the entries before it.
            None => {
                message.quiet = self.last_sent.is_some()
                    && self.last_sent == request.prev_log_id
                    && self.due.supports_quiet.load(Ordering::Acquire);
            }
        }
        if !message.quiet {
            self.due.count.fetch_add(1, Ordering::AcqRel);
            self.due.more.notify_one();
        }
        message
    }
}

/// Receiving side of an append stream.
struct Replies<S> {
    replies: Streaming<v1::AppendReply>,
    received: u64,
    due: Arc<DueReplies>,
    from: NodeId,
    clocks: Arc<Clocks>,
    /// `None` once nothing more will be sent or received.
    requests: Option<CancelOnDrop<S>>,
}

impl<S> Replies<S> {
    /// Returns the next reply. Waits without a limit while no reply is due, and for at most
    /// [`APPEND_TIMEOUT`] otherwise.
    async fn next(&mut self) -> Option<Result<AppendResult<TypeConfig>, Option<Status>>> {
        self.requests.as_ref()?;
        let deadline = tokio::time::sleep(APPEND_TIMEOUT);
        tokio::pin!(deadline);
        loop {
            let outstanding = self.due.count.load(Ordering::Acquire) > self.received;
            tokio::select! {
                reply = self.replies.message() => {
                    self.received += 1;
                    let result = match reply {
                        Ok(Some(reply)) => {
                            self.clocks.received(self.from, reply.clock_ms);
                            conversions::append_reply_from_proto(reply).map_err(|error| Some(error.into()))
                        }
                        Ok(None) => return None,
                        Err(status) => Err(Some(status)),
                    };
                    if !matches!(result, Ok(Ok(_))) {
                        self.requests = None;
                    }
                    return Some(result);
                }
                () = &mut deadline, if outstanding => {
                    self.requests = None;
                    return Some(Err(None));
                }
                () = self.due.more.notified(), if !outstanding => {
                    deadline.as_mut().reset(tokio::time::Instant::now() + APPEND_TIMEOUT);
                }
            }
        }
    }
}

impl NetStreamAppend<TypeConfig> for Connection {
    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RaftRpcError>>, RaftRpcError>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            // openraft delays retries inside this stream, before it yields a request. A call to an
            // unreachable peer fails before it polls the stream. Without a request at hand,
            // openraft would therefore retry at once, thousands of times per second.
            let Some(first) = input.next().await else {
                let nothing: BoxStream<'s, _> = Box::pin(futures::stream::empty());
                return Ok(nothing);
            };
            let time_limit = option.soft_ttl().max(CONNECT);
            let second = input.next().now_or_never();
            if let Some(None) = second {
                let result = self.append_one(&first, &option).await?;
                let result: BoxStream<'s, _> =
                    Box::pin(futures::stream::once(std::future::ready(Ok(result))));
                return Ok(result);
            }
            let taken = [Some(first), second.flatten()];
            let input = futures::stream::iter(taken.into_iter().flatten()).chain(input);
            let (holder, input) = cancellable(input);
            let mut client = self.client()?;
            let due = Arc::new(DueReplies::default());
            let mut messages = RequestEncoder {
                due: due.clone(),
                last_sent: None,
            };
            let requests = input.map(move |request| messages.encode(&request));
            let replies = tokio::time::timeout(time_limit, client.stream_append(requests))
                .await
                .map_err(|_| self.timeout(RPCTypes::AppendEntries, time_limit))?
                .map_err(|status| unreachable_peer(&status))?;
            let supports_quiet = replies.metadata().contains_key(QUIET_KEY);
            due.supports_quiet.store(supports_quiet, Ordering::Release);
            let replies = Replies {
                replies: replies.into_inner(),
                received: 0,
                due,
                from: self.target,
                clocks: self.clocks.clone(),
                requests: Some(holder),
            };
            let this = &*self;
            let results = futures::stream::unfold(replies, move |mut replies| async move {
                let result = replies.next().await?.map_err(|status| match status {
                    Some(status) => unreachable_peer(&status),
                    None => this.timeout(RPCTypes::AppendEntries, APPEND_TIMEOUT),
                });
                Some((result, replies))
            });
            let results: BoxStream<'s, _> = Box::pin(results);
            Ok(results)
        })
    }
}

#[cfg(test)]
mod tests;
