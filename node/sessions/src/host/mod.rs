//! The containers on this node.
//!
//! The ledger says which session is live here, and in which epoch. The `attempt` at a run finds the
//! container of its epoch or restores one (`containers`). `keeper` saves, parks and ends containers between
//! runs, `room` shares the node among the owners, `sickness` moves sessions away, `standby` prepares for
//! those of other nodes, and `requests` serves the calls that need no entry in the log.
//! `links` lets other sessions in, and `job_layers` gives jobs the files of their environments.

mod attempt;
mod containers;
mod hosted;
mod job_layers;
mod keeper;
pub(crate) mod links;
pub(crate) mod requests;
mod room;
mod sickness;
mod standby;

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorun_consensus::Handle;
use quorun_engine::cluster::membership::Membership;
use quorun_engine::files::{Files, StorageWatch};
use quorun_engine::keyed_semaphore::KeyedSemaphore;
use quorun_engine::ledger;
use quorun_engine::metrics::Metrics;
use quorun_engine::network::{JobNetwork, Proxy};
use quorun_engine::streams::input_channel::InputChannels;
use quorun_engine::worker::NotRun;
use quorun_ledger::session::SessionSettings;
use quorun_model::checkpoint::{Checkpoint, Saved};
use quorun_model::{NodeId, OutputFile};
use quorun_opaque::OpaqueArc;
use quorun_sandbox::containers::ContainerSupply;
use quorun_sandbox::kernel::PARTS;
use tokio::sync::{mpsc, watch};
use tracing::warn;
use uuid::Uuid;

use self::hosted::Hosted;
use crate::containers::LinkConnection;

/// Time limit for starting or saving a container, or making a layer. It is the sum of the limits for
/// pulling an image and for moving a disk twice.
const CONTAINER_LIMIT: Duration = Duration::from_hours(1);

/// Parts of a node that its containers use.
pub struct HostParts {
    /// ID of this node.
    pub node: NodeId,
    /// Raft group.
    pub consensus: Handle,
    /// Membership of this node.
    pub membership: Membership,
    /// Metrics of this node.
    pub metrics: Metrics,
    /// Source of containers.
    pub supply: ContainerSupply,
    /// Stored files, which the segments of checkpoints are.
    pub files: Files,
    /// Source of the files that this node lacks.
    pub storage: StorageWatch,
    /// Network of the sessions that have one.
    pub proxy: Proxy,
    /// Input channels of the runs.
    pub inputs: InputChannels,
    /// Number of containers from which idle ones are parked.
    pub max_containers: usize,
    /// Memory that all containers together may use, in bytes.
    pub memory_bytes: u64,
    /// Part of `memory_bytes` that is not borrowed from other nodes on the same host.
    pub own_memory_bytes: u64,
    /// Number of the processors of its host.
    pub processors: u32,
    /// Disk of a session that has asked for none, in MiB.
    pub disk_mb: u64,
    /// True if the node may pull images.
    pub may_pull: bool,
    /// False if no session may be root here, whatever it was allowed before.
    pub allows_root: bool,
}

/// The containers on this node. Cheap to clone.
#[derive(Clone)]
pub struct Host(OpaqueArc<Inner>);

struct Inner {
    node: HostParts,
    hosted: watch::Sender<HashMap<Uuid, Arc<Hosted>>>,
    /// Held while a session gets its container.
    starting: KeyedSemaphore<Uuid>,
    /// Held while sessions are chosen that give way.
    shedding: Mutex<()>,
    cached: Mutex<VecDeque<u32>>,
    /// Queue of the connections to linked sessions. Each container bounds its own.
    link_connections: (
        mpsc::UnboundedSender<LinkConnection>,
        tokio::sync::Mutex<mpsc::UnboundedReceiver<LinkConnection>>,
    ),
}

fn not_run(error: impl std::fmt::Display) -> NotRun {
    NotRun::Node(error.to_string())
}

impl Host {
    /// Creates a host without containers.
    #[must_use]
    pub fn new(node: HostParts) -> Self {
        let (sender, receiver) = mpsc::unbounded_channel();
        Self(OpaqueArc::new(Inner {
            node,
            hosted: watch::Sender::default(),
            starting: KeyedSemaphore::new(1),
            shedding: Mutex::default(),
            cached: Mutex::default(),
            link_connections: (sender, receiver.into()),
        }))
    }

    /// Returns the ID of this node.
    pub(crate) fn node_id(&self) -> NodeId {
        self.0.node.node
    }

    fn find(&self, id: Uuid) -> Option<Arc<Hosted>> {
        self.0
            .hosted
            .borrow()
            .get(&id)
            .filter(|hosted| !hosted.container.ended().is_cancelled())
            .cloned()
    }

    /// Gives a container the network of its session's settings, and returns that. One with only links
    /// has a network without hosts, which learns the names that it refuses.
    fn set_network(&self, hosted: &Hosted, settings: &SessionSettings) -> Option<JobNetwork> {
        let container = &hosted.container;
        let mut network = None;
        if !settings.is_isolated() {
            let refused = container.refused_hosts.clone();
            let proxy = &self.0.node.proxy;
            network = Some(proxy.of(&settings.network, hosted.owner.as_deref(), refused));
        }
        let for_sandbox = network.as_ref().map(JobNetwork::for_sandbox);
        container.set_network(&settings.network, for_sandbox);
        network
    }

    fn live(&self) -> Vec<Arc<Hosted>> {
        let all = self.0.hosted.borrow();
        let live = all
            .values()
            .filter(|one| !one.container.ended().is_cancelled());
        live.cloned().collect()
    }

    /// Returns a checkpoint as it is proposed, with the segments that have yet to be stored. Those of
    /// an earlier checkpoint are among them if that is not committed.
    async fn to_commit(
        &self,
        hosted: &Hosted,
        checkpoint: Result<Checkpoint, String>,
        parks: bool,
    ) -> Result<(Saved, Vec<OutputFile>), ledger::ReadFailed> {
        if checkpoint.is_err() {
            self.0.node.metrics.checkpoint_failed();
        }
        if checkpoint.is_err()
            && !hosted.container.ended().is_cancelled()
            && let Err(error) = hosted
                .segments
                .discard(&hosted.container.last_files())
                .await
        {
            warn!(%error, "the segments of a refused checkpoint were not removed");
        }

        let saved = Saved {
            failure: checkpoint.as_ref().err().cloned(),
            checkpoint: checkpoint.unwrap_or_default(),
            parks,
            ..Saved::default()
        };

        let stored = Vec::from_iter(saved.checkpoint.stored_files().copied());
        let owner = hosted.owner.clone().unwrap_or_default();
        let new = ledger::read_few(&self.0.node.consensus, move |view| {
            let mut new = Vec::new();
            for file in stored {
                if view.file(&owner, file.hash)?.is_none() {
                    new.push(OutputFile {
                        name: format!("{PARTS}{}", file.hash),
                        size: file.size,
                        stored: Some(file.hash),
                        ..OutputFile::default()
                    });
                }
            }
            Ok(new)
        });
        Ok((saved, new.await?))
    }
}
