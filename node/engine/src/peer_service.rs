//! The service that answers requests of other nodes outside the log.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use quorun_consensus::{Error as ConsensusError, Handle};
use quorun_model::{JobId, JobState, codec};
use quorun_proto::FROM_KEY;
use quorun_proto::v1::peer_server::{Peer, PeerServer};
use quorun_proto::v1::watch_reply::Event;
use quorun_proto::v1::{
    AttachReply, AttachRequest, Blank, HeartbeatReply, HeartbeatRequest, HelloReply, HelloRequest,
    LanguagesReply, MachineBytes, MoveLeaderReply, MoveLeaderRequest, OutputChunk,
    Stream as WireStream, TestEnded, WatchReply, WatchRequest, attach_request,
};
use quorun_sandbox::{LogChunk, Stream as Std};
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

use crate::cluster::liveness::Liveness;
use crate::files::FilesService;
use crate::jobs::watchers::Watchers;
use crate::languages::images::ImageManager;
use crate::ledger;
use crate::session_host::SessionHost;
use crate::streams::cursor::Position;
use crate::streams::input_channel::InputChannels;
use crate::streams::input_connection;
use crate::streams::output_log::OutputLogs;

/// Time for which a peer's request waits for an attempt that this node does not know yet.
const WATCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The peer service of a node.
#[derive(Clone)]
pub struct PeerService {
    /// Id of this node.
    pub id: u64,
    /// Random identifier of this process.
    pub process: String,
    /// Liveness of the nodes.
    pub liveness: Liveness,
    /// Output logs of the attempts that run here.
    pub outputs: OutputLogs,
    /// Input channels of the interactive attempts that run here.
    pub inputs: InputChannels,
    /// Notifications about jobs.
    pub watchers: Watchers,
    /// Handle of the consensus.
    pub consensus: Handle,
    /// Image manager. Not set while the node starts.
    pub images: Arc<OnceLock<ImageManager>>,
    /// Containers of sessions. Not set while the node starts.
    pub host: Arc<OnceLock<Arc<dyn SessionHost>>>,
    /// Service for copies of files.
    pub files: FilesService,
}

impl PeerService {
    /// Returns the service as routes for the node's peer port.
    #[must_use]
    pub fn routes(self) -> Routes {
        self.watchers.subscribe_to(&self.consensus);
        let files = self.files.clone().server();
        Routes::new(PeerServer::new(self)).add_service(files)
    }

    /// Returns what `there` finds for an attempt on this node. This node's ledger may be behind
    /// that of the caller, so the function waits for the assignment, unless the ledger shows that
    /// the attempt is over.
    async fn find<T>(&self, job: JobId, attempt: u32, there: impl Fn() -> Option<T>) -> Option<T> {
        let mut watch = self.watchers.watch(job);
        let mut opened = self.inputs.opened();
        let found = async {
            loop {
                if let Some(found) = there() {
                    return Some(found);
                }
                let record = ledger::read(&self.consensus, move |view| view.job(job)).await;
                match record.ok()? {
                    Some(record)
                        if record.state == JobState::Finished || record.attempt > attempt =>
                    {
                        return None;
                    }
                    _ => tokio::select! {
                        () = watch.changed() => {}
                        // This cannot fail, because `inputs` holds the sender.
                        _ = opened.changed() => {}
                    },
                }
            }
        };
        tokio::time::timeout(WATCH_TIMEOUT, found).await.ok()?
    }
}

#[tonic::async_trait]
impl Peer for PeerService {
    async fn hello(&self, _request: Request<HelloRequest>) -> Result<Response<HelloReply>, Status> {
        let initialized = self.consensus.status().borrow().initialized;
        Ok(Response::new(HelloReply {
            id: self.id,
            process: self.process.clone(),
            initialized,
        }))
    }

    async fn heartbeat(
        &self,
        request: Request<HeartbeatRequest>,
    ) -> Result<Response<HeartbeatReply>, Status> {
        let from = request
            .metadata()
            .get(FROM_KEY)
            .and_then(|id| id.to_str().ok()?.parse::<u64>().ok());
        let HeartbeatRequest { report, brief } = request.into_inner();
        let report =
            report.ok_or_else(|| Status::invalid_argument("a heartbeat without a report"))?;
        let (leader, leading, member, applied, worker_nodes) = {
            let status = self.consensus.status();
            let status = status.borrow();
            let member = status.node(report.id).is_some();
            let applied = status.quorum.then_some(status.applied_index);
            (
                status.leader.unwrap_or(0),
                status.leading,
                member,
                applied,
                status.worker_nodes.clone(),
            )
        };
        if from != Some(report.id) || !member {
            return Err(Status::permission_denied(
                "a node reports of itself, and only if it is a member",
            ));
        }
        let is_worker_node = worker_nodes.contains_key(&report.id);
        if leading {
            // The scheduler may not have noticed yet that this node leads. Without this call, it
            // would discard the report when it does.
            self.liveness.leading(true);
            self.consensus.remember(report.id, report.applied_index);
            self.liveness.received(report);
        }
        let is_wanted = |node| !brief || !(is_worker_node || worker_nodes.contains_key(&node));
        let peers = leading.then(|| self.liveness.reports_of(is_wanted));
        Ok(Response::new(HeartbeatReply {
            leader,
            is_leader: leading,
            peers: peers.unwrap_or_default(),
            applied_index: applied.unwrap_or(0),
        }))
    }

