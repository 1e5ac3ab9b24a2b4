//! Consensus service, which handles the calls of the peers.

mod append;
mod copy;
mod propose;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::raft::{TransferLeaderRequest, VoteRequest};
use quorun_proto::v1;
use quorun_storage::{LedgerSnapshot, Received, blocking, of_part, snapshot_directory};
use tokio::sync::{Semaphore, watch};
use tonic::{Request, Response, Status, Streaming};

use self::append::AppendReplies;
use self::propose::ProposeReplies;
use crate::confirm::{Confirmer, Unconfirmed};
use crate::conversions;
use crate::feeds::{Feeds, News};
use crate::history_guard::HistoryGuard;
use crate::metrics::Metrics;
use crate::network::chunks;
use crate::proposer::Proposer;
use crate::startup_check::{self, PeerProgress};
use crate::state_machine::Raft;
use crate::status;
use crate::types::{LogId, Snapshot, SnapshotMeta, Vote, next_index};

/// Maximum time that a caller can wait for an answer.
const MAX_DEADLINE: Duration = Duration::from_secs(600);

/// Consensus service of this node.
#[derive(Debug)]
pub(crate) struct Service {
    raft: Raft,
    proposer: Proposer,
    peer_progress: PeerProgress,
    confirmer: Confirmer,
    metrics: Arc<Metrics>,
    guard: HistoryGuard,
    feeds: Arc<Feeds>,
    status: watch::Receiver<status::Status>,
    snapshots: PathBuf,
    /// Allows one incoming snapshot at a time.
    receiving: Arc<Semaphore>,
    received: AtomicU64,
}

impl Service {
    pub(crate) fn new(
        proposer: Proposer,
        peer_progress: PeerProgress,
        confirmer: Confirmer,
        metrics: Arc<Metrics>,
        guard: HistoryGuard,
        feeds: Arc<Feeds>,
        status: watch::Receiver<status::Status>,
    ) -> Self {
        Self {
            feeds,
            status,
            raft: confirmer.raft.clone(),
            proposer,
            peer_progress,
            confirmer,
            metrics,
            snapshots: snapshot_directory(&guard.data_dir),
            guard,
            receiving: Arc::new(Semaphore::new(1)),
            received: AtomicU64::new(0),
        }
    }

    /// Rejects a call whose answer would count towards a majority, while this node is in quarantine.
    fn admit<T>(&self, request: &Request<T>) -> Result<(), Status> {
        self.confirmer.peers.quarantine.admit(request)
    }

    /// Rejects a snapshot that would replace entries that it does not contain. Otherwise adopts the
    /// history of the snapshot.
    fn check_history(
        &self,
        vote: &Vote,
        last: Option<LogId>,
        history: Vec<v1::Term>,
    ) -> Result<(), Status> {
        let previous = last.map(conversions::log_id_to_proto);
        let part = of_part(previous, []);
        let known = if history.is_empty() { &part } else { &history };
        if !self.guard.admits(vote, known, next_index(last.as_ref())) {
            return Err(Status::failed_precondition(
                "this node has applied other entries than the snapshot contains",
            ));
        }
        if let Some(last) = previous.filter(|_| !self.guard.is_old(vote)) {
            self.guard.log.history().adopt(history, last);
        }
        Ok(())
    }

    async fn install(
        &self,
        received: Received,
        vote: Vote,
        meta: SnapshotMeta,
    ) -> Result<v1::SnapshotReply, Status> {
        let announced = conversions::meta_to_stored(&meta);
        let snapshot = blocking(move || LedgerSnapshot::open_received(received, announced))
            .await
            .and_then(|opened| opened)
            .map_err(|error| Status::data_loss(error.to_string()))?;
        let response = self
            .raft
            .install_full_snapshot(vote, Snapshot { meta, snapshot })
            .await
            .map_err(|error| stopped(&error))?;
        Ok(v1::SnapshotReply {
            vote: Some(conversions::vote_to_proto(&response.vote)),
        })
    }
}

fn stopped(error: &impl std::fmt::Display) -> Status {
    Status::unavailable(format!("this node's consensus has ended: {error}"))
}

#[tonic::async_trait]
impl v1::consensus_server::Consensus for Service {
    type StreamAppendStream = AppendReplies;

    async fn stream_append(
        &self,
        request: Request<Streaming<v1::AppendRequest>>,
    ) -> Result<Response<AppendReplies>, Status> {
        self.admit(&request)?;
        Ok(append::answer(
            &self.raft,
            &self.metrics,
            &self.guard,
            request,
        ))
    }

    async fn vote(
        &self,
        request: Request<v1::VoteRequest>,
    ) -> Result<Response<v1::VoteReply>, Status> {
        self.admit(&request)?;
        let message = request.into_inner();
        let mut request = VoteRequest::new(
            conversions::vote_from_proto(message.vote)?,
            message.last_log_id.map(conversions::log_id_from_proto),
        );
        if message.leadership_transfer {
            request.leadership_transfer_from = message.transfer_from.map(conversions::vote_of);
        }
        let response = if message.pre_vote {
            self.raft.pre_vote(request).await
        } else {
            self.raft.vote(request).await
        };
        let response = response.map_err(|error| stopped(&error))?;
        let is_too_early = message.pre_vote && !self.confirmer.peers.elections.may_grant();
        Ok(Response::new(v1::VoteReply {
            vote: Some(conversions::vote_to_proto(&response.vote)),
            granted: response.vote_granted && !is_too_early,
            last_log_id: response.last_log_id.map(conversions::log_id_to_proto),
            clock_ms: self.metrics.clocks.own_ms(),
        }))
    }

