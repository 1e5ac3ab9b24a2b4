//! Clients for calls to the peers, for openraft and for the rest of the node.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt as _;
use hyper_util::rt::TokioIo;
use openraft::RPCTypes;
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetTransferLeader, NetVote, RPCOption, RaftNetworkFactory,
};
use openraft::raft::{
    SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use parking_lot::Mutex;
use quorun_model::NodeId;
use quorun_proto::v1;
use quorun_storage::{ClusterId, History, LedgerSnapshot, Member, SnapshotReader};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use super::MAX_MESSAGE;
use super::append::HeartbeatStream;
use super::check::Identity;
use super::link::Link;
use super::quarantine::Quarantine;
use crate::clock::Clocks;
use crate::conversions;
use crate::elections::{self, Elections};
use crate::error::Error;
use crate::peer_access::PeerAccess;
use crate::peer_tls::PeerTls;
use crate::snapshot_policy::SnapshotTransfers;
use crate::types::{Snapshot, TypeConfig, Vote};

pub(super) const CONNECT: Duration = Duration::from_millis(500);
const PING_EVERY: Duration = Duration::from_secs(1);
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for pings on a connection for snapshots or files. There, pings wait behind up to
/// [`STREAM_WINDOW`] bytes of data, which takes long on a slow link.
const BULK_PING_TIMEOUT: Duration = Duration::from_secs(30);
const STREAM_WINDOW: u32 = 4 << 20;
const CONNECTION_WINDOW: u32 = 16 << 20;
/// Maximum number of snapshot chunks waiting to be sent.
const CHUNKS: usize = 4;

/// Connection to a peer that adds the caller's identity to each call.
pub type PeerTransport = InterceptedService<Link, Identity>;
/// Client for the Peer service of a node.
pub type PeerClient = v1::peer_client::PeerClient<PeerTransport>;
/// Client for the Files service of a node.
pub type FilesClient = v1::files_client::FilesClient<PeerTransport>;

/// Client of the Compilations service.
pub type CompilationsClient = v1::compilations_client::CompilationsClient<PeerTransport>;
pub(crate) type ConsensusClient = v1::consensus_client::ConsensusClient<PeerTransport>;

/// Purpose of a connection. Other traffic between the nodes must not delay Raft, and streams that
/// nobody reads use up the connection's flow control window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Purpose {
    Consensus,
    /// Snapshots are separate, because heartbeats on the same connection would wait behind them.
    Snapshot,
    Peer,
    /// Feed and reads of a worker node, which unread output must not hold up.
    Ledger,
    /// Contents of files, which are as large as snapshots.
    Files,
}

/// Connections to the peers, one per peer and [`Purpose`]. Each is opened on first use and reopened
/// after a failure, or after it has led to another node.
#[derive(Debug)]
pub(crate) struct Peers {
    cluster: ClusterId,
    id: NodeId,
    pub(crate) runtime: tokio::runtime::Handle,
    /// See [`Options::dial`](crate::Options::dial).
    dial: BTreeMap<String, String>,
    access: PeerAccess,
    /// Decides when pre-votes may pass between this node and its peers.
    pub(crate) elections: Arc<Elections>,
    pub(crate) quarantine: Arc<Quarantine>,
    channels: Mutex<BTreeMap<(NodeId, Purpose), (String, Link)>>,
}

impl Peers {
    pub(crate) fn new(
        cluster: ClusterId,
        id: NodeId,
        runtime: tokio::runtime::Handle,
        dial: BTreeMap<String, String>,
        access: PeerAccess,
    ) -> Self {
        Self {
            cluster,
            id,
            runtime,
            dial,
            access,
            elections: Arc::default(),
            quarantine: Arc::new(Quarantine::of(id)),
            channels: Mutex::new(BTreeMap::new()),
        }
    }

    /// Returns an error if the address is not valid.
    pub(crate) fn check_address(address: &str) -> Result<(), Error> {
        endpoint(Purpose::Consensus, address).map(drop)
    }

    fn transport(
        &self,
        purpose: Purpose,
        target: NodeId,
        address: &str,
    ) -> Result<PeerTransport, Error> {
        let identity = Identity::new(self.cluster, self.id, target, &self.access.secrets);
        let link = self.find_link(purpose, target, address)?;
        Ok(InterceptedService::new(link, identity))
    }

    /// Returns a client for the startup check, which works during a quarantine.
    pub(crate) fn recall(&self, target: NodeId, address: &str) -> Result<ConsensusClient, Error> {
        let transport = self.transport(Purpose::Consensus, target, address)?;
        Ok(ConsensusClient::new(transport))
    }

