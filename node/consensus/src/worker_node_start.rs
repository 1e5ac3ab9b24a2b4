//! Startup of consensus on a worker node.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorun_metrics::Histogram;
use quorun_model::NodeId;
use quorun_opaque::OpaqueArc;
use quorun_storage::Member;
use tokio::sync::{mpsc, watch};

use crate::clock::Clocks;
use crate::handle::{Handle, Role, Shared};
use crate::metrics::Metrics;
use crate::network::Peers;
use crate::options::Options;
use crate::startup_check::{Formation, PeerProgress};
use crate::state_machine::LedgerChange;
use crate::status::Status;
use crate::worker_node::{Dependencies, upstream};
use crate::{proposer, read};

/// Starts the tasks of a worker node on the current runtime. It first follows one of `members`.
pub(crate) fn start(
    options: Options,
    members: BTreeMap<NodeId, Member>,
    peers: Arc<Peers>,
    shutdown: watch::Sender<bool>,
    ended: watch::Receiver<()>,
) -> (Handle, mpsc::UnboundedReceiver<LedgerChange>) {
    let (id, time_limit) = (options.id, 2 * options.election_max);
    let appends = Arc::new(Histogram::of_times());
    let metrics = Arc::new(Metrics::new(appends, Arc::new(Clocks::new(id))));
    let (notify, notices) = mpsc::unbounded_channel();
    let (status_tx, status) = watch::channel(Status {
        members,
        ..Status::default()
    });
    let (upstream, following) = upstream(Dependencies {
        id,
        peers: peers.clone(),
        metrics: metrics.clone(),
        status: status_tx,
        notices: notify,
    });
    tokio::spawn(following);
    let (proposer, proposing) = proposer::proposer(proposer::Dependencies {
        id,
        raft: None,
        peers: peers.clone(),
        status: status.clone(),
        eligible: watch::Sender::default().subscribe(),
        queue: None,
        metrics: metrics.clone(),
        time_limit,
    });
    tokio::spawn(proposing);
    let (reader, reading) = read::reader(read::Dependencies {
        id,
        confirmer: None,
        peers: peers.clone(),
        status: status.clone(),
        time_limit,
    });
    tokio::spawn(reading);
    let shared = OpaqueArc::new(Shared {
        id,
        members: options.members,
        role: Role::WorkerNode(upstream),
        peers,
        proposer,
        reader,
        status,
        fatal: watch::channel(None).1,
        shutdown,
        ended,
        election: options.election_max,
        peer_progress: PeerProgress::default(),
        formation: watch::channel(Formation::New).1,
        metrics,
    });
    (Handle { shared }, notices)
}