    async fn offer_snapshot(
        &self,
        request: Request<v1::OfferSnapshotRequest>,
    ) -> Result<Response<v1::OfferSnapshotReply>, Status> {
        self.admit(&request)?;
        chunks::check_room(self.guard.ledger.room(), request.into_inner().bytes).await?;
        Ok(Response::new(v1::OfferSnapshotReply {}))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<v1::SnapshotChunk>>,
    ) -> Result<Response<v1::SnapshotReply>, Status> {
        self.admit(&request)?;
        let Ok(_only_one) = self.receiving.clone().try_acquire_owned() else {
            return Err(Status::resource_exhausted("a snapshot is being received"));
        };
        let mut chunks = request.into_inner();
        let header = chunks.message().await?.and_then(|chunk| chunk.header);
        let mut header =
            header.ok_or_else(|| Status::invalid_argument("a snapshot without header"))?;
        let history = std::mem::take(&mut header.history);
        let bytes = header.bytes;
        // Older leaders send a snapshot without an offer.
        let room = self.guard.ledger.room();
        chunks::check_room(room, bytes).await?;
        let (vote, meta) = conversions::snapshot_header_from_proto(header)?;
        self.check_history(&vote, meta.last_log_id, history)?;
        let number = self.received.fetch_add(1, Ordering::Relaxed);
        let stem = self.snapshots.join(format!("{number}.receiving"));
        tracing::info!(
            last = meta.last_log_id.map_or(0, |id: LogId| id.index),
            bytes,
            "receiving a snapshot"
        );
        let received = chunks::receive(stem, room, chunks, bytes).await?;
        self.install(received, vote, meta).await.map(Response::new)
    }

    type CopyLedgerStream = copy::Chunks;

    async fn copy_ledger(
        &self,
        request: Request<v1::CopyLedgerRequest>,
    ) -> Result<Response<copy::Chunks>, Status> {
        let next = request.into_inner().next_index;
        self.feeds.reach(next).await?;
        copy::answer(&self.guard, next).await.map(Response::new)
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderReply>, Status> {
        self.admit(&request)?;
        let message = request.into_inner();
        let request = TransferLeaderRequest::new(
            conversions::vote_from_proto(message.from_leader)?,
            message.to,
            message.last_log_id.map(conversions::log_id_from_proto),
        );
        let response = self
            .raft
            .handle_transfer_leader(request)
            .await
            .map_err(|error| stopped(&error))?;
        Ok(Response::new(conversions::transfer_reply_to_proto(
            &response,
        )))
    }

    async fn propose(
        &self,
        request: Request<v1::ProposeRequest>,
    ) -> Result<Response<v1::ProposeReply>, Status> {
        let reply = propose::answer(self.proposer.clone(), request.into_inner());
        reply.await.map(Response::new)
    }

    type StreamProposeStream = ProposeReplies;

    async fn stream_propose(
        &self,
        request: Request<Streaming<v1::ProposeRequest>>,
    ) -> Result<Response<ProposeReplies>, Status> {
        let replies = propose::answer_all(self.proposer.clone(), request.into_inner());
        Ok(Response::new(replies))
    }

    type FollowStream = News;

    async fn follow(
        &self,
        request: Request<Streaming<v1::FollowRequest>>,
    ) -> Result<Response<News>, Status> {
        let (feeds, status) = (self.feeds.clone(), self.status.clone());
        let news = feeds.open(request.into_inner(), status).await?;
        Ok(Response::new(news))
    }

    async fn read_records(
        &self,
        request: Request<v1::ReadRecordsRequest>,
    ) -> Result<Response<v1::ReadRecordsReply>, Status> {
        self.feeds
            .read(request.into_inner())
            .await
            .map(Response::new)
    }

    async fn confirm_term(
        &self,
        request: Request<v1::ConfirmTermRequest>,
    ) -> Result<Response<v1::ConfirmTermReply>, Status> {
        self.admit(&request)?;
        let term = request.into_inner().term;
        let confirmed = self.confirmer.log.voted_term() <= term;
        Ok(Response::new(v1::ConfirmTermReply { confirmed }))
    }

    async fn recall(
        &self,
        request: Request<v1::RecallRequest>,
    ) -> Result<Response<v1::RecallReply>, Status> {
        let node = request.into_inner().node;
        startup_check::answer(node, &self.raft, &self.guard, &self.peer_progress)
            .await
            .map(Response::new)
            .map_err(|error| Status::internal(error.to_string()))
    }

    async fn read_index(
        &self,
        request: Request<v1::ReadIndexRequest>,
    ) -> Result<Response<v1::ReadIndexReply>, Status> {
        use v1::read_index_reply::Result as Outcome;
        let time_limit = Duration::from_millis(request.into_inner().deadline_ms).min(MAX_DEADLINE);
        let result = match self.confirmer.read_index(time_limit).await {
            Ok(index) => Outcome::Index(index),
            Err(Unconfirmed::NotLeader(leader)) => Outcome::NotLeader(v1::NotLeader {
                leader: leader.unwrap_or(0),
            }),
            Err(Unconfirmed::Unknown(why)) => Outcome::Unknown(why),
            Err(Unconfirmed::Ended(why)) => return Err(stopped(&why)),
        };
        Ok(Response::new(v1::ReadIndexReply {
            result: Some(result),
        }))
    }
}