    fn find_link(&self, purpose: Purpose, target: NodeId, address: &str) -> Result<Link, Error> {
        let address = self.dial.get(address).map_or(address, String::as_str);
        let mut channels = self.channels.lock();
        let channel = match channels.get(&(target, purpose)) {
            Some((known, channel)) if known == address => channel.clone(),
            _ => {
                let channel = self.link(endpoint(purpose, address)?);
                channels.insert((target, purpose), (address.to_owned(), channel.clone()));
                channel
            }
        };
        Ok(channel)
    }

    fn link(&self, endpoint: Endpoint) -> Link {
        let runtime = self.runtime.clone();
        let tls = self.access.tls.clone();
        Link::new(move || {
            // The connection must live on the runtime of consensus, whichever runtime the caller uses.
            let _entered = runtime.enter();
            connect_lazy(&endpoint, tls.clone())
        })
    }

    pub(crate) fn consensus(
        &self,
        target: NodeId,
        address: &str,
    ) -> Result<ConsensusClient, Error> {
        self.consensus_in(Purpose::Consensus, target, address)
    }

    /// Returns a client for reads of the ledger, whose records may be large.
    pub(crate) fn ledger(&self, target: NodeId, address: &str) -> Result<ConsensusClient, Error> {
        self.consensus_in(Purpose::Ledger, target, address)
    }

    /// Returns a client for transfers of snapshots.
    pub(crate) fn snapshots(
        &self,
        target: NodeId,
        address: &str,
    ) -> Result<ConsensusClient, Error> {
        self.consensus_in(Purpose::Snapshot, target, address)
    }

    pub(super) fn consensus_in(
        &self,
        purpose: Purpose,
        target: NodeId,
        address: &str,
    ) -> Result<ConsensusClient, Error> {
        let mut identity = Identity::new(self.cluster, self.id, target, &self.access.secrets);
        identity.quarantine = Some(self.quarantine.clone());
        let transport =
            InterceptedService::new(self.find_link(purpose, target, address)?, identity);
        Ok(ConsensusClient::new(transport)
            .max_decoding_message_size(MAX_MESSAGE)
            .max_encoding_message_size(MAX_MESSAGE))
    }

    pub(crate) fn peer(&self, target: NodeId, address: &str) -> Result<PeerClient, Error> {
        let transport = self.transport(Purpose::Peer, target, address)?;
        Ok(PeerClient::new(transport)
            .max_decoding_message_size(MAX_MESSAGE)
            .max_encoding_message_size(MAX_MESSAGE))
    }

    pub(crate) fn compilations(
        &self,
        target: NodeId,
        address: &str,
    ) -> Result<CompilationsClient, Error> {
        self.transport(Purpose::Files, target, address)
            .map(CompilationsClient::new)
    }

    pub(crate) fn files(&self, target: NodeId, address: &str) -> Result<FilesClient, Error> {
        let transport = self.transport(Purpose::Files, target, address)?;
        Ok(FilesClient::new(transport))
    }
}

fn endpoint(purpose: Purpose, address: &str) -> Result<Endpoint, Error> {
    let time_limit = match purpose {
        Purpose::Consensus | Purpose::Peer | Purpose::Ledger => PING_TIMEOUT,
        Purpose::Snapshot | Purpose::Files => BULK_PING_TIMEOUT,
    };
    // The host name is resolved for each new connection, because a container may return with a new
    // address. The connector adds TLS, of which tonic knows nothing.
    Endpoint::from_shared(format!("http://{address}"))
        .map(|endpoint| {
            endpoint
                .http2_keep_alive_interval(PING_EVERY)
                .keep_alive_timeout(time_limit)
                .keep_alive_while_idle(true)
                .initial_stream_window_size(STREAM_WINDOW)
                .initial_connection_window_size(CONNECTION_WINDOW)
                // h2 counts a late reply to a cancelled call as an error of the peer, and closes the
                // connection at the 1,024th. Every linearizable read cancels its slowest call.
                .http2_max_local_error_reset_streams(None)
        })
        .map_err(|error| Error::Options(format!("the peer address {address:?}: {error}")))
}

fn connect_lazy(endpoint: &Endpoint, tls: Option<PeerTls>) -> Channel {
    #[cfg(feature = "simulation")]
    if crate::simulation::active() {
        return crate::simulation::net::connect_lazy(&endpoint.clone().connect_timeout(CONNECT));
    }
    let Some(tls) = tls else {
        return endpoint.connect_with_connector_lazy(tower::service_fn(super::socket::connect));
    };
    endpoint.connect_with_connector_lazy(tower::service_fn(move |peer| {
        let tls = tls.clone();
        async move {
            let stream = super::socket::connect(peer).await?.into_inner();
            Ok::<_, tower::BoxError>(TokioIo::new(tls.connect(stream).await?))
        }
    }))
}

