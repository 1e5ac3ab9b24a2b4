//! Membership of this node in the cluster. The node announces itself, reports to the leader, and
//! checks at its start that its configuration matches that of its peers.

mod old_rules;
mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use quorun_consensus::{Handle, ProposeError};
use quorun_files::FileStore;
use quorun_judge::Judge;
use quorun_ledger::{Command, Node, Rejection, Reply};
use quorun_model::{Labels, NodeId, RULES_FILES};
use quorun_opaque::OpaqueArc;
use quorun_proto::v1::HelloRequest;
use tokio::sync::{Notify, watch};
use tonic::Code;
use tracing::{debug, error, info, warn};

use crate::admission::disk_space::DiskSpace;
use crate::cluster::agreement::Agreement;
use crate::cluster::health::{Health, Monitor, Sources};
use crate::cluster::liveness::Liveness;
use crate::ledger;

/// Time limit of one proposal of an announcement. After it the announcement is proposed again.
const ANNOUNCE_DEADLINE: Duration = Duration::from_secs(5);
/// Time limit of one request to a peer.
const PEER_DEADLINE: Duration = Duration::from_secs(2);
/// Delay before a request is sent again to a peer that did not answer.
const RETRY: Duration = Duration::from_millis(250);
/// Time for which a removed node waits to be removed from the consensus.
const PUT_OUT: Duration = Duration::from_secs(30);
/// Time for which a node tries to reach itself at its own address, and for which it waits for the
/// state of the consensus.
const SELF_DEADLINE: Duration = Duration::from_secs(5);

/// Reasons why a node must not run.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    /// Another process answers at this node's address.
    #[error(
        "another process answers as node {id} at {address}: two nodes were started with --id {id}, or --peers gives this node's address to another one"
    )]
    Twice {
        /// Id of this node.
        id: NodeId,
        /// Address at which the other process answers.
        address: String,
    },
    /// Most of the peers belong to another cluster.
    #[error(
        "the peers refuse this node: {reason}; all nodes must be started with the same --peers and --cluster (this one has --peers {peers}); a node of a restored cluster that has lost its data must be replaced"
    )]
    Foreign {
        /// Reason given by the last peer that refused this node.
        reason: String,
        /// This node's list of peers.
        peers: String,
    },
    /// The node was removed from the cluster.
    #[error(
        "node {id} was removed from the cluster, and its id is not used again: move its data directory away, and start it with --join to come back as a new node"
    )]
    Removed {
        /// Id of this node.
        id: NodeId,
    },
    /// A newer process of this node has announced itself.
    #[error(
        "incarnation {current} of node {id} has announced itself since: another process runs as this node"
    )]
    Replaced {
        /// Id of this node.
        id: NodeId,
        /// The latest incarnation.
        current: u64,
    },
}

/// Identity of this node, as its peers know it.
#[derive(Clone, Debug)]
pub struct Options {
    /// Id of this node.
    pub id: NodeId,
    /// Ids of the nodes with which the cluster was configured. Empty for a node that joined.
    pub members: BTreeSet<NodeId>,
    /// Configured list of peers in canonical form, which is the same on every node. Empty for a
    /// node that joined.
    pub peers: String,
    /// Address at which other nodes reach the peer port.
    pub advertise_peer: String,
    /// Address at which clients and other nodes reach the HTTP port.
    pub advertise_http: String,
    /// Maximum number of jobs that this node executes concurrently.
    pub slots: u32,
    /// Labels that jobs can require.
    pub labels: Labels,
    /// Time without a report after which a node is declared lost.
    pub node_timeout: Duration,
    /// Data directory.
    pub data: PathBuf,
    /// Files on this node's disk, which it reports, and the URL of its object storage.
    pub files: Option<(FileStore, String)>,
}

/// Membership of this node in the cluster. Cheap to clone.
#[derive(Clone)]
pub struct Membership {
    inner: OpaqueArc<Inner>,
}

