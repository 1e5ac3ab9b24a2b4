//! Public handle of a node's consensus.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{InitializeError, RaftError};
use quorun_ledger::{Command, Reply, StateHash, View};
use quorun_model::NodeId;
use quorun_opaque::OpaqueArc;
use quorun_storage::{Backup, ClusterId, LedgerStore, Member, Origin, blocking, failure};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::error::{Error, ProposeError, ReadError};
use crate::feeds::Feeds;
use crate::metrics::Metrics;
use crate::network::{CompilationsClient, FilesClient, PeerClient, Peers};
use crate::proposer::Proposer;
use crate::read::Reader;
use crate::startup_check::{Formation, PeerProgress};
use crate::state_machine::Raft;
use crate::status::Status;
use crate::worker_node::{Records, Subscriptions, Upstream};

/// Handle of a node's consensus. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Handle {
    pub(crate) shared: OpaqueArc<Shared>,
}

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) id: NodeId,
    pub(crate) members: BTreeMap<NodeId, Member>,
    pub(crate) role: Role,
    pub(crate) peers: Arc<Peers>,
    pub(crate) proposer: Proposer,
    pub(crate) reader: Reader,
    pub(crate) status: watch::Receiver<Status>,
    pub(crate) fatal: watch::Receiver<Option<String>>,
    pub(crate) shutdown: watch::Sender<bool>,
    /// Closes once all tasks have ended and the files are closed.
    pub(crate) ended: watch::Receiver<()>,
    /// Maximum duration of an election.
    pub(crate) election: Duration,
    pub(crate) peer_progress: PeerProgress,
    pub(crate) formation: watch::Receiver<Formation>,
    pub(crate) metrics: Arc<Metrics>,
}

/// The parts in which members and worker nodes differ.
#[derive(Debug)]
pub(crate) enum Role {
    Member {
        raft: Raft,
        ledger: LedgerStore,
        feeds: Arc<Feeds>,
    },
    WorkerNode(Arc<Upstream>),
}

impl Shared {
    /// Returns Raft. A worker node has none, and so does not lead.
    pub(crate) const fn raft(&self) -> Result<&Raft, Error> {
        match &self.role {
            Role::Member { raft, .. } => Ok(raft),
            Role::WorkerNode(_) => Err(Error::NotLeader),
        }
    }

    /// Returns the ledger, unless this is a worker node.
    pub(crate) const fn ledger(&self) -> Option<&LedgerStore> {
        match &self.role {
            Role::Member { ledger, .. } => Some(ledger),
            Role::WorkerNode(_) => None,
        }
    }
}

