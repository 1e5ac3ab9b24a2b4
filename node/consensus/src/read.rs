//! Linearizable reads: they show everything that was committed before them.
//!
//! A reader asks the leader for a read index (Raft's ReadIndex; the leader confirms its leadership,
//! see `confirm`), waits until the local ledger has applied the log up to that index, and then
//! reads locally. One request to the leader serves all readers of this node that were waiting when
//! it was sent.

use std::sync::Arc;
use std::time::Duration;

use quorun_model::NodeId;
use quorun_proto::v1;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;

use crate::confirm::{Confirmer, Unconfirmed};
use crate::error::ReadError;
use crate::network::Peers;
use crate::status::Status;

/// Delay before a retry after a refusal. A status change ends it early.
const PAUSE: Duration = Duration::from_millis(25);

/// Shortest time limit of a request to the leader, which takes two round trips.
const MIN_TIME_LIMIT: Duration = Duration::from_secs(2);

/// Sending side of the reader.
#[derive(Clone, Debug)]
pub(crate) struct Reader {
    waiting: mpsc::UnboundedSender<oneshot::Sender<u64>>,
}

impl Reader {
    /// Returns the index of an entry that includes everything that was committed before the call.
    pub(crate) async fn read_index(&self) -> Result<u64, ReadError> {
        let (sender, receiver) = oneshot::channel();
        self.waiting.send(sender).map_err(|_| ReadError::Stopped)?;
        receiver.await.map_err(|_| ReadError::Stopped)
    }
}

/// Dependencies of the read loop.
pub(crate) struct Dependencies {
    pub(crate) id: NodeId,
    /// `None` on a worker node.
    pub(crate) confirmer: Option<Confirmer>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) status: watch::Receiver<Status>,
    /// Time limit for the leader to confirm its leadership.
    pub(crate) time_limit: Duration,
}

/// Creates a reader and the future that drives it.
pub(crate) fn reader(parts: Dependencies) -> (Reader, impl Future<Output = ()> + Send) {
    let (waiting, waiters) = mpsc::unbounded_channel();
    (Reader { waiting }, run(parts, waiters))
}

async fn run(mut parts: Dependencies, mut waiting: mpsc::UnboundedReceiver<oneshot::Sender<u64>>) {
    while let Some(first) = waiting.recv().await {
        let mut waiters = vec![first];
        loop {
            // The reply serves every reader that arrived before the request is sent.
            while let Ok(next) = waiting.try_recv() {
                waiters.push(next);
            }
            waiters.retain(|waiter| !waiter.is_closed());
            if waiters.is_empty() {
                break;
            }
            match parts.ask().await {
                Answer::Index(index) => {
                    for waiter in waiters {
                        // The receiver may be gone.
                        let _ = waiter.send(index);
                    }
                    break;
                }
                Answer::Nobody if parts.pause().await => {}
                Answer::Nobody | Answer::Ended => return,
            }
        }
    }
}

enum Answer {
    Index(u64),
    /// There is no leader, or it does not answer.
    Nobody,
    Ended,
}

impl Dependencies {
    /// Waits before the next request, until a short delay has passed or the status has changed.
    /// Returns `false` if consensus has ended.
    async fn pause(&mut self) -> bool {
        !matches!(timeout(PAUSE, self.status.changed()).await, Ok(Err(_)))
    }

    async fn ask(&self) -> Answer {
        if let Some(confirmer) = self.confirmer.as_ref().filter(|c| c.raft.is_leader()) {
            return match confirmer.read_index(self.time_limit).await {
                Ok(index) => Answer::Index(index),
                Err(Unconfirmed::NotLeader(_) | Unconfirmed::Unknown(_)) => Answer::Nobody,
                Err(Unconfirmed::Ended(_)) => Answer::Ended,
            };
        }
        let (leader, address) = {
            let status = self.status.borrow();
            let leader = status.leader.filter(|leader| *leader != self.id);
            let member = leader.and_then(|leader| status.members.get(&leader));
            match (leader, member) {
                (Some(leader), Some(member)) => (leader, member.peer.clone()),
                _ => return Answer::Nobody,
            }
        };
        let Ok(mut client) = self.peers.consensus(leader, &address) else {
            return Answer::Nobody;
        };
        let time_limit = self.time_limit.max(MIN_TIME_LIMIT);
        let mut status = self.status.clone();
        let request = v1::ReadIndexRequest {
            deadline_ms: u64::try_from(time_limit.as_millis()).unwrap_or(u64::MAX),
        };
        let reply = tokio::select! {
            reply = timeout(time_limit, client.read_index(request)) => reply,
            Ok(_) = status.wait_for(|status| status.leader != Some(leader)) => return Answer::Nobody,
        };
        match reply {
            Ok(Ok(reply)) => match reply.into_inner().result {
                Some(v1::read_index_reply::Result::Index(index)) => Answer::Index(index),
                _ => Answer::Nobody,
            },
            Ok(Err(_)) | Err(_) => Answer::Nobody,
        }
    }
}