struct Inner {
    options: Options,
    incarnation: u64,
    consensus: Handle,
    judge: Judge,
    liveness: Liveness,
    disk: DiskSpace,
    agreement: Agreement,
    monitor: Arc<Monitor>,
    /// Voter to which a stalled node reports instead of the leader that it knows, and the term in
    /// which it was chosen.
    detour: watch::Sender<Option<(u64, NodeId)>>,
    draining: watch::Sender<bool>,
    /// True if this process has announced itself and has not been declared lost since.
    announced: watch::Sender<bool>,
    announce: Notify,
    /// Notified when the record of a node has changed.
    news: Notify,
    /// True if the ledger says that this node was removed.
    removed: watch::Sender<bool>,
    /// True if the leader says that this node is not a member.
    outside: watch::Sender<bool>,
    /// Languages that this node can run.
    runnable: watch::Receiver<BTreeSet<String>>,
    /// Lost nodes, with the incarnation whose leftover sandboxes were already removed from this
    /// node's container engine.
    swept: Mutex<BTreeMap<NodeId, u64>>,
}

impl Inner {
    /// Returns the labels that this node announces under these rules. Older rules have no labels,
    /// and end only after the announcement. The record of every node then counts as changed.
    fn labels(&self, rules: u32) -> Labels {
        if rules < RULES_FILES {
            return Labels::new();
        }
        self.options.labels.clone()
    }
}

impl Membership {
    /// Creates the membership. Nothing is announced yet.
    #[must_use]
    pub fn new(
        options: Options,
        incarnation: u64,
        consensus: Handle,
        judge: Judge,
        liveness: Liveness,
        disk: DiskSpace,
        runnable: watch::Receiver<BTreeSet<String>>,
    ) -> Self {
        let announce = Notify::new();
        announce.notify_one();
        let agreement = Agreement::new(options.id, consensus.clone(), &options.data);
        let draining = watch::Sender::new(false);
        let monitor = Monitor::new(Sources {
            id: options.id,
            node_timeout: options.node_timeout,
            consensus: consensus.clone(),
            liveness: liveness.clone(),
            agreement: agreement.clone(),
            disk: disk.clone(),
            files: options.files.as_ref().map(|(store, _)| store.clone()),
            judge: judge.health(),
            draining: draining.subscribe(),
        });
        Self {
            inner: OpaqueArc::new(Inner {
                options,
                incarnation,
                consensus,
                judge,
                liveness,
                disk,
                agreement,
                monitor,
                detour: watch::Sender::new(None),
                draining,
                announced: watch::Sender::new(false),
                announce,
                news: Notify::new(),
                removed: watch::Sender::new(false),
                outside: watch::Sender::new(false),
                runnable,
                swept: Mutex::default(),
            }),
        }
    }

