//! Quarantine of a member that no peer has vouched for since its start.
//!
//! Its data directory may be an old copy, which only a peer can tell
//! ([`startup_check`](crate::startup_check)). Until one has answered, the node proposes nothing and
//! takes no part in elections or replication. Raft runs meanwhile, so that the node can show its state.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use quorun_model::NodeId;
use quorun_proto::FROM_KEY;
use tonic::{Request, Status};

/// Whether this node is in quarantine. It is not at first.
#[derive(Debug)]
pub(crate) struct Quarantine {
    id: NodeId,
    is_active: AtomicBool,
    /// Nodes whose calls were refused.
    callers: Mutex<BTreeSet<NodeId>>,
}

impl Quarantine {
    pub(super) fn of(id: NodeId) -> Self {
        Self {
            id,
            is_active: AtomicBool::new(false),
            callers: Mutex::default(),
        }
    }

    pub(crate) fn set(&self, is_active: bool) {
        self.is_active.store(is_active, Ordering::Release);
    }

    /// Returns an error if this node may not call the consensus of a peer.
    pub(super) fn check(&self) -> Result<(), Status> {
        if self.is_active.load(Ordering::Acquire) {
            let id = self.id;
            let reason = format!(
                "node {id} has reached no peer since its start, and takes part once it has"
            );
            return Err(Status::unavailable(reason));
        }
        Ok(())
    }

    /// Returns an error if this node may not answer a call of Raft.
    pub(crate) fn admit<T>(&self, request: &Request<T>) -> Result<(), Status> {
        self.check().inspect_err(|_| {
            let from = request.metadata().get(FROM_KEY);
            let from = from.and_then(|from| from.to_str().ok()?.parse::<NodeId>().ok());
            self.callers.lock().extend(from);
        })
    }

    /// Returns the nodes whose calls were refused.
    pub(crate) fn callers(&self) -> BTreeSet<NodeId> {
        self.callers.lock().clone()
    }
}