/// Returns whether a call failed before any part of it can have reached its target.
pub(crate) fn never_sent(status: &Status) -> bool {
    let mut cause = status.source();
    while let Some(error) = cause {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        cause = error.source();
    }
    false
}

/// Factory for openraft's connections.
#[derive(Clone, Debug)]
pub(crate) struct Connections {
    pub(crate) peers: Arc<Peers>,
    pub(crate) transfers: SnapshotTransfers,
    pub(crate) clocks: Arc<Clocks>,
    pub(crate) history: History,
}

impl RaftNetworkFactory<TypeConfig> for Connections {
    type Network = Connection;

    async fn new_client(&mut self, target: NodeId, member: &Member) -> Connection {
        let client = self.peers.consensus(target, &member.peer);
        if let Err(error) = &client {
            tracing::error!(target_node = target, %error, "a peer cannot be called");
        }
        let snapshots = self.peers.snapshots(target, &member.peer);
        Connection {
            id: self.peers.id,
            target,
            client: client.ok(),
            snapshots: snapshots.ok(),
            transfers: self.transfers.clone(),
            clocks: self.clocks.clone(),
            history: self.history.clone(),
            elections: self.peers.elections.clone(),
            heartbeat_stream: None,
            is_for_heartbeats: false,
        }
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, member: &Member) -> Connection {
        Connection {
            is_for_heartbeats: true,
            ..self.new_client(target, member).await
        }
    }
}

/// openraft's connection to one peer.
#[derive(Debug)]
pub(crate) struct Connection {
    id: NodeId,
    pub(super) target: NodeId,
    /// `None` if the peer's address is invalid.
    client: Option<ConsensusClient>,
    /// Client for snapshots. Also `None` if the address is invalid.
    snapshots: Option<ConsensusClient>,
    transfers: SnapshotTransfers,
    pub(super) clocks: Arc<Clocks>,
    history: History,
    elections: Arc<Elections>,
    /// True if openraft takes the replies only as signs of life, and not as progress of the log.
    pub(super) is_for_heartbeats: bool,
    /// Stream that the last single append used.
    pub(super) heartbeat_stream: Option<HeartbeatStream>,
}

pub(super) type RaftRpcError = RPCError<TypeConfig>;

/// Wraps an error so that openraft waits before it retries. All errors are treated this way,
/// because an immediate retry does not help with a peer that refuses calls.
pub(super) fn unreachable_peer(status: &Status) -> RaftRpcError {
    RPCError::Unreachable(Unreachable::from_string(format!(
        "{:?}: {}",
        status.code(),
        status.message()
    )))
}

fn no_address() -> RaftRpcError {
    unreachable_peer(&Status::unavailable("the peer has no valid address"))
}

impl Connection {
    pub(super) fn client(&self) -> Result<ConsensusClient, RaftRpcError> {
        self.client.clone().ok_or_else(no_address)
    }

    pub(super) fn timeout(&self, action: RPCTypes, timeout: Duration) -> RaftRpcError {
        RPCError::Timeout(Timeout {
            action,
            id: self.id,
            target: self.target,
            timeout,
        })
    }

    /// Asks for a vote or a pre-vote, and notes the reason if there is none.
    async fn ask_voter(
        &self,
        request: VoteRequest<TypeConfig>,
        pre_vote: bool,
    ) -> Result<VoteResponse<TypeConfig>, RaftRpcError> {
        let own_last = request.last_log_id;
        let response = self.call_vote(request, pre_vote).await;
        let reason = match &response {
            Ok(reply) if reply.vote_granted => return response,
            Ok(reply) if reply.last_log_id > own_last => "has a longer log".to_owned(),
            Ok(reply) => {
                let leader = reply.vote.leader_id;
                format!("supports node {} in term {}", leader.voted_for, leader.term)
            }
            Err(error) => format!("does not answer: {error}"),
        };
        self.elections.note_refusal(self.target, reason);
        response
    }

    fn check_may_ask(&self) -> Result<(), RaftRpcError> {
        if self.elections.may_ask() {
            return Ok(());
        }
        Err(unreachable_peer(&Status::aborted(
            "an election is under way",
        )))
    }