    /// Returns the id of this node.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.inner.options.id
    }

    /// Returns whether the ledger lists this process as alive.
    #[must_use]
    pub fn announced(&self) -> bool {
        *self.inner.announced.borrow()
    }

    /// Returns whether this node is draining because it is about to shut down.
    #[must_use]
    pub fn draining(&self) -> bool {
        *self.inner.draining.borrow()
    }

    /// Waits until the ledger lists this process as alive.
    pub async fn until_announced(&self) {
        // This cannot fail, because `self` holds the sender.
        let _ = self
            .inner
            .announced
            .subscribe()
            .wait_for(|announced| *announced)
            .await;
    }

    /// Returns the health of this node.
    #[must_use]
    pub fn health(&self) -> Health {
        self.inner.monitor.health()
    }

    /// Makes this node report that it accepts no more work.
    pub fn drain(&self) {
        self.inner.draining.send_replace(true);
    }

    /// Handles a change of a node's record in the ledger. If this node was declared lost, it
    /// announces itself again. If another node was declared lost, this node removes the sandboxes
    /// that the other one has left on a shared container engine.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub async fn node_changed(&self, node: NodeId) -> Result<(), ledger::ReadFailed> {
        self.inner.liveness.node_changed(node);
        self.inner.news.notify_one();
        let (record, rules) = ledger::read(&self.inner.consensus, move |view| {
            Ok((view.node(node)?, view.counters()?.rules))
        })
        .await?;
        if let Some(record) = &record {
            self.inner.liveness.observe(record, self.announced());
        }
        if node != self.inner.options.id {
            match record {
                Some(record) => self.sweep_if_lost(&record),
                None => self.inner.liveness.forget(node),
            }
            return Ok(());
        }
        let labels = self.inner.labels(rules);
        let current = record.filter(|r| r.incarnation == self.inner.incarnation && !r.lost);
        self.inner.announced.send_replace(current.is_some());
        if current.is_none_or(|record| record.labels != labels) {
            // Announce again regardless of the previous state. The record may have changed more
            // than once before this event is handled.
            self.inner.announce.notify_one();
        }
        Ok(())
    }

    /// Handles a replacement of the whole ledger, like [`node_changed`](Self::node_changed) for all
    /// nodes.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub async fn all_changed(&self) -> Result<(), ledger::ReadFailed> {
        let nodes = ledger::read(&self.inner.consensus, |view| view.nodes()).await?;
        for node in &nodes {
            self.inner.liveness.observe(node, self.announced());
            if node.id != self.inner.options.id {
                self.sweep_if_lost(node);
            }
        }
        self.node_changed(self.inner.options.id).await
    }

    /// Removes what a lost node has left on this node's container engine, once per loss. Every node
    /// does this, because no node knows which others share it.
    fn sweep_if_lost(&self, node: &Node) {
        let Node {
            id,
            incarnation,
            lost,
            ..
        } = *node;
        let mut swept = self
            .inner
            .swept
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if !lost || node.hosting.held {
            swept.remove(&id);
            return;
        }
        if swept.insert(id, incarnation) == Some(incarnation) {
            return;
        }
        drop(swept);
        let judge = self.inner.judge.clone();
        // Docker may be slow, and must not delay the handling of further events.
        tokio::spawn(async move { judge.remove_orphans_of(id, incarnation).await });
    }

    /// Waits until the record of a node has changed.
    pub async fn news(&self) {
        self.inner.news.notified().await;
    }

    /// Waits until this node, which the ledger has removed, is no longer a member of the consensus.
    /// Until then, its vote may be needed for its own removal.
    async fn put_out(&self) {
        self.inner.removed.send_replace(true);
        let mut outside = self.inner.outside.subscribe();
        if tokio::time::timeout(PUT_OUT, outside.wait_for(|outside| *outside))
            .await
            .is_err()
        {
            warn!("this node was removed, but nobody has confirmed it");
        }
    }

    /// Announces this node whenever necessary. Returns when another process has replaced this one,
    /// or when the node was removed.
    pub fn announce(&self) -> BoxFuture<'_, Refusal> {
        Box::pin(async move {
            let inner = &self.inner;
            let mut runnable = inner.runnable.clone();
            loop {
                tokio::select! {
                    () = inner.announce.notified() => {}
                    // Announce the new set of languages. Running jobs are not affected.
                    Ok(()) = runnable.changed() => {}
                }
                loop {
                    // An announcement would undo the loss of a stalled node.
                    while self.health().is_stalled() {
                        tokio::time::sleep(RETRY).await;
                    }
                    let languages = runnable.borrow_and_update().clone();
                    let counters = ledger::read(&inner.consensus, |view| view.counters()).await;
                    let rules = counters.map_or(0, |counters| counters.rules);
                    let command = Command::NodeUp {
                        node: inner.options.id,
                        incarnation: inner.incarnation,
                        http: inner.options.advertise_http.clone(),
                        slots: inner.options.slots,
                        languages,
                        version: crate::VERSION.to_owned(),
                        labels: inner.labels(rules),
                    };
                    let deadline = tokio::time::Instant::now() + ANNOUNCE_DEADLINE;
                    match inner.consensus.propose(command, deadline).await {
                        Ok(Reply::Rejected(Rejection::StaleIncarnation { current })) => {
                            return Refusal::Replaced {
                                id: inner.options.id,
                                current,
                            };
                        }
                        Ok(Reply::Rejected(Rejection::NodeRemoved)) => {
                            self.put_out().await;
                            return Refusal::Removed {
                                id: inner.options.id,
                            };
                        }
                        Ok(reply) => {
                            info!(incarnation = inner.incarnation, ?reply, "node announced");
                            break;
                        }
                        Err(ProposeError::Stopped) => return std::future::pending().await,
                        Err(error) => debug!(%error, "node not announced yet"),
                    }
                }
            }
        })
    }

    /// Checks that this process is the one that answers at this node's address.
    ///
    /// # Errors
    /// Returns an error if another process answers.
    pub async fn meet_self(&self, process: &str) -> Result<(), Refusal> {
        let options = &self.inner.options;
        let address = options.advertise_peer.clone();
        let started = Instant::now();
        while started.elapsed() < SELF_DEADLINE {
            match self.hello(options.id, process).await {
                Some(Ok(other)) if other == process => return Ok(()),
                Some(Ok(_)) => {
                    return Err(Refusal::Twice {
                        id: options.id,
                        address,
                    });
                }
                Some(Err(status)) if status.code() == Code::FailedPrecondition => {
                    return Err(Refusal::Twice {
                        id: options.id,
                        address,
                    });
                }
                _ => tokio::time::sleep(RETRY).await,
            }
        }
        warn!(
            address,
            "this node does not reach itself under the address that the others have; is it right?"
        );
        Ok(())
    }

    /// Contacts every configured peer that is still a member, until each has answered.
    ///
    /// Returns a refusal if more peers reject this node than belong to its cluster, counting the
    /// node itself. Never returns otherwise.
    pub async fn meet_peers(&self, process: &str) -> Refusal {
        let options = &self.inner.options;
        let mut waiting = options.members.clone();
        waiting.remove(&options.id);
        // Once the cluster exists, the list only describes its initial members. The address of
        // a listed node may belong to another one now.
        let mut status = self.inner.consensus.status();
        let _ = tokio::time::timeout(SELF_DEADLINE, status.wait_for(|now| now.initialized)).await;
        let (mut friends, mut strangers) = (1, 0);
        let mut without_proof = BTreeSet::new();
        while !waiting.is_empty() {
            for id in waiting.clone() {
                let gone = {
                    let now = status.borrow();
                    now.initialized && !now.members.contains_key(&id)
                };
                if gone {
                    waiting.remove(&id);
                    continue;
                }
                match self.hello(id, process).await {
                    Some(Ok(_)) => {
                        friends += 1;
                        waiting.remove(&id);
                    }
                    // The peer may get the correct secret while this node runs. Log the problem
                    // once and continue to ask.
                    Some(Err(status))
                        if status.code() == Code::Unauthenticated && without_proof.insert(id) =>
                    {
                        error!(
                            peer = id,
                            reason = status.message(),
                            "a peer does not take the calls of this node"
                        );
                    }
                    Some(Err(status)) if status.code() == Code::FailedPrecondition => {
                        strangers += 1;
                        waiting.remove(&id);
                        error!(
                            peer = id,
                            reason = status.message(),
                            "a peer does not accept this node"
                        );
                        if strangers > friends {
                            return Refusal::Foreign {
                                reason: status.message().to_owned(),
                                peers: options.peers.clone(),
                            };
                        }
                    }
                    _ => {}
                }
            }
            if !waiting.is_empty() {
                tokio::time::sleep(RETRY).await;
            }
        }
        std::future::pending().await
    }

    /// Asks a node for the identifier of its process. Returns `None` if it does not answer.
    async fn hello(&self, id: NodeId, process: &str) -> Option<Result<String, tonic::Status>> {
        let mut client = self.inner.consensus.peer(id)?;
        let request = HelloRequest {
            id: self.inner.options.id,
            process: process.to_owned(),
            peers: self.inner.options.peers.clone(),
        };
        let answer = tokio::time::timeout(PEER_DEADLINE, client.hello(request)).await;
        Some(answer.ok()?.map(|reply| reply.into_inner().process))
    }
}