impl Handle {
    /// Forms the cluster from the members in the options, once all of them have reported that they
    /// belong to no cluster yet (see
    /// [`Options::form_incomplete`](crate::Options::form_incomplete)). Every one of these members
    /// must call this. It has no effect if the cluster exists already.
    ///
    /// # Errors
    /// Returns an error if this node is not among the members or consensus has ended.
    pub fn bootstrap(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let mut formation = self.shared.formation.clone();
            let known = formation.wait_for(|known| !matches!(known, Formation::WaitsFor(_)));
            match known.await.map(|known| known.clone()) {
                Ok(Formation::New) => {}
                Ok(_) => return Ok(()),
                // The reason may arrive a moment later.
                Err(_) => return Err(self.stopped().await),
            }
            match self
                .shared
                .raft()?
                .initialize(self.shared.members.clone())
                .await
            {
                Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
                Err(RaftError::APIError(InitializeError::NotInMembers(_))) => Err(Error::Options(
                    format!("node {} is not in its own list of peers", self.shared.id),
                )),
                Err(RaftError::APIError(InitializeError::InvalidMembership(error))) => {
                    Err(Error::Options(error.to_string()))
                }
                Err(RaftError::Fatal(_)) => Err(self.ended()),
            }
        })
    }

    /// Returns the nodes that have not yet reported whether they belong to a cluster. No cluster is
    /// formed while this set is not empty.
    #[must_use]
    pub fn waits_for(&self) -> BTreeSet<NodeId> {
        match &*self.shared.formation.borrow() {
            Formation::WaitsFor(nodes) => nodes.clone(),
            _ => BTreeSet::new(),
        }
    }

    /// Proposes a command to the current leader, and retries across elections. It first waits for
    /// the rules that the command needs, so no node gets a command that it does not know.
    ///
    /// # Errors
    /// Returns an error if there was no reply by the deadline. [`ProposeError`] says whether the
    /// command may still be applied.
    pub fn propose(
        &self,
        command: Command,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Reply, ProposeError>> {
        Box::pin(async move {
            self.wait_for_rules(command.needed_rules(), deadline)
                .await?;
            self.shared.proposer.propose(command, deadline).await
        })
    }

    /// Returns the rules that have begun in this node's ledger.
    #[must_use]
    pub fn rules(&self) -> u32 {
        *self.shared.metrics.figures.rules.borrow()
    }

    /// Waits until these rules have begun in the ledger. The leader begins them as soon as all nodes
    /// have reported that they know them, and a cluster answers requests before that.
    ///
    /// # Errors
    /// Returns an error if they have not begun by the deadline.
    pub async fn wait_for_rules(&self, needed: u32, deadline: Instant) -> Result<(), ProposeError> {
        let figures = &self.shared.metrics.figures;
        let mut rules = figures.rules.subscribe();
        let mut shutdown = self.shared.shutdown.subscribe();
        tokio::select! {
            biased;
            _ = rules.wait_for(|rules| *rules >= needed) => return Ok(()),
            _ = shutdown.wait_for(|is_requested| *is_requested) => return Err(ProposeError::Stopped),
            () = tokio::time::sleep_until(deadline) => {}
        }

        if figures.is_new() || self.shared.status.borrow().leader.is_none() {
            // This node's ledger says nothing about the versions of the others.
            return Err(ProposeError::Unavailable);
        }
        Err(ProposeError::OlderNodes)
    }

    /// On the leader, requests a batch soon, even an empty one, so that queued jobs are assigned to
    /// free slots. Has no effect on other nodes.
    pub fn schedule(&self) {
        self.shared.proposer.schedule();
    }

    /// Waits until the local ledger shows everything that was committed on any node before the
    /// call.
    ///
    /// # Errors
    /// Returns an error if this could not be confirmed by the deadline.
    pub fn linearize(&self, deadline: Instant) -> BoxFuture<'_, Result<(), ReadError>> {
        Box::pin(async move {
            let caught_up = async {
                let index = self.shared.reader.read_index().await?;
                if let Role::WorkerNode(upstream) = &self.shared.role {
                    upstream.advance(index + 1);
                }
                let mut applied = self.applied();
                let reached = applied.wait_for(|next| *next > index).await;
                reached.map(drop).map_err(|_| ReadError::Stopped)
            };
            let caught_up = timeout_at(deadline, caught_up).await;
            caught_up.unwrap_or(Err(ReadError::Unavailable))
        })
    }

    /// Returns the ledger for one query. It blocks the thread briefly, or longer if
    /// [`may_block`](Self::may_block) says so.
    #[must_use]
    pub fn view(&self) -> View<Records> {
        View::new(match &self.shared.role {
            Role::Member { ledger, .. } => Records::local(ledger.clone()),
            Role::WorkerNode(upstream) => Records::remote(upstream.clone()),
        })
    }

    /// Returns a channel with the index after the last entry that the local ledger shows.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<u64> {
        match &self.shared.role {
            Role::Member { ledger, .. } => ledger.applied(),
            Role::WorkerNode(upstream) => upstream.next.subscribe(),
        }
    }

    /// Returns whether a query of the ledger would currently wait: for entries that are being
    /// applied, or for another node.
    #[must_use]
    pub fn may_block(&self) -> bool {
        self.shared.ledger().is_none_or(LedgerStore::is_busy)
    }

    /// Returns whether this node only executes jobs, and has no ledger of its own.
    #[must_use]
    pub fn is_worker_node(&self) -> bool {
        self.shared.ledger().is_none()
    }

    /// Returns the jobs whose events a worker node receives. A member receives all events.
    #[must_use]
    pub fn subscriptions(&self) -> Option<Subscriptions> {
        match &self.shared.role {
            Role::Member { .. } => None,
            Role::WorkerNode(upstream) => Some(upstream.subscriptions.clone()),
        }
    }

    /// Records how far the leader has applied the log. Without this, a worker node looks for
    /// another member to follow.
    pub fn leader_has_applied(&self, index: u64) {
        if let Role::WorkerNode(upstream) = &self.shared.role {
            upstream.leader_index.send_replace(index);
        }
    }

    /// Returns the index of the last applied entry (also 0 if there is none), and the state hash of
    /// the ledger at that index.
    ///
    /// # Errors
    /// Returns an error if consensus has ended.
    pub fn state(&self) -> Result<(u64, StateHash), Error> {
        if self.shared.ended.has_changed().is_err() {
            return Err(Error::Stopped);
        }
        let (applied, hash) = match &self.shared.role {
            Role::Member { ledger, .. } => ledger.state(),
            Role::WorkerNode(upstream) => return Ok(*upstream.state.lock()),
        };
        Ok((applied.map_or(0, |id| id.index), hash))
    }

    /// Returns the state hashes of the local ledger that other nodes may know too, each with the
    /// index of the last entry applied.
    #[must_use]
    pub fn shared_states(&self) -> Vec<(u64, StateHash)> {
        let states = self.shared.ledger().map(LedgerStore::shared_states);
        states.unwrap_or_default()
    }

    /// Returns the state hash of the local ledger after the entry at `index`, or `None` if it is no
    /// longer known.
    #[must_use]
    pub fn state_at(&self, index: u64) -> Option<StateHash> {
        self.shared.ledger()?.state_at(index)
    }

    /// Makes a backup of the current local ledger.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be written or read.
    pub fn back_up<'a>(
        &'a self,
        cluster: ClusterId,
        program: &'a str,
    ) -> BoxFuture<'a, io::Result<Backup>> {
        Box::pin(async move {
            let ledger = self.shared.ledger().cloned();
            let ledger = ledger.ok_or_else(|| io::Error::other("a worker node has no copy"))?;
            let origin = Origin {
                cluster: cluster.to_string(),
                time_ms: self.time_ms(),
                entries: 0,
                state_hash: StateHash::default(),
                program: program.to_owned(),
            };
            blocking(move || ledger.back_up(origin)).await?
        })
    }

    /// Prevents this node from standing for election from now on. If it leads, it keeps leading,
    /// and it can still receive the leadership by a transfer.
    pub fn stand_down(&self) {
        if let Ok(raft) = self.shared.raft() {
            raft.runtime_config().elect(false);
        }
    }

    /// Sets whether this node's ledger may differ from the others. No worker node gets it then.
    pub fn set_suspect(&self, is_suspect: bool) {
        if let Role::Member { feeds, .. } = &self.shared.role {
            feeds.set_closed(is_suspect);
        }
    }

    /// Records that a node has reported all entries up to `applied_index` as applied. If that node
    /// later restarts with fewer entries, its startup loss check learns of the difference.
    pub fn remember(&self, node: NodeId, applied_index: u64) {
        // 0 can also mean that nothing was applied.
        if applied_index > 0 {
            self.shared.peer_progress.record(node, applied_index + 1);
        }
    }

    /// Returns the runtime that sends the leader's heartbeats. A task there runs for as long as
    /// they are sent, whatever blocks the rest of the node. It must never block.
    #[must_use]
    pub fn runtime(&self) -> &tokio::runtime::Handle {
        &self.shared.peers.runtime
    }

    /// Returns this node's measurements since its start.
    #[must_use]
    pub fn metrics(&self) -> &Metrics {
        &self.shared.metrics
    }

    /// Returns the time that a batch would get now if this node were the leader, in Unix
    /// milliseconds. It follows the median clock of the voters. While most clocks are unknown, it
    /// is extrapolated from the ledger's last known time.
    #[must_use]
    pub fn time_ms(&self) -> u64 {
        let shared = &self.shared;
        shared.metrics.clocks.now_ms(&shared.status.borrow().voters)
    }

    /// Returns the [steady time](quorun_model::time), for ages and deadlines, in milliseconds.
    #[must_use]
    pub fn steady_ms(&self) -> u64 {
        let steady_ms = self.shared.metrics.clocks.steady_ms();
        steady_ms.unwrap_or_else(|| self.time_ms())
    }

    /// Returns the date at which a steady time is reached, in Unix milliseconds.
    #[must_use]
    pub fn date_of(&self, steady_ms: u64) -> u64 {
        steady_ms.saturating_add_signed(self.shared.metrics.clocks.date_offset_ms())
    }

    /// Returns a channel with this node's role in the cluster.
    #[must_use]
    pub fn status(&self) -> watch::Receiver<Status> {
        self.shared.status.clone()
    }

    /// Returns a client for the Peer service of a node, which may be this one. Returns `None` if
    /// the node is unknown.
    #[must_use]
    pub fn peer(&self, id: NodeId) -> Option<PeerClient> {
        self.client(id, Peers::peer)
    }

    /// Returns a client for the Files service of a node. Returns `None` if the node is unknown.
    #[must_use]
    pub fn files(&self, id: NodeId) -> Option<FilesClient> {
        self.client(id, Peers::files)
    }

    /// Returns a client for the Compilations service of a node. Returns `None` if the node is unknown.
    #[must_use]
    pub fn compilations(&self, id: NodeId) -> Option<CompilationsClient> {
        self.client(id, Peers::compilations)
    }

    fn client<T>(
        &self,
        id: NodeId,
        create: impl FnOnce(&Peers, NodeId, &str) -> Result<T, Error>,
    ) -> Option<T> {
        let address = {
            let status = self.shared.status.borrow();
            let member = status.node(id).or_else(|| self.shared.members.get(&id));
            member?.peer.clone()
        };
        create(&self.shared.peers, id, &address)
            .inspect_err(
                |error| tracing::error!(target_node = id, %error, "a peer cannot be called"),
            )
            .ok()
    }

    /// Transfers the leadership to the given voter, or to the one with the longest log. Returns
    /// once another node leads.
    ///
    /// # Errors
    /// Returns an error if this node does not lead, if there is no suitable voter, or if no other
    /// node took over within the duration of two elections.
    pub fn transfer_leadership(&self, to: Option<NodeId>) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let id = self.shared.id;
            let mut status = self.status();
            if !status.borrow_and_update().leading {
                return Err(Error::NotLeader);
            }
            let to = match to {
                Some(to) if to == id => return Ok(()),
                Some(to) if status.borrow().voters.contains(&to) => to,
                Some(to) => return Err(Error::Failed(format!("node {to} is not a voter"))),
                None => self
                    .longest_log()
                    .ok_or_else(|| Error::Failed("there is no other voter".to_owned()))?,
            };
            tracing::info!(node = id, to, "handing the leadership over");
            let trigger = self.shared.raft()?.trigger();
            trigger
                .transfer_leader(to)
                .await
                .map_err(|_| self.ended())?;
            let moved = status.wait_for(|now| now.leader.is_some_and(|leader| leader != id));
            // An election takes four syncs in a row, and entries may be ahead of them.
            let syncs = 6 * self.shared.metrics.syncs.times().slowest;
            let time_limit = 4 * self.shared.election + syncs.min(crate::elections::MAX_WAIT / 2);
            match tokio::time::timeout(time_limit, moved).await {
                Ok(Ok(_)) => Ok(()),
                Ok(Err(_)) => Err(self.ended()),
                Err(_) => Err(Error::Failed(format!(
                    "node {to} has not taken over the leadership"
                ))),
            }
        })
    }

    fn longest_log(&self) -> Option<NodeId> {
        let voters = self.shared.status.borrow().voters.clone();
        let metrics = self.shared.raft().ok()?.metrics();
        let metrics = metrics.borrow_watched().clone();
        let replication = metrics.replication?;
        replication
            .into_iter()
            .filter(|(id, _)| voters.contains(id) && *id != self.shared.id)
            .max_by_key(|(_, matched)| *matched)
            .map(|(id, _)| id)
    }

    /// Waits until consensus has ended, either because of [`shutdown`](Self::shutdown) or because
    /// the storage failed. After a storage failure the process must exit.
    pub fn stopped(&self) -> BoxFuture<'_, Error> {
        Box::pin(async move {
            let mut fatal = self.shared.fatal.clone();
            let mut ended = self.shared.ended.clone();
            tokio::select! {
                biased;
                Some(_) = failure::wait(&mut fatal) => self.ended(),
                _ = ended.changed() => self.ended(),
            }
        })
    }

    pub(crate) fn ended(&self) -> Error {
        if *self.shared.shutdown.borrow() {
            return Error::Stopped;
        }
        match &*self.shared.fatal.borrow() {
            Some(what) => Error::storage(what),
            None => Error::Stopped,
        }
    }

    /// Ends consensus. Returns once all acknowledged data is on disk and the files are closed.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.shared.shutdown.send_replace(true);
            let mut ended = self.shared.ended.clone();
            // No value is ever sent. The sender is dropped at the end.
            while ended.changed().await.is_ok() {}
        })
    }
}
