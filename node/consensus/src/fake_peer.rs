//! A peer on a local socket, for tests of the calling side.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use futures::StreamExt as _;
use futures::stream::BoxStream;
use quorun_proto::v1;
use tonic::{Request, Response, Status, Streaming};

use crate::conversions;

type ReplyStream = BoxStream<'static, Result<v1::AppendReply, Status>>;

/// Peer that counts its streams and answers every append with either a match or a conflict.
/// Its replies to a proposal are the commands themselves.
#[derive(Clone, Default)]
pub(crate) struct Peer {
    pub(crate) streams: Arc<AtomicU64>,
    pub(crate) asked: Arc<AtomicU64>,
    pub(crate) refuses: Arc<AtomicBool>,
}

impl Peer {
    /// Serves the peer on its own runtime. Its connections end with that runtime.
    pub(crate) fn serve(&self, listener: std::net::TcpListener) -> tokio::runtime::Runtime {
        listener.set_nonblocking(true).unwrap();
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let service = v1::consensus_server::ConsensusServer::new(self.clone());
        runtime.spawn(async {
            let listener = tokio::net::TcpListener::from_std(listener).unwrap();
            let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
            crate::network::server_builder()
                .add_service(service)
                .serve_with_incoming(incoming)
                .await
        });
        runtime
    }

    fn echo(&self, request: v1::ProposeRequest) -> Result<v1::ProposeReply, Status> {
        self.asked.fetch_add(1, Ordering::AcqRel);
        if self.refuses.load(Ordering::Acquire) {
            return Err(Status::unavailable("refused"));
        }
        let replies = v1::Replies {
            replies: request.commands,
        };
        let result = Some(v1::propose_reply::Result::Replies(replies));
        Ok(v1::ProposeReply { result })
    }
}

fn unused<T>() -> Result<Response<T>, Status> {
    Err(Status::unimplemented("not in this test"))
}

#[tonic::async_trait]
impl v1::consensus_server::Consensus for Peer {
    type StreamAppendStream = ReplyStream;

    async fn stream_append(
        &self,
        request: Request<Streaming<v1::AppendRequest>>,
    ) -> Result<Response<ReplyStream>, Status> {
        self.streams.fetch_add(1, Ordering::AcqRel);
        let peer = self.clone();
        let replies = request.into_inner().map(move |_| {
            peer.asked.fetch_add(1, Ordering::AcqRel);
            let result = if peer.refuses.load(Ordering::Acquire) {
                Err(openraft::raft::AppendError::Conflict {
                    log_id: conversions::log_id_from_proto(v1::LogId { term: 1, index: 9 }),
                    hint: None,
                })
            } else {
                Ok(None)
            };
            Ok(conversions::append_reply_to_proto(&result, 1))
        });
        Ok(Response::new(Box::pin(replies)))
    }

    async fn vote(&self, _: Request<v1::VoteRequest>) -> Result<Response<v1::VoteReply>, Status> {
        unused()
    }

    async fn offer_snapshot(
        &self,
        _: Request<v1::OfferSnapshotRequest>,
    ) -> Result<Response<v1::OfferSnapshotReply>, Status> {
        unused()
    }

    async fn install_snapshot(
        &self,
        _: Request<Streaming<v1::SnapshotChunk>>,
    ) -> Result<Response<v1::SnapshotReply>, Status> {
        unused()
    }

    type CopyLedgerStream = BoxStream<'static, Result<v1::SnapshotChunk, Status>>;

    async fn copy_ledger(
        &self,
        _: Request<v1::CopyLedgerRequest>,
    ) -> Result<Response<Self::CopyLedgerStream>, Status> {
        unused()
    }

    async fn transfer_leader(
        &self,
        _: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderReply>, Status> {
        unused()
    }

    async fn propose(
        &self,
        request: Request<v1::ProposeRequest>,
    ) -> Result<Response<v1::ProposeReply>, Status> {
        self.echo(request.into_inner()).map(Response::new)
    }

    type StreamProposeStream = BoxStream<'static, Result<v1::ProposeReply, Status>>;

    async fn stream_propose(
        &self,
        request: Request<Streaming<v1::ProposeRequest>>,
    ) -> Result<Response<Self::StreamProposeStream>, Status> {
        self.streams.fetch_add(1, Ordering::AcqRel);
        let peer = self.clone();
        let replies = request.into_inner().map(move |request| peer.echo(request?));
        Ok(Response::new(replies.boxed()))
    }

    type FollowStream = crate::feeds::News;

    async fn follow(
        &self,
        _: Request<Streaming<v1::FollowRequest>>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        unused()
    }

    async fn read_records(
        &self,
        _: Request<v1::ReadRecordsRequest>,
    ) -> Result<Response<v1::ReadRecordsReply>, Status> {
        unused()
    }

    async fn confirm_term(
        &self,
        _: Request<v1::ConfirmTermRequest>,
    ) -> Result<Response<v1::ConfirmTermReply>, Status> {
        unused()
    }

    async fn recall(
        &self,
        _: Request<v1::RecallRequest>,
    ) -> Result<Response<v1::RecallReply>, Status> {
        unused()
    }

    async fn read_index(
        &self,
        _: Request<v1::ReadIndexRequest>,
    ) -> Result<Response<v1::ReadIndexReply>, Status> {
        unused()
    }
}