    async fn call_vote(
        &self,
        request: VoteRequest<TypeConfig>,
        pre_vote: bool,
    ) -> Result<VoteResponse<TypeConfig>, RaftRpcError> {
        let mut client = self.client()?;
        let request = v1::VoteRequest {
            vote: Some(conversions::vote_to_proto(&request.vote)),
            last_log_id: request.last_log_id.map(conversions::log_id_to_proto),
            pre_vote,
            leadership_transfer: request.leadership_transfer_from.is_some(),
            transfer_from: request
                .leadership_transfer_from
                .as_ref()
                .map(conversions::vote_to_proto),
        };
        // A voter syncs before it answers, and openraft counts late replies too.
        let time_limit = elections::MAX_WAIT;
        let reply = tokio::time::timeout(time_limit, client.vote(request))
            .await
            .map_err(|_| self.timeout(RPCTypes::Vote, time_limit))?
            .map_err(|status| unreachable_peer(&status))?
            .into_inner();
        self.clocks.received(self.target, reply.clock_ms);
        let vote = conversions::vote_from_proto(reply.vote)
            .map_err(|error| unreachable_peer(&error.into()))?;
        Ok(VoteResponse::new(
            vote,
            reply.last_log_id.map(conversions::log_id_from_proto),
            reply.granted,
        ))
    }
}

impl NetVote<TypeConfig> for Connection {
    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RaftRpcError> {
        self.ask_voter(request, false).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RaftRpcError> {
        self.check_may_ask()?;
        let response = self.ask_voter(request, true).await?;
        self.check_may_ask()?;
        Ok(response)
    }
}

impl NetSnapshot<TypeConfig> for Connection {
    type SnapshotData = LedgerSnapshot;

    /// Sends a snapshot. There is no deadline: pings detect a dead connection, and the peer may
    /// take long to install the snapshot.
    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let mut client = self.snapshots.clone().ok_or_else(no_address)?;
        let transfer = self.transfers.begin(self.target);
        let failed = |error: std::io::Error| {
            StreamingError::Network(NetworkError::from_string(format!(
                "read the snapshot: {error}"
            )))
        };
        let meta = snapshot.snapshot.meta().clone();
        let contents = snapshot.snapshot.reader().map_err(failed)?;
        let mut cancel = std::pin::pin!(cancel);
        let offer = v1::OfferSnapshotRequest {
            bytes: contents.length(),
        };
        tokio::select! {
            reply = client.offer_snapshot(offer) => match reply {
                Err(status) if status.code() != Code::Unimplemented => {
                    return Err(unreachable_peer(&status).into());
                }
                _ => {}
            },
            closed = &mut cancel => return Err(StreamingError::Closed(closed)),
        }

        let mut header = conversions::snapshot_header_to_proto(&vote, meta, contents.length());
        header.history = self.history.terms();
        let (chunks, outgoing) = mpsc::channel(CHUNKS);
        let reader = tokio::spawn(read_chunks(header, contents, chunks));
        let call = client.install_snapshot(ReceiverStream::new(outgoing));
        let reply = tokio::select! {
            reply = call => reply.map_err(|status| unreachable_peer(&status))?.into_inner(),
            closed = cancel => return Err(StreamingError::Closed(closed)),
        };
        reader
            .await
            .map_err(std::io::Error::other)
            .and_then(|read| read)
            .map_err(failed)?;
        let vote = conversions::vote_from_proto(reply.vote)
            .map_err(|error| unreachable_peer(&error.into()))?;
        transfer.delivered();
        Ok(SnapshotResponse::new(vote))
    }
}

async fn read_chunks(
    header: v1::SnapshotHeader,
    contents: SnapshotReader,
    chunks: mpsc::Sender<v1::SnapshotChunk>,
) -> std::io::Result<()> {
    let mut read = std::pin::pin!(super::chunks::read(header, contents));
    while let Some(chunk) = read.try_next().await? {
        if chunks.send(chunk).await.is_err() {
            break; // the call has ended; what came of it is known there
        }
    }
    Ok(())
}

impl NetTransferLeader<TypeConfig> for Connection {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RaftRpcError> {
        let mut client = self.client()?;
        let request = v1::TransferLeaderRequest {
            from_leader: Some(conversions::vote_to_proto(request.from_leader())),
            to: *request.to_node_id(),
            last_log_id: request
                .last_log_id()
                .copied()
                .map(conversions::log_id_to_proto),
        };
        let time_limit = option.soft_ttl().max(elections::MAX_WAIT);
        let reply = tokio::time::timeout(time_limit, client.transfer_leader(request))
            .await
            .map_err(|_| self.timeout(RPCTypes::TransferLeader, time_limit))?
            .map_err(|status| unreachable_peer(&status))?
            .into_inner();
        conversions::transfer_reply_from_proto(reply)
            .map_err(|error| unreachable_peer(&error.into()))
    }
}

impl NetBackoff<TypeConfig> for Connection {
    fn backoff(&self) -> Option<Backoff> {
        None // the one of openraft's configuration
    }
}