    async fn move_leader(
        &self,
        request: Request<MoveLeaderRequest>,
    ) -> Result<Response<MoveLeaderReply>, Status> {
        let to = Some(request.into_inner().to).filter(|to| *to != 0);
        self.consensus
            .transfer_leadership(to)
            .await
            .map_err(|error| match error {
                ConsensusError::NotLeader => Status::unavailable(error.to_string()),
                ConsensusError::Failed(_) => Status::failed_precondition(error.to_string()),
                _ => Status::internal(error.to_string()),
            })?;
        let leader = self.consensus.status().borrow().leader.unwrap_or(0);
        Ok(Response::new(MoveLeaderReply { leader }))
    }

    async fn languages(
        &self,
        _request: Request<Blank>,
    ) -> Result<Response<LanguagesReply>, Status> {
        let images = self
            .images
            .get()
            .ok_or_else(|| Status::unavailable("the node is starting"))?;
        let languages = images.report();
        Ok(Response::new(LanguagesReply { languages }))
    }

    type MachineStream = Pin<Box<dyn Stream<Item = Result<MachineBytes, Status>> + Send>>;

    async fn machine(
        &self,
        request: Request<Streaming<MachineBytes>>,
    ) -> Result<Response<Self::MachineStream>, Status> {
        let host = self
            .host
            .get()
            .ok_or_else(|| Status::unavailable("the node is starting"))?;
        Ok(Response::new(Box::pin(
            host.serve_peer(request.into_inner()).map(Ok),
        )))
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<WatchReply, Status>> + Send>>;

    async fn watch(
        &self,
        request: Request<WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let request = request.into_inner();
        let job: JobId = request
            .job
            .parse()
            .map_err(|_| Status::invalid_argument("job is not an id"))?;
        let from = Position {
            attempt: request.attempt,
            received: [request.stdout_from, request.stderr_from],
            cases: request.tests_from,
            ended: false,
        };
        let attempt = (job, request.attempt);
        let reader = self
            .find(attempt.0, attempt.1, || self.outputs.read(attempt, from))
            .await
            .ok_or_else(|| Status::not_found("the attempt does not run here"))?;
        let reader = if request.until_now {
            reader.until_now()
        } else {
            reader
        };
        let events = futures::stream::unfold(Some(reader), |reader| async move {
            let mut reader = reader?;
            let (event, rest) = match reader.next().await {
                Some(chunk) => (event(chunk), Some(reader)),
                None if reader.is_up_to_date() => (Event::Shown(Blank {}), None),
                None => (Event::End(Blank {}), None),
            };
            Some((Ok(WatchReply { event: Some(event) }), rest))
        });
        Ok(Response::new(Box::pin(events)))
    }

    async fn attach(
        &self,
        request: Request<Streaming<AttachRequest>>,
    ) -> Result<Response<AttachReply>, Status> {
        let mut requests = request.into_inner();
        let first = tokio::time::timeout(WATCH_TIMEOUT, requests.message())
            .await
            .map_err(|_| Status::deadline_exceeded("no first message"))??;
        let Some(attach_request::Said::Attempt(to)) = first.and_then(|first| first.said) else {
            return Err(Status::invalid_argument(
                "the first message names the attempt",
            ));
        };
        let job: JobId = to
            .job
            .parse()
            .map_err(|_| Status::invalid_argument("job is not an id"))?;
        let attempt = (job, to.attempt);
        let mut client = self
            .find(attempt.0, attempt.1, || self.inputs.attach(attempt))
            .await
            .ok_or_else(|| Status::not_found("the attempt does not run here"))?;
        loop {
            let message = tokio::select! {
                message = requests.message() => message?,
                () = client.closed() => None,
            };
            let Some(message) = message else {
                return Ok(Response::new(AttachReply {}));
            };
            let event = input_connection::from_wire(message)
                .ok_or_else(|| Status::invalid_argument("a message that means nothing"))?;
            client.send(event).await;
        }
    }
}

/// Converts a chunk of an output log to an event for a peer.
fn event(chunk: LogChunk) -> Event {
    match chunk {
        LogChunk::Output(chunk) => {
            let stream = match chunk.stream {
                Std::Stdout => WireStream::Stdout,
                Std::Stderr => WireStream::Stderr,
            };
            Event::Output(OutputChunk {
                stream: stream.into(),
                offset: chunk.offset,
                data: chunk.data,
            })
        }
        LogChunk::Case(case) => Event::Test(TestEnded {
            index: case.index,
            result: codec::encode(&case.result).into(),
        }),
    }
}
