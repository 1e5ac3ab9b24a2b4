//! Compiled programs of other nodes.
//!
//! The leader remembers which node first asked for a key, and sends later ones to it. It keeps this
//! in memory alone: a node that gets no answer, also from a leader of an older version, compiles.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use quorun_consensus::Handle;
use quorun_judge::{Compilations, OtherNodes};
use quorun_model::NodeId;
use quorun_proto::v1::compilations_server::{Compilations as Service, CompilationsServer};
use quorun_proto::v1::{ClaimReply, ClaimRequest, FetchCompiledRequest, FilePiece};
use tonic::{Request, Response, Status};

use crate::cluster::liveness::Liveness;

/// Time for the leader's answer.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(1);
/// Number of the latest keys that the leader remembers at least.
const REMEMBERED: usize = 20_000;
/// Size of the pieces in which a program is sent, in bytes.
const PIECE: usize = 256 << 10;

type Key = [u8; 32];

/// Connects the compilations of a node with those of the others, and returns the service for its peer
/// port.
#[must_use]
pub fn share(
    id: NodeId,
    compilations: Compilations,
    consensus: Handle,
    liveness: Liveness,
) -> CompilationsServer<CompilationsService> {
    let holders = Arc::new(Holders {
        liveness,
        keys: Mutex::default(),
    });
    compilations.connect(Cluster {
        id,
        consensus,
        holders: holders.clone(),
    });
    CompilationsServer::new(CompilationsService {
        compilations,
        holders,
    })
}

/// The nodes that have compiled programs, as the leader knows them.
struct Holders {
    liveness: Liveness,
    /// The latest keys, and those before them.
    keys: Mutex<[HashMap<Key, NodeId>; 2]>,
}

impl Holders {
    fn claim(&self, key: Key, caller: NodeId, failed: NodeId) -> NodeId {
        let [latest, earlier] = &mut *self.keys.lock().unwrap_or_else(PoisonError::into_inner);
        let known = latest.get(&key).or_else(|| earlier.get(&key)).copied();
        let holder = known
            .filter(|node| *node != failed && self.liveness.reports_recently(*node))
            .unwrap_or(caller);
        if latest.len() >= REMEMBERED {
            *earlier = std::mem::take(latest);
        }
        latest.insert(key, holder);
        holder
    }
}

struct Cluster {
    id: NodeId,
    consensus: Handle,
    holders: Arc<Holders>,
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster").finish_non_exhaustive()
    }
}

impl Cluster {
    async fn claim(&self, key: Key, failed: NodeId) -> Option<NodeId> {
        let leader = self.consensus.status().borrow().leader?;
        if leader == self.id {
            return Some(self.holders.claim(key, self.id, failed));
        }
        let request = ClaimRequest {
            key: key.to_vec().into(),
            node: self.id,
            failed,
        };
        let reply = tokio::time::timeout(
            CLAIM_TIMEOUT,
            self.consensus.compilations(leader)?.claim(request),
        )
        .await;
        Some(reply.ok()?.ok()?.into_inner().node)
    }

    async fn download(&self, key: Key, holder: NodeId) -> Option<Bytes> {
        let request = FetchCompiledRequest {
            key: key.to_vec().into(),
        };
        let mut pieces = self
            .consensus
            .compilations(holder)?
            .fetch(request)
            .await
            .ok()?
            .into_inner();
        let mut program = BytesMut::new();
        while let Some(piece) = pieces.message().await.ok()? {
            program.extend_from_slice(&piece.content);
        }
        Some(program.freeze())
    }
}

impl OtherNodes for Cluster {
    fn fetch(&self, key: Key) -> BoxFuture<'_, Option<Bytes>> {
        Box::pin(async move {
            let mut failed = 0;
            // A third node may have replaced the one that failed.
            for _ in 0..2 {
                let holder = self
                    .claim(key, failed)
                    .await
                    .filter(|node| *node != self.id)?;
                if let Some(program) = self.download(key, holder).await {
                    return Some(program);
                }
                failed = holder;
            }
            None
        })
    }
}

/// Answers the requests of other nodes.
pub struct CompilationsService {
    compilations: Compilations,
    holders: Arc<Holders>,
}

fn key_of(bytes: &[u8]) -> Result<Key, Status> {
    bytes
        .try_into()
        .map_err(|_| Status::invalid_argument("a key has 32 bytes"))
}

#[tonic::async_trait]
impl Service for CompilationsService {
    async fn claim(&self, request: Request<ClaimRequest>) -> Result<Response<ClaimReply>, Status> {
        let ClaimRequest { key, node, failed } = request.into_inner();
        Ok(Response::new(ClaimReply {
            node: self.holders.claim(key_of(&key)?, node, failed),
        }))
    }

    type FetchStream = BoxStream<'static, Result<FilePiece, Status>>;

    async fn fetch(
        &self,
        request: Request<FetchCompiledRequest>,
    ) -> Result<Response<Self::FetchStream>, Status> {
        let program = self
            .compilations
            .export(key_of(&request.get_ref().key)?)
            .await;
        let program = program.ok_or_else(|| Status::not_found("the program is not here"))?;
        let pieces: Vec<_> = program
            .chunks(PIECE)
            .map(|piece| {
                Ok(FilePiece {
                    content: program.slice_ref(piece),
                })
            })
            .collect();
        Ok(Response::new(Box::pin(futures::stream::iter(pieces))))
    }
}
