//! Streams to peers that stay open and carry one request at a time.
//!
//! A call for each request would cost both nodes several times as much as its two messages.

use std::collections::VecDeque;

use futures::FutureExt as _;
use parking_lot::Mutex;
use quorun_model::NodeId;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

/// Size in bytes from which a request should not use a stream that is kept, because that would keep
/// buffers of this size.
pub(crate) const LARGE_REQUEST: usize = 64 << 10;

/// Reason why a request has no reply.
#[derive(Debug)]
pub(crate) enum NoReply {
    /// The peer has not received it.
    NotSent,
    /// The peer may have received it.
    Broken(Status),
}

/// Stream of requests `Q` to a peer, which answers each with an `A`.
#[derive(Debug)]
pub(crate) struct Exchange<Q, A> {
    peer: NodeId,
    requests: mpsc::Sender<Q>,
    replies: Streaming<A>,
}

impl<Q, A> Exchange<Q, A> {
    /// Opens a stream with a call of the peer.
    ///
    /// # Errors
    /// Returns the error of the call. No request has been sent then.
    pub(crate) async fn open<F>(
        peer: NodeId,
        call: impl FnOnce(ReceiverStream<Q>) -> F,
    ) -> Result<Self, Status>
    where
        F: Future<Output = Result<Response<Streaming<A>>, Status>>,
    {
        let (requests, outgoing) = mpsc::channel(1);
        let replies = call(ReceiverStream::new(outgoing)).await?.into_inner();
        Ok(Self {
            peer,
            requests,
            replies,
        })
    }

    /// Sends a request and waits for its reply. Returns the stream with it, because that can only
    /// be used again if no reply is due.
    ///
    /// # Errors
    /// Returns an error if the stream ends.
    pub(crate) async fn ask(mut self, request: Q) -> Result<(A, Self), NoReply> {
        let sent = self.requests.send(request).await;
        sent.map_err(|_| NoReply::NotSent)?;
        let reply = self.replies.message().await.map_err(NoReply::Broken)?;
        let ended = || NoReply::Broken(Status::unavailable("the stream has ended"));
        Ok((reply.ok_or_else(ended)?, self))
    }

    /// Waits until the peer has ended the stream.
    #[cfg(test)]
    pub(crate) async fn ended(&mut self) {
        assert!(!matches!(self.replies.message().await, Ok(Some(_))));
    }
}

/// Streams on which no reply is due. The `MOST` that were used last are kept.
#[derive(Debug)]
pub(crate) struct IdleExchanges<Q, A, const MOST: usize>(Mutex<VecDeque<Exchange<Q, A>>>);

impl<Q, A, const MOST: usize> Default for IdleExchanges<Q, A, MOST> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<Q, A, const MOST: usize> IdleExchanges<Q, A, MOST> {
    /// Returns a stream to a peer that is not known to have ended.
    pub(crate) fn take(&self, peer: NodeId) -> Option<Exchange<Q, A>> {
        let mut idle = self.0.lock();
        loop {
            let index = idle.iter().position(|stream| stream.peer == peer)?;
            let mut stream = idle.remove(index)?;
            if stream.replies.message().now_or_never().is_none() {
                return Some(stream);
            }
        }
    }

    /// Keeps a stream for another request.
    pub(crate) fn keep(&self, stream: Exchange<Q, A>) {
        let mut idle = self.0.lock();
        idle.push_front(stream);
        idle.truncate(MOST);
    }
}
